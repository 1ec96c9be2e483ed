//! `fencepost produce`: lines become records.

use std::collections::BTreeMap;
use std::io::{self, IsTerminal};
use std::time::Duration;

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, ValueEnum};
use fencepost_client::ClientError;
use fencepost_client::producer::{self, Delivery, Producer, partition_for_key};
use fencepost_client::records::{BatchBuilder, Compression, RecordHeader};
use fencepost_client::types::{ErrorCode, Millis, TopicPartition, TransactionResult, TransactionVersion};
use fencepost_inspect::text::shell_quote;

use super::ndjson;
use super::stdin::{LINE_BYTES_MAX, read_stdin};
use super::{Place, approve, codecs, interruption, transaction_versions};
use crate::prelude::*;

/// The most bytes that a record or a header adds to its key and value.
const RECORD_OVERHEAD_BYTES: usize = 26;

#[derive(Args)]
pub(crate) struct Produce {
    /// Where to write. A missing topic is created if the cluster does that on demand.
    #[arg(value_name = "TOPIC[/PARTITION]", value_parser = Place::parse, add = complete::topics())]
    place: Place,
    /// The records [default: each line of stdin].
    #[arg(value_name = "RECORD")]
    records: Vec<String>,
    /// What a line is: a value, or a record as `consume -o ndjson` prints it, with key, headers and timestamp.
    #[arg(long, short = 'i', value_name = "FORMAT", default_value = "lines")]
    input: Input,
    /// Write each record of --input ndjson to the partition that it names.
    #[arg(long, conflicts_with = "partition")]
    keep_partitions: bool,
    /// Keep the bytes of stdin: split only at LF, and keep CR, a byte order mark and UTF-16 as they are.
    #[arg(long)]
    raw: bool,
    /// The partition [default: by the key, as Java's producer chooses it].
    #[arg(long, short = 'p', value_name = "N")]
    partition: Option<usize>,
    /// The key of records that have none of their own.
    #[arg(long, short = 'k')]
    key: Option<String>,
    /// Split each record into key and value at the first occurrence of this text; \t is a tab.
    #[arg(long, short = 'K', value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
    key_separator: Option<String>,
    /// Add a header to each record; without = its value is null.
    #[arg(long, short = 'H', value_name = "NAME=VALUE", value_parser = header)]
    header: Vec<RecordHeader>,
    /// Send empty keys and values as null, which makes tombstones.
    #[arg(long, short = 'Z')]
    empty_as_null: bool,
    /// The records' timestamp: a date (UTC unless it has a zone), an age such as 2h, or milliseconds [default: now].
    #[arg(long, value_name = "TIME", value_parser = parse::time_ms)]
    timestamp: Option<i64>,
    /// Compress the batches.
    #[arg(long, short = 'z', value_name = "CODEC", default_value = "none", value_parser = codecs())]
    compression: Compression,
    /// The most bytes that are sent at once, before compression. A larger record is sent alone.
    #[arg(long, value_name = "SIZE", default_value = "900000", value_parser = batch_bytes)]
    batch_bytes: usize,
    /// Use no producer id; a retry can then write records twice.
    #[arg(long, conflicts_with = "transactional_id")]
    no_idempotence: bool,
    /// Wait for the leader alone (acks=1); implies --no-idempotence.
    #[arg(long, conflicts_with = "transactional_id")]
    leader_ack: bool,
    /// Write all records in one transaction. This fences any running producer with the same id.
    #[arg(long, value_name = "ID", add = complete::transactional_ids())]
    transactional_id: Option<String>,
    /// What to do with the transaction at the end of the input.
    #[arg(long, default_value = "commit", requires = "transactional_id")]
    end: End,
    /// The protocol of the transaction [default: the cluster's transaction.version].
    #[arg(long, value_name = "1|2", value_parser = transaction_versions(), requires = "transactional_id")]
    transaction_version: Option<TransactionVersion>,
    /// When the coordinator aborts the transaction.
    #[arg(long, value_name = "DURATION", default_value = "60s", value_parser = parse::duration, requires = "transactional_id")]
    transaction_timeout: Duration,
}

#[derive(Clone, Copy, PartialEq, ValueEnum)]
enum Input {
    Lines,
    Ndjson,
}

#[derive(Clone, Copy, PartialEq, ValueEnum)]
enum End {
    Commit,
    Abort,
    Open,
}

fencepost_inspect::view! {
    struct Produced {
        /// The topic.
        topic: String,
        /// The number of acknowledged records.
        records: i64,
        /// The producer id in the records; -1 without idempotence.
        producer_id: i64,
        /// The producer epoch in the records; -1 without idempotence.
        producer_epoch: i16,
        /// `committed`, `aborted` or `open`; null if there was no transaction.
        transaction: Option<&'static str>,
        /// The partitions that were written to.
        partitions: Vec<Written>,
        /// Whether the topic did not exist before.
        topic_created: bool,
    }

    struct Written {
        /// The partition's number.
        partition: i32,
        /// The number of records.
        records: i64,
        /// The offset of the first.
        first_offset: i64,
        /// The offset of the last.
        last_offset: i64,
    }
}

impl Command for Produce {
    const SPEC: Spec = Spec::new("produce", "Write records to a topic")
        .examples(&[
            ("Write two records in a transaction", "produce orders first second --transactional-id demo"),
            ("Write KEY:VALUE lines from stdin, compressed", "produce orders -K : -z zstd"),
            (
                "Copy a topic from the output of `consume orders -e -o ndjson`",
                "produce copy --input ndjson < orders.ndjson",
            ),
            (
                "Leave a transaction open, to rehearse the runbook",
                "produce orders/0 stuck --transactional-id demo --end open",
            ),
        ])
        .prints::<Produced>(&[
            Table::new("", "topic records producer_id producer_epoch transaction"),
            Table::new("partitions", "partition records first_offset last_offset"),
        ])
        .changes();

    async fn run(&self, session: &Session) -> Result<(), Failure> {
        // Writing outside the transaction that the user believes in would be worse than refusing.
        if self.transactional_id.is_none()
            && session.settings()?.ignored.iter().any(|key| key == "transactional.id")
        {
            return Err(
                Failure::usage("the property transactional.id is not read").hint("use --transactional-id")
            );
        }
        self.check_input()?;
        let fence =
            self.transactional_id.as_ref().map(|id| format!(" Fence any running producer of `{id}`."));
        let plan =
            Plan::new(format!("Write records to `{}`.{}", self.place.topic, fence.unwrap_or_default()));
        if !approve(session, plan, &self.delivery()).await? {
            return Ok(());
        }
        let (partitions, is_topic_new) = self.partitions(session).await?;
        let mut writer = Writer {
            command: self,
            session,
            separator: self.key_separator.as_ref().map(|text| text.replace("\\t", "\t")),
            partitions,
            is_topic_new,
            lines: 0,
            has_warned: false,
            has_warned_of_unit: false,
            producer: Producer::open(session.cluster().await?, self.delivery()).await?,
            turn: producer::now().0 as usize,
            batches: BTreeMap::new(),
            pending_bytes: 0,
            has_sent: false,
            is_in_doubt: false,
            written: BTreeMap::new(),
        };
        match writer.write_input().await {
            Ok(()) => writer.finish().await,
            Err(failure) => {
                session.note(writer.give_up(&failure).await);
                Err(failure)
            }
        }
    }
}

impl Produce {
    fn check_input(&self) -> Result<(), Failure> {
        if self.input == Input::Ndjson && self.key_separator.is_some() {
            return Err(Failure::usage("-K cannot be combined with --input ndjson"));
        }
        if self.keep_partitions && (self.input != Input::Ndjson || self.place.partition.is_some()) {
            return Err(Failure::usage("--keep-partitions needs --input ndjson and a whole topic"));
        }
        Ok(())
    }

    /// Where to write, and whether the topic had to be created.
    async fn partitions(&self, session: &Session) -> Result<(Vec<TopicPartition>, bool), Failure> {
        let topic = &self.place.topic;
        let found = session.cluster().await?.partitions(topic, false).await;
        let is_new = match found {
            Err(error) if error.code().is_none() => return Err(error.into()),
            found => found.is_err_and(|error| error.code() == Some(ErrorCode::UnknownTopicOrPartition)),
        };
        if is_new {
            let whole = Place { topic: topic.clone(), partition: None };
            let count = whole.partitions(session, None, true).await?.len();
            session.note(format!(
                "created the topic {topic} with {count} partition{}",
                if count == 1 { "" } else { "s" }
            ));
            if self.input == Input::Ndjson {
                session.warn("its default retention soon deletes records with old timestamps");
            }
        }
        Ok((self.place.partitions(session, self.partition, true).await?, is_new))
    }

    fn delivery(&self) -> Delivery {
        let timeout_ms = self.transaction_timeout.as_millis().try_into().unwrap_or(i32::MAX);
        match self.transactional_id.clone() {
            Some(id) => Delivery::Transactional { id, timeout_ms, version: self.transaction_version },
            None if self.no_idempotence || self.leader_ack => Delivery::Plain { acks_all: !self.leader_ack },
            None => Delivery::Idempotent,
        }
    }
}

/// A record as the input gives it.
struct Outgoing<'a> {
    key: Option<&'a [u8]>,
    value: Option<&'a [u8]>,
    headers: &'a [RecordHeader],
    timestamp_ms: Option<i64>,
    partition: Option<usize>,
}

/// Collects records into batches, and sends them when they are full or the input pauses.
struct Writer<'a> {
    command: &'a Produce,
    session: &'a Session,
    separator: Option<String>,
    partitions: Vec<TopicPartition>,
    is_topic_new: bool,
    /// How many have been read.
    lines: u64,
    /// Whether the user knows that uncommitted records are being copied.
    has_warned: bool,
    has_warned_of_unit: bool,
    producer: Producer,
    /// Picks the partition for records without a key. It moves on after each send. Source: KIP-480.
    turn: usize,
    batches: BTreeMap<TopicPartition, BatchBuilder>,
    pending_bytes: usize,
    has_sent: bool,
    /// Whether records may be written that were not acknowledged.
    is_in_doubt: bool,
    written: BTreeMap<i32, Written>,
}

impl Writer<'_> {
    async fn write_input(&mut self) -> Result<(), Failure> {
        let session = self.session;
        if !self.command.records.is_empty() {
            for record in &self.command.records {
                self.add(record.as_bytes()).await?;
            }
            return self.send().await;
        }
        let progress = (!io::stdin().is_terminal()).then(|| session.progress("producing", None));
        if progress.is_none() {
            session.note("Each line is a record. End with Ctrl-D.");
        }
        let mut interrupted = std::pin::pin!(interruption(self.command.transactional_id.is_some())?);
        let mut blocks = read_stdin(self.command.raw);
        loop {
            let next = async {
                let block = blocks.recv().await;
                // Ctrl-C also ends the program that feeds us. That end of input must not commit, so look for signals.
                tokio::task::yield_now().await;
                block
            };
            let block = tokio::select! {
                biased;
                () = &mut interrupted => return Err(Failure::local("interrupted").hint("the end of the input commits")),
                block = next => block,
            };
            let Some(block) = block.transpose()? else { return self.send().await };
            for line in block.strip_suffix(b"\n").unwrap_or(&block).split(|byte| *byte == b'\n') {
                self.add(line).await?;
            }
            if blocks.is_empty() {
                self.send().await?;
            }
            progress.iter().for_each(|bar| bar.set_message(self.summary()));
        }
    }

    async fn add(&mut self, line: &[u8]) -> Result<(), Failure> {
        self.lines += 1;
        if self.command.input == Input::Ndjson {
            return self.add_json(line).await;
        }
        if self.lines == 1 && ndjson::is_consumed(line) {
            self.session.warn("each line becomes a value; --input ndjson would restore the records");
        }
        let split = self.separator.as_ref().and_then(|separator| {
            let at = line.windows(separator.len()).position(|window| window == separator.as_bytes())?;
            Some((Some(&line[..at]), &line[at + separator.len()..]))
        });
        let (key, value) = split.unwrap_or((None, line));
        let headers = &self.command.header;
        self.append(Outgoing { key, value: Some(value), headers, timestamp_ms: None, partition: None }).await
    }

    async fn add_json(&mut self, line: &[u8]) -> Result<(), Failure> {
        let mut record = match self.read_json(line) {
            Ok(Some(record)) if !record.is_marker() => record,
            Ok(_) => return Ok(()),
            Err(failure) => {
                // All lines before it are written, so that the user knows where to go on.
                self.send().await?;
                return Err(failure);
            }
        };
        if record.is_uncommitted() && !std::mem::replace(&mut self.has_warned, true) {
            self.session.warn("the input has aborted or undecided records, which become visible in the copy");
        }
        if let Some(Err(why)) = record.timestamp_ms.map(fencepost_inspect::units::check_time_unit)
            && !std::mem::replace(&mut self.has_warned_of_unit, true)
        {
            // A copy must keep whatever the original has.
            self.session.warn(format!("timestamp_ms is written as it is, although {why}"));
        }
        let mut headers = record.take_headers();
        headers.extend_from_slice(&self.command.header);
        let outgoing = Outgoing {
            key: record.key.0.as_deref(),
            value: record.value.0.as_deref(),
            headers: &headers,
            timestamp_ms: record.timestamp_ms,
            partition: record.partition.filter(|_| self.command.keep_partitions),
        };
        self.append(outgoing).await
    }

    fn read_json(&self, line: &[u8]) -> Result<Option<ndjson::Record>, Failure> {
        let invalid = |why: &str| Failure::found(format!("line {}: {why}", self.lines));
        let record = ndjson::Record::parse(line).map_err(|why| {
            invalid(&why)
                .hint(r#"a line looks like {"key":"k","value":"v"}, as `consume -o ndjson` prints it"#)
        })?;
        let (topic, count) = (&self.command.place.topic, self.partitions.len());
        match record.as_ref().filter(|_| self.command.keep_partitions).map(|it| it.partition) {
            Some(None) => Err(invalid("it names no partition")),
            Some(Some(index)) if index >= count => Err(invalid(&format!("{topic} has no partition {index}"))
                .hint("give it as many partitions as the source, or leave out --keep-partitions")),
            Some(Some(_)) | None => Ok(record),
        }
    }

    async fn append(&mut self, record: Outgoing<'_>) -> Result<(), Failure> {
        let command = self.command;
        let key = record.key.or(command.key.as_ref().map(String::as_bytes));
        let [key, value] =
            [key, record.value].map(|part| part.filter(|it| !(command.empty_as_null && it.is_empty())));
        let size = |pair: [Option<&[u8]>; 2]| {
            pair.iter().flatten().fold(RECORD_OVERHEAD_BYTES, |sum, it| sum + it.len())
        };
        let headers = record.headers.iter().map(|it| size([Some(&it.key), it.value.as_deref()]));
        let bytes = size([key, value]) + headers.sum::<usize>();
        if self.pending_bytes + bytes > command.batch_bytes {
            self.send().await?;
        }
        self.pending_bytes += bytes;
        let count = self.partitions.len();
        let index =
            record.partition.or_else(|| Some(partition_for_key(key?, count))).unwrap_or(self.turn % count);
        let batch = self
            .batches
            .entry(self.partitions[index].clone())
            .or_insert_with(|| producer::batch().compression(command.compression));
        let timestamp = command.timestamp.or(record.timestamp_ms).map_or_else(producer::now, Millis);
        batch.append(timestamp, key, value, record.headers);
        Ok(())
    }

    async fn send(&mut self) -> Result<(), Failure> {
        if self.batches.is_empty() {
            return Ok(());
        }
        let counts: BTreeMap<_, i64> =
            self.batches.iter().map(|(at, batch)| (at.clone(), batch.record_count().into())).collect();
        (self.pending_bytes, self.has_sent, self.turn) = (0, true, self.turn + 1);
        let outcomes = self.producer.send_each(std::mem::take(&mut self.batches)).await?;
        let mut first_error = None;
        for (partition, outcome) in outcomes {
            let base_offset = match outcome {
                Ok(base_offset) => base_offset,
                Err(error) => {
                    self.is_in_doubt |= !is_refused_unwritten(&error);
                    first_error.get_or_insert(error);
                    continue;
                }
            };
            let count = counts[&partition];
            let new = Written {
                partition: partition.partition.0,
                records: 0,
                first_offset: base_offset.0,
                last_offset: 0,
            };
            let written = self.written.entry(new.partition).or_insert(new);
            written.records += count;
            written.last_offset = base_offset.0.saturating_add(count - 1);
        }
        first_error.map_or(Ok(()), |error| Err(error.into()))
    }

    async fn finish(mut self) -> Result<(), Failure> {
        let session = self.session;
        let (identity, end) = (self.producer.identity().clone(), self.command.end);
        let id = shell_quote(&identity.transactional_id);
        let transaction = self.is_in_transaction().then_some(match end {
            End::Commit => "committed",
            End::Abort => "aborted",
            End::Open => "open",
        });
        if transaction.is_some() && end != End::Open {
            let ended = self.producer.end(TransactionResult::from_committed(end == End::Commit)).await;
            ended.inspect_err(|_| {
                session.note(format!("`fencepost txn describe {id}` shows how the transaction ended"))
            })?;
        }
        if !session.is_format_given() {
            let outcome = transaction.map(|outcome| format!("; the transaction of {id} is {outcome}"));
            session.note(self.summary() + &outcome.unwrap_or_default());
            return Ok(());
        }
        session.print(&Produced {
            topic: self.command.place.topic.clone(),
            records: self.count(),
            producer_id: identity.producer_id.0,
            producer_epoch: identity.producer_epoch.0,
            transaction,
            partitions: self.written.into_values().collect(),
            topic_created: self.is_topic_new,
        })
    }

    /// Aborts the transaction if that is safe, and says what is left behind.
    async fn give_up(&mut self, failure: &Failure) -> String {
        if !self.is_in_transaction() {
            let doubt = if self.is_in_doubt { "; of the last send, any part may be written too" } else { "" };
            return self.summary() + doubt;
        }
        // An unanswered write could arrive after the marker and hang. The timeout's abort raises the epoch instead.
        if failure.exit() != Exit::Unreachable && self.producer.end(TransactionResult::Abort).await.is_ok() {
            return "the transaction is aborted".to_owned();
        }
        "the transaction is not committed; if it is still open, its timeout aborts it".to_owned()
    }

    fn is_in_transaction(&self) -> bool {
        self.has_sent && self.command.transactional_id.is_some()
    }

    fn count(&self) -> i64 {
        self.written.values().map(|written| written.records).sum()
    }

    fn summary(&self) -> String {
        let count = self.count();
        format!("wrote {count} record{} to {}", if count == 1 { "" } else { "s" }, self.command.place.topic)
    }
}

/// Whether a broker gives this error only for a batch that it has not written.
fn is_refused_unwritten(error: &ClientError) -> bool {
    use ErrorCode::{
        ClusterAuthorizationFailed, InvalidRecord, InvalidTimestamp, InvalidTopicException, MessageTooLarge,
        RecordListTooLarge, TopicAuthorizationFailed, UnsupportedCompressionType,
    };
    let denied = [ClusterAuthorizationFailed, TopicAuthorizationFailed, InvalidTopicException];
    let invalid =
        [InvalidRecord, InvalidTimestamp, MessageTooLarge, RecordListTooLarge, UnsupportedCompressionType];
    error.code().is_some_and(|code| denied.contains(&code) || invalid.contains(&code))
}

fn batch_bytes(text: &str) -> Result<usize, String> {
    let bytes = usize::try_from(parse::size(text)?).ok().filter(|bytes| *bytes <= LINE_BYTES_MAX);
    bytes.ok_or_else(|| format!("expected at most {}MiB", LINE_BYTES_MAX >> 20))
}

fn header(text: &str) -> Result<RecordHeader, std::convert::Infallible> {
    let (key, value) = text.split_once('=').unzip();
    Ok(RecordHeader {
        key: key.unwrap_or(text).to_owned().into(),
        value: value.map(|value| value.to_owned().into()),
    })
}
