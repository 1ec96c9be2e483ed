//! The rules for the id of a share group or a streams group.
//!
//! Kafka's loader fails the whole partition if it meets records of two types of group under one id. So such an id is
//! refused, or its group is deleted first, exactly where Kafka does so.
//!
//! Source: KIP-932, KIP-1071, Kafka GroupMetadataManager.classicGroupJoin, StreamsGroup and ShareGroup
//! (validateOffsetCommit, validateOffsetFetch, validateDeleteGroup); KIP-932, KIP-1071.
//!
//! Differs from Kafka: members cannot send heartbeats here, so each counts for one session after the load, and its
//! records stay until the group is deleted. Neither these groups nor their offsets expire.

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;

use fencepost_coordinator::{Decision, LogPosition, Token};
use fencepost_types::{ErrorCode, Now};

use crate::classic::draft::Decided;
use crate::shard::GroupShard;
use crate::state::unserved_group::{Kind, UnservedGroup};
use crate::timers::TimerKind;
use crate::{
    Committer, GroupId, GroupRecord, GroupRefusal, JoinGroup, JoinReply, ListedGroup, MemberId, OffsetFetch,
    Reply, Soft, TopicOffsets,
};

/// The longest session that Kafka allows a share or streams member by default.
const SESSION_TIMEOUT_MS: i64 = 60_000;

impl GroupShard {
    /// Applies one record. Compaction can put a group's offsets before or after its other records, and in neither order
    /// do they make it a classic group.
    pub(crate) fn replay_record(&mut self, at: LogPosition, record: &GroupRecord) {
        if let GroupRecord::Unserved { group: id, record_type, member, value } = record {
            let Some(kind) = Kind::of(*record_type) else { return };
            let group = self.unserved.entry(id.clone()).or_insert_with(|| UnservedGroup::new(kind));
            group.apply(*record_type, member.as_ref(), value.as_ref());
            if group.is_gone() {
                self.unserved.remove(id);
                self.durable.keep_offsets_of(id);
            } else if value.is_some() {
                self.durable.groups.remove(id);
            }
        } else if let GroupRecord::OffsetCommit { group: id, .. } = record
            && self.unserved.contains_key(id)
            && !self.durable.groups.contains_key(id)
        {
            self.durable.replay(at, record);
            self.durable.groups.remove(id);
        } else {
            self.durable.replay(at, record);
        }
    }

    /// The ids of these groups. An earlier release may have let a group of ours take one, and that group then counts.
    pub(crate) fn unserved_ids(&self) -> impl Iterator<Item = &GroupId> {
        self.unserved.keys().filter(|id| !self.durable.groups.contains_key(*id))
    }

    /// Whether a share group has this id.
    pub(crate) fn is_share_group(&self, id: &GroupId) -> bool {
        self.unserved.get(id).is_some_and(UnservedGroup::is_share) && !self.durable.groups.contains_key(id)
    }

    /// Starts the session of each member in the log.
    pub(crate) fn unserved_sessions(&self, now: Now) -> impl Iterator<Item = Soft> {
        let due = now.mono.plus_ms(SESSION_TIMEOUT_MS);
        self.unserved_ids().flat_map(move |id| {
            let members = self.unserved[id].members().into_iter();
            members.map(move |member| Soft::Arm(TimerKind::Session(member.clone()).of(id), due))
        })
    }

    /// Replaces an empty streams group with a classic group, which keeps the offsets. Refuses every other.
    pub(crate) fn join_unserved(
        &self,
        now: Now,
        token: Token,
        group: &UnservedGroup,
        request: &JoinGroup,
    ) -> Decided {
        if group.is_share() || self.has_members(&request.group, group) {
            let reply = JoinReply::error(ErrorCode::InconsistentGroupProtocol, "".into());
            return Ok(Decision::answer(token, Reply::Join(reply)));
        }
        self.join_in_place_of(now, token, group.tombstones(&request.group), request)
    }

    /// Checks whether the committer may commit these offsets. An older epoch is accepted for the tasks that the member has
    /// held since then.
    pub(crate) fn validate_unserved_commit(
        &self,
        id: &GroupId,
        group: &UnservedGroup,
        committer: &Committer,
        topics: &[TopicOffsets],
        has_member_epochs: bool,
    ) -> Result<(), GroupRefusal> {
        if group.is_share() {
            return Err(GroupRefusal::GroupIdNotFound { group: id.clone() });
        }
        let found = committer.generation;
        if found < 0 && !self.has_members(id, group) {
            return Ok(());
        }
        let expected = self.member_epoch(id, group, &committer.member_id)?;
        if !has_member_epochs {
            return Err(GroupRefusal::UnsupportedVersion);
        }
        if found == expected || (found < expected && has_held(group, &committer.member_id, topics, found)) {
            return Ok(());
        }
        Err(GroupRefusal::StaleMemberEpoch { expected, found })
    }

    /// Checks whether the request may read offsets. Kafka answers for a share group as for an unknown one.
    pub(crate) fn validate_unserved_fetch(
        &self,
        group: &UnservedGroup,
        request: &OffsetFetch,
    ) -> Result<(), GroupRefusal> {
        let found = request.member_epoch;
        if group.is_share() || (request.member_id.is_none() && found < 0) {
            return Ok(());
        }
        let member_id = request.member_id.clone().unwrap_or_else(|| MemberId::from(""));
        let expected = self.member_epoch(&request.group, group, &member_id)?;
        if found == expected { Ok(()) } else { Err(GroupRefusal::StaleMemberEpoch { expected, found }) }
    }

    /// The topics whose offsets OffsetDelete must leave.
    pub(crate) fn unserved_topics(
        &self,
        id: &GroupId,
        group: &UnservedGroup,
    ) -> Result<BTreeSet<String>, GroupRefusal> {
        if group.is_share() {
            return Err(GroupRefusal::GroupIdNotFound { group: id.clone() });
        }
        Ok(if self.has_members(id, group) { group.sources().into_keys().collect() } else { BTreeSet::new() })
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
        if group.has_share_state() {
            return Err(GroupRefusal::UnsupportedVersion);
        }
        Ok(group.tombstones(id))
    }

    /// The group's row in a listing.
    pub(crate) fn listed_unserved(&self, id: &GroupId, group: &UnservedGroup) -> ListedGroup {
        ListedGroup {
            group: id.clone(),
            protocol_type: group.kind.name.into(),
            state: if self.has_members(id, group) { group.busy_state() } else { "Empty" },
            group_type: group.kind.name,
        }
    }

    fn has_members(&self, id: &GroupId, group: &UnservedGroup) -> bool {
        group.members().into_iter().any(|member| self.has_session(id, member))
    }

    fn has_session(&self, id: &GroupId, member: &MemberId) -> bool {
        let timer = TimerKind::Session(member.clone()).of(id);
        !self.volatile.is_loaded || self.volatile.timers.due_at(&timer).is_some()
    }

    fn member_epoch(
        &self,
        id: &GroupId,
        group: &UnservedGroup,
        member: &MemberId,
    ) -> Result<i32, GroupRefusal> {
        if group.has_member(member) && self.has_session(id, member) {
            return Ok(group.member_epoch(member));
        }
        Err(GroupRefusal::UnknownMemberId { member_id: member.clone() })
    }
}

/// Whether the member has held the task of every one of these partitions since `epoch`, or before.
fn has_held(group: &UnservedGroup, member: &MemberId, topics: &[TopicOffsets], epoch: i32) -> bool {
    let sources = group.sources();
    let tasks = group.tasks(member);
    topics.iter().all(|topic| {
        let held = sources.get(&*topic.topic).and_then(|subtopology| tasks.get(subtopology));
        let since = |partition| held?.get(partition);
        topic.partitions.iter().all(|offset| since(&offset.partition).is_some_and(|since| *since <= epoch))
    })
}
