//! The dead letters that share groups owe. Apache Kafka drops a letter that it cannot write, and lists nothing.

use std::time::Duration;

use fencepost_client::protocol::messages::ListTransactionsRequest;
use fencepost_client::protocol::messages::list_transactions_request::EventFilter;
use fencepost_client::protocol::messages::list_transactions_response::Events;
use fencepost_client::types::ProducerId;
use fencepost_inspect::{InspectError, Inspector};

use super::{Finding, SHARE_GROUPS};

/// The inquiries for the partitions' leaders and for the share coordinators; see `docs/protocol-extension.md`.
const STUCK_LETTERS: &str = "?dead-letters";
const OWED_LETTERS: &str = "?owed-letters";
/// Every letter is owed for a moment. One that is owed for this long is not on its way.
const WRITING_TIME: Duration = Duration::from_secs(2);

/// The letters of one share partition.
#[derive(PartialEq)]
struct Letters {
    group: String,
    partition: String,
    first_offset: Option<i64>,
    cause: String,
}

pub(super) async fn check(inspector: &Inspector) -> Result<Vec<Finding>, InspectError> {
    let (stuck, mut findings) = ask(inspector, STUCK_LETTERS).await?;
    let (mut owed, _) = ask(inspector, OWED_LETTERS).await?;
    owed.retain(|owed| !stuck.iter().any(|it| it.group == owed.group && it.partition == owed.partition));
    if !owed.is_empty() {
        tokio::time::sleep(WRITING_TIME).await;
        let (still_owed, gaps) = ask(inspector, OWED_LETTERS).await?;
        owed.retain(|it| still_owed.contains(it));
        if findings.is_empty() {
            findings = gaps;
        }
    }
    findings.extend(stuck.iter().map(|Letters { group, partition, cause, .. }| {
        Finding::ok(SHARE_GROUPS, format!("{group} has dead letters stuck in {partition}: {cause}")).fail_if(
            true,
            "the partition soon delivers nothing new; remove the cause, or name another errors.deadletterqueue.topic.name",
        )
    }));
    findings.extend(owed.iter().map(|Letters { group, partition, .. }| {
        Finding::ok(SHARE_GROUPS, format!("{group} has unwritten dead letters in {partition}")).warn_if(
            true,
            "a new leader writes them only once a member fetches; start one before retention deletes their records",
        )
    }));
    Ok(findings)
}

/// What all brokers list, and a finding for each broker whose list is missing or incomplete.
async fn ask(inspector: &Inspector, subject: &str) -> Result<(Vec<Letters>, Vec<Finding>), InspectError> {
    let request = ListTransactionsRequest {
        producer_id_filters: vec![ProducerId::NONE.0],
        event_filter: Some(EventFilter { names: vec![subject.to_owned()], ..Default::default() }),
        ..Default::default()
    };
    let mut listed = Vec::new();
    let mut gaps = Vec::new();
    for (broker, response) in inspector.cluster().to_brokers(&request, |response| response.error_code).await?
    {
        let skipped = |why: &str| Finding::skipped(SHARE_GROUPS, format!("broker {broker}: {why}"));
        match response.map(|response| response.event_log.unwrap_or_default()) {
            Ok(log) => {
                listed.extend(log.events.iter().filter_map(letters));
                gaps.extend(log.is_truncated.then(|| skipped("more partitions have unwritten dead letters")));
            }
            Err(error) => gaps.push(skipped(&error.to_string())),
        }
    }
    Ok((listed, gaps))
}

fn letters(event: &Events) -> Option<Letters> {
    let field = |name| event.fields.iter().find(|field| field.name == name);
    Some(Letters {
        group: field("group")?.text.clone()?,
        partition: format!("{}/{}", field("topic")?.text.as_ref()?, field("partition")?.number),
        first_offset: field("offset").map(|it| it.number),
        cause: event.message.clone(),
    })
}
