//! Histories of share consumers. `x` is at offset 0 of `p`, and a lock lasts 100 ms.

use fencepost_history::{share, to_json_lines};
use serde_json::{Value, json};

use crate::script::Script;
use crate::{BOTH, NEITHER, transfer};

const LOST: &str = "is lost";
const AGAIN: &str = "delivered again";
const TWO_HOLDERS: &str = "two holders";
const UNCOMMITTED: &str = "not committed";

struct Lines(String);

impl Lines {
    fn after(producers: Script, isolation: &str) -> Self {
        let follow =
            json!({"op": "share_follow", "isolation": isolation, "lock_ms": 100, "delivery_limit": 3});
        Self(to_json_lines(&producers.0)).add(0, "test", follow)
    }

    fn add(self, ms: u64, client: &str, mut fields: Value) -> Self {
        (fields["at_us"], fields["client"]) = (json!(ms * 1_000), json!(client));
        if fields["op"] != "share_unlock" && fields["op"] != "share_truncation" {
            (fields["group"], fields["partition"]) = (json!("g"), json!("p"));
        }
        Self(format!("{}{fields}\n", self.0))
    }

    fn gets(self, ms: u64, client: &str) -> Self {
        self.gets_record(ms - 1, ms, client, json!([0, "x", 1]))
    }

    fn gets_record(self, asked_ms: u64, ms: u64, client: &str, record: Value) -> Self {
        self.add(
            ms,
            client,
            json!({"op": "share_acquired", "asked_us": asked_ms * 1_000, "records": [record]}),
        )
    }

    fn says(self, ms: u64, client: &str, kind: &str, outcome: &str) -> Self {
        self.add(ms, client, json!({"op": "share_ack", "type": kind, "offsets": [0]})).add(
            ms + 1,
            client,
            json!({"op": "share_acked", "offsets": [0], "outcome": outcome}),
        )
    }

    fn finishes(self, ms: u64, client: &str) -> Self {
        self.gets(ms, client).says(ms + 1, client, "accept", "confirmed")
    }

    fn unlock(self, ms: u64, holder: Option<&str>) -> Self {
        self.add(ms, "test", json!({"op": "share_unlock", "since_us": ms * 1_000, "holder": holder}))
    }

    fn reset(self, ms: u64, start_offset: i64) -> Self {
        self.add(
            ms,
            "test",
            json!({"op": "share_reset", "since_us": ms * 1_000, "start_offset": start_offset}),
        )
    }

    fn truncate(self, ms: u64, end_offset: i64) -> Self {
        self.add(ms, "test", json!({"op": "share_truncation", "partition": "p", "end_offset": end_offset}))
    }

    #[track_caller]
    fn has(self, expected: &[&str]) {
        let (history, shared) = share::parse(&self.0).unwrap();
        let found: Vec<_> = share::judge(&history, &shared).into_iter().map(|it| it.sentence).collect();
        assert_eq!(found.len(), expected.len(), "{found:#?}");
        assert!(found.iter().zip(expected).all(|(sentence, words)| sentence.contains(words)), "{found:#?}");
    }
}

fn committed() -> Lines {
    Lines::after(transfer().commit("a1").finish(BOTH), "read_committed")
}

fn held() -> Lines {
    committed().gets(20, "b")
}

#[test]
fn a_lost_record() {
    committed().has(&[LOST]);
    held().has(&[LOST]);
    held().says(21, "b", "release", "confirmed").has(&[LOST]);
    held().says(21, "b", "accept", "failed").has(&[LOST]);
    held().says(21, "b", "accept", "unknown").has(&[]);
    held().says(21, "b", "reject", "confirmed").has(&[]);
    committed().gets_record(19, 20, "b", json!([0, "x", 3])).has(&[]);
}

#[test]
fn a_redelivered_accept() {
    held().says(21, "b", "accept", "confirmed").unlock(30, None).gets(500, "c").has(&[AGAIN]);
    held().says(21, "b", "accept", "unknown").gets(500, "c").has(&[]);
    // The lock had expired, and the record was below the start offset.
    held().finishes(200, "c").says(300, "b", "accept", "confirmed").has(&[]);
}

#[test]
fn two_holders_at_once() {
    held().finishes(50, "c").has(&[TWO_HOLDERS]);
    held().finishes(150, "c").has(&[]);
    held().says(90, "b", "renew", "confirmed").finishes(150, "c").has(&[TWO_HOLDERS]);
    held().says(90, "b", "renew", "unknown").finishes(150, "c").has(&[]);
    held().says(30, "b", "release", "unknown").finishes(50, "c").has(&[]);
    held().unlock(30, None).finishes(50, "c").has(&[]);
    held().unlock(30, Some("b")).finishes(50, "c").has(&[]);
    held().unlock(30, Some("d")).unlock(10, None).finishes(50, "c").has(&[TWO_HOLDERS]);
    // A late response may be of an earlier delivery, if its lock had the time to expire.
    committed().finishes(200, "b").gets_record(20, 400, "c", json!([0, "x", 1])).has(&[]);
    committed().finishes(200, "b").gets_record(150, 400, "c", json!([0, "x", 1])).has(&[TWO_HOLDERS]);
}

#[test]
fn an_aborted_or_undecided_record() {
    let aborted = || transfer().end("a1", "failed").finish(NEITHER);
    Lines::after(aborted(), "read_committed").has(&[]);
    Lines::after(aborted(), "read_committed").finishes(20, "b").has(&[UNCOMMITTED]);
    Lines::after(aborted(), "read_uncommitted").finishes(20, "b").has(&[]);
    Lines::after(aborted(), "read_uncommitted").has(&[LOST]);
    let late = || Lines::after(transfer().wait_ms(50).commit("a1").finish(BOTH), "read_committed");
    late().finishes(20, "b").has(&[UNCOMMITTED]);
    late().finishes(70, "b").has(&[]);
    let timed_out = transfer().ask_commit("a1").finish(NEITHER);
    Lines::after(timed_out, "read_committed").finishes(20, "b").has(&[UNCOMMITTED]);
}

#[test]
fn a_wrong_record_or_a_wrong_line() {
    committed().finishes(20, "b").gets_record(19, 20, "b", json!([1, "z", 1])).has(&["not sent"]);
    committed().finishes(20, "b").gets_record(19, 20, "b", json!([1, "x", 1])).has(&["another offset"]);
    held().says(21, "c", "accept", "confirmed").has(&["not acquired", "not acknowledged"]);
}

#[test]
fn a_reset_owes_its_records_once_more() {
    let reset = |start_offset| committed().finishes(20, "b").reset(30, start_offset);
    reset(0).has(&[LOST]);
    reset(1).has(&[]);
    reset(0).finishes(40, "c").has(&[]);
    reset(0).finishes(40, "c").gets(500, "d").has(&[AGAIN]);
    // The leader had not noticed the reset when it lent the record to `c`.
    reset(0).gets(40, "c").finishes(50, "d").has(&[]);
    reset(1).finishes(40, "c").gets(500, "d").has(&["reset to a later offset"]);
}

#[test]
fn a_truncation_excuses_only_the_lost_offsets() {
    committed().truncate(30, 0).has(&[]);
    committed().truncate(30, 1).has(&[LOST]);
    committed().finishes(20, "b").truncate(30, 1).gets(500, "c").has(&[AGAIN]);
}
