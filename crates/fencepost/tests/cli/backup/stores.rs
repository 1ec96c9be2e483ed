//! The choice of a point, damage, and pruning.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use serde_json::json;

use super::Site;
use crate::support::{Broker, column};

fn with_points(values: &[&str]) -> Site {
    let site = Site::with(&[]);
    values.iter().for_each(|value| drop(site.take(value, "")));
    site
}

#[test]
fn a_point_is_chosen_by_number_or_by_time() {
    let site = with_points(&["a", "b", "c"]);
    let times = column(&site.ok("list store"), "time_ms");
    let at = |index: usize, plus_ms: i64| format!("--at {}", times[index].as_i64().unwrap() + plus_ms);
    let choices = ["", "--point 1", &at(1, 0), &at(1, -1), "--at 2999-01-01T00:00:00.5+02:00"];
    assert_eq!(choices.map(|choice| site.restored_orders(choice)), ["abc", "a", "ab", "a", "abc"]);
    site.backup("restore store --data none --point 4").fails(1, "no point 4");
    site.backup(&format!("restore store --data none {}", at(0, -1))).fails(1, "no point from that time");
    site.backup("list none").fails(1, "cannot open the store none");
    assert!(!site.path("none").exists());
    site.ok("verify store --max-age 1h");
    site.backup("verify store --max-age 1ms").fails(1, "the newest point is");
    assert_eq!(site.path("store").metadata().unwrap().permissions().mode() & 0o777, 0o700);
}

#[test]
fn damage_to_any_file_is_named_and_spares_earlier_points() {
    let site = with_points(&["a", "b"]);
    for file in [site.files("store/objects"), site.files("store/points")].concat() {
        let (whole, name) = (fs::read(&file).unwrap(), file.file_name().unwrap().to_str().unwrap());
        let mut flipped = whole.clone();
        flipped[whole.len() / 2] ^= 1;
        for content in [Some(flipped), Some([&whole[..], b"x"].concat()), Some(Vec::new()), None] {
            match content {
                Some(content) => fs::write(&file, content).unwrap(),
                // Nothing can tell that the newest entry was ever there.
                None if name == "000000000002" => continue,
                None => fs::remove_file(&file).unwrap(),
            }
            site.backup("verify store").fails(1, name);
            site.backup("restore store --data failed").fails(1, name);
        }
        site.backup("take store").fails(1, name);
        if name.starts_with("000000000002") {
            assert_eq!(site.restored_orders("--point 1"), "a");
        }
        fs::write(&file, whole).unwrap();
    }
    assert_eq!(site.points(), json!([1, 2]));
    site.ok("restore store --data failed");
}

#[test]
fn a_store_takes_only_its_own_cluster() {
    let site = with_points(&["a"]);
    let before = site.files("store/objects");
    for other in [Broker::start(), site.restore("store").0] {
        site.backup(&format!("take store --keep 0s -b {}", other.bootstrap()))
            .fails(1, "belongs to the cluster");
    }
    assert_eq!((site.points(), site.files("store/objects")), (json!([1]), before));
}

#[test]
fn a_node_that_has_lost_its_data_does_not_replace_its_backup() {
    let [site, emptied] = [(); 2].map(|()| Site::with(&[("cluster.id", "MkU3OEVBNTcwNTJENDM2Qk")]));
    site.take("a", "");
    site.backup(&format!("take store --keep 1ms -b {}", emptied.source.bootstrap()))
        .fails(1, "none of its topics");
    assert_eq!(site.restored_orders(""), "a");
}

#[test]
fn pruning_frees_what_the_source_has_deleted_and_leaves_other_files_alone() {
    let site = with_points(&["a"]);
    site.source.ok("topic create large");
    site.source.run_with_file("produce large --file file", &"x".repeat(500_000)).ok();
    site.take("b", "");
    site.source.ok("topic delete large --yes");
    let left = ["objects/notes.txt", "objects/000000000002-0123456789abcdef", "points/000000000003#1"];
    let left = left.map(|name| site.path("store").join(name));
    left.iter().for_each(|path| fs::write(path, "left").unwrap());
    let bytes = || site.files("store/objects").iter().map(|file| file.metadata().unwrap().len()).sum::<u64>();

    site.take("c", "--keep 1h");
    assert!(site.points() == json!([1, 2, 3]) && (500_000..550_000).contains(&bytes()));
    site.take("d", "--keep 1ms");
    assert!(site.points() == json!([4]) && bytes() < 50_000);
    assert_eq!(left.map(|path| path.exists()), [true, false, false]);
    assert_eq!(site.restored_orders(""), "abcd");
}

/// A kill leaves such an entry, and so does a writer that was far behind.
#[test]
fn an_entry_in_a_pruned_place_is_not_listed() {
    let site = with_points(&["a"]);
    let first = site.files("store/points").remove(0);
    let content = fs::read(&first).unwrap();
    site.take("b", "--keep 1ms");
    assert!(!first.exists());
    fs::write(&first, content).unwrap();
    assert_eq!(site.points(), json!([2]));
    site.backup("restore store --data none --point 1").fails(1, "no point 1");
}

/// Never record `format-1` again: users have such stores.
#[test]
fn the_sample_of_format_1_opens() {
    let (site, store) = (Site::with(&[]), concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cli/backup/format-1"));
    assert_eq!(site.ok(&format!("verify {store:?}"))["points"], 2);
    let read =
        |broker: &Broker| broker.ok("consume orders --exit --isolation read_uncommitted -f '%o %x %s,'");
    let (first, _) = site.restore(&format!("{store:?} --point 1"));
    assert_eq!(read(&first), "0 committed one,1 committed two,");
    let (broker, _) = site.restore(&format!("{store:?}"));
    assert_eq!(read(&broker), "1 committed two,3 aborted three,");
    assert_eq!(broker.ok("consume prices --exit -f '%o %k %s,'"), "1 tea 2,2 milk 3,");
    for (command, expected) in
        [("user list", "alice"), ("quota list", "producer_byte_rate"), ("group list", "billing")]
    {
        assert!(broker.ok(command).contains(expected), "{command}");
    }
}
