//! Keeps an upload that the store has interrupted, so that it goes on with the request that has failed. It also spaces out new uploads
//! of one segment, because a store that loses each of them would be sent that segment for ever.

use std::collections::{BTreeMap, BTreeSet};

use fencepost_lock::Lock;
use fencepost_runtime::ReplicaState;
use fencepost_types::{Nanos, Offset};

use super::tasks::upload::Begun;
use crate::format::names::{Folder, Stem};
use crate::store::Fault;

/// This many uploads of one segment follow each other without a pause. Further ones wait twice as long each
/// time.
const PROMPT_ATTEMPTS: u32 = 3;
/// The longest wait is 2 to this power in task intervals.
const DOUBLINGS_MAX: u32 = 6;

/// The last upload of each partition. Its lock is a leaf.
#[derive(Default)]
pub(crate) struct Attempts(Lock<BTreeMap<Folder, Attempt>>);

struct Attempt {
    base_offset: Offset,
    /// How many uploads of that segment have begun.
    count: u32,
    next_at: Nanos,
    failure: Option<Fault>,
    interrupted: Option<Begun>,
}

impl Attempts {
    /// Errors: that segment has been uploaded too often of late. The text says why.
    pub(crate) fn begin(
        &self,
        now: Nanos,
        interval_ms: i64,
        folder: Folder,
        base_offset: Offset,
    ) -> Result<(), Fault> {
        let mut all = self.0.lock();
        let earlier = all.get(&folder).filter(|it| it.base_offset == base_offset);
        if let Some(Attempt { count, failure, .. }) = earlier.filter(|it| now < it.next_at) {
            let lost = || {
                Fault::Local(format!(
                    "the store has lost {count} uploads of the segment at offset {base_offset}"
                ))
            };
            return Err(failure.clone().unwrap_or_else(lost));
        }
        let count = earlier.map_or(0, |it| it.count) + 1;
        let doublings = count.checked_sub(PROMPT_ATTEMPTS);
        let wait_ms =
            doublings.map_or(0, |doublings| interval_ms.saturating_mul(1 << doublings.min(DOUBLINGS_MAX)));
        all.insert(
            folder,
            Attempt { base_offset, count, next_at: now.plus_ms(wait_ms), failure: None, interrupted: None },
        );
        Ok(())
    }

    /// Whether another upload of the partition's segment may follow this one without a pause.
    pub(crate) fn has_prompt_left(&self, folder: Folder) -> bool {
        self.0.lock().get(&folder).is_some_and(|it| it.count < PROMPT_ATTEMPTS)
    }

    pub(crate) fn note_failure(&self, folder: Folder, fault: &Fault) {
        if let Some(attempt) = self.0.lock().get_mut(&folder) {
            attempt.failure = Some(fault.clone());
        }
    }

    pub(crate) fn interrupt(&self, folder: Folder, begun: Begun) {
        if let Some(attempt) = self.0.lock().get_mut(&folder) {
            attempt.interrupted = Some(begun);
        }
    }

    pub(crate) fn resume(&self, folder: Folder) -> Option<Begun> {
        let mut all = self.0.lock();
        let attempt = all.get_mut(&folder)?;
        attempt.interrupted.take().inspect(|_| attempt.failure = None)
    }

    /// The interrupted upload, whose objects a sweep must leave.
    pub(crate) fn interrupted(&self, folder: Folder) -> Option<Stem> {
        Some(self.0.lock().get(&folder)?.interrupted.as_ref()?.stem())
    }

    /// Gives up an interrupted upload that will never go on, because it keeps its segment's file open. A sweep takes its objects.
    pub(super) fn drop_unwanted(&self, folder: Folder, state: &ReplicaState) {
        if let Some(attempt) = self.0.lock().get_mut(&folder) {
            attempt.interrupted.take_if(|begun| !begun.is_wanted(state));
        }
    }

    pub(super) fn has(&self, folder: Folder) -> bool {
        self.0.lock().contains_key(&folder)
    }

    pub(super) fn retain(&self, folders: &BTreeSet<Folder>) {
        self.0.lock().retain(|folder, _| folders.contains(folder));
    }
}
