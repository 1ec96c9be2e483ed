//! Carries a share partition's changes to its share coordinator, one write at a time.

use std::sync::Arc;

use fencepost_engine::Cx;
use fencepost_share::{SharePartition, StateWrite};
use fencepost_types::{ErrorCode, Nanos, Offset};

use super::{HostedPartition, OnStored, Phase, State, is_fenced};
use crate::share::state::{Era, RETRY_FOR_MS};

impl HostedPartition {
    pub(super) fn write(self: &Arc<Self>, cx: &mut Cx, state: &mut State) {
        let records = state.phase.records().ok().filter(|_| !state.is_pausing);
        let Some(write) = records.and_then(SharePartition::begin_write) else { return };
        let tickets_end = self.tickets_end();
        let progress = Offset(write.start_offset.0.saturating_add(write.delivery_complete_count.into()));
        let (partition, answers) = (Arc::clone(self), std::mem::take(&mut state.unsent));
        let then: OnStored = Box::new(move |cx, result| {
            let result = partition.update(cx, |cx, state| {
                partition.end_write(cx, state, result)?;
                state.confirmation.note_write(tickets_end, progress);
                Ok(())
            });
            answers.into_iter().for_each(|then| cx.push(move |cx| then(cx, result)));
        });
        let (partition, deadline) = (Arc::clone(self), cx.now.mono.plus_ms(RETRY_FOR_MS));
        if !self.leader.cluster.is_standalone() {
            return cx.push(move |cx| partition.send(cx, write, deadline, then));
        }
        // Without replicas, a power loss could keep the state and take its records, whose offsets are then used again.
        let end = write.batches.last().map_or(write.start_offset, |last| last.last_offset.next());
        self.replica.when_flushed(cx, end, move |cx, flushed| match flushed {
            Ok(()) => partition.send(cx, write, deadline, then),
            Err(code) => then(cx, Err(code)),
        });
    }

    fn send(self: Arc<Self>, cx: &mut Cx, write: StateWrite, deadline: Nanos, then: OnStored) {
        let (persister, era) = (Arc::clone(&self.leader.persister), self.leader.persister.era(cx));
        Arc::clone(&self).when_current(cx, move |cx, checked| {
            if checked.is_err() {
                return then(cx, checked);
            }
            persister.write(cx, self.key.clone(), write.clone(), Some(era), move |cx, result| match result {
                Err(Era::IS_OVER) if cx.now.mono < deadline => self.send(cx, write, deadline, then),
                Ok(()) | Err(_) => then(cx, result),
            });
        });
    }

    /// Returns the answer to the write's acknowledgements.
    fn end_write(
        self: &Arc<Self>,
        cx: &mut Cx,
        state: &mut State,
        result: Result<(), ErrorCode>,
    ) -> Result<(), ErrorCode> {
        if let Phase::Loaded(records) = &mut state.phase {
            records.end_write(result.is_ok());
        }
        let Err(code) = result else { return Ok(()) };
        if is_fenced(code) {
            self.unload(cx, state, ErrorCode::NotLeaderOrFollower);
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        self.pause(cx, state, code);
        Err(ErrorCode::CoordinatorNotAvailable)
    }
}
