//! The swarm reaches what it is meant to test, and a failure is found and made short.

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::Command;

use fencepost_sim::runner::{Run, kind_of_failure};
use fencepost_sim::scenarios::Scenario;
use fencepost_sim::trace::Trace;

/// Plays seeds until each mark has been reached. A change of the broker's timing only changes how many that takes.
fn reaches(scenario: Scenario, seeds_max: u64, marks: &[&str]) {
    let mut missing = BTreeSet::from_iter(marks.iter().copied());
    for seed in 0..seeds_max {
        let (run, trace) = (Run { scenario, seed }, Trace::new(false));
        let notebook = trace.notebook();
        println!("{}", run.command());
        run.play_with(trace);
        missing.retain(|mark| notebook.count(mark) == 0);
        if missing.is_empty() {
            return;
        }
    }
    panic!("{seeds_max} seeds never reach {missing:#?}");
}

#[test]
fn a_crowd_uses_the_further_connections() {
    let marks = [
        "broker: markers overlap",
        "broker: verifications overlap",
        "broker: fetches a heavy partition apart",
        "broker: catches up apart",
    ];
    reaches(Scenario::ClusterCrowd, 20, &marks);
}

#[test]
fn a_disk_goes_back_to_a_snapshot() {
    reaches(Scenario::ClusterSnapshots, 20, &["fault: disk-goes-back", "fault: blackout"]);
}

#[test]
fn every_actor_reaches_its_paths_on_one_broker() {
    let marks = [
        "teller: V0 Commit Confirmed",
        "teller: V0 Commit Unknown",
        "teller: V1 Commit Confirmed",
        "teller: V1 Abort Failed",
        "teller: V2 Commit Confirmed",
        "teller: V2 Commit Unknown",
        "teller: V2 Commit Failed",
        "teller: TwoPhase Commit Confirmed",
        "teller: recovers a prepared transaction",
        "teller: gets a new producer id",
        "teller: is refused as a zombie",
        "teller: leaves a transaction open",
        "teller: writes to a topic that gets deleted",
        "teller: Produce UNKNOWN_TOPIC_OR_PARTITION",
        "teller: throttled",
        "idempotent: acknowledged after a retry",
        "plain: Produce NONE",
        "hasty: Produce NONE",
        "reader: ReadCommitted meets an open transaction",
        "reader: ReadUncommitted meets an open transaction",
        "reader: drops an aborted record",
        "reader: passes a gap of the cleaner",
        "reader: skips deleted records",
        "reader: throttled",
        "worker: Heartbeat REBALANCE_IN_PROGRESS",
        "worker: ConsumerGroupHeartbeat UNKNOWN_MEMBER_ID",
        "worker: OffsetFetch UNSTABLE_OFFSET_COMMIT",
        "worker: TxnOffsetCommit UNKNOWN_MEMBER_ID",
        "worker: V1 Commit Confirmed",
        "worker: V2 Commit Confirmed",
        "worker: leaves a Classic group",
        "worker: leaves a Consumer group",
        "worker: is refused as a zombie",
        "streamer: status 3",
        "streamer: keeps a standby",
        "streamer: restores from the changelog",
        "streamer: passes a gap of the cleaner",
        "streamer: commits offsets across a rebalance",
        "streamer: TxnOffsetCommit ILLEGAL_GENERATION",
        "streamer: is refused as a zombie",
        "operator: InitProducerId CONCURRENT_TRANSACTIONS",
        "operator: WriteTxnMarkers NONE",
        "operator: DeleteRecords NONE",
        "operator: DeleteTopics NONE",
        "operator: IncrementalAlterConfigs NONE",
        "operator: sets transaction.version 0",
        "operator: sets transaction.version 2",
        "client: Plain login SASL_AUTHENTICATION_FAILED",
        "client: Plain renewal NONE",
        "client: Scram login NONE",
        "observer: waits for a transaction",
        "teller: repeats several requests",
        "idempotent: repeats several requests",
        "retention: removes records",
        "inspector: rehearses a crash",
        "teller: Produce KAFKA_STORAGE_ERROR",
        "fault: full-disk",
        "fault: power-cut-mid-step",
        "fault: kill-mid-step",
    ];
    reaches(Scenario::Swarm, 1_000, &marks);
}

#[test]
fn every_kind_of_actor_works_on_three_brokers() {
    let marks = [
        "teller: V2 Commit Confirmed",
        "idempotent: acknowledged after a retry",
        "reader: ListOffsets NOT_LEADER_OR_FOLLOWER",
        "worker: V2 Commit Confirmed",
        "streamer: V2 Commit Confirmed",
        "operator: IncrementalAlterConfigs NONE",
        "client: Plain login NONE",
        "fault: reassignment",
    ];
    reaches(Scenario::ClusterSwarm, 60, &marks);
}

/// The kind of a run's failure, if it fails.
fn failure(run: Run, trace: Trace) -> Option<String> {
    let panic = catch_unwind(AssertUnwindSafe(|| run.play_with(trace))).err()?;
    Some(kind_of_failure(panic.downcast_ref::<String>().map_or("", String::as_str)))
}

/// The canary's broker acknowledges what it has not synced. The checker sees that, the command shrinks the run, and the
/// command that it prints fails in the same way.
#[test]
fn a_planted_bug_is_found_and_shrunk() {
    // A run without groups keeps the test short.
    let found = |seed: u64| {
        let trace = Trace::new(false);
        let notebook = trace.notebook();
        let kind = failure(Run { scenario: Scenario::Canary, seed }, trace)?;
        let parts = notebook.cut.parts();
        let is_light =
            (7..=11).contains(&parts.len()) && !parts.iter().any(|part| part.starts_with("feeder"));
        let is_of_history = ["lost write", "changed offset", "end went back"].contains(&kind.as_str());
        (is_light && is_of_history).then(|| (seed.to_string(), kind))
    };
    let (seed, kind) = (0..200).find_map(found).expect("the checker finds the bug");
    let simulate = |arguments: &[&str]| {
        // A compiler wrapper in `sh` drops Cargo's variable for it, whose name has a hyphen.
        let test = std::env::current_exe().unwrap();
        let command =
            test.ancestors().map(|folder| folder.join("fencepost-sim")).find(|file| file.is_file()).unwrap();
        let output = Command::new(command).args(arguments).env("RUST_BACKTRACE", "0").output().unwrap();
        assert_eq!(output.status.code(), Some(1));
        String::from_utf8(output.stdout).unwrap()
    };
    let said = simulate(&["--scenario", "canary", "--seed", &seed]);
    assert!(
        said.contains(&format!("again: cargo xtask sim --seed {seed} --scenario canary --trace")),
        "{said}"
    );
    let command =
        said.lines().find_map(|line| line.strip_prefix("SHRUNK to: cargo xtask sim ")).expect(&said);
    println!("{said}");
    let value = |flag| command.split(' ').find_map(|word| word.strip_prefix(flag)).expect(command);
    assert!(
        value("--only=").split(',').count() <= 4 && value("--steps=").parse::<u64>().unwrap() <= 8,
        "{command}"
    );

    let story = simulate(&Vec::from_iter(command.split(' ')));
    for words in [" sends `", "fault: the broker has a MachineCrash", &format!("kind of failure: {kind}")] {
        assert!(story.contains(words), "{story}");
    }
}

#[test]
fn the_remedies_are_reached() {
    let marks = [
        "app: Idles and commits",
        "app: Returns and commits",
        "app: loses its transaction",
        "sink: Returns and commits",
        "sink: gets an offset past a marker",
    ];
    reaches(Scenario::Remedies, 20, &marks);
    reaches(Scenario::ClusterRemedies, 20, &marks);
}
