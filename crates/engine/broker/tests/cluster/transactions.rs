//! AddPartitionsToTxn and WriteTxnMarkers between brokers.

use fencepost_cluster::peers::PeerError;
use fencepost_config::TRANSACTION_STATE_TOPIC;
use fencepost_events::Kind;
use fencepost_kit::requests::{committed_values, marker, transaction_state, write_markers};
use fencepost_kit::{Cluster, Producer, Verdict, decode_response};
use fencepost_protocol::encode_request;
use fencepost_protocol::messages::*;
use fencepost_types::ErrorCode;

use crate::coordinators::{begun, coordinated, emitted, write};

fn codes(response: &WriteTxnMarkersResponse) -> Vec<ErrorCode> {
    let rows = response.markers.iter().flat_map(|it| &it.topics).flat_map(|it| &it.partitions);
    rows.map(|row| ErrorCode::from_code(row.error_code).unwrap()).collect()
}

/// The leader verifies for old clients and adds for new ones. Each gets the codes of its version.
#[test]
fn the_leader_asks_a_remote_coordinator() {
    let cluster = coordinated(&[]);
    let old = Producer::start(cluster.client(1), "old");
    let twin = || Producer::holding(cluster.client(1), "old", old.id.get());
    assert_eq!(write(&cluster, &twin(), 10, "early"), ErrorCode::InvalidTxnState);
    assert_eq!(write(&cluster, &twin(), 11, "early"), ErrorCode::TransactionAbortable);
    old.add_partition("t", 0);
    assert_eq!(["a", "b"].map(|value| write(&cluster, &old, 11, value)), [ErrorCode::None; 2]);
    old.end(4, true);
    begun(&cluster, "new").end(5, true);
    assert_eq!(committed_values(&cluster.client(3), "t", 0), ["a", "b", "new"]);
    let asked = cluster.seen::<AddPartitionsToTxnRequest>().into_iter();
    assert_eq!(
        asked.map(|it| it.request.transactions[0].verify_only).collect::<Vec<_>>(),
        [true, true, true, false]
    );
    // The first marker is doubtful, so it is sent twice.
    let sent = cluster.seen::<WriteTxnMarkersRequest>().into_iter();
    assert_eq!(sent.map(|it| it.request.markers[0].transaction_version).collect::<Vec<_>>(), [0, 0, 2]);
    assert_eq!(emitted(&cluster, 3, Kind::AdminAbort), 0);
    Producer::start(cluster.client(1), "old");
    assert_eq!(write(&cluster, &old, 11, "fenced"), ErrorCode::InvalidProducerEpoch);
}

/// Nothing but the coordinator's word for the partition lets a batch in.
/// Covers: cluster/F9
#[test]
fn nothing_is_appended_unverified() {
    let cluster = coordinated(&[]);
    let denied = AddPartitionsToTxnResponse {
        error_code: ErrorCode::ClusterAuthorizationFailed.code(),
        ..Default::default()
    };
    for (verdict, code) in [
        (Verdict::Fail(PeerError::UnsupportedVersion), ErrorCode::NotEnoughReplicas),
        (Verdict::Lose, ErrorCode::NotEnoughReplicas),
        (Verdict::Respond(AddPartitionsToTxnResponse::default()), ErrorCode::NotEnoughReplicas),
        (Verdict::Respond(denied), ErrorCode::InvalidTxnState),
    ] {
        cluster.intercept::<AddPartitionsToTxnRequest>(move |_| verdict.clone());
        assert_eq!(write(&cluster, &Producer::start(cluster.client(1), "x"), 12, "a"), code);
        cluster.heal();
    }
    assert_eq!(cluster.node(3).standing("t", 0).log_end_offset.0, 0);
}

/// A verification is void if the transaction, or the leader's tenure, has ended before its response arrives.
#[test]
fn a_late_verification_is_void() {
    for code in [ErrorCode::InvalidTxnState, ErrorCode::NotLeaderOrFollower] {
        let cluster = coordinated(&[]);
        let producer = Producer::start(cluster.client(1), "x");
        producer.add_partition("t", 0);
        cluster.intercept::<AddPartitionsToTxnRequest>(|_| Verdict::HoldResponse);
        let call = cluster.client(3).send(9, &producer.produce_request("t", 0, &["late"]));
        cluster.settle();
        if code == ErrorCode::InvalidTxnState {
            producer.end(3, false);
            cluster.run_until(|| transaction_state(&producer.client, "x") == "CompleteAbort");
        } else {
            [2, 3].into_iter().for_each(|id| cluster.move_leader("t", 0, id));
        }
        cluster.heal();
        cluster.run_until(|| call.is_done());
        assert_eq!(call.response().responses[0].partition_responses[0].error_code, code.code());
    }
}

/// What waits for a coordinator shares the next request, with one entry for each transactional id.
#[test]
fn verifications_share_requests() {
    let cluster = coordinated(&[]);
    cluster.create_topic("u", &[&[3]], &[]);
    let [a, b, c] = ["a", "b", "c"].map(|id| Producer::start(cluster.client(1), id));
    let calls = [(&a, "t"), (&b, "t"), (&b, "u"), (&c, "t")]
        .map(|(producer, topic)| cluster.client(3).send(12, &producer.produce_request(topic, 0, &["v"])));
    cluster.run_until(|| calls.iter().all(|call| call.is_done()));
    assert_eq!(calls.map(|call| call.response().responses[0].partition_responses[0].error_code), [0; 4]);
    let requests = cluster.seen::<AddPartitionsToTxnRequest>().into_iter().map(|it| it.request.transactions);
    let ids: Vec<String> =
        requests.map(|it| it.into_iter().map(|it| it.transactional_id).collect()).collect();
    assert_eq!(ids, ["a", "bc", "b"]);
}

/// While the previous transaction completes, the coordinator parks the first add for 20 ms, and the leader repeats it.
/// Keys: add.partitions.to.txn.retry.backoff.ms, add.partitions.to.txn.retry.backoff.max.ms
#[test]
fn an_add_is_repeated_while_the_transaction_completes() {
    let cluster = coordinated(&[
        ("add.partitions.to.txn.retry.backoff.ms", "80"),
        ("add.partitions.to.txn.retry.backoff.max.ms", "300"),
        ("fencepost.commit.visibility.timeout.ms", "0"),
    ]);
    let producer = begun(&cluster, "x");
    cluster.intercept::<WriteTxnMarkersRequest>(|_| Verdict::HoldResponse);
    producer.end(5, true);
    cluster.clear_seen();
    let begun_ms = cluster.elapsed_ms();
    assert_eq!(write(&cluster, &producer, 12, "next"), ErrorCode::ConcurrentTransactions);
    let times: Vec<_> =
        cluster.seen::<AddPartitionsToTxnRequest>().iter().map(|it| it.at_ms - begun_ms).collect();
    assert_eq!(times, [0, 100, 180, 260, 340]);
}

/// Each partition gets a code that a Java coordinator handles, within the request timeout.
/// Covers: cluster/F8
#[test]
fn markers_get_only_the_codes_that_java_handles() {
    use ErrorCode::*;
    let cluster = Cluster::with(3, &[("request.timeout.ms", "200")]);
    cluster.create_topic(
        "t",
        &[&[1, 2], &[2, 3], &[2, 1], &[1, 2], &[1, 3]],
        &[("min.insync.replicas", "2")],
    );
    assert_eq!(cluster.reassign("t", 0, &[1]), 0);
    cluster.stop(3);
    cluster.cut(1, 2);
    let request = write_markers(vec![
        marker((7, 1), true, 2, &[("t", 0), ("t", 1), ("t", 2)]),
        marker((7, 1), true, 2, &[("t", 3), ("t", 4)]),
        marker((8, -1), true, 2, &[("t", 0)]),
    ]);
    let call = cluster.client(1).send(2, &request);
    assert_eq!((cluster.run_until(|| call.is_done()), call.response().markers.len()), (200, 2));
    let expected = [
        None,
        UnknownTopicOrPartition,
        NotLeaderOrFollower,
        RequestTimedOut,
        NotEnoughReplicas,
        KafkaStorageError,
    ];
    assert_eq!(codes(&call.response()), expected);
}

/// A coordinator without the right is told to retry. An admin tool is told the reason.
/// Covers: cluster/F8
#[test]
fn a_denied_coordinator_can_retry() {
    let cluster = Cluster::with(1, &crate::forwarding::AUTHORIZER);
    cluster.create_topic("t", &[&[1]], &[]);
    let (client, request) =
        (cluster.client(1).certified_as("ann"), write_markers(vec![marker((7, 1), true, 2, &[("t", 0)])]));
    assert_eq!(codes(&client.call(2, &request)), [ErrorCode::ClusterAuthorizationFailed]);
    let outcome =
        client.send_frame(encode_request(9, Some("broker-2-txn-marker-sender"), 2, &request).into_bytes());
    assert_eq!(
        codes(&decode_response::<WriteTxnMarkersRequest>(2, 9, outcome.frame())),
        [ErrorCode::KafkaStorageError]
    );
    assert_eq!((client.is_read(), cluster.node(1).standing("t", 0).log_end_offset.0), (false, 0));
}

/// A marker is owed until a leader has confirmed it. It follows the leadership as soon as the silent leader is fenced.
#[test]
fn a_marker_follows_its_leader() {
    for verdict in
        [Verdict::Lose, Verdict::Fail(PeerError::UnsupportedVersion), Verdict::Respond(Default::default())]
    {
        let cluster = coordinated(&[]);
        let producer = begun(&cluster, "x");
        cluster.intercept::<WriteTxnMarkersRequest>(
            move |it| if it.to == 3 { verdict.clone() } else { Verdict::Pass },
        );
        producer.end(5, true);
        assert_eq!(transaction_state(&producer.client, "x"), "PrepareCommit");
        cluster.pause(3);
        cluster.run_until(|| cluster.is_fenced(3));
        cluster.advance_ms(1_100);
        assert_eq!(committed_values(&cluster.client(2), "t", 0), ["x"]);
    }
}

/// A coordinator that has resigned sends neither the markers that were waiting nor those that it would have retried.
/// Covers: cluster/F12
#[test]
fn no_marker_is_sent_after_the_unload() {
    let cluster = coordinated(&[]);
    let producers = ["in flight", "waiting"].map(|id| begun(&cluster, id));
    // With a second connection, no marker would have to wait.
    crate::distance::refuse_probes(&cluster);
    cluster
        .intercept::<WriteTxnMarkersRequest>(|it| if it.from == 1 { Verdict::Hold } else { Verdict::Pass });
    producers.iter().for_each(|producer| producer.end(5, true));
    cluster.move_leader(TRANSACTION_STATE_TOPIC, 0, 2);
    cluster.advance_ms(2_000);
    assert_eq!(committed_values(&cluster.client(3), "t", 0), ["in flight", "waiting"]);
    cluster.heal();
    cluster.advance_ms(2_000);
    let old = cluster.seen::<WriteTxnMarkersRequest>().into_iter().filter(|it| it.from == 1);
    let results: Vec<_> = old.flat_map(|it| codes(&it.response.unwrap())).collect();
    assert_eq!(results, [ErrorCode::TransactionCoordinatorFenced]);
}
