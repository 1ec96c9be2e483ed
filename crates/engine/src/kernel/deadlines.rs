//! Everything that is due at a time: one queue for what clients wait for, one for chores.

use std::collections::{BTreeMap, VecDeque};
use std::sync::MutexGuard;

use fencepost_types::Nanos;

use super::lock::Lock;

/// A queue of deadlines. Each lane has its own thread, so a client never waits for a chore.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Lane {
    /// What clients wait for: timeouts of transactions, sessions and parked requests.
    Prompt,
    /// What may sync a file or visit every partition: retention, checkpoints, the cleaner.
    Chores,
}

impl Lane {
    /// Both lanes.
    pub const ALL: [Self; 2] = [Self::Prompt, Self::Chores];
}

/// Identifies a deadline so that it can be cancelled.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct DeadlineKey {
    lane: Lane,
    at: Nanos,
    number: u64,
}

/// Entries by lane and monotonic time. Entries with the same time keep the order in which they were added.
pub(super) struct Deadlines<T>([Lock<Queue<T>>; Lane::ALL.len()]);

struct Queue<T> {
    entries: BTreeMap<(Nanos, u64), T>,
    added: u64,
}

impl<T> Deadlines<T> {
    pub(super) fn new() -> Self {
        Self(Lane::ALL.map(|_| Lock::new(Queue { entries: BTreeMap::new(), added: 0 })))
    }

    pub(super) fn add(&self, lane: Lane, at: Nanos, entry: T) -> DeadlineKey {
        let mut queue = self.queue(lane);
        queue.added += 1;
        let number = queue.added;
        queue.entries.insert((at, number), entry);
        DeadlineKey { lane, at, number }
    }

    /// Returns the entry, so that it is dropped outside the lock.
    pub(super) fn remove(&self, key: DeadlineKey) -> Option<T> {
        self.queue(key.lane).entries.remove(&(key.at, key.number))
    }

    /// Moves the entries that are due at `now` to the end of `due`.
    pub(super) fn take_due(&self, lane: Lane, now: Nanos, due: &mut VecDeque<T>) {
        let mut queue = self.queue(lane);
        while let Some(entry) = queue.entries.first_entry().filter(|entry| entry.key().0 <= now) {
            due.push_back(entry.remove());
        }
    }

    pub(super) fn next(&self, lane: Lane) -> Option<Nanos> {
        self.queue(lane).entries.first_key_value().map(|((at, _), _)| *at)
    }

    pub(super) fn count(&self, lane: Lane) -> usize {
        self.queue(lane).entries.len()
    }

    fn queue(&self, lane: Lane) -> MutexGuard<'_, Queue<T>> {
        self.0[lane as usize].lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Due entries come out by time, ties in the order added. Cancelled entries, later ones and the other lane's do not.
    #[test]
    fn due_tasks_run_in_order() {
        let deadlines = Deadlines::new();
        let entries = [(15, "cancelled"), (20, "c"), (10, "a"), (10, "b"), (30, "later")];
        let [cancelled, ..] = entries.map(|(at, name)| deadlines.add(Lane::Prompt, Nanos(at), name));
        deadlines.add(Lane::Chores, Nanos(5), "chore");
        assert_eq!(deadlines.remove(cancelled), Some("cancelled"));
        assert_eq!(deadlines.remove(cancelled), None);
        assert_eq!(deadlines.next(Lane::Prompt), Some(Nanos(10)));
        let mut due = VecDeque::new();
        deadlines.take_due(Lane::Prompt, Nanos(20), &mut due);
        assert_eq!(due, ["a", "b", "c"]);
        assert_eq!(Lane::ALL.map(|lane| deadlines.next(lane)), [Some(Nanos(30)), Some(Nanos(5))]);
    }
}
