//! Runs a few seeds as ordinary tests. `cargo xtask sim` runs many more.

use std::path::Path;

use fencepost_sim::cut::Cut;
use fencepost_sim::runner::{self, Run};
use fencepost_sim::scenarios::Scenario;
use fencepost_sim::trace::Trace;

/// The number of seeds to run.
const SEEDS: u64 = 5;

/// A few seeds pass, and each gives the same trace twice (S1).
#[test]
fn a_few_seeds_find_nothing_and_repeat_themselves() {
    for seed in 0..SEEDS {
        let run = Run { scenario: Scenario::Bank, seed };
        println!("{}", run.command());
        run.play_twice();
    }
}

/// Different seeds give different runs, and a few of them cover commits, aborts, unknown outcomes and
/// accidents.
#[test]
fn seeds_differ_and_everything_happens() {
    let play = |seed| Scenario::Bank.run(seed, Trace::new(false));
    let summaries: Vec<_> = (100..100 + SEEDS).map(play).collect();
    assert!(summaries.windows(2).all(|pair| pair[0].fingerprint != pair[1].fingerprint));
    assert!(summaries.iter().any(|summary| summary.committed > 0));
    assert!(summaries.iter().any(|summary| summary.aborted > 0));
    assert!(summaries.iter().any(|summary| summary.unknown > 0));
    assert!(summaries.iter().all(|summary| summary.accidents > 0));
}

/// Healing loses no commit in a few runs with careless producers and crashes.
#[test]
fn healing_loses_no_commit() {
    let summaries: Vec<_> =
        (0..4 * SEEDS).map(|seed| Scenario::Hanging.run(seed, Trace::new(false))).collect();
    assert!(summaries.iter().any(|run| run.committed > 0 && run.aborted > 0 && run.accidents > 0));
}

/// Three brokers lose no acknowledged record in runs with crashes and retries.
/// Covers: cluster/F2, cluster/F3, cluster/F6
#[test]
fn replicas_keep_what_was_acknowledged() {
    let summaries = [0, 3, 6, 7].map(|seed| Scenario::Replication.run(seed, Trace::new(false)));
    assert!(summaries.iter().any(|run| run.committed > 0 && run.unknown > 0 && run.accidents > 0));
}

/// With `page-cache`, an eligible leader replica loses records again and again, and is always the first to return.
/// Covers: cluster/F1
#[test]
fn no_replica_leads_without_its_tail() {
    let parts = ["crash-of-eligible", "idempotent-0", "idempotent-1"].map(str::to_owned);
    for seed in [6, 65, 66] {
        let trace = Trace::new(false).of(Cut::new(Some(parts.clone().into()), None, 0));
        let summary = Scenario::Replication.run(seed, trace);
        assert!(summary.committed > 0 && summary.accidents > 0, "seed {seed}");
    }
}

/// Covers: cluster/F18
#[test]
fn no_snapshot_costs_an_acknowledged_record() {
    let committed: u64 =
        (0..SEEDS).map(|seed| Scenario::ClusterSnapshots.run(seed, Trace::new(false)).committed).sum();
    assert!(committed > 0);
}

/// Tellers look at a partition right after some of their commits, and the history checker finds nothing missing.
#[test]
fn commits_on_three_brokers_are_visible() {
    let committed: u64 =
        (0..SEEDS).map(|seed| Scenario::ClusterBank.run(seed, Trace::new(false)).committed).sum();
    assert!(committed > 0);
}

/// The first seeds have one kind of sickness each.
#[test]
fn commits_resume_beside_a_sick_broker() {
    for seed in 0..7 {
        assert!(Scenario::ClusterSick.run(seed, Trace::new(false)).committed > 0, "seed {seed}");
    }
}

/// The scenario would show little if its writers and topics forbade every handover.
#[test]
fn strained_brokers_hand_over_without_a_loss() {
    let hands_over = |seed| {
        let trace = Trace::new(false);
        let notebook = trace.notebook();
        Scenario::ClusterStrained.run(seed, trace);
        notebook.count("broker: hands over") > 0
    };
    assert!((4..24).any(hands_over));
}

/// Share groups finish every record once, through crashes, aborted transactions and expired locks.
#[test]
fn share_groups_finish_every_record() {
    let (mut again, mut aborted, mut accidents) = (0, 0, 0);
    for seed in 0..3 {
        let trace = Trace::new(false);
        let notebook = trace.notebook();
        accidents += Scenario::Share.run(seed, trace).accidents;
        again += notebook.count("borrower: gets a record again");
        aborted += notebook.count("observer: drops an aborted record");
    }
    assert!(again > 0 && aborted > 0 && accidents > 3, "{again}, {aborted}, {accidents}");
}

/// A leader whose sessions outlive their group writes nothing into the next group of that name.
#[test]
fn share_groups_start_again_after_a_reset() {
    for seed in [6, 8, 10, 16] {
        Scenario::ShareResets.run(seed, Trace::new(false));
    }
}

/// A share group gets the records that take the offsets of lost ones.
#[test]
fn share_groups_follow_unclean_elections() {
    for seed in 0..2 {
        Scenario::ClusterShareLosses.run(seed, Trace::new(false));
    }
}

/// Backups are killed, merge and prune, and their points have open transactions. The source of seed 3 loses records.
#[test]
fn every_listed_point_of_a_backup_is_restored() {
    let mut missing = vec![
        "backup: is killed",
        "backup: merging",
        "store: deletes from points",
        "restore: aborts a transaction",
        "restore: is interrupted",
        "restore: refuses",
        "backup: mending",
    ];
    // The backup's timing decides whether the damage hits an object that is still needed, and so how many seeds this takes.
    for seed in 1..20 {
        let trace = Trace::new(false);
        let notebook = trace.notebook();
        Scenario::Backup.run(seed, trace);
        missing.retain(|mark| notebook.count(mark) == 0);
        if seed >= 3 && missing.is_empty() {
            return;
        }
    }
    panic!("{missing:?} were not reached");
}

/// Readers of a tiered topic get what was committed, through crashes and a faulty store.
#[test]
fn tiered_accounts_stay_exact() {
    let mut missing = vec!["Create", "Read", "List", "Delete"];
    for seed in 0..SEEDS {
        let trace = Trace::new(false);
        let notebook = trace.notebook();
        Scenario::Tiered.run(seed, trace);
        missing.retain(|call| notebook.count(&format!("storekeeper: sees a call to {call}")) == 0);
    }
    assert!(missing.is_empty(), "{missing:?} were not reached");
}

/// Losses on the broker's disk never make the store serve or delete what it should not.
#[test]
fn tiered_topics_outlast_losses() {
    let mut missing = vec!["a deleted topic's object", "the rest of an upload", "an expired object"];
    for seed in 0..8 * SEEDS {
        let trace = Trace::new(false);
        let notebook = trace.notebook();
        Scenario::TieredLosses.run(seed, trace);
        missing.retain(|what| notebook.count(&format!("store: {what} goes")) == 0);
    }
    assert!(missing.is_empty(), "{missing:?} were not reached");
}

/// In a cluster, each tiered replica keeps and serves what its twin without tiering has.
#[test]
fn tiered_replicas_agree_with_their_twins() {
    for seed in 0..6 * SEEDS {
        Scenario::ClusterTiered.run(seed, Trace::new(false));
    }
}

/// No record is lost to operators who act at once, or to a replica that learns late of a setting.
#[test]
fn tiered_topics_outlast_their_operators() {
    let mut untiered = 0;
    for seed in 0..SEEDS {
        let trace = Trace::new(false);
        let notebook = trace.notebook();
        Scenario::ClusterTieredOperators.run(seed, trace);
        untiered += notebook.count("operator: a topic is untiered");
    }
    assert!(untiered > 0);
}

/// A copy of a log directory deletes nothing that its original needs.
#[test]
fn tiered_topics_outlast_their_copies() {
    for seed in 0..3 * SEEDS {
        Scenario::TieredCopies.run(seed, Trace::new(false));
    }
}

/// Every saved seed can be read.
#[test]
fn saved_seeds_can_be_read() {
    let saved = runner::saved(&Path::new(env!("CARGO_MANIFEST_DIR")).join("seeds"));
    assert!(saved.is_ok(), "{saved:?}");
}

/// A seed may stop reaching its bug, so each that found one in the broker names a test that exists.
#[test]
fn saved_seeds_name_their_tests() {
    let sim = Path::new(env!("CARGO_MANIFEST_DIR"));
    // allow(disk): these are files of the repository, not of the simulated world.
    let paths = std::fs::read_dir(sim.join("seeds")).unwrap().map(|entry| entry.unwrap().path());
    for path in paths.filter(|path| path.extension().is_some_and(|it| it == "txt")) {
        // allow(disk): as above.
        let text = std::fs::read_to_string(&path).unwrap();
        let tests: Vec<_> = text.lines().filter_map(|line| line.strip_prefix("# Test: ")).collect();
        let needs_none = text.contains("# Only the simulator or a check was misled.");
        assert!(needs_none || !tests.is_empty(), "{} names no test", path.display());
        for test in tests {
            let (file, name) = test.split_once(": ").expect(test);
            // allow(disk): as above.
            let source = std::fs::read_to_string(sim.join("../..").join(file)).expect(file);
            let words = Vec::from_iter(source.split_whitespace()).join(" ");
            let heading =
                if file.ends_with(".rs") { format!("#[test] fn {name}(") } else { format!("== {name}") };
            assert!(words.contains(&heading), "{} names {test}, which does not exist", path.display());
        }
    }
}
