//! The models. With all rules, each must find nothing. With one rule switched off, each must find the bug that the rule prevents.

use fencepost_model::Fault::{
    Compaction, Crash, DropMarker, Failover, GiveUp, Leaderless, LoseLogEnd, PowerCut, Resend, ResendMarker,
    Timeout,
};
use fencepost_model::claims::*;
use fencepost_model::{Brokers, Fault, Rule, Scenario, Script};
use fencepost_types::ProducerEpoch;
use fencepost_types::TransactionVersion::{self, V0, V1, V2};

const ALL_FAULTS: &[Fault] = &[Resend, GiveUp, Crash, ResendMarker, Timeout, Failover, Leaderless];
/// Below version 2 nothing tells a late copy of a marker from the marker of the next transaction. KIP-1228 closes that gap only
/// for version 2.
const OLD_FAULTS: &[Fault] = &[Resend, GiveUp, Crash, Timeout, Failover, Leaderless];
/// The last epoch that a producer can hold.
const LAST_EPOCH: ProducerEpoch = ProducerEpoch(i16::MAX - 1);

const fn script(
    transactional_id: usize,
    version: TransactionVersion,
    transactions: &'static [&'static [usize]],
) -> Script {
    Script { transactional_id, version, transactions }
}

fn model(producers: &'static [Script], faults: &'static [Fault], faults_max: u8) -> Scenario {
    let first_epoch = ProducerEpoch(0);
    Scenario {
        producers,
        brokers: Brokers::Cluster,
        level: V2,
        first_epoch,
        faults,
        faults_max,
        without: None,
        claims: Vec::new(),
    }
}

/// One producer with two transactions.
fn version_2() -> Scenario {
    model(const { &[script(0, V2, &[&[0, 1], &[0]])] }, ALL_FAULTS, 2)
}

/// The same with an older client.
fn version_1() -> Scenario {
    model(const { &[script(0, V1, &[&[0, 1], &[0]])] }, OLD_FAULTS, 2)
}

/// One transaction, for a short story.
fn single(faults: &'static [Fault]) -> Scenario {
    model(const { &[script(0, V2, &[&[0, 1]])] }, faults, 2)
}

/// A second instance starts at any moment.
fn zombie() -> Scenario {
    model(const { &[script(0, V2, &[&[0, 1]]), script(0, V2, &[&[1]])] }, ALL_FAULTS, 1)
}

/// The same with older clients.
fn old_zombie() -> Scenario {
    model(const { &[script(0, V1, &[&[0, 1]]), script(0, V1, &[&[1]])] }, ALL_FAULTS, 1)
}

/// The same producers on one broker, with these partitions in the coordinator's journal.
fn standalone(scenario: Scenario, journaled: &'static [usize]) -> Scenario {
    let faults = &[PowerCut, Resend, GiveUp, Crash, Timeout];
    Scenario { brokers: Brokers::Standalone { journaled }, faults, ..scenario }
}

/// Asserts that exactly-once holds in every state, and that each of `reached` is true in some.
fn holds(scenario: Scenario, reached: &[Claim]) {
    all_hold(scenario, &EXACTLY_ONCE, reached);
}

fn all_hold(scenario: Scenario, always: &[Claim], reached: &[Claim]) {
    let more_faults = std::env::var("FENCEPOST_MORE_FAULTS").map_or(0, |it| it.parse().expect("a number"));
    let faults_max = scenario.faults_max + more_faults;
    let claims = [always, &[ALL_COMMIT, ABORT_BESIDE_COMMIT], reached].concat();
    let outcome = Scenario { faults_max, claims, ..scenario }.search();
    println!("faults in a run: at most {faults_max}; {outcome}");
    assert!(outcome.broken.is_none() && outcome.unreached.is_empty());
}

/// Asserts that `claim` breaks without `rule`, in a story that has these clauses in this order.
fn breaks(scenario: Scenario, rule: impl Into<Option<Rule>>, claim: Claim, clauses: &[&str]) {
    let name = claim.name;
    let outcome = Scenario { without: rule.into(), claims: vec![claim], ..scenario }.search();
    println!("{outcome}");
    assert_eq!(outcome.broken, Some(name));
    let story = outcome.story.join("\n");
    let mut rest = story.as_str();
    for clause in clauses {
        rest = rest.split_once(clause).unwrap_or_else(|| panic!("the story lacks \"{clause}\"")).1;
    }
}

mod holds {
    use super::*;

    const OF_FAILOVERS: [Claim; 3] = [LOST_DECISION, RESUMED_DECISION, LATE_MARKER];

    #[test]
    fn under_version_2() {
        let reached = [DUPLICATE, OVERTAKEN_BATCH, MARKER_WITHOUT_LEADER, LATE_COMMIT];
        holds(version_2(), &[&reached[..], &OF_FAILOVERS].concat());
    }

    #[test]
    fn under_version_1() {
        let reached = [DUPLICATE, OVERTAKEN_BATCH, MARKER_WITHOUT_LEADER, DOUBTFUL];
        holds(Scenario { level: V1, ..version_1() }, &[&reached[..], &OF_FAILOVERS].concat());
    }

    #[test]
    fn for_an_older_client_at_each_level() {
        for level in [V0, V2] {
            holds(Scenario { level, faults_max: 1, ..version_1() }, &[FENCED, DOUBTFUL]);
        }
    }

    #[test]
    fn for_two_producers_on_the_same_partitions() {
        let producers = const { &[script(0, V2, &[&[0, 1]]), script(1, V1, &[&[1]])] };
        holds(model(producers, ALL_FAULTS, 1), &[INTERLEAVED, FENCED]);
    }

    /// Requests between two brokers use several connections, so those of different producers arrive in any order.
    #[test]
    fn while_requests_between_brokers_overtake_each_other() {
        let claims = [MARKERS_KEEP_THEIR_ORDER, MARKERS_OVERLAP, VERIFICATIONS_OVERLAP];
        let new = const { &[script(0, V2, &[&[0], &[0]]), script(1, V2, &[&[0]])] };
        holds(model(new, &[Resend, ResendMarker, Leaderless], 1), &claims);
        let old = const { &[script(0, V1, &[&[0], &[0]]), script(1, V1, &[&[0]])] };
        holds(model(old, &[Resend, Leaderless], 1), &claims);
    }

    /// A batch that joins an open transaction is not verified.
    #[test]
    fn for_two_batches_in_one_partition() {
        holds(model(const { &[script(0, V2, &[&[0, 0], &[0]])] }, ALL_FAULTS, 1), &[DUPLICATE]);
        holds(model(const { &[script(0, V1, &[&[0, 0], &[0]])] }, OLD_FAULTS, 1), &[DUPLICATE]);
    }

    #[test]
    fn against_a_zombie() {
        holds(zombie(), &[FENCED, OVERTAKEN_BATCH, LATE_COMMIT]);
    }

    #[test]
    fn against_an_older_zombie() {
        holds(Scenario { level: V1, ..old_zombie() }, &[FENCED, OVERTAKEN_BATCH]);
    }

    #[test]
    fn through_power_cuts_with_one_journal() {
        for scenario in [version_2(), version_1()] {
            holds(standalone(scenario, &[0, 1]), &[SHARED_SYNC, LOST_DECISION, RESUMED_DECISION, DUPLICATE]);
        }
    }

    #[test]
    fn through_power_cuts_with_a_partition_outside_the_journal() {
        holds(standalone(version_2(), &[0]), &[SHARED_SYNC, LOST_DECISION, RESUMED_DECISION]);
    }

    #[test]
    fn against_a_zombie_through_a_power_cut() {
        holds(standalone(zombie(), &[0, 1]), &[SHARED_SYNC, LOST_DECISION, FENCED]);
    }

    #[test]
    fn at_the_last_epoch() {
        for first_epoch in [ProducerEpoch(LAST_EPOCH.0 - 1), LAST_EPOCH] {
            holds(Scenario { first_epoch, faults_max: 1, ..version_2() }, &[ROTATED, LATE_COMMIT]);
        }
        holds(Scenario { first_epoch: LAST_EPOCH, faults_max: 1, ..version_1() }, &[ROTATED, FENCED]);
    }

    #[test]
    fn against_a_zombie_at_the_last_epoch() {
        let first_epoch = LAST_EPOCH;
        holds(Scenario { first_epoch, ..zombie() }, &[ROTATED, FENCED]);
        holds(Scenario { first_epoch, level: V0, ..old_zombie() }, &[ROTATED, FENCED]);
    }
}

mod finds {
    use super::*;

    #[test]
    fn the_hanging_transaction_of_kip_890() {
        let story = ["gives up", "appends the marker", "late; it appends the record"];
        let scenario = model(const { &[script(0, V1, &[&[0]])] }, &[GiveUp], 1);
        breaks(scenario, Rule::Verification, NOTHING_HANGS, &story);
    }

    #[test]
    fn the_late_marker_of_kip_1228() {
        let scenario = Scenario { faults: &[ResendMarker], ..version_2() };
        let story = ["marker again", "record A2.1", "WriteTxnMarkers(commit", "late; it appends the marker"];
        breaks(scenario.clone(), Rule::MarkerVersion, NO_ABORTED_READ, &story);
        let story = ["marker again", "record A2.1", "WriteTxnMarkers(abort", "late; it appends the marker"];
        breaks(scenario, Rule::MarkerVersion, NOTHING_IS_LOST, &story);
    }

    /// Here the protocol lacks the rule: all transactions of an older client have one epoch.
    #[test]
    fn the_late_marker_of_an_older_client() {
        let scenario = Scenario { faults: &[ResendMarker], ..version_1() };
        let story = ["marker again", "record A2.1", "late; it appends the marker"];
        breaks(scenario, None, NO_ABORTED_READ, &story);
    }

    #[test]
    fn the_fatal_error_of_kafka_20785() {
        let story = ["times out", "CompleteAbort", "EndTxn(commit", "INVALID_TXN_STATE"];
        breaks(single(&[Timeout]), Rule::LateCommitIsFenced, NO_FATAL_ERROR, &story);
    }

    #[test]
    fn the_dropped_marker_of_a_partition_without_a_leader() {
        let story = ["commit is confirmed", "loses its leader", "for deleted"];
        breaks(single(&[Leaderless]), Rule::MarkerStaysOwed, NOTHING_IS_LOST, &story);
    }

    #[test]
    fn markers_sent_for_an_uncommitted_prepare() {
        let story = ["PrepareAbort", "appends the marker", "loads Ongoing", "commit is confirmed"];
        breaks(single(&[Failover, Timeout]), Rule::MarkersAwaitDecision, NOTHING_TEARS, &story);
    }

    #[test]
    fn a_producer_that_overtakes_its_own_marker() {
        let scenario = model(const { &[script(0, V1, &[&[0], &[0]])] }, &[], 0);
        breaks(scenario.clone(), Rule::MarkersAreAwaited, MARKERS_KEEP_THEIR_ORDER, &["Complete"]);
        breaks(scenario, Rule::MarkersAreAwaited, NO_ABORTED_READ, &["record A2.1", "appends the marker"]);
    }

    #[test]
    fn steps_that_run_ahead_without_a_common_journal() {
        let story =
            ["partition 1 is synced", "the power fails", "lacks 1 of the records", "commit is confirmed"];
        breaks(one_power_cut(single(&[]), &[0]), Rule::OneJournal, NOTHING_IS_LOST, &story);
        let story = ["CompleteCommit", "the power fails", "partition 1 loses offset 1"];
        breaks(one_power_cut(old_single(), &[0]), Rule::OneJournal, NOTHING_IS_LOST, &story);
    }

    #[test]
    fn a_recovery_that_does_not_cut_to_the_journal() {
        let scenario = Scenario { faults: &[PowerCut, Timeout], ..standalone(old_single(), &[0, 1]) };
        let story = ["Prepare", "appends the marker", "the power fails"];
        breaks(scenario, Rule::RecoveryCuts, NOTHING_TEARS, &story);
    }

    fn one_power_cut(scenario: Scenario, journaled: &'static [usize]) -> Scenario {
        Scenario { faults: &[PowerCut], faults_max: 1, ..standalone(scenario, journaled) }
    }

    /// An older client waits for the adding of its partitions, so only markers and completions run ahead.
    fn old_single() -> Scenario {
        model(const { &[script(0, V1, &[&[0, 1]])] }, &[], 2)
    }

    #[test]
    fn the_delayed_commit_of_kafka_17754() {
        let story =
            ["new connection", "record A2.1", "EndTxn(commit", "late; the coordinator writes PrepareCommit"];
        breaks(Scenario { faults: &[Resend], ..version_1() }, Rule::ConnectionOrder, NO_ABORTED_READ, &story);
    }

    #[test]
    fn a_duplicate_without_sequences() {
        let story = ["appends the record at offset 0", "appends the record at offset 1"];
        breaks(Scenario { faults: &[Resend], ..version_2() }, Rule::Sequences, NO_DUPLICATE, &story);
    }

    #[test]
    fn a_zombie_without_fencing() {
        let story = ["B takes over", "record A1.1", "appends the record"];
        breaks(Scenario { faults: &[], ..zombie() }, Rule::Fencing, FENCING_HOLDS, &story);
    }
}

/// Beside a coordinator that drops markers a transaction can hang, but it must not get the outcome of another.
mod dropped_markers {
    use super::*;

    const FAULTS: &[Fault] = &[DropMarker, Resend, GiveUp, ResendMarker, Timeout, Failover];
    const SAFE: [Claim; 4] = [NO_SILENT_REVERSAL, NO_PRODUCER_WAITS, NO_DUPLICATE, NO_FATAL_ERROR];

    fn two_transactions(faults: &'static [Fault]) -> Scenario {
        model(const { &[script(0, V2, &[&[0], &[0]])] }, faults, 2)
    }

    #[test]
    fn are_written_before_the_next_transaction() {
        all_hold(two_transactions(FAULTS), &SAFE, &[NOTHING_IS_IN_DOUBT, SETTLED]);
    }

    #[test]
    fn are_written_for_a_restarted_producer() {
        let new =
            model(const { &[script(0, V2, &[&[0]]), script(0, V2, &[&[0]])] }, &[DropMarker, Timeout], 2);
        let old = model(const { &[script(0, V1, &[&[0]]), script(0, V1, &[&[0]])] }, &[DropMarker], 2);
        all_hold(new, &SAFE, &[NOTHING_IS_IN_DOUBT, SETTLED]);
        // Below version 2, only an abort can be proven.
        all_hold(old, &SAFE, &[SETTLED, IN_DOUBT]);
    }

    #[test]
    fn are_not_guessed_after_compaction() {
        all_hold(two_transactions(&[DropMarker, Compaction]), &SAFE, &[SETTLED, IN_DOUBT]);
    }

    #[test]
    fn reverse_an_outcome_without_the_rule() {
        let story = ["drops its marker", "appends the record at offset 1", "appends the marker at offset 2"];
        breaks(two_transactions(&[DropMarker]), Rule::SettlingBeforeBatch, NO_SILENT_REVERSAL, &story);
        let story = ["drops its marker", "appends the marker at offset 1"];
        breaks(
            two_transactions(&[DropMarker, Timeout]),
            Rule::SettlingBeforeMarker,
            NO_SILENT_REVERSAL,
            &story,
        );
    }

    /// Here the protocol lacks the means: all transactions of an older client have one epoch.
    #[test]
    fn go_unseen_for_an_older_client() {
        let scenario = model(const { &[script(0, V1, &[&[0], &[0]])] }, &[DropMarker], 1);
        breaks(scenario, None, NO_SILENT_REVERSAL, &["drops its marker", "appends the marker at offset 2"]);
    }
}

/// A coordinator that has lost the end of its log forgets transactions, and issues epochs again. It can then abort a confirmed
/// commit, as Kafka's does. A leader must add nothing to that.
mod when_a_log_loses_its_end {
    use super::*;

    const NO_GUESS: [Claim; 2] = [NO_GUESSED_COMMIT, NO_GUESSED_ABORT];
    const NEW: &[Script] = &[script(0, V2, &[&[0], &[0]]), script(0, V2, &[&[1], &[0]])];

    #[test]
    fn for_an_older_client_the_leader_guesses_nothing() {
        let restarted = const { &[script(0, V1, &[&[0], &[0]]), script(0, V1, &[&[0]])] };
        all_hold(model(restarted, &[LoseLogEnd], 1), &NO_GUESS, &[IN_DOUBT]);
    }

    #[test]
    fn under_version_2_the_leader_guesses_nothing() {
        all_hold(model(NEW, &[LoseLogEnd], 1), &NO_GUESS, &[IN_DOUBT]);
        // The commit lacks the partition whose adding is lost.
        let goes_on = const { &[script(0, V2, &[&[0, 1], &[0]])] };
        all_hold(model(goes_on, &[LoseLogEnd], 1), &NO_GUESS, &[IN_DOUBT]);
    }

    /// It has one instance. Two can be given the same epoch, and the coordinator itself then commits the records of both.
    #[test]
    fn neither_compaction_nor_a_dropped_marker_leads_to_a_commit() {
        let alone = const { &[script(0, V2, &[&[0], &[1], &[0]])] };
        all_hold(
            model(alone, &[LoseLogEnd, Compaction, DropMarker], 2),
            &[NO_GUESSED_COMMIT],
            &[SETTLED, IN_DOUBT],
        );
    }
}
