//! The state of a streams task: how many inputs it has processed. Its changelog is the only copy that others can use.

use fencepost_client::requests::fetch_committed;
use fencepost_types::{Offset, TopicPartition};

use crate::cast::stage::Stage;
use crate::client::SimClient;

/// The most fetches between two heartbeats.
const FETCHES_MAX: u32 = 4;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Store {
    pub(super) count: u64,
    /// How far it has read the changelog.
    checkpoint: i64,
}

impl Store {
    /// Reads the changelog, and returns whether it has got to the end. As in Kafka Streams, that includes what open transactions
    /// have written. The end comes from the other workers, because a deposed leader would tell an old one.
    pub(super) async fn restore(
        &mut self,
        stage: &Stage,
        name: &str,
        client: &mut SimClient,
        changelog: &TopicPartition,
    ) -> bool {
        let end = stage.known(changelog).end;
        for _ in 0..FETCHES_MAX {
            if self.checkpoint >= end {
                break;
            }
            let request = fetch_committed(changelog, Offset(self.checkpoint), 0);
            let fetched = stage.fetch(name, client, &request, Some(1)).await;
            client.forget_leaders();
            let Ok(fetched) = fetched else { break };
            self.checkpoint = fetched.next;
            if let Some((_, value)) = fetched.records.last() {
                self.count = u64::from_be_bytes(value[..].try_into().expect("a worker wrote it"));
                stage.handle.mark(name, "restores from the changelog");
            }
        }
        self.checkpoint >= end
    }
}
