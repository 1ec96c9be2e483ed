//! What one replica tells another about its tiers. A question and each row of an answer are words with spaces between them.
//!
//! The leader's list of uploads is what its followers copy. A listing of the store could be short, and would show the uploads of a
//! branch that an unclean election has lost.

use std::fmt::{self, Display};
use std::sync::Arc;

use fencepost_partition::AbortedTxn;
use fencepost_runtime::{Cx, Replica, ReplicaState, Replicas};
use fencepost_storage::RemoteSegment;
use fencepost_types::{LeaderEpoch, Millis, Offset, ProducerId, TopicName, TopicPartition};

use crate::format::names::Folder;
use crate::host::Concern;

/// The most uploads in one answer.
pub(crate) const UPLOADS_MAX: usize = 2_000;
const NONE: i64 = -1;
/// No upload lies beyond this offset.
const BEYOND_ALL: Offset = Offset(i64::MAX);

/// `TOPIC FOLDER OFFSET`.
pub(crate) struct Question {
    topic: TopicName,
    folder: Folder,
    from: Option<Offset>,
}

/// A replica's answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Standing {
    pub(crate) leader_epoch: LeaderEpoch,
    pub(crate) log_start_offset: Offset,
    pub(crate) local_start: Offset,
    /// `None` if its log has no remote part.
    pub(crate) origin: Option<Offset>,
    /// When the oldest of all its uploads began.
    pub(crate) first_uploaded_at: Option<Millis>,
    /// Its last upload that has expired. Releases before 0.12.1 do not tell all of that.
    pub(crate) last_expired: Option<RemoteSegment>,
    /// The uploads, each with the leader epoch of its last offset. Two logs that have the same epoch at that
    /// offset are equal up to it.
    pub(crate) uploads: Vec<(RemoteSegment, LeaderEpoch)>,
    pub(crate) late_aborts: Vec<AbortedTxn>,
}

impl Question {
    /// Asks for the uploads from this offset on.
    pub(crate) fn new(replica: &Replica, from: Offset) -> Self {
        Self { topic: replica.name.topic.clone(), folder: Folder::of(replica), from: Some(from) }
    }

    /// Asks only for the last expired upload.
    pub(crate) fn for_last_expired(replica: &Replica) -> Self {
        Self::new(replica, BEYOND_ALL)
    }

    pub(crate) fn concern(&self) -> Concern {
        if self.from == Some(BEYOND_ALL) { Concern::LastExpired } else { Concern::Others }
    }

    /// Asks for a durable log start.
    pub(crate) fn about(topic: TopicName, folder: Folder) -> Self {
        Self { topic, folder, from: None }
    }

    pub(crate) fn parse(text: &str) -> Option<Self> {
        let [topic, folder, from] = Vec::from_iter(text.splitn(3, ' '))[..] else { return None };
        let from = Some(Offset(from.parse().ok()?)).filter(|from| from.0 >= 0);
        Some(Self { topic: topic.into(), folder: Folder::parse(folder)?, from })
    }

    /// `None` unless this broker has that replica online.
    pub(crate) fn answer(&self, cx: &mut Cx, replicas: &Replicas) -> Option<Standing> {
        let name = TopicPartition { topic: self.topic.clone(), partition: self.folder.partition };
        let replica: Arc<Replica> = replicas.get(&name).filter(|it| it.topic_id == self.folder.topic_id)?;
        if self.from.is_some() {
            return replica.with(|state| Standing::of(state, self.from)).ok();
        }
        let log_start_offset = replica.change_tiers(cx, |log| log.settle_remote_start()).ok()?.ok()?;
        let standing = replica.with(|state| Standing::of(state, None)).ok()?;
        Some(Standing { log_start_offset: log_start_offset.min(standing.log_start_offset), ..standing })
    }
}

impl Display for Question {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} {} {}", self.topic, self.folder, self.from.map_or(NONE, |from| from.0))
    }
}

impl Standing {
    fn of(ReplicaState { log, leader_epoch, .. }: &ReplicaState, from: Option<Offset>) -> Self {
        let uploads = |from| log.remote().into_iter().flat_map(move |remote| remote.segments_from(from));
        let last_epoch = |it: &RemoteSegment| log.leader_epoch_for(it.end_offset.plus(-1));
        let page = from.into_iter().flat_map(uploads).take(UPLOADS_MAX);
        Self {
            leader_epoch: *leader_epoch,
            log_start_offset: log.log_start_offset(),
            local_start: log.local_log_start_offset(),
            origin: log.remote().map(|remote| remote.origin()),
            first_uploaded_at: uploads(Offset(0)).map(|it| it.uploaded_at).min(),
            last_expired: log.remote().and_then(|remote| remote.last_expired()).copied(),
            uploads: page.map(|it| (*it, last_epoch(it).unwrap_or(LeaderEpoch::NONE))).collect(),
            late_aborts: log.remote().map(|remote| remote.late_aborts().to_vec()).unwrap_or_default(),
        }
    }

    pub(crate) fn rows(&self) -> Vec<String> {
        let row = |kind: &str, numbers: &[i64]| {
            numbers.iter().fold(kind.to_owned(), |row, it| format!("{row} {it}"))
        };
        let (origin, uploaded_at) = (self.origin.map(|it| it.0), self.first_uploaded_at.map(|it| it.0));
        let (epoch, start, local_start) =
            (self.leader_epoch.0.into(), self.log_start_offset.0, self.local_start.0);
        let mut numbers =
            vec![epoch, start, local_start, origin.unwrap_or(NONE), uploaded_at.unwrap_or(NONE)];
        if let Some(it) = self.last_expired {
            numbers.extend([it.base_offset.0, it.end_offset.0, it.uploaded_at.0, it.id.cast_signed()]);
            numbers.extend([it.bytes.cast_signed(), it.largest_timestamp.0]);
        }
        let log = row("log", &numbers);
        let uploads = self.uploads.iter().map(|(it, epoch)| {
            let (bytes, id) = (it.bytes.cast_signed(), it.id.cast_signed());
            let (largest, at) = (it.largest_timestamp.0, it.uploaded_at.0);
            row("upload", &[it.base_offset.0, it.end_offset.0, bytes, largest, at, id, epoch.0.into()])
        });
        let late_aborts = self.late_aborts.iter().map(|it| {
            row("abort", &[it.producer_id.0, it.first_offset.0, it.last_offset.0, it.last_stable_offset.0])
        });
        [log].into_iter().chain(uploads).chain(late_aborts).collect()
    }

    /// `None` if a row is not understood. To skip one could lose an abort.
    pub(crate) fn parse(rows: &[String]) -> Option<Self> {
        let mut standing: Option<Self> = None;
        for row in rows {
            let (kind, words) = row.split_once(' ')?;
            let numbers: Vec<i64> = words.split(' ').map(|word| word.parse().ok()).collect::<Option<_>>()?;
            match (kind, &numbers[..]) {
                ("log", &[epoch, start @ (0..), local_start @ (0..), origin, uploaded_at, ref rest @ ..]) => {
                    let last_expired = rest.first_chunk().and_then(|&[base, end, at, id, bytes, largest]| {
                        segment([base, end, bytes, largest, at, id])
                    });
                    standing = Some(Self {
                        leader_epoch: LeaderEpoch(epoch.try_into().ok()?),
                        log_start_offset: Offset(start),
                        local_start: Offset(local_start),
                        origin: (origin >= 0).then_some(Offset(origin)),
                        first_uploaded_at: (uploaded_at >= 0).then_some(Millis(uploaded_at)),
                        last_expired,
                        uploads: Vec::new(),
                        late_aborts: Vec::new(),
                    });
                }
                ("upload", &[base, end, bytes, largest, at, id, epoch, ..]) => {
                    let upload = segment([base, end, bytes, largest, at, id])?;
                    standing.as_mut()?.uploads.push((upload, LeaderEpoch(epoch.try_into().ok()?)));
                }
                ("abort", &[producer_id, first @ (0..), last, last_stable, ..]) => {
                    standing.as_mut()?.late_aborts.push(AbortedTxn {
                        producer_id: ProducerId(producer_id),
                        first_offset: Offset(first),
                        last_offset: Offset(last),
                        last_stable_offset: Offset(last_stable),
                    });
                }
                _ => return None,
            }
        }
        standing
    }
}

fn segment([base, end, bytes, largest, at, id]: [i64; 6]) -> Option<RemoteSegment> {
    let (offsets, times) = (Offset(base)..Offset(end), (Millis(largest), Millis(at)));
    RemoteSegment::new(offsets, bytes.cast_unsigned(), times, id.cast_unsigned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_is_read_whole_or_not_at_all() {
        let rows = ["log 3 10 40 0 7 0 10 6 -4 300 5", "upload 10 40 900 -1 7 -5 2", "abort 8 12 45 46"]
            .map(String::from);
        assert_eq!(Standing::parse(&rows).unwrap().rows(), rows);
        for wrong in ["upload 40 10 900 -1 7 -5 2", "abort 8 12", "other 1", "abort 8 x 45 46", ""] {
            assert_eq!(Standing::parse(&[rows[0].clone(), wrong.into()]), None, "{wrong}");
        }
        assert_eq!(Standing::parse(&rows[1..]), None);
    }
}
