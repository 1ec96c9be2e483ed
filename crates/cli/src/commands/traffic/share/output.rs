//! Prints acquired records, and acknowledges those that have reached stdout.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;

use fencepost_client::committed::{Status, classify};
use fencepost_client::protocol::messages::{fetch_response, share_acknowledge_request};
use fencepost_client::types::{Offset, Uuid};
use fencepost_inspect::decoding::Registry;

use super::acknowledgements::{AcknowledgeType, batches, delivery_count};
use super::leaders::{Fetched, ShareSession};
use crate::commands::group::share::ISOLATION_LEVEL;
use crate::commands::traffic::printing::Printer;
use crate::commands::traffic::reader::{damaged, decoder, end_of_intact};
use crate::prelude::*;

type Acknowledgements = BTreeMap<Uuid, Vec<share_acknowledge_request::Partitions>>;

pub(super) struct Output<'a> {
    pub(super) session: &'a Session,
    pub(super) printer: Printer<'a>,
    pub(super) registry: Option<Arc<dyn Registry>>,
    /// `None` keeps the records until the share session closes.
    pub(super) outcome: Option<AcknowledgeType>,
    pub(super) reads_committed: bool,
    /// Whether the next transactional record brings a warning that it may be aborted.
    pub(super) warns_of_aborted: bool,
    pub(super) records_left: u64,
}

impl Output<'_> {
    pub(super) async fn deliver(
        &mut self,
        leader: &mut ShareSession,
        fetched: &[Fetched],
    ) -> Result<(), Failure> {
        let (mut acknowledgements, mut printed) = (Acknowledgements::new(), Ok(()));
        for it in fetched {
            if printed.is_ok() && self.records_left > 0 {
                printed = self.print(it, &mut acknowledgements).await;
            }
        }
        if !acknowledgements.is_empty()
            && let Err(error) = leader.acknowledge(acknowledgements).await
        {
            self.session.warn(format!("printed records may be delivered again: {error}"));
        }
        printed
    }

    async fn print(
        &mut self,
        fetched: &Fetched,
        acknowledgements: &mut Acknowledgements,
    ) -> Result<(), Failure> {
        let Fetched { topic_id, partition, answer } = fetched;
        let acquired = &answer.acquired_records;
        let Some((first, last)) = acquired.first().zip(acquired.last()) else { return Ok(()) };
        let offsets = first.first_offset..last.last_offset.saturating_add(1);
        let from = Offset(offsets.start);
        let records = fetch_response::Partitions {
            records: answer.records.clone(),
            aborted_transactions: None,
            ..Default::default()
        };
        let decoder = decoder(self.registry.as_deref(), &records, offsets).await?;
        let (mut printed, mut written) = (Vec::new(), Ok(()));
        let end = classify(&records, from, &mut |mut record| {
            if record.offset.0 > last.last_offset {
                return ControlFlow::Break(());
            }
            let count = delivery_count(acquired, record.offset.0).filter(|_| !record.batch.is_control());
            let Some(count) = count else { return ControlFlow::Continue(()) };
            if record.batch.is_transactional() {
                record.status = self.transactional_status();
            }
            printed.push(record.offset.0);
            self.printer.set_delivery_count(count);
            written = self.printer.print(partition, record, &decoder);
            self.records_left -= 1;
            if written.is_err() || self.records_left == 0 {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        });
        written.and_then(|()| self.session.flush())?;
        // After a damaged batch, nothing beyond the last printed record is known to be a gap.
        let end_offset = end.as_ref().map_or(from.0, |end| end.0);
        let acknowledgement_batches = batches(acquired, &printed, end_offset, self.outcome);
        if !acknowledgement_batches.is_empty() {
            let partition_index = answer.partition_index;
            let row = share_acknowledge_request::Partitions { partition_index, acknowledgement_batches };
            acknowledgements.entry(*topic_id).or_default().push(row);
        }
        end.map(drop).map_err(|why| damaged(partition, end_of_intact(&records, from), &why))
    }

    fn transactional_status(&mut self) -> Status {
        if std::mem::take(&mut self.warns_of_aborted) {
            self.session.warn(format!(
                "the group also gets aborted records, because its {ISOLATION_LEVEL} is read_uncommitted"
            ));
        }
        if self.reads_committed { Status::Committed } else { Status::Undecided }
    }
}
