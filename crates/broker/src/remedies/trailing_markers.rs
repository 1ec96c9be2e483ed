//! Moves the committed offsets in an OffsetFetch response past the markers that directly follow them. The stored offsets stay
//! as they are, and are what the client gets whenever a partition's leader cannot tell.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use fencepost_engine::{ConnectionId, Cx, Gather, Replica, Replicas};
use fencepost_protocol::messages::offset_fetch_response::Groups;
use fencepost_records::Batch;
use fencepost_storage::{LogRecords, LogSearch, ReadSlice, SearchStep};
use fencepost_types::{BrokerId, LeaderEpoch, Offset, TopicPartition, Uuid};

use super::inquiry::{Inquiry, MARKERS};
use crate::cluster::batches::{Batches, Link};
use crate::cluster::view::ClusterView;

/// The bytes read at a time: about fifty markers.
const READ_BYTES: usize = 4_096;
/// The most such reads for one offset.
const READS_MAX: usize = 256;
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
}

pub(crate) struct TrailingMarkers {
    cluster: Arc<ClusterView>,
    replicas: Arc<Replicas>,
    leaders: Arc<Batches<Inquiry>>,
    lookups: AtomicUsize,
}

impl TrailingMarkers {
    pub(crate) fn new(link: &Link, replicas: Arc<Replicas>) -> Arc<Self> {
        let (cluster, leaders) = (Arc::clone(&link.cluster), Batches::new(Inquiry(MARKERS), link));
        Arc::new(Self { cluster, replicas, leaders, lookups: AtomicUsize::new(0) })
    }

    /// Drops the waiting questions, as the end of the process would.
    pub(crate) fn clear(&self) {
        self.leaders.clear();
    }

    /// Continues with `group`, each offset moved past its markers.
    pub(crate) fn skip(
        self: Arc<Self>,
        cx: &mut Cx,
        connection: ConnectionId,
        mut group: Groups,
        then: impl FnOnce(&mut Cx, Groups) + Send + 'static,
    ) {
        let lookups = self.lookups_for(&group);
        let found = Gather::new(cx, lookups.len(), move |cx, found: Vec<Option<Position>>| {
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
                .filter(|_| self.lookups.fetch_update(Ordering::Relaxed, Ordering::Relaxed, admit).is_ok())
            {
                None => found.put(cx, slot, None),
                Some((leader, lookup)) if leader == self.cluster.node_id => own.push((slot, lookup)),
                Some((leader, lookup)) => {
                    let (this, found) = (Arc::clone(&self), Arc::clone(&found));
                    self.leaders.ask(cx, leader, lookup.question(), move |cx, reply| {
                        this.lookups.fetch_sub(1, Ordering::Relaxed);
                        found.put(cx, slot, reply.ok().flatten().and_then(|text| parse_position(&text)));
                    });
                }
            }
        }
        found.fill_after(cx, WAIT_MS_MAX, |_| None);
        if !own.is_empty() {
            cx.disk_work(connection, move |cx| {
                for (slot, lookup) in own {
                    found.put(cx, slot, self.look_up(&lookup));
                    self.lookups.fetch_sub(1, Ordering::Relaxed);
                }
            });
        }
    }

    /// Replies to another broker with `OFFSET LEADER_EPOCH`, or with nothing. It may wait for the disk.
    pub(crate) fn reply(&self, question: &str) -> String {
        let found = Lookup::parse(question).and_then(|lookup| self.look_up(&lookup));
        found.map(|(offset, epoch)| format!("{} {}", offset.0, epoch.0)).unwrap_or_default()
    }

    /// One entry for each row: its leader and its lookup, if it has both.
    fn lookups_for(&self, group: &Groups) -> Vec<Option<(BrokerId, Lookup)>> {
        let image = self.cluster.image();
        let rows =
            group.topics.iter().flat_map(|topic| topic.partitions.iter().map(|row| (&topic.name, row)));
        rows.map(|(topic, row)| {
            let topic = image.topic_by_name(topic).filter(|_| row.committed_offset >= 0)?;
            let name = TopicPartition::new(topic.name.clone(), row.partition_index);
            let from = (Offset(row.committed_offset), LeaderEpoch(row.committed_leader_epoch));
            Some((self.cluster.leader_of(&name)?, Lookup { name, topic_id: topic.id, from }))
        })
        .collect()
    }

    fn look_up(&self, lookup: &Lookup) -> Option<Position> {
        let replica = self.replicas.get(&lookup.name).filter(|it| it.topic_id == lookup.topic_id)?;
        let (offset, epoch) = lookup.from;
        if epoch.0 < 0 {
            return past_markers(&replica, offset).map(|(end, _)| (end, epoch));
        }
        // A consumer compares its offset with the end of its epoch to detect a truncation (KIP-320). So it needs the marker's
        // epoch, unless that would hide a real one.
        let logged = replica.with(|state| state.log.leader_epoch_for(offset.plus(-1))).ok()?;
        if logged.is_some_and(|logged| logged > epoch) {
            return None;
        }
        past_markers(&replica, offset).map(|(end, of_marker)| (end, of_marker.max(epoch)))
    }
}

/// The end of the acknowledged markers that begin at `from` and leave no gap; `None` if there is none. It may wait for the disk.
pub(crate) fn past_markers(replica: &Replica, from: Offset) -> Option<Position> {
    let (mut at, mut found) = (from, None);
    for _ in 0..READS_MAX {
        let Some(mut batches) = read(replica, at) else { break };
        let before = at;
        while let Ok(Some(batch)) = Batch::split_first(&mut batches) {
            let header = batch.header();
            if !header.is_control() || (header.base_offset, header.next_offset()) != (at, at.next()) {
                return found;
            }
            at = at.next();
            found = Some((at, header.leader_epoch));
        }
        if at == before {
            break;
        }
    }
    found
}

/// Some acknowledged batches, read without the replica's lock.
fn read(replica: &Replica, from: Offset) -> Option<Bytes> {
    let end = replica.with(|state| state.log.high_watermark()).ok()?;
    let mut search = LogSearch::new(from, READ_BYTES, end, false, usize::MAX);
    loop {
        match replica.with(|state| search.advance(&state.log)).ok()?.ok()? {
            SearchStep::Read => search.read(),
            SearchStep::Found(ReadSlice { records: LogRecords::Held(bytes), .. }) => return Some(bytes),
            SearchStep::Found(_) | SearchStep::Outdated => return None,
        }
    }
}

impl Lookup {
    fn question(&self) -> String {
        let Self { name, topic_id, from: (offset, epoch) } = self;
        format!("{} {} {topic_id} {} {}", name.topic, name.partition.0, offset.0, epoch.0)
    }

    fn parse(question: &str) -> Option<Self> {
        let mut words = question.splitn(4, ' ');
        let name = TopicPartition::new(words.next()?, words.next()?.parse::<i32>().ok()?);
        Some(Self { name, topic_id: Uuid::parse(words.next()?)?, from: parse_position(words.next()?)? })
    }
}

fn parse_position(text: &str) -> Option<Position> {
    let (offset, epoch) = text.split_once(' ')?;
    Some((Offset(offset.parse().ok().filter(|it| *it >= 0)?), LeaderEpoch(epoch.parse().ok()?)))
}
