//! `fencepost consume`: prints records, and what transactions hide. Source: operator §6.

use std::io::{self, IsTerminal};
use std::num::NonZeroU64;
use std::ops::ControlFlow;
use std::time::Instant;

use clap::Args;
use fencepost_client::committed::{Classified, Status};
use fencepost_client::consumer::{Isolation, LATEST};
use fencepost_client::json;
use fencepost_client::types::TopicPartition;
use serde_json::Value;

use super::interruption;
use super::member::Member;
use super::pattern::{Line, Pattern};
use super::reader::{Offsets, name, offsets};
use super::subscription::{Source, Subscription};
use crate::prelude::*;

/// How long the command may take to end after a signal.
const GRACE: std::time::Duration = std::time::Duration::from_secs(5);

#[derive(Args)]
pub(crate) struct Consume {
    #[command(flatten)]
    source: Source,
    /// Stop after this many records.
    #[arg(long, short = 'c', visible_short_alias = 'n', value_name = "N")]
    count: Option<NonZeroU64>,
    /// Print each record as in kcat: %t topic, %p partition, %o offset, %T timestamp, %k key, %s value, %K and %S their
    /// lengths, %R the value's length in 4 bytes, %h headers; also %x status, %i producer id, %e epoch [default: %s\n].
    #[arg(long, short = 'f', value_name = "TEXT", value_parser = Pattern::parse)]
    format_string: Option<Pattern>,
    /// Print null keys and values as NULL.
    #[arg(long, short = 'Z')]
    show_null: bool,
    /// Also print transaction markers, with the value COMMIT or ABORT.
    #[arg(long)]
    show_markers: bool,
    /// Also print the records of aborted transactions.
    #[arg(long)]
    show_aborted: bool,
}

fencepost_inspect::view! {
    struct Consumed {
        /// The topic.
        topic: String,
        /// The partition's number.
        partition: i32,
        /// The record's offset.
        offset: i64,
        /// The record's timestamp.
        timestamp_ms: i64,
        /// `plain`, `committed`, `aborted`, `undecided` (at or above the last stable offset), `marker` or `control`.
        status: &'static str,
        /// The producer id; -1 if there is none.
        producer_id: i64,
        /// The producer epoch; -1 if there is none.
        producer_epoch: i16,
        /// A string, null, or an object with the field `base64` if it is not UTF-8.
        key: Value,
        /// Like the key. `COMMIT` or `ABORT` for a marker.
        value: Value,
        /// An array of objects with `key` and `value`.
        headers: Value,
    }
}

impl Command for Consume {
    const SPEC: Spec = Spec::new("consume", "Print the records of topics, alone or in a group")
        .examples(&[
            ("Print the committed values and stop", "consume orders -e"),
            ("See what transactions hide", "consume orders/0 -e --isolation read_uncommitted --show-markers"),
            ("Follow from the last ten offsets", r"consume orders --offset -10 -f '%p:%o %k=%s\n'"),
            ("Go on where the group has stopped, in all matching topics", "consume -g audit --regex 'orders-.*'"),
            ("Print from the first record of one day to the first of the next", "consume orders --from 2026-03-01 --until 2026-03-02"),
        ])
        .prints::<Vec<Consumed>>(&[Table::new("", "+topic partition offset +timestamp_ms TXN_STATUS=status producer_id EPOCH=producer_epoch key value +headers")])
        .threaded();

    async fn run(&self, session: &Session) -> Result<(), Failure> {
        if self.format_string.is_some() && session.format() != Format::Table {
            return Err(Failure::usage("-f cannot be combined with -o or FENCEPOST_OUTPUT"));
        }
        let cluster = session.cluster().await?;
        let mut member = self.source.group.as_ref().map(|id| Member::new(cluster, id));
        // After Ctrl-C, a JSON document must be closed and a group must be left.
        let must_finish = session.format() == Format::Json || member.is_some();
        let (interrupted, overdue) = (interruption(must_finish)?, interruption(must_finish)?);
        // This task does not see the signal while it is blocked on a full pipe.
        tokio::spawn(async {
            overdue.await;
            tokio::time::sleep(GRACE).await;
            std::process::exit(1);
        });
        let done = tokio::select! {
            () = interrupted => Ok(()),
            done = self.print_all(session, member.as_mut()) => done,
        };
        let Some(member) = member else { return done };
        let left = member.leave(session).await;
        done.and(left)
    }
}

impl Consume {
    async fn print_all(&self, session: &Session, member: Option<&mut Member>) -> Result<(), Failure> {
        let mut subscription = Subscription::open(session, &self.source, member).await?;
        let held_back = self.held_back(session, &subscription.reader.ends).await?;
        let has_rows = session.is_format_given() || self.show_markers || self.show_aborted;
        let pattern = self.format_string.clone().or(Pattern::parse("%s\n").ok().filter(|_| !has_rows));
        let null: &[u8] = if self.show_null { b"NULL" } else { b"" };
        let mut line = Line { bytes: Vec::new(), is_terminal: io::stdout().is_terminal(), null };
        let (total, follows) = (subscription.reader.offsets_left(), self.source.follows());
        let progress = (!follows && is_stdout_a_file()).then(|| session.progress("offsets", Some(total)));
        let (began, mut left) = (Instant::now(), self.count.map_or(u64::MAX, u64::from));
        let limit = session.options.connection.timeout.filter(|_| follows);
        while limit.is_none_or(|limit| began.elapsed() < limit) {
            let mut printed = Ok(());
            let mut visit = |partition: &TopicPartition, record: Classified| {
                if self.shows(record.status) {
                    printed = print(session, pattern.as_ref(), &mut line, partition, record);
                    left -= 1;
                }
                if printed.is_err() || left == 0 { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            };
            let reader = &mut subscription.reader;
            reader.needs_outcomes = pattern.as_ref().is_none_or(Pattern::shows_status);
            let round = reader.round(&mut visit).await;
            printed.and_then(|()| session.flush())?;
            progress.iter().for_each(|bar| bar.set_position(total.saturating_sub(reader.offsets_left())));
            let is_done = left == 0 || (!follows && reader.is_done());
            subscription.commit(session).await?;
            if is_done {
                break;
            }
            subscription.renew(session, round).await?;
        }
        drop(progress);
        if let Some(note) = held_back.filter(|_| left > 0) {
            session.note(note);
            session
                .hint("`fencepost txn who-holds` shows the producer; --isolation read_uncommitted reads on");
        }
        match self.count {
            Some(count) if follows && left > 0 => {
                Err(Failure::found(format!("timed out after {} of {count} records", count.get() - left))
                    .hint("`fencepost txn who-holds` shows whether an open transaction holds them back"))
            }
            Some(_) | None => Ok(()),
        }
    }

    fn shows(&self, status: Status) -> bool {
        let is_uncommitted = self.source.isolation == Isolation::ReadUncommitted;
        match status {
            // Under read_committed the broker sends nothing that is undecided.
            Status::Plain | Status::Committed | Status::Undecided => true,
            Status::Aborted => is_uncommitted || self.show_aborted,
            Status::Marker(_) | Status::Control => self.show_markers,
        }
    }

    /// A note if `-e` will stop before the high watermark because of an open transaction.
    async fn held_back(&self, session: &Session, ends: &Offsets) -> Result<Option<String>, Failure> {
        if self.source.follows() || self.source.isolation == Isolation::ReadUncommitted {
            return Ok(None);
        }
        let cluster = session.cluster().await?;
        let partitions = &Vec::from_iter(ends.keys().cloned());
        let high = offsets(&cluster, partitions, LATEST, Isolation::ReadUncommitted).await?;
        // Read again, because an ordinary write since `ends` has raised both.
        let stable = offsets(&cluster, partitions, LATEST, Isolation::ReadCommitted).await?;
        let held = ends.iter().find(|(partition, end)| stable[partition] == **end && **end < high[partition]);
        Ok(held.map(|(partition, end)| {
            format!("an open transaction holds {} at offset {end} of {}", name(partition), high[partition])
        }))
    }
}

fn print(
    session: &Session,
    pattern: Option<&Pattern>,
    line: &mut Line,
    partition: &TopicPartition,
    mut it: Classified,
) -> Result<(), Failure> {
    if let Status::Marker(marker) = it.status {
        it.record.key = None;
        it.record.value = Some(if marker.result.is_commit() { "COMMIT" } else { "ABORT" }.into());
    }
    if let Some(pattern) = pattern {
        pattern.render(line, partition, &it)?;
        return session.write(&line.bytes);
    }
    session.print_item(&Consumed {
        topic: partition.topic.to_string(),
        partition: partition.partition.0,
        offset: it.offset.0,
        timestamp_ms: it.timestamp.0,
        status: it.status.name(),
        producer_id: it.batch.producer_id.0,
        producer_epoch: it.batch.producer_epoch.0,
        key: json::bytes(it.record.key.as_deref()),
        value: json::bytes(it.record.value.as_deref()),
        headers: json::headers(&it.record.headers),
    })
}

/// Behind a pipe, the records may still end up on the terminal, where a progress bar would garble them.
fn is_stdout_a_file() -> bool {
    std::fs::metadata("/dev/stdout").is_ok_and(|metadata| metadata.is_file())
}
