//! Takes the members out of all groups. They are dead, or have gone on after the point and would commit offsets from that time.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use fencepost_coordinator::{LogPosition, Record, Shard, Token};
use fencepost_group::{FullShard, GroupConfig, GroupRecord};
use fencepost_records::{BatchBuilder, Batches};
use fencepost_types::{Nanos, Now, Offset, ProducerEpoch, ProducerId};

use super::logs::{Logs, Restoring};
use crate::error::{Error, Result};
use crate::format::contents::LogId;

/// How far each step advances the coordinator's clock: further than any timeout of a member.
const STEP_MS: i64 = 1 << 32;
/// The number of steps. One timeout can start another, as when a session ends and a rebalance begins.
const STEPS: i64 = 16;
/// A dummy log position for the replay. Only offset commits depend on their position, and they are skipped.
const POSITION: LogPosition = LogPosition {
    offset: Offset(0),
    producer_id: ProducerId::NONE,
    producer_epoch: ProducerEpoch::NONE,
    is_transactional: false,
};

/// The coordinators of `__consumer_offsets`, without the offsets.
#[derive(Default)]
pub(super) struct Groups(BTreeMap<LogId, FullShard>);

impl Groups {
    /// Replays the group records in `batches`. An unreadable record is skipped, as the restored node will
    /// skip it.
    pub(super) fn replay(&mut self, log: LogId, batches: Bytes) {
        let shard = self.0.entry(log).or_insert_with(|| {
            let config = GroupConfig {
                offsets_retention_check_interval_ms: (STEPS + 1) * STEP_MS,
                ..GroupConfig::default()
            };
            FullShard::new(Arc::new(config), Arc::default())
        });
        // Transactional batches have only offset commits, which do not affect the members.
        let batches = Batches::new(batches).flatten().filter(|batch| !batch.header().is_transactional());
        let records =
            batches.filter_map(|batch| batch.records().ok()).flat_map(|all| all.map_while(|it| it.ok()));
        for record in records {
            match GroupRecord::decode(record.key.as_ref(), record.value.as_ref()) {
                Ok(Some(GroupRecord::OffsetCommit { .. }) | None) | Err(_) => {}
                Ok(Some(record)) => shard.replay(POSITION, &record),
            }
        }
    }

    /// Lets every session expire at once, so the records are those that the coordinator would write later.
    pub(super) fn empty(self, logs: &mut Logs) -> Result<()> {
        let wall = logs.now.wall;
        for (log, mut shard) in self.0 {
            let Restoring { log, epoch, .. } = logs.all.get_mut(&log).expect("its records were appended");
            shard.loaded(Now { wall, mono: Nanos(0) });
            for now in (1..=STEPS).map(|step| Now { wall, mono: Nanos(0).plus_ms(step * STEP_MS) }) {
                while shard.next_deadline().is_some_and(|deadline| deadline.is_due(now)) {
                    let decision =
                        shard.decide(now, Token(0), &FullShard::tick()).expect("a tick is never refused");
                    let mut batch = BatchBuilder::new(Offset(0), *epoch);
                    for record in &decision.records {
                        let (key, value) = record.encode();
                        batch.append(wall, key.as_deref(), value.as_deref(), &[]);
                        shard.replay(POSITION, record);
                    }
                    if !decision.records.is_empty() {
                        let batch = batch.build().expect("a batch that is not compressed can be built");
                        log.append_as_coordinator(logs.now, &batch, *epoch, None, false)
                            .map_err(Error::unwritable)?;
                    }
                    decision.soft.into_iter().for_each(|soft| shard.absorb(now, soft));
                }
            }
        }
        Ok(())
    }
}
