//! The adapter process for the rdkafka crate: `matrix-rdkafka BOOTSTRAP`. The driver's remote.py describes the protocol.

mod admin;
mod client;

use std::collections::BTreeMap;

use anyhow::{Context, Result, bail};
use rdkafka::consumer::Consumer;
use rdkafka::error::KafkaError;
use rdkafka::error::RDKafkaErrorCode::{Fenced, InvalidProducerEpoch, ProducerFenced};
use rdkafka::producer::Producer;
use rdkafka::{Offset, TopicPartitionList};
use serde::Deserialize;
use serde_json::{Value, json};

use client::{CALL, Client, Item, Member, Sender};

const CODECS: [&str; 5] = ["none", "gzip", "snappy", "lz4", "zstd"];

/// The arguments of every call.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Request {
    call: String,
    id: u32,
    topic: String,
    partitions: i32,
    group: String,
    protocol: String,
    codec: String,
    idempotent: bool,
    txn: String,
    committed: bool,
    commits: bool,
    records: Vec<Item>,
}

/// The objects that the driver has created. An etl is a producer and a member with the same id.
#[derive(Default)]
struct Objects {
    producers: BTreeMap<u32, Sender>,
    members: BTreeMap<u32, Member>,
}

fn main() -> Result<()> {
    let client = Client::new(&std::env::args().nth(1).context("arguments: BOOTSTRAP")?)?;
    let version = format!("0.40.0 (librdkafka {})", rdkafka::util::get_rdkafka_version().1);
    println!("{}", json!({ "name": "rdkafka (Rust)", "version": version, "codecs": CODECS }));
    let mut objects = Objects::default();
    for line in std::io::stdin().lines() {
        let response = match call(&client, &mut objects, &serde_json::from_str(&line?)?) {
            Ok(value) => json!({ "value": value }),
            Err(error) => {
                let code = error.downcast_ref().and_then(KafkaError::rdkafka_error_code);
                let fenced = matches!(code, Some(Fenced | ProducerFenced | InvalidProducerEpoch));
                json!({ "error": format!("{error:#}"), "fenced": fenced })
            }
        };
        println!("{response}");
    }
    Ok(())
}

fn call(client: &Client, Objects { producers, members }: &mut Objects, r: &Request) -> Result<Value> {
    match r.call.as_str() {
        "read" => {
            let read = client.read(&r.topic, r.partitions, r.committed)?;
            return Ok(read.values().map(|items| json!(items)).collect());
        }
        "committed" => return Ok(json!(client.committed(&r.group, &r.topic, r.partitions)?)),
        "admin" => return Ok(json!(admin::run(client, &r.topic)?)),
        "poll" => return Ok(json!(members[&r.id].poll()?)),
        "assigned" => return Ok(json!(members[&r.id].assigned()?)),
        "step" => return Ok(json!(step(&members[&r.id], &producers[&r.id], &r.topic, r.commits)?)),
        "topic" => client.create(r.partitions, &[&r.topic])?,
        "producer" if r.txn.is_empty() => {
            let settings =
                [("compression.type", r.codec.as_str()), ("enable.idempotence", &r.idempotent.to_string())];
            producers.insert(r.id, client.producer(&settings)?);
        }
        "producer" => drop(producers.insert(r.id, client.transactional(&r.txn)?)),
        "member" => drop(members.insert(r.id, client.member(&r.group, &r.topic, &r.protocol)?)),
        "etl" => {
            members.insert(r.id, client.member(&r.group, &r.topic, "classic")?);
            producers.insert(r.id, client.transactional(&r.txn)?);
        }
        "send" => producers[&r.id].send(&r.topic, &r.records)?,
        "begin" => producers[&r.id].inner.begin_transaction()?,
        "commit" => producers[&r.id].inner.commit_transaction(CALL)?,
        "abort" => producers[&r.id].inner.abort_transaction(CALL)?,
        "commitOffsets" => members[&r.id].commit()?,
        "close" => drop((producers.remove(&r.id), members.remove(&r.id))),
        other => bail!("no call named {other}"),
    }
    Ok(Value::Null)
}

/// Copies the records of one poll in a transaction that includes their offsets, and returns their number.
fn step(member: &Member, producer: &Sender, target: &str, commits: bool) -> Result<usize> {
    let items = member.poll()?;
    if items.is_empty() {
        return Ok(0);
    }
    producer.inner.begin_transaction()?;
    producer.send(target, &items)?;
    let mut offsets = TopicPartitionList::new();
    for position in member.inner.position()?.elements().iter().filter(|e| e.offset() != Offset::Invalid) {
        offsets.add_partition_offset(position.topic(), position.partition(), position.offset())?;
    }
    let metadata = member.inner.group_metadata().context("no group metadata")?;
    producer.inner.send_offsets_to_transaction(&offsets, &metadata, CALL)?;
    match commits {
        true => producer.inner.commit_transaction(CALL)?,
        false => producer.inner.abort_transaction(CALL)?,
    }
    Ok(items.len())
}
