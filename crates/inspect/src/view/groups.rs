//! Groups and how far behind they are.

use super::common::{Omission, Partition, SharedId};

crate::view! {
    /// The groups of a cluster.
    pub struct Groups {
        /// When it was read.
        pub at_ms: i64,
        /// How many groups there are, regardless of the limit.
        pub total: usize,
        /// By id.
        pub groups: Vec<Group>,
        /// What could not be examined.
        pub omissions: Vec<Omission>,
    }

    /// One group.
    #[derive(Default)]
    pub struct Group {
        /// The group id.
        pub group_id: String,
        /// The coordinator's broker id.
        pub coordinator: i32,
        /// `classic` or `consumer`; on Kafka also `share` or `streams`.
        pub group_type: String,
        /// Kafka's name of the state.
        pub state: String,
        /// The assignor, or the protocol of a classic group.
        pub assignor: String,
        /// The sum over `offsets`.
        pub lag_to_high_watermark: i64,
        /// The sum over `offsets`.
        pub lag_to_last_stable_offset: i64,
        /// By member id.
        pub members: Vec<Member>,
        /// Each partition with a committed or staged offset or an owner, by topic and index.
        pub offsets: Vec<GroupOffset>,
    }

    /// A member of a group.
    pub struct Member {
        /// The member id.
        pub member_id: String,
        /// The `group.instance.id` of a static member.
        pub instance_id: Option<String>,
        /// Its `client.id`.
        pub client_id: String,
        /// Its address.
        pub client_host: String,
        /// The partitions that it owns.
        pub assignment: Vec<Partition>,
    }

    /// A group's position in one partition.
    #[derive(Default)]
    pub struct GroupOffset {
        /// The topic's name.
        pub topic: String,
        /// The partition's index.
        pub partition: i32,
        /// The offset that the group reads next.
        pub committed_offset: Option<i64>,
        /// Where a read_committed reader stops.
        pub last_stable_offset: Option<i64>,
        /// Where a read_uncommitted reader stops.
        pub high_watermark: Option<i64>,
        /// The lag that Kafka's tools report.
        pub lag_to_high_watermark: Option<i64>,
        /// The offsets that a read_committed reader can fetch now.
        pub lag_to_last_stable_offset: Option<i64>,
        /// The lag in words where the number misleads, such as `1 left: marker only`.
        pub note: Option<String>,
        /// The member that owns the partition.
        pub member_id: Option<SharedId>,
        /// Whether an open transaction has staged an offset. A consumer cannot start here until it ends.
        pub unstable: bool,
        /// The staged offsets. Fencepost only.
        pub staged: Vec<StagedOffset>,
    }

    /// An offset that takes effect if its transaction commits.
    pub struct StagedOffset {
        /// The offset.
        pub offset: i64,
        /// The producer that staged it.
        pub producer_id: i64,
        /// The id that the producer id belongs to.
        pub transactional_id: Option<SharedId>,
    }
}
