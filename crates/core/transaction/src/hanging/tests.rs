use alloc::string::String;
use alloc::vec::Vec;
use alloc::{format, vec};

use fencepost_shard::{LogPosition, Shard, Token};
use fencepost_types::{Now, Offset, TopicPartition, TransactionResult, TransactionVersion};

use super::*;
use crate::*;

const P: ProducerId = ProducerId(7);
const DECIDED: Millis = Millis(1_000);

/// The coordinator's log | the open records | the finding.
///
/// A record is a state and an epoch, with flags: `p` lists the partition, `v2` is of transaction version 2, `v0` has value
/// version 0, `retry` has a last epoch. `gap` is a record that compaction has removed. The open records are their first and
/// last epoch, with flags: `old` were not seen arriving, `verified` were in a transaction, `cut` may have
/// lost their decision as those do,
/// `late` are dated after the decision, `during`, `before` and
/// `after` were seen during the newest transaction, an earlier one, or one that this view does not have yet. `remote` ones
/// are judged by DescribeTransactions. After `<` come the batches before them in the partition: data, a commit marker or an
/// abort marker with its epoch, or a `gap`.
const TABLE: &str = "
    Ongoing 5 p                                        | 5 5          | healthy
    Ongoing 5 p                                        | 3 9 old      | healthy
    PrepareCommit 6 p v2                               | 5 5          | healthy
    PrepareAbort 5 p                                   | 5 5          | healthy
    CompleteCommit 5                                   |              | healthy
                                                       |              | healthy
                                                       | 0 0          | unknown_producer abort
    Empty 0 rotated                                    | 0 0          | replaced_producer abort
    PrepareCommit 32767 p v2 rotating                  | 0 0          | not_added await_end
    Empty 6                                            | 5 5          | stale_epoch abort
    Ongoing 6                                          | 5 5          | stale_epoch abort
    Empty 5                                            | 6 6          | future_epoch abort
    Empty 5                                            | 5 6          | future_epoch fence_and_abort
    Empty 5                                            | 5 5          | never_begun fence_and_abort
    CompleteAbort 5                                    | 5 5          | ended fence_and_abort
    PrepareCommit 5 p, CompleteCommit 5                | 5 5          | ended fence_and_abort
    CompleteCommit 6 v2                                | 5 5          | ended abort
    CompleteCommit 6 v2                                | 6 6          | ended fence_and_abort
    Ongoing 5                                          | 5 5          | not_added await_end
    Ongoing 5                                          | 5 5 during   | not_added await_end
    Ongoing 5                                          | 5 5 before   | not_added abort
    CompleteCommit 5                                   | 5 5 during   | ended abort
    CompleteCommit 5                                   | 5 5 after    | ended fence_and_abort
    PrepareCommit 5 p written                          | 5 5          | not_added await_end
    PrepareAbort 5 p refused                           |              | marker_refused complete
    PrepareAbort 5 p refused                           | 5 9          | marker_refused abort
    PrepareAbort 5 p refused                           | 5 5 old unread | marker_refused abort
    PrepareCommit 5 p refused                          | 5 5          | marker_refused commit
    PrepareCommit 6 p v2 refused                       | 5 5          | marker_refused commit
    PrepareCommit 6 p v2 refused                       | 6 6          | marker_refused abort
    PrepareCommit 6 p v2 refused                       | 5 6          | marker_refused mixed_epochs
    PrepareCommit 5 p refused                          | 4 5          | marker_refused mixed_epochs
    CompleteAbort 5                                    | 5 5 old unread | ended read_log
                                                       | 0 0 old      | unknown_producer abort
    gap                                                | 0 0 old      | unknown_producer log_compacted
    PrepareAbort 5 p, CompleteAbort 5                  | 5 5 old      | ended fence_and_abort
    PrepareCommit 5, CompleteCommit 5                  | 5 5 old      | ended fence_and_abort
    PrepareCommit 5, CompleteCommit 5                  | 5 5 old verified | ended may_be_committed
    PrepareCommit 6 v2, CompleteCommit 6 v2            | 5 5 old verified | ended may_be_committed
    PrepareAbort 5 p, PrepareCommit 5, Empty 6         | 5 5 old verified | stale_epoch abort
    Empty 5                                            | 5 5 old verified | never_begun may_be_committed
    Empty 3                                            | 5 5 old verified | future_epoch may_be_committed
    Empty 6                                            | 5 5 old cut  | stale_epoch may_be_committed
                                                       | 0 0 old cut  | unknown_producer may_be_committed
    PrepareAbort 5 p, CompleteAbort 5                  | 5 5 old cut < d5 a5 | ended may_be_committed
    PrepareAbort 6 p v2, CompleteAbort 6 v2            | 5 5 old cut  | ended abort
    PrepareAbort 6 p v2, CompleteAbort 6 v2            | 4 5 old cut  | ended mixed_epochs
    PrepareAbort 3 p v2 refused                        | 5 5 old verified | marker_refused may_be_committed
    PrepareCommit 3 p v2 refused                       | 5 5 old verified | marker_refused may_be_committed
    PrepareAbort 6 p refused                           | 5 5 old verified | marker_refused abort
    PrepareCommit 6 p v2, CompleteCommit 6 v2          | 5 5 old verified late < gap | ended commit
    PrepareCommit 5 p, CompleteCommit 5                | 5 5 old      | ended may_be_committed
    PrepareCommit 5 p, PrepareAbort 5, CompleteAbort 5 | 5 5 old      | ended may_be_committed
    PrepareCommit 5 p, Empty 6                         | 5 5 old      | stale_epoch may_be_committed
    PrepareCommit 5 p, expired                         | 5 5 old      | unknown_producer may_be_committed
    PrepareCommit 4 p, PrepareCommit 6 p, Empty 7      | 5 5 old      | stale_epoch abort
    PrepareCommit 6 p v0, Empty 7                      | 5 5 old      | stale_epoch may_be_committed
    PrepareCommit 6 p v2, CompleteCommit 6 v2          | 5 5 old      | ended commit
    PrepareCommit 6 p v2, expired                      | 5 5 old      | unknown_producer commit
    PrepareCommit 6 p v2, CompleteCommit 6 v2          | 5 5 old late | ended may_be_committed
    PrepareCommit 6 p v2, Empty 8                      | 5 6 old      | stale_epoch mixed_epochs
    PrepareAbort 5 p, PrepareCommit 6 p v2, Empty 7    | 5 5 old      | stale_epoch may_be_committed
    PrepareCommit 5 p v2, PrepareAbort 6 p v2, Empty 7 | 5 5 old      | stale_epoch abort
    PrepareCommit 6 p v2, CompleteCommit 6 v2          | 5 5 old < d5 c6 | ended abort
    PrepareCommit 6 p v2, CompleteCommit 6 v2          | 5 5 old < gap c8 gap | ended abort
    PrepareCommit 6 p v2, CompleteCommit 6 v2          | 5 5 old < d4 a5 | ended commit
    PrepareCommit 6 p v2, CompleteCommit 6 v2          | 5 5 old < gap d4 c5 | ended commit
    PrepareCommit 6 p v2, CompleteCommit 6 v2          | 5 5 old < gap | ended may_be_committed
    PrepareCommit 6 p v2, CompleteCommit 6 v2          | 5 5 old < gap c5 | ended may_be_committed
    PrepareCommit 6 p v2, CompleteCommit 6 v2          | 5 5 old < d4 gap c5 | ended may_be_committed
    PrepareCommit 6 p v2, CompleteCommit 6 v2          | 5 5 old < d4 c5 gap | ended may_be_committed
    PrepareCommit 6 p v2, CompleteCommit 6 v2          | 5 5 old < gap d4 a5 | ended may_be_committed
    PrepareCommit 6 p v2, CompleteCommit 6 v2          | 5 5 old < d5 c5 | ended may_be_committed
    PrepareCommit 6 p v2, CompleteCommit 6 v2          | 5 5 old < a6 | ended may_be_committed
    gap, CompleteAbort 5                               | 5 5 old      | ended log_compacted
    gap, CompleteCommit 6 v2                           | 5 5 old      | ended log_compacted
    gap, Empty 5, PrepareAbort 5 p, Empty 6            | 5 5 old      | stale_epoch abort
    Empty 5, gap, PrepareAbort 5 p, Empty 6            | 5 5 old      | stale_epoch log_compacted
    gap, Empty 5, gap                                  | 5 5 old      | never_begun fence_and_abort
    gap, Empty 5 retry                                 | 5 5 old      | never_begun log_compacted
    gap, Empty 5, gap                                  | 5 5 old remote | never_begun log_compacted
    CompleteCommit 6 v2                                | 5 5 remote   | ended abort
    CompleteCommit 6 v2                                | 4 4 remote   | stale_epoch abort
    Ongoing 6                                          | 5 5 remote   | stale_epoch abort
";

fn partition() -> TopicPartition {
    TopicPartition::new("t", 0)
}

fn value(words: &[&str]) -> Option<TransactionValue> {
    let state = TransactionState::from_name(words[0])?;
    let new = TxnMetadata::new(P, ProducerEpoch(words[1].parse().unwrap()), 60_000, DECIDED);
    let mut value = TransactionValue { version: 1, txn: TxnMetadata { state, start: Millis(500), ..new } };
    for flag in &words[2..] {
        let txn = &mut value.txn;
        match *flag {
            "p" => txn.partitions.extend([partition()]),
            "v2" => txn.client_transaction_version = TransactionVersion::V2,
            "v0" => value.version = 0,
            "retry" => txn.last_producer_epoch = ProducerEpoch(4),
            "rotated" => (txn.producer_id, txn.replaced_producer_id) = (ProducerId(8), P),
            "rotating" => (txn.producer_id, txn.next_producer_id) = (ProducerId(6), P),
            other => assert!(["written", "refused"].contains(&other)),
        }
    }
    Some(value)
}

/// Replays a log of the table into a shard and a search.
fn load(log: &str, epochs: RangeInclusive<ProducerEpoch>) -> (TransactionShard, HistorySearch) {
    let mut shard = TransactionShard::new(ShardConfig::default());
    let (mut search, mut intact_from) = (HistorySearch::new(P, partition(), epochs), Offset(0));
    for (offset, record) in (0..).map(Offset).zip(log.split_terminator(", ")) {
        if record == "gap" {
            intact_from = offset.next();
            continue;
        }
        let value = value(&record.split(' ').collect::<Vec<_>>());
        value.iter().for_each(|value| search.read(offset, value));
        let (producer_id, producer_epoch) = (ProducerId::NONE, ProducerEpoch::NONE);
        let at = LogPosition { offset, producer_id, producer_epoch, is_transactional: false };
        shard.replay(at, &TransactionRecord { transactional_id: "x".into(), value });
        let markers =
            Markers { transactional_id: "x".into(), decided_at: offset, partitions: vec![partition()] };
        if record.ends_with("written") {
            shard.absorb_progress(MarkerProgress::Settled(markers));
        } else if record.ends_with("refused") {
            shard.absorb_progress(MarkerProgress::GivenUp(markers));
        }
    }
    search.end_log(intact_from);
    (shard, search)
}

fn description(shard: &TransactionShard) -> TransactionDescription {
    let describe = Request::Describe { transactional_id: "x".into() };
    let mut decision = shard.decide(Now::default(), Token(1), &describe).unwrap();
    let (_, Reply::Described(txn)) = decision.replies.remove(0) else { panic!("not described") };
    txn
}

fn look_back(history: History, epoch: ProducerEpoch, batches: &str) -> History {
    let Some(mut search) = MarkerSearch::new(history, P, epoch) else { return history };
    let mut at = Offset(0);
    for (kind, epoch) in batches.split_whitespace().map(|batch| batch.split_at(1)) {
        if let Ok(epoch) = epoch.parse() {
            let result = if kind == "c" { TransactionResult::Commit } else { TransactionResult::Abort };
            search.read(
                at..at.next(),
                (P, ProducerEpoch(epoch)),
                matches!(kind, "a" | "c").then_some(result),
            );
            if kind == "f" {
                search.read_first_batch((P, ProducerEpoch(epoch)));
            }
        }
        at = at.next();
    }
    search.history(at)
}

fn finding(log: &str, records: &str) -> String {
    let (records, earlier) = records.split_once('<').unwrap_or((records, ""));
    let words: Vec<_> = records.split_whitespace().collect();
    let epoch = |at: usize| ProducerEpoch(words.get(at).map_or(0, |word| word.parse().unwrap()));
    let has = |flag| words.contains(&flag);
    let (shard, search) = load(log, epoch(0)..=epoch(1));
    let seen = [("during", -1, 500), ("before", -1, 400), ("after", 9, 600)]
        .into_iter()
        .find(|(flag, ..)| has(*flag));
    let open = (!words.is_empty()).then(|| OpenRecords {
        producer_id: P,
        epochs: epoch(0)..=epoch(1),
        last_timestamp: DECIDED.plus(has("late").into()),
        may_lack_marker: has("old"),
        may_lack_decision: has("verified") || has("cut"),
        are_verified: has("verified"),
        history: (!has("unread")).then(|| look_back(search.history(), epoch(1), earlier)),
        written_during: seen
            .map(|(_, offset, start)| OngoingAt { offset: Offset(offset), start: Millis(start) }),
    });
    let mut view = shard.view_of(P, &partition());
    if has("remote") {
        view = view.map(|own| CoordinatorView::described(&description(&shard), own.listing, Some(epoch(1))));
    }
    judge(open.as_ref(), view.as_ref())
        .map_or("healthy".into(), |found| format!("{} {}", found.reason.name(), found.remedy.name()))
}

/// Every row of the table holds, and the table has every reason and every remedy.
/// Covers: operator/checklist-2
#[test]
fn the_rule_for_hanging_transactions() {
    for row in TABLE.trim().lines() {
        let cells: Vec<_> = row.split('|').map(str::trim).collect();
        assert_eq!(finding(cells[0], cells[1]), cells[2], "{row}");
    }
    assert!(HangingReason::ALL.iter().all(|reason| TABLE.contains(&format!("| {} ", reason.name()))));
    assert!(Remedy::ALL.iter().all(|remedy| TABLE.contains(&format!(" {}\n", remedy.name()))));
}

/// An operator must decide only where a commit can be neither proven nor ruled out.
#[test]
fn three_remedies_are_left_to_an_operator() {
    let unproven = Remedy::ALL.iter().filter(|remedy| remedy.is_unproven()).map(|remedy| remedy.name());
    assert_eq!(unproven.collect::<Vec<_>>(), ["may_be_committed", "log_compacted", "mixed_epochs"]);
}

/// A healing marker fences older writers, skips an epoch that is still to be issued, and keeps that of a replaced id.
#[test]
fn the_epoch_of_a_healing_marker() {
    for (log, epoch, expected) in [
        ("Ongoing 5", 3, 5),
        ("Ongoing 5", 5, 5),
        ("Ongoing 5", 6, 7),
        ("Ongoing 5", i16::MAX, i16::MAX),
        ("CompleteCommit 6 v2", 5, 6),
        ("CompleteCommit 6 v2", 6, 7),
        ("Empty 0 rotated", 3, 3),
    ] {
        let epoch = ProducerEpoch(epoch);
        let view = load(log, epoch..=epoch).0.view_of(P, &partition()).unwrap();
        assert_eq!(view.marker_epoch(P, epoch), ProducerEpoch(expected), "{log}, {epoch}");
    }
}

/// A view matches a description until the producer, the state or the transaction changes. New partitions do not count.
#[test]
fn a_view_matches_only_its_own_transaction() {
    let shard = |log| load(log, ProducerEpoch(5)..=ProducerEpoch(5)).0;
    let view = shard("Ongoing 5").view_of(P, &partition()).unwrap();
    let same = description(&shard("Ongoing 5 p"));
    assert!(view.matches(&same));
    assert!(!view.matches(&TransactionDescription { start: Millis(600), ..same }));
    for log in ["Ongoing 6", "Ongoing 5 rotated", "PrepareAbort 5"] {
        assert!(!view.matches(&description(&shard(log))), "{log}");
    }
}

/// Gaps in other logs matter only while no log has the producer id.
#[test]
fn only_the_producers_own_log_must_be_whole() {
    for (log, is_whole) in [("Empty 5", true), ("", false)] {
        let (_, mut search) = load(log, ProducerEpoch(5)..=ProducerEpoch(5));
        for intact_from in [9, 0] {
            search.end_log(Offset(intact_from));
            assert_eq!(search.history().is_whole, is_whole, "{log}");
        }
    }
}

/// A fence bumps the epoch only of an idle id that has not changed since it was judged.
#[test]
fn only_an_unchanged_idle_id_is_fenced() {
    for (log, epoch) in [("CompleteAbort 5", Some(6)), ("Ongoing 5", None), ("Empty 5, Empty 6", None)] {
        let (shard, _) = load(log, ProducerEpoch(5)..=ProducerEpoch(5));
        let fence = FenceIdle { transactional_id: "x".into(), seen_at: Offset(0), fresh_producer_id: None };
        let decision = shard.decide(Now::default(), Token(1), &Request::FenceIdle(fence)).unwrap();
        let written = decision.records.first().and_then(|record| record.value.as_ref());
        assert_eq!(written.map(|value| value.txn.producer_epoch.0), epoch, "{log}");
    }
}

/// The coordinator's log, as in [`TABLE`] | the first epoch of records whose last is 5, and the batches before them | their outcome
/// if they were verified | their outcome otherwise.
const OUTCOMES: &str = "
    Ongoing 5 p                                                  | 5                | none   | none
    PrepareAbort 5 p, CompleteAbort 5                            | 5                | none   | none
    PrepareCommit 5 p, CompleteCommit 5                          | 5                | none   | none
    PrepareCommit 6 p v2, CompleteCommit 6 v2, Ongoing 6 p       | 5                | commit | commit
    PrepareCommit 6 p v2, Ongoing 6 p, PrepareAbort 7 p v2       | 5                | commit | commit
    PrepareAbort 5 p v2, Ongoing 5 p, PrepareCommit 6 p v2       | 5                | commit | commit
    PrepareAbort 6 p v2, Ongoing 6 p, PrepareCommit 7 p v2       | 5                | abort  | abort
    PrepareAbort 6 p v2                                          | 5 < gap          | abort  | abort
    PrepareAbort 5 p, PrepareAbort 6 p                           | 5 < d5 a5 d5 a5  | abort  | abort
    PrepareCommit 6 v2                                           | 5                | none   | abort
    PrepareAbort 6 v2                                            | 5                | none   | abort
    Empty 5, Empty 6                                             | 5                | none   | abort
    gap, PrepareCommit 6 p v2                                    | 5                | commit | none
    gap, CompleteCommit 6 v2, Ongoing 6 p                        | 5                | none   | none
    gap, CompleteCommit 6 v2                                     | 4                | none   | none
    gap, CompleteCommit 7 v2                                     | 5                | none   | none
    gap, CompleteCommit 6                                        | 5                | none   | none
    gap, PrepareAbort 6 p v2                                     | 5                | none   | none
    gap, CompleteAbort 6 v2                                      | 5                | none   | none
    PrepareCommit 5 p v2, PrepareCommit 6 p v2                   | 4                | none   | none
    PrepareCommit 5 p v2, Empty 6                                | 4                | none   | none
    PrepareAbort 5 p v2, PrepareCommit 6 p v2                    | 4                | none   | none
    Empty 4, Empty 5, PrepareAbort 6 p v2                        | 4                | none   | abort
    PrepareAbort 5 p, PrepareCommit 6 p v2                       | 5                | none   | none
    PrepareCommit 5 p, Empty 6                                   | 5 < d5 c5        | none   | none
    PrepareCommit 5 p, PrepareCommit 5 p, Empty 6                | 5                | none   | none
    PrepareCommit 5 p, PrepareAbort 6 v2                         | 5                | none   | none
    PrepareCommit 5 p, Empty 6, PrepareAbort 6 p                 | 5                | none   | none
    PrepareAbort 5 p, PrepareCommit 5, Empty 6                   | 5                | abort  | abort
    PrepareAbort 5 p, Empty 6                                    | 5 < d5 a5        | none   | abort
    PrepareAbort 5 p, Empty 6                                    | 5 < gap          | none   | abort
    PrepareAbort 5 p, Empty 6                                    | 5 < gap d4 c4    | abort  | abort
    PrepareAbort 5 p, PrepareAbort 5 p, Empty 6                  | 5 < d5 a5        | abort  | abort
    PrepareCommit 5 p, PrepareAbort 5 p, Empty 6                 | 5                | none   | none
    PrepareCommit 5 p, PrepareAbort 6 p                          | 5                | none   | none
    PrepareCommit 5 p, PrepareAbort 7 p v2                       | 5                | none   | none
    gap, PrepareCommit 5 p, Empty 6                              | 5                | none   | none
";

#[test]
fn the_outcome_of_records_whose_producer_has_moved_on() {
    for row in OUTCOMES.trim().lines() {
        let cells: Vec<_> = row.split('|').map(str::trim).collect();
        let (first, earlier) = cells[1].split_once(" <").unwrap_or((cells[1], ""));
        let epochs = ProducerEpoch(first.parse().unwrap())..=ProducerEpoch(5);
        let history = look_back(load(cells[0], epochs.clone()).1.history(), ProducerEpoch(5), earlier);
        let outcomes = [true, false].map(|are_verified| {
            let open = OpenRecords {
                producer_id: P,
                epochs: epochs.clone(),
                last_timestamp: DECIDED,
                may_lack_marker: true,
                may_lack_decision: are_verified,
                are_verified,
                history: Some(history),
                written_during: None,
            };
            match proven_outcome(&open, false) {
                Some(TransactionResult::Commit) => "commit",
                Some(TransactionResult::Abort) => "abort",
                None => "none",
            }
        });
        assert_eq!(outcomes, cells[2..], "{row}");
    }
}

#[test]
fn a_marker_that_skips_an_epoch_is_of_a_later_transaction() {
    let later = [4, 5, 6, 7].map(|epoch| is_later_marker(ProducerEpoch(5), ProducerEpoch(epoch)));
    assert_eq!(later, [false, false, false, true]);
    assert!(!is_later_marker(ProducerEpoch::MAX, ProducerEpoch::MAX));
}

/// Whether a transaction of epoch 5 before the one that began at time 3 lacks its marker. The digit that ends a record of the
/// coordinator's `log` is its transaction's start. The `batches` are those of [`TABLE`], or `f` for data with the sequence 0.
fn lacks_earlier_marker(log: &str, batches: &str) -> bool {
    let epoch = ProducerEpoch(5);
    let mut decisions = HistorySearch::new(P, partition(), epoch..=epoch).before(Millis(3));
    for (offset, record) in (0..).zip(log.split(',')) {
        let words: Vec<_> = record.split_whitespace().collect();
        let (start, words) = words.split_last().unwrap();
        let mut value = value(words).unwrap();
        value.txn.start = Millis(start.parse().unwrap());
        decisions.read(Offset(offset), &value);
    }
    decisions.end_log(Offset(0));
    look_back(decisions.history(), epoch, batches).lacks_earlier_marker()
}

/// Below version 2 an epoch has many transactions, and only their number shows that a marker was lost.
#[test]
fn an_earlier_transaction_lacks_its_marker_only_by_a_whole_count() {
    let two =
        "PrepareCommit 5 p 1, CompleteCommit 5 1, PrepareAbort 5 p 2, Ongoing 5 p 3, PrepareCommit 5 p 3";
    for (log, batches, lacks) in [
        (two, "f5 c5 d5 a5", false),
        (two, "f5 c5 d5", true),
        (two, "f5 c4 d5 a5", true),
        // The marker may be in offsets that are gone, unless those precede the epoch.
        (two, "gap d5 a5", false),
        (two, "gap f4 d5 a5", false),
        (two, "gap f5 a5", true),
        (two, "f5 gap d5 a5", false),
        (two, "gap f5 a5 gap", false),
        // A decision counts once, and only for its own partitions and epoch.
        ("PrepareCommit 5 p 1, PrepareCommit 5 p 1, Ongoing 5 p 3", "f5 c5", false),
        ("PrepareCommit 5 p 1, Ongoing 5 p 3", "f5", true),
        ("PrepareCommit 5 1, Ongoing 5 p 3", "f5", false),
        ("PrepareCommit 4 p 1, Ongoing 5 p 3", "f5", false),
        ("PrepareCommit 5 p v2 1, Ongoing 5 p 3", "f5", false),
        // Nothing is known to precede a transaction that the log lacks.
        ("PrepareCommit 5 p 1, Ongoing 5 p 2", "f5", false),
    ] {
        assert_eq!(lacks_earlier_marker(log, batches), lacks, "{log} < {batches}");
    }
}

#[test]
fn a_history_is_final_once_the_log_has_a_later_epoch() {
    let is_final = |log| load(log, ProducerEpoch(5)..=ProducerEpoch(5)).1.history().is_final();
    assert_eq!(["CompleteAbort 5", "CompleteAbort 5, Empty 6"].map(is_final), [false, true]);
}
