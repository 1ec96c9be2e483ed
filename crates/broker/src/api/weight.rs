//! Which requests are too heavy for the thread that reads them. This is decided from declared sizes, before any work is done.

use fencepost_engine::Span;
use fencepost_protocol::{ApiKey, RequestBody};

use super::Node;

/// A frame with lists of names that is decoded, and handled, where it was read. Each of its names costs a microsecond or some.
const FRAME_BYTES_LIGHT_MAX: usize = 16 * 1024;
/// The same for Produce, which is mostly records: what a producer sends by default, and some room.
const PRODUCE_FRAME_BYTES_LIGHT_MAX: usize = 1024 * 1024 + 64 * 1024;
/// Records of one request that are checked where they were read, counted as they are when they are plain. On one core that is
/// some milliseconds.
pub(crate) const PLAIN_BYTES_LIGHT_MAX: usize = 4 * 1024 * 1024;
/// To compress takes about so many times what it takes to look at the same records.
pub(crate) const COMPRESSION_WEIGHT: usize = 64;
/// A piece of work that checks records is short up to so many plain bytes, counted in the same way.
const PLAIN_BYTES_SHORT_MAX: usize = 64 * 1024 * 1024;
/// And one that reads a list of names, up to a frame of so many bytes.
const FRAME_BYTES_SHORT_MAX: usize = 1024 * 1024;
/// Partitions that an answer may tell of where the request was read.
const PARTITIONS_LIGHT_MAX: usize = 1_000;
/// Resources that an answer may tell of, each with some dozens of settings and their documentation.
const RESOURCES_LIGHT_MAX: usize = 10;

/// Whether even to read the frame is heavy.
pub(crate) fn is_heavy_frame(api_key: ApiKey, bytes: usize) -> bool {
    let light_max =
        if api_key == ApiKey::Produce { PRODUCE_FRAME_BYTES_LIGHT_MAX } else { FRAME_BYTES_LIGHT_MAX };
    bytes > light_max
}

/// How long it takes to read and handle a frame.
pub(crate) fn span_of_frame(bytes: usize) -> Span {
    if bytes <= FRAME_BYTES_SHORT_MAX { Span::Short } else { Span::Long }
}

/// How long it takes to check records of this weight.
pub(crate) fn span_of_records(weight: usize) -> Span {
    if weight <= PLAIN_BYTES_SHORT_MAX { Span::Short } else { Span::Long }
}

/// A heartbeat is heavy if it brings a pattern to compile and match.
pub(super) fn has_pattern(_: &Node, body: &RequestBody) -> bool {
    matches!(body, RequestBody::ConsumerGroupHeartbeat(request) if request.subscribed_topic_regex.is_some())
}

/// DescribeConfigs is heavy if it names more than a few resources.
pub(super) fn many_resources(_: &Node, body: &RequestBody) -> bool {
    matches!(body, RequestBody::DescribeConfigs(request) if request.resources.len() > RESOURCES_LIGHT_MAX)
}

/// Metadata is heavy if its response lists many partitions.
pub(super) fn many_partitions(node: &Node, body: &RequestBody) -> bool {
    let RequestBody::Metadata(request) = body else { return false };
    let all = node.replicas.count();
    if all <= PARTITIONS_LIGHT_MAX {
        return false;
    }
    // In the first version no topics are all topics; there, too, who names none is on the safe side.
    let Some(topics) = request.topics.as_ref().filter(|topics| !topics.is_empty()) else { return true };
    let image = node.cluster.image();
    let mut told = 0;
    topics.iter().any(|topic| {
        let known = match &topic.name {
            Some(name) => image.topic_by_name(name),
            None => image.topic(topic.topic_id),
        };
        told += known.map_or(0, |topic| topic.partitions.len());
        told > PARTITIONS_LIGHT_MAX
    })
}

/// OffsetFetch is heavy if it asks for all offsets of a group.
pub(super) fn all_offsets(_: &Node, body: &RequestBody) -> bool {
    let RequestBody::OffsetFetch(request) = body else { return false };
    let is_old = request.groups.is_empty() && request.topics.is_none();
    is_old || request.groups.iter().any(|group| group.topics.is_none())
}
