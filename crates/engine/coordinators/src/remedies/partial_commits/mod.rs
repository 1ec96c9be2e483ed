//! Finds the commits that lack a refused write; see `docs/design/remedies.md`.
//!
//! ```text
//! Produce:  refused ─► report to the coordinator ─► response
//! EndTxn:   any reports? ─► ask the present leaders whether those sequences were reached ─► if not, whether the records
//!           were sent again in another way ─► commit, or abort instead
//! ```

mod report;
mod resent;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use fencepost_cluster::batches::{Batches, Link};
use fencepost_cluster::inquiry::Inquiry;
use fencepost_cluster::session::Lease;
use fencepost_cluster::view::ClusterView;
use fencepost_partition::is_before;
use fencepost_protocol::inquiry::Subject;
use fencepost_runtime::{Cx, Gather, Replicas};
use fencepost_transaction::{EndTxn, TransactionState};
use fencepost_types::{BrokerId, ErrorCode, Millis, Now, Uuid};

use crate::transactions::refused_writes::RefusedWrite;
use crate::transactions::{TransactionCell, TransactionCoordinator};
pub use report::Report;
use report::{Place, digest_list, parse_digests};

/// How long a response waits for another broker.
const WAIT_MS_MAX: i64 = 1_000;
/// How far two brokers' clocks may differ. A refusal's own transaction began before it, and one that has overtaken its report
/// began at least [`WAIT_MS_MAX`] after it.
const SKEW_MS_MAX: i64 = WAIT_MS_MAX / 2;
/// The most bytes of questions that wait for other brokers, and what each costs beside its text.
const WAITING_BYTES_MAX: usize = 4 << 20;
const QUESTION_BYTES: usize = 256;
/// The longest question that a string of the protocol can hold.
const LINE_BYTES_MAX: usize = i16::MAX as usize;

pub struct PartialCommits {
    cluster: Arc<ClusterView>,
    replicas: Arc<Replicas>,
    transactions: Arc<TransactionCoordinator>,
    coordinators: Arc<Batches<Inquiry>>,
    leaders: Arc<Batches<Inquiry>>,
    waiting_bytes: AtomicUsize,
}

/// What becomes of a commit.
pub enum Ruling {
    Commit,
    /// It lacks a write, and its id is no exception.
    Abort,
    /// The client must send it again.
    Retry,
}

impl PartialCommits {
    pub fn new(link: &Link, replicas: Arc<Replicas>, transactions: Arc<TransactionCoordinator>) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(&link.cluster),
            replicas,
            transactions,
            coordinators: Batches::new(Inquiry(Subject::REFUSED), link),
            leaders: Batches::new(Inquiry(Subject::REACHED), link),
            waiting_bytes: AtomicUsize::new(0),
        })
    }

    /// Drops the waiting questions, as the end of the process would.
    pub fn clear(&self) {
        self.coordinators.clear();
        self.leaders.clear();
    }

    /// Whether a refusal with `code` is reported. A client that `checks_sends` never commits after a send has failed.
    pub fn follows(&self, id: &str, code: ErrorCode, checks_sends: bool) -> bool {
        if code.is_retriable() && code != ErrorCode::CorruptMessage {
            // Every failover causes these. A report makes it slower, and the commit then needs the partition's leader.
            return self.cluster.is_standalone() || (!checks_sends && self.refuses(id));
        }
        // A producer that is fenced cannot commit.
        !matches!(code, ErrorCode::InvalidProducerEpoch | ErrorCode::InvalidProducerIdMapping)
    }

    /// Continues once the coordinator has the reports, so that they arrive before the client can end its transaction.
    pub fn report(
        self: &Arc<Self>,
        cx: &mut Cx,
        reports: Vec<Report>,
        then: impl FnOnce(&mut Cx) + Send + 'static,
    ) {
        let delivered = Gather::new(cx, reports.len(), move |cx, _: Vec<()>| then(cx));
        for (slot, report) in reports.into_iter().enumerate() {
            let log = self.transactions.partition_for(&report.id).ok();
            match log.and_then(|log| self.cluster.leader_of(&log)).filter(|it| *it != self.cluster.node_id) {
                Some(coordinator) => {
                    let (delivered, line) = (Arc::clone(&delivered), report.line(cx.now.wall));
                    self.ask(cx, &self.coordinators, coordinator, line, move |cx, reply| {
                        // A failed request may still arrive. Below version 2, only the full wait tells it from the next transaction's.
                        if reply.is_ok() || report.is_version_2 {
                            delivered.put(cx, slot, ());
                        }
                    });
                }
                None => {
                    self.take(cx.now, report, cx.now.wall);
                    delivered.put(cx, slot, ());
                }
            }
        }
        delivered.fill_after(cx, WAIT_MS_MAX, |_| ());
    }

    /// Takes another broker's report. The reply is empty.
    pub fn reply_to_report(&self, now: Now, line: &str) -> String {
        if let Some((report, at)) = Report::parse(line) {
            self.take(now, report, at);
        }
        String::new()
    }

    /// Replies to a coordinator with `true` or `false`, or with those of the records that it names which are present. The reply is
    /// empty if this broker is not sure to lead the partition.
    pub fn reply_to_check(&self, now: Now, line: &str) -> String {
        let mut words = line.split(' ');
        let (place, detail) = (Place::parse(&mut words), words.next());
        let reply = place.and_then(|place| match detail.and_then(parse_digests) {
            None => self.has_reached(now, &place, detail.and_then(Uuid::parse)).map(|it| it.to_string()),
            Some(wanted) => self.present(&place, &wanted).map(|it| digest_list(&it)),
        });
        reply.unwrap_or_default()
    }

    /// Rules on a commit. It must come before the markers, which erase the sequences under transaction version 2.
    #[cold]
    pub fn check(
        self: &Arc<Self>,
        cx: &mut Cx,
        cell: Arc<TransactionCell>,
        commit: &EndTxn,
        then: impl FnOnce(&mut Cx, Ruling) + Send + 'static,
    ) {
        let (id, producer) =
            (Arc::clone(&commit.transactional_id), (commit.producer_id, commit.producer_epoch));
        let open = cell.read(|shard| {
            let txn = shard.get(&id).filter(|txn| txn.state == TransactionState::Ongoing)?;
            let writes = cell.host.refused_writes.of(txn.producer_id);
            // A partition that has taken a retry is in the transaction.
            let to_ask = writes.iter().map(|it| !it.is_replaced && txn.partitions.contains(&it.partition));
            let places = Vec::from_iter(
                writes.iter().zip(to_ask).map(|(it, asks)| asks.then(|| Place::of(producer, it))),
            );
            let applies = !writes.is_empty() && (txn.producer_id, txn.producer_epoch) == producer;
            applies.then(|| {
                let refuses = self.refuses(&id) && !txn.is_two_phase_commit();
                (
                    writes,
                    places,
                    Vec::from_iter(txn.partitions.iter().cloned()),
                    shard.offset_of(&id),
                    refuses,
                )
            })
        });
        let Some((writes, places, partitions, seen_at, refuses)) = open else {
            return then(cx, Ruling::Commit);
        };
        let rule = move |cx: &mut Cx, missing: Option<RefusedWrite>, is_unknown: bool| {
            let ruling = cell.read(|shard| {
                // Below version 2, a commit that has waited could otherwise end the next transaction.
                if shard.offset_of(&id) != seen_at {
                    return Ruling::Retry;
                }
                cell.host.refused_writes.set_missing(producer.0, missing.clone());
                match missing {
                    Some(_) if refuses => Ruling::Abort,
                    None if refuses && is_unknown => Ruling::Retry,
                    Some(_) | None => Ruling::Commit,
                }
            });
            then(cx, ruling);
        };
        let this = Arc::clone(self);
        let replies = Gather::new(cx, places.len(), move |cx, reached: Vec<Option<bool>>| {
            let is_unknown = reached.contains(&None);
            let unreached = writes.into_iter().zip(reached).filter(|(_, reached)| *reached == Some(false));
            let missing = Vec::from_iter(unreached.map(|(write, _)| write));
            let Some(first) = missing.first().cloned() else { return rule(cx, None, is_unknown) };
            this.find_resent(cx, producer, &missing, &partitions, move |cx, are_resent| {
                rule(cx, (are_resent == Some(false)).then_some(first), is_unknown || are_resent.is_none());
            });
        });
        for (slot, place) in places.into_iter().enumerate() {
            let replies = Arc::clone(&replies);
            match place {
                Some(place) => self.ask_leader(cx, &place, move |cx, reached| replies.put(cx, slot, reached)),
                None => replies.put(cx, slot, Some(false)),
            }
        }
        replies.fill_after(cx, WAIT_MS_MAX, |_| None);
    }

    /// What a checkpoint has prepared cannot be written again, so an abort would only lose more.
    fn refuses(&self, id: &str) -> bool {
        let config = self.cluster.remedies();
        config.refuse_partial_commit.matches(id)
            && !config.allow_partial_commit.matches(id)
            && !config.never_expire.matches(id)
    }

    fn take(&self, now: Now, Report { id, producer, is_version_2, write }: Report, at: Millis) {
        let Ok(cell) = self.transactions.cell_for(&id) else { return };
        cell.read(|shard| {
            // The leader has checked only the right to use the id. Anyone can put another's producer id into a batch.
            let own = shard.get(&id).filter(|txn| (txn.producer_id, txn.producer_epoch) == producer);
            let Some(txn) = own else { return };
            // Below version 2 the epoch does not tell a late batch of an earlier transaction, but the client adds first.
            let is_added =
                txn.state == TransactionState::Ongoing && txn.partitions.contains(&write.partition);
            let had_begun = txn.start.0 <= at.0.saturating_add(SKEW_MS_MAX);
            if is_version_2 || (is_added && had_begun) {
                cell.host.refused_writes.add(now.mono, cell.replica.name.partition, producer.0, write);
            }
        });
    }

    /// `then` gets `None` if a later question may get a reply. What can never be known counts as reached.
    fn ask_leader(
        self: &Arc<Self>,
        cx: &mut Cx,
        place: &Place,
        then: impl FnOnce(&mut Cx, Option<bool>) + Send + 'static,
    ) {
        let (name, image) = (&place.partition, self.cluster.image());
        let topic = image.topic_by_name(&name.topic).filter(|it| it.partitions.contains_key(&name.partition));
        let Some(topic_id) = topic.map(|it| it.id) else { return then(cx, Some(true)) };
        let line = format!("{} {topic_id}", place.line());
        match self.cluster.leader_of(name) {
            None => then(cx, None),
            Some(leader) if leader == self.cluster.node_id => {
                let reached = self.has_reached(cx.now, place, Some(topic_id));
                then(cx, reached);
            }
            Some(leader) => self.ask(cx, &self.leaders, leader, line, move |cx, reply| {
                // Apache Kafka and older releases do not know the question.
                then(cx, reply.ok().and_then(|text| text.map_or(Some(true), |it| it.parse().ok())));
            }),
        }
    }

    /// `None` if the topic here is not `topic_id`: it was created again, and one of the two brokers has yet to learn that.
    fn has_reached(&self, now: Now, place: &Place, topic_id: Option<Uuid>) -> Option<bool> {
        let Place { partition, producer, sequence } = place;
        let replica =
            self.replicas.get(partition).filter(|it| topic_id.is_none_or(|id| id == it.topic_id))?;
        let reached = replica.as_leader(|state| {
            let entry = state.log.producer_states().producer(producer.0);
            let newest = entry.filter(|it| it.producer_epoch == producer.1).and_then(|it| it.batches.last());
            newest.is_some_and(|it| !is_before(it.last_sequence, *sequence))
        });
        // Without the controller, the retry may have gone to a successor that this broker does not know of.
        reached.ok().filter(|reached| *reached || self.cluster.session.lease(now.mono, 1) == Lease::Valid)
    }

    fn ask(
        self: &Arc<Self>,
        cx: &mut Cx,
        questions: &Arc<Batches<Inquiry>>,
        broker: BrokerId,
        line: String,
        then: impl FnOnce(&mut Cx, Result<Option<String>, ErrorCode>) + Send + 'static,
    ) {
        let (this, bytes) = (Arc::clone(self), QUESTION_BYTES + line.len());
        let admit = |waiting| (waiting < WAITING_BYTES_MAX).then_some(waiting + bytes);
        if line.len() > LINE_BYTES_MAX || self.waiting_bytes.try_update(Relaxed, Relaxed, admit).is_err() {
            return then(cx, Err(ErrorCode::NetworkException));
        }
        questions.ask(cx, broker, line, move |cx, reply| {
            this.waiting_bytes.fetch_sub(bytes, Relaxed);
            then(cx, reply);
        });
    }
}
