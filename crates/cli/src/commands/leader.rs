//! `fencepost leader`. Source: KIP-460.

use std::path::PathBuf;

use clap::Args;
use fencepost_client::protocol::messages::{
    ElectLeadersRequest, ElectLeadersResponse, elect_leaders_request,
};
use fencepost_client::types::{ErrorCode, TopicPartition};
use fencepost_client::{Cluster, Target, by_topic};

use super::change::{self, Outcome, listed, misrouted};
use super::lists;
use super::positions::{self, Selector};
use crate::prelude::*;

/// Source: Kafka ElectionType.
const PREFERRED: i8 = 0;
const UNCLEAN: i8 = 1;
/// Version 0 has no type of election.
const VERSION_MIN: i16 = 1;

#[derive(Args)]
pub(super) struct Elect {
    /// Whole topics, or some of their partitions.
    #[arg(value_name = "TOPIC[/0,1]", add = complete::topics())]
    partitions: Vec<Selector>,
    /// All partitions of the cluster.
    #[arg(long, conflicts_with_all = ["partitions", "indexes", "from_file"])]
    all: bool,
    /// Only these partitions of each topic.
    #[arg(long = "partitions", short = 'p', alias = "partition", value_name = "N,…", value_delimiter = ',')]
    #[arg(conflicts_with = "from_file")]
    indexes: Vec<i32>,
    /// Take the partitions from a JSON file of kafka-leader-election.
    #[arg(long, value_name = "FILE", alias = "path-to-json-file")]
    from_file: Option<PathBuf>,
    /// Give each partition without a leader any live replica, even one that lacks committed records.
    #[arg(long)]
    unclean: bool,
}

impl Command for Elect {
    const SPEC: Spec = change::spec("leader elect", "Give partitions their preferred leader, or any leader")
        .examples(&[
            ("Return all leaderships to the first replicas", "leader elect --all"),
            ("Bring a partition back, and accept the loss of records", "leader elect orders/0 --unclean"),
        ]);

    async fn run(&self, session: &Session) -> Result<(), Failure> {
        if self.partitions.is_empty() && self.from_file.is_none() && !self.all {
            return Err(
                Failure::usage("no topic is named").hint("name the topics or partitions, or add --all")
            );
        }
        let cluster = session.cluster().await?.at_versions(VERSION_MIN..=i16::MAX);
        let named = positions::narrowed(&self.partitions, &self.indexes)?;
        let mut partitions =
            positions::select(session, &lists::selectors(&named, self.from_file.as_deref())?).await?;
        let mut plan = Plan::new(match partitions.is_empty() {
            true => "Make the first replica the leader of every partition.".to_owned(),
            false => format!("Make the first replica the leader of {}.", names(&partitions)),
        });
        if self.unclean {
            // The request names them, so that it touches no partition that the user has not confirmed.
            partitions = leaderless(&cluster, &partitions).await?;
            if partitions.is_empty() {
                session.note("No partition lacks a leader.");
                return change::report(session, Vec::new());
            }
            plan = Plan::dangerous(format!(
                "Make any live replica the leader of {}. Records that it lacks are lost for good, even committed ones, \
                 and transactions can become partial.",
                names(&partitions)
            ));
        }
        let topics = by_topic(&partitions)
            .map(|(topic, partitions)| elect_leaders_request::TopicPartitions { topic, partitions });
        let request = ElectLeadersRequest {
            election_type: if self.unclean { UNCLEAN } else { PREFERRED },
            topic_partitions: (!partitions.is_empty()).then_some(topics.collect()),
            timeout_ms: session.timeout_ms(),
        };
        plan.add(&cluster, &Target::Controller, &request).await?;
        if !session.approve(&plan)? {
            return Ok(());
        }
        let sent =
            cluster.call_checked(&Target::Controller, &request, |it| misrouted([it.error_code].into_iter()));
        let response = sent.await?;
        change::check("cannot elect leaders", response.error_code, None)?;
        let outcomes = outcomes(response);
        if outcomes.is_empty() {
            session.note("Every partition has its preferred leader.");
        }
        change::report(session, outcomes)
    }
}

fn names(partitions: &[TopicPartition]) -> String {
    listed(partitions.iter().map(positions::name))
}

/// Those of the sorted `selected` that have no leader, or those of the cluster if it is empty.
async fn leaderless(cluster: &Cluster, selected: &[TopicPartition]) -> Result<Vec<TopicPartition>, Failure> {
    let mut found = Vec::new();
    for topic in cluster.metadata(None).await?.topics {
        let name = topic.name.as_deref().unwrap_or_default();
        let offline = topic.partitions.iter().filter(|it| it.leader_id < 0);
        found.extend(offline.map(|it| TopicPartition::new(name, it.partition_index)));
    }
    found.retain(|it| selected.is_empty() || selected.binary_search(it).is_ok());
    found.sort();
    Ok(found)
}

fn outcomes(response: ElectLeadersResponse) -> Vec<Outcome> {
    let mut results = Vec::new();
    for topic in response.replica_election_results {
        let own = topic.partition_result.into_iter();
        results.extend(own.map(|it| (TopicPartition::new(&*topic.topic, it.partition_id), it)));
    }
    results.sort_by(|a, b| a.0.cmp(&b.0));
    let outcomes = results.into_iter().map(|(partition, it)| {
        let name = positions::name(&partition);
        match it.error_code == ErrorCode::ElectionNotNeeded.code() {
            true => Outcome::new(&name, "not needed", 0, None),
            false => Outcome::new(&name, "elected", it.error_code, it.error_message),
        }
    });
    outcomes.collect()
}
