//! `fencepost produce`: lines become records.

mod writer;

use std::collections::BTreeSet;
use std::num::NonZeroU64;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, ValueEnum};
use fencepost_client::producer::Delivery;
use fencepost_records::{Compression, RecordHeader};
use fencepost_registry::Encoder;
use fencepost_types::{ErrorCode, TopicPartition, TransactionVersion};

use super::escapes::separator;
use super::line::{self, LineFormat};
use super::ndjson;
use super::properties::{self, LineProperties};
use super::sender::{self, Batching, Sender, Written};
use super::stdin::LINE_BYTES_MAX;
use super::{Place, approve, codecs, transaction_versions};
use crate::frame::defaulted::{Defaulted, WithSource};
use crate::frame::encoding::Encoding;
use crate::prelude::*;
use writer::{Writer, unreadable};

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
    /// The most bytes in one request, before compression. A larger record is sent alone. Batches also fit the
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
    /// Abort the transaction unless the input has exactly this many records, so that half an import is not committed.
    #[arg(long, value_name = "N", requires = "transactional_id")]
    expect_count: Option<u64>,
    /// What to do with the transaction at the end of the input.
    #[arg(long, default_value = "commit", requires = "transactional_id")]
    end: End,
    /// The protocol of the transaction [default: the cluster's transaction.version].
    #[arg(long, value_name = "1|2", value_parser = transaction_versions(), requires = "transactional_id")]
    transaction_version: Option<TransactionVersion>,
    /// When the coordinator aborts the transaction.
    #[arg(long, value_name = "DURATION", default_value = "60s", value_parser = WithSource(parse::duration), requires = "transactional_id")]
    transaction_timeout: Defaulted<Duration>,
    #[command(flatten)]
    encoding: Encoding,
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
}

impl Command for Produce {
    const SPEC: Spec = Spec::new("produce", "Write records to a topic")
        .examples(&[
            ("Write two records in a transaction", "produce orders first second --transactional-id demo"),
            ("Write KEY:VALUE lines from stdin, compressed", "produce orders -K : -z zstd"),
            ("Write a file as one record", "produce images -k logo --file logo.png"),
            (
                "Write JSON lines as Avro",
                "produce orders --schema-registry http://localhost:8081 --schema-file order.avsc",
            ),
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
        if self.transactional_id.is_none() && session.given("transactional.id")?.is_some() {
            return Err(
                Failure::usage("the property transactional.id is not read").hint("use --transactional-id")
            );
        }
        self.check_input(session)?;
        let properties = LineProperties::new(&self.property, &line::PROPERTIES)?;
        let format = LineFormat::new(session, self.key_separator.as_deref(), &properties)?;
        let delivery = self.delivery(session)?;
        let mut batching =
            Batching::new(session, self.compression.is_given.then_some(self.compression.value))?;
        batching.send_bytes_max = batching.send_bytes_max.min(self.batch_bytes);
        let mut encoder = self.encoding.encoder(session, &self.place.topic)?;
        if !encoder.encodes_text() {
            warn_of_classes(session)?;
        }
        let fence =
            self.transactional_id.as_ref().map(|id| format!(" Fence any running producer of `{id}`."));
        let plan =
            Plan::new(format!("Write records to `{}`.{}", self.place.topic, fence.unwrap_or_default()));
        if !approve(session, plan, &delivery).await? {
            return Ok(());
        }
        self.load_schemas(session, &mut encoder).await?;
        let (partitions, is_topic_new) = self.partitions(session).await?;
        let mut writer = Writer {
            command: self,
            session,
            format,
            encoder,
            indented: ndjson::Indented::default(),
            sender: Sender::open(session, batching, partitions, delivery).await?,
            is_topic_new,
            lines: 0,
            unsplit_lines: 0,
            warned_of: BTreeSet::new(),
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

    /// A schema that is missing must fail the command before it fences a producer or creates a topic.
    async fn load_schemas(&self, session: &Session, encoder: &mut Encoder) -> Result<(), Failure> {
        let needs_value = self.encoding.names_value_schema()
            || (encoder.encodes_text() && self.input == Input::Lines && !self.encoding.names_key_schema());
        for (at, is_needed) in [self.encoding.names_key_schema(), needs_value].into_iter().enumerate() {
            if is_needed && !encoder.has_schema(at).await.map_err(Failure::found)? {
                return Err(Failure::found(format!("the registry has no subject {}", encoder.subject(at)))
                    .hint("--schema-subject, --schema-id and --schema-file choose another schema"));
            }
        }
        encoder.warnings.drain(..).for_each(|it| session.warn(it));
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
            Ok(all) => return Ok((self.place.choose(session, all, self.partition, true)?, false)),
            Err(error) if error.code().is_none() => return Err(error.into()),
            Err(error) => error.code() == Some(ErrorCode::UnknownTopicOrPartition),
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
        sender::delivery(session, !self.leader_ack, !self.no_idempotence)
    }
}

fn warn_of_classes(session: &Session) -> Result<(), Failure> {
    let instead = "the input is written as it is; --schema-registry encodes it";
    let keeps_bytes = |name: &str| {
        let kind = properties::class(name).strip_suffix("Serializer")?;
        matches!(kind, "String" | "ByteArray" | "Bytes" | "ByteBuffer" | "UUID").then_some(())
    };
    properties::get_or_warn(session, "key.serializer", instead, keeps_bytes)?;
    properties::get_or_warn(session, "value.serializer", instead, keeps_bytes)?;
    properties::warn_if_set(session, "interceptor.classes", instead)
}

fn batch_bytes(text: &str) -> Result<usize, String> {
    let bytes = usize::try_from(parse::size(text)?).ok().filter(|bytes| *bytes <= LINE_BYTES_MAX);
    bytes.ok_or_else(|| format!("expected at most {}MiB", LINE_BYTES_MAX >> 20))
}

fn header(text: &str) -> Result<RecordHeader, !> {
    let (key, value) = text.split_once('=').unzip();
    Ok(RecordHeader {
        key: key.unwrap_or(text).to_owned().into(),
        value: value.map(|value| value.to_owned().into()),
    })
}
