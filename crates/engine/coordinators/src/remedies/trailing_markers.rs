//! Moves the committed offsets in an OffsetFetch response past the markers that directly follow them, and past aborted records
//! if the group reads committed. The stored offsets stay as they are, and are what the client gets whenever a partition's
//! leader cannot tell.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use bytes::Bytes;
use fencepost_cluster::batches::{Batches, Link};
use fencepost_cluster::inquiry::Inquiry;
use fencepost_cluster::view::ClusterView;
use fencepost_partition::AbortedTxn;
use fencepost_protocol::inquiry::Subject;
use fencepost_protocol::messages::offset_fetch_response::Groups;
use fencepost_records::{Batch, BatchHeader};
use fencepost_runtime::{ConnectionId, Cx, Gather, Replica, Replicas};
use fencepost_storage::{AbortSearch, LogRecords, LogSearch, SearchStep};
use fencepost_types::{BrokerId, LeaderEpoch, Offset, TopicPartition, Uuid};

use super::isolation::{CLIENTS_MAX, Isolation};

/// The bytes read at a time: about fifty markers.
const READ_BYTES: usize = 4_096;
/// The same within an aborted transaction. A larger batch is read whole there.
const ABORTED_READ_BYTES: usize = 65_536;
/// The most such reads for one offset.
const READS_MAX: usize = 256;
/// About the most bytes that one [`SkipBudget`] allows.
const ABORTED_BYTES_MAX: usize = 16 << 20;
/// How long a response waits for the leaders and the disk.
const WAIT_MS_MAX: i64 = 500;
/// The most offsets that are being looked up at a time.
const LOOKUPS_MAX: usize = 100_000;

/// An offset, and the leader epoch of what lies before it.
type Position = (Offset, LeaderEpoch);

/// One committed offset.
struct Lookup {
    name: TopicPartition,
    topic_id: Uuid,
    from: Position,
    /// The clients of its group.
    clients: Arc<[u64]>,
}

/// What one request has read among aborted records. Once it is spent, offsets pass only markers.
#[derive(Default)]
pub struct SkipBudget {
    spent_bytes: AtomicUsize,
}

pub struct TrailingMarkers {
    cluster: Arc<ClusterView>,
    replicas: Arc<Replicas>,
    pub isolation: Isolation,
    leaders: Arc<Batches<Inquiry>>,
    /// For the lookups that name clients.
    newer_leaders: Arc<Batches<Inquiry>>,
    lookups: AtomicUsize,
}

impl TrailingMarkers {
    pub fn new(link: &Link, replicas: Arc<Replicas>) -> Arc<Self> {
        let (cluster, leaders) = (Arc::clone(&link.cluster), Batches::new(Inquiry(Subject::MARKERS), link));
        let (isolation, newer_leaders) =
            (Isolation::default(), Batches::new(Inquiry(Subject::SKIPPED), link));
        Arc::new(Self { cluster, replicas, isolation, leaders, newer_leaders, lookups: AtomicUsize::new(0) })
    }

    /// Drops the waiting questions, as the end of the process would.
    pub fn clear(&self) {
        self.leaders.clear();
        self.newer_leaders.clear();
    }

    /// Continues with `group`, each offset moved past its markers.
    pub fn skip(
        self: Arc<Self>,
        cx: &mut Cx,
        connection: ConnectionId,
        mut group: Groups,
        budget: Arc<SkipBudget>,
        then: impl FnOnce(&mut Cx, Groups) + Send + 'static,
    ) {
        let lookups = self.lookups_for(&group);
        let is_awaited = Arc::new(AtomicBool::new(true));
        let awaits = Arc::clone(&is_awaited);
        let found = Gather::new(cx, lookups.len(), move |cx, found: Vec<Option<Position>>| {
            awaits.store(false, Ordering::Relaxed);
            for (row, found) in group.topics.iter_mut().flat_map(|topic| &mut topic.partitions).zip(found) {
                if let Some((offset, epoch)) = found {
                    (row.committed_offset, row.committed_leader_epoch) = (offset.0, epoch.0);
                }
            }
            then(cx, group);
        });
        let mut own = Vec::new();
        for (slot, lookup) in lookups.into_iter().enumerate() {
            let admit = |count| (count < LOOKUPS_MAX).then_some(count + 1);
            match lookup
                .filter(|_| self.lookups.try_update(Ordering::Relaxed, Ordering::Relaxed, admit).is_ok())
            {
                None => found.put(cx, slot, None),
                Some((leader, lookup)) if leader == self.cluster.node_id => own.push((slot, lookup)),
                Some((leader, lookup)) => self.ask(cx, leader, lookup, Arc::clone(&found), slot),
            }
        }
        found.fill_after(cx, WAIT_MS_MAX, |_| None);
        if !own.is_empty() {
            cx.disk_work(connection, move |cx| {
                for (slot, lookup) in own {
                    if is_awaited.load(Ordering::Relaxed) {
                        found.put(cx, slot, self.look_up(&lookup, &budget));
                    }
                    self.lookups.fetch_sub(1, Ordering::Relaxed);
                }
            });
        }
    }

    /// Replies to another broker with `OFFSET LEADER_EPOCH`, or with nothing. It may wait for the disk.
    pub fn reply(&self, question: &str, budget: &SkipBudget) -> String {
        let found = Lookup::parse(question).and_then(|lookup| self.look_up(&lookup, budget));
        found.map(|(offset, epoch)| format!("{} {}", offset.0, epoch.0)).unwrap_or_default()
    }

    fn ask(
        self: &Arc<Self>,
        cx: &mut Cx,
        leader: BrokerId,
        lookup: Lookup,
        found: Arc<Gather<Option<Position>>>,
        slot: usize,
    ) {
        let (this, names_clients) = (Arc::clone(self), !lookup.clients.is_empty());
        let leaders = if names_clients { &self.newer_leaders } else { &self.leaders };
        leaders.ask(cx, leader, lookup.question(), move |cx, reply| {
            // An older release can still pass the markers.
            if names_clients && reply == Ok(None) {
                return this.ask(cx, leader, Lookup { clients: Arc::default(), ..lookup }, found, slot);
            }
            this.lookups.fetch_sub(1, Ordering::Relaxed);
            found.put(cx, slot, reply.ok().flatten().and_then(|text| parse_position(&mut text.split(' '))));
        });
    }

    /// One entry for each row: its leader and its lookup, if it has both.
    fn lookups_for(&self, group: &Groups) -> Vec<Option<(BrokerId, Lookup)>> {
        let image = self.cluster.image();
        let clients: Arc<[u64]> = self.isolation.clients_of(&group.group_id).into();
        let rows =
            group.topics.iter().flat_map(|topic| topic.partitions.iter().map(|row| (&topic.name, row)));
        rows.map(|(topic, row)| {
            let topic = image.topic_by_name(topic).filter(|_| row.committed_offset >= 0)?;
            let name = TopicPartition::new(topic.name.clone(), row.partition_index);
            let from = (Offset(row.committed_offset), LeaderEpoch(row.committed_leader_epoch));
            Some((
                self.cluster.leader_of(&name)?,
                Lookup { name, topic_id: topic.id, from, clients: Arc::clone(&clients) },
            ))
        })
        .collect()
    }

    fn look_up(&self, lookup: &Lookup, budget: &SkipBudget) -> Option<Position> {
        let replica = self.replicas.get(&lookup.name).filter(|it| it.topic_id == lookup.topic_id)?;
        let (offset, epoch) = lookup.from;
        let past = || past_markers(&replica, offset, self.isolation.read_committed(&lookup.clients), budget);
        if epoch.0 < 0 {
            return past().map(|(end, _)| (end, epoch));
        }
        // A consumer compares its offset with the end of its epoch to detect a truncation (KIP-320). So it needs the marker's
        // epoch, unless that would hide a real one.
        let logged = replica.with(|state| state.log.leader_epoch_for(offset.plus(-1))).ok()?;
        if logged.is_some_and(|logged| logged > epoch) {
            return None;
        }
        past().map(|(end, of_marker)| (end, of_marker.max(epoch)))
    }
}

/// The end of the acknowledged markers that begin at `from` and leave no gap; `None` if there is none. With `reads_committed`,
/// aborted records count like markers. It may wait for the disk.
pub fn past_markers(
    replica: &Replica,
    from: Offset,
    reads_committed: bool,
    budget: &SkipBudget,
) -> Option<Position> {
    let (mut at, mut found, mut may_be_aborted) = (from, None, false);
    let end = replica.with(|state| state.log.high_watermark()).ok()?;
    for _ in 0..READS_MAX {
        if at >= end {
            break;
        }
        let with_aborts = reads_committed && budget.spent_bytes.load(Ordering::Relaxed) < ABORTED_BYTES_MAX;
        let Some((mut batches, aborts)) = read(replica, at, end, with_aborts && may_be_aborted) else {
            break;
        };
        let aborted = with_aborts.then(|| aborted_below(replica, aborts, end)).flatten().unwrap_or_default();
        if !aborted.is_empty() {
            budget.spent_bytes.fetch_add(batches.len(), Ordering::Relaxed);
        }
        let headers =
            Vec::from_iter(std::iter::from_fn(|| Some(*Batch::split_first(&mut batches).ok()??.header())));
        for header in &headers {
            let is_skipped = header.is_control() || aborted.iter().any(|txn| is_part_of(header, txn));
            if !is_skipped || !(header.base_offset..header.next_offset()).contains(&at) {
                return found;
            }
            at = header.next_offset();
            found = Some((at, header.leader_epoch));
        }
        let was_large_read = may_be_aborted;
        may_be_aborted = aborted.iter().any(|txn| (txn.first_offset..txn.last_offset).contains(&at));
        if headers.is_empty() && (was_large_read || !may_be_aborted) {
            break;
        }
    }
    found
}

/// Reads the indexes without the replica's lock. A transaction whose marker is not below `end` still holds its readers.
fn aborted_below(replica: &Replica, mut search: AbortSearch, end: Offset) -> Option<Vec<AbortedTxn>> {
    search.read();
    let aborted = replica.with(|state| search.finish(&state.log)).ok()?.ok()??;
    Some(aborted.into_iter().filter(|txn| txn.last_offset < end).collect())
}

fn is_part_of(header: &BatchHeader, txn: &AbortedTxn) -> bool {
    let is_within = (txn.first_offset..txn.last_offset).contains(&header.base_offset);
    is_within && header.is_transactional() && header.producer_id == txn.producer_id
}

/// Some batches below `end`, read without the replica's lock, and the search for their aborted transactions.
fn read(replica: &Replica, from: Offset, end: Offset, may_be_aborted: bool) -> Option<(Bytes, AbortSearch)> {
    let bytes_max = if may_be_aborted { ABORTED_READ_BYTES } else { READ_BYTES };
    let mut search = LogSearch::new(from, bytes_max, end, may_be_aborted, usize::MAX);
    loop {
        let step = replica.with(|state| match search.advance(&state.log).ok()? {
            SearchStep::Read => Some(None),
            SearchStep::Found(mut slice) => {
                // The slice is empty if the batch at `from` is too large.
                slice.next_offset = slice.next_offset.max(from.next());
                let aborts = AbortSearch::new(&state.log, from, &slice);
                Some(Some((slice.records, aborts)))
            }
            SearchStep::Outdated => None,
        });
        match step.ok()?? {
            None => search.read(),
            Some((LogRecords::Held(bytes), aborts)) => return Some((bytes, aborts)),
            Some(_) => return None,
        }
    }
}

impl Lookup {
    fn question(&self) -> String {
        let Self { name, topic_id, from: (offset, epoch), clients } = self;
        let place = format!("{} {} {topic_id} {} {}", name.topic, name.partition.0, offset.0, epoch.0);
        clients.iter().fold(place, |line, client| format!("{line} {client}"))
    }

    fn parse(question: &str) -> Option<Self> {
        let mut words = question.split(' ');
        let name = TopicPartition::new(words.next()?, words.next()?.parse::<i32>().ok()?);
        let (topic_id, from) = (Uuid::parse(words.next()?)?, parse_position(&mut words)?);
        let clients = words.take(CLIENTS_MAX).map(|word| word.parse().ok()).collect::<Option<_>>()?;
        Some(Self { name, topic_id, from, clients })
    }
}

fn parse_position<'a>(words: &mut impl Iterator<Item = &'a str>) -> Option<Position> {
    let (offset, epoch) = (words.next()?, words.next()?);
    Some((Offset(offset.parse().ok().filter(|it| *it >= 0)?), LeaderEpoch(epoch.parse().ok()?)))
}
