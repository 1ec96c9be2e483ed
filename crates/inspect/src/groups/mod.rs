//! Groups, their members and their lag.

mod lag;
mod members;
mod offsets;
mod waiting;

use std::collections::BTreeMap;

use fencepost_client::protocol::ApiKey;
use fencepost_client::protocol::messages::ListGroupsRequest;
use fencepost_client::{ClientError, Coordinator};

use crate::error::{InspectError, Omissions, Result};
use crate::inspector::Inspector;
use crate::partitions::only;
use crate::text::now_ms;
use crate::view::{Group, Groups};

pub(crate) use waiting::staged_groups;

impl Inspector {
    /// The first `limit` of the named groups, or of all if none is named. Needs DESCRIBE on the groups and their
    /// topics. Notes on markers need READ on the topics, and staged offsets READ on `__consumer_offsets`.
    pub async fn groups(&self, ids: &[String], limit: usize) -> Result<Groups> {
        let mut omissions = Omissions::default();
        let mut listed = self.listed_groups(&mut omissions).await?;
        for id in ids.iter().filter(|id| !listed.contains_key(*id)).collect::<Vec<_>>() {
            // This tells a group that is hidden or has no coordinator from one that does not exist.
            let coordinators = self.cluster.coordinators(Coordinator::Group, std::slice::from_ref(id)).await;
            only(coordinators, ApiKey::FindCoordinator)?;
            if omissions.0.is_empty() {
                return Err(InspectError::not_found("group", id));
            }
        }
        listed.retain(|id, _| ids.is_empty() || ids.contains(id));
        self.describe_groups(listed, limit, omissions).await
    }

    /// The first `limit` groups whose id contains `part`.
    pub async fn groups_containing(&self, part: &str, limit: usize) -> Result<Groups> {
        let mut omissions = Omissions::default();
        let mut listed = self.listed_groups(&mut omissions).await?;
        listed.retain(|id, _| id.contains(part));
        self.describe_groups(listed, limit, omissions).await
    }

    async fn describe_groups(
        &self,
        listed: BTreeMap<String, Group>,
        limit: usize,
        mut omissions: Omissions,
    ) -> Result<Groups> {
        let total = listed.len();
        let mut groups: Vec<Group> = listed.into_values().take(limit).collect();
        self.add_members(&mut groups, &mut omissions).await;
        self.add_offsets(&mut groups, &mut omissions).await?;
        self.add_lag(&mut groups, &mut omissions).await?;
        Ok(Groups { at_ms: now_ms(), total, groups, omissions: omissions.0 })
    }

    /// The groups on the brokers that respond, sorted.
    pub async fn group_ids(&self) -> Result<Vec<String>> {
        Ok(self.listed_groups(&mut Omissions::default()).await?.into_keys().collect())
    }

    async fn listed_groups(&self, omissions: &mut Omissions) -> Result<BTreeMap<String, Group>, ClientError> {
        let results = self.cluster.to_brokers(&ListGroupsRequest::default(), |it| it.error_code).await?;
        let mut groups = BTreeMap::new();
        for (coordinator, response) in omissions.responses("groups", results)? {
            for it in response.groups {
                let group_type =
                    if it.group_type.is_empty() { "classic".into() } else { it.group_type.to_lowercase() };
                let (group_id, state) = (it.group_id.clone(), it.group_state);
                groups.insert(
                    it.group_id,
                    Group { group_id, coordinator, group_type, state, ..Group::default() },
                );
            }
        }
        Ok(groups)
    }
}
