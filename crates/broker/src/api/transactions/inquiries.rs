//! Replies to the questions of [`crate::remedies::inquiry`] and [`crate::health::report`].

use std::collections::BTreeSet;

use fencepost_engine::Cx;
use fencepost_protocol::messages::list_transactions_response::{EventLog, Events};
use fencepost_protocol::messages::{ListTransactionsRequest, ListTransactionsResponse};
use fencepost_types::{ErrorCode, TopicPartition};

use crate::api::Node;
use crate::api::request::exchange::Exchange;
use crate::api::request::rights::{CLUSTER, Operation, Right};
use crate::cluster::batches::KEYS_MAX;
use crate::health::report::HEALTH;
use crate::remedies::inquiry::{self, CONNECTIONS, MARKERS, METADATA, REACHED, REFUSED, SKIPPED, TIERS};
use crate::remedies::trailing_markers::SkipBudget;

/// The response, if `request` is an inquiry.
pub(super) fn response(
    node: &Node,
    cx: &mut Cx,
    exchange: &Exchange,
    request: &ListTransactionsRequest,
) -> Option<ListTransactionsResponse> {
    let (subject, questions) = request.event_filter.as_ref()?.names.split_first()?;
    if ![CONNECTIONS, MARKERS, METADATA, HEALTH, REACHED, REFUSED, SKIPPED, TIERS].contains(&subject.as_str())
    {
        return None;
    }
    let (rights, of_brokers) = (node.rights(cx, exchange), Right::Cluster(Operation::ClusterAction));
    if subject == HEALTH {
        if !rights.allows(of_brokers, CLUSTER)
            && let Err(code) = rights.require(Right::Cluster(Operation::Describe), CLUSTER)
        {
            return Some(ListTransactionsResponse { error_code: code.code(), ..Default::default() });
        }
        let mut report = node.health.report(cx.now.mono);
        for doubt in node.hanging.doubts.recent(cx.now.mono) {
            if rights.allows(Right::Topic(Operation::Describe), &doubt.partition.topic) {
                report.problems.push(("outcome_in_doubt", doubt.to_string()));
            }
        }
        let may_describe =
            |name: &TopicPartition| rights.allows(Right::Topic(Operation::Describe), &name.topic);
        report.problems.extend(node.tiering.iter().flat_map(|tiering| tiering.problems(may_describe)));
        let limit = node.cluster.listeners.edge.as_ref().and_then(|edge| edge.reached_limit());
        report.problems.extend(limit.map(|sentence| ("connection_limit", sentence)));
        return Some(report.into_wire());
    }
    if subject == TIERS {
        let rows = rights.require(of_brokers, CLUSTER).and_then(|()| match (&node.tiering, questions) {
            (Some(tiering), [question]) => tiering.tiers.answer(cx, question),
            _ => Err(ErrorCode::InvalidRequest),
        });
        return Some(with_messages(rows));
    }
    let (mut ids, budget) = (BTreeSet::new(), SkipBudget::default());
    let replies = questions.iter().map(|question| {
        if questions.len() > KEYS_MAX {
            return Err(ErrorCode::InvalidRequest);
        }
        if subject == METADATA {
            return rights.require(of_brokers, CLUSTER).map(|()| node.cluster.image().offset().0.to_string());
        }
        if subject == REFUSED {
            return rights
                .require(of_brokers, CLUSTER)
                .map(|()| node.partial_commits.reply_to_report(cx.now, question));
        }
        if subject == REACHED {
            return rights
                .require(of_brokers, CLUSTER)
                .map(|()| node.partial_commits.reply_to_check(cx.now, question));
        }
        if subject == MARKERS || subject == SKIPPED {
            return rights
                .require(of_brokers, CLUSTER)
                .map(|()| node.trailing_markers.reply(question, &budget));
        }
        let (id, producer) = inquiry::parse_question(question).ok_or(ErrorCode::InvalidRequest)?;
        if !rights.allows(of_brokers, CLUSTER) {
            rights.require(Right::TransactionalId(Operation::Describe), id)?;
            // Each question reads all connections of its id.
            ids.insert(fencepost_events::clip(id)).then_some(()).ok_or(ErrorCode::InvalidRequest)?;
        }
        Ok(inquiry::reply(cx.now, &node.presence.sightings(id, producer)))
    });
    Some(with_messages(replies.collect()))
}

fn with_messages(messages: Result<Vec<String>, ErrorCode>) -> ListTransactionsResponse {
    match messages {
        Ok(messages) => {
            let events =
                messages.into_iter().map(|message| Events { message, ..Default::default() }).collect();
            ListTransactionsResponse {
                event_log: Some(EventLog { events, ..Default::default() }),
                ..Default::default()
            }
        }
        Err(code) => ListTransactionsResponse { error_code: code.code(), ..Default::default() },
    }
}
