//! The durable state of a streams group.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;

use fencepost_types::{Millis, TopicName};

use crate::endpoints::EndpointList;
use crate::partitioning::Layout;
use crate::streams_record::{
    CurrentTasks, FIRST_EPOCH, StreamsGroupEpoch, StreamsMemberMetadata, StreamsRecord,
};
use crate::task::{SubtopologyId, Task, TaskId, TaskRole, Tasks};
use crate::topology::Topology;
use crate::{GroupId, InstanceId, MemberId, MemberState, SharedMap, SharedSet, TargetAssignmentEpoch};

/// A streams group, built by replaying its records. Each decision clones it, which takes constant time.
///
/// It exists while it has a record without a tombstone: compaction can put any of them first, and each of them makes
/// Kafka's loader create the group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct StreamsGroup {
    epoch: Option<Arc<StreamsGroupEpoch>>,
    target_epoch: Option<TargetAssignmentEpoch>,
    /// `Some(None)` if the record cannot be read.
    topology: Option<Option<Arc<StoredTopology>>>,
    pub(crate) members: SharedMap<MemberId, StreamsMember>,
    pub(crate) targets: SharedMap<MemberId, Arc<Tasks>>,
    pub(crate) static_members: SharedMap<InstanceId, MemberId>,
    /// Who has each task in any role, assigned or pending revocation. It is kept by member and not by process, so that
    /// one holder's release does not hide another in the same process (KAFKA-21401).
    holders: SharedMap<TaskId, SharedSet<MemberId>>,
}

/// A group's topology.
#[derive(Debug, PartialEq, Eq, Hash)]
pub struct StoredTopology {
    /// As the first member stated it.
    pub stated: Arc<Topology>,
    /// The subtopology that reads each source and repartition topic.
    pub readers: BTreeMap<TopicName, SubtopologyId>,
}

/// A member of a streams group. It exists while one of its two records does.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct StreamsMember {
    /// What it says about itself.
    pub metadata: Arc<StreamsMemberMetadata>,
    /// Its epoch and tasks.
    pub current: Arc<CurrentTasks>,
    has_metadata: bool,
    has_current: bool,
}

impl CurrentTasks {
    /// The tasks that the member holds: those assigned, then those pending revocation.
    pub fn held(&self) -> impl Iterator<Item = &Task> {
        self.assigned.keys().chain(self.pending_revocation.keys())
    }

    /// The epoch since which the member has had this task as an active one, unless it has given it up.
    pub fn active_since(&self, id: &TaskId) -> Option<i32> {
        let task = id.as_role(TaskRole::Active);
        self.assigned.get(&task).or_else(|| self.pending_revocation.get(&task)).copied()
    }
}

impl StreamsGroup {
    /// Applies a record.
    pub(crate) fn apply(&mut self, record: StreamsRecord) {
        match record {
            StreamsRecord::Epoch(value) => self.epoch = value.map(Arc::new),
            StreamsRecord::Member(member_id, value) => self.replay_member(&member_id, value),
            StreamsRecord::TargetEpoch(value) => self.target_epoch = value,
            StreamsRecord::Target(member_id, Some(tasks)) => {
                self.targets.insert(member_id, tasks);
            }
            StreamsRecord::Target(member_id, None) => {
                self.targets.remove(&member_id);
            }
            StreamsRecord::Current(member_id, value) => self.replay_current(&member_id, value),
            StreamsRecord::Topology(value) => self.topology = value.map(|it| it.map(StoredTopology::new)),
        }
    }

    /// Whether every record has been deleted.
    pub(crate) fn is_gone(&self) -> bool {
        let has_own_record = self.epoch.is_some() || self.target_epoch.is_some() || self.topology.is_some();
        !has_own_record && self.members.is_empty() && self.targets.is_empty()
    }

    /// The group epoch, and what was recorded with it.
    pub(crate) fn epoch(&self) -> Arc<StreamsGroupEpoch> {
        self.epoch.clone().unwrap_or_default()
    }

    /// The epoch that the target assignment was made for.
    pub(crate) fn target_epoch(&self) -> TargetAssignmentEpoch {
        self.target_epoch.unwrap_or(TargetAssignmentEpoch { epoch: FIRST_EPOCH, timestamp: Millis(0) })
    }

    pub(crate) fn topology(&self) -> Option<&Arc<StoredTopology>> {
        self.topology.as_ref()?.as_ref()
    }

    /// Kafka's name of the group's state.
    pub(crate) fn state(&self) -> &'static str {
        let epoch = self.epoch();
        let target_epoch = self.target_epoch().epoch;
        let is_reconciled = |member: &StreamsMember| {
            member.current.state == MemberState::Stable && member.current.member_epoch == target_epoch
        };
        if self.members.is_empty() {
            "Empty"
        } else if self.topology().is_none_or(|it| it.stated.epoch != epoch.validated_topology_epoch) {
            "NotReady"
        } else if epoch.epoch > target_epoch {
            "Assigning"
        } else if self.members.values().all(is_reconciled) {
            "Stable"
        } else {
            "Reconciling"
        }
    }

    /// The topics whose offsets are in use.
    pub(crate) fn subscribed_topics(&self) -> impl Iterator<Item = &TopicName> {
        self.topology().filter(|_| !self.members.is_empty()).into_iter().flat_map(|it| it.readers.keys())
    }

    /// Whether `member_id` may take `task`. An active task has one owner, and a process has a task once in any role,
    /// because its threads share the task's directory.
    pub(crate) fn is_free(&self, task: &Task, member_id: &MemberId) -> bool {
        let process_id = &self.members[member_id].metadata.process_id;
        let holders = self.holders.get(&task.id).into_iter().flat_map(|holders| holders.keys());
        holders.filter(|holder| *holder != member_id).map(|holder| &self.members[holder]).all(|other| {
            let is_owned = task.role == TaskRole::Active && other.current.active_since(&task.id).is_some();
            !is_owned && other.metadata.process_id != *process_id
        })
    }

    /// The list of all members' endpoints.
    pub(crate) fn endpoints(&self, layout: &Layout) -> EndpointList {
        let mut list = EndpointList::default();
        for (member_id, member) in self.members.iter() {
            list.put(member_id, &member.metadata, &member.current, layout);
        }
        list
    }

    /// The records that delete the group. Kafka's loader insists on this order.
    ///
    /// Source: Kafka StreamsGroup.createGroupTombstoneRecords.
    pub(crate) fn tombstones(&self) -> Vec<StreamsRecord> {
        let members: BTreeSet<&MemberId> = self.members.keys().chain(self.targets.keys()).collect();
        let members = || members.iter().copied().cloned();
        let mut records: Vec<StreamsRecord> = members().map(|id| StreamsRecord::Current(id, None)).collect();
        records.extend(members().map(|id| StreamsRecord::Target(id, None)));
        records.push(StreamsRecord::TargetEpoch(None));
        records.extend(members().map(|id| StreamsRecord::Member(id, None)));
        records.extend([StreamsRecord::Epoch(None), StreamsRecord::Topology(None)]);
        records
    }

    fn replay_member(&mut self, member_id: &MemberId, value: Option<Arc<StreamsMemberMetadata>>) {
        let mut member = self.members.get(member_id).cloned().unwrap_or_default();
        if let Some(instance_id) = &member.metadata.instance_id
            && self.static_members.get(instance_id) == Some(member_id)
        {
            self.static_members.remove(instance_id);
        }
        member.has_metadata = value.is_some();
        member.metadata = value.unwrap_or_default();
        if let Some(instance_id) = &member.metadata.instance_id {
            self.static_members.insert(instance_id.clone(), member_id.clone());
        }
        self.put(member_id, member);
    }

    fn replay_current(&mut self, member_id: &MemberId, value: Option<Arc<CurrentTasks>>) {
        let mut member = self.members.get(member_id).cloned().unwrap_or_default();
        member.has_current = value.is_some();
        let earlier = core::mem::replace(&mut member.current, value.unwrap_or_default());
        let before: BTreeSet<&TaskId> = earlier.held().map(|task| &task.id).collect();
        let after: BTreeSet<&TaskId> = member.current.held().map(|task| &task.id).collect();
        for id in before.symmetric_difference(&after).copied() {
            let mut holders = self.holders.get(id).cloned().unwrap_or_default();
            if holders.remove(member_id).is_none() {
                holders.put(member_id.clone());
            }
            if holders.is_empty() {
                self.holders.remove(id);
            } else {
                self.holders.insert(id.clone(), holders);
            }
        }
        self.put(member_id, member);
    }

    fn put(&mut self, member_id: &MemberId, member: StreamsMember) {
        if member.has_metadata || member.has_current {
            self.members.insert(member_id.clone(), member);
        } else {
            self.members.remove(member_id);
        }
    }

    /// Panics if an invariant is broken.
    pub(crate) fn check(&self, id: &GroupId) {
        let mut active = BTreeSet::new();
        let mut held = BTreeSet::new();
        for (member_id, member) in self.members.iter() {
            for task in member.current.held() {
                assert!(
                    task.role != TaskRole::Active || active.insert(task),
                    "{task:?} of {id} is held twice"
                );
                held.insert((&task.id, member_id));
            }
        }
        let indexed = self.holders.iter().flat_map(|(task, all)| all.keys().map(move |one| (task, one)));
        assert!(indexed.eq(held), "the holders of {id} are not those of its members");
        for (instance_id, member_id) in self.static_members.iter() {
            assert_eq!(self.members[member_id].metadata.instance_id.as_ref(), Some(instance_id), "{id}");
        }
    }
}

impl StoredTopology {
    fn new(stated: Arc<Topology>) -> Arc<Self> {
        let subtopologies = stated.subtopologies.iter();
        let readers = subtopologies.flat_map(|it| it.inputs().map(|topic| (topic.clone(), it.id.clone())));
        let readers = readers.collect();
        Arc::new(Self { stated, readers })
    }
}
