//! Whether share groups can store their state and write their dead letters.

use fencepost_client::types::ErrorCode;
use fencepost_config::SHARE_STATE_TOPIC;
use fencepost_inspect::view::{ConfigResource, Configs};
use fencepost_inspect::{InspectError, Inspector};

use super::Finding;

pub(super) const SHARE_GROUPS: &str = "share-groups";
/// The most groups whose settings are read.
const GROUPS_MAX: usize = 200;
/// The `share.version` that brings dead letters. Source: KIP-1191.
const DEAD_LETTERS_LEVEL: i16 = 2;
const ENABLE: &str = "errors.deadletterqueue.group.enable";

/// Nothing in a cluster without share groups.
pub(super) async fn check(inspector: &Inspector) -> Result<Vec<Finding>, InspectError> {
    let ids = inspector.share_group_ids().await?;
    if ids.is_empty() {
        return Ok(Vec::new());
    }
    let features = inspector.overview().await?.features;
    let level = features.iter().find(|it| it.name == "share.version").map_or(0, |it| it.finalized_level);
    let raise = |to| format!("run `{}`", inspector.command(&["cluster", "set-feature", "share.version", to]));
    let summary = Finding::ok(SHARE_GROUPS, format!("{} at share.version {level}", ids.len()));
    let mut findings = vec![summary.warn_if(level == 0, &format!("they are not served; {}", raise("1")))];
    if let Err(InspectError::NotFound { .. }) = inspector.topic(SHARE_STATE_TOPIC).await {
        findings.push(Finding::ok(SHARE_GROUPS, format!("{SHARE_STATE_TOPIC} does not exist")).warn_if(
            true,
            "members get no partitions without it; share.coordinator.state.topic.replication.factor must not exceed the number of brokers",
        ));
    }
    let broker = inspector.configs(&ConfigResource::Broker(None)).await?;
    for id in ids.iter().take(GROUPS_MAX) {
        match dead_letters(inspector, &broker, id).await {
            Ok(Some(_)) if level < DEAD_LETTERS_LEVEL => {
                findings.push(Finding::ok(SHARE_GROUPS, format!("{id} names a dead-letter topic")).warn_if(
                    true,
                    &format!("its rejected records are dropped at this level; {}", raise("2")),
                ))
            }
            Ok(finding) => findings.extend(finding),
            Err(error) => findings.push(Finding::skipped(SHARE_GROUPS, format!("{id}: {error}"))),
        }
    }
    if ids.len() > GROUPS_MAX {
        findings.push(Finding::skipped(SHARE_GROUPS, format!("only {GROUPS_MAX} were checked")));
    }
    Ok(findings)
}

/// `None` if the group has no dead-letter topic. A broker checks that topic only when a letter is due.
async fn dead_letters(
    inspector: &Inspector,
    broker: &Configs,
    id: &str,
) -> Result<Option<Finding>, InspectError> {
    let group = inspector.configs(&ConfigResource::Group(id.to_owned())).await?;
    let topic = value(&group, "errors.deadletterqueue.topic.name");
    if topic.is_empty() {
        return Ok(None);
    }
    let finding = |why: &str| Finding::ok(SHARE_GROUPS, format!("{id} sends dead letters to {topic}{why}"));
    let prefix = value(broker, "errors.deadletterqueue.topic.name.prefix");
    if !topic.starts_with(prefix) {
        let advice = format!("choose a topic whose name begins with `{prefix}`");
        return Ok(Some(finding(", which lacks the broker's prefix").fail_if(true, &advice)));
    }
    Ok(Some(match inspector.configs(&ConfigResource::Topic(topic.to_owned())).await {
        Ok(configs) if is_on(&configs, ENABLE) => finding(""),
        Ok(_) => {
            finding(", which does not take them").fail_if(true, &format!("set {ENABLE}=true on {topic}"))
        }
        Err(InspectError::NotFound { .. }) => finding(", which does not exist").fail_if(
            !is_on(broker, "errors.deadletterqueue.auto.create.topics.enable"),
            &format!("create {topic} with {ENABLE}=true"),
        ),
        Err(error) if error.code() == Some(ErrorCode::InvalidTopicException) => {
            finding(", which is not a valid name")
                .fail_if(true, "name the topic with up to 249 ASCII letters, digits, `.`, `_` and `-`")
        }
        Err(error) => return Err(error),
    }))
}

fn value<'a>(view: &'a Configs, key: &str) -> &'a str {
    view.configs
        .iter()
        .find(|it| it.name == key)
        .and_then(|it| it.value.as_deref())
        .unwrap_or_default()
        .trim()
}

fn is_on(view: &Configs, key: &str) -> bool {
    value(view, key).eq_ignore_ascii_case("true")
}
