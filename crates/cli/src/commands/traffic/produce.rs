//! `fencepost produce`: lines become records.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::fs::File;
use std::io::{self, IsTerminal, Read};
use std::num::NonZeroU64;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, ValueEnum};
use fencepost_client::ClientError;
use fencepost_client::producer::{self, Delivery, Producer};
use fencepost_client::records::{BatchBuilder, Compression, CompressionType, RecordHeader};
use fencepost_client::types::{ErrorCode, Millis, TopicPartition, TransactionResult, TransactionVersion};
use fencepost_inspect::text::shell_quote;
use fencepost_inspect::view::ConfigResource;

use super::escapes::separator;
use super::line::{KEY_SEPARATOR, LineFormat};
use super::ndjson;
use super::partitioner::Partitioner;
use super::properties;
use super::stdin::{LINE_BYTES_MAX, lines, read_blocks};
use super::{Place, approve, codecs, interruption, transaction_versions};
use crate::defaulted::{Defaulted, WithSource};
use crate::prelude::*;

/// The most bytes that a record or a header adds to its key and value.
const RECORD_OVERHEAD_BYTES: usize = 26;
/// The header of a batch, and the frame of a codec.
const BATCH_OVERHEAD_BYTES: usize = 128;
/// The batch of a user who may not read the topic's limit: `batch.size` of Java's producer.
const CAUTIOUS_BATCH_BYTES: usize = 16 << 10;
/// The lines without a separator that are named one by one.
const NAMED_LINES_MAX: u64 = 5;

#[derive(Args)]
pub(crate) struct Produce {
    /// Where to write. A missing topic is created if the cluster does that on demand.
    #[arg(value_name = "TOPIC[/PARTITION]", value_parser = Place::parse, add = complete::topics())]
    place: Place,
    /// The records [default: each line of stdin].
    #[arg(value_name = "RECORD")]
    records: Vec<String>,
    /// Send all bytes of this file as one record; - is stdin.
    #[arg(long, value_name = "FILE")]
    #[arg(conflicts_with_all = ["records", "from_file", "input", "key_separator", "delimiter", "property", "count"])]
    file: Vec<PathBuf>,
    /// Read the lines from this file instead of stdin.
    #[arg(long, value_name = "FILE", conflicts_with = "records")]
    from_file: Option<PathBuf>,
    /// Stop after this many records.
    #[arg(long, short = 'c', value_name = "N", conflicts_with = "records")]
    count: Option<NonZeroU64>,
    /// What a line is: a value, or a record in the JSON of `consume -o ndjson`, `kcat -J` or rpk.
    #[arg(long, short = 'i', value_name = "FORMAT", default_value = "lines")]
    input: Input,
    /// Write each record of --input ndjson to the partition that it names.
    #[arg(long, conflicts_with = "partition")]
    keep_partitions: bool,
    /// Keep the bytes of stdin: split only at LF, and keep CR, a byte order mark and UTF-16 as they are.
    #[arg(long)]
    raw: bool,
    /// Split the input at this text instead of at line ends, and keep all other bytes.
    #[arg(long, short = 'D', value_name = "TEXT", value_parser = NonEmptyStringValueParser::new(), conflicts_with = "records")]
    delimiter: Option<String>,
    /// Read the lines as Kafka's console producer does with this property, such as parse.key=true.
    #[arg(long, alias = "reader-property", value_name = "KEY=VALUE")]
    property: Vec<String>,
    /// The partition [default: by the key, as Java's producer or the property partitioner chooses it].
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
    #[arg(long, short = 'Z', alias = "tombstone")]
    empty_as_null: bool,
    /// The records' timestamp: a date (UTC unless it has a zone), an age such as 2h, or milliseconds [default: now].
    #[arg(long, value_name = "TIME", value_parser = parse::time_ms)]
    timestamp: Option<i64>,
    /// Compress the batches.
    #[arg(long, short = 'z', value_name = "CODEC", alias = "compression-codec", default_value = "none", value_parser = WithSource(codecs()))]
    compression: Defaulted<Compression>,
    /// The most bytes that are sent at once, before compression. A larger record is sent alone. Batches also fit the
    /// topic's max.message.bytes.
    #[arg(long, alias = "batch-size", value_name = "SIZE", default_value = "900000", value_parser = batch_bytes)]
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
    #[arg(long, value_name = "DURATION", default_value = "60s", value_parser = WithSource(parse::duration), requires = "transactional_id")]
    transaction_timeout: Defaulted<Duration>,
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
            ("Write a file as one record", "produce images -k logo --file logo.png"),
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
        self.check_input(session)?;
        let format = LineFormat::new(session, self.key_separator.as_deref(), &self.property)?;
        let (delivery, partitioner) = (self.delivery(session)?, Partitioner::of(session)?);
        let codec = properties::get(
            session,
            "compression.type",
            "none, gzip, snappy, lz4 or zstd",
            CompressionType::from_name,
        )?;
        let request_bytes_max = properties::positive(session, "max.request.size")?.unwrap_or(i32::MAX);
        warn_of_classes(session)?;
        let fence =
            self.transactional_id.as_ref().map(|id| format!(" Fence any running producer of `{id}`."));
        let plan =
            Plan::new(format!("Write records to `{}`.{}", self.place.topic, fence.unwrap_or_default()));
        if !approve(session, plan, &delivery).await? {
            return Ok(());
        }
        let (partitions, is_topic_new) = self.partitions(session).await?;
        let mut writer = Writer {
            command: self,
            session,
            format,
            indented: ndjson::Indented::default(),
            partitioner,
            compression: self.compression.or(codec.map(Compression::new)),
            send_bytes_max: self.batch_bytes.min(request_bytes_max as usize),
            batch_bytes_max: None,
            partitions,
            is_topic_new,
            lines: 0,
            records: 0,
            unsplit_lines: 0,
            warned_of: BTreeSet::new(),
            producer: Producer::open(session.cluster().await?, delivery).await?,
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
    fn check_input(&self, session: &Session) -> Result<(), Failure> {
        if self.input == Input::Ndjson && (self.key_separator.is_some() || !self.property.is_empty()) {
            return Err(Failure::usage("-K cannot be combined with --input ndjson, nor can --property"));
        }
        for path in self.file.iter().chain(&self.from_file).filter(|path| *path != Path::new("-")) {
            path.metadata().map_err(|error| unreadable(path, &error))?;
        }
        if let Some(name) = self.records.iter().find(|it| it.contains(['.', '/']) && Path::new(it).is_file())
        {
            session.warn(format!(
                "the record is the text {name}; --file sends that file, and --from-file its lines"
            ));
        }
        if let Some(header) = self.header.iter().find(|it| it.value.is_none() && it.key.contains(&b':')) {
            let name = String::from_utf8_lossy(&header.key);
            session.warn(format!("the header {name} has no value; unlike in rpk, -H takes NAME=VALUE"));
        }
        if self.keep_partitions && (self.input != Input::Ndjson || self.place.partition.is_some()) {
            return Err(Failure::usage("--keep-partitions needs --input ndjson and a whole topic"));
        }
        Ok(())
    }

    fn line_end(&self) -> Vec<u8> {
        separator(self.delimiter.as_deref().unwrap_or("\n"))
    }

    /// Whether line ends and the encoding are converted.
    fn reads_text(&self) -> bool {
        !self.raw && self.records.is_empty() && self.line_end() == b"\n"
    }

    /// Where to write, and whether the topic had to be created.
    async fn partitions(&self, session: &Session) -> Result<(Vec<TopicPartition>, bool), Failure> {
        let topic = &self.place.topic;
        let found = session.cluster().await?.partitions(topic, false).await;
        let is_new = match found {
            Err(error) if error.code().is_none() => return Err(error.into()),
            found => found.is_err_and(|error| error.code() == Some(ErrorCode::UnknownTopicOrPartition)),
        };
        if is_new && properties::flag(session, "allow.auto.create.topics")? == Some(false) {
            return Err(Failure::not_found(Name::Topic, topic));
        }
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

    fn delivery(&self, session: &Session) -> Result<Delivery, Failure> {
        if let Some(id) = self.transactional_id.clone() {
            let instead = "a transaction needs acks=all and idempotence";
            properties::get_or_warn(session, "acks", instead, |it| matches!(it, "all" | "-1").then_some(()))?;
            properties::get_or_warn(session, "enable.idempotence", instead, |it| {
                (it == "true").then_some(())
            })?;
            let timeout = properties::positive(session, "transaction.timeout.ms")?;
            let timeout = self.transaction_timeout.or(timeout.map(|ms| Duration::from_millis(ms as u64)));
            let timeout_ms = timeout.as_millis().try_into().unwrap_or(i32::MAX);
            return Ok(Delivery::Transactional { id, timeout_ms, version: self.transaction_version });
        }
        let acks = properties::get(session, "acks", "all, -1, 1 or 0", |text| match text {
            "all" => Some(-1),
            _ => text.parse().ok().filter(|acks| (-1..=1).contains(acks)),
        })?;
        if acks == Some(0) {
            session.warn("acks=0 is taken as acks=1, because the command reports what was written");
        }
        let acks_all = !self.leader_ack && acks.is_none_or(|acks| acks < 0);
        let is_idempotent =
            !self.no_idempotence && properties::flag(session, "enable.idempotence")? != Some(false);
        Ok(if acks_all && is_idempotent { Delivery::Idempotent } else { Delivery::Plain { acks_all } })
    }
}

fn warn_of_classes(session: &Session) -> Result<(), Failure> {
    let instead = "the input is written as it is";
    let keeps_bytes = |name: &str| {
        let kind = properties::class(name).strip_suffix("Serializer")?;
        matches!(kind, "String" | "ByteArray" | "Bytes" | "ByteBuffer" | "UUID").then_some(())
    };
    properties::get_or_warn(session, "key.serializer", instead, keeps_bytes)?;
    properties::get_or_warn(session, "value.serializer", instead, keeps_bytes)?;
    properties::warn_if_set(session, "interceptor.classes", instead)
}

fn open(path: Option<&Path>) -> Result<Box<dyn Read + Send>, Failure> {
    match path.filter(|path| *path != Path::new("-")) {
        Some(path) => Ok(Box::new(File::open(path).map_err(|error| unreadable(path, &error))?)),
        None => Ok(Box::new(io::stdin())),
    }
}

fn read_whole(path: &Path) -> Result<Vec<u8>, Failure> {
    let mut bytes = Vec::new();
    match open(Some(path))?.take(LINE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes) {
        Ok(0..=LINE_BYTES_MAX) => Ok(bytes),
        Ok(_) => Err(unreadable(path, &format_args!("it is larger than {}MiB", LINE_BYTES_MAX >> 20))),
        Err(error) => Err(unreadable(path, &error)),
    }
}

fn unreadable(path: &Path, why: &dyn Display) -> Failure {
    Failure::usage(format!("cannot read {}: {why}", path.display()))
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
    format: LineFormat,
    indented: ndjson::Indented,
    partitioner: Partitioner,
    compression: Compression,
    /// For all partitions together.
    send_bytes_max: usize,
    /// For one partition. It is looked up when a batch gets its second record.
    batch_bytes_max: Option<usize>,
    partitions: Vec<TopicPartition>,
    is_topic_new: bool,
    /// How many have been read.
    lines: u64,
    records: u64,
    /// Those that lack a separator.
    unsplit_lines: u64,
    /// The subjects of the warnings that are given only once.
    warned_of: BTreeSet<&'static str>,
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
        let command = self.command;
        for path in &command.file {
            let value = read_whole(path)?;
            let (value, headers) = (Some(&value[..]), &command.header);
            self.append(Outgoing { key: None, value, headers, timestamp_ms: None, partition: None }).await?;
        }
        for record in &command.records {
            self.add(record.as_bytes()).await?;
        }
        if command.file.is_empty() && command.records.is_empty() {
            self.add_lines().await?;
        }
        self.send().await?;
        if self.unsplit_lines > NAMED_LINES_MAX {
            self.session.warn(format!("{} lines in all lack a separator", self.unsplit_lines));
        }
        if self.indented.is_open() {
            return Err(Failure::found(format!("line {}: the input ends inside a JSON object", self.lines)));
        }
        Ok(())
    }

    async fn add_lines(&mut self) -> Result<(), Failure> {
        let (session, command) = (self.session, self.command);
        let is_typed = command.from_file.is_none() && io::stdin().is_terminal();
        let progress = (!is_typed).then(|| session.progress("producing", None));
        if progress.is_none() {
            session.note("Each line is a record. End with Ctrl-D.");
        }
        let mut interrupted = std::pin::pin!(interruption(self.command.transactional_id.is_some())?);
        let delimiter = command.line_end();
        let mut blocks =
            read_blocks(open(command.from_file.as_deref())?, !command.reads_text(), delimiter.clone());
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
            let Some(block) = block.transpose()? else { return Ok(()) };
            for line in lines(&block, &delimiter) {
                self.add(line).await?;
                if command.count.is_some_and(|count| self.records == count.get()) {
                    return Ok(());
                }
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
            if !self.indented.takes(line) {
                return self.add_json(line).await;
            }
            let Some(object) = self.indented.push(line) else { return Ok(()) };
            return self.add_json(&object).await;
        }
        if self.lines == 1 && ndjson::is_consumed(line) {
            self.session.warn("each line becomes a value; --input ndjson would restore the records");
        }
        if self.lines == 1 && self.indented.takes(line) {
            self.session.warn(
                "each line of this JSON becomes a value; --file sends it whole, and --input ndjson reads rpk's records",
            );
        }
        let mut parts = self.format.split(line);
        if !parts.is_text() && self.warned_of.insert("binary") && self.command.reads_text() {
            self.session.warn(format!(
                "line {} is not UTF-8 text, and binary input loses each CR and LF, where it is split; --file FILE sends a \
                 file as one record",
                self.lines
            ));
        }
        if let Some(separator) = parts.missing {
            self.report_missing(separator).await?;
        }
        parts.headers.extend_from_slice(&self.command.header);
        let (key, value, headers) = (parts.key, parts.value, &parts.headers);
        self.append(Outgoing { key, value, headers, timestamp_ms: None, partition: None }).await
    }

    async fn report_missing(&mut self, separator: &str) -> Result<(), Failure> {
        let what = format!("line {} has no {separator}", self.lines);
        if self.format.is_strict {
            self.send().await?;
            return Err(Failure::found(what).hint("--property ignore.error=true writes such lines too"));
        }
        self.unsplit_lines += 1;
        if self.unsplit_lines <= NAMED_LINES_MAX {
            let effect = match separator {
                KEY_SEPARATOR if self.command.key.is_some() => ", so it gets the key of -k",
                KEY_SEPARATOR => ", so its key is null",
                _ => "",
            };
            self.session.warn(what + effect);
        }
        Ok(())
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
        if record.lacks_value() && !self.command.empty_as_null && self.warned_of.insert("no value") {
            self.report_no_value().await?;
        }
        if record.is_uncommitted() && self.warned_of.insert("uncommitted") {
            self.session.warn("the input has aborted or undecided records, which become visible in the copy");
        }
        if let Some(Err(why)) = record.timestamp_ms.map(fencepost_inspect::units::check_time_unit)
            && self.warned_of.insert("unit")
        {
            // A copy must keep whatever the original has.
            self.session.warn(format!("timestamp_ms is written as it is, although {why}"));
        }
        let mut headers = std::mem::take(&mut record.headers.0);
        headers.extend_from_slice(&self.command.header);
        let outgoing = Outgoing {
            key: record.key.0.as_deref(),
            value: record.value(),
            headers: &headers,
            timestamp_ms: record.timestamp_ms,
            partition: record.partition.filter(|_| self.command.keep_partitions),
        };
        self.append(outgoing).await
    }

    /// A dump without any values looks like one of tombstones, and would erase the keys of a compacted topic.
    async fn report_no_value(&mut self) -> Result<(), Failure> {
        let topic = ConfigResource::Topic(self.command.place.topic.clone());
        let configs = self.session.inspector().await?.configs(&topic).await;
        let policy = configs.into_iter().flat_map(|it| it.configs).find(|it| it.name == "cleanup.policy");
        let what = format!("line {} has no value", self.lines);
        if policy.and_then(|it| it.value).is_none_or(|policy| policy.contains("compact")) {
            self.send().await?;
            return Err(Failure::found(what).hint("-Z writes it as a tombstone, which deletes its key"));
        }
        self.session.warn(what + "; such lines are written as tombstones");
        Ok(())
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
        let count = self.partitions.len();
        let chosen = record.partition.or_else(|| self.partitioner.choose(key, self.records, count));
        let held = self.batches.get(&self.partitions[chosen.unwrap_or(self.turn % count)]);
        let is_batch_full = match held.map(BatchBuilder::plain_bytes) {
            Some(held_bytes) => held_bytes + bytes > self.batch_bytes_max().await?,
            None => false,
        };
        if is_batch_full || self.pending_bytes + bytes > self.send_bytes_max {
            self.send().await?;
        }
        self.pending_bytes += bytes;
        self.records += 1;
        let batch = self
            .batches
            .entry(self.partitions[chosen.unwrap_or(self.turn % count)].clone())
            .or_insert_with(|| producer::batch().compression(self.compression));
        let timestamp = command.timestamp.or(record.timestamp_ms).map_or_else(producer::now, Millis);
        batch.append(timestamp, key, value, record.headers);
        Ok(())
    }

    async fn batch_bytes_max(&mut self) -> Result<usize, Failure> {
        if let Some(bytes) = self.batch_bytes_max {
            return Ok(bytes);
        }
        let topic = ConfigResource::Topic(self.command.place.topic.clone());
        let configs =
            self.session.inspector().await?.configs(&topic).await.into_iter().flat_map(|it| it.configs);
        let limits = configs.filter(|it| matches!(&*it.name, "max.message.bytes" | "segment.bytes"));
        let limit = limits.filter_map(|it| it.value?.parse().ok()).min().unwrap_or(CAUTIOUS_BATCH_BYTES);
        // A codec makes random bytes a little longer, and the topic may have one of its own.
        Ok(*self.batch_bytes_max.insert((limit - limit / 64).saturating_sub(BATCH_OVERHEAD_BYTES)))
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
                    first_error.get_or_insert_with(|| refusal(error, &partition, counts[&partition]));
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
        first_error.map_or(Ok(()), Err)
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

fn refusal(error: ClientError, partition: &TopicPartition, record_count: i64) -> Failure {
    match (error.code(), record_count) {
        (Some(ErrorCode::MessageTooLarge), 1) => Failure::from(error).hint(format!(
            "one record is over the limit, which `fencepost config set --topic {} max.message.bytes=SIZE` raises",
            partition.topic
        )),
        (Some(ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge), 2..) => {
            Failure::from(error).hint("set --batch-bytes below the topic's max.message.bytes")
        }
        _ => error.into(),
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
