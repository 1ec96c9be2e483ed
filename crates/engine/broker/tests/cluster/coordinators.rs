//! Coordinators in a cluster: the refusal, fail-over, and logs whose followers fall behind.

use std::rc::Rc;

use fencepost_config::{OFFSETS_TOPIC, TRANSACTION_STATE_TOPIC};
use fencepost_events::Kind;
use fencepost_kit::requests::{
    commit_offset, committed_offset, committed_values, init, produce, transaction_state,
};
use fencepost_kit::{Cluster, Producer, QUORUM, Verdict, garbled_batch, single_batch};
use fencepost_protocol::encode_request;
use fencepost_protocol::messages::*;
use fencepost_records::persisted::transaction_log_value::TransactionLogValue;
use fencepost_types::ErrorCode;
use fencepost_types::wire::Reader;

use crate::discovery::{find_coordinator, producer_id};

const NOT_AVAILABLE: i16 = ErrorCode::CoordinatorNotAvailable.code();

/// Broker 1 coordinates everything, and broker 2 is next in line. Broker 3 leads the topic `t`.
pub(crate) fn coordinated(settings: &[(&str, &str)]) -> Rc<Cluster> {
    let cluster = Cluster::with(3, settings);
    for topic in [OFFSETS_TOPIC, TRANSACTION_STATE_TOPIC] {
        cluster.create_topic(topic, &[&[1, 2, 3]], &[("min.insync.replicas", "2")]);
    }
    cluster.create_topic("t", &[&[3, 2]], &[]);
    cluster
}

/// Writes one record to `t` at its leader, and returns the code.
pub(crate) fn write(cluster: &Cluster, producer: &Producer, version: i16, value: &str) -> ErrorCode {
    let response =
        cluster.client(cluster.leader("t", 0)).call(version, &producer.produce_request("t", 0, &[value]));
    ErrorCode::from_code(response.responses[0].partition_responses[0].error_code).unwrap()
}

/// A producer whose transaction has its own id as a record in `t`.
pub(crate) fn begun(cluster: &Cluster, id: &str) -> Producer {
    let producer = Producer::start(cluster.client(cluster.leader(TRANSACTION_STATE_TOPIC, 0)), id);
    assert_eq!(write(cluster, &producer, 12, id), ErrorCode::None);
    producer
}

pub(crate) fn emitted(cluster: &Cluster, id: i32, kind: Kind) -> u64 {
    cluster.node(id).broker().event_counts().iter().filter(|it| it.kind == kind).map(|it| it.emitted).sum()
}

/// A broker with the setting off serves neither groups nor transactions, but loses nothing of theirs.
/// Keys: fencepost.cluster.coordinators
#[test]
fn coordinating_is_refused_unless_enabled() {
    let cluster = coordinated(&[]);
    cluster.stop(2);
    cluster.set(2, "fencepost.cluster.coordinators", "false");
    cluster.start(2);
    cluster.advance_ms(2_000);
    let (producer, refuser) = (begun(&cluster, "x"), cluster.client(2));
    producer.client.call(5, &producer.offset_request("g", "t", 7));
    cluster.move_leader(OFFSETS_TOPIC, 0, 2);
    let codes = [1, 2]
        .map(|id| cluster.client(id).call(8, &commit_offset("g", 1)).topics[0].partitions[0].error_code);
    assert_eq!(codes, [ErrorCode::NotCoordinator.code(), NOT_AVAILABLE]);
    assert_eq!(refuser.call(4, &ListGroupsRequest::default()).error_code, NOT_AVAILABLE);
    assert_eq!(find_coordinator(&refuser, 0, "g").0, NOT_AVAILABLE);
    assert_eq!(cluster.node(2).broker().group_shards().refused, 1);

    producer.end(5, true);
    cluster.run_until(|| transaction_state(&producer.client, "x") == "CompleteCommit");
    cluster.move_leader(OFFSETS_TOPIC, 0, 1);
    assert_eq!(committed_offset(&producer.client, "g", "t", true), (7, 0));
    assert_eq!(cluster.node(2).broker().group_shards().refused, 0);

    cluster.move_leader(TRANSACTION_STATE_TOPIC, 0, 2);
    assert_eq!((refuser.call(5, &init("x", 1_000)).error_code, producer_id(&refuser).0), (NOT_AVAILABLE, 0));
    assert_eq!(write(&cluster, &producer, 12, "unverified"), ErrorCode::NotEnoughReplicas);
    assert_eq!(emitted(&cluster, 2, Kind::CoordinatorRefused), 2);
}

/// The coordinator dies after its decision, before or after the marker was written. Its successor finishes.
#[test]
fn a_successor_finishes_the_commit() {
    for (verdict, end_version) in [(Verdict::Lose, 5), (Verdict::LoseResponse, 5), (Verdict::Lose, 4)] {
        let cluster = coordinated(&[]);
        let producer = begun(&cluster, "x");
        producer.client.call(5, &producer.offset_request("g", "t", 7));
        cluster.intercept::<WriteTxnMarkersRequest>(move |it| {
            if it.from == 1 { verdict.clone() } else { Verdict::Pass }
        });
        producer.end(end_version, true);
        cluster.kill(1);
        cluster.run_until(|| cluster.is_fenced(1));
        cluster.advance_ms(2_000);
        assert_eq!(transaction_state(&cluster.client(2), "x"), "CompleteCommit");
        assert_eq!(committed_values(&cluster.client(3), "t", 0), ["x"]);
        assert_eq!(committed_offset(&cluster.client(2), "g", "t", true), (7, 0));
        // Below version 2, the first marker on a connection is doubtful.
        let expected: &[_] = if end_version == 5 { &[(1, 0), (2, 1)] } else { &[(1, 0), (2, 1), (2, 1)] };
        let sent = cluster.seen::<WriteTxnMarkersRequest>().into_iter();
        assert_eq!(
            sent.map(|it| (it.from, it.request.markers[0].coordinator_epoch)).collect::<Vec<_>>(),
            expected
        );
        cluster.check();
    }
}

/// A coordinator that is cut off aborts a transaction in its own log only. It neither sends markers nor fences the producer.
#[test]
fn a_deposed_coordinator_tells_nobody_its_decisions() {
    let cluster = coordinated(&[]);
    let producer = begun(&cluster, "x");
    cluster.isolate(1);
    let takeover = cluster.client(1).send(5, &init("x", 60_000));
    let end = producer.send_end(5, true);
    cluster.run_until(|| takeover.is_done() && end.is_done());
    assert_eq!((takeover.response().error_code, end.response().error_code), (NOT_AVAILABLE, NOT_AVAILABLE));
    assert!(cluster.seen::<WriteTxnMarkersRequest>().is_empty());
    assert_eq!(cluster.client(2).call(5, &producer.end_request(true)).error_code, 0);
    cluster.heal();
    cluster.run_until(|| cluster.isr(TRANSACTION_STATE_TOPIC, 0).len() == 3);
    cluster.assert_replicas_equal(TRANSACTION_STATE_TOPIC, 0);
    assert_eq!(committed_values(&cluster.client(3), "t", 0), ["x"]);
}

/// Writes time out while followers are silent, and fail at once below the minimum ISR. A decision that has timed out still
/// gets its markers.
/// Keys: offsets.commit.timeout.ms
#[test]
fn writes_need_the_followers() {
    let cluster =
        coordinated(&[("offsets.commit.timeout.ms", "700"), ("fencepost.cluster.handover", "false")]);
    let producer = begun(&cluster, "x");
    [2, 3].into_iter().for_each(|id| cluster.cut(1, id));
    let commit = || {
        let call = cluster.client(1).send(8, &commit_offset("g", 1));
        (cluster.run_until(|| call.is_done()), call.response().topics[0].partitions[0].error_code)
    };
    assert_eq!(commit(), (700, NOT_AVAILABLE));
    assert_eq!(producer.client.call(5, &producer.end_request(true)).error_code, NOT_AVAILABLE);
    cluster.advance_ms(20_000);
    assert_eq!((cluster.isr(OFFSETS_TOPIC, 0), commit()), (vec![1], (0, NOT_AVAILABLE)));
    cluster.heal();
    cluster.run_until(|| cluster.node(3).standing("t", 0).open_transactions == 0);
    producer.end(5, true);
    assert_eq!(committed_values(&cluster.client(3), "t", 0), ["x"]);
}

/// Every value, also one with Fencepost's own tag, is read to its end by the codec that is generated from Kafka's schema.
/// Covers: cluster/F10
#[test]
fn the_transaction_log_has_kafkas_schema() {
    let cluster = coordinated(&[]);
    let producer = begun(&cluster, "x");
    producer.end(5, true);
    let (producer_id, producer_epoch) = producer.id.get();
    producer.client.call(5, &InitProducerIdRequest { producer_id, producer_epoch, ..init("x", 60_000) });
    let mut states = Vec::new();
    for batch in cluster.batches(2, TRANSACTION_STATE_TOPIC, 0) {
        for record in batch.records().unwrap() {
            let mut reader = Reader::new(record.unwrap().value.unwrap());
            assert_eq!(reader.i16(), Ok(1));
            let value = TransactionLogValue::decode(&mut reader, 1).unwrap();
            assert_eq!((value.producer_id, reader.remaining()), (producer_id, 0));
            states.push(value.transaction_status);
        }
    }
    assert_eq!(states, [0, 1, 2, 4, 0]);
}

/// A successor skips a value of an unknown version. After one that it cannot parse it serves nothing, but still replicates.
/// Covers: cluster/F10
#[test]
fn an_unreadable_record_is_not_forgotten() {
    let cluster = coordinated(&[]);
    for (value, successor, code) in [(b"\0\x09", 2, 0), (b"\0\x01", 3, NOT_AVAILABLE)] {
        let records = single_batch(cluster.wall(), Some(b"\0\0\0\x01x"), value);
        let request = produce(None, -1, vec![(TRANSACTION_STATE_TOPIC, 0, records)]);
        let frame = encode_request(1, Some("__admin_client"), 9, &request).into_bytes();
        let outcome = cluster.client(successor - 1).send_frame(frame);
        cluster.run_until(|| outcome.get().is_some());
        cluster.move_leader(TRANSACTION_STATE_TOPIC, 0, successor);
        assert_eq!(cluster.client(successor).call(5, &init("x", 60_000)).error_code, code);
    }
    cluster.advance_ms(60_000);
    assert_eq!(cluster.isr(TRANSACTION_STATE_TOPIC, 0), [1, 2, 3]);
}

/// A batch with the right checksum is the same on every replica, so a successor that cannot parse it copies nothing again.
/// Only a follower takes in such a batch, or a message of format 0.
#[test]
fn an_intact_batch_that_cannot_be_parsed_is_no_damage() {
    // Offset, length, checksum, format and attributes, no key, an empty value.
    let old_message =
        [&[0; 8][..], b"\0\0\0\x0e", b"\x79\x57\x48\xe0", &[0; 2], &[0xff; 4], &[0; 4]].concat();
    let mut garbled = garbled_batch().to_vec();
    // The leader epoch.
    garbled[12..16].fill(0);
    for foreign in [garbled, old_message] {
        let cluster = coordinated(&[]);
        cluster.rewrite::<FetchRequest>(move |seen, response| {
            let parts = response.responses.iter_mut().flat_map(|topic| &mut topic.partitions);
            for records in parts.filter_map(|part| part.records.as_mut()) {
                if seen.to == 1 && !records.is_empty() {
                    *records = bytes::Bytes::from(foreign.clone()).into();
                }
            }
        });
        assert_eq!(cluster.client(1).call(5, &init("x", 60_000)).error_code, 0);
        cluster.heal();
        cluster.move_leader(TRANSACTION_STATE_TOPIC, 0, 2);
        cluster.advance_ms(5_000);
        assert_eq!(cluster.client(2).call(5, &init("x", 60_000)).error_code, NOT_AVAILABLE);
        let broker = cluster.node(2).broker();
        assert_eq!((broker.damaged_partitions(), broker.recopies()), (0, 0));
        assert_eq!(cluster.leader(TRANSACTION_STATE_TOPIC, 0), 2);
    }
}

/// A broker that has not learned of its successor does not know the successor's transactions. They do not hang.
#[test]
fn a_stale_coordinator_is_no_witness() {
    let cluster = coordinated(&[
        ("fencepost.hanging.transactions", "heal"),
        ("transaction.partition.verification.enable", "false"),
    ]);
    cluster.move_leader(TRANSACTION_STATE_TOPIC, 0, 3);
    cluster.advance_ms(2_000);
    cluster.hold(QUORUM, 3);
    cluster.move_leader(TRANSACTION_STATE_TOPIC, 0, 1);
    assert_eq!(cluster.reassign(TRANSACTION_STATE_TOPIC, 0, &[1, 2]), 0);
    let producer = Producer::start(cluster.client(1), "x");
    producer.add_partition("t", 0);
    assert_eq!(write(&cluster, &producer, 9, "a"), ErrorCode::None);
    cluster.advance_ms(1_000);
    assert_eq!(cluster.node(3).broker().transaction_shards().serving, 1);
    cluster.heal();
    cluster.advance_ms(35_000);
    assert_eq!(
        (cluster.node(3).broker().hanging_counts().detected, emitted(&cluster, 3, Kind::LsoPinnedLong)),
        (0, 1)
    );
    producer.end(3, true);
    assert_eq!(committed_values(&cluster.client(3), "t", 0), ["a"]);
}

/// A coordinator reports a lag only from a replica of its own that is in sync.
#[test]
fn a_lag_needs_an_in_sync_replica() {
    let cluster = coordinated(&[]);
    let lag = || {
        let row =
            cluster.node(1).broker().lag(Some("g"), Default::default()).groups.remove(0).partitions.remove(0);
        row.standing.clone().map(|_| row.lag())
    };
    assert_eq!(cluster.produce("t", 0, -1, &["a", "b"]), 0);
    cluster.client(1).call(8, &commit_offset("g", 1));
    assert_eq!(lag(), Err(ErrorCode::NotLeaderOrFollower));
    cluster.cut(1, 3);
    assert_eq!(cluster.reassign("t", 0, &[3, 2, 1]), 0);
    cluster.advance_ms(100);
    assert_eq!(lag(), Err(ErrorCode::NotLeaderOrFollower));
    cluster.heal();
    cluster.run_until(|| lag() == Ok(Some(1)));
}
