//! Looks at all partitions in each `remote.log.manager.task.interval.ms`, and gives those with work a turn.
//! What needs no store happens in that look, so an outage does not delay it.

mod attempts;
mod check;
mod following;
mod inventory;
mod strays;
mod tasks;
mod turns;
mod watch;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64};

use fencepost_events::ClusterEvent;
use fencepost_lock::Lock;
use fencepost_runtime::{Cx, Lane, Replica, ReplicaState, Replicas};
use fencepost_storage::{DiskResult, Log, StorageError};
use fencepost_types::{BrokerId, LeaderEpoch, Nanos, Offset, Uuid};

use crate::claim::Claim;
use crate::deletion::Order;
use crate::format::names::{Folder, Stem};
use crate::host::{Concern, Host};
use crate::node_files::NodeFiles;
use crate::pace::Pace;
use crate::reads::{LogReader, RemoteReads};
use crate::report::{Notes, Report};
use crate::store::{RemoteStore, Store};
use attempts::Attempts;
use check::Check;
use strays::Strays;
pub use tasks::Restart;
use tasks::{KINDS, Look, SWEEP_KIND, Sweep, upload};
use turns::Schedule;
use watch::Watch;

/// Tiered storage on one node.
pub struct Tiers {
    /// The way from fetches to the store.
    reads: Arc<RemoteReads>,
    pub(crate) host: Arc<dyn Host>,
    pub(crate) replicas: Arc<Replicas>,
    pub(crate) store: Arc<Store>,
    pub(crate) notes: Arc<Notes>,
    pub(crate) files: NodeFiles,
    pub(crate) claim: Claim,
    /// Whether the claim has been outdated for longer than another broker needs to vouch for this one.
    is_unvouched: AtomicBool,
    pub(crate) strays: Strays,
    pub(crate) attempts: Attempts,
    /// Whether an upload has ended since the claim was renewed.
    pub(crate) has_uploaded: AtomicBool,
    /// The rate limit that all uploads share. Its lock is a leaf.
    pub(crate) copy_pace: Lock<Pace>,
    /// The bytes that the running recalls have yet to write.
    pub(crate) recalling_bytes: Arc<AtomicU64>,
    /// The bytes that recalls have brought back since the broker's start.
    pub(crate) recalled_bytes: AtomicU64,
    /// Its lock is a leaf.
    schedule: Lock<Schedule>,
    /// The followers whose topic's tiering is off, and whose leader of that epoch has no remote part any more. The lock is a leaf.
    left_behind: Lock<BTreeMap<Folder, LeaderEpoch>>,
    /// The log starts of the replicas that had no remote part when the broker started. The lock is a leaf.
    first_starts: Lock<BTreeMap<Folder, Offset>>,
    /// Until when a broker is not asked about a concern, because it has let such a question wait. The lock is a leaf.
    silent_until: Lock<BTreeMap<(BrokerId, Concern), Nanos>>,
}

impl Tiers {
    /// Checks the store, which blocks. One that cannot be reached or is empty counts as an outage.
    ///
    /// Errors: the store is another cluster's, or the disk fails.
    pub fn open(
        cx: &Cx,
        (location, objects): (&str, Arc<dyn RemoteStore>),
        cluster_id: &str,
        replicas: &Arc<Replicas>,
        host: Arc<dyn Host>,
    ) -> Result<Arc<Self>, String> {
        let (files, is_initialized) =
            NodeFiles::open(replicas, location).map_err(|error| error.to_string())?;
        let (store, notes) = (
            Arc::new(Store::new(objects, cluster_id.to_owned(), is_initialized, Arc::clone(&host))),
            Arc::new(Notes::new(Arc::clone(&host), Arc::clone(replicas))),
        );
        match store.identify() {
            Ok(identified) => identified?,
            // A cluster initializes a new store only once its brokers have registered.
            Err(_) if !is_initialized && host.id_in_cluster().is_some() => {}
            Err(fault) => notes.note_store(cx, Err(fault)),
        }
        let reads = RemoteReads::new(Arc::clone(&store), Arc::clone(&notes));
        Ok(Arc::new(Self {
            reads,
            claim: Claim::open(&replicas.log_dir, host.id_in_cluster()),
            strays: Strays::default(),
            host,
            replicas: Arc::clone(replicas),
            store,
            notes,
            files,
            attempts: Attempts::default(),
            has_uploaded: false.into(),
            is_unvouched: false.into(),
            copy_pace: Lock::default(),
            recalling_bytes: Arc::default(),
            recalled_bytes: AtomicU64::default(),
            schedule: Lock::default(),
            left_behind: Lock::default(),
            first_starts: Lock::default(),
            silent_until: Lock::default(),
        }))
    }

    /// Begins the recurring work, once all replicas are open.
    pub fn start(self: &Arc<Self>, cx: &Cx) {
        for replica in self.replicas.all().into_iter().filter(|_| self.host.id_in_cluster().is_some()) {
            let start = replica.with(|it| it.log.remote().is_none().then(|| it.log.log_start_offset()));
            let start = start.ok().flatten().filter(|start| start.0 > 0);
            self.first_starts.lock().extend(start.map(|start| (Folder::of(&replica), start)));
        }
        let last_upload = |replica: &Arc<Replica>| {
            replica
                .with(|it| it.log.remote()?.segments_from(Offset(0)).map(|it| it.uploaded_at).max())
                .ok()?
        };
        if let Some(at) = self.replicas.all().iter().filter_map(last_upload).max()
            && let Err(error) = self.claim.note_last_upload(at)
        {
            tracing::warn!(%error, "the claim on the remote store cannot be noted");
        }
        let tiers = Arc::clone(self);
        cx.every(self.host.settings().task_interval_ms, move |cx| tiers.look_at_all(cx));
        self.look_soon(cx);
        Watch::default().start(cx, self);
        Check::default().start(cx, self);
    }

    /// The reader of this node's logs.
    pub fn reader(&self) -> LogReader {
        LogReader::new(&self.reads)
    }

    /// Takes the broker's new settings.
    pub fn configure(&self) {
        self.reads.configure(&self.host.settings());
    }

    /// Acts on changed settings without waiting for the interval.
    pub fn look_soon(self: &Arc<Self>, cx: &Cx) {
        if !std::mem::replace(&mut self.schedule.lock().has_early_look, true) {
            let tiers = Arc::clone(self);
            cx.after(Lane::Chores, 0, move |cx| {
                tiers.schedule.lock().has_early_look = false;
                tiers.look_at_all(cx);
            });
        }
    }

    /// Keeps Kafka and earlier releases out of the log directories, because a topic is tiered. A failure is logged, and no segment
    /// is uploaded until a later attempt has succeeded.
    pub fn mark_tiered(&self) {
        if let Err(error) = self.mark_durably() {
            tracing::warn!(%error, "the log directories cannot be marked as tiered");
        }
    }

    pub(crate) fn mark_durably(&self) -> DiskResult<()> {
        self.files.mark_tiered(self.store.is_initialized.load(SeqCst))
    }

    /// Makes a log tiered, and chooses its origin, below which sweeps delete no upload. In a cluster, that is
    /// the log start when the broker started, or 0 for a newer replica. So expired uploads of earlier leaders
    /// are deleted, but not those of a log that has only lost its list of uploads.
    pub(crate) fn begin_remote(&self, replica: &Replica, log: &mut Log) -> Result<(), StorageError> {
        if self.host.id_in_cluster().is_none() {
            return log.begin_remote();
        }
        let origin = self.first_starts.lock().get(&Folder::of(replica)).copied();
        log.begin_remote_from(origin.unwrap_or_default())
    }

    /// Takes the replicas whose topics a record of the metadata deletes, before they are closed. In a cluster, a new replica may
    /// know nothing of the uploads that earlier leaders have left.
    pub fn note_deleted(
        &self,
        replicas: impl Iterator<Item = Arc<Replica>>,
        was_tiered: impl Fn(&str) -> bool,
    ) {
        let may_have_objects = |replica: &Arc<Replica>| {
            let (folder, has_remote) =
                (Folder::of(replica), replica.with(|state| state.log.remote().is_some()));
            has_remote.unwrap_or_else(|_| self.files.is_tiered())
                || self.files.order(folder).is_some()
                || self.attempts.has(folder)
                || (self.host.id_in_cluster().is_some() && was_tiered(&replica.name.topic))
        };
        let orders: Vec<_> = replicas
            .filter(may_have_objects)
            .map(|replica| (Folder::of(&replica), Order::TopicDeleted))
            .collect();
        self.add_orders(orders);
    }

    /// Turns the waiting orders of deleted topics into orders that are due at once, because no replica can
    /// read those objects any more.
    pub fn hasten_orders(&self, is_deleted: impl Fn(Uuid) -> bool) {
        let waiting = self.files.orders().into_iter().filter(|(_, order)| *order != Order::TopicDeleted);
        let deleted = waiting.filter(|(folder, _)| is_deleted(folder.topic_id));
        self.add_orders(deleted.map(|(folder, _)| (folder, Order::TopicDeleted)).collect());
    }

    /// Takes the topics that durable records of the metadata delete. One that still has directories was deleted in the moment of a
    /// crash, or while this broker was away.
    pub fn note_deleted_at_start(&self, is_deleted: impl Fn(Uuid) -> bool) {
        self.hasten_orders(&is_deleted);
        if !self.files.is_tiered() {
            return;
        }
        let online = self.replicas.directories.iter().filter(|it| it.is_online());
        let orders = online.flat_map(|it| it.log_dir.partitions().unwrap_or_default()).filter_map(|it| {
            let topic_id = it.topic_id.filter(|id| is_deleted(*id))?;
            Some((Folder { topic_id, partition: it.partition.partition }, Order::TopicDeleted))
        });
        self.add_orders(orders.collect());
    }

    /// Whether a topic is tiered by its settings.
    pub fn is_tiered(&self, topic_id: Uuid) -> bool {
        self.host.topic(topic_id).is_some_and(|topic| topic.is_enabled)
    }

    /// How often `event` has happened since startup.
    pub fn event_count(&self, event: ClusterEvent) -> u64 {
        self.notes.event_count(event)
    }

    /// The state of tiering. It locks each replica in turn.
    pub fn report(&self) -> Report {
        let mut report =
            Report { copy: self.copy_sentence(), strays: self.strays.report(), ..self.notes.report() };
        for of_topic in self.replicas.all().chunk_by(|one, next| one.topic_id == next.topic_id) {
            if !report.topics.contains_key(&of_topic[0].name.topic) {
                continue;
            }
            let topic = report.topics.entry(of_topic[0].name.topic.clone()).or_default();
            for replica in of_topic {
                let _follows = replica.as_leader(|ReplicaState { log, .. }| {
                    for upload in log
                        .remote()
                        .into_iter()
                        .flat_map(|remote| remote.segments_from(log.log_start_offset()))
                    {
                        topic.remote_segments += 1;
                        topic.remote_bytes += upload.bytes;
                    }
                    for closed in upload::pending(log, |_| false) {
                        topic.pending_segments += 1;
                        topic.pending_bytes += closed.bytes;
                    }
                });
            }
        }
        report
    }

    /// Drops all that waits, which refers to the replicas.
    pub fn clear(&self) {
        let schedule = std::mem::take(&mut *self.schedule.lock());
        drop(schedule);
        self.attempts.retain(&BTreeSet::new());
        self.reads.clear();
    }

    /// Runs `act` under the lock of a replica, with the metadata of that moment. `None` if it is offline or deleted.
    pub(crate) fn look<T>(
        &self,
        cx: &Cx,
        replica: &Arc<Replica>,
        act: impl FnOnce(&Look<'_>, &mut ReplicaState) -> T,
    ) -> Option<T> {
        let looked = replica.with(|state| {
            let (settings, topic) = (&*self.host.settings(), &self.host.topic(replica.topic_id)?);
            let (peers, leader_epoch, leads) =
                (&self.host.peers(cx.now.mono, replica), state.leader_epoch, state.tenure().is_ok());
            Some(act(&Look { cx, tiers: self, replica, settings, topic, peers, leader_epoch, leads }, state))
        });
        looked.ok()?
    }

    /// Returns whether all orders are durable.
    fn add_orders(&self, orders: Vec<(Folder, Order)>) -> bool {
        let added = self.files.add_orders(orders);
        added
            .inspect_err(
                |error| tracing::warn!(%error, "the deletions from the remote store cannot be noted"),
            )
            .is_ok()
    }

    fn look_at_all(self: &Arc<Self>, cx: &mut Cx) {
        let (orders, mut replicas) = (self.files.orders(), self.replicas.all());
        let (mut tiered, mut has_offline) = (BTreeSet::new(), self.replicas.offline_directory_count() > 0);
        let mut last: Option<(Uuid, bool)> = None;
        replicas.retain(|replica| {
            let known = last.filter(|(id, _)| *id == replica.topic_id);
            let (_, is_enabled) =
                *last.insert(known.unwrap_or_else(|| (replica.topic_id, self.is_tiered(replica.topic_id))));
            let has_remote = replica.with(|state| state.log.remote().is_some());
            has_offline |= has_remote.is_err();
            let is_tiered = is_enabled || has_remote == Ok(true);
            tiered.extend(is_tiered.then(|| replica.name.clone()));
            is_tiered || orders.contains_key(&Folder::of(replica))
        });
        if !tiered.is_empty() {
            self.mark_tiered();
        } else if self.files.is_tiered() && !has_offline {
            self.unmark();
        }
        tiered.iter().for_each(|name| self.notes.count(&name.topic, |_| {}));
        self.turn_off(cx, &replicas);
        let held = replicas.iter().filter_map(|replica| self.look_at(cx, replica)).collect();
        self.notes.note_look(cx, held, &tiered);
        for (folder, order) in orders {
            if let Some(sweep) = Sweep::without_replica(cx, self, folder, order) {
                self.enqueue(folder, None, (SWEEP_KIND, Box::new(sweep)));
            }
        }
        self.forget_outdated(cx, &replicas);
        self.pump(cx);
    }

    /// Lets Kafka and earlier releases open the log directories again. This waits while a partition's turn is
    /// under way, because the turn could still make a log tiered.
    fn unmark(&self) {
        let mut schedule = self.schedule.lock();
        let is_busy = schedule.busy.keys().any(|folder| self.host.topic(folder.topic_id).is_some());
        schedule.wants_unmark = is_busy;
        drop(schedule);
        if !is_busy && let Err(error) = self.files.unmark() {
            tracing::warn!(%error, "the log directories are still marked as tiered");
        }
    }

    /// Ends the remote parts of the topics whose tiering is off. The order to delete their objects is durable first.
    fn turn_off(self: &Arc<Self>, cx: &mut Cx, replicas: &[Arc<Replica>]) {
        let order = |replica: &Arc<Replica>| {
            let last = self.look(cx, replica, |look, ReplicaState { log, .. }| {
                let remote = log.remote().filter(|_| look.ends_remote_part(log))?;
                Some(remote.segments_from(Offset(0)).next_back().or(remote.last_expired()).map(Stem::of))
            });
            Some((Folder::of(replica), Order::TurnedOff(cx.now.wall, last??)))
        };
        let (given_up, orders): (Vec<_>, Vec<_>) =
            replicas.iter().filter_map(|it| Some((it, order(it)?))).unzip();
        if !self.add_orders(orders) {
            return;
        }
        for replica in given_up {
            if let Ok(Ok(())) = replica.change_tiers(cx, Log::end_remote) {
                tracing::info!(partition = %replica.name, "tiering is turned off, and the log starts at its local start");
                self.look_soon(cx);
            }
        }
        self.follow_turning_off(cx, replicas);
    }

    /// Rolls a quiet partition that is past its local retention, and queues its turn if it has work.
    fn look_at(&self, cx: &mut Cx, replica: &Arc<Replica>) -> Option<crate::HeldUpload> {
        self.make_tiered(cx, replica);
        let (must_roll, held, hindrance) = self.look(cx, replica, |look, state| {
            self.attempts.drop_unwanted(look.folder(), state);
            if !look.leads {
                self.strays.forget(look.folder());
            }
            let (ms, bytes) = look.topic.local_retention();
            let end = state.log.end_past_local_retention(look.cx.now, ms, bytes).ok().flatten();
            let must_roll = look.moves_segments() && end > Some(state.log.active_segment_base());
            let held = (look.leads && look.moves_segments()).then(|| upload::held(replica, state));
            (must_roll, held.flatten(), look.leads.then(|| look.hindrance(&state.log)).flatten())
        })?;
        if must_roll {
            let now = cx.now;
            let _reported = replica.change_tiers(cx, |log| log.begin_segment(now));
        }
        match self.next_job(cx, replica, [false; KINDS.len()]) {
            Some(job) => self.enqueue(Folder::of(replica), Some(Arc::clone(replica)), job),
            None => self.notes.note_turn(cx, &replica.name, hindrance),
        }
        held
    }

    fn forget_outdated(&self, cx: &Cx, replicas: &[Arc<Replica>]) {
        let folders: BTreeSet<_> = replicas.iter().map(|it| Folder::of(it)).collect();
        self.attempts.retain(&folders);
        self.strays.retain(&folders);
        self.left_behind
            .lock()
            .retain(|folder, _| folders.contains(folder) && !self.is_tiered(folder.topic_id));
        for place in self.notes.damaged().into_iter().map(|it| it.place) {
            let replica = self.replicas.get(&place.name).filter(|it| it.topic_id == place.folder.topic_id);
            let is_listed = |state: &mut ReplicaState| {
                state
                    .log
                    .remote()
                    .is_some_and(|it| it.segment_at(place.upload.base_offset) == Some(&place.upload))
            };
            if replica.is_none_or(|replica| replica.with(is_listed) == Ok(false)) {
                self.notes.forget_damage(place.upload.id);
            }
        }
        self.reads.trim(cx.now.mono);
    }
}
