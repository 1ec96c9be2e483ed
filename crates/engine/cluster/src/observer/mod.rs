//! The metadata of a broker in a cluster: it follows the log of the controllers' quorum as an observer.
//!
//! ```text
//! Search ─► Fetch or FetchSnapshot ─► Observer ─┬─► the leader ──────────► RemoteController
//!    ▲                                          ├─► batches, snapshots ──► LocalCopy
//!    └──────────────────────────────────────────┴─► the committed image ─► Publisher
//! ```
//!
//! Each request is sent by the continuation of the previous one, so there is never more than one. Nothing goes to the right
//! until `Continuity` has found that the quorum knows all that this broker does.

mod backlog;
mod contact;
mod copy;
pub(super) mod found;
mod search;
mod wire;

use fencepost_lock::Lock;
use fencepost_metadata::Image;
use fencepost_metadata::image::Partition;
use fencepost_metadata::lifecycle::Rejection;
use fencepost_metadata::observer::{Observer, ObserverFault, Response, Step};
use fencepost_runtime::{Cx, Lane, Outage, Replicas};
use fencepost_storage::StorageError;
use fencepost_types::{BrokerId, ErrorCode, LeaderEpoch, Millis, Now, Offset, TopicPartition, Uuid};

pub use found::last_image;

use std::collections::BTreeSet;
use std::sync::Arc;

use super::appliers::Publisher;
use super::continuity::Continuity;
use super::continuity::bookmark::Bookmark;
use super::continuity::logs::StoredLog;
use super::continuity::rule::Gap;
use super::incarnation::is_fencepost;
use super::snapshots::MetadataSnapshots;
use super::source::{MetadataSource, QuorumReading, Trouble};
use super::tiered::{inherited_topics, refuse_tiered};
use super::view::ClusterView;
use crate::peers::{Channel, Network, Peer, PeerError, RemoteController, Route, Then};
use crate::start_error::StartError;
use backlog::Backlog;
use contact::Contact;
use copy::{CopyWrite, LocalCopy};
use found::Found;
use search::Search;
use wire::Decoded;

/// `controller.quorum.retry.backoff.ms` doubles with each failure in a row, up to this.
const BACKOFF_MS_MAX: i64 = 320;
/// The most connections that are open during the search for a leader.
const ROUTES_MAX: usize = 16;

/// The quorum of controllers, as a source of metadata.
pub struct RemoteQuorum {
    cluster: Arc<ClusterView>,
    publisher: Arc<Publisher>,
    network: Arc<dyn Network>,
    link: Arc<RemoteController>,
    replicas: Arc<Replicas>,
    /// The id of the directory that holds the copy.
    directory_id: Uuid,
    copy: Arc<LocalCopy>,
    snapshots: Arc<MetadataSnapshots>,
    outage: Outage,
    /// Another cluster's controller is worth its own line, also during an outage.
    wrong_cluster: Outage,
    state: Lock<State>,
}

struct State {
    continuity: Continuity,
    contact: Contact,
    backlog: Backlog,
    observer: Observer,
    search: Search,
    /// The newest image that has been handed to the publisher.
    image: Arc<Image>,
    /// Whether this node was standalone, until the quorum is seen to continue its metadata.
    was_standalone: bool,
    /// The topics of a directory that may be Apache Kafka's, until the newest metadata has shown that none is tiered.
    inherited: BTreeSet<Arc<str>>,
    /// The connections that may be open, the last used one at the end.
    routes: Vec<Route>,
    /// The pause after the last request; 0 unless it failed.
    backoff_ms: i64,
    trouble: Option<Trouble>,
    /// The epoch of the last line that said whom this broker follows.
    announced_epoch: Option<LeaderEpoch>,
    is_closed: bool,
}

/// What is left to do about a response once the state is unlocked.
#[derive(Default)]
struct Effects {
    active: Option<Peer>,
    writes: Vec<CopyWrite>,
    bookmark: Option<Bookmark>,
    /// Whether the image follows a snapshot, which gives no reason for what it lacks.
    has_skipped: bool,
    image: Option<Arc<Image>>,
    pause_ms: i64,
}

impl RemoteQuorum {
    /// Reads the local copy of the log and changes no file. If it is damaged, `random` names it later.
    ///
    /// Errors: the disk fails.
    pub fn open(
        cluster: &Arc<ClusterView>,
        publisher: &Arc<Publisher>,
        network: &Arc<dyn Network>,
        link: &Arc<RemoteController>,
        replicas: &Arc<Replicas>,
        now: Now,
        random: u128,
    ) -> Result<Arc<Self>, StartError> {
        let (log_dir, node_id) = (&replicas.log_dir, cluster.node_id);
        let copy = LocalCopy::new(log_dir, &cluster.config(), random);
        let snapshots = MetadataSnapshots::new(cluster, log_dir.disk(), copy.clone());
        let (read, nothing) = (Found::read(log_dir, node_id), Found::nothing());
        let found = read.as_ref().unwrap_or(&nothing);
        let held = found.held(node_id, Bookmark::read(&**log_dir.disk()).map_err(StorageError::from)?);
        let logs = replicas
            .data_directories()
            .flat_map(|directory| StoredLog::all_in(&directory.log_dir).unwrap_or_default());
        let (was_standalone, mut backlog) = (held.was_standalone, Backlog::default());
        let continuity = Continuity::new(held, logs.collect(), &found.log, found.history.snapshot_end);
        let mut observer = Observer::new(node_id, found.log.clone());
        if let Some(last) = continuity.last_batch() {
            // The bookmark may have a later epoch than the copy. The observer learns of it as from a controller.
            let news =
                Response { epoch: last.epoch, leader: None, content: Err(ErrorCode::FencedLeaderEpoch) };
            observer.take(news).map_err(|fault| StartError::Metadata(fault.to_string()))?;
        }
        if was_standalone {
            copy.succeed_standalone(now);
        } else {
            backlog.push(CopyWrite::Open(Box::new(read)));
        }
        Ok(Arc::new(Self {
            cluster: Arc::clone(cluster),
            publisher: Arc::clone(publisher),
            network: Arc::clone(network),
            link: Arc::clone(link),
            replicas: Arc::clone(replicas),
            directory_id: log_dir.directory_id(),
            copy,
            snapshots,
            outage: Outage::default(),
            wrong_cluster: Outage::default(),
            state: Lock::new(State {
                continuity,
                contact: Contact::default(),
                backlog,
                observer,
                search: Search::new(&cluster.statics()),
                image: Arc::default(),
                was_standalone,
                inherited: inherited_topics(replicas),
                routes: Vec::new(),
                backoff_ms: 0,
                trouble: None,
                announced_epoch: None,
                is_closed: false,
            }),
        }))
    }

    fn ask(self: Arc<Self>, cx: &mut Cx) {
        let mut state = self.state.lock();
        if state.is_closed {
            return;
        }
        let peer = state.search.choose(state.observer.log(), cx.now.mono, &|| cx.random());
        let route = Route { peer: peer.clone(), channel: Channel::Quorum };
        state.routes.retain(|open| *open != route);
        state.routes.push(route.clone());
        let kept = if matches!(state.search.last, Some((_, true))) { 1 } else { ROUTES_MAX };
        while state.routes.len() > kept {
            self.network.disconnect(&state.routes.remove(0));
        }
        let is_probe = state.continuity.probe().is_some();
        if state.contact.asks_after_pause(cx.now.mono, is_probe) {
            state.continuity.doubt();
        }
        let (request, timeout_ms) =
            wire::request(&self.cluster, self.directory_id, &state.observer, state.continuity.probe());
        let (quorum, api_key) = (Arc::clone(&self), request.api_key);
        let then: Then = Box::new(move |cx, answer| {
            let decoded = answer.and_then(|answer| wire::decode(api_key, &answer));
            if let Err(message) = quorum.take(cx, peer, decoded) {
                if quorum.state.lock().contact.trusted.is_none() {
                    quorum.link.set_active(cx, None);
                }
                quorum.close();
                cx.kernel.edge.stop(&message);
            }
        });
        self.network.exchange(cx, &route, request, timeout_ms.into(), then);
    }

    /// Acts on a response and asks again. Errors: why the broker must stop.
    fn take(
        self: &Arc<Self>,
        cx: &mut Cx,
        peer: Peer,
        decoded: Result<Decoded, PeerError>,
    ) -> Result<(), String> {
        let mut state = self.state.lock();
        if state.is_closed {
            return Ok(());
        }
        let Effects { active, writes, bookmark, has_skipped, image, pause_ms } =
            self.decide(cx, &mut state, peer, decoded)?;
        if state.search.finds_only_foreign(cx.now.mono)
            && let Some(keeper) = self.cluster.session.keeper()
        {
            drop(state);
            keeper.exit(cx, Rejection::WrongClusterId);
            return Ok(());
        }
        if state.image.offset() < Offset(0)
            && matches!(state.search.last, Some((_, true)))
            && let Some(keeper) = self.cluster.session.keeper()
        {
            cx.push(move |cx| keeper.catching_up(cx));
        }
        let log = state.observer.log();
        let snapshot = image.clone().filter(|_| log.can_snapshot()).map(|image| (image, log.committed_at()));
        drop(state);
        self.link.set_active(cx, active);
        for write in writes {
            if let Some((end_offset, bytes)) = self.copy.write(cx, write)? {
                self.snapshots.continue_from(end_offset, bytes, cx.now.mono);
            }
        }
        if let Some(bookmark) = bookmark {
            self.copy.mark(cx, bookmark)?;
        }
        if let Some(image) = image {
            if has_skipped {
                self.keep_unassigned(&image);
            }
            self.publisher.publish(cx, image);
        }
        if let Some((image, at)) = snapshot {
            self.copy.offer(image, at);
            self.snapshots.schedule(cx);
        }
        let quorum = Arc::clone(self);
        if pause_ms == 0 {
            // After the tasks of the publication, so that these do not count against the request's timeout.
            cx.push(move |cx| quorum.ask(cx));
        } else {
            cx.after(Lane::Prompt, pause_ms, move |cx| quorum.ask(cx));
        }
        Ok(())
    }

    fn decide(
        &self,
        cx: &Cx,
        state: &mut State,
        peer: Peer,
        decoded: Result<Decoded, PeerError>,
    ) -> Result<Effects, String> {
        let is_wrong_cluster = matches!(decoded, Ok(Err(ErrorCode::InconsistentClusterId)));
        if is_wrong_cluster {
            state.search.met_foreign(&peer, cx.now.mono);
        } else if decoded.is_ok() {
            state.search.met_own(&peer);
        }
        state.search.tried(&peer);
        let epoch_before = state.observer.epoch();
        let fetch_timeout_ms = self.cluster.config().controller_quorum_fetch_timeout_ms.into();
        let decoded = state.screen(cx, &peer, decoded, fetch_timeout_ms).map_err(|gap| state.refuse(&gap))?;
        let step = state.step(cx, &peer, decoded)?;
        state.continuity.follow(&step, &state.observer, &state.image).map_err(|gap| state.refuse(&gap))?;
        let (is_redirect, is_new_epoch) = (step == Step::Redirected, state.observer.epoch() > epoch_before);
        let has_skipped = matches!(step, Step::Replaced(..));
        let (write, problem) = match step {
            Step::Redirected if state.search.leader.is_none() => (None, Some("knows no leader".to_owned())),
            Step::Redirected | Step::Downloading => (None, None),
            Step::Refused(problem) => (None, Some(problem)),
            Step::Appended(batches, bad) => (
                Some(CopyWrite::Append(batches)),
                bad.map(|bad| format!("sent a batch that was discarded: {bad}")),
            ),
            Step::Truncated(offset) => (Some(CopyWrite::Truncate(offset)), None),
            Step::Replaced(id, file) => (Some(CopyWrite::Replace(id, file)), None),
        };
        let first_ms = i64::from(self.cluster.config().controller_quorum_retry_backoff_ms).max(1);
        let has_failed = problem.is_some();
        state.backoff_ms =
            if has_failed { (2 * state.backoff_ms).min(BACKOFF_MS_MAX).max(first_ms) } else { 0 };
        let pause_ms =
            if is_redirect && !is_new_epoch { state.backoff_ms.max(first_ms) } else { state.backoff_ms };
        if let Some(problem) = problem {
            let other = Trouble::Other(format!("the controller at {peer} {problem}"));
            self.report(cx, state, if is_wrong_cluster { Trouble::WrongClusterId } else { other });
        } else if !is_redirect && !matches!(state.search.last, Some((_, true))) {
            state.trouble = None;
            let was_reported = self.outage.end().is_some() | self.wrong_cluster.end().is_some();
            let epoch = state.observer.epoch();
            if state.announced_epoch.replace(epoch) != Some(epoch) || was_reported {
                tracing::info!(controller = %peer, %epoch, "following the metadata log");
            }
        }
        if state.continuity.is_established() {
            (state.contact.trusted, state.was_standalone) = (Some(peer.clone()), false);
        }
        // A leader refuses the epoch before its own, and is the one to ask again.
        state.search.last = (has_failed || !is_new_epoch).then_some((peer, !has_failed && !is_redirect));
        write.into_iter().for_each(|write| state.backlog.push(write));
        let retention_ms = 60_000 * i64::from(self.cluster.config().offsets_retention_minutes);
        self.cluster.deletions.note_read(cx.now.mono, has_skipped, retention_ms);
        state.check_inherited(self.cluster.node_id)?;
        Ok(Effects { has_skipped, pause_ms, ..self.release(cx, state) })
    }

    /// What may leave the observer now.
    fn release(&self, cx: &Cx, state: &mut State) -> Effects {
        if !state.inherited.is_empty() {
            return Effects::default();
        }
        let active = state.search.active().filter(|_| state.contact.trusted.is_some());
        if !state.continuity.is_established() {
            return Effects { active, ..Effects::default() };
        }
        let (log, mut effects) =
            (state.observer.log(), Effects { active, writes: state.backlog.take(), ..Effects::default() });
        if log.can_snapshot() && self.copy.wants_restart(cx.now.mono) {
            effects.writes = vec![CopyWrite::Restart(Box::new(log.clone()))];
        }
        if state.observer.is_caught_up() && log.image().offset() > state.image.offset() {
            let has_news = !log.image().is_idle_since(&state.image);
            effects.bookmark = state.continuity.bookmark(log.image()).filter(|_| has_news);
            self.cluster.deletions.note_seen(cx.now.mono, state.continuity.take_deleted(log.image()));
            state.image = Arc::new(log.image().clone());
            effects.image = Some(Arc::clone(&state.image));
        }
        effects
    }

    /// The replicas that `image` takes away become strays.
    fn keep_unassigned(&self, image: &Image) {
        let is_own = |partition: &Partition| partition.replicas.contains(&self.cluster.node_id);
        for topic in self.cluster.image().topics().iter() {
            for (index, _) in topic.partitions.iter().filter(|(_, partition)| is_own(partition)) {
                if !image.topic(topic.id).and_then(|topic| topic.partitions.get(index)).is_some_and(is_own) {
                    self.replicas
                        .keep_when_deleted(TopicPartition { topic: topic.name.clone(), partition: *index });
                }
            }
        }
    }

    fn report(&self, cx: &Cx, state: &mut State, trouble: Trouble) {
        let outage = if trouble == Trouble::WrongClusterId { &self.wrong_cluster } else { &self.outage };
        if !cx.kernel.health.is_stopping()
            && let Some(allowed) = outage.allow(cx.now.mono)
        {
            tracing::warn!(suppressed = allowed.suppressed, "the metadata log cannot be fetched: {trouble}");
        }
        state.trouble = Some(trouble);
    }
}

impl State {
    /// Shows a response to the [`Continuity`], and returns what the observer is to see of it.
    fn screen(
        &mut self,
        cx: &Cx,
        peer: &Peer,
        decoded: Result<Decoded, PeerError>,
        fetch_timeout_ms: i64,
    ) -> Result<Result<Decoded, PeerError>, Gap> {
        let (end, logged) = self.observer.log().end();
        let logged = self.continuity.last_batch().map_or(logged, |last| last.epoch.max(logged));
        if let Ok(Ok(answer)) = &decoded
            && self.contact.has_old_leader(cx.now.mono, peer, answer, logged, fetch_timeout_ms)
        {
            return Err(Gap::QuorumEpoch(logged));
        }
        match decoded {
            Ok(Ok((Response { epoch, leader, content: Ok(content) }, address)))
                if epoch == self.observer.epoch() =>
            {
                Ok(Ok(Ok((
                    Response { epoch, leader, content: self.continuity.take(content, end)? },
                    address,
                ))))
            }
            other => {
                self.contact.was_interrupted(peer, &other, self.observer.epoch());
                self.continuity.doubt();
                Ok(other)
            }
        }
    }

    fn step(&mut self, cx: &Cx, peer: &Peer, decoded: Result<Decoded, PeerError>) -> Result<Step, String> {
        self.search.past_leader = None;
        let step = match decoded {
            Ok(Ok((response, address))) => {
                self.search.past_leader = address.clone().filter(|_| response.epoch < self.observer.epoch());
                let step = self.observer.take(response);
                self.search.locate(&self.observer, address);
                step
            }
            Ok(Err(code)) => self.observer.refused(code),
            Err(error) => {
                if error == PeerError::TimedOut {
                    self.search.timed_out(peer, cx.now.mono);
                }
                self.observer.abandon_download();
                let is_advertised = self.search.leader.as_ref() == Some(peer);
                let origin = if is_advertised { "(the address that the leader advertises) " } else { "" };
                Ok(Step::Refused(format!("{origin}cannot be reached: {error}")))
            }
        };
        step.map_err(|fault| match fault {
            ObserverFault::LostCommitted(offset) => self.refuse(&Gap::Records(offset)),
            ObserverFault::TwoLeaders(epoch, ..) => {
                format!("{fault}; {}", self.refuse(&Gap::QuorumEpoch(epoch)))
            }
            ObserverFault::Log(_)
            | ObserverFault::Snapshot(..)
            | ObserverFault::Rejected(_)
            | ObserverFault::IdOfController(_) => fault.to_string(),
        })
    }

    /// Errors: Apache Kafka has left a tiered topic here.
    fn check_inherited(&mut self, node_id: BrokerId) -> Result<(), String> {
        if self.inherited.is_empty() || !self.continuity.is_established() || !self.observer.is_caught_up() {
            return Ok(());
        }
        let image = self.observer.log().image();
        // A Fencepost broker that is killed early leaves no checkpoint, so its directory looks like Kafka's.
        // Its registration shows that the directory is ours.
        if !image.broker(node_id).is_some_and(|it| is_fencepost(it)) {
            refuse_tiered(&self.inherited, image).inspect_err(|_| self.contact.trusted = None)?;
        }
        self.inherited.clear();
        Ok(())
    }

    /// Ends all requests to these controllers, and returns why.
    fn refuse(&mut self, gap: &Gap) -> String {
        self.contact.trusted = None;
        gap.sentence(self.was_standalone)
    }
}

impl MetadataSource for RemoteQuorum {
    fn start(self: Arc<Self>, cx: &mut Cx) {
        self.ask(cx);
    }

    fn image(&self) -> Arc<Image> {
        Arc::clone(&self.state.lock().image)
    }

    fn reading(&self) -> QuorumReading {
        let state = self.state.lock();
        let log = state.observer.log();
        QuorumReading {
            leader: state.observer.leader(),
            epoch: state.observer.epoch(),
            high_watermark: log.high_watermark(),
            log_end_offset: log.end().0,
            last_record_at: Some(log.committed_at()).filter(|at| *at != Millis::NONE),
            trouble: state.trouble.clone(),
        }
    }

    fn snapshots(&self) -> Arc<MetadataSnapshots> {
        Arc::clone(&self.snapshots)
    }

    fn verify(&self) {
        let state = self.state.lock();
        if state.backlog.is_empty() {
            self.copy.verify(self.cluster.node_id, state.observer.log());
        }
    }

    fn close(&self) {
        self.state.lock().is_closed = true;
        self.copy.close();
    }
}
