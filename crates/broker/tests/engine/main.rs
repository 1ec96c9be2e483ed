//! Black-box tests of the engine: request frames in, responses out, on an in-memory disk. The tests control
//! the clock and the syncs.

mod admin_timeouts;
mod allocations;
mod amplification;
mod cleaning;
mod completing;
mod crash_points;
mod damaged_logs;
mod delayed_requests;
mod delete_records;
mod disk_trouble;
mod durability;
mod fetch;
mod fetch_memory;
mod fetch_waits;
mod group_offsets;
mod groups;
mod heavy_work;
mod key_effects;
mod lag;
mod log_starts;
mod lost_epochs;
mod manners;
mod marker_way;
mod metadata_damage;
mod metadata_snapshots;
mod partition_markers;
mod pinned_frames;
mod produce;
mod producer_budget;
mod response_size;
mod restart;
mod retries;
mod settings;
mod topic_deletion;
mod transaction_late_commit;
mod transaction_rotation;
mod transaction_time;
mod transaction_traps;
mod transaction_versions;
mod transactional_ids;
mod transactions;
mod wire;

use fencepost_kit as harness;
