//! What the cluster lacks before it can do without a node: replicas in sync, brokers and voters.

use std::sync::Arc;

use fencepost_engine::Lock;
use fencepost_metadata::image::Partition;
use fencepost_peers::{Channel, ControllerLink};
use fencepost_protocol::messages::{DescribeQuorumRequest, DescribeQuorumResponse, describe_quorum_request};
use fencepost_types::{BrokerId, ErrorCode, Nanos, Now};

use crate::broker::{Broker, ControllerSite};

/// The least time between two questions to the controller, and the timeout of each.
const POLL_MS: i64 = 5_000;
/// The controller logs each denial, so a broker without the right asks rarely.
const DENIED_MS: i64 = 600_000;
/// A voter lags if it has not had the whole log for this long.
const VOTER_LAG_MS_MAX: i64 = 10_000;

/// What the active controller has last said about its voters.
#[derive(Default)]
pub(crate) struct VoterPoll {
    next_at: Option<Nanos>,
    lagging: Option<usize>,
}

impl Broker {
    /// How many of this broker's replicas are in sync, and how many must be before another broker may stop.
    #[doc(hidden)]
    pub fn replicas_in_sync(&self) -> (usize, usize) {
        let cluster = &self.node.cluster;
        let image = cluster.image();
        let partitions = image.topics().iter().flat_map(|topic| topic.partitions.values());
        partitions.filter(|partition| is_awaited(partition, cluster.node_id)).fold(
            (0, 0),
            |(done, total), partition| {
                (done + usize::from(partition.isr.contains(&cluster.node_id)), total + 1)
            },
        )
    }

    /// The number of registered brokers that are fenced.
    #[doc(hidden)]
    pub fn fenced_brokers(&self) -> usize {
        self.node.cluster.image().brokers().values().filter(|broker| broker.fenced).count()
    }

    /// The number of voters that are down or behind; `None` if it is unknown. It does not wait: it asks the controller for the
    /// next call, so a broker that nobody scrapes sends nothing.
    #[doc(hidden)]
    pub fn lagging_voters(&self, now: Now) -> Option<usize> {
        let ControllerSite::Remote(link) = &self.controller else { return Some(0) };
        let mut poll = self.voters.lock();
        let lagging = poll.lagging;
        if poll.next_at.is_none_or(|at| now.mono >= at) {
            poll.next_at = Some(now.mono.plus_ms(POLL_MS));
            drop(poll);
            self.poll_voters(now, &(Arc::clone(link) as Arc<dyn ControllerLink>));
        }
        lagging
    }

    fn poll_voters(&self, now: Now, link: &Arc<dyn ControllerLink>) {
        let topic = describe_quorum_request::Topics {
            topic_name: "__cluster_metadata".to_owned(),
            partitions: vec![Default::default()],
        };
        let request = DescribeQuorumRequest { topics: vec![topic] };
        let poll: Arc<Lock<VoterPoll>> = Arc::clone(&self.voters);
        self.kernel.enter(now, |cx| {
            link.call(cx, Channel::Forwarding, request, 1..=2, Some(POLL_MS), move |cx, response| {
                let mut poll = poll.lock();
                poll.lagging = response.as_ref().ok().and_then(count_lagging);
                if response.is_ok_and(|it| it.error_code == ErrorCode::ClusterAuthorizationFailed.code()) {
                    poll.next_at = Some(cx.now.mono.plus_ms(DENIED_MS));
                }
            });
        });
    }
}

/// Without a leader there is nothing to copy, and waiting would keep a rollout from the broker that is down. A replica that is
/// being added stands beside the old ones, which still have the records.
fn is_awaited(partition: &Partition, id: BrokerId) -> bool {
    partition.replicas.contains(&id)
        && partition.leader != BrokerId::NONE
        && !partition.adding_replicas.contains(&id)
}

fn count_lagging(response: &DescribeQuorumResponse) -> Option<usize> {
    let voters = &response.topics.first()?.partitions.first()?.current_voters;
    // The leader's own entry has its clock.
    let now = voters.iter().map(|it| it.last_caught_up_timestamp).max()?;
    Some(
        voters.iter().filter(|it| now.saturating_sub(it.last_caught_up_timestamp) > VOTER_LAG_MS_MAX).count(),
    )
}
