//! Stores that say what is not so. Nothing may be deleted or copied for that, and no reader may be misled.

use fencepost_backup::{Choice, Error, Options, verify};

use super::{Case, HOUR_MS, PLAIN};
use crate::backup::Ailment::{EmptyListings, FalseAbsence, Full, HiddenNames, RefusedReads, ShortListings};

#[test]
fn no_wrong_listing_deletes_a_point() {
    let case = Case::alone(Options::new(Some(HOUR_MS)));
    case.site.keep_ms.set(Some(HOUR_MS));
    (0..3).for_each(|_| case.take());
    for ailment in
        [EmptyListings(1), ShortListings(1)].into_iter().chain([EmptyListings(2), ShortListings(2)].repeat(4))
    {
        case.site.ail(&[ailment]);
        case.restart_with(Options::new(Some(HOUR_MS)));
        case.try_to_take();
    }
    case.site.ail(&[]);
    assert!(case.points().starts_with(&[1, 2, 3]));
}

#[test]
fn a_reader_finds_what_a_listing_or_one_read_has_missed() {
    let case = Case::alone(Options::new(None));
    (0..20).for_each(|_| case.run(case.process.borrow_mut().take_in_peace()));
    for ailments in [
        [EmptyListings(1), HiddenNames],
        [ShortListings(1), HiddenNames],
        [FalseAbsence(1); 2],
        [FalseAbsence(1), HiddenNames],
    ] {
        case.site.ail(&ailments);
        for (choice, number) in [(Choice::Number(7), 7), (Choice::Newest, 20)] {
            assert_eq!(case.run(case.site.store().find(choice)).unwrap().number, number, "{ailments:?}");
        }
        let verified = case.run(verify(&case.site.store())).unwrap();
        assert_eq!((verified.points.len(), verified.damage), (20, Vec::new()), "{ailments:?}");
    }
}

/// Only entry 1 and the last two exist.
#[test]
fn the_full_entry_of_a_pruned_store_does_not_pass_for_the_newest() {
    let case = Case::alone(Options::new(Some(1_000)));
    (0..4).for_each(|_| case.take());
    case.wait(2_000);
    case.take_after_damage();
    assert_eq!(case.points(), [4, 5]);
    for ailment in [EmptyListings(1)].into_iter().chain([ShortListings(1); 30]) {
        case.site.ail(&[ailment]);
        assert_eq!(case.run(case.site.store().find(Choice::Newest)).unwrap().number, 5, "{ailment:?}");
    }
}

/// It has no entry below 129, and its first pack is still in use.
fn long_pruned() -> Case {
    let case = Case::alone(Options::new(None));
    case.write_bulk(PLAIN, 10);
    (0..130).for_each(|_| case.run(case.process.borrow_mut().take_in_peace()));
    case.restart_with(Options::new(Some(1_000)));
    case.wait(2_000);
    case.append(PLAIN);
    case.take_after_damage();
    assert_eq!(case.points(), [130, 131]);
    case
}

#[test]
fn empty_listings_do_not_make_a_pruned_store_an_empty_one() {
    let case = long_pruned();
    case.site.begin_budget();
    case.site.ail(&[EmptyListings(1)]);
    case.restart_with(Options::new(Some(HOUR_MS)));
    assert!(case.run(case.process.borrow_mut().take(3_000, 0)).is_err());
    case.site.ail(&[]);
    case.take_after_damage();
    assert_eq!(case.points().last(), Some(&132));
}

/// No read finds them either, as in a directory whose folder is not mounted.
#[test]
fn entries_that_are_away_for_less_than_the_keep_lose_no_object() {
    let case = Case::with_secret(Options::new(Some(HOUR_MS)));
    let objects = &case.site.server.objects;
    objects.borrow_mut().retain(|name, _| name.starts_with("objects/"));
    let before = objects.borrow().clone();
    for _ in 0..4 {
        case.restart_with(Options::new(Some(HOUR_MS)));
        case.take_after_damage();
    }
    assert!(before.keys().all(|name| objects.borrow().contains_key(name)));
}

#[test]
fn a_writer_that_cannot_read_copies_nothing() {
    let case = Case::alone(Options::new(Some(HOUR_MS)));
    case.write_bulk(PLAIN, 10);
    case.take();
    case.site.begin_budget();
    case.site.ail(&[RefusedReads]);
    for _ in 0..3 {
        let taken = case.run(case.process.borrow_mut().take(0, 0));
        assert!(matches!(&taken, Err(Error::Store(text)) if text.contains("is refused")), "{taken:?}");
    }
    case.site.ail(&[]);
    case.take();
    assert_eq!(case.points(), [1, 2]);
}

#[test]
fn a_loss_is_mended_although_missing_names_are_refused() {
    let case = Case::with_secret(Options::new(None));
    case.site.ail(&[HiddenNames]);
    case.lose_secret();
    case.restart_with(Options::new(None));
    case.take_after_damage();
}

/// Point 1 has expired, but the later ones have a pack that is lost. At first the writer does not know that.
#[test]
fn a_full_store_keeps_its_last_whole_point() {
    let case = Case::with_secret(Options::new(Some(1_000)));
    case.site.ail(&[Full(1_500)]);
    case.lose_secret();
    case.write_bulk(PLAIN, 1);
    case.wait(2_000);
    for _ in 0..3 {
        case.try_to_take();
        assert_eq!(case.points()[0], 1);
    }
    case.site.ail(&[]);
    case.wait(10_000);
    (0..2).for_each(|_| case.take_after_damage());
    case.wait(2_000);
    case.take_after_damage();
    assert!(case.points()[0] > 3);
}

/// The first pack has the bulk and the internal topics. It is due to be written anew, and a table is due to be copied anew.
#[test]
fn a_merge_or_a_renewal_that_does_not_fit_stops_no_point() {
    for topic in [PLAIN, super::TABLE] {
        let case = Case::alone(Options::new(Some(1_000)));
        case.write_bulk(topic, 5);
        case.take();
        case.wait(1_500);
        case.site.ail(&[Full(2 * super::BULK_BYTES as u64)]);
        for number in 2..5 {
            case.append(PLAIN);
            case.try_to_take();
            assert_eq!(case.points().last(), Some(&number), "{topic}");
        }
        case.site.ail(&[]);
        case.wait(200);
        let uploaded = case.site.server.uploaded_bytes.get();
        case.take();
        assert!(case.site.server.uploaded_bytes.get() - uploaded > 5 * super::BULK_BYTES as u64, "{topic}");
    }
}

#[test]
fn a_store_whose_last_writer_had_no_keep_is_compared_by_its_age() {
    let case = Case::alone(Options::new(Some(1_000)));
    case.take();
    case.restart_with(Options::new(None));
    (0..2).for_each(|_| case.take());
    case.wait(61_000);
    case.restart_with(Options::new(Some(1_000)));
    (0..2).for_each(|_| case.take());
    assert!(case.process.borrow().writer.unconfirmed_keep_ms() > Some(61_000));
    assert_eq!(case.points(), [1, 2, 3, 4, 5]);
}

/// Entry 4 has merged the packs that entry 5 needs again. It is the last to expire.
#[test]
fn an_entry_that_returns_takes_no_object_from_its_successor() {
    let mut options = Options::new(Some(10_000));
    options.small_packs_max = 3;
    let case = Case::alone(options.clone());
    case.take();
    for _ in 0..3 {
        case.write_bulk(PLAIN, 1);
        case.take();
    }
    assert!(case.stage.handle.notebook().count("backup: merging") > 0);
    case.site.server.lasting.set(&[("read points/000000000004", crate::backup::bucket::Fault::Refusal)]);
    options.small_packs_max = 100;
    case.restart_with(options);
    case.take_after_damage();
    case.site.server.lasting.set(&[]);
    case.wait(9_000);
    case.take();
    assert_eq!(case.points(), [3, 4, 5, 6]);
}
