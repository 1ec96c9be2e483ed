//! The jobs that move segments between the tiers. A partition runs one at a time, in steps on the store's threads. Each job looks at
//! the log again before it changes anything, because the log goes on meanwhile.

mod adopt;
mod epochs;
mod inherit;
mod lineage;
mod mirror;
mod recall;
mod release;
mod replace;
pub(crate) mod restart;
mod substitutes;
mod survey;
mod sweep;
pub(crate) mod upload;

use std::sync::Arc;

use fencepost_config::{TieredConfig, TieredTopicConfig, recall_key};
use fencepost_runtime::{Cx, Replica};
use fencepost_storage::Log;
use fencepost_types::{BrokerId, LeaderEpoch};

use crate::format::names::Folder;
use crate::host::Peers;
use crate::standing::{Question, Standing};
use crate::store::Fault;
use crate::tiers::Tiers;

pub(crate) use inherit::Inherit;
pub use restart::Restart;
pub(crate) use sweep::Sweep;

/// What one step of a job has come to.
pub(crate) enum Step {
    /// The next step follows after this many milliseconds.
    Again(i64),
    /// The next step runs as a chore, and must not call the store.
    AsChore,
    /// The next step follows when [`Job::hear`] has the answers of these brokers. The job fails if one is missing.
    Ask(Vec<BrokerId>, Question),
    Done,
    /// It has changed nothing, so its kind is not tried again in this turn.
    Nothing,
}

pub(crate) trait Job: Send {
    /// It may block for a few calls to the store.
    fn step(&mut self, cx: &mut Cx, tiers: &Tiers) -> Result<Step, Fault>;

    /// See [`Step::Ask`].
    fn hear(&mut self, _answers: Vec<Standing>) {}
}

/// What decides whether a job is due. The replica's lock is held.
pub(crate) struct Look<'a> {
    pub(crate) cx: &'a Cx<'a>,
    pub(crate) tiers: &'a Tiers,
    pub(crate) replica: &'a Arc<Replica>,
    pub(crate) settings: &'a TieredConfig,
    pub(crate) topic: &'a TieredTopicConfig,
    pub(crate) peers: &'a Peers,
    pub(crate) leader_epoch: LeaderEpoch,
    pub(crate) leads: bool,
}

impl Look<'_> {
    pub(crate) fn folder(&self) -> Folder {
        Folder::of(self.replica)
    }

    /// Whether segments may go to the store, and leave the disk. A broker's default can make a tiered topic compacted.
    pub(crate) fn moves_segments(&self) -> bool {
        self.topic.is_enabled
            && !self.topic.is_copy_disabled
            && !self.topic.is_compacted()
            && !self.is_recalled()
            && self.peers.without_store.is_none()
    }

    /// Whether the leader gives up its remote part. Offsets that are only there go only with `remote.log.delete.on.disable`, and
    /// not while `topic untier` copies them back, because Kafka's controllers make that command set the key too.
    pub(crate) fn ends_remote_part(&self, log: &Log) -> bool {
        let is_local = log.log_start_offset() == log.local_log_start_offset();
        self.leads
            && !self.topic.is_enabled
            && if self.is_recalled() { is_local } else { self.topic.deletes_on_disable }
    }

    /// What stops the deletions, or the uploads of a topic whose own settings ask for them, or keeps a replica from its remote offsets.
    pub(crate) fn hindrance(&self, log: &Log) -> Option<String> {
        let (start, local_start) = (log.log_start_offset(), log.local_log_start_offset());
        let has_pending = || upload::pending(log, |_| false).next().is_some();
        match self.peers.without_store {
            Some(id) if start < local_start => Some(format!(
                "broker {id} cannot read the remote store, so it cannot copy the offsets below {local_start}, and nothing is uploaded \
                 or deleted; cancel the move to it, or give it Fencepost with this store"
            )),
            _ if !self.topic.is_enabled || self.topic.is_copy_disabled => None,
            Some(id) => Some(format!(
                "nothing is uploaded or deleted while broker {id} is a replica: it runs Apache Kafka, an older Fencepost, or \
                 Fencepost without fencepost.remote.log.store"
            )),
            None if sweep::is_overdue(self, log) => {
                Some("its expired segments stay in the remote store while one of its replicas is away".into())
            }
            None if !has_pending() => None,
            None if self.topic.is_compacted() => Some("its cleanup.policy has become compact".into()),
            None => self.is_recalled().then(|| {
                format!(
                    "it is being brought back to the disk; run `fencepost topic untier` again, or give that up with `fencepost config \
                     unset --cluster {}`, and take it out of fencepost.remote.log.recall.topics",
                    recall_key(&self.replica.topic_id.to_string())
                )
            }),
        }
    }

    pub(crate) fn is_recalled(&self) -> bool {
        let is_own =
            |it: &String| **it == *self.replica.name.topic || *it == self.replica.topic_id.to_string();
        self.settings.recalled_topics.iter().any(is_own) || self.tiers.host.is_recalled(self.replica.topic_id)
    }
}

/// Makes the job of one kind, if it is due.
type Due = fn(&Look<'_>, &mut Log) -> Option<Box<dyn Job>>;

/// The kinds of job, by priority. Those that make room come before an upload, which fails while the store is full.
pub(crate) const KINDS: [Due; 11] = [
    epochs::due,
    adopt::due,
    mirror::due_for_damage,
    replace::due,
    mirror::due,
    recall::due,
    release::due,
    sweep::due,
    upload::due,
    survey::due,
    inherit::due,
];
pub(crate) const SWEEP_KIND: usize = 7;
pub(crate) const UPLOAD_KIND: usize = 8;
pub(crate) const INHERIT_KIND: usize = 10;
