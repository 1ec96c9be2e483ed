//! The rules for the id of a share group.
//!
//! Kafka's loader fails the whole partition if it meets records of two types of group under one id. So such an id is
//! refused until its group is deleted.
//!
//! Source: KIP-932, Kafka GroupMetadataManager.classicGroupJoin, ShareGroup.validateDeleteGroup.
//!
//! Differs from Kafka: members cannot send heartbeats here, so each counts for one session after the load, and its
//! records stay until the group is deleted. These groups do not expire.

use alloc::vec::Vec;

use fencepost_types::Now;

use crate::shard::GroupShard;
use crate::state::unserved_group::UnservedGroup;
use crate::timers::TimerKind;
use crate::{GroupId, GroupRecord, GroupRefusal, ListedGroup, Soft};

/// The longest session that Kafka allows a member of a share group by default.
const SESSION_TIMEOUT_MS: i64 = 60_000;

impl GroupShard {
    /// The ids of these groups. An earlier release may have let a group of ours take one, and that group then counts.
    pub(crate) fn unserved_ids(&self) -> impl Iterator<Item = &GroupId> {
        self.unserved.keys().filter(|id| !self.durable.groups.contains_key(*id))
    }

    /// Whether a share group has this id.
    pub(crate) fn is_share_group(&self, id: &GroupId) -> bool {
        self.unserved.contains_key(id) && !self.durable.groups.contains_key(id)
    }

    /// Starts the session of each member in the log.
    pub(crate) fn unserved_sessions(&self, now: Now) -> impl Iterator<Item = Soft> {
        let due = now.mono.plus_ms(SESSION_TIMEOUT_MS);
        self.unserved_ids().flat_map(move |id| {
            let members = self.unserved[id].members().into_iter();
            members.map(move |member| Soft::Arm(TimerKind::Session(member.clone()).of(id), due))
        })
    }

    /// The tombstones for DeleteGroups.
    ///
    /// Differs from Kafka: a share group that has read a topic is not deleted. Kafka first has the share coordinators
    /// drop its state, which a later group with that id would otherwise inherit.
    pub(crate) fn delete_unserved(
        &self,
        id: &GroupId,
        group: &UnservedGroup,
    ) -> Result<Vec<GroupRecord>, GroupRefusal> {
        if self.has_members(id, group) {
            return Err(GroupRefusal::NonEmptyGroup);
        }
        if group.has_share_state {
            return Err(GroupRefusal::UnsupportedVersion);
        }
        Ok(group.tombstones(id))
    }

    /// The group's row in a listing.
    pub(crate) fn listed_unserved(&self, id: &GroupId, group: &UnservedGroup) -> ListedGroup {
        ListedGroup {
            group: id.clone(),
            protocol_type: "share".into(),
            state: if self.has_members(id, group) { "Stable" } else { "Empty" },
            group_type: "share",
        }
    }

    fn has_members(&self, id: &GroupId, group: &UnservedGroup) -> bool {
        group.members().into_iter().any(|member| {
            let timer = TimerKind::Session(member.clone()).of(id);
            !self.volatile.is_loaded || self.volatile.timers.due_at(&timer).is_some()
        })
    }
}
