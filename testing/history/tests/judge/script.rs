//! Builds histories, one millisecond an entry.

use fencepost_history::{Entry, Kind, judge};
use serde_json::{Value, json};

#[derive(Clone, Default)]
pub struct Script(pub Vec<Entry>);

impl Script {
    pub fn add(mut self, client: &str, mut fields: Value) -> Self {
        (fields["at_us"], fields["client"]) = (json!(self.now_us() + 1_000), json!(client));
        self.0.push(serde_json::from_value(fields).unwrap());
        self
    }

    /// Adds a field to the newest send, or to the newest entry that has it.
    pub fn with(mut self, field: &str, value: Value) -> Self {
        let mut all = self.0.iter_mut().rev().map(|entry| (json!(entry), entry));
        let (mut fields, entry) = all.find(|(it, _)| it["op"] == "send" || it.get(field).is_some()).unwrap();
        fields[field] = value;
        *entry = serde_json::from_value(fields).unwrap();
        self
    }

    pub fn wait_ms(mut self, ms: u64) -> Self {
        self = self.add("clock", json!({"op": "undecided", "asked_us": 0, "transactional_ids": []}));
        self.0.last_mut().unwrap().at_us += ms * 1_000;
        self
    }

    pub fn init(self, client: &str) -> Self {
        self.add(client, json!({"op": "init", "transactional_id": "id", "timeout_ms": 100}))
            .add(client, json!({"op": "initialized"}))
    }

    /// A transaction's name begins with the one letter of its client.
    pub fn begin(self, txn: &str) -> Self {
        self.add(&txn[..1], json!({"op": "begin", "txn": txn}))
    }

    /// A send of client `a` without an outcome.
    pub fn send(self, partition: &str, value: &str) -> Self {
        self.add("a", json!({"op": "send", "partition": partition, "value": value}))
    }

    pub fn sent(self, partition: &str, value: &str, outcome: &str, offset: Option<i64>) -> Self {
        self.add("a", json!({"op": "sent", "partition": partition, "value": value, "outcome": outcome, "offset": offset}))
    }

    /// A confirmed send.
    pub fn write(self, partition: &str, value: &str, offset: i64) -> Self {
        self.send(partition, value).sent(partition, value, "confirmed", Some(offset))
    }

    pub fn write_in(self, txn: &str, partition: &str, value: &str, offset: i64) -> Self {
        self.write(partition, value, offset).with("txn", json!(txn))
    }

    /// The offset of group `g` for the partition `in`.
    pub fn offsets(self, txn: &str, offset: i64) -> Self {
        self.add(
            &txn[..1],
            json!({"op": "offsets", "txn": txn, "group": "g", "partition": "in", "offset": offset}),
        )
    }

    pub fn ask_commit(self, txn: &str) -> Self {
        self.add(&txn[..1], json!({"op": "commit", "txn": txn}))
    }

    pub fn end(self, txn: &str, outcome: &str) -> Self {
        self.add(&txn[..1], json!({"op": "end", "txn": txn, "outcome": outcome}))
    }

    pub fn commit(self, txn: &str) -> Self {
        self.ask_commit(txn).end(txn, "confirmed")
    }

    pub fn fatal(self, client: &str, code: &str) -> Self {
        self.add(client, json!({"op": "fatal", "request": "EndTxn", "code": code}))
    }

    pub fn read(self, partition: &str, from: i64, next: i64, records: &[(i64, &str)]) -> Self {
        self.ask(json!({
            "op": "read", "partition": partition, "isolation": "read_committed", "from": from, "next": next, "records": records
        }))
    }

    pub fn ends(self, partition: &str, stable: i64, high: i64) -> Self {
        self.ask(json!({"op": "ends", "partition": partition, "last_stable_offset": stable, "high_watermark": high}))
    }

    pub fn position(self, offset: Option<i64>) -> Self {
        self.ask(json!({"op": "position", "group": "g", "partition": "in", "offset": offset}))
    }

    pub fn undecided(self, ids: &[&str]) -> Self {
        self.ask(json!({"op": "undecided", "transactional_ids": ids}))
    }

    pub fn peace(self) -> Self {
        self.add("test", json!({"op": "peace", "within_ms": 100}))
    }

    /// A proper end, in which the partitions have these records and end at offset 9.
    pub fn finish(mut self, logs: &[(&str, &[(i64, &str)])]) -> Self {
        self = self.peace().undecided(&[]);
        logs.iter().fold(self, |script, (name, records)| script.ends(name, 9, 9).read(name, 0, 9, records))
    }

    #[track_caller]
    pub fn has(&self, expected: &[Kind]) {
        let found = judge(&self.0);
        let told: String = found.iter().map(|anomaly| format!("{anomaly}\n")).collect();
        let mut kinds: Vec<Kind> = found.iter().map(|anomaly| anomaly.kind).collect();
        kinds.dedup();
        assert_eq!(kinds, expected, "\n{told}");
    }

    fn ask(self, mut fields: Value) -> Self {
        fields["asked_us"] = json!(self.now_us() + 500);
        self.add("reader", fields)
    }

    fn now_us(&self) -> u64 {
        self.0.last().map_or(0, |entry| entry.at_us)
    }
}
