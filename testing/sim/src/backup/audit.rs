//! Restores every point that the store has ever listed, and again whenever something that it was read from has changed.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::task::Poll;

use fencepost_backup::{Choice, Error, Head, Restore, Store, verify};
use fencepost_kit::{TestDisk, World};
use fencepost_types::Millis;

use super::bucket::{Frozen, Objects, entry_name};
use super::judge::{Judge, Times};
use super::{Site, poll_once};

impl Site {
    /// Panics unless each state of the store keeps invariants 19 to 23.
    pub(crate) fn audit(&self) {
        let (witness, states) = (self.witness.borrow(), self.server.states.take());
        let judge = Judge::new(&witness, &self.handle.notebook().history.borrow());
        let (mut judged, count) = (BTreeMap::<u64, Objects>::new(), states.len());
        for (at, objects) in (1..).zip(states) {
            let frozen = Rc::new(Frozen::of(objects, None));
            let store = Store::new(frozen.clone(), self.host());
            let (points, damage) = at_once(store.list());
            assert!(damage.is_empty(), "a damaged list: {damage:?}");
            let newest = points.last().map(|head| &head.number);
            assert!(
                newest >= judged.keys().next_back(),
                "the newest point is gone: the list ends at {newest:?}"
            );
            let is_unchanged =
                |read: &Objects| read.iter().all(|(name, it)| frozen.objects.get(name) == Some(it));
            for head in points {
                if judged.get(&head.number).is_some_and(is_unchanged) {
                    continue;
                }
                self.handle.note(&format!("point {} is restored", head.number));
                self.handle.mark("backup", "a point is judged");
                frozen.read.take();
                judge.judge(&self.restore(&store, &head), self.times(&frozen.objects, &head));
                judged.insert(head.number, frozen.read.take());
            }
            if at == count {
                let damage = at_once(verify(&store)).damage;
                assert!(damage.is_empty(), "verify finds damage: {damage:?}");
            }
        }
    }

    /// Judges only the newest point, because damage has hit the others.
    pub(crate) fn audit_newest(&self) {
        let (witness, objects) = (self.witness.borrow(), self.server.objects.borrow().clone());
        let store = Store::new(Rc::new(Frozen::of(objects.clone(), None)), self.host());
        let head = at_once(store.find(Choice::Newest));
        let judge = Judge::new(&witness, &self.handle.notebook().history.borrow());
        judge.judge(&self.restore(&store, &head), self.times(&objects, &head));
    }

    /// A broker on the point. Its machine has lost power right after the restore.
    fn restore(&self, store: &Store, head: &Head) -> Rc<World> {
        let settings = [("fencepost.journal.bytes", "0"), ("fencepost.scrub.bytes.per.second", "0")];
        let world = World::bare(TestDisk::new(), &settings, self.handle.wall());
        let restore = at_once(Restore::find(store, Choice::Number(head.number)));
        let restored = at_once(restore.write(Arc::new(world.disk.clone()), &world.settings, true));
        for (what, count) in [("finishes", restored.finished), ("aborts", restored.aborted)] {
            (0..count).for_each(|_| self.handle.mark("restore", &format!("{what} a transaction")));
        }
        world.disk.crash(head.time_ms as u64);
        world.try_start().unwrap_or_else(|error| panic!("a restored node does not start: {error}"));
        world.settle();
        world.check();
        Rc::new(world)
    }

    fn times(&self, objects: &Objects, head: &Head) -> Times {
        let round = &self.server.rounds.borrow()[&objects[&*entry_name(head.number)]];
        let cut_ms = self.handle.elapsed_ms() - self.handle.wall().since(Millis(head.time_ms)) as u64;
        Times { asked_us: round.start, cut_us: cut_ms * 1_000 + 999, published_us: round.end }
    }
}

fn at_once<T>(reading: impl Future<Output = Result<T, Error>>) -> T {
    let Poll::Ready(result) = poll_once(reading) else { unreachable!("a frozen store responds at once") };
    result.unwrap_or_else(|error| panic!("a listed point cannot be restored: {error}"))
}
