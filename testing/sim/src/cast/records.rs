//! Sends and fetches records, and notes both in the history.

use bytes::Bytes;
use fencepost_client::committed::{Classified, Status, classify};
use fencepost_client::requests::{FETCH_VERSION, code, produce_code};
use fencepost_history::{Delivery, Event, Isolation, Outcome, Source};
use fencepost_kit::requests::READ_COMMITTED;
use fencepost_protocol::messages::{FetchRequest, FetchResponse, ProduceRequest, ProduceResponse};
use fencepost_records::{Batch, BatchHeader, Batches, Record};
use fencepost_types::{ErrorCode, Offset, TopicPartition};

use super::stage::Stage;
use crate::actors::Handle;
use crate::client::{Answer, SimClient};
use crate::cluster::Promise;

/// What the history says about the records of a Produce.
#[derive(Default)]
pub(super) struct Terms<'a> {
    pub(super) client: &'a str,
    pub(super) txn: Option<&'a str>,
    pub(super) delivery: Delivery,
    /// One for each record, or none.
    pub(super) sources: &'a [Source],
}

/// A batch with the names of its records.
type SentBatch = (TopicPartition, Batch, Vec<String>);

/// The response to a Fetch of one partition.
pub(super) struct Fetched {
    pub(super) next: i64,
    /// The offsets and values that the isolation level shows.
    pub(super) records: Vec<(i64, Bytes)>,
    pub(super) last_stable_offset: i64,
    pub(super) high_watermark: i64,
}

impl Stage {
    /// Sends a Produce up to `tries` times, or until it has an answer.
    pub(super) async fn produce(
        &self,
        client: &mut SimClient,
        version: i16,
        request: &ProduceRequest,
        tries: Option<u32>,
        terms: Terms<'_>,
    ) -> Option<Answer<ProduceResponse>> {
        let batches = self.record_request(request, &terms);
        let answer = client.ask_within(version, request, produce_code, tries).await;
        self.record_answer(batches, answer.as_ref(), &terms);
        client.obey(answer.as_ref().map_or(0, |answer| answer.response.throttle_time_ms)).await;
        answer
    }

    /// [`Self::produce`] with all `requests` in flight at once. Returns the first code that is an error, or `None` if the
    /// tries run out.
    pub(super) async fn produce_all(
        &self,
        client: &mut SimClient,
        version: i16,
        requests: &[ProduceRequest],
        tries: Option<u32>,
        terms: Terms<'_>,
    ) -> Option<ErrorCode> {
        let sent: Vec<_> = requests.iter().map(|request| self.record_request(request, &terms)).collect();
        let answers = client.ask_all(version, requests, produce_code, tries).await;
        for (at, batches) in sent.into_iter().enumerate() {
            self.record_answer(batches, answers.get(at), &terms);
        }
        let last = answers.last()?;
        client.obey(last.response.throttle_time_ms).await;
        (answers.len() == requests.len() || !last.code.is_none()).then_some(last.code)
    }

    fn record_request(&self, request: &ProduceRequest, terms: &Terms) -> Vec<SentBatch> {
        let mut batches = Vec::new();
        for topic in &request.topic_data {
            for data in &topic.partition_data {
                let partition = TopicPartition::new(&*topic.name, data.index);
                let batch =
                    Batch::parse(data.records.clone().unwrap_or_default()).expect("it was built here");
                let values = self.record_sends(&partition, &batch, terms);
                batches.push((partition, batch, values));
            }
        }
        batches
    }

    fn record_answer(
        &self,
        batches: Vec<SentBatch>,
        answer: Option<&Answer<ProduceResponse>>,
        terms: &Terms,
    ) {
        for (partition, batch, values) in batches {
            let (outcome, base_offset) = outcome_of(answer, &partition);
            for (delta, value) in (0..).zip(values) {
                let offset = base_offset.map(|base| base + delta);
                self.handle.record(
                    terms.client,
                    Event::Sent { partition: partition.to_string(), value, outcome, offset },
                );
            }
            if let Some(base_offset) = base_offset.filter(|_| terms.delivery != Delivery::BestEffort)
                && let Some(known) = self.partitions.borrow_mut().get_mut(&partition)
            {
                known.end = known.end.max(base_offset + i64::from(batch.header().record_count));
                self.check_committed("acknowledged", &partition, base_offset, &batch);
                self.batches.borrow_mut().push((partition, base_offset, batch.header().max_timestamp));
            }
        }
    }

    /// Returns the records' names; none if the history is not about the partition.
    fn record_sends(&self, partition: &TopicPartition, batch: &Batch, terms: &Terms) -> Vec<String> {
        let Some(known) = self.partitions.borrow().get(partition).copied() else { return Vec::new() };
        let mut values = Vec::new();
        for record in batch.records().expect("it was built here").map(|it| it.expect("it was built here")) {
            let send = Event::Send {
                partition: partition.to_string(),
                value: name(batch.header(), &record),
                txn: terms.txn.map(str::to_owned),
                key: record.key.as_deref().filter(|_| known.is_compacted).map(text),
                delivery: terms.delivery,
                source: terms.sources.get(values.len()).cloned(),
            };
            self.handle.record(terms.client, send);
            values.push(name(batch.header(), &record));
        }
        values
    }

    /// Sends a Fetch for one partition. Errors: the code, or `None` if there is no answer.
    pub(super) async fn fetch(
        &self,
        reader: &str,
        client: &mut SimClient,
        request: &FetchRequest,
        tries: Option<u32>,
    ) -> Result<Fetched, Option<ErrorCode>> {
        let (asked, asked_us) = (&request.topics[0].partitions[0], self.handle.elapsed_us());
        let (partition, from) =
            (TopicPartition::new(&*request.topics[0].topic, asked.partition), asked.fetch_offset);
        let answer = client.ask_within(FETCH_VERSION, request, fetch_code, tries).await.ok_or(None)?;
        if !answer.code.is_none() {
            if answer.code != ErrorCode::OffsetOutOfRange {
                self.record_fatal(reader, "Fetch", answer.code);
            }
            return Err(Some(answer.code));
        }
        let Some(row) = answer.response.responses.first().map(|topic| &topic.partitions[0]) else {
            assert!(answer.response.throttle_time_ms > 0, "an empty response to a Fetch of {partition}");
            client.obey(answer.response.throttle_time_ms).await;
            return Err(None);
        };
        let is_committed = request.isolation_level == READ_COMMITTED;
        let (mut names, mut records) = (Vec::new(), Vec::new());
        let next =
            classify(row, Offset(from), &mut |Classified { offset, status, batch, record, .. }| {
                if status == Status::Aborted {
                    self.handle.mark(reader, "drops an aborted record");
                } else if !batch.is_control() {
                    names.push((offset.0, name(&batch, &record)));
                    records.push((offset.0, record.value.unwrap_or_default()));
                }
                std::ops::ControlFlow::Continue(())
            });
        let next = next.unwrap_or_else(|error| panic!("bad records: {partition} from {from}: {error}")).0;
        let (last_stable_offset, high_watermark) = (row.last_stable_offset, row.high_watermark);
        let limit = if is_committed { last_stable_offset } else { high_watermark };
        assert!(next == from || next <= limit, "a read beyond the end: {partition} to {next} of {limit}");
        assert!(last_stable_offset <= high_watermark, "a stable offset beyond the end: {partition}: {row:?}");
        let mut expected = None;
        for batch in Batches::new(row.records.clone().unwrap_or_default().into_bytes()).flatten() {
            if expected.replace(batch.header().next_offset()).is_some_and(|it| it < batch.base_offset()) {
                self.handle.mark(reader, "passes a gap of the cleaner");
            }
            self.check_committed("read", &partition, batch.base_offset().0, &batch);
        }
        if next > from {
            self.record_read(reader, &partition, is_committed, asked_us, from..next, names);
        }
        Ok(Fetched { next, records, last_stable_offset, high_watermark })
    }

    pub(super) fn record_read(
        &self,
        reader: &str,
        partition: &TopicPartition,
        is_committed: bool,
        asked_us: u64,
        offsets: std::ops::Range<i64>,
        records: Vec<(i64, String)>,
    ) {
        let isolation = if is_committed { Isolation::ReadCommitted } else { Isolation::ReadUncommitted };
        let (partition, from, next) = (partition.to_string(), offsets.start, offsets.end);
        self.handle.record(reader, Event::Read { partition, isolation, asked_us, from, next, records });
    }

    /// Invariant 9: in a cluster, what a client is told must be what the replicas have committed by then.
    fn check_committed(&self, how: &str, partition: &TopicPartition, offset: i64, batch: &Batch) {
        let Handle::Cluster(world) = &self.handle else { return };
        let watch = world.watch.borrow();
        if world.promise == Promise::Convergence || !watch.compares(partition) {
            return;
        }
        let records = |batch: &Batch| -> Vec<_> { batch.records().into_iter().flatten().flatten().collect() };
        let committed = watch.committed_at(partition, Offset(offset));
        // A topic's setting may have made the broker compress the batch.
        let is_kept =
            committed.is_some_and(|it| it.payload() == batch.payload() || records(it) == records(batch));
        assert!(is_kept, "not committed: {partition} was {how} at {offset}, but {committed:?} is there");
    }
}

/// What a response says of one partition's batch, and its base offset.
fn outcome_of(
    answer: Option<&Answer<ProduceResponse>>,
    partition: &TopicPartition,
) -> (Outcome, Option<i64>) {
    let Some(answer) = answer else { return (Outcome::Unknown, None) };
    let topics = answer.response.responses.iter().filter(|topic| *topic.name == *partition.topic);
    let row =
        topics.flat_map(|topic| &topic.partition_responses).find(|row| row.index == partition.partition.0);
    let row = row.unwrap_or_else(|| panic!("no result: Produce to {partition}"));
    match code(row.error_code) {
        ErrorCode::None => (Outcome::Confirmed, Some(row.base_offset)),
        code if answer.is_certain && !code.is_retriable() => (Outcome::Failed, None),
        _ => (Outcome::Unknown, None),
    }
}

/// A record's content, and what tells it from the others with that content: its producer's numbers, or else its time.
pub(crate) fn name(header: &BatchHeader, record: &Record) -> String {
    let key = record.key.as_deref().map(|key| text(key) + ":").unwrap_or_default();
    let value = record.value.as_deref().map(text).unwrap_or_default();
    if header.has_producer_id() {
        let sequence = header.base_sequence.0 + record.offset_delta;
        format!("{key}{value} p{} e{} s{sequence}", header.producer_id.0, header.producer_epoch.0)
    } else {
        format!(
            "{key}{value} t{}+{}",
            header.record_timestamp(record.timestamp_delta).0 % 10_000_000,
            record.offset_delta
        )
    }
}

/// Actors write text, or a number in eight bytes.
fn text(bytes: &[u8]) -> String {
    match <[u8; 8]>::try_from(bytes) {
        Ok(number) if !bytes[0].is_ascii_graphic() => i64::from_be_bytes(number).to_string(),
        _ => String::from_utf8_lossy(bytes).into_owned(),
    }
}

fn fetch_code(response: &FetchResponse) -> ErrorCode {
    match (code(response.error_code), response.responses.first()) {
        (ErrorCode::None, Some(topic)) => code(topic.partitions[0].error_code),
        (code, _) => code,
    }
}
