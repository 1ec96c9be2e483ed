//! The settings of a replica, apart from those of its log.

use fencepost_records::AppendRules;
use fencepost_storage::CleanerConfig;

/// What the high watermark of a leader follows, and so what an acknowledgement promises.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum HighWatermarkRule {
    /// The end of what this replica has synced. An acknowledged record survives a power failure.
    OwnDisk,
    /// The end of the log. An acknowledged record survives a crash of the process, as by default in Kafka.
    PageCache {
        /// `flush.messages`: an append that leaves this many records unsynced is acknowledged only after a sync.
        flush_messages: i64,
        /// `flush.ms`: the longest a record stays unsynced; `i64::MAX` for no limit.
        flush_ms: i64,
    },
}

/// The settings of one replica.
#[derive(Clone, Copy, Debug)]
pub struct ReplicaConfig {
    /// When an append is acknowledged.
    pub high_watermark_rule: HighWatermarkRule,
    /// What a produced batch must satisfy.
    pub rules: AppendRules,
    /// `transaction.partition.verification.enable`.
    pub verifies_transactions: bool,
    /// How the log is compacted, if its cleanup policy says so.
    pub cleaner: CleanerConfig,
    /// `file.delete.delay.ms`: how long the files of a removed segment stay on the disk.
    pub file_delete_delay_ms: i64,
}
