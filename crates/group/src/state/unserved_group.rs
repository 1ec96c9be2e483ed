//! What the log says about a share group, which only Kafka's coordinator serves.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::{GroupId, GroupRecord, MemberId};

// The record types of a share group (storage-formats §13).
const MEMBER: i16 = 10;
const EPOCH: i16 = 11;
const TARGET_EPOCH: i16 = 12;
const TARGET: i16 = 13;
const CURRENT: i16 = 14;
const STATE: i16 = 15;
/// The start of a value of type [`STATE`] that names no topic: version 0, and three empty lists.
const NO_STATE: [u8; 5] = [0, 0, 1, 1, 1];

/// Whether a share group has records of this type, and if so whether their key has a member id.
pub fn is_per_member(record_type: i16) -> Option<bool> {
    match record_type {
        MEMBER | TARGET | CURRENT => Some(true),
        EPOCH | TARGET_EPOCH | STATE => Some(false),
        _ => None,
    }
}

/// The live records of a group. It exists while it has one: compaction can put any of them first, and each of them
/// makes Kafka's loader create the group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct UnservedGroup {
    keys: BTreeSet<(i16, Option<MemberId>)>,
    /// Whether a share coordinator may hold state for the group.
    pub has_share_state: bool,
}

impl UnservedGroup {
    /// Applies a record, or its tombstone.
    pub fn apply(&mut self, record_type: i16, member: Option<&MemberId>, value: Option<&Bytes>) {
        let key = (record_type, member.cloned());
        if value.is_some() {
            self.keys.insert(key);
        } else {
            self.keys.remove(&key);
        }
        if record_type == STATE {
            self.has_share_state = value.is_some_and(|value| !value.starts_with(&NO_STATE));
        }
    }

    /// Whether every record has been deleted.
    pub fn is_gone(&self) -> bool {
        self.keys.is_empty()
    }

    /// The members in the log.
    pub fn members(&self) -> BTreeSet<&MemberId> {
        let of_members = self.keys.iter().filter(|(record_type, _)| *record_type != TARGET);
        of_members.filter_map(|(_, member)| member.as_ref()).collect()
    }

    /// The records that delete the group. Kafka's loader insists on this order, and on each of these tombstones even if
    /// its record was never written.
    ///
    /// Source: Kafka ShareGroup.createGroupTombstoneRecords.
    pub fn tombstones(&self, group: &GroupId) -> Vec<GroupRecord> {
        let members: BTreeSet<_> = self.keys.iter().filter_map(|(_, member)| member.as_ref()).collect();
        let each = |record_type| members.iter().map(move |member| (record_type, Some((*member).clone())));
        let mut keys: Vec<_> = each(CURRENT).chain(each(TARGET)).collect();
        keys.push((TARGET_EPOCH, None));
        keys.extend(each(MEMBER));
        keys.extend([(STATE, None), (EPOCH, None)]);
        let tombstone = |(record_type, member)| GroupRecord::Unserved {
            group: group.clone(),
            record_type,
            member,
            value: None,
        };
        keys.into_iter().map(tombstone).collect()
    }
}
