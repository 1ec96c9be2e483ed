//! Below transaction version 2, a marker that its coordinator has given up on arrives during the producer's next transaction.

use std::rc::Rc;

use fencepost_kit::requests::{self, marker, transaction_state, write_markers};
use fencepost_kit::{Client, Cluster, Producer, Verdict, decode_response};
use fencepost_protocol::encode_request;
use fencepost_protocol::messages::{ApiVersionsRequest, FetchRequest, WriteTxnMarkersRequest};
use fencepost_types::ErrorCode;

use crate::coordinators::{begun, coordinated, write};

const HELD_OFFSET: i64 = 2;
const NEXT_OFFSET: i64 = 4;

fn begin(cluster: &Cluster, producer: &Producer, value: &str) {
    producer.add_partition("t", 0);
    assert_eq!(write(cluster, producer, 11, value), ErrorCode::None);
}

fn end(cluster: &Cluster, producer: &Producer, commits: bool) {
    producer.end(4, commits);
    cluster.run_until(|| transaction_state(&producer.client, "old").starts_with("Complete"));
}

/// Broker 1 coordinates and broker 3 leads. The network holds the next request with markers until it heals.
fn holding_one_request() -> (Rc<Cluster>, Producer) {
    let cluster = coordinated(&[("request.timeout.ms", "2000")]);
    let producer = Producer::start_with(cluster.client(1), "old", 600_000);
    begin(&cluster, &producer, "first");
    end(&cluster, &producer, true);
    cluster.advance_ms(100);
    let mut verdict = Verdict::Hold;
    cluster.intercept::<WriteTxnMarkersRequest>(move |_| std::mem::replace(&mut verdict, Verdict::Pass));
    (cluster, producer)
}

/// Lets the held marker arrive during a transaction, which then ends the other way.
fn outlasts_the_late_marker(cluster: &Cluster, producer: &Producer, commits: bool) {
    begin(cluster, producer, "next");
    cluster.heal();
    cluster.advance_ms(100);
    end(cluster, producer, commits);
    let fetch = FetchRequest { isolation_level: 1, ..requests::fetch("t", 0, 0, 0) };
    let response = cluster.client(3).call(12, &fetch);
    let aborted = response.responses[0].partitions[0].aborted_transactions.iter().flatten();
    assert_eq!(
        Vec::from_iter(aborted.map(|it| it.first_offset)),
        [if commits { HELD_OFFSET } else { NEXT_OFFSET }]
    );
}

#[test]
fn a_marker_that_was_repeated_on_another_connection_spares_the_next_transaction() {
    for is_commit in [false, true] {
        let (cluster, producer) = holding_one_request();
        begin(&cluster, &producer, "held");
        end(&cluster, &producer, is_commit);
        outlasts_the_late_marker(&cluster, &producer, !is_commit);
    }
}

/// Broker 3 has the marker only as a follower, and gets no other request from the coordinator.
#[test]
fn a_marker_that_was_repeated_to_another_leader_spares_the_next_transaction() {
    for is_commit in [false, true] {
        let (cluster, producer) = holding_one_request();
        begin(&cluster, &producer, "held");
        let ending = producer.send_end(4, is_commit);
        cluster.advance_ms(100);
        cluster.move_leader("t", 0, 2);
        cluster.run_until(|| transaction_state(&producer.client, "old").starts_with("Complete"));
        producer.ended(&ending.response());
        cluster.move_leader("t", 0, 3);
        cluster.advance_ms(100);
        outlasts_the_late_marker(&cluster, &producer, !is_commit);
    }
}

/// Version 2 needs no second request, because its epoch tells a late marker.
#[test]
fn only_the_first_old_marker_for_a_new_leader_is_sent_twice() {
    for (version, expected) in [(4, 4), (5, 3)] {
        let cluster = coordinated(&[]);
        cluster.move_leader("t", 0, 2);
        cluster.advance_ms(100);
        let old = Producer::start(cluster.client(1), "old");
        for id in ["a", "b", "c"] {
            if version == 4 {
                begin(&cluster, &old, id);
                end(&cluster, &old, true);
            } else {
                begun(&cluster, id).end(5, true);
            }
            cluster.advance_ms(100);
        }
        assert_eq!(cluster.seen::<WriteTxnMarkersRequest>().len(), expected);
    }
}

/// Sends an abort of version 1 as broker 2's coordinator would, a moment after whatever came before.
fn abort(cluster: &Cluster, connection: &Client, producer_id: i64) -> ErrorCode {
    cluster.advance_ms(1);
    let request = write_markers(vec![marker((producer_id, 0), false, 0, &[("t", 0)])]);
    let outcome = connection
        .send_frame(encode_request(9, Some("broker-2-txn-marker-sender"), 2, &request).into_bytes());
    let response = decode_response::<WriteTxnMarkersRequest>(2, 9, outcome.frame());
    ErrorCode::from_code(response.markers[0].topics[0].partitions[0].error_code).unwrap()
}

fn lone_leader() -> Rc<Cluster> {
    let cluster = Cluster::with(1, &[("fencepost.durability", "page-cache")]);
    cluster.create_topic("t", &[&[1]], &[]);
    cluster
}

/// Otherwise a busy producer would keep the transaction of another from ending.
#[test]
fn the_markers_of_other_producers_raise_no_doubt() {
    let cluster = lone_leader();
    let (slow, busy) = (cluster.client(1), cluster.client(1));
    for connection in [&slow, &busy] {
        assert_eq!(abort(&cluster, connection, 7), ErrorCode::RequestTimedOut);
    }
    for other in (0..20).map(|power| 7 + (1 << power)) {
        assert_eq!(abort(&cluster, &busy, other), ErrorCode::None);
    }
    assert_eq!(abort(&cluster, &slow, 7), ErrorCode::None);
}

/// Otherwise no marker would get through a proxy that closes each connection after one.
#[test]
fn a_marker_right_after_api_versions_is_not_doubtful() {
    let cluster = lone_leader();
    for _ in 0..2 {
        cluster.advance_ms(1);
        let connection = cluster.client(1);
        connection.call(0, &ApiVersionsRequest::default());
        assert_eq!(abort(&cluster, &connection, 7), ErrorCode::None);
    }
}
