use fencepost_client::protocol::ApiKey::{self, EndTxn, OffsetCommit, Produce, TxnOffsetCommit};
use fencepost_client::types::TopicPartition;

use super::compare::{Compare, Output};
use super::evidence::{Evidence, Habits};
use super::report::{Case, Finding, Report, Status};
use super::story::{judge, unfit, unsteady};
use crate::fault::Fault;

const KILL: Fault = Fault::KillAfter(EndTxn);

/// A run that has written these `KEY=VALUE` words. A bare key is a tombstone.
fn run(words: &str) -> Evidence {
    committing(&[TxnOffsetCommit], words)
}

fn committing(apis: &[ApiKey], words: &str) -> Evidence {
    let record = |(offset, word): (i64, &str)| {
        let mut parts = word.split('=').map(|part| part.to_owned().into());
        Output { topic: "out".into(), partition: 0, offset, key: parts.next(), value: parts.next() }
    };
    let habits = Habits { apis: apis.iter().copied().collect(), ..Habits::default() };
    Evidence {
        output: (0..).zip(words.split_whitespace()).map(record).collect(),
        habits,
        is_hit: true,
        ..Evidence::default()
    }
}

fn case(fault: Fault, found: &Evidence) -> Case {
    judge(&Compare::Records, fault, &committing(&[], "a=1 a=2 a=3"), found)
}

/// Each comparison counts what is missing, duplicated and unexpected, and overlooks only what it says.
#[test]
fn comparisons_count_differences() {
    for (compare, expected, found, counts) in [
        ("records", "a=1 b=2 a=1", "b=2 a=1 a=1", [0, 0, 0]),
        ("records", "a=1 a=1 b=2", "a=1 b=2 b=2 b=2 c=1", [1, 2, 1]),
        ("records", "a", "a=", [1, 0, 1]),
        ("key", "a=1 b=2", "a=7 b=8 b=9", [0, 1, 0]),
        ("last", "a=1 a=2 b=1 b", "a=2", [0, 0, 0]),
        ("last", "a=1 a=2", "a=2 a=1", [1, 0, 1]),
        ("field:o.id", r#"a={"o":{"id":1},"t":1}"#, r#"b={"t":2,"o":{"id":1}}"#, [0, 0, 0]),
        ("field:id,n", r#"a={"id":1,"n":1} a=x"#, r#"a={"id":1,"n":2} a=y"#, [2, 0, 2]),
    ] {
        let case = judge(&compare.parse().unwrap(), KILL, &run(expected), &run(found));
        assert_eq!([case.missing, case.duplicated, case.unexpected], counts, "{compare}: {found}");
        assert_eq!(case.status == Status::Passed, counts == [0; 3]);
    }
}

#[test]
fn the_effect_and_the_requests_name_the_mistake() {
    let mut uncommitted = run("x=1 a=1 a=2 a=3");
    uncommitted.habits.reads_uncommitted = true;
    let stalled = Evidence { stall: Some("it slept".into()), ..run("a=1") };
    for (fault, found, finding, mistake) in [
        (KILL, committing(&[OffsetCommit], "a=1 a=3"), Finding::Loss, "before the transaction"),
        (KILL, committing(&[OffsetCommit], "a=1 a=2 a=2 a=3"), Finding::Duplicate, "after the transaction"),
        (
            KILL,
            committing(&[OffsetCommit, TxnOffsetCommit], "a=1 a=3"),
            Finding::Loss,
            "probably by auto-commit",
        ),
        (Fault::AbortableError(Produce), run("a=1 a=3"), Finding::Loss, "no rewind"),
        (Fault::AbortedInput, uncommitted, Finding::AbortedRead, "read_uncommitted"),
        (KILL, run("a=1 a=2 a=1"), Finding::WrongResult, "only in memory"),
        (Fault::Zombie, run("a=1 a=2 a=2 a=3"), Finding::Duplicate, "does not fence"),
        (
            Fault::Timeout,
            Evidence { stall: stalled.stall.clone(), ..run("a=1 a=2 a=3") },
            Finding::Stall,
            "swallowed",
        ),
        (Fault::Timeout, stalled, Finding::Stall, "swallowed"),
    ] {
        let case = case(fault, &found);
        assert_eq!((case.status, case.finding), (Status::Failed, Some(finding)));
        assert!(case.likely_mistake.as_ref().unwrap().contains(mistake), "{case:?}");
    }
}

/// VF1.
#[test]
fn suspicious_requests_fail_no_run() {
    assert_eq!(case(KILL, &committing(&[OffsetCommit], "a=1 a=2 a=3")).status, Status::Passed);
}

/// VF2.
#[test]
fn a_fault_that_was_not_hit_proves_nothing() {
    let missed = |words| case(KILL, &Evidence { is_hit: false, ..run(words) });
    assert_eq!(missed("a=1").status, Status::CannotJudge);
    let mut careless = run("a=1 a=2 a=3");
    careless.habits.reads_uncommitted = true;
    assert_eq!(case(Fault::AbortedInput, &careless).status, Status::NotHit);
    let report = Report::new(3, 3, vec![missed("a=1 a=2 a=3")]);
    assert_eq!((report.verdict, report.doubt().0), (Status::CannotJudge, "no fault was hit"));
    assert!(report.text().contains("0 passed, 0 failed, 1 not hit") && report.junit().contains("<skipped "));
}

/// A batch that is not full is no loss, unless its offsets are committed.
#[test]
fn uncommitted_input_is_not_lost() {
    let behind = |lag, words| Evidence { lag: [(TopicPartition::new("in", 0), lag)].into(), ..run(words) };
    let status =
        |lag, words| judge(&Compare::Records, KILL, &behind(2, "a=1 a=2"), &behind(lag, words)).status;
    assert_eq!([status(3, "a=1"), status(1, "a=1 a=2 a=3")], [Status::CannotJudge; 2]);
    assert_eq!([status(2, "a=1"), status(3, "a=1 a=1")], [Status::Failed; 2]);
    let reference = Evidence { milestones: vec![1, 2], ..behind(1, "a=1 a=2 a=3") };
    let stalled = Evidence { stall: Some("it slept".into()), ..behind(3, "a=1") };
    assert_eq!(judge(&Compare::Records, KILL, &reference, &stalled).finding, Some(Finding::Stall));
}

#[test]
fn unsteady_output_gets_the_comparison_that_fits() {
    for (first, second, better) in [
        (r#"a={"id":1,"t":1} a={"id":2,"t":2}"#, r#"a={"id":1,"t":3} a={"id":2,"t":4}"#, "field:id"),
        ("a=2 a=4", "a=1 a=2 a=4", "last"),
        ("a=x b=y", "a=p b=q", "key"),
    ] {
        let hint = unsteady(&Compare::Records, &run(first), &run(second)).unwrap().hint.unwrap();
        assert!(hint.contains(&format!("`--compare {better}`")), "{hint}");
    }
}

#[test]
fn a_reference_needs_something_to_compare() {
    let reason =
        |compare: &str, words| unfit(&compare.parse().unwrap(), &run(words)).and_then(|it| it.reason);
    assert!(reason("records", "").unwrap().contains("no output"));
    assert!(reason("field:di", r#"a={"id":1}"#).unwrap().contains("`di`"));
    assert_eq!(reason("field:id", r#"a={"id":1}"#), None);
}

#[test]
fn a_failure_is_a_story() {
    let case =
        Case { repeat: Some("again".into()), ..case(KILL, &committing(&[OffsetCommit], "a=1 a=2 a=2 a=3")) };
    let expected = "\
kill-after:EndTxn: failed (duplicate)
  The application was killed after the broker had carried out its EndTxn.
  Records: 1 duplicated, such as
    a 2
      expected 1, found 2 at out/0@1, out/0@2
  Likely mistake: Offsets are committed after the transaction, by a call or by auto-commit. \
Set enable.auto.commit=false, and send the offsets to the transaction.
  Repeat: again

3 records in, 3 out. Faults: 0 passed, 1 failed, 0 not hit, 0 not run.
";
    assert_eq!(Report::new(3, 3, vec![case]).text(), expected);
}

#[test]
fn records_cannot_break_the_terminal_or_the_xml() {
    let report = Report::new(3, 3, vec![case(KILL, &run("<&\"=\x1b[2J"))]);
    assert!(report.text().contains(r#"<&" \u{1b}[2J"#));
    assert!(report.junit().contains(r"&lt;&amp;&quot; \u{1b}[2J"));
}

#[test]
fn each_fault_can_be_named() {
    Fault::all().into_iter().for_each(|fault| assert_eq!(fault.to_string().parse(), Ok(fault)));
}
