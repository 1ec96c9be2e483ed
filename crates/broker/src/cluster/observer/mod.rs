//! The metadata of a broker in a cluster: it follows the log of the controllers' quorum as an observer.
//!
//! ```text
//! Search ─► Fetch or FetchSnapshot ─► Observer ─┬─► the leader ──────────► RemoteController
//!    ▲                                          ├─► batches, snapshots ──► LocalCopy
//!    └──────────────────────────────────────────┴─► the committed image ─► Publisher
//! ```
//!
//! Each request is sent by the continuation of the previous one, so there is never more than one.

mod copy;
mod earlier;
mod found;
mod search;
mod wire;

pub(crate) use found::last_image;

use std::collections::BTreeSet;
use std::sync::Arc;

use fencepost_engine::{Cx, Lane, Lock, Outage};
use fencepost_metadata::Image;
use fencepost_metadata::lifecycle::Rejection;
use fencepost_metadata::observer::{Observer, Step, lost_since};
use fencepost_peers::{Channel, Network, Peer, PeerError, RemoteController, Route, Then};
use fencepost_storage::LogDir;
use fencepost_types::{ErrorCode, LeaderEpoch, Millis, Now, Offset, Uuid};

use super::appliers::Publisher;
use super::snapshots::MetadataSnapshots;
use super::source::{MetadataSource, QuorumReading, Trouble};
use super::view::ClusterView;
use crate::start_error::StartError;
use copy::{CopyWrite, LocalCopy};
use earlier::EarlierTopics;
use search::Search;
use wire::Decoded;

/// `controller.quorum.retry.backoff.ms` doubles with each failure in a row, up to this.
const BACKOFF_MS_MAX: i64 = 320;
/// The most connections that are open during the search for a leader.
const ROUTES_MAX: usize = 16;

/// The quorum of controllers, as a source of metadata.
pub(crate) struct RemoteQuorum {
    cluster: Arc<ClusterView>,
    publisher: Arc<Publisher>,
    network: Arc<dyn Network>,
    link: Arc<RemoteController>,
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
    earlier: EarlierTopics,
    observer: Observer,
    search: Search,
    /// The newest image that has been handed to the publisher.
    image: Arc<Image>,
    /// This node's last metadata as a standalone node, until the quorum is seen to continue it.
    standalone: Option<Image>,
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
struct Effects {
    active: Option<Peer>,
    write: Option<CopyWrite>,
    image: Option<Arc<Image>>,
    pause_ms: i64,
}

impl RemoteQuorum {
    /// Reads the local copy of the log in `log_dir`, and sets it aside if it is damaged. `random` names it then.
    ///
    /// Errors: the disk fails.
    pub(crate) fn open(
        cluster: &Arc<ClusterView>,
        publisher: &Arc<Publisher>,
        network: &Arc<dyn Network>,
        link: &Arc<RemoteController>,
        log_dir: &Arc<LogDir>,
        now: Now,
        random: u128,
    ) -> Result<Arc<Self>, StartError> {
        let copy = LocalCopy::new(log_dir, &cluster.config());
        let found = copy.open(cluster.node_id, now, random)?;
        let snapshots = MetadataSnapshots::new(cluster, log_dir.disk(), copy.clone());
        snapshots.continue_from(found.log.high_watermark(), found.bytes_since_snapshot, now.mono);
        Ok(Arc::new(Self {
            cluster: Arc::clone(cluster),
            publisher: Arc::clone(publisher),
            network: Arc::clone(network),
            link: Arc::clone(link),
            directory_id: log_dir.directory_id(),
            copy,
            snapshots,
            outage: Outage::default(),
            wrong_cluster: Outage::default(),
            state: Lock::new(State {
                earlier: EarlierTopics::new(cluster.node_id, found.log.clone()),
                observer: Observer::new(cluster.node_id, found.log),
                search: Search::new(&cluster.statics()),
                image: Arc::default(),
                standalone: found.standalone,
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
        let (request, timeout_ms) = wire::request(&self.cluster, self.directory_id, &state.observer);
        let (quorum, api_key) = (Arc::clone(&self), request.api_key);
        let then: Then = Box::new(move |cx, answer| {
            let decoded = answer.and_then(|answer| wire::decode(api_key, &answer));
            if let Err(message) = quorum.take(cx, peer, decoded) {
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
        let Effects { active, write, image, pause_ms } = self.decide(cx, &mut state, peer, decoded)?;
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
        if let Some(write) = write
            && let Some(end_offset) = self.copy.write(cx, write)?
        {
            self.snapshots.continue_from(end_offset, 0, cx.now.mono);
        }
        if let Some(image) = image {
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
        let step = state.step(cx, &peer, decoded)?;
        let (is_redirect, is_new_epoch) = (step == Step::Redirected, state.observer.epoch() > epoch_before);
        if matches!(step, Step::Truncated(_)) {
            state.earlier.diverged();
        }
        let (mut write, problem) = match step {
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
        // A leader refuses the epoch before its own, and is the one to ask again.
        state.search.last = (has_failed || !is_new_epoch).then_some((peer, !has_failed && !is_redirect));

        let image = state.new_image()?;
        if state.standalone.is_some() {
            // Neither register nor write before the quorum is known to be this node's.
            return Ok(Effects { active: None, write: None, image, pause_ms });
        }
        if state.observer.log().can_snapshot() && self.copy.wants_restart(cx.now.mono) {
            write = Some(CopyWrite::Restart(Box::new(state.observer.log().clone())));
        }
        Ok(Effects { active: state.search.active(), write, image, pause_ms })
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
    fn step(&mut self, cx: &Cx, peer: &Peer, decoded: Result<Decoded, PeerError>) -> Result<Step, String> {
        let step = match decoded {
            Ok(Ok((response, address))) => {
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
        step.map_err(|fault| fault.to_string())
    }

    /// The image to publish, if there is a new one. Errors: the quorum does not continue this node's standalone log.
    fn new_image(&mut self) -> Result<Option<Arc<Image>>, String> {
        let image = self.observer.log().image();
        if !self.observer.is_caught_up() || image.offset() <= self.image.offset() {
            return Ok(None);
        }
        if let Some(lost) = self.standalone.take().and_then(|standalone| lost_since(&standalone, image)) {
            return Err(format!(
                "this directory was a standalone node's, and the controllers do not know {lost}; start them from its \
                 current metadata, as `fencepost cluster grow` does"
            ));
        }
        if self.image.offset() < Offset(0) {
            self.earlier.compare(image);
        }
        self.image = Arc::new(image.clone());
        Ok(Some(Arc::clone(&self.image)))
    }
}

impl MetadataSource for RemoteQuorum {
    fn start(self: Arc<Self>, cx: &mut Cx) {
        self.ask(cx);
    }

    fn image(&self) -> Arc<Image> {
        Arc::clone(&self.state.lock().image)
    }

    fn take_earlier_topics(&self) -> BTreeSet<Uuid> {
        std::mem::take(&mut self.state.lock().earlier.confirmed)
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
        self.copy.verify(self.cluster.node_id, self.state.lock().observer.log());
    }

    fn close(&self) {
        self.state.lock().is_closed = true;
        self.copy.close();
    }
}
