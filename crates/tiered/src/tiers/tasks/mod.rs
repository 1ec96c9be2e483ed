//! The jobs that move segments between the tiers. A partition runs one at a time, in steps on the store's threads. Each job looks at
//! the log again before it changes anything, because the log goes on meanwhile.

mod adopt;
pub(crate) mod check;
mod recall;
mod release;
mod sweep;
pub(crate) mod upload;

use std::sync::Arc;

use fencepost_config::{TieredConfig, TieredTopicConfig};
use fencepost_engine::{Cx, Replica};
use fencepost_storage::Log;

use crate::format::names::Folder;
use crate::store::Fault;
use crate::tiers::Tiers;

pub(crate) use sweep::Sweep;

/// What one step of a job has come to.
pub(crate) enum Step {
    /// The next step follows after this many milliseconds.
    Again(i64),
    Done,
    /// It has changed nothing, so its kind is not tried again in this turn.
    Nothing,
}

pub(crate) trait Job: Send {
    /// It may block for a few calls to the store.
    fn step(&mut self, cx: &mut Cx, tiers: &Tiers) -> Result<Step, Fault>;
}

/// What decides whether a job is due. The replica's lock is held.
pub(crate) struct Look<'a> {
    pub(crate) cx: &'a Cx<'a>,
    pub(crate) tiers: &'a Tiers,
    pub(crate) replica: &'a Arc<Replica>,
    pub(crate) settings: &'a TieredConfig,
    pub(crate) topic: &'a TieredTopicConfig,
}

impl Look<'_> {
    fn folder(&self) -> Folder {
        Folder::of(self.replica)
    }

    /// Whether segments may go to the store, and leave the disk. A broker's default can make a tiered topic compacted.
    pub(crate) fn moves_segments(&self) -> bool {
        self.topic.is_enabled
            && !self.topic.is_copy_disabled
            && !self.topic.is_compacted()
            && !self.is_recalled()
    }

    /// What stops the uploads of a topic whose own settings ask for them.
    pub(crate) fn hindrance(&self) -> Option<&'static str> {
        if !self.topic.is_enabled || self.topic.is_copy_disabled {
            None
        } else if self.topic.is_compacted() {
            Some("its cleanup.policy has become compact")
        } else {
            self.is_recalled().then_some("fencepost.remote.log.recall.topics names it; run `fencepost topic untier` again, or remove it there")
        }
    }

    fn is_recalled(&self) -> bool {
        let is_own =
            |it: &String| **it == *self.replica.name.topic || *it == self.replica.topic_id.to_string();
        self.settings.recalled_topics.iter().any(is_own)
    }
}

/// Makes the job of one kind, if it is due.
type Due = fn(&Look<'_>, &mut Log) -> Option<Box<dyn Job>>;

/// The kinds of job, by priority. Those that make room come before an upload, which fails while the store is full.
pub(crate) const KINDS: [Due; 5] = [adopt::due, recall::due, release::due, sweep::due, upload::due];
pub(crate) const UPLOAD_KIND: usize = KINDS.len() - 1;
