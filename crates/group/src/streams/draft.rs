//! Builds a decision about one streams group, applying each record to a copy of the group as it is added.

use alloc::sync::Arc;
use alloc::vec::Vec;

use fencepost_coordinator::{Decision, Token};
use fencepost_types::Now;

use crate::classic::draft::GroupDecision;
use crate::config::StreamsGroupConfig;
use crate::partitioning::Layout;
use crate::state::streams_group::StreamsGroup;
use crate::state::streams_memory::StreamsMemory;
use crate::streams::assignor::{MemberSpec, assign};
use crate::streams_record::{StreamsGroupEpoch, StreamsRecord};
use crate::timers::TimerKind;
use crate::{GroupId, GroupRecord, GroupShard, MemberId, Reply, Soft, TargetAssignmentEpoch};

/// A working copy of a group, with the records and soft-state changes produced so far.
pub struct StreamsDraft<'a> {
    /// The current time.
    pub now: Now,
    /// The group's settings.
    pub config: &'a StreamsGroupConfig,
    /// The group's name.
    pub id: GroupId,
    /// The working copy of the durable state.
    pub group: StreamsGroup,
    /// The working copy of the soft state.
    pub memory: StreamsMemory,
    /// The records to append.
    pub records: Vec<GroupRecord>,
    /// Changes to the timers.
    pub soft: Vec<Soft>,
}

impl GroupShard {
    /// Starts from a copy of `group`.
    pub(crate) fn streams_draft(&self, now: Now, id: &GroupId, group: &StreamsGroup) -> StreamsDraft<'_> {
        StreamsDraft {
            now,
            config: self.streams_config.group(id),
            id: id.clone(),
            group: group.clone(),
            memory: self.volatile.streams.get(id).cloned().unwrap_or_default(),
            records: Vec::new(),
            soft: Vec::new(),
        }
    }

    /// The records that delete the streams group with this id, if there is one.
    pub(crate) fn streams_tombstones(&self, id: &GroupId) -> Vec<GroupRecord> {
        self.streams.get(id).into_iter().flat_map(StreamsGroup::tombstones).map(|it| it.encode(id)).collect()
    }
}

impl StreamsDraft<'_> {
    /// Adds a record, and applies it to the copy.
    pub fn push(&mut self, record: StreamsRecord) {
        self.records.push(record.encode(&self.id));
        self.group.apply(record);
    }

    /// Converts the draft into the decision of a timer. The only change that a timer makes to `memory` is the end of a
    /// session, which follows from disarming its timer.
    pub fn finish_tick(self, token: Token) -> GroupDecision {
        Decision { soft: self.soft, ..Decision::write(self.records, token, Reply::Done) }
    }

    /// Makes a timer of the group due in `span_ms` milliseconds.
    pub fn arm(&mut self, kind: TimerKind, span_ms: i32) {
        self.soft.push(Soft::Arm(kind.of(&self.id), self.now.mono.plus_ms(i64::from(span_ms))));
    }

    /// Cancels one of the group's timers.
    pub fn disarm(&mut self, kind: TimerKind) {
        self.soft.push(Soft::Disarm(kind.of(&self.id)));
    }

    /// Logs `recorded` with the next group epoch.
    pub fn bump_epoch(&mut self, recorded: StreamsGroupEpoch) {
        let epoch = recorded.epoch.saturating_add(1);
        self.push(StreamsRecord::Epoch(Some(StreamsGroupEpoch { epoch, ..recorded })));
    }

    /// Whether the target assignment is behind the group epoch.
    pub fn needs_assignment(&self) -> bool {
        self.group.epoch().epoch > self.group.target_epoch().epoch
    }

    /// Computes and logs the target assignment. A topology that is not validated has no tasks, so all are revoked.
    pub fn assign(&mut self, layout: &Layout) {
        let specs = self.group.members.iter().map(|(member_id, member)| MemberSpec {
            process_id: &member.metadata.process_id,
            assigned: &member.current.assigned,
            task_offsets: self.memory.members.get(member_id).map(|reported| &*reported.task_offsets),
        });
        let specs: Vec<MemberSpec<'_>> = specs.collect();
        let targets = assign(&specs, &layout.subtopologies, self.config.num_standby_replicas);
        let members: Vec<MemberId> = self.group.members.keys().cloned().collect();
        for (member_id, target) in members.into_iter().zip(targets) {
            if self.group.targets.get(&member_id).is_none_or(|known| **known != target) {
                self.push(StreamsRecord::Target(member_id, Some(Arc::new(target))));
            }
        }
        let epoch = TargetAssignmentEpoch { epoch: self.group.epoch().epoch, timestamp: self.now.wall };
        self.push(StreamsRecord::TargetEpoch(Some(epoch)));
    }
}
