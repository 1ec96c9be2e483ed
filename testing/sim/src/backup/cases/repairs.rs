//! What a lost object costs.

use std::sync::Arc;

use fencepost_backup::{Choice, Options, Restore, Topics};
use fencepost_kit::{TestDisk, World};

use super::{BULK_BYTES, Case, HOUR_MS, MIDDLE, PLAIN, TABLE};
use crate::backup::Ailment::Full;

impl Case {
    pub(super) fn uploaded_by(&self, work: impl FnOnce()) -> u64 {
        let before = self.site.server.uploaded_bytes.get();
        work();
        self.site.server.uploaded_bytes.get() - before
    }

    /// Whether the newest point gives this topic and the internal ones.
    fn can_restore(&self, topic: &str) -> bool {
        let (store, world) = (self.site.store(), World::bare(TestDisk::new(), &[], self.stage.handle.wall()));
        let restoring = async {
            let restore =
                Restore::find_topics(&store, Choice::Newest, Topics::new([topic]), Topics::default());
            restore.await?.write(Arc::new(world.disk.clone()), &world.settings, false).await
        };
        self.run(restoring).is_ok()
    }
}

#[test]
fn only_the_hole_is_copied() {
    let case = Case::with_secret(Options::new(None));
    case.lose_secret();
    case.restart_with(Options::new(None));
    assert!(case.uploaded_by(|| case.take_after_damage()) < BULK_BYTES as u64 / 10);
}

/// The object is back before the pause is over.
#[test]
fn an_object_that_is_away_for_a_second_is_not_copied() {
    let case = Case::with_secret(Options::new(None));
    let name = case.holders().remove(0);
    let content = case.site.server.objects.borrow_mut().remove(&name).unwrap();
    case.restart_with(Options::new(None));
    let back = async {
        case.stage.handle.sleep(1_000).await;
        case.site.server.objects.borrow_mut().insert(name.clone(), content);
    };
    case.run(super::both(case.process.borrow_mut().take_in_peace(), back));
    assert!(case.process.borrow().writer.is_whole());
    assert_eq!(case.holders(), [name]);
    case.site.audit_newest();
}

/// Each round has a pack with both topics, and every other one is lost. Each point is taken by a new process.
#[test]
fn many_holes_are_filled_in_order_through_restarts() {
    let mut options = Options::new(None);
    (options.repair_bytes_per_second, options.repair_ms, options.small_packs_max) = (1, 0, 1);
    let case = Case::alone(Options::new(None));
    for _ in 0..7 {
        (0..2).for_each(|_| [PLAIN, MIDDLE].into_iter().for_each(|topic| case.append(topic)));
        case.take();
    }
    [2, 3, 5, 7]
        .into_iter()
        .for_each(|number| case.lose(|name, _| name.starts_with(&format!("objects/{number:012}"))));
    let mut points = 0;
    while points == 0 || !case.process.borrow().writer.is_whole() {
        case.append(PLAIN);
        case.restart_with(options.clone());
        case.take();
        points += 1;
        assert!(points < 30, "it does not get further");
    }
    assert!(points > 5, "{points}");
    case.site.audit_newest();
}

#[test]
fn a_compacted_log_is_renewed_at_a_limited_rate_while_the_others_get_points() {
    const LARGE: &str = "large";
    let mut options = Options::new(None);
    (options.repair_bytes_per_second, options.repair_ms) = (BULK_BYTES as u64, 500);
    let case = Case::alone(options.clone());
    case.stage.create_topic_aside(LARGE, &[super::COMPACTED]);
    case.write_bulk(LARGE, 10);
    case.take();
    case.relay();
    [PLAIN, TABLE].into_iter().for_each(|topic| case.append(topic));
    case.write(LARGE, 0, Some(super::SECRET));
    case.take();
    case.lose_secret();
    case.restart_with(options);
    let (began_ms, mut partial_points) = (case.stage.handle.elapsed_ms(), 0);
    while !case.can_restore(LARGE) {
        case.append(PLAIN);
        case.take();
        assert!(case.can_restore(PLAIN));
        partial_points += usize::from(!case.process.borrow().writer.is_whole());
        let newest = case.run(case.site.store().find(Choice::Newest)).unwrap();
        assert_eq!(newest.is_damaged, !case.can_restore(LARGE));
        assert!(partial_points < 100, "it does not get further");
    }
    assert!(partial_points > 5 && case.stage.handle.elapsed_ms() - began_ms > 9_000, "{partial_points}");
    case.site.audit_newest();
}

#[test]
fn a_repair_that_does_not_fit_is_put_off_and_stops_no_point() {
    for keep_ms in [None, Some(HOUR_MS)] {
        let mut options = Options::new(keep_ms);
        options.pack_bytes_max = 2 * BULK_BYTES as u64;
        let case = Case::alone(options.clone());
        case.take();
        case.write_bulk(PLAIN, 10);
        case.take();
        case.lose(|_, content| content.len() > BULK_BYTES);
        case.site.ail(&[Full(5 * BULK_BYTES as u64)]);
        case.restart_with(options);
        let uploaded = case.uploaded_by(|| {
            for _ in 0..8 {
                case.append(MIDDLE);
                case.try_to_take();
                assert!(!case.process.borrow().writer.is_repairing());
            }
        });
        assert!(uploaded < 6 * BULK_BYTES as u64 && case.points().len() > 8, "{uploaded}");
        case.site.ail(&[]);
        case.wait(20_000);
        case.take_after_damage();
    }
}

/// At this rate, the table's first copy always takes too long for its `delete.retention.ms`.
fn with_slow_renewal() -> Case {
    let mut options = Options::new(None);
    (options.repair_bytes_per_second, options.repair_ms) = (BULK_BYTES as u64, 500);
    let case = Case::alone(options.clone());
    case.write_bulk(TABLE, 5);
    (0..2).for_each(|_| case.write(TABLE, 0, Some(super::SECRET)));
    case.clean();
    case.take();
    case.lose_secret();
    case.restart_with(options);
    case
}

#[test]
fn a_renewal_that_has_become_too_old_begins_again_at_once() {
    let case = with_slow_renewal();
    (0..2).for_each(|_| case.try_to_take());
    case.wait(2_000);
    case.restart_with(Options::new(None));
    case.take();
    assert!(case.process.borrow().writer.is_whole());
}

#[test]
fn a_renewal_that_keeps_breaking_holds_up_no_other_repair() {
    let case = with_slow_renewal();
    (0..28).for_each(|_| case.try_to_take());
    assert!(!case.process.borrow().writer.is_repairing() && !case.can_restore(TABLE));

    case.write(PLAIN, 0, Some(super::SECRET));
    case.try_to_take();
    let holder = case.holders().pop().unwrap();
    case.lose(|name, _| *name == holder);
    assert!(!case.can_restore(PLAIN));
    // The next scrub is due by then.
    case.run(case.process.borrow_mut().rest(70_000));
    (0..4).for_each(|_| case.try_to_take());
    assert!(case.can_restore(PLAIN));
}

/// The first lost pack has the damaged batch and one of another log.
#[test]
fn damage_in_the_source_holds_up_no_other_repair() {
    for (damaged, other) in [(MIDDLE, PLAIN), (PLAIN, TABLE), (TABLE, "other")] {
        let case = Case::alone(Options::new(None));
        case.stage.create_topic_aside("other", &[super::COMPACTED]);
        case.take();
        case.write(damaged, 0, Some(super::SECRET));
        for _ in 0..4 {
            case.append(other);
            case.take();
            case.append(damaged);
        }
        case.lose(|name, _| [2, 4].iter().any(|number| name.starts_with(&format!("objects/{number:012}"))));
        case.gate.damaged_value.set(Some(super::SECRET));
        case.restart_with(Options::new(None));
        (0..3).for_each(|_| case.try_to_take());
        assert_eq!([damaged, other].map(|topic| case.can_restore(topic)), [false, true], "{damaged}");
        assert!(!case.process.borrow().writer.is_repairing());

        case.gate.damaged_value.set(None);
        case.wait(20_000);
        case.take_after_damage();
    }
}

/// Every entry needs the first, so the writer has none to continue from.
#[test]
fn a_store_without_a_readable_entry_is_filled_at_the_rate_of_a_repair() {
    let mut options = Options::new(None);
    options.repair_bytes_per_second = BULK_BYTES as u64 / 2;
    let case = Case::with_secret(options.clone());
    let began_ms = case.stage.handle.elapsed_ms();
    assert!(began_ms < 5_000, "the first copy has no limit");
    case.lose(|name, _| &**name == "points/000000000001");
    case.restart_with(options);
    case.take_after_damage();
    let mended_ms = case.stage.handle.elapsed_ms();
    assert!(mended_ms - began_ms > 18_000, "{mended_ms}");

    case.write_bulk(PLAIN, 10);
    case.take_after_damage();
    assert!(case.stage.handle.elapsed_ms() - mended_ms < 5_000, "new records have no limit");
}

#[test]
fn a_hole_is_filled_although_the_source_is_damaged_behind_it() {
    let case = Case::with_secret(Options::new(None));
    case.write(PLAIN, 0, Some(!super::SECRET));
    case.append(PLAIN);
    case.take();
    case.lose_secret();
    case.gate.damaged_value.set(Some(!super::SECRET));
    case.restart_with(Options::new(None));
    case.take_after_damage();
}

#[test]
fn a_renewal_that_meets_damage_in_the_source_stops_no_point() {
    let case = Case::alone(Options::new(Some(1_000)));
    case.write(TABLE, 0, Some(super::SECRET));
    case.append(TABLE);
    case.take();
    case.gate.damaged_value.set(Some(super::SECRET));
    case.wait(1_500);
    case.append(PLAIN);
    case.try_to_take();
    assert_eq!(case.points(), [1, 2]);
}

#[test]
fn a_whole_new_copy_that_is_too_slow_for_a_table_names_the_rate() {
    let case = with_slow_renewal();
    case.site.server.objects.borrow_mut().insert("points/000000000001".into(), "damaged".into());
    case.take_after_damage();
    let mark = "backup: it is compacted, and its first copy took over half of delete.retention.ms=1000; raise that setting, \
                or --repair-rate";
    assert!(case.stage.handle.notebook().count(mark) > 0);
}
