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
fn a_printed_time_selects_its_point_and_one_in_the_future_gets_a_warning() {
    let site = with_points(&["a", "b", "c"]);
    let table = site.backup_as("list store", "table").ok();
    let times = table.split_whitespace().filter(|word| word.starts_with("20") && word.ends_with('Z'));
    assert_eq!(
        Vec::from_iter(times.map(|time| site.restored_orders(&format!("--at {time}")))),
        ["a", "ab", "abc"]
    );
    let said = site.backup("restore store --data late --at '2999-01-01 00:00'").stderr;
    assert!(said.contains("2999-01-01T00:00:00.000Z") && said.contains("in the future"), "{said}");
    assert!(site.backup("restore store --data now --at now").stderr.contains("read as UTC"));
}

/// Either object of the metadata is enough, and bytes behind a pack cost nothing.
#[test]
fn damage_to_any_file_is_named_and_spares_earlier_points() {
    let site = with_points(&["a", "b"]);
    for file in [site.files("store/objects"), site.files("store/points")].concat() {
        let (whole, name) = (fs::read(&file).unwrap(), file.file_name().unwrap().to_str().unwrap());
        let is_metadata = whole.windows(16).any(|bytes| bytes == b"metadata.version");
        let mut flipped = whole.clone();
        flipped[whole.len() / 2] ^= 1;
        for content in [Some(flipped), Some([&whole[..], b"x"].concat()), Some(Vec::new()), None] {
            let is_longer_object =
                name.contains('-') && content.as_ref().is_some_and(|it| it.len() > whole.len());
            match content {
                Some(content) => fs::write(&file, content).unwrap(),
                // Nothing can tell that the newest entry was ever there.
                None if name == "000000000002" => continue,
                None => fs::remove_file(&file).unwrap(),
            }
            site.backup("verify store").fails(1, name);
            if is_metadata || is_longer_object {
                let (broker, restored) = site.restore("store");
                assert!(restored["warnings"].to_string().contains(name), "{restored}");
                assert_eq!(broker.ok("consume orders --exit"), "a\nb\n");
            } else {
                site.backup("restore store --data failed").fails(1, name);
            }
        }
        if name.starts_with("000000000002") {
            assert_eq!(site.restored_orders("--point 1"), "a");
        }
        fs::write(&file, whole).unwrap();
    }
    assert_eq!(site.points(), json!([1, 2]));
    site.ok("restore store --data failed");
}

#[test]
fn the_next_point_is_whole_whichever_file_is_lost() {
    let site = with_points(&["a", "b"]);
    let files = [site.files("store/objects"), site.files("store/points")].concat();
    for (number, emptied) in files.iter().enumerate() {
        let store = format!("store-{number}");
        for file in &files {
            let copy = site.path(&store).join(file.strip_prefix(site.path("store")).unwrap());
            fs::create_dir_all(copy.parent().unwrap()).unwrap();
            fs::write(copy, if file == emptied { Vec::new() } else { fs::read(file).unwrap() }).unwrap();
        }
        let taken = site.backup(&format!("take {store}"));
        assert!(taken.code == 0 && taken.stderr.contains("warning"), "{taken:?}");
        let (broker, restored) = site.restore(&store);
        assert!(!restored["warnings"].to_string().contains("damaged"), "{restored}");
        assert_eq!(broker.ok("consume orders --exit"), "a\nb\n");
    }
}

#[test]
fn a_lost_store_is_remembered() {
    let site = with_points(&["a"]);
    fs::rename(site.path("store"), site.path("unmounted")).unwrap();
    site.backup("take store --keep 7d").fails(1, "has had points");
    assert_eq!(site.points(), json!([]));
    assert!(site.backup("take store").stderr.contains("has had points"));
    assert!(!site.backup("take store").stderr.contains("has had points"));

    fs::remove_dir_all(site.path("store")).unwrap();
    fs::remove_file(site.files("state/fencepost").remove(0)).unwrap();
    site.ok("take store --keep 7d");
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
    let unconfirmed = site.backup("take store --keep 0s");
    assert!(unconfirmed.stderr.contains("nothing is deleted") && site.points() == json!([1, 2, 3, 4]));
    site.take("d", "--keep 0s --yes");
    assert!(site.points() == json!([5]) && bytes() < 50_000);
    assert_eq!(left.map(|path| path.exists()), [true, false, false]);
    assert_eq!(site.restored_orders(""), "abcd");
}

/// A kill leaves such an entry, and so does a writer that was far behind.
#[test]
fn an_entry_in_a_pruned_place_is_not_listed_but_can_be_restored_if_it_is_whole() {
    let site = with_points(&["a"]);
    let files = [site.files("store/points"), site.files("store/objects")].concat();
    let contents = Vec::from_iter(files.iter().map(|file| fs::read(file).unwrap()));
    site.source.ok("topic delete orders --yes");
    site.ok("take store --keep 0s");
    site.backup("restore store --data none --point 1").fails(1, "no point 1");
    fs::write(&files[0], &contents[0]).unwrap();
    assert_eq!(site.points(), json!([2]));
    site.backup("restore store --data none --point 1").fails(1, "has been pruned");
    files.iter().zip(&contents).for_each(|(file, content)| fs::write(file, content).unwrap());
    assert_eq!(site.restored_orders("--point 1"), "a");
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

#[test]
fn damage_to_records_that_were_deleted_before_the_point_costs_nothing() {
    let site = Site::with(&[]);
    ["erased", "b", "c"].iter().for_each(|value| drop(site.source.ok(&format!("produce orders {value}"))));
    site.ok("take store");
    site.source.ok("topic delete-records orders --before 1 --yes");
    site.ok("take store");
    for file in site.files("store/objects") {
        let mut content = fs::read(&file).unwrap();
        if let Some(at) = content.windows(6).position(|bytes| bytes == b"erased") {
            content[at - 50..at].fill(0xff);
            fs::write(file, content).unwrap();
        }
    }
    let (broker, restored) = site.restore("store");
    assert!(restored["warnings"].to_string().contains("needs nothing that it has lost"), "{restored}");
    assert_eq!(broker.ok("consume orders --exit"), "b\nc\n");
    site.backup("restore store --data none --point 1").fails(1, "lacks offsets 0 to 0 of orders-0");
    site.backup("verify store").fails(1, "point 1 cannot be restored whole");
}

#[test]
fn an_option_that_selects_nothing_says_so() {
    let site = with_points(&["a"]);
    for (line, warning) in [
        ("take store --exclude ordres", "the excluded topic ordres does not exist"),
        ("take store --exclude 'ordr*'", "--exclude ordr* stands for no topic"),
        ("take store --guard ordres", "the guarded topic ordres does not exist"),
        ("list store --topic ordres", "no point has the topic ordres"),
        ("list store --at 1h", "no point is as old as --at"),
        ("restore store --data restored --exclude 'ordr*'", "has no topic ordr* to exclude"),
    ] {
        let ran = site.backup(line);
        assert!(ran.code == 0 && ran.stderr.contains(warning), "{line}: {ran:?}");
    }
    assert!(!site.backup("list store --topic orders").stderr.contains("no point"));
}

#[test]
fn a_repair_of_a_take_ends_with_a_whole_point_at_any_rate() {
    let site = with_points(&["a", "lost-one", "c"]);
    let has_it = |file: &&std::path::PathBuf| fs::read(file).unwrap().windows(8).any(|it| it == b"lost-one");
    fs::remove_file(site.files("store/objects").iter().find(has_it).unwrap()).unwrap();
    site.backup("take store --repair-rate 0").fails(2, "above 0");
    site.ok("take store --repair-rate 50");
    assert_eq!(site.restored_orders(""), "alost-onec");
}
