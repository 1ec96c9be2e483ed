//! Checks `__transaction_state` itself. The brokers' settings only say how it would be created.

use fencepost_client::protocol::messages::metadata_response::Partitions;
use fencepost_config::TRANSACTION_STATE_TOPIC;
use fencepost_inspect::Inspector;
use fencepost_inspect::view::ConfigResource;

use super::Finding;
use crate::failure::Failure;

pub(super) const CHECK: &str = "transactions";
/// With these, one broker can fail without stopping a commit or losing one.
const REPLICAS_ADVISED: usize = 3;
const MIN_ISR_ADVISED: usize = 2;

/// `brokers` includes those that are down.
pub(super) async fn check(inspector: &Inspector, brokers: usize) -> Result<Finding, Failure> {
    let name = TRANSACTION_STATE_TOPIC.to_owned();
    let topics = inspector.cluster().metadata(Some(std::slice::from_ref(&name))).await?.topics;
    let Some(topic) = topics.iter().find(|topic| !topic.partitions.is_empty()) else {
        return Ok(Finding::skipped(CHECK, format!("{name} does not exist yet, or may not be described")));
    };
    let configs = inspector.configs(&ConfigResource::Topic(name)).await?.configs;
    let min_isr = configs.iter().find(|it| it.name == "min.insync.replicas");
    Ok(match min_isr.and_then(|it| it.value.as_ref()?.parse().ok()) {
        Some(min_isr) => judge(&topic.partitions, min_isr, brokers),
        None => Finding::skipped(CHECK, format!("{TRANSACTION_STATE_TOPIC} has no known minimum ISR")),
    })
}

fn judge(partitions: &[Partitions], min_isr: usize, brokers: usize) -> Finding {
    // A leader asks for no more in-sync replicas than the partition has replicas.
    let is_stalled =
        |it: &&Partitions| it.leader_id < 0 || it.isr_nodes.len() < min_isr.min(it.replica_nodes.len());
    let (stalled, all) = (partitions.iter().filter(is_stalled).count(), partitions.len());
    let replicas = partitions.iter().map(|it| it.replica_nodes.len()).min().unwrap_or(0);
    let advised = REPLICAS_ADVISED.min(brokers);
    let detail = format!(
        "{TRANSACTION_STATE_TOPIC} has replication factor {replicas} and minimum ISR {min_isr}; {stalled} of {all} partitions are below it"
    );
    Finding::ok(CHECK, detail)
        .warn_if(
            replicas >= REPLICAS_ADVISED && min_isr < MIN_ISR_ADVISED,
            &format!("a commit may rest on one disk; set min.insync.replicas={MIN_ISR_ADVISED} on the topic"),
        )
        .warn_if(
            replicas < advised,
            &format!("one broken disk can stop or lose commits; reassign the topic to {advised} replicas"),
        )
        .fail_if(stalled > 0, "their transactions stand still; bring the missing replicas back")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_topic_is_judged_by_its_worst_partition() {
        for (brokers, replicas, isr, min_isr, status) in [
            (3, 3, 2, 2, "ok"),
            (3, 3, 1, 2, "failed"),
            (3, 1, 0, 1, "failed"),
            (3, 1, 1, 2, "warning"),
            (3, 3, 3, 1, "warning"),
            (5, 3, 3, 2, "ok"),
            (1, 1, 1, 2, "ok"),
        ] {
            let partitions = [(3, 3), (replicas, isr)].map(|(replicas, isr)| Partitions {
                replica_nodes: (0..replicas).collect(),
                isr_nodes: (0..isr).collect(),
                ..Default::default()
            });
            let finding = judge(&partitions, min_isr, brokers);
            assert_eq!(finding.status, status, "{}", finding.detail);
        }
    }
}
