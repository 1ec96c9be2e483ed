//! Tells `fencepost doctor` which share partitions cannot write their dead letters (docs/protocol-extension.md).

use fencepost_events::clip;
use fencepost_protocol::messages::list_transactions_response::{EventLog, Events, Fields};

use crate::api::Node;
use crate::api::request::rights::Operation::Describe;
use crate::api::request::rights::{CLUSTER, Right, Rights};

pub(super) const SUBJECT: &str = "?dead-letters";
/// The most share partitions in a response.
const ROWS_MAX: usize = 50;
/// A cause can quote a setting of any length.
const CAUSE_CHARS_MAX: usize = 500;

/// One event for each such partition whose group and topic the client may describe.
pub(super) fn event_log(node: &Node, rights: &Rights) -> EventLog {
    let text =
        |name: &str, text: &str| Fields { name: name.to_owned(), text: Some(text.to_owned()), number: 0 };
    let number = |name: &str, number| Fields { name: name.to_owned(), text: None, number };
    let mut rows = node.share_leader.reading().partitions.into_iter().filter_map(|partition| {
        let (cause, group_id, name) = (partition.letter_failure?, partition.group_id, partition.name);
        let is_visible = rights.allows(Right::Group(Describe), &group_id)
            && rights.allows(Right::Topic(Describe), &name.topic);
        // The cause names the dead-letter topic, so it is only for operators.
        let may_know = rights.allows(Right::Cluster(Describe), CLUSTER);
        let cause = if may_know { &*cause } else { "the broker's log has the cause" };
        is_visible.then(|| Events {
            message: cause.chars().take(CAUSE_CHARS_MAX).collect(),
            fields: vec![
                text("group", clip(&group_id)),
                text("topic", &name.topic),
                number("partition", name.partition.0.into()),
            ],
            ..Default::default()
        })
    });
    let events = rows.by_ref().take(ROWS_MAX).collect();
    EventLog { events, is_truncated: rows.next().is_some(), ..Default::default() }
}
