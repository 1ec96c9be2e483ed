//! Routes each record to the state of its kind of group.

use fencepost_coordinator::LogPosition;

use crate::shard::GroupShard;
use crate::state::unserved_group;
use crate::streams_record::StreamsRecord;
use crate::{GroupId, GroupRecord};

impl GroupShard {
    /// Applies one record. Compaction can put the offsets of a streams or share group before or after its other records,
    /// and in neither order do they make it a classic group.
    pub(crate) fn replay_record(&mut self, at: LogPosition, record: &GroupRecord) {
        let id = record.group();
        if let GroupRecord::Unserved { record_type, member, value, .. } = record {
            if let Some(record) = StreamsRecord::decode(*record_type, member.as_ref(), value.as_ref()) {
                let group = self.streams.entry(id.clone()).or_default();
                group.apply(record);
                if group.is_gone() {
                    self.streams.remove(id);
                }
            } else if unserved_group::is_per_member(*record_type).is_some() {
                let group = self.unserved.entry(id.clone()).or_default();
                group.apply(*record_type, member.as_ref(), value.as_ref());
                if group.is_gone() {
                    self.unserved.remove(id);
                }
            }
            if !self.is_streams_or_share(id) {
                self.durable.keep_offsets_of(id);
            } else if value.is_some() {
                self.durable.groups.remove(id);
            }
        } else if matches!(record, GroupRecord::OffsetCommit { .. })
            && self.is_streams_or_share(id)
            && !self.durable.groups.contains_key(id)
        {
            self.durable.replay(at, record);
            self.durable.groups.remove(id);
        } else {
            self.durable.replay(at, record);
        }
    }

    /// Whether the log has records of a streams or share group with this id.
    pub(crate) fn is_streams_or_share(&self, id: &GroupId) -> bool {
        self.streams.contains_key(id) || self.unserved.contains_key(id)
    }
}
