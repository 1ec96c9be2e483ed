//! The commands that look into records: `topic record` and `topic search`.

use clap::{Args, value_parser};
use fencepost_client::types::TopicPartition;
use fencepost_inspect::limits::SEARCH_OFFSETS_MAX;
use fencepost_inspect::view::{self, Partition, WholeRecord, Window};

use super::positions::Position;
use crate::prelude::*;

#[derive(Args)]
pub(super) struct Record {
    /// The partition.
    #[arg(value_name = "TOPIC/PARTITION", add = complete::topics())]
    partition: Partition,
    /// The record's offset.
    #[arg(long, value_parser = value_parser!(i64).range(0..))]
    offset: i64,
}

impl Command for Record {
    const SPEC: Spec = Spec::new("topic record", "Show one record whole, with its headers and its outcome")
        .examples(&[("Look at a record that a consumer fails on", "topic record orders/0 --offset 550")])
        .prints::<WholeRecord>(&[
            Table::new(
                "",
                "offset TIME=timestamp_ms outcome visible +producer_id +producer_epoch KEY=key.data SIZE=value.size_bytes \
                 VALUE=value.data",
            ),
            Table::new("headers", "HEADER=key.data VALUE=value.data"),
        ])
        .one_row();

    async fn run(&self, session: &Session) -> Result<(), Failure> {
        let view = session.inspector().await?.record(&self.partition, self.offset).await?;
        session.print(&view)?;
        let of_headers = view.headers.iter().flat_map(|it| it.value.iter().chain([&it.key]));
        let is_cut = view.key.iter().chain(&view.value).chain(of_headers).any(|it| it.truncated);
        if is_cut || view.headers.len() < view.header_count {
            session.warn("the record is too large to show whole; `fencepost consume` prints all of it");
        }
        Ok(())
    }
}

#[derive(Args)]
pub(super) struct Search {
    /// The partition.
    #[arg(value_name = "TOPIC/PARTITION", add = complete::topics())]
    partition: Partition,
    /// The text to find in keys, values and headers. Case matters.
    #[arg(long)]
    text: String,
    /// Where to begin: earliest, an offset, or a time such as @2h [default: --count offsets before the end].
    #[arg(long, value_name = "POSITION")]
    from: Option<Position>,
    /// How many offsets to search. A search also ends after 50 matches or 16 MiB.
    #[arg(long, value_name = "N", default_value_t = 10_000)]
    #[arg(value_parser = value_parser!(u32).range(1..=SEARCH_OFFSETS_MAX as i64))]
    count: u32,
}

impl Command for Search {
    const SPEC: Spec = Spec::new(
        "topic search",
        "Find the records that contain a text, in a range of offsets",
    )
    .examples(&[(
        "Find an order of the last two hours",
        "topic search orders/0 --text order-4711 --from @2h",
    )])
    .prints::<view::Search>(&[Table::new(
        "matches",
        "record.offset record.outcome IN=found_in +TIME=record.timestamp_ms KEY=record.key.text before after \
             +VALUE=record.value.text",
    )]);

    async fn run(&self, session: &Session) -> Result<(), Failure> {
        let inspector = session.inspector().await?;
        let from = match self.from {
            None => None,
            Some(Position::TimeMs(ms)) => Some(inspector.offset_at(&self.partition, ms).await?),
            Some(position) => {
                let partition = TopicPartition::new(&*self.partition.topic, self.partition.partition);
                position.find(inspector.cluster(), &[partition]).await?.into_values().next()
            }
        };
        let window = Window { from, count: self.count as usize };
        let view = inspector.search(&self.partition, window, &self.text).await?;
        session.print(&view)?;
        let extent = &view.extent;
        if extent.from_offset > extent.log_start_offset && self.from.is_none() {
            session.hint(format!(
                "the search began at offset {}; --from earliest begins earlier",
                extent.from_offset
            ));
        }
        if extent.end_offset < extent.high_watermark {
            session.hint(format!(
                "the log ends at {}; continue with --from {}",
                extent.high_watermark, extent.end_offset
            ));
        }
        Ok(())
    }
}
