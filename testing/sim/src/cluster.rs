//! The world around three brokers: the kit's [`Cluster`] with random timing, faults, and checks after every step.

mod faults;
mod hung_disks;
mod rewinds;
mod sickness;
mod snapshots;
mod stalls;
mod strains;
pub(crate) mod twins;
mod watch;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use fencepost_client::Reply;
use fencepost_config::{OFFSETS_TOPIC, TRANSACTION_STATE_TOPIC};
use fencepost_kit::{Cluster, Jitter, Line, Rng};
use fencepost_protocol::messages::FindCoordinatorRequest;
use fencepost_protocol::{ApiKey, Request, RequestBody};
use fencepost_types::{LeaderEpoch, TopicPartition, Uuid};

use crate::describe::body_of;
use crate::trace::{Summary, Trace};
pub(crate) use faults::disturb;
pub(crate) use hung_disks::hang_disks;
pub(crate) use rewinds::rewind_quorum;
pub(crate) use sickness::{Sickness, sicken_brokers};
pub(crate) use stalls::{delay_loads, pause_brokers};
pub(crate) use strains::{HANDOVER, PEER_FENCE, strain};
use watch::Watch;

pub(crate) const BROKERS: [i32; 3] = [1, 2, 3];
/// The topic that share consumers read. Their requests name it only by its id.
pub(crate) const QUEUE: &str = "queue";
/// A phase of a run that takes more simulated time than this counts as hung.
const PHASE_MS_MAX: i64 = 120_000;
/// How long the faults last.
const FAULTS_MS: i64 = 10_000;
/// Once the faults have ended, all replicas must be in sync within this time.
const CONVERGENCE_MS_MAX: i64 = 15_000;
/// Steps between comparisons of live and replayed state.
const STEPS_BETWEEN_VERIFICATIONS: u64 = 2_000;

/// A key and its value.
pub(crate) type Setting = (&'static str, &'static str);
pub(crate) const COMPACTED: Setting = ("cleanup.policy", "compact");
/// The disks of a run with this setting have [`DISK_BYTES`], and can be filled.
pub(crate) const RESERVE: Setting = ("fencepost.reserve.bytes", "1048576");
/// More than a run writes.
pub(crate) const DISK_BYTES: u64 = 64 << 20;
/// Sessions and heartbeats that are about twenty times shorter than in production.
pub(crate) const GROUP_SETTINGS: [Setting; 13] = [
    ("group.initial.rebalance.delay.ms", "0"),
    ("group.min.session.timeout.ms", "100"),
    ("group.consumer.min.session.timeout.ms", "100"),
    ("group.consumer.session.timeout.ms", "2000"),
    ("group.consumer.min.heartbeat.interval.ms", "100"),
    ("group.consumer.heartbeat.interval.ms", "200"),
    ("group.consumer.assignment.interval.ms", "100"),
    ("group.streams.min.session.timeout.ms", "100"),
    ("group.streams.session.timeout.ms", "2000"),
    ("group.streams.min.heartbeat.interval.ms", "100"),
    ("group.streams.heartbeat.interval.ms", "200"),
    ("group.streams.assignment.interval.ms", "100"),
    ("group.streams.initial.rebalance.delay.ms", "100"),
];

/// The failures that a run's configuration claims to survive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Promise {
    /// With `fsync`: any number of power cuts.
    AnyPowerCut,
    /// With `page-cache` and eligible leader replicas: fewer power cuts than `min.insync.replicas`, which is 2.
    OnePowerCut,
    /// With `page-cache` alone: any number of killed processes.
    AnyKill,
    /// With unclean elections, records are lost. The replicas must still become equal.
    Convergence,
}

/// The state of a simulation with several brokers.
pub struct ClusterWorld {
    pub(crate) cluster: Rc<Cluster>,
    pub(crate) promise: Promise,
    /// Whether a broker's request may arrive after it has timed out.
    pub(crate) has_late_requests: bool,
    pub(crate) rng: RefCell<Rng>,
    pub(crate) watch: RefCell<Watch>,
    /// Whether the faults have ended.
    pub(crate) is_at_peace: Cell<bool>,
    /// Whether [`disturb`] does no more than move leaders and slow links down.
    pub(crate) is_calm: Cell<bool>,
    /// Whether [`disturb`] takes one broker's disks back to earlier states. Only [`Promise::AnyPowerCut`] covers that.
    pub(crate) has_snapshots: Cell<bool>,
    /// For how long [`disturb`] may leave the cluster whole after a repair.
    pub(crate) respite_ms_max: Cell<u64>,
    /// The broker in a long pause, which only [`pause_brokers`] ends.
    long_paused: Cell<Option<i32>>,
    pub(crate) trace: RefCell<Trace>,
    accidents: Cell<u64>,
    /// When sleeping actors wake up.
    alarms_ms: RefCell<BTreeSet<i64>>,
    clients: Cell<usize>,
}

/// A client's cache of leaders. It may be stale, and is refreshed after an error.
pub(crate) struct Routes {
    /// Names its connections.
    pub(crate) client: usize,
    bears_late: bool,
    /// Whether it connects to the listener with SASL.
    pub(crate) has_sasl: bool,
    leaders: BTreeMap<TopicPartition, (Uuid, (LeaderEpoch, i32))>,
    /// The partitions that need no lookup.
    pub(crate) trusted: BTreeSet<TopicPartition>,
}

impl ClusterWorld {
    /// Three ready brokers with different clocks. Their settings are random, except for `chosen`.
    pub(crate) fn new(mut rng: Rng, promise: Promise, chosen: &[Setting], trace: Trace) -> Rc<Self> {
        let settings = [&settings(&mut rng, promise), &GROUP_SETTINGS[..], chosen].concat();
        let has_elr = promise == Promise::OnePowerCut || rng.one_in(2);
        let elr = format!("eligible.leader.replicas.version={}", u8::from(has_elr));
        let mut levels = vec![rng.pick(&["metadata.version=25", "metadata.version=33"]), &elr];
        // The older release has no streams groups unless they are asked for.
        if chosen.iter().any(|(key, _)| key.starts_with("group.streams.")) {
            levels.push("streams.version=1");
        }
        let shares = chosen.iter().any(|(key, _)| key.starts_with("group.share."));
        levels.push(if shares { "share.version=2" } else { "share.version=0" });
        let cluster = Cluster::at_levels(BROKERS.len() as i32, &settings, &levels);
        let jitter = Jitter {
            rng: Rng::new(rng.bits() ^ trace.notebook().cut.timing),
            latency_ms_max: rng.pick(&[1, 3, 10]),
            sync_ms_max: rng.pick(&[1, 10, 60]),
            has_late_requests: !rng.one_in(3),
        };
        cluster.set_jitter(jitter.clone());
        for id in BROKERS {
            if chosen.contains(&RESERVE) {
                cluster.disks(id).iter().for_each(|disk| disk.set_capacity(DISK_BYTES));
            }
            cluster.node(id).step_wall_ms(rng.pick(&[0, 0, -300, 700, -60_000, 60_000]));
            cluster.set_clock_speed(id, rng.pick(&[100, 100, 90, 110]));
        }
        let world = Self {
            cluster,
            promise,
            has_late_requests: jitter.has_late_requests,
            rng: rng.into(),
            watch: Watch::default().into(),
            is_at_peace: Cell::new(false),
            is_calm: Cell::new(false),
            has_snapshots: Cell::new(false),
            respite_ms_max: Cell::new(0),
            long_paused: Cell::new(None),
            trace: trace.into(),
            accidents: Cell::new(0),
            alarms_ms: RefCell::default(),
            clients: Cell::new(0),
        };
        world.note(&format!("{promise:?}, {levels:?}, {jitter:?}, {settings:?}"));
        world.cluster.start_all(&BROKERS);
        Rc::new(world)
    }

    /// Creates a topic with two partitions on all brokers. Each replica compacts at its own pace, so their bytes may differ.
    pub(crate) fn create_topic(&self, name: &str, configs: &[(&str, &str)]) {
        let is_compared = !compacts(configs);
        let configs = [&[("min.insync.replicas", "2"), self.election_rule()], configs].concat();
        self.cluster.create_topic(name, &[&[1, 2, 3], &[2, 3, 1]], &configs);
        self.watch.borrow_mut().add(&self.cluster, name, is_compared);
    }

    /// The topic setting for unclean elections. Without them, a partition whose last in-sync replica has lost its disk waits for
    /// an operator (docs/design/cluster.md).
    pub(crate) fn election_rule(&self) -> (&'static str, &'static str) {
        (
            "unclean.leader.election.enable",
            if self.promise == Promise::Convergence { "true" } else { "false" },
        )
    }

    /// Has a broker create the coordinators' topics, which are compacted.
    pub(crate) fn create_internal_topics(&self) {
        for (key_type, topic) in [(0, OFFSETS_TOPIC), (1, TRANSACTION_STATE_TOPIC)] {
            let request = FindCoordinatorRequest { key: "any".to_owned(), key_type, ..Default::default() };
            self.cluster.client(BROKERS[0]).call(3, &request);
            self.cluster.run_until(|| self.cluster.image().topic_by_name(topic).is_some());
            self.watch.borrow_mut().add(&self.cluster, topic, false);
        }
    }

    /// Runs until every actor has finished.
    pub(crate) fn run(&self, mut actors: Vec<Pin<Box<dyn Future<Output = ()> + '_>>>) {
        let mut context = Context::from_waker(Waker::noop());
        let end_ms = self.cluster.elapsed_ms() + PHASE_MS_MAX;
        for steps in 1_u64.. {
            actors.retain_mut(|actor| actor.as_mut().poll(&mut context).is_pending());
            if actors.is_empty() {
                break;
            }
            let now_ms = self.cluster.elapsed_ms();
            assert!(now_ms < end_ms, "hangs: {} actors have not ended", actors.len());
            let alarm_ms = self.alarms_ms.borrow().range(now_ms + 1..).next().copied();
            self.cluster.step(alarm_ms.unwrap_or(end_ms));
            self.watch.borrow_mut().look(&self.cluster, self.promise, &|line| self.note(line));
            if steps.is_multiple_of(STEPS_BETWEEN_VERIFICATIONS) {
                self.cluster.check();
                self.cluster.clear_seen();
            }
        }
    }

    /// Invariant 13: waits until all replicas are in sync, and compares their files.
    pub(crate) async fn converge(self: Rc<Self>) {
        let end_ms = self.cluster.elapsed_ms() + CONVERGENCE_MS_MAX;
        let mut unclean_ms =
            (self.promise == Promise::Convergence).then_some(end_ms - CONVERGENCE_MS_MAX / 3);
        loop {
            let Err(why) = self.watch.borrow().converged(&self.cluster) else { break };
            // Kafka's controller does this every `unclean.leader.election.interval.ms`, and the simulator's has no such timer.
            if unclean_ms.take_if(|at_ms| *at_ms <= self.cluster.elapsed_ms()).is_some() {
                let names = self.watch.borrow().partitions();
                names.iter().for_each(|it| _ = self.cluster.elect_unclean(&it.topic, it.partition.0));
            }
            assert!(self.cluster.elapsed_ms() < end_ms, "no convergence: {why}");
            self.sleep(50).await;
        }
        self.watch.borrow().compare_files(&self.cluster);
        self.cluster.check();
    }

    /// Ends the run. The fingerprint covers every disk.
    pub(crate) fn summary(&self, (committed, unknown, aborted): (u64, u64, u64)) -> Summary {
        let mut trace = self.trace.borrow_mut();
        BROKERS.into_iter().flat_map(|id| self.cluster.disks(id)).for_each(|disk| trace.disk(&disk));
        Summary {
            fingerprint: trace.fingerprint(),
            accidents: self.accidents.get(),
            committed,
            unknown,
            aborted,
        }
    }

    pub(crate) fn note(&self, line: &str) {
        self.trace.borrow_mut().line(self.cluster.elapsed_ms() as u64 * crate::world::MS, line);
    }

    pub(crate) async fn sleep(&self, ms: u64) {
        let until_ms = self.cluster.elapsed_ms() + ms as i64;
        self.alarms_ms.borrow_mut().insert(until_ms);
        std::future::poll_fn(|_| {
            if self.cluster.elapsed_ms() < until_ms { Poll::Pending } else { Poll::Ready(()) }
        })
        .await;
    }

    /// An empty cache, on new connections.
    pub(crate) fn routes(&self, bears_late: bool) -> Routes {
        self.clients.set(self.clients.get() + 1);
        let (leaders, trusted) = Default::default();
        Routes { client: self.clients.get(), bears_late, has_sasl: false, leaders, trusted }
    }

    /// The broker for a request. It looks the leader up at a random broker if necessary. Like a real client, it never returns to
    /// an older epoch of the same topic (KIP-320).
    pub(crate) fn route(&self, routes: &mut Routes, api_key: ApiKey, frame: &Bytes) -> Option<i32> {
        let asked = self.rng.borrow_mut().pick(&BROKERS);
        let Some(name) = addressed(api_key, frame) else { return Some(asked) };
        if routes.trusted.insert(name.clone()) && self.cluster.is_ready(asked) {
            let image = self.cluster.node(asked).broker().image();
            if let Some(topic) = image.topic_by_name(&name.topic)
                && let Some(partition) = topic.partitions.get(&name.partition).filter(|it| it.has_leader())
            {
                let new = (topic.id, (partition.leader_epoch, partition.leader.0));
                let known = routes.leaders.entry(name.clone()).or_insert(new);
                if known.0 != new.0 || known.1 < new.1 {
                    *known = new;
                }
            }
        }
        routes.leaders.get(&name).map(|(_, (_, leader))| *leader)
    }

    /// Sends a request to a broker. `None` if there is no response.
    pub(crate) async fn call<R: Request>(
        &self,
        routes: &Routes,
        to: i32,
        frame: Bytes,
        label: &str,
        patience_ms: u64,
    ) -> Option<R::Response> {
        let (version, body) = self.exchange(routes, to, frame, label, patience_ms).await?;
        Some(
            Reply { api_key: R::API_KEY, version, body }
                .decode()
                .unwrap_or_else(|error| panic!("{label}: {error}")),
        )
    }

    /// [`Self::call`] that returns the version and the body of the response.
    pub(crate) async fn exchange(
        &self,
        routes: &Routes,
        to: i32,
        frame: Bytes,
        label: &str,
        patience_ms: u64,
    ) -> Option<(i16, Bytes)> {
        self.note(&format!("{label}: to broker {to}"));
        let ending = Rc::new(Cell::new(None));
        let (line, slot) =
            (Line::of_client(routes.client, to, routes.bears_late).pipelined(), Rc::clone(&ending));
        let line = if routes.has_sasl { line.with_sasl() } else { line };
        self.cluster.post(line, frame, patience_ms as i64, Box::new(move |it| slot.set(Some(it))));
        let answer = std::future::poll_fn(|_| ending.take().map_or(Poll::Pending, Poll::Ready)).await.ok()?;
        self.trace.borrow_mut().bytes(&answer.body);
        Some((answer.version, answer.body))
    }
}

/// Whether a topic with these settings is compacted.
pub(crate) fn compacts(configs: &[(&str, &str)]) -> bool {
    configs.iter().any(|(key, policy)| *key == COMPACTED.0 && policy.contains(COMPACTED.1))
}

/// The partition whose leader serves a request; `None` if any broker does. Each internal topic has one partition.
fn addressed(api_key: ApiKey, frame: &Bytes) -> Option<TopicPartition> {
    let body = body_of(api_key, frame);
    let (topic, index) = match &body {
        RequestBody::Produce(it) => (&*it.topic_data[0].name, it.topic_data[0].partition_data[0].index),
        RequestBody::Fetch(it) => (&*it.topics[0].topic, it.topics[0].partitions[0].partition),
        RequestBody::ListOffsets(it) => (&*it.topics[0].name, it.topics[0].partitions[0].partition_index),
        RequestBody::DeleteRecords(it) => (&*it.topics[0].name, it.topics[0].partitions[0].partition_index),
        RequestBody::DescribeProducers(it) => (&*it.topics[0].name, it.topics[0].partition_indexes[0]),
        RequestBody::WriteTxnMarkers(it) => {
            (&*it.markers[0].topics[0].name, it.markers[0].topics[0].partition_indexes[0])
        }
        RequestBody::ShareFetch(it) => (QUEUE, it.topics[0].partitions[0].partition_index),
        RequestBody::ShareAcknowledge(it) => (QUEUE, it.topics[0].partitions[0].partition_index),
        RequestBody::ConsumerGroupHeartbeat(_)
        | RequestBody::Heartbeat(_)
        | RequestBody::JoinGroup(_)
        | RequestBody::LeaveGroup(_)
        | RequestBody::OffsetCommit(_)
        | RequestBody::OffsetFetch(_)
        | RequestBody::ShareGroupHeartbeat(_)
        | RequestBody::StreamsGroupHeartbeat(_)
        | RequestBody::SyncGroup(_)
        | RequestBody::TxnOffsetCommit(_) => (OFFSETS_TOPIC, 0),
        RequestBody::InitProducerId(it) if it.transactional_id.is_none() => return None,
        RequestBody::AddOffsetsToTxn(_)
        | RequestBody::AddPartitionsToTxn(_)
        | RequestBody::EndTxn(_)
        | RequestBody::InitProducerId(_)
        | RequestBody::ListTransactions(_) => (TRANSACTION_STATE_TOPIC, 0),
        _ => return None,
    };
    Some(TopicPartition::new(topic, index))
}

/// The timers are about ten times faster than in production, so that a short run has many failovers.
fn settings(rng: &mut Rng, promise: Promise) -> Vec<Setting> {
    let syncs = promise == Promise::AnyPowerCut || (promise == Promise::Convergence && rng.one_in(3));
    vec![
        ("fencepost.durability", if syncs { "fsync" } else { "page-cache" }),
        // From a copy of the generator, so that saved seeds keep their other settings. The smallest is often full.
        ("fencepost.journal.bytes", rng.clone().fork().pick(&["16384", "65536", "1048576", "1048576", "0"])),
        ("fencepost.cluster.slow.replica.ms", "50"),
        ("fencepost.hanging.transactions", "heal"),
        ("offsets.topic.num.partitions", "1"),
        ("transaction.state.log.num.partitions", "1"),
        ("min.insync.replicas", "2"),
        ("broker.heartbeat.interval.ms", "200"),
        ("broker.session.timeout.ms", rng.pick(&["600", "1200"])),
        ("replica.lag.time.max.ms", rng.pick(&["300", "1500"])),
        ("replica.fetch.wait.max.ms", "150"),
        ("replica.fetch.backoff.ms", "100"),
        ("replica.fetch.max.bytes", rng.pick(&["300", "1048576"])),
        ("replica.socket.timeout.ms", "1000"),
        ("num.replica.fetchers", rng.pick(&["1", "2"])),
        ("replica.high.watermark.checkpoint.interval.ms", rng.pick(&["200", "5000"])),
        ("log.flush.offset.checkpoint.interval.ms", rng.pick(&["300", "60000"])),
        ("log.roll.ms", rng.pick(&["300", "2000", "604800000"])),
        ("log.retention.check.interval.ms", "1000"),
        ("log.cleaner.backoff.ms", rng.pick(&["300", "15000"])),
        ("metadata.log.max.record.bytes.between.snapshots", rng.pick(&["1000", "20971520"])),
        ("log.dirs", rng.pick(&["/a", "/a,/b"])),
    ]
}
