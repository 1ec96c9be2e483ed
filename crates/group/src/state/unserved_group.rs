//! What the log says about a share group or a streams group, which only Kafka's coordinator serves.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
use fencepost_records::persisted::{
    StreamsGroupCurrentMemberAssignmentValue, StreamsGroupMetadataValue,
    StreamsGroupTargetAssignmentMetadataValue, StreamsGroupTopologyValue,
};
use fencepost_types::PartitionIndex;
use fencepost_types::wire::{Decoded, Reader};

use crate::{GroupId, GroupRecord, MemberId};

/// The record types of one kind of group (storage-formats §13).
#[derive(Debug, PartialEq, Eq, Hash)]
pub struct Kind {
    /// The group type and the protocol type in a listing.
    pub name: &'static str,
    member: i16,
    target: i16,
    current: i16,
    target_epoch: i16,
    /// The other records without a member id, in the order in which Kafka deletes them.
    last: [i16; 2],
}

const SHARE_EPOCH: i16 = 11;
const SHARE_STATE: i16 = 15;
const STREAMS_EPOCH: i16 = 17;
const STREAMS_TOPOLOGY: i16 = 23;
/// The state of a streams member that has its target assignment.
const STREAMS_MEMBER_STABLE: i8 = 1;

/// Share groups (KIP-932).
pub const SHARE: Kind = Kind {
    name: "share",
    member: 10,
    target: 13,
    current: 14,
    target_epoch: 12,
    last: [SHARE_STATE, SHARE_EPOCH],
};

/// Streams groups (KIP-1071).
pub const STREAMS: Kind = Kind {
    name: "streams",
    member: 19,
    target: 21,
    current: 22,
    target_epoch: 20,
    last: [STREAMS_EPOCH, STREAMS_TOPOLOGY],
};

impl Kind {
    /// The kind of group that has records of this type.
    pub fn of(record_type: i16) -> Option<&'static Self> {
        [&SHARE, &STREAMS].into_iter().find(|kind| {
            kind.is_per_member(record_type)
                || kind.target_epoch == record_type
                || kind.last.contains(&record_type)
        })
    }

    /// Whether the key of this record type has a member id.
    pub fn is_per_member(&self, record_type: i16) -> bool {
        [self.member, self.target, self.current].contains(&record_type)
    }
}

/// The live records of a group. It exists while it has one: compaction can put any of them first, and each of them
/// makes Kafka's loader create the group.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct UnservedGroup {
    /// The kind of its newest record.
    pub kind: &'static Kind,
    // allow(kept): `apply` copies each value
    values: BTreeMap<(i16, Option<MemberId>), Bytes>,
}

impl UnservedGroup {
    /// A group without records.
    pub fn new(kind: &'static Kind) -> Self {
        Self { kind, values: BTreeMap::new() }
    }

    /// Applies a record, or its tombstone.
    pub fn apply(&mut self, record_type: i16, member: Option<&MemberId>, value: Option<&Bytes>) {
        let key = (record_type, member.cloned());
        let Some(value) = value else {
            self.values.remove(&key);
            return;
        };
        self.kind = Kind::of(record_type).unwrap_or(self.kind);
        // A copy, because a slice would keep the whole batch in memory.
        self.values.insert(key, Bytes::copy_from_slice(value));
    }

    /// Whether every record has been deleted.
    pub fn is_gone(&self) -> bool {
        self.values.is_empty()
    }

    /// Whether it is a share group, which has no committed offsets.
    pub fn is_share(&self) -> bool {
        *self.kind == SHARE
    }

    /// The members in the log.
    pub fn members(&self) -> BTreeSet<&MemberId> {
        let of_members = self.values.keys().filter(|(record_type, _)| *record_type != self.kind.target);
        of_members.filter_map(|(_, member)| member.as_ref()).collect()
    }

    /// Whether the log has this member.
    pub fn has_member(&self, member: &MemberId) -> bool {
        let has = |record_type| self.values.contains_key(&(record_type, Some(member.clone())));
        has(self.kind.member) || has(self.kind.current)
    }

    /// The records that delete the group. Kafka's loader insists on this order, and on each of these tombstones even if
    /// its record was never written.
    ///
    /// Source: Kafka StreamsGroup.createGroupTombstoneRecords, ShareGroup.createGroupTombstoneRecords.
    pub fn tombstones(&self, group: &GroupId) -> Vec<GroupRecord> {
        let members: BTreeSet<_> = self.values.keys().filter_map(|(_, member)| member.as_ref()).collect();
        let each = |record_type| members.iter().map(move |member| (record_type, Some((*member).clone())));
        let mut keys: Vec<_> = each(self.kind.current).chain(each(self.kind.target)).collect();
        keys.push((self.kind.target_epoch, None));
        keys.extend(each(self.kind.member));
        keys.extend(self.kind.last.map(|record_type| (record_type, None)));
        let tombstone = |(record_type, member)| GroupRecord::Unserved {
            group: group.clone(),
            record_type,
            member,
            value: None,
        };
        keys.into_iter().map(tombstone).collect()
    }

    /// Whether a share coordinator may hold state for the group: one of the record's three lists of topics is not empty.
    pub fn has_share_state(&self) -> bool {
        let is_empty = |reader: &mut Reader, _| Ok(reader.take(3)? == [1, 1, 1][..]);
        self.values.contains_key(&(SHARE_STATE, None)) && self.read(SHARE_STATE, None, is_empty) != Some(true)
    }

    /// The state of the group while it has members.
    ///
    /// Source: Kafka StreamsGroup.maybeUpdateGroupState.
    pub fn busy_state(&self) -> &'static str {
        if self.is_share() {
            return "Stable";
        }
        let metadata = self.read(STREAMS_EPOCH, None, StreamsGroupMetadataValue::decode);
        let topology_epoch = self.topology().map(|topology| topology.epoch);
        let Some(metadata) = metadata.filter(|it| Some(it.validated_topology_epoch) == topology_epoch) else {
            return "NotReady";
        };
        let target = self.read(STREAMS.target_epoch, None, StreamsGroupTargetAssignmentMetadataValue::decode);
        let Some(target) = target.filter(|target| target.assignment_epoch >= metadata.epoch) else {
            return "Assigning";
        };
        let is_reconciled = |member| {
            self.current(member).is_some_and(|current| {
                current.state == STREAMS_MEMBER_STABLE && current.member_epoch == target.assignment_epoch
            })
        };
        if self.members().into_iter().all(is_reconciled) { "Stable" } else { "Reconciling" }
    }

    /// The epoch of a streams member.
    pub fn member_epoch(&self, member: &MemberId) -> i32 {
        self.current(member).map_or(0, |current| current.member_epoch)
    }

    /// The topics that a streams group reads, each with its subtopology.
    pub fn sources(&self) -> BTreeMap<String, String> {
        let mut sources = BTreeMap::new();
        for subtopology in self.topology().into_iter().flat_map(|topology| topology.subtopologies) {
            let repartitioned = subtopology.repartition_source_topics.into_iter().map(|topic| topic.name);
            for topic in subtopology.source_topics.into_iter().chain(repartitioned) {
                sources.insert(topic, subtopology.subtopology_id.clone());
            }
        }
        sources
    }

    /// The active tasks that a streams member has not given up, by subtopology, with the epoch at which it got each.
    pub fn tasks(&self, member: &MemberId) -> BTreeMap<String, BTreeMap<PartitionIndex, i32>> {
        let mut tasks: BTreeMap<String, BTreeMap<PartitionIndex, i32>> = BTreeMap::new();
        let Some(current) = self.current(member) else { return tasks };
        let mut add = |subtopology, partitions: Vec<i32>, epochs: Option<Vec<i32>>| {
            let epochs = epochs.filter(|epochs| epochs.len() == partitions.len());
            let epochs = epochs.unwrap_or_else(|| alloc::vec![current.member_epoch; partitions.len()]);
            tasks
                .entry(subtopology)
                .or_default()
                .extend(partitions.into_iter().map(PartitionIndex).zip(epochs));
        };
        for revoked in current.active_tasks_pending_revocation {
            add(revoked.subtopology_id, revoked.partitions, revoked.assignment_epochs);
        }
        for active in current.active_tasks {
            add(active.subtopology_id, active.partitions, active.assignment_epochs);
        }
        tasks
    }

    fn topology(&self) -> Option<StreamsGroupTopologyValue> {
        self.read(STREAMS_TOPOLOGY, None, StreamsGroupTopologyValue::decode)
    }

    fn current(&self, member: &MemberId) -> Option<StreamsGroupCurrentMemberAssignmentValue> {
        self.read(STREAMS.current, Some(member), StreamsGroupCurrentMemberAssignmentValue::decode)
    }

    /// A record's value. One that cannot be read tells nothing, but still holds the group's id: the early access
    /// releases used other layouts under the same version.
    fn read<T>(
        &self,
        record_type: i16,
        member: Option<&MemberId>,
        decode: impl FnOnce(&mut Reader, i16) -> Decoded<T>,
    ) -> Option<T> {
        let mut reader = Reader::new(self.values.get(&(record_type, member.cloned()))?.clone());
        let version = reader.i16().ok().filter(|version| *version == 0)?;
        decode(&mut reader, version).ok()
    }
}
