//! Deletes the objects of one partition that [`verdict`] lets go. Each sweep ends by noting the log start. The next one follows after
//! `fencepost.remote.log.delete.delay.ms`, and deletes the segments below that offset.
//!
//! In a cluster, all other replicas must agree after the listing (R8). That they follow this leader epoch then shows that no
//! successor has written a listed object, however long this broker has been frozen.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use fencepost_runtime::{Cx, Replica};
use fencepost_storage::Log;
use fencepost_types::{BrokerId, LeaderEpoch, Millis, Offset, TopicName};

use super::lineage::Lineage;
use super::{Job, Look, Step};
use crate::deletion::{Evidence, Order, Verdict, verdict};
use crate::format::names::{Folder, Role, Stem};
use crate::standing::{Question, Standing};
use crate::store::{Fault, Listed};
use crate::tiers::Tiers;

/// The most calls of one step.
const CALLS_MAX: usize = 32;
/// The pause between the two reads that must miss a description, and between two listings of a deleted topic.
const PAUSE_MS: i64 = 1_000;

pub(crate) struct Sweep {
    folder: Folder,
    /// `None` if the topic is deleted, or the partition has moved away.
    replica: Option<Arc<Replica>>,
    /// The evidence at the time of the listing. Later evidence may concern objects that the listing did not
    /// find.
    listed_with: Option<Evidence>,
    objects: VecDeque<Listed>,
    /// `None` if all objects count as the log's own: on a standalone node, which has no elections, and for a deleted topic.
    lineage: Option<Lineage>,
    described: BTreeSet<Stem>,
    /// The upload whose description reads have missed, and how many.
    missed: Option<(Stem, u8)>,
    empty_listings: u8,
    has_begun: bool,
    /// `None` without other replicas.
    others: Option<Others>,
}

/// What the other replicas of the partition allow.
struct Others {
    topic: TopicName,
    brokers: Vec<BrokerId>,
    leader_epoch: LeaderEpoch,
    /// The other replicas are asked twice. The responses before the listing only avoid a listing that could
    /// delete nothing. Those after it are the evidence.
    answers: Option<Vec<Standing>>,
}

impl Others {
    /// `None` unless all have answered in this broker's leader epoch.
    fn limit(&self, look: &Look<'_>, evidence: Evidence) -> Option<Evidence> {
        let is_current = look.leader_epoch == self.leader_epoch && look.peers.others == self.brokers;
        let is_same_epoch = self.answers.iter().flatten().all(|it| it.leader_epoch == self.leader_epoch);
        self.beside_answers(evidence).filter(|_| is_current && is_same_epoch)
    }

    fn beside_answers(&self, evidence: Evidence) -> Option<Evidence> {
        let answers = self.answers.as_ref()?;
        let start = answers.iter().map(|it| it.log_start_offset).min().unwrap_or(Offset(0));
        let oldest = answers.iter().filter_map(|it| it.first_uploaded_at).min();
        // A replica with a lower origin has seen its log start pass those uploads.
        let origin = answers.iter().filter_map(|it| it.origin).fold(evidence.origin, Offset::min);
        Some(Evidence { origin, ..evidence }.with_replicas(start, oldest))
    }
}

pub(super) fn due(look: &Look<'_>, log: &mut Log) -> Option<Box<dyn Job>> {
    let evidence = evidence(look, log);
    let may_delete = evidence.holds_claim && (evidence.is_order_due() || evidence.due_sweep().is_some());
    let is_due = may_delete
        || (look.leads
            && look.peers.are_all_alive
            && look.peers.without_store.is_none()
            && lacks_note(log, evidence.now));
    let (brokers, leader_epoch) = (look.peers.others.clone(), look.leader_epoch);
    let topic = look.replica.name.topic.clone();
    let others = (!brokers.is_empty()).then_some(Others { topic, brokers, leader_epoch, answers: None });
    is_due
        .then(|| Box::new(Sweep { others, ..Sweep::new(look.folder(), Some(Arc::clone(look.replica))) }) as _)
}

/// Whether a replica that is away has held up the sweep of expired segments for a whole delay.
pub(super) fn is_overdue(look: &Look<'_>, log: &Log) -> bool {
    let overdue_ms = look.settings.delete_delay_ms.max(look.settings.task_interval_ms).saturating_mul(2);
    let sweep = log.remote().filter(|it| it.last_expired().is_some()).and_then(|it| it.sweep());
    !look.peers.are_all_alive && sweep.is_some_and(|it| look.cx.now.wall.since(it.at) > overdue_ms)
}

/// Whether the log needs a new note of its log start for the next sweep: it has none, or one from a clock
/// that was ahead, which would stop all deletions until that time.
fn lacks_note(log: &Log, now: Millis) -> bool {
    log.remote().is_some_and(|remote| remote.sweep().is_none_or(|sweep| sweep.at > now))
}

fn evidence(look: &Look<'_>, log: &Log) -> Evidence {
    let (remote, start) = (log.remote(), log.log_start_offset());
    let sweep =
        remote.and_then(|remote| remote.sweep()).filter(|_| look.leads && log.is_retirement_durable());
    // An order to delete objects still counts after this broker has stopped leading, since no other broker
    // knows of it.
    let order = look.tiers.files.order(look.folder()).filter(|order| *order != Order::TopicDeleted);
    let may_delete = look.peers.are_all_alive && look.peers.without_store.is_none();
    Evidence {
        now: look.cx.now.wall,
        delay_ms: look.settings.delete_delay_ms,
        holds_claim: look.tiers.claim.is_held(look.cx.now.mono),
        order: order.filter(|_| may_delete),
        sweep: sweep.filter(|_| may_delete).map(|it| (it.log_start_offset.min(start), it.at)),
        origin: remote.map_or(start, |remote| remote.origin()),
        is_listed: false,
        is_own: false,
        is_abandoned: false,
        has_hole: remote
            .is_some_and(|remote| remote.first_hole(start..log.local_log_start_offset()).is_some()),
    }
}

fn of_order(cx: &Cx, tiers: &Tiers, order: Option<Order>) -> Evidence {
    Evidence {
        now: cx.now.wall,
        delay_ms: tiers.host.settings().delete_delay_ms,
        holds_claim: tiers.claim.is_held(cx.now.mono),
        order,
        ..Evidence::default()
    }
}

impl Sweep {
    /// The sweep for an order of a partition that this broker no longer has, if it is due. No other broker knows of that order.
    pub(crate) fn without_replica(cx: &Cx, tiers: &Tiers, folder: Folder, order: Order) -> Option<Self> {
        if !tiers.claim.is_held(cx.now.mono) {
            return None;
        }
        if order == Order::TopicDeleted {
            // A metadata log that was put back from a copy can have the topic again.
            return tiers.host.topic(folder.topic_id).is_none().then(|| Self::new(folder, None));
        }
        let (topic, brokers) = tiers.host.replicas_elsewhere(folder.topic_id, folder.partition)?;
        let others = Some(Others { topic, brokers, leader_epoch: LeaderEpoch::NONE, answers: None });
        of_order(cx, tiers, Some(order)).is_order_due().then(|| Self { others, ..Self::new(folder, None) })
    }

    fn new(folder: Folder, replica: Option<Arc<Replica>>) -> Self {
        Self {
            folder,
            replica,
            listed_with: None,
            objects: VecDeque::new(),
            lineage: None,
            described: BTreeSet::new(),
            missed: None,
            empty_listings: 0,
            has_begun: false,
            others: None,
        }
    }

    /// Runs `judge` with what is known now, and a test of whether the log lists an upload. `None` if the replica is offline, or
    /// another may lead.
    fn with_evidence<T>(
        &self,
        cx: &Cx,
        tiers: &Tiers,
        judge: impl FnOnce(Evidence, &dyn Fn(Stem) -> bool) -> T,
    ) -> Option<T> {
        let Some(replica) = &self.replica else {
            let order = tiers.files.order(self.folder);
            let evidence = match &self.others {
                None => of_order(cx, tiers, order.filter(|order| *order == Order::TopicDeleted)),
                Some(others) => {
                    let now = tiers.host.replicas_elsewhere(self.folder.topic_id, self.folder.partition);
                    now.filter(|(_, brokers)| *brokers == others.brokers)?;
                    others.beside_answers(of_order(cx, tiers, order))?
                }
            };
            return Some(judge(evidence, &|_| false));
        };
        tiers.look(cx, replica, |look, state| {
            let listed =
                |stem: Stem| state.log.remote().and_then(|remote| remote.segment_at(stem.base_offset));
            let evidence = match &self.others {
                Some(others) => others.limit(look, evidence(look, &state.log))?,
                None => look.peers.others.is_empty().then(|| evidence(look, &state.log))?,
            };
            let interrupted = tiers.attempts.interrupted(self.folder);
            Some(judge(evidence, &|stem| {
                interrupted == Some(stem) || listed(stem).is_some_and(|it| it.id == stem.id)
            }))
        })?
    }

    fn list(&mut self, cx: &Cx, tiers: &Tiers) -> Result<Step, Fault> {
        let Some(evidence) = self.with_evidence(cx, tiers, |evidence, _| evidence) else {
            return Ok(Step::Nothing);
        };
        let evidence =
            if evidence.holds_claim { evidence } else { Evidence { order: None, sweep: None, ..evidence } };
        self.listed_with = Some(evidence);
        if evidence.is_order_due() || evidence.due_sweep().is_some() {
            tiers.store.confirm()?;
            self.objects = tiers.store.list(self.folder)?.into();
            if tiers.host.id_in_cluster().is_some() && evidence.order != Some(Order::TopicDeleted) {
                self.lineage = Some(self.lineage(tiers, evidence.order)?);
            }
            self.others.iter_mut().for_each(|others| others.answers = None);
        }
        self.empty_listings = if self.objects.is_empty() { self.empty_listings + 1 } else { 0 };
        let descriptions = self.objects.iter().filter(|it| it.role == Role::Description);
        self.described = descriptions.map(|it| it.stem).collect();
        Ok(Step::Again(0))
    }

    /// The other replicas and the order may know an upload of the log's history that is older than this replica.
    fn lineage(&self, tiers: &Tiers, order: Option<Order>) -> Result<Lineage, Fault> {
        let answers = self.others.iter().flat_map(|others| others.answers.iter().flatten());
        let ordered = order.and_then(|order| if let Order::TurnedOff(_, last) = order { last } else { None });
        let known = answers.filter_map(|it| it.last_expired.as_ref()).map(Stem::of).chain(ordered);
        Lineage::new(tiers, self.folder, self.replica.as_deref(), self.objects.iter(), known)
    }

    /// Drops the first objects that stay, and returns the verdict on the next. `None` if none is left.
    fn next_verdict(&mut self, cx: &Cx, tiers: &Tiers) -> Option<Verdict> {
        /// The most objects that are judged under the replica's lock at once.
        const JUDGED_MAX: usize = 1_000;
        while !self.objects.is_empty() {
            let judged = self.with_evidence(cx, tiers, |evidence, is_listed| {
                let verdicts = self.objects.iter().take(JUDGED_MAX).map(|Listed { stem, role, .. }| {
                    let is_own = self.lineage.as_ref().is_none_or(|lineage| lineage.has(*stem));
                    match verdict(*stem, *role, &Evidence { is_listed: is_listed(*stem), is_own, ..evidence })
                    {
                        Verdict::DeleteUnlessDescribed if self.described.contains(stem) => Verdict::Keep,
                        verdict @ (Verdict::Keep | Verdict::Delete | Verdict::DeleteUnlessDescribed) => {
                            verdict
                        }
                    }
                });
                verdicts.enumerate().find(|(_, verdict)| *verdict != Verdict::Keep)
            })?;
            self.objects.drain(..judged.map_or(JUDGED_MAX.min(self.objects.len()), |(at, _)| at));
            if let Some((_, verdict)) = judged {
                return Some(verdict);
            }
        }
        None
    }

    fn delete_some(&mut self, cx: &Cx, tiers: &Tiers) -> Result<Step, Fault> {
        if let Some(lineage) = self.lineage.as_mut().filter(|it| !it.is_complete()) {
            lineage.read_some(&tiers.store)?;
            return Ok(Step::Again(0));
        }
        if self.next_verdict(cx, tiers).is_some() {
            tiers.store.confirm()?;
            if !tiers.claim.confirm(&tiers.store)? {
                return Ok(Step::Nothing);
            }
        }
        for _ in 0..CALLS_MAX {
            let Some(verdict) = self.next_verdict(cx, tiers) else {
                return Ok(if self.objects.is_empty() { Step::Again(0) } else { Step::Nothing });
            };
            let Listed { stem, name, .. } = &self.objects[0];
            let misses = self.missed.filter(|(missed, _)| missed == stem).map_or(0, |(_, misses)| misses);
            if verdict == Verdict::DeleteUnlessDescribed && misses < 2 {
                if tiers.store.objects.read(&stem.description(self.folder), 0..1)?.is_some() {
                    self.described.insert(*stem);
                    continue;
                }
                self.missed = Some((*stem, misses + 1));
                return Ok(Step::Again(if misses == 0 { PAUSE_MS } else { 0 }));
            }
            let deleted = tiers.store.objects.delete(name);
            if let Some(replica) = &self.replica {
                tiers.notes.count(&replica.name.topic, |it| {
                    it.deletions += 1;
                    it.failed_deletions += u64::from(deleted.is_err());
                });
            }
            deleted?;
            self.objects.pop_front();
        }
        Ok(Step::Again(0))
    }

    fn end(&mut self, cx: &mut Cx, tiers: &Tiers, listed_with: Evidence) -> Result<Step, Fault> {
        if !tiers.claim.is_held(cx.now.mono)
            && (listed_with.is_order_due() || listed_with.due_sweep().is_some())
        {
            return Ok(Step::Nothing);
        }
        if let Some(order) = listed_with.order.filter(|_| listed_with.is_order_due()) {
            // Nothing will look at a deleted topic's folder again, so one empty listing is not enough.
            if order == Order::TopicDeleted && self.empty_listings < 2 {
                self.listed_with = None;
                return Ok(Step::Again(PAUSE_MS));
            }
            tiers.files.end_order(self.folder, order);
        }
        let Some(replica) = &self.replica else { return Ok(Step::Nothing) };
        if self
            .lineage
            .as_ref()
            .is_some_and(|it| it.strays().any(|stem| !tiers.strays.has(self.folder, stem)))
        {
            tiers.strays.outdate(self.folder);
        }
        let now = cx.now;
        if replica.tenure().is_err() {
            return Ok(Step::Nothing);
        }
        replica.change_tiers(cx, |log| {
            let has_swept = log.remote().is_some() && listed_with.due_sweep().is_some();
            if has_swept || lacks_note(log, now.wall) { log.note_sweep(now) } else { Ok(()) }
        })??;
        Ok(Step::Nothing)
    }
}

impl Job for Sweep {
    fn step(&mut self, cx: &mut Cx, tiers: &Tiers) -> Result<Step, Fault> {
        // A broker that has not yet read the topic's deletion would report its objects as damaged.
        if !std::mem::replace(&mut self.has_begun, true)
            && self.replica.is_none()
            && tiers.host.id_in_cluster().is_some()
        {
            return Ok(Step::Again(PAUSE_MS));
        }
        if let Some(Others { topic, brokers, answers: None, .. }) = &self.others {
            return Ok(Step::Ask(brokers.clone(), Question::about(topic.clone(), self.folder)));
        }
        match self.listed_with {
            None => self.list(cx, tiers),
            Some(_) if !self.objects.is_empty() => self.delete_some(cx, tiers),
            Some(listed_with) => self.end(cx, tiers, listed_with),
        }
    }

    fn hear(&mut self, answers: Vec<Standing>) {
        if let Some(others) = &mut self.others {
            others.answers = Some(answers);
        }
    }
}
