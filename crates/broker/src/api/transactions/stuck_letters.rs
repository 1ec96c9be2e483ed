//! Tells `fencepost doctor` which share partitions cannot write their dead letters (docs/protocol-extension.md).

use fencepost_events::clip;
use fencepost_protocol::messages::list_transactions_response::{EventLog, Events, Fields};
use fencepost_types::PartitionIndex;

use crate::api::Node;
use crate::api::request::rights::Operation::Describe;
use crate::api::request::rights::{CLUSTER, Right, Rights};

pub(super) const SUBJECT: &str = "?dead-letters";
pub(super) const OWED_SUBJECT: &str = "?owed-letters";
/// The most share partitions in a response.
const ROWS_MAX: usize = 50;
/// A cause can quote a setting of any length.
const CAUSE_CHARS_MAX: usize = 500;

/// The share partitions that this broker leads, and whose last attempt has failed.
pub(super) fn event_log(node: &Node, rights: &Rights) -> EventLog {
    first_of(node.share_leader.reading().partitions.into_iter().filter_map(|partition| {
        let cause = partition.letter_failure?;
        let fields = naming(rights, &partition.group_id, &partition.name.topic, partition.name.partition)?;
        // The cause names the dead-letter topic, so it is only for operators.
        let may_know = rights.allows(Right::Cluster(Describe), CLUSTER);
        let cause = if may_know { &*cause } else { "the broker's log has the cause" };
        Some(Events { message: cause.chars().take(CAUSE_CHARS_MAX).collect(), fields, ..Default::default() })
    }))
}

/// The share partitions that this broker coordinates, and whose stored state owes a letter. A new leader knows nothing of
/// that until a member fetches.
pub(super) fn owed(node: &Node, rights: &Rights) -> EventLog {
    let image = node.cluster.image();
    let owed = node.share_state.all().into_iter().flat_map(|cell| {
        cell.read(|shard| {
            let owed =
                shard.states().filter_map(|(key, state)| Some((state.first_owed_letter()?, key.clone())));
            owed.collect::<Vec<_>>()
        })
    });
    first_of(owed.filter_map(|(offset, key)| {
        let mut fields = naming(rights, &key.group_id, &image.topic(key.topic_id)?.name, key.partition)?;
        fields.push(number("offset", offset.0));
        Some(Events { fields, ..Default::default() })
    }))
}

/// The fields that name a share partition, if the client may describe its group and its topic.
fn naming(rights: &Rights, group_id: &str, topic: &str, partition: PartitionIndex) -> Option<Vec<Fields>> {
    let text =
        |name: &str, text: &str| Fields { name: name.to_owned(), text: Some(text.to_owned()), number: 0 };
    let is_visible =
        rights.allows(Right::Group(Describe), group_id) && rights.allows(Right::Topic(Describe), topic);
    is_visible.then(|| {
        vec![text("group", clip(group_id)), text("topic", topic), number("partition", partition.0.into())]
    })
}

fn number(name: &str, number: i64) -> Fields {
    Fields { name: name.to_owned(), text: None, number }
}

fn first_of(mut rows: impl Iterator<Item = Events>) -> EventLog {
    let events = rows.by_ref().take(ROWS_MAX).collect();
    EventLog { events, is_truncated: rows.next().is_some(), ..Default::default() }
}
