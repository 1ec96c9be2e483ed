//! Gives a follower that lists no upload its leader's [last expired one](fencepost_storage::RemoteLog::last_expired). If it leads
//! next, nothing else would tell the expired uploads from those of a lost history, and no sweep would delete them.

use std::sync::Arc;

use fencepost_runtime::{Cx, Replica};
use fencepost_storage::Log;
use fencepost_types::{BrokerId, Offset};

use super::{Job, Look, Step};
use crate::standing::{Question, Standing};
use crate::store::Fault;
use crate::tiers::Tiers;

pub(crate) struct Inherit {
    replica: Arc<Replica>,
    pub(crate) leader: BrokerId,
    /// Where the last upload ends that the follower knows.
    known_end: Offset,
    /// The follower's log start before the question.
    log_start: Offset,
    answer: Option<Standing>,
}

pub(super) fn due(look: &Look<'_>, log: &mut Log) -> Option<Box<dyn Job>> {
    Inherit::due(look, log).map(|job| Box::new(job) as _)
}

impl Inherit {
    pub(crate) fn due(look: &Look<'_>, log: &Log) -> Option<Self> {
        let leader = look.peers.leader.filter(|_| !look.leads && look.topic.is_enabled)?;
        let known_end = log.remote().and_then(|remote| remote.highest_end_offset()).unwrap_or_default();
        let log_start = log.log_start_offset();
        (known_end < log_start).then(|| Self {
            replica: Arc::clone(look.replica),
            leader,
            known_end,
            log_start,
            answer: None,
        })
    }

    pub(crate) fn question(&self) -> Question {
        Question::for_last_expired(&self.replica)
    }
}

impl Job for Inherit {
    fn step(&mut self, cx: &mut Cx, tiers: &Tiers) -> Result<Step, Fault> {
        let Some(answer) = self.answer.take() else {
            return Ok(Step::Ask(vec![self.leader], self.question()));
        };
        if let Some(upload) = answer.last_expired.filter(|it| it.end_offset > self.known_end) {
            tiers.make_tiered(cx, &self.replica);
            // A power cut must not leave the list beyond the end of the log.
            self.replica.sync_acknowledged(cx)?;
            self.replica.change_tiers(cx, |log| log.note_expired_upload(upload))??;
        }
        // If the log start has risen meanwhile, the answer may be older than an expiry, so the turn may ask again.
        let has_risen = self.replica.with(|state| state.log.log_start_offset() > self.log_start)?;
        Ok(if has_risen { Step::Done } else { Step::Nothing })
    }

    fn hear(&mut self, mut answers: Vec<Standing>) {
        self.answer = answers.pop();
    }
}
