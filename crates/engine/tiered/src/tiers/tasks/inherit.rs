//! Gives a follower that lists no upload its leader's [last expired one](fencepost_storage::RemoteLog::last_expired). If it leads
//! next, nothing else would tell the expired uploads from those of a lost history, and no sweep would delete them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use fencepost_lock::Lock;
use fencepost_runtime::{Cx, Replica};
use fencepost_storage::Log;
use fencepost_types::{BrokerId, LeaderEpoch, Offset};

use super::{Job, Look, Step};
use crate::format::names::Folder;
use crate::standing::{Question, Standing};
use crate::store::Fault;
use crate::tiers::Tiers;

/// An upload that was writing its description when it expired is missing from the first answer. A whole task interval lies between
/// the second and the third.
const ANSWERS_MAX: u8 = 3;

pub(crate) struct Inherit {
    replica: Arc<Replica>,
    pub(crate) leader: BrokerId,
    gap: Gap,
    answer: Option<Standing>,
}

/// The expired offsets of which a follower knows no upload. Often there is none, as when an idle partition's only segment expires.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Gap {
    leader_epoch: LeaderEpoch,
    /// Where the last upload ends that the follower knows.
    known_end: Offset,
    log_start_offset: Offset,
}

/// How often the leader has answered about each follower's gap. The lock is a leaf.
#[derive(Default)]
pub(crate) struct Answers(Lock<BTreeMap<Folder, (Gap, u8)>>);

impl Answers {
    fn count(&self, folder: Folder, gap: Gap) -> u8 {
        self.0.lock().get(&folder).filter(|(last, _)| *last == gap).map_or(0, |(_, count)| *count)
    }

    fn add(&self, folder: Folder, gap: Gap) {
        let count = self.count(folder, gap).saturating_add(1);
        self.0.lock().insert(folder, (gap, count));
    }

    pub(crate) fn retain(&self, folders: &BTreeSet<Folder>) {
        self.0.lock().retain(|folder, _| folders.contains(folder));
    }
}

pub(super) fn due(look: &Look<'_>, log: &mut Log) -> Option<Box<dyn Job>> {
    let is_open = |job: &Inherit| look.tiers.answers.count(look.folder(), job.gap) < ANSWERS_MAX;
    Inherit::due(look, log).filter(is_open).map(|job| Box::new(job) as _)
}

impl Inherit {
    pub(crate) fn due(look: &Look<'_>, log: &Log) -> Option<Self> {
        let leader = look.peers.leader.filter(|_| !look.leads && look.topic.is_enabled)?;
        let known_end = log.remote().and_then(|remote| remote.highest_end_offset()).unwrap_or_default();
        let gap =
            Gap { leader_epoch: look.leader_epoch, known_end, log_start_offset: log.log_start_offset() };
        let is_due = known_end < gap.log_start_offset;
        is_due.then(|| Self { replica: Arc::clone(look.replica), leader, gap, answer: None })
    }

    pub(crate) fn question(&self) -> Question {
        Question::new(&self.replica, Offset(i64::MAX))
    }
}

impl Job for Inherit {
    fn step(&mut self, cx: &mut Cx, tiers: &Tiers) -> Result<Step, Fault> {
        let Some(answer) = self.answer.take() else {
            return Ok(Step::Ask(vec![self.leader], self.question()));
        };
        if let Some(upload) = answer.last_expired.filter(|it| it.end_offset > self.gap.known_end) {
            tiers.make_tiered(cx, &self.replica);
            // A power cut must not leave the list beyond the end of the log.
            self.replica.sync_acknowledged(cx)?;
            self.replica.change_tiers(cx, |log| log.note_expired_upload(upload))??;
        }
        tiers.answers.add(Folder::of(&self.replica), self.gap);
        Ok(Step::Nothing)
    }

    fn hear(&mut self, mut answers: Vec<Standing>) {
        self.answer = answers.pop();
    }
}
