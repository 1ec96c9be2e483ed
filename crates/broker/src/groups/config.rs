//! The settings of the group shards, derived from the broker's.

use std::collections::BTreeMap;
use std::sync::Arc;

use fencepost_config::keys::{AssignorChoice, GroupMigration, Scope, Value};
use fencepost_config::{BrokerConfig, ResourceType};
use fencepost_group::{Assignor, ConsumerGroupConfig, GroupConfig, MigrationPolicy};

use crate::cluster::view::ClusterView;

/// Milliseconds in a minute.
const MINUTE_MS: i64 = 60_000;
/// How long a new member may wait in its first JoinGroup before it is removed.
const NEW_MEMBER_JOIN_TIMEOUT_MS: i32 = 300_000;

/// The current settings of the group coordinator.
pub(crate) fn group_config(cluster: &ClusterView) -> Arc<GroupConfig> {
    let config = cluster.config();
    let assignors = config.group_consumer_assignors.iter();
    Arc::new(GroupConfig {
        min_session_timeout_ms: config.group_min_session_timeout_ms,
        max_session_timeout_ms: config.group_max_session_timeout_ms,
        initial_rebalance_delay_ms: config.group_initial_rebalance_delay_ms,
        max_size: config.group_max_size.max(0) as usize,
        new_member_join_timeout_ms: NEW_MEMBER_JOIN_TIMEOUT_MS,
        offset_metadata_max: config.offset_metadata_max_bytes.max(0) as usize,
        offsets_retention_ms: i64::from(config.offsets_retention_minutes) * MINUTE_MS,
        offsets_retention_check_interval_ms: config.offsets_retention_check_interval_ms,
        consumer_max_size: config.group_consumer_max_size.max(0) as usize,
        consumer_assignors: assignors.copied().map(assignor).collect(),
        migration_policy: migration_policy(config.group_consumer_migration_policy),
        consumer: ConsumerGroupConfig {
            session_timeout_ms: config.group_consumer_session_timeout_ms,
            heartbeat_interval_ms: config.group_consumer_heartbeat_interval_ms,
            assignment_interval_ms: config.group_consumer_assignment_interval_ms,
        },
        consumer_by_group: consumer_configs(cluster, &config),
    })
}

/// Groups that have settings of their own.
fn consumer_configs(cluster: &ClusterView, config: &BrokerConfig) -> BTreeMap<Arc<str>, ConsumerGroupConfig> {
    let (statics, image) = (cluster.statics(), cluster.image());
    let view = cluster.config_view(&statics, &image);
    let number = |group: &str, name: &str, otherwise: i32| {
        let key = Scope::Group.find(name);
        match key.and_then(|key| view.group_value(group, key)) {
            Some(Value::Number(number)) => number as i32,
            Some(_) | None => otherwise,
        }
    };
    let own = image.configs().of_kind(ResourceType::GROUP).map(|(resource, _)| {
        let group = resource.name.as_str();
        let config = ConsumerGroupConfig {
            session_timeout_ms: number(
                group,
                "consumer.session.timeout.ms",
                config.group_consumer_session_timeout_ms,
            ),
            heartbeat_interval_ms: number(
                group,
                "consumer.heartbeat.interval.ms",
                config.group_consumer_heartbeat_interval_ms,
            ),
            assignment_interval_ms: number(
                group,
                "consumer.assignment.interval.ms",
                config.group_consumer_assignment_interval_ms,
            ),
        };
        (Arc::from(group), config)
    });
    own.collect()
}

fn assignor(choice: AssignorChoice) -> Assignor {
    match choice {
        AssignorChoice::Uniform | AssignorChoice::UniformClass => Assignor::Uniform,
        AssignorChoice::Range | AssignorChoice::RangeClass => Assignor::Range,
    }
}

fn migration_policy(choice: GroupMigration) -> MigrationPolicy {
    match choice {
        GroupMigration::Disabled => MigrationPolicy::Disabled,
        GroupMigration::Upgrade => MigrationPolicy::Upgrade,
        GroupMigration::Downgrade => MigrationPolicy::Downgrade,
        GroupMigration::Bidirectional => MigrationPolicy::Bidirectional,
    }
}
