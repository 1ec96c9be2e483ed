//! New controllers from the brokers' files (cluster §5.9).

use std::sync::Arc;

use fencepost_cluster::rebuild::{Inventory, Obstacle, rebuild_metadata};
use fencepost_kit::{CLUSTER_ID, CONTROLLERS, Verdict};
use fencepost_protocol::messages::FetchRequest;
use fencepost_storage::MetaProperties;
use fencepost_types::{BrokerId, Uuid};

use super::*;

const UNCLEAN: &str = "unclean.leader.election.enable";

fn inventories(c: &Cluster, ids: &[i32]) -> Vec<Inventory> {
    ids.iter().map(|id| c.inventory(*id)).collect()
}

/// Broker 3 gets the first chance to lead.
fn recover(c: &Cluster, inventories: &[Inventory]) {
    c.found_controllers(rebuild_metadata(inventories, &[]).unwrap().image);
    [3, 2, 1].into_iter().for_each(|id| c.start(id));
    c.run_until(|| c.isr("t", 0) == ALL);
    send(c, "new");
    c.assert_replicas_equal("t", 0);
    c.check();
}

/// Without any copy, a backup or an empty controller is the start, and the logs give the rest.
#[test]
fn all_records_return_and_new_ones_are_written() {
    for (removed, is_empty) in REMOVALS.into_iter().flat_map(|removed| [(removed, false), (removed, true)]) {
        println!("without {removed:?}, empty: {is_empty}");
        let c = cluster(&[]);
        let backup = if is_empty { c.empty_controllers() } else { c.back_up_controllers() };
        elect_often(&c);
        send(&c, "c");
        c.create_topic("u", &[&[1, 2], &[2, 3], &[3, 1]], &[]);
        assert_eq!(c.produce("u", 1, -1, &["d"]), 0);
        stop_all(&c, removed);
        c.restore_controllers(&backup);
        c.advance_ms(60_000);
        let mut all = inventories(&c, &ALL);
        if removed.contains(&COPY) {
            assert_eq!(rebuild_metadata(&all, &[]).unwrap_err(), Obstacle::NoCopy);
            let owner = MetaProperties::new(CLUSTER_ID, BrokerId(CONTROLLERS[0]), Uuid::ZERO);
            all.push(Inventory::take(&[Arc::new(c.back_up_controllers())], &owner, false).unwrap());
        }
        recover(&c, &all);
        assert_eq!(
            [c.values("t", 0), c.values("u", 1), c.values("u", 0)].concat(),
            ["a", "b", "c", "new", "d"]
        );
    }
}

/// The leader has gone on without broker 3, and no copy of the metadata says so.
#[test]
fn the_longest_log_leads() {
    let c = cluster(&[("replica.lag.time.max.ms", "1000")]);
    c.intercept::<FetchRequest>(|seen| {
        if seen.from == 3 || CONTROLLERS.contains(&seen.to) { Verdict::Lose } else { Verdict::Pass }
    });
    c.advance_ms(1_000);
    assert_eq!(c.produce("t", 0, 1, &["b"]), 0);
    c.run_until(|| c.isr("t", 0) == [1, 2]);
    assert_eq!(c.produce("t", 0, -1, &["c"]), 0);
    stop_all(&c, &[]);
    c.heal();
    // A leader would copy what it lacks, but only from a replica that is running then.
    let image = rebuild_metadata(&inventories(&c, &ALL), &[]).unwrap().image;
    let partition = image.topic_by_name("t").unwrap().partitions.values().next().unwrap();
    assert_eq!(Vec::from_iter(partition.complete_replicas()), [1, 2].map(BrokerId));
    recover(&c, &inventories(&c, &ALL));
    assert_eq!(c.values("t", 0), ["a", "b", "c", "new"]);
}

/// The brokers have crashed, and the rebuilt metadata does not say who the leader's witnesses are.
#[test]
fn no_leader_waits_for_a_broker_that_was_given_up() {
    let c = cluster(&[]);
    c.cut(1, 2);
    assert_eq!(c.produce("t", 0, 1, &["b"]), 0);
    c.settle();
    ALL.into_iter().for_each(|id| c.kill(id));
    c.heal();
    c.found_controllers(rebuild_metadata(&inventories(&c, &[1, 2]), &[3]).unwrap().image);
    c.start_all(&[1, 2]);
    c.run_until(|| c.isr("t", 0) == [1, 2]);
    c.advance_ms(1_000);
    assert_eq!(c.values("t", 0), ["a", "b"]);
}

/// Retention has emptied the replicas that are in sync, and only an outdated one still has a record.
#[test]
fn an_emptied_log_keeps_its_end() {
    let c = cluster(&[("log.retention.check.interval.ms", "1000")]);
    c.stop(3);
    assert_eq!(c.produce("t", 0, -1, &["b", "c"]), 0);
    c.set_config(2, "t", "retention.ms", "1");
    c.advance_ms(5_000);
    c.set_config(2, "t", "retention.ms", "-1");
    stop_all(&c, &[]);
    recover(&c, &inventories(&c, &ALL));
    assert_eq!(c.values("t", 0), ["new"]);
    assert_eq!(c.node(1).standing("t", 0).log_end_offset.0, 4);
}

/// An earlier release has set every log aside under empty controllers. The backup has all three in sync.
#[test]
fn strays_are_named_and_count_once_they_are_renamed() {
    let c = cluster(&[]);
    let backup = c.back_up_controllers();
    c.stop(3);
    assert_eq!(c.produce("t", 0, -1, &["b"]), 0);
    stop_all(&c, &[COPY, BOOKMARK]);
    crate::strays::set_all_aside(&c, crate::strays::STRAY);
    c.restore_controllers(&backup);
    let owner = MetaProperties::new(CLUSTER_ID, BrokerId(CONTROLLERS[0]), Uuid::ZERO);
    let controller = Inventory::take(&[Arc::new(c.back_up_controllers())], &owner, false).unwrap();
    let all = || [inventories(&c, &ALL), vec![controller.clone()]].concat();
    let warnings = rebuild_metadata(&all(), &[]).unwrap().warnings;
    assert!(warnings.iter().any(|warning| warning.contains("node 1 has -stray")), "{warnings:?}");
    ALL.into_iter().for_each(|id| c.disk(id, 0).rename(crate::strays::STRAY, "t-0").unwrap());
    recover(&c, &all());
    assert_eq!(c.values("t", 0), ["a", "b", "new"]);
}

/// The topic, the cluster's default or the controllers' own file allows unclean elections.
#[test]
fn an_outdated_broker_that_starts_first_is_not_elected() {
    for resource in [Some((2, "t")), Some((4, "")), None] {
        let c = cluster(if resource.is_none() { &[(UNCLEAN, "true")] } else { &[] });
        resource.into_iter().for_each(|(kind, name)| c.set_config(kind, name, UNCLEAN, "true"));
        c.stop(3);
        assert_eq!(c.produce("t", 0, -1, &["b"]), 0);
        stop_all(&c, &[]);
        recover(&c, &inventories(&c, &ALL));
        assert_eq!(c.values("t", 0), ["a", "b", "new"], "{resource:?}");
    }
}

/// Broker 3 has missed that `t` was replaced and that `u` moved away, and has lost its metadata.
#[test]
fn a_broker_that_knows_nothing_brings_no_old_log_back() {
    let c = cluster(&[]);
    c.create_topic("u", &[&ALL], &[]);
    assert_eq!(c.produce("u", 0, -1, &["x"]), 0);
    c.stop(3);
    c.delete_topic("t");
    c.create_topic("t", &[&ALL], &[]);
    assert_eq!(c.reassign("u", 0, &[1, 2]), 0);
    assert_eq!((c.produce("t", 0, -1, &["b"]), c.produce("u", 0, -1, &["y"])), (0, 0));
    stop_all(&c, &[]);
    remove(&c.disk(3, 0), &[COPY, BOOKMARK]);
    recover(&c, &inventories(&c, &ALL));
    assert_eq!(c.values("t", 0), ["b", "new"]);
    assert_eq!(c.partition("u", 0).replicas, [1, 2].map(BrokerId));
}

/// Java brokers and earlier releases have no bookmark, so nothing shows which copy was committed.
#[test]
fn copies_that_disagree_are_named() {
    let c = cluster(&[]);
    c.stop(3);
    let backup = c.back_up_controllers();
    c.move_leader("t", 0, 2);
    stop_all(&c, &[]);
    c.restore_controllers(&backup);
    c.start(3);
    stop_all(&c, &[BOOKMARK]);
    let warnings = rebuild_metadata(&inventories(&c, &ALL), &[]).unwrap().warnings;
    assert!(warnings.iter().any(|warning| warning.contains("nodes 3 and 1 disagree")), "{warnings:?}");
}

/// A topic stays deleted although one broker has missed that, and a partition waits for its only complete replica.
#[test]
fn an_absent_broker_must_be_named_and_may_return() {
    let c = cluster(&[]);
    c.create_topic("gone", &[&ALL], &[]);
    c.create_topic("u", &[&[1, 3]], &[]);
    assert_eq!((c.produce("gone", 0, -1, &["x"]), c.produce("u", 0, -1, &["y"])), (0, 0));
    c.stop(3);
    c.delete_topic("gone");
    assert_eq!(c.produce("u", 0, -1, &["z"]), 0);
    stop_all(&c, &[]);
    let some = inventories(&c, &[2, 3]);
    assert_eq!(rebuild_metadata(&some, &[]).unwrap_err(), Obstacle::Missing(vec![1]));
    c.found_controllers(rebuild_metadata(&some, &[1]).unwrap().image);
    c.start_all(&[2, 3]);
    assert_eq!((c.leader("t", 0), c.leader("u", 0), c.image().topic_by_name("gone")), (2, -1, None));
    c.start(1);
    assert_eq!(c.values("u", 0), ["y", "z"]);
}

/// Broker 3 was away since before the backup, so it follows the restored controllers, and may even lead under them.
#[test]
fn a_copy_of_the_restored_log_is_not_chosen() {
    for leads in [false, true] {
        let c = cluster(&[]);
        c.stop(3);
        let backup = c.back_up_controllers();
        c.move_leader("t", 0, 2);
        c.set_config(2, "t", "retention.ms", "-1");
        c.set_config(4, "", UNCLEAN, "false");
        send(&c, "b");
        let configs = c.image().configs().clone();
        stop_all(&c, &[]);
        c.restore_controllers(&backup);
        c.start(3);
        c.advance_ms(60_000);
        assert_refuse(&c, &[1, 2]);
        if leads {
            assert_eq!((c.elect_unclean("t", 0), c.produce("t", 0, 1, &["other"])), (0, 0));
        }
        stop_all(&c, &[]);
        if leads {
            let obstacle = rebuild_metadata(&inventories(&c, &ALL), &[]).unwrap_err();
            assert_eq!(obstacle, Obstacle::Diverged(3, vec!["t-0".to_owned()]));
            c.disk(3, 0).rename("t-0", "lost+found").unwrap();
        }
        recover(&c, &inventories(&c, &ALL));
        assert_eq!(c.values("t", 0), ["a", "b", "new"]);
        assert_eq!(*c.image().configs(), configs);
    }
}

/// The brokers' copies and journals are on their disks, and the old controllers are refused afterwards.
#[test]
fn the_brokers_may_lose_their_power_too() {
    for seed in 0..4 {
        let c = cluster(&[("fencepost.durability", "fsync")]);
        c.advance_ms(300);
        send(&c, "b");
        let old = c.back_up_controllers();
        c.stop_controllers();
        ALL.into_iter().for_each(|id| c.power_cut(id, seed));
        c.advance_ms(1_000);
        recover(&c, &inventories(&c, &ALL));
        assert_eq!(c.values("t", 0), ["a", "b", "new"]);
        stop_all(&c, &[]);
        c.restore_controllers(&old);
        assert_refuse(&c, &[1]);
    }
}

#[test]
fn a_damaged_inventory_is_not_read() {
    let c = cluster(&[]);
    c.stop(1);
    let bytes = c.inventory(1).to_bytes();
    for at in 0..bytes.len() {
        let mut changed = bytes.clone();
        changed[at] ^= 1;
        assert!(Inventory::from_bytes(&changed).or(Inventory::from_bytes(&bytes[..at])).is_none());
    }
}
