//! The commands that look into records: `topic records`, `topic record` and `topic search`.

use clap::{Args, value_parser};
use fencepost_inspect::Inspector;
use fencepost_inspect::limits::{RECORDS_MAX, SEARCH_OFFSETS_MAX};
use fencepost_inspect::view::{self, Partition, Query, Scope, TopicRecords, WholeRecord, Window};
use fencepost_types::TopicPartition;
use indicatif::ProgressBar;

use super::positions::{Position, warn_beyond_end};
use crate::frame::decoding::Decoding;
use crate::frame::defaulted::{Defaulted, WithSource};
use crate::prelude::*;

/// The matches of the search of a topic by default.
const TOPIC_MATCHES: u32 = 1_000;
/// A search prints its matches once it has this many, or after a few seconds.
const HELD_MATCHES_MAX: usize = 5_000;

#[derive(Args)]
pub(super) struct Records {
    /// The topic.
    #[arg(add = complete::topics())]
    topic: String,
    /// How many records to show.
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = value_parser!(u32).range(1..=RECORDS_MAX as i64))]
    count: u32,
    /// End in each partition before the first record of this time or later.
    #[arg(long, value_name = "TIME", value_parser = parse::time_ms)]
    until: Option<i64>,
    /// End before these offsets, one for each partition in turn.
    #[arg(long, value_name = "OFFSET,…", value_delimiter = ',', value_parser = value_parser!(i64).range(0..))]
    before: Vec<i64>,
    #[command(flatten)]
    decoding: Decoding,
}

impl Command for Records {
    const SPEC: Spec = Spec::new("topic records", "Show the newest records of all partitions, with their outcomes")
        .examples(&[("See what was written last", "topic records orders")])
        .prints::<TopicRecords>(&[Table::new(
            "records",
            "partition record.offset record.outcome +TIME=record.timestamp_ms KEY=record.key.text VALUE=record.value.text",
        )]);

    async fn run(&self, session: &Session) -> Result<(), Failure> {
        let inspector = self.decoding.inspector(session).await?;
        let view =
            inspector.topic_records(&self.topic, self.until, &self.before, self.count as usize).await?;
        session.print(&view)?;
        if view.omissions.is_empty() {
            let count = view.extents.len();
            let what = format!("partition: it takes one offset for each, and the topic has {count}");
            session.warn_unmatched("--before", self.before.iter().skip(count), &what);
        }
        if let Some(first) = &view.undecoded {
            session.warn(format!("some records could not be decoded, such as {first}"));
        }
        warn_of_doubt(session, view.warning.as_deref());
        if let Some(offsets) = view.earlier(",") {
            session.hint(format!("--before {offsets} shows earlier records"));
        }
        session.require_complete(&view.omissions)
    }
}

#[derive(Args)]
pub(super) struct Record {
    /// The partition.
    #[arg(value_name = "TOPIC/PARTITION", add = complete::topics())]
    partition: Partition,
    /// The record's offset.
    #[arg(long, value_parser = value_parser!(i64).range(0..))]
    offset: i64,
    #[command(flatten)]
    decoding: Decoding,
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
            Table::new("decoded_key", "KEY_SCHEMA=schema_id DECODED_KEY=json"),
            Table::new("decoded_value", "VALUE_SCHEMA=schema_id DECODED_VALUE=json"),
            Table::new("headers", "HEADER=key.data VALUE=value.data"),
        ])
        .one_row();

    async fn run(&self, session: &Session) -> Result<(), Failure> {
        let view = self.decoding.inspector(session).await?.record(&self.partition, self.offset).await?;
        session.print(&view)?;
        for (part, decoded) in [("key", &view.decoded_key), ("value", &view.decoded_value)] {
            if let Some(why) = decoded.as_ref().and_then(|it| it.error.as_ref()) {
                session.warn(format!("cannot decode the {part}: {why}"));
            }
        }
        for (part, warning) in [("key", &view.key_warning), ("value", &view.value_warning)] {
            if let Some(why) = warning {
                session.warn(format!("the {part}: {why}"));
            }
        }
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
    /// A whole topic, or one partition.
    #[arg(value_name = "TOPIC[/PARTITION]", add = complete::topics())]
    partition: String,
    /// The text to find in keys, values and headers. Case matters, and JSON's escapes do not.
    #[arg(long, required_unless_present = "key")]
    text: Option<String>,
    /// Only records with exactly this key.
    #[arg(long)]
    key: Option<String>,
    /// Where to begin: earliest, an offset, or a time such as @2h [default: --count offsets before the end].
    #[arg(long, value_name = "POSITION")]
    from: Option<Position>,
    /// How many offsets to search in a partition. Without it, a topic is searched whole. The search of one partition also
    /// ends after 50 matches or 16 MiB.
    #[arg(long, value_name = "N", default_value = "10000")]
    #[arg(value_parser = WithSource(value_parser!(u32).range(1..=SEARCH_OFFSETS_MAX as i64)))]
    count: Defaulted<u32>,
    /// Search all offsets, until this many records match [default for a topic: 1000].
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..=100_000))]
    limit: Option<u32>,
    #[command(flatten)]
    decoding: Decoding,
}

impl Command for Search {
    const SPEC: Spec = Spec::new(
        "topic search",
        "Find the records that contain a text or have a key, in a topic or a partition",
    )
    .examples(&[("Find an order of the last two hours", "topic search orders --text order-4711 --from @2h")])
    .prints::<view::Search>(&[Table::new(
        "matches",
        "record.offset record.outcome IN=found_in +TIME=record.timestamp_ms KEY=record.key.text before after \
             +VALUE=record.value.text partition",
    )]);

    async fn run(&self, session: &Session) -> Result<(), Failure> {
        let inspector = self.decoding.inspector(session).await?;
        let view = match self.one_partition(&inspector).await? {
            Some(partition) if self.limit.is_none() => {
                self.in_window(session, &inspector, &partition).await?
            }
            Some(partition) => self.in_scope(session, &inspector, &Scope::from(&partition)).await?,
            None => self.in_scope(session, &inspector, &Scope::topic(&self.partition)).await?,
        };
        if let Some(first) = &view.undecoded {
            session.warn(format!("some records were searched without decoding, such as {first}"));
        }
        warn_of_doubt(session, view.warning.as_deref());
        session.require_complete(&view.omissions)
    }
}

impl Search {
    fn query(&self) -> Query<'_> {
        Query { text: self.text.as_deref(), key: self.key.as_deref() }
    }

    /// `orders-0` is a partition, unless a topic has that name.
    async fn one_partition(&self, inspector: &Inspector) -> Result<Option<Partition>, Failure> {
        match self.partition.parse() {
            parsed if self.partition.contains(['/', ':']) => parsed.map(Some).map_err(Failure::usage),
            Ok(partition) if inspector.cluster().partitions(&self.partition, false).await.is_err() => {
                Ok(Some(partition))
            }
            Ok(_) | Err(_) => Ok(None),
        }
    }

    async fn in_scope(
        &self,
        session: &Session,
        inspector: &Inspector,
        scope: &Scope,
    ) -> Result<view::Search, Failure> {
        let from_ms = if let Some(Position::TimeMs(ms)) = self.from { Some(ms) } else { None };
        let mut view = inspector.plan_search(scope, from_ms).await?;
        if let Some(position @ Position::Offset(offset)) = self.from {
            // This refuses a time that lacks its `@`.
            let partitions = Vec::from_iter(
                view.unsearched.iter().map(|it| TopicPartition::new(&*it.topic, it.partition)),
            );
            position.find(inspector.cluster(), &partitions).await?;
            let end = view.unsearched.iter().map(|it| it.high_watermark).max();
            if let Some(end) = end.filter(|_| view.omissions.is_empty()) {
                warn_beyond_end(session, Some(offset), end);
            }
        }
        let count = if self.count.is_given { self.count.value.into() } else { i64::MAX };
        for it in &mut view.unsearched {
            let from = match self.from {
                None => it.end_offset - count,
                Some(Position::Earliest | Position::TimeMs(_)) => it.from_offset,
                Some(Position::Stable) => it.last_stable_offset,
                Some(Position::Latest) => it.end_offset,
                Some(Position::Offset(offset)) => offset,
            };
            it.from_offset = from.clamp(it.from_offset, it.end_offset);
            it.end_offset = it.end_offset.min(it.from_offset.saturating_add(count));
        }
        let (total, limit) = (view.offsets_left(), self.limit.unwrap_or(TOPIC_MATCHES) as usize);
        let mut progress = session.progress("offsets", Some(total));
        let (mut printed, mut searched) = (0, Ok(()));
        while searched.is_ok() && !view.unsearched.is_empty() && printed + view.matches.len() < limit {
            if !view.matches.is_empty() {
                if session.part_ends_within_line() {
                    // The bar would be drawn into that line.
                    progress = ProgressBar::hidden();
                }
                progress.suspend(|| session.print_part(&view))?;
                printed += view.matches.drain(..).len();
            }
            searched =
                inspector.search_on(&mut view, self.query(), HELD_MATCHES_MAX.min(limit - printed)).await;
            progress.set_position(total - view.offsets_left());
        }
        drop(progress);
        // After a failure, a document that has begun still gets its end, which says what is unsearched.
        if searched.is_ok() || printed > 0 {
            session.print(&view)?;
        }
        searched?;
        if !view.unsearched.is_empty() {
            let left = view.offsets_left();
            session.warn(format!(
                "the search ended after {limit} matches, with {left} offsets left; raise --limit"
            ));
        }
        Ok(view)
    }

    async fn in_window(
        &self,
        session: &Session,
        inspector: &Inspector,
        partition: &Partition,
    ) -> Result<view::Search, Failure> {
        let from = match self.from {
            None => None,
            Some(Position::TimeMs(ms)) => Some(inspector.offset_at(partition, ms).await?),
            Some(position) => {
                let partition = TopicPartition::new(&*partition.topic, partition.partition);
                position.find(inspector.cluster(), &[partition]).await?.into_values().next()
            }
        };
        let window = Window { from, count: self.count.value as usize, before: None };
        let view = inspector.search(partition, window, self.query()).await?;
        session.print(&view)?;
        let extent = &view.extent;
        warn_beyond_end(session, from, extent.high_watermark);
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
        Ok(view)
    }
}

fn warn_of_doubt(session: &Session, first: Option<&str>) {
    if let Some(first) = first {
        session.warn(format!("some records may not read as their writers meant, such as {first}"));
    }
}
