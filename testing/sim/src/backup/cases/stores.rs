//! Stores that keep failing, or that change under a process.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;

use fencepost_backup::{Choice, Error, Options, Restore};
use fencepost_kit::{TestDisk, World};

use super::{Case, PLAIN};
use crate::backup::bucket::{Fault, entry_name};

/// Each batch gets a pack of its own.
fn small_packs(keep_ms: Option<i64>) -> Options {
    let mut options = Options::new(keep_ms);
    options.pack_bytes_max = 100;
    options
}

impl Case {
    fn has_entry(&self, number: u64) -> bool {
        self.site.server.objects.borrow().contains_key(&*entry_name(number))
    }
}

/// Fetching the same backlog again is no progress.
#[test]
fn a_store_that_takes_no_pack_uses_up_the_patience() {
    let case = Case::alone(small_packs(None));
    (0..10).for_each(|_| case.append(PLAIN));
    case.site.server.lasting.set(&[("create objects/0", Fault::LostRequest)]);
    let mut process = case.process.borrow_mut();
    let mut taking = pin!(process.take(3_000, 0));
    let taken = case.run(poll_fn(|context| {
        assert!(case.stage.handle.elapsed_ms() < 10_000, "it does not give up");
        taking.as_mut().poll(context)
    }));
    assert!(matches!(taken, Err(Error::Outage(_))));
}

/// Writes to a guarded topic spoil each cut, while that topic is copied and purged.
#[test]
fn packs_that_die_before_any_point_are_deleted() {
    let mut options = small_packs(None);
    options.save_every_ms = 0;
    options.guarded = vec![super::MIDDLE.into()];
    let (case, mut requests) = (Case::alone(options), 0);
    case.take_with(|_| {
        requests += 1;
        if requests < 60 {
            case.append(super::MIDDLE);
        }
        if requests == 30 {
            case.relay();
        }
    });
    let needed = case.run(fencepost_backup::verify(&case.site.store())).unwrap().objects;
    let stored = case.site.server.objects.borrow().keys().filter(|name| name.starts_with("objects/")).count();
    assert!(case.stage.handle.notebook().count("backup: merging") > 0, "no pack died in {requests} requests");
    assert_eq!(stored as u64, needed);
}

#[test]
fn no_new_point_needs_a_full_entry_that_is_lost() {
    let case = Case::alone(Options::new(None));
    (0..2).for_each(|_| case.take());
    case.site.server.objects.borrow_mut().remove(&*entry_name(1));
    case.run(case.process.borrow_mut().take(0, 60_000)).unwrap();
    assert_eq!(case.run(Restore::find(&case.site.store(), Choice::Newest)).unwrap().point().number, 3);
}

/// The deletions fail at first, as if a kill had come before them.
#[test]
fn a_full_store_is_pruned_down_to_its_newest_point() {
    const FULL: (&str, Fault) = ("create objects/", Fault::Refusal);
    let case = Case::alone(Options::new(Some(1_000)));
    (0..3).for_each(|_| case.take());
    case.wait(2_000);
    case.append(PLAIN);
    case.site.server.lasting.set(&[FULL, ("delete", Fault::Refusal)]);
    case.try_to_take();
    assert!(case.has_entry(2));
    case.site.server.lasting.set(&[FULL]);
    case.try_to_take();
    assert_eq!([2, 3].map(|number| case.has_entry(number)), [false, true]);
}

#[test]
fn a_point_that_is_pruned_during_its_restore_is_no_damage() {
    let case = Case::alone(small_packs(Some(0)));
    case.append(super::MIDDLE);
    case.take();
    let restore = case.run(Restore::find(&case.site.store(), Choice::Newest)).unwrap();
    case.relay();
    case.wait(10);
    case.take();
    let world = World::bare(TestDisk::new(), &[], case.stage.handle.wall());
    let written = case.run(restore.write(Arc::new(world.disk.clone()), &world.settings, false));
    assert!(matches!(&written, Err(Error::Unusable(text)) if text.contains("pruned")), "{written:?}");
}
