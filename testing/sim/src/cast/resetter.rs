//! An operator who keeps moving the start offsets of a share group, or deleting it and creating it again. A group that is created
//! again repeats its state epoch, so only the leader can tell that its state is out of date.

use std::rc::Rc;

use fencepost_client::requests::code;
use fencepost_history::share::ShareEvent;
use fencepost_kit::{Rng, share_groups};
use fencepost_protocol::messages::alter_share_group_offsets_request::Partitions;
use fencepost_protocol::messages::{AlterShareGroupOffsetsResponse, DeleteGroupsRequest};
use fencepost_types::{ErrorCode, TopicPartition};

use super::stage::{PARTITIONS, Stage};
use crate::client::{PATIENCE_MS_MAX, SimClient};
use crate::cluster::QUEUE;

const NAME: &str = "resetter";

pub(crate) struct Resetter {
    stage: Rc<Stage>,
    group: &'static str,
    client: SimClient,
    rng: Rng,
}

impl Resetter {
    pub(crate) fn new(stage: &Rc<Stage>, group: &'static str) -> Self {
        // A copy of a request could take effect after the next reset, which no history could explain.
        let client = stage.client(NAME, false).without_copies().with_patience(PATIENCE_MS_MAX);
        Self { stage: Rc::clone(stage), group, client, rng: stage.handle.fork_rng() }
    }

    /// Creates the group, and resets it until the faults end.
    pub(crate) async fn work(mut self, may_delete: bool) {
        self.reset(false).await;
        for _ in self.stage.steps(self.rng.range(1, 8)) {
            self.stage.handle.sleep(self.rng.below(2_500)).await;
            if self.stage.handle.is_at_peace() {
                break;
            }
            let deletes = may_delete && !self.rng.one_in(3);
            self.reset(deletes).await;
        }
    }

    async fn reset(&mut self, deletes: bool) {
        let since_us = self.stage.handle.elapsed_us();
        if deletes {
            let request = DeleteGroupsRequest { groups_names: vec![self.group.to_owned()] };
            let code =
                self.client.ask(2, &request, |response| code(response.results[0].error_code)).await.code;
            assert!(
                matches!(code, ErrorCode::None | ErrorCode::GroupIdNotFound),
                "fatal error: DeleteGroups is answered {code}"
            );
        }
        let starts = PARTITIONS.map(|partition_index| {
            let end = self.stage.known(&TopicPartition::new(QUEUE, partition_index)).end;
            Partitions { partition_index, start_offset: self.rng.pick(&[0, end / 2, (end - 2).max(0), end]) }
        });
        let mut request = share_groups::alter_offset(self.group, QUEUE, 0);
        request.topics[0].partitions = starts.to_vec();
        let code = self.client.ask(0, &request, first_error).await.code;
        assert!(code.is_none(), "fatal error: AlterShareGroupOffsets is answered {code}");
        for Partitions { partition_index, start_offset } in starts {
            let (group, partition) =
                (self.group.to_owned(), TopicPartition::new(QUEUE, partition_index).to_string());
            self.stage.record_share(NAME, ShareEvent::Reset { group, partition, since_us, start_offset });
        }
    }
}

fn first_error(response: &AlterShareGroupOffsetsResponse) -> ErrorCode {
    let rows = response.responses.iter().flat_map(|topic| &topic.partitions);
    code(rows.map(|row| row.error_code).find(|code| *code != 0).unwrap_or(response.error_code))
}
