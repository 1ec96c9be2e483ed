//! A bad history of each kind, beside a good one that is nearly the same.

mod script;
mod share;

use std::process::Command;

use fencepost_history::Kind::*;
use fencepost_history::{Kind, Remedies, judge_with_remedies, judge_with_visibility, parse, to_json_lines};
use script::Script;
use serde_json::json;

fn new() -> Script {
    Script::default()
}

/// An open transaction with `x` in `p` and `y` in `q`.
fn transfer() -> Script {
    new().init("a").begin("a1").write_in("a1", "p", "x", 0).write_in("a1", "q", "y", 0)
}

const BOTH: &[(&str, &[(i64, &str)])] = &[("p", &[(0, "x")]), ("q", &[(0, "y")])];
const HALF: &[(&str, &[(i64, &str)])] = &[("p", &[(0, "x")]), ("q", &[])];
const NEITHER: &[(&str, &[(i64, &str)])] = &[("p", &[]), ("q", &[])];

#[test]
fn a_lost_write() {
    new().write("p", "x", 0).finish(&[("p", &[(0, "x")])]).has(&[]);
    new().write("p", "x", 0).finish(&[("p", &[])]).has(&[LostWrite]);
    new().write("p", "x", 0).read("p", 0, 1, &[(0, "x")]).finish(&[("p", &[])]).has(&[LostWrite]);
    transfer().commit("a1").finish(BOTH).has(&[]);
    transfer().commit("a1").finish(BOTH).ends("q", 0, 0).has(&[LostWrite, WentBack]);
    transfer().commit("a1").finish(HALF).has(&[LostWrite]);
    transfer().commit("a1").finish(NEITHER).has(&[LostWrite]);
}

#[test]
fn a_commit_that_is_not_visible() {
    let found = |script: Script| {
        let history = script.finish(BOTH).with("leader_epoch", json!(1));
        history.has(&[]);
        judge_with_visibility(&history.0, 50).iter().map(|it| it.kind).collect::<Vec<_>>()
    };
    let committed = || transfer().commit("a1");
    assert_eq!(found(committed().ends("p", 0, 1)), [Skipped]);
    assert_eq!(found(committed().ends("p", 2, 2)), []);
    assert_eq!(found(committed().ends("p", 0, 1).with("asked_us", json!(0))), [], "asked before");
    assert_eq!(
        found(transfer().ask_commit("a1").wait_ms(50).end("a1", "confirmed").ends("p", 0, 1)),
        [],
        "late"
    );
    assert_eq!(found(committed().ends("q", 0, 1)), [], "its leader may be deposed");
    assert_eq!(found(committed().ends("q", 0, 1).ends("q", 2, 2)), [Skipped], "it was not");

    let behind = new().begin("b1").write_in("b1", "p", "open", 0).begin("a1").write_in("a1", "p", "x", 1);
    let behind = behind.commit("a1").ends("p", 0, 3).finish(&[("p", &[(1, "x")])]);
    assert_eq!(judge_with_visibility(&behind.0, 50), []);
}

#[test]
fn an_unconfirmed_write_may_be_missing_until_it_is_read() {
    new().send("p", "x").finish(&[("p", &[])]).has(&[]);
    new().send("p", "x").finish(&[("p", &[(3, "x")])]).has(&[]);
    new().send("p", "x").read("p", 0, 1, &[(0, "x")]).finish(&[("p", &[])]).has(&[LostWrite]);
    let hasty = new().write("p", "x", 0).with("delivery", json!("best_effort"));
    hasty.write("p", "y", 0).finish(&[("p", &[(0, "y")])]).has(&[]);
}

#[test]
fn a_history_without_a_last_read_does_not_pass() {
    new().write("p", "x", 0).read("p", 0, 1, &[(0, "x")]).peace().ends("p", 1, 1).has(&[LostWrite]);
    new().write("p", "x", 0).read("p", 0, 1, &[(0, "x")]).has(&[Malformed]);
    new().has(&[Malformed]);
}

#[test]
fn a_deletion_excuses_only_what_it_covers() {
    let delete = json!({"op": "delete_records", "partition": "p", "before": 1});
    let two = new().write("p", "x", 0).write("p", "y", 1);
    two.clone().add("operator", delete.clone()).finish(&[("p", &[(1, "y")])]).has(&[]);
    two.clone().add("operator", delete.clone()).finish(&[("p", &[])]).has(&[LostWrite]);
    two.read("p", 0, 2, &[(1, "y")]).add("operator", delete).finish(&[("p", &[(1, "y")])]).has(&[Skipped]);
}

#[test]
fn compaction_keeps_the_last_committed_record_of_a_key() {
    let first = new().write("p", "x", 0).with("key", json!("k"));
    let second = |key| first.clone().begin("a1").write_in("a1", "p", "y", 1).with("key", json!(key));
    second("k").commit("a1").finish(&[("p", &[(1, "y")])]).has(&[]);
    second("k").commit("a1").finish(&[("p", &[(0, "x")])]).has(&[LostWrite]);
    second("other").commit("a1").finish(&[("p", &[(1, "y")])]).has(&[LostWrite]);
    second("k").end("a1", "failed").finish(&[("p", &[])]).has(&[LostWrite]);
    second("k").read("p", 0, 1, &[]).commit("a1").finish(&[("p", &[(1, "y")])]).has(&[Skipped]);
}

#[test]
fn a_forced_abort_excuses_only_its_own_id_and_partition() {
    let forced = |partition, id| {
        let abort = json!({"op": "force_abort", "partition": partition, "transactional_id": id, "from": 0});
        transfer().add("operator", abort).commit("a1").finish(HALF)
    };
    forced("q", "id").has(&[]);
    forced("p", "id").has(&[LostWrite]);
    forced("q", "other").has(&[LostWrite]);
}

#[test]
fn a_duplicate() {
    let twice: &[(&str, &[(i64, &str)])] = &[("p", &[(0, "x"), (1, "x")])];
    new().write("p", "x", 1).finish(twice).has(&[Duplicate]);
    new().write("p", "x", 1).with("delivery", json!("at_least_once")).finish(twice).has(&[]);
}

#[test]
fn an_aborted_read() {
    transfer().end("a1", "failed").finish(NEITHER).has(&[]);
    transfer().end("a1", "failed").finish(HALF).has(&[AbortedRead]);
    transfer().ask_commit("a1").end("a1", "failed").finish(BOTH).has(&[AbortedRead]);
    transfer().finish(BOTH).has(&[AbortedRead]);
    let early = transfer().read("p", 0, 1, &[(0, "x")]);
    early.clone().commit("a1").finish(BOTH).has(&[AbortedRead]);
    early.with("isolation", json!("read_uncommitted")).end("a1", "failed").finish(NEITHER).has(&[]);
}

#[test]
fn a_commit_may_be_read_before_it_is_confirmed_and_in_one_partition_first() {
    let early = transfer().ask_commit("a1").read("p", 0, 1, &[(0, "x")]).read("q", 0, 0, &[]);
    early.end("a1", "confirmed").finish(BOTH).has(&[]);
}

#[test]
fn a_phantom() {
    new().finish(&[("p", &[(0, "x")])]).has(&[Phantom]);
    new().send("p", "x").sent("p", "x", "failed", None).finish(&[("p", &[(0, "x")])]).has(&[Phantom]);
    new().read("p", 0, 1, &[(0, "x")]).send("p", "x").finish(&[("p", &[(0, "x")])]).has(&[Phantom]);
}

#[test]
fn a_torn_transaction() {
    let unknown = transfer().offsets("a1", 5).ask_commit("a1").end("a1", "unknown");
    unknown.clone().finish(BOTH).position(Some(5)).has(&[]);
    unknown.clone().finish(NEITHER).position(None).has(&[]);
    unknown.clone().finish(HALF).has(&[TornTransaction]);
    unknown.clone().finish(NEITHER).position(Some(5)).has(&[TornTransaction]);
    unknown.finish(BOTH).position(None).has(&[WrongGroupOffset]);
}

#[test]
fn a_changed_offset() {
    let both = new().send("p", "x").send("p", "y");
    both.read("p", 0, 1, &[(0, "x")]).finish(&[("p", &[(0, "y")])]).has(&[LostWrite, ChangedOffset]);
    new()
        .write("p", "x", 0)
        .write("p", "y", 0)
        .finish(&[("p", &[(0, "x")])])
        .has(&[LostWrite, ChangedOffset]);
}

#[test]
fn a_skipped_record() {
    let all: &[(&str, &[(i64, &str)])] = &[("p", &[(0, "x"), (2, "y")])];
    let two = new().write("p", "x", 0).write("p", "y", 2);
    two.clone().read("p", 1, 3, &[(2, "y")]).finish(all).has(&[]);
    two.read("p", 0, 3, &[(2, "y")]).finish(all).has(&[Skipped]);
    transfer().read("p", 0, 1, &[]).commit("a1").finish(BOTH).has(&[Skipped]);
    let uncommitted = transfer().read("p", 0, 1, &[]).with("isolation", json!("read_uncommitted"));
    uncommitted.end("a1", "failed").finish(NEITHER).has(&[Skipped]);
}

#[test]
fn reordered_records() {
    let swapped: &[(&str, &[(i64, &str)])] = &[("p", &[(0, "y"), (1, "x")])];
    let in_flight = |delivery| {
        let sends = new().send("p", "x").with("delivery", json!(delivery)).send("p", "y");
        sends.sent("p", "x", "confirmed", Some(1)).sent("p", "y", "confirmed", Some(0)).finish(swapped)
    };
    in_flight("exactly_once").has(&[Reordered]);
    in_flight("at_least_once").has(&[]);
    let plain = new().write("p", "x", 1).with("delivery", json!("at_least_once"));
    plain.write("p", "y", 0).finish(swapped).has(&[Reordered]);
    let written = new().write("p", "y", 0).write("p", "x", 1);
    written.clone().read("p", 0, 2, &[(1, "x"), (0, "y")]).finish(swapped).has(&[Reordered]);
    written.read("p", 1, 2, &[(0, "y"), (1, "x")]).finish(swapped).has(&[Reordered]);
}

#[test]
fn a_wrong_group_offset() {
    let second = new().begin("a1").offsets("a1", 5).commit("a1").begin("a2").offsets("a2", 3);
    second.clone().position(Some(5)).commit("a2").position(Some(3)).finish(&[]).has(&[]);
    second.clone().commit("a2").position(Some(5)).finish(&[]).has(&[WrongGroupOffset]);
    second.clone().position(Some(3)).commit("a2").finish(&[]).has(&[WrongGroupOffset]);
    second.clone().end("a2", "failed").position(Some(3)).finish(&[]).has(&[WrongGroupOffset]);
    second.clone().position(None).finish(&[]).has(&[WrongGroupOffset]);
    let unknown = second.ask_commit("a2");
    unknown.clone().position(Some(5)).position(Some(3)).finish(&[]).has(&[]);
    unknown.position(Some(3)).position(Some(5)).finish(&[]).has(&[WrongGroupOffset]);
}

/// One transaction commits `offset` and makes outputs of two inputs. Each output is an input offset and a count.
fn pipeline(outputs: &[(i64, u64)], offset: i64) -> Script {
    let names = ["o0", "o1", "o2"];
    let mut script = new().write("in", "x", 0).write("in", "y", 2).begin("a1");
    for (at, (offset, count)) in outputs.iter().enumerate() {
        let source = json!({"group": "g", "partition": "in", "offset": offset, "count": count});
        script = script.write_in("a1", "out", names[at], at as i64).with("source", source);
    }
    let output: Vec<_> = (0..).zip(names).take(outputs.len()).collect();
    let done = script.offsets("a1", offset).commit("a1");
    done.finish(&[("in", &[(0, "x"), (2, "y")]), ("out", &output)]).position(Some(offset))
}

#[test]
fn offsets_that_disagree_with_the_output() {
    pipeline(&[(0, 0), (2, 1)], 3).has(&[]);
    pipeline(&[(0, 0)], 3).has(&[WrongOutput]);
    pipeline(&[(0, 0), (2, 1), (2, 1)], 3).has(&[WrongOutput]);
    pipeline(&[(0, 0), (1, 1), (2, 1)], 3).has(&[WrongOutput]);
    pipeline(&[(2, 1), (0, 0)], 3).has(&[WrongOutput]);
    pipeline(&[(0, 0), (2, 2)], 3).has(&[WrongOutput]);
    pipeline(&[(0, 0), (2, 1)], 1).has(&[WrongOutput, Stuck]);
}

#[test]
fn an_end_that_goes_back() {
    let seen = new().ends("p", 4, 6).with("leader_epoch", json!(1));
    let then = |stable, high, epoch| seen.clone().ends("p", stable, high).with("leader_epoch", json!(epoch));
    then(4, 7, 1).finish(&[]).ends("p", 9, 9).has(&[]);
    then(3, 6, 1).finish(&[]).ends("p", 9, 9).has(&[WentBack]);
    then(4, 5, 2).finish(&[]).ends("p", 9, 9).has(&[WentBack]);
    then(8, 7, 1).finish(&[]).ends("p", 9, 9).has(&[WentBack]);
    // A deposed leader, and a response that was overtaken.
    then(3, 3, 0).finish(&[]).ends("p", 9, 9).has(&[]);
    then(3, 3, 1).with("asked_us", json!(0)).finish(&[]).ends("p", 9, 9).has(&[]);
}

#[test]
fn something_is_stuck() {
    new().peace().ends("p", 4, 6).ends("p", 6, 6).has(&[]);
    new().peace().ends("p", 4, 6).has(&[Stuck]);
    new().peace().ends("p", 6, 6).ends("p", 6, 7).has(&[Stuck]);
    new().peace().wait_ms(100).ends("p", 6, 6).has(&[Stuck]);
    new().ends("p", 6, 6).peace().has(&[Stuck]);

    let open = new().begin("a1").peace();
    open.clone().undecided(&["id"]).undecided(&[]).has(&[]);
    open.clone().undecided(&["id"]).has(&[Stuck]);
    open.clone().wait_ms(100).undecided(&[]).has(&[Stuck]);
    open.has(&[Stuck]);

    let follower = new().add("reader", json!({"op": "follow", "partition": "p"})).peace().ends("p", 6, 6);
    follower.clone().read("p", 0, 6, &[]).has(&[]);
    follower.clone().read("p", 0, 5, &[]).has(&[Stuck]);
    follower.wait_ms(100).read("p", 0, 6, &[]).has(&[Stuck]);

    pipeline(&[(0, 0)], 1).has(&[Stuck]);
}

#[test]
fn a_fatal_error_needs_a_cause() {
    let open = new().init("b").init("a").begin("a1");
    open.clone().fatal("a", "PRODUCER_FENCED").finish(&[]).has(&[FatalError]);
    open.clone().init("b").fatal("a", "PRODUCER_FENCED").finish(&[]).has(&[]);
    open.clone().fatal("a", "PRODUCER_FENCED").init("b").finish(&[]).has(&[FatalError]);
    let mut at_once = open.clone().init("b").fatal("a", "PRODUCER_FENCED").init("a");
    let now_us = at_once.0.last().unwrap().at_us;
    at_once.0.iter_mut().rev().take(3).for_each(|entry| entry.at_us = now_us);
    at_once.finish(&[]).has(&[]);
    open.clone().wait_ms(100).fatal("a", "PRODUCER_FENCED").finish(&[]).has(&[]);
    open.clone().commit("a1").wait_ms(100).fatal("a", "PRODUCER_FENCED").finish(&[]).has(&[FatalError]);
    // KAFKA-20785: a timeout is a cause for fencing, and for nothing else.
    open.wait_ms(100).fatal("a", "INVALID_TXN_STATE").finish(&[]).has(&[FatalError]);
    // A request without a response may arrive at any time.
    let lost = new().add("b", json!({"op": "init", "transactional_id": "id", "timeout_ms": 100}));
    lost.init("a").fatal("a", "PRODUCER_FENCED").finish(&[]).has(&[]);
}

#[test]
fn only_a_forced_abort_explains_a_refused_retry() {
    let open = new().init("a").begin("a1");
    let abort = |id| json!({"op": "force_abort", "partition": "p", "transactional_id": id, "from": 0});
    let refusal = json!({"op": "fatal", "request": "Produce", "code": "UNKNOWN_PRODUCER_ID"});
    open.clone().add("o", abort("id")).add("a", refusal.clone()).finish(&[("p", &[])]).has(&[]);
    open.clone().add("o", abort("other")).add("a", refusal.clone()).finish(&[("p", &[])]).has(&[FatalError]);
    open.clone().add("a", refusal).add("o", abort("id")).finish(&[("p", &[])]).has(&[FatalError]);
    open.add("o", abort("id")).fatal("a", "PRODUCER_FENCED").finish(&[("p", &[])]).has(&[FatalError]);
}

#[test]
fn a_zombie_commit() {
    transfer().init("b").commit("a1").finish(BOTH).has(&[ZombieCommit]);
    transfer().init("b").ask_commit("a1").finish(BOTH).has(&[ZombieCommit]);
    transfer().init("b").ask_commit("a1").finish(NEITHER).has(&[]);
    transfer().ask_commit("a1").init("b").end("a1", "confirmed").finish(BOTH).has(&[]);
}

#[test]
fn a_malformed_history() {
    new().send("p", "x").send("p", "x").peace().has(&[Malformed]);
    new().sent("p", "x", "confirmed", None).peace().has(&[Malformed]);
    new().ask_commit("a1").peace().has(&[Malformed]);
    new().begin("a1").end("a1", "confirmed").peace().has(&[Malformed]);
    new().peace().peace().has(&[Malformed]);
    let typo = r#"{"at_us":1,"client":"a","op":"send","partition":"p","value":"x","tx":"a1"}"#;
    assert!(parse(&format!("\n{typo}")).unwrap_err().starts_with("line 2: unknown field `tx`"));
}

#[test]
fn the_command_judges_several_files_as_one_history() {
    // A compiler wrapper in `sh` drops Cargo's variable for it, whose name has a hyphen.
    let test = std::env::current_exe().unwrap();
    let command =
        test.ancestors().map(|folder| folder.join("fencepost-history")).find(|file| file.is_file()).unwrap();
    let run = |name: &str, texts: &[String]| {
        let paths = (0..texts.len()).map(|at| format!("{}/{name}-{at}.jsonl", env!("CARGO_TARGET_TMPDIR")));
        // allow(disk): the command reads files.
        let paths = paths.zip(texts).map(|(path, text)| std::fs::write(&path, text).map(|()| path).unwrap());
        let output = Command::new(&command).args(paths).output().unwrap();
        (output.status.code().unwrap(), String::from_utf8(output.stdout).unwrap())
    };
    let files = |script: Script| [&script.0[5..], &script.0[..5]].map(to_json_lines);
    assert_eq!(
        run("good", &files(transfer().commit("a1").finish(BOTH))),
        (0, "15 entries, 0 anomalies\n".into())
    );
    let (code, said) = run("bad", &files(transfer().commit("a1").finish(HALF)));
    assert_eq!(code, 1);
    assert!(said.starts_with("lost write: in q, `y` is missing in the end\n"), "{said}");
    assert!(said.contains("a is told that a1 is committed"), "{said}");
    assert_eq!(run("garbage", &["{".to_owned()]).0, 2);
    assert_eq!(run("nothing", &[]).0, 2);
}

fn found_with(script: &Script, remedies: &Remedies) -> Vec<Kind> {
    judge_with_remedies(&script.0, 0, remedies).iter().map(|it| it.kind).collect()
}

#[test]
fn remedies_change_who_may_be_fenced() {
    let fenced_after = |ms| transfer().wait_ms(ms).fatal("a", "PRODUCER_FENCED").finish(NEITHER);
    let mut remedies = Remedies { disconnect_grace_ms: Some(30), ..Remedies::default() };
    for (client, absent_us, found) in
        [("a", 29_000, &[FatalError][..]), ("b", 50_000, &[FatalError]), ("a", 50_000, &[])]
    {
        remedies.absences = vec![(client.to_owned(), 0..absent_us)];
        assert_eq!(found_with(&fenced_after(50), &remedies), found);
    }
    remedies.never_expire = vec!["i".to_owned()];
    assert_eq!(found_with(&fenced_after(500), &remedies), [FatalError]);
}

#[test]
fn a_remedy_lets_an_offset_pass_markers_only() {
    let shown = |offset| {
        let input = new().write("in", "x", 0).write("in", "y", 3);
        let committed = input.init("a").begin("a1").offsets("a1", 1).commit("a1");
        committed.position(Some(offset)).finish(&[("in", &[(0, "x"), (3, "y")])])
    };
    let remedies = Remedies { skip_markers: vec!["g".to_owned()], ..Remedies::default() };
    shown(3).has(&[WrongGroupOffset]);
    for (offset, found) in [(0, &[WrongGroupOffset][..]), (1, &[]), (3, &[]), (4, &[WrongGroupOffset])] {
        assert_eq!(found_with(&shown(offset), &remedies), found, "{offset}");
    }
}
