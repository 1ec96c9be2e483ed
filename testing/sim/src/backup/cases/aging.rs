//! Stores that are lost, rot, or outlive their `--keep`.

use std::rc::Rc;
use std::sync::Arc;

use fencepost_backup::{Choice, Error, Options, Restore};
use fencepost_kit::{TestDisk, World};

use super::{Case, HOUR_MS, MIDDLE, PLAIN, RELAYED, SECRET, TABLE};
use crate::backup::bucket::{Fault, Frozen, entry_name};

impl Case {
    fn rest(&self, ms: i64) -> bool {
        let writer = &mut self.process.borrow_mut().writer;
        self.run(writer.rest(ms));
        writer.is_whole()
    }
}

#[test]
fn a_writer_does_not_begin_again_in_a_lost_store() {
    let case = Case::alone(Options::new(None));
    case.take();
    let lost = case.site.server.objects.take();
    for _ in 0..2 {
        let taken = case.run(case.process.borrow_mut().writer.take(0, 0));
        assert!(matches!(taken, Err(Error::Lost(_))), "{taken:?}");
        assert!(case.site.server.objects.borrow().is_empty());
    }
    case.site.server.objects.replace(lost);
    case.take();
    assert_eq!(case.points(), [1, 2]);
}

#[test]
fn a_store_that_is_lost_during_a_round_gets_no_entry() {
    let case = Case::alone(Options::new(None));
    case.take();
    let mut process = case.process.borrow_mut();
    let mut taking = std::pin::pin!(process.writer.take(0, 0));
    assert!(crate::backup::poll_once(&mut taking).is_pending());
    case.site.server.objects.take();
    assert!(matches!(case.run(taking), Err(Error::Lost(_))));
    assert!(!case.site.server.objects.borrow().contains_key(&*entry_name(2)));
}

#[test]
fn a_running_writer_finds_a_flipped_bit_and_copies_anew() {
    let case = Case::alone(Options::new(Some(8_000)));
    case.write(PLAIN, 0, Some(SECRET));
    case.take();
    assert!(case.rest(3_000));
    let name = case.holders().remove(0);
    let mut content = case.site.server.objects.borrow()[&name].to_vec();
    content[30] ^= 1;
    case.site.server.objects.borrow_mut().insert(name, content.into());
    assert!(!case.rest(3_000));
    case.take_after_damage();
}

#[test]
fn objects_that_the_store_refuses_to_read_are_copied_anew() {
    let case = Case::alone(Options::new(None));
    case.append(PLAIN);
    case.take();
    case.site.server.lasting.set(&[("read objects/000000000001", Fault::Refusal)]);
    case.restart_with(Options::new(None));
    case.take_after_damage();
    case.site.server.objects.borrow_mut().retain(|name, _| !name.starts_with("objects/000000000001"));
    case.site.audit_newest();
}

#[test]
fn a_store_that_refuses_all_reads_is_not_copied_anew() {
    let case = Case::alone(Options::new(None));
    case.take();
    let before = case.site.server.objects.borrow().clone();
    case.site.server.lasting.set(&[("read objects/", Fault::Refusal)]);
    assert!(!case.rest(1_000));
    assert!(case.run(case.process.borrow_mut().take(0, 0)).is_err());
    assert_eq!(*case.site.server.objects.borrow(), before);
}

#[test]
fn a_store_that_another_process_has_begun_anew_stays_lost() {
    let case = Case::alone(Options::new(None));
    (0..3).for_each(|_| case.take());
    case.site.server.objects.take();
    case.wait(10);
    case.run(case.site.launch(Options::new(None)).take_in_peace());
    assert!(matches!(case.run(case.process.borrow_mut().writer.take(0, 0)), Err(Error::Lost(_))));
}

#[test]
fn a_scrub_returns_to_old_packs_although_new_ones_come_faster_than_it_reads() {
    let mut options = Options::new(None);
    (options.scrub_bytes_per_second, options.pack_bytes_max) = (1, 100);
    let case = Case::alone(options.clone());
    case.write(PLAIN, 0, Some(SECRET));
    let take_anew = || {
        (0..2).for_each(|_| case.append(RELAYED));
        case.restart_with(options.clone());
        case.run(case.process.borrow_mut().take_in_peace());
    };
    (0..12).for_each(|_| take_anew());
    let name = case.holders().remove(0);
    let mut content = case.site.server.objects.borrow()[&name].to_vec();
    content[30] ^= 1;
    case.site.server.objects.borrow_mut().insert(name, content.into());
    (0..40).for_each(|_| take_anew());
    case.site.audit_newest();
}

/// It may be only archived, so it is not pruned either.
#[test]
fn an_entry_that_cannot_be_read_stops_no_point() {
    let case = Case::alone(Options::new(Some(HOUR_MS)));
    (0..2).for_each(|_| case.take());
    case.site.server.lasting.set(&[("read points/000000000001", Fault::Refusal)]);
    case.restart_with(Options::new(Some(HOUR_MS)));
    case.take_after_damage();
    case.site.server.lasting.set(&[]);
    assert_eq!(case.points(), [1, 2, 3]);
}

#[test]
fn the_last_point_before_the_window_stays() {
    let case = Case::alone(Options::new(Some(1_000)));
    (0..3).for_each(|_| case.take());
    case.wait(3_000);
    case.take();
    assert_eq!(case.points(), [3, 4]);
    let earliest = Choice::At(case.stage.handle.wall().0 - 1_000);
    assert_eq!(case.run(case.site.store().find(earliest)).unwrap().number, 3);
}

#[test]
fn a_much_shorter_keep_deletes_nothing_until_it_is_confirmed() {
    let case = Case::alone(Options::new(Some(HOUR_MS)));
    case.take();
    case.run(case.site.launch(Options::new(None)).take_in_peace());
    let mut shorter = Options::new(Some(100));
    for _ in 0..3 {
        case.wait(500);
        case.restart_with(shorter.clone());
        case.take();
        assert_eq!(case.process.borrow().writer.unconfirmed_keep_ms(), Some(HOUR_MS));
    }
    assert_eq!(case.points(), [1, 2, 3, 4, 5]);
    shorter.confirms_keep = true;
    case.wait(500);
    case.run(case.site.launch(shorter).take_in_peace());
    case.wait(500);
    case.take();
    assert_eq!(case.points(), [6, 7]);
}

/// The value is a small part of its pack, and in the second topic also of its piece.
#[test]
fn what_the_source_has_erased_leaves_the_store_within_four_times_keep() {
    const KEEP_MS: u64 = 1_000;
    for topic in [TABLE, MIDDLE] {
        let case = Case::alone(Options::new(Some(KEEP_MS as i64)));
        let after = case.run(case.clerk.borrow_mut().write(topic, 0, &[(0, Some(SECRET))])).unwrap();
        (0..20).for_each(|_| [PLAIN, topic].into_iter().for_each(|topic| case.append(topic)));
        case.run(case.process.borrow_mut().take_in_peace());
        if topic == TABLE {
            // The backup keeps up, so that its chain goes on.
            case.write(TABLE, 0, None);
            case.clean();
        } else {
            case.run(case.clerk.borrow_mut().purge(topic, 0, after));
        }
        assert!(!case.holders().is_empty());
        let end_ms = case.stage.handle.elapsed_ms() + 4 * KEEP_MS;
        while case.stage.handle.elapsed_ms() < end_ms {
            case.run(case.process.borrow_mut().take_in_peace());
            case.wait(100);
        }
        assert_eq!(case.holders(), [], "{topic}");
    }
}

/// Every other time, what the first attempt has written is damaged before the second. Every third time, the power fails.
#[test]
fn a_restore_continues_after_an_outage_at_any_read() {
    let mut options = Options::new(None);
    options.pack_bytes_max = 100;
    let case = Case::alone(options);
    for _ in 0..4 {
        case.append(PLAIN);
        case.take();
    }
    let objects = case.site.server.objects.borrow().clone();
    let attempt = |world: &World, reads| {
        let frozen = Rc::new(Frozen::of(objects.clone(), reads));
        let store = case.site.frozen(frozen);
        let disk = Arc::new(world.disk.clone());
        case.run(async {
            Restore::find(&store, Choice::Newest).await?.write(disk, &world.settings, false).await
        })
    };
    let segment = format!("{PLAIN}-0/00000000000000000000.log");
    let new_world = || World::bare(TestDisk::new(), &[], case.stage.handle.wall());
    let whole = new_world();
    attempt(&whole, None).unwrap();
    let mut resumed = 0;
    for reads in 0.. {
        let world = new_world();
        if attempt(&world, Some(reads)).is_ok() {
            break;
        }
        if world.disk.files().contains(&segment) {
            // No batch's checksum covers its leader epoch.
            world.disk.flip_bits(&segment, 15, (reads % 2) as u8);
            resumed += 1;
        }
        if reads % 3 == 0 {
            world.disk.crash(reads);
        }
        attempt(&world, None).unwrap();
        assert_eq!(world.disk.content(&segment), whole.disk.content(&segment), "after {reads} reads");
    }
    assert!(resumed > 2);
}
