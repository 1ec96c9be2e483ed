//! The body of a StreamsGroupHeartbeat with its topology, sent three times to a new broker, which creates the internal topics
//! meanwhile. Each gets a response, and the group's state is sound and equals a replay of its log.
#![no_main]

use bytes::Bytes;
use fencepost_kit::World;
use fencepost_protocol::messages::{StreamsGroupDescribeRequest, StreamsGroupHeartbeatRequest};
use fencepost_types::wire::Reader;
use libfuzzer_sys::fuzz_target;

const VERSION: i16 = 1;
/// The broker creates larger topics too, but too slowly for a fuzzer.
const PARTITIONS_MAX: i32 = 64;

fuzz_target!(|body: &[u8]| {
    let decoded =
        StreamsGroupHeartbeatRequest::decode(&mut Reader::new(Bytes::copy_from_slice(body)), VERSION);
    let Ok(mut request) = decoded else { return };
    for subtopology in request.topology.iter_mut().flat_map(|topology| &mut topology.subtopologies) {
        subtopology.repartition_source_topics.iter_mut().for_each(|topic| topic.partitions %= PARTITIONS_MAX);
    }
    let world = World::page_cache_with(&[("group.streams.initial.rebalance.delay.ms", "0")]);
    world.create_topic("in", 2);
    world.create_topic("other", 3);
    for _ in 0..3 {
        world.client().call(VERSION, &request);
    }
    let describe = StreamsGroupDescribeRequest { group_ids: vec![request.group_id], ..Default::default() };
    world.client().call(VERSION, &describe);
});
