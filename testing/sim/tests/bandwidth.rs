//! The kit's limited links, and what a broker makes of them.

use fencepost_kit::Cluster;
use fencepost_protocol::messages::BrokerHeartbeatRequest;

/// Each follower needs 20 s for one response. Nothing is at stake, so only the arriving bytes keep the leader from handing over.
#[test]
fn a_response_that_is_still_arriving_is_an_answer() {
    let cluster = Cluster::with(3, &[("fencepost.cluster.handover", "true")]);
    cluster.create_topic("t", &[&[1, 2, 3]], &[("min.insync.replicas", "2")]);
    assert_eq!(cluster.produce("t", 0, -1, &["a"]), 0);
    cluster.clear_seen();
    for follower in [2, 3] {
        cluster.limit_bandwidth(1, follower, 10_000);
    }
    let began_ms = cluster.elapsed_ms();
    assert_ne!(cluster.produce("t", 0, -1, &[&"b".repeat(200_000)]), 0);
    cluster
        .run_until(|| cluster.leader("t", 0) != 1 || cluster.node(1).standing("t", 0).high_watermark.0 == 2);
    assert!(cluster.seen::<BrokerHeartbeatRequest>().iter().all(|seen| !seen.request.want_fence));
    let took_ms = cluster.elapsed_ms() - began_ms;
    assert!((20_000..22_000).contains(&took_ms), "{took_ms} ms");
}
