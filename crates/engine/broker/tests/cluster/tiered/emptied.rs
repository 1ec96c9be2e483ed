//! A replica whose records are all deleted returns to a leader that has missed the deletion. The topic is tiered, or not.

use fencepost_storage::Disk;

use super::*;

impl Rig {
    /// Broker 2 has died after four records. The others have got twelve more, and have deleted all sixteen.
    fn emptied(is_tiered: &str, replicas: &[i32], min_isr: &str) -> Self {
        let rig = Self { cluster: Cluster::with(4, &BROKER) };
        let settings = [TOPIC[0], ("remote.storage.enable", is_tiered), ("min.insync.replicas", min_isr)];
        rig.cluster.create_topic("t", &[replicas], &settings);
        rig.write(4, "a");
        rig.kill(2);
        rig.write(12, "lost");
        rig.pass(2);
        rig.delete_records(16);
        rig.pass(2);
        rig
    }

    /// What broker 1 serves once it has returned and leads.
    fn read_after_return(&self) -> Vec<String> {
        self.cluster.start(1);
        self.cluster.run_until(|| self.cluster.isr("t", 0).contains(&1));
        self.cluster.move_leader("t", 0, 1);
        self.pass(15);
        self.read(1)
    }
}

/// The elected log ends before the empty one, at its offset, or after it. Below the minimum ISR, its high watermark stays behind.
#[test]
fn it_copies_what_an_uncleanly_elected_leader_has_written() {
    for (is_tiered, min_isr) in [("true", "1"), ("false", "1"), ("true", "2"), ("false", "2")] {
        for written in [7, 12, 22] {
            let rig = Rig::emptied(is_tiered, &[1, 2, 3], min_isr);
            rig.elect_unclean(2);
            (0..written).for_each(|_| assert_eq!(rig.cluster.produce("t", 0, 1, &["b"]), 0));
            assert_eq!(
                rig.read_after_return(),
                repeated(&[(written, "b")]),
                "{is_tiered}, {min_isr}, {written}"
            );
        }
    }
}

/// Broker 1 has got its replica after the deletion, so no epoch shows where it has diverged.
#[test]
fn without_an_epoch_it_copies_all_of_a_leader_that_ends_below_it() {
    for is_tiered in ["true", "false"] {
        let rig = Rig::emptied(is_tiered, &[3, 2], "1");
        rig.cluster.reassign("t", 0, &[3, 2, 1]);
        rig.cluster.run_until(|| rig.cluster.isr("t", 0).contains(&1));
        rig.elect_unclean(2);
        rig.write(7, "b");
        assert_eq!(rig.read_after_return(), repeated(&[(4, "a"), (7, "b")]), "{is_tiered}");
    }
}

/// The partition has had an unclean election long before.
#[test]
fn it_keeps_the_deletion_that_a_cleanly_elected_leader_has_missed() {
    let rig = Rig { cluster: Cluster::with(3, &BROKER) };
    rig.cluster.create_topic("t", &[&[1, 2]], &[TOPIC[0], TOPIC[3]]);
    rig.kill(1);
    rig.elect_unclean(1);
    [2, 3].into_iter().for_each(|id| rig.cluster.start(id));
    rig.cluster.run_until(|| rig.cluster.isr("t", 0).len() == 2);
    rig.set(&[("min.insync.replicas", "2")]);
    rig.write(16, "deleted");
    rig.cluster.stop(2);
    rig.delete_records(16);
    rig.pass(2);
    rig.kill(1);
    rig.cluster.start(2);
    rig.cluster.run_until(|| rig.leader() == 2);
    rig.pass(1);
    assert_eq!(rig.cluster.produce("t", 0, 1, &["new"]), 0);
    rig.cluster.reassign("t", 0, &[1, 2, 3]);
    rig.cluster.run_until(|| rig.cluster.isr("t", 0).len() == 2);
    assert_eq!(rig.read_after_return(), ["new"]);
}

/// No broker deletes that copy. The deleted records are still in the segment, because retention has not checked it yet.
#[test]
fn the_copy_of_its_diverged_records_leaves_out_the_deleted_ones() {
    for kept in [0, 3] {
        let rig = Rig { cluster: Cluster::with(3, &[]) };
        rig.cluster.create_topic("t", &[&[1, 2]], &[TOPIC[3]]);
        rig.write(4, "erased");
        rig.kill(2);
        rig.write(12, "erased");
        rig.write(kept, "diverged");
        rig.delete_records(16);
        // A clean stop makes the log start durable.
        rig.cluster.stop(1);
        rig.cluster.start(1);
        rig.cluster.run_until(|| rig.leader() == 1);
        rig.elect_unclean(2);
        rig.write(22, "b");
        assert_eq!(rig.read_after_return(), repeated(&[(22, "b")]));

        let disk = rig.cluster.disk(1, 0);
        assert_eq!(disk.list("").unwrap().iter().any(|it| it.name.ends_with("-stray")), kept > 0);
        let files = disk.files().into_iter().filter(|path| path.contains("-stray/"));
        let bytes: Vec<u8> = files.flat_map(|path| disk.content(&path)).collect();
        let copy = String::from_utf8_lossy(&bytes);
        assert_eq!(["erased", "diverged"].map(|value| copy.matches(value).count()), [0, kept]);
    }
}
