//! The actor that disturbs a cluster, within what the run's [`Promise`] covers.

use std::collections::BTreeMap;
use std::rc::Rc;

use fencepost_kit::{CLIENTS, CONTROLLERS, Cluster, CrashModel, ErrorRates, QUORUM, Rng, TestDisk, Verdict};
use fencepost_metadata::image::Partition;
use fencepost_protocol::Request;
use fencepost_protocol::messages::alter_replica_log_dirs_request::{Dirs, Topics};
use fencepost_protocol::messages::{
    AddPartitionsToTxnRequest, AlterPartitionRequest, AlterReplicaLogDirsRequest,
    AssignReplicasToDirsRequest, BrokerHeartbeatRequest, BrokerRegistrationRequest, FetchRequest,
    WriteTxnMarkersRequest,
};
use fencepost_types::TopicPartition;

use super::snapshots::Snapshots;
use super::{BROKERS, ClusterWorld, FAULTS_MS, Promise};
use crate::faults::Accident;

/// A simulated broker syncs one log at a time. On a slower disk, followers can miss the shortest `replica.lag.time.max.ms` for good.
const HEALTHY_SYNC_MS_MAX: u64 = 10;
/// Maximum number of disk changes before an armed accident happens.
const CALLS_BEFORE_ACCIDENT_MAX: u64 = 40;
/// Enough for a broker to start, and to be elected if the controller trusts it.
const RETURN_MS: u64 = 500;

#[derive(Clone, Copy, Debug)]
enum Fault {
    Cut,
    Isolate,
    SlowLink,
    HeldLink,
    /// A broker gets no metadata, but its heartbeats pass.
    StaleMetadata,
    /// A broker's requests of some kinds, or their responses, are lost or held.
    FlakyRequests,
    Pause,
    SlowDisk,
    ClockStep,
    Accident(Accident),
    /// All machines lose their power at once.
    Blackout,
    /// Its peers take a live broker for dead.
    FalseFence,
    /// A broker is killed and started at once. The last requests of its dead process arrive at the next repair.
    QuickRestart,
    /// A machine crashes while it is an eligible leader replica, and is the first to return.
    CrashOfEligible,
    MoveLeader,
    Reassign,
    MoveDirectory,
    StallQuorum,
    ElectController,
    SnapshotMetadata,
}

impl Fault {
    /// Its name on the command line.
    fn name(self) -> &'static str {
        match self {
            Self::Cut => "cut-link",
            Self::Isolate => "isolation",
            Self::SlowLink => "slow-link",
            Self::HeldLink => "held-link",
            Self::StaleMetadata => "stale-metadata",
            Self::FlakyRequests => "flaky-requests",
            Self::Pause => "pause",
            Self::SlowDisk => "slow-disk",
            Self::ClockStep => "clock-step",
            Self::Accident(accident) => accident.name(),
            Self::Blackout => "blackout",
            Self::FalseFence => "false-fence",
            Self::QuickRestart => "quick-restart",
            Self::CrashOfEligible => "crash-of-eligible",
            Self::MoveLeader => "leader-move",
            Self::Reassign => "reassignment",
            Self::MoveDirectory => "directory-move",
            Self::StallQuorum => "stalled-quorum",
            Self::ElectController => "controller-election",
            Self::SnapshotMetadata => "metadata-snapshot",
        }
    }
}

const FAULTS: [Fault; 27] = [
    Fault::Cut,
    Fault::Isolate,
    Fault::SlowLink,
    Fault::HeldLink,
    Fault::StaleMetadata,
    Fault::FlakyRequests,
    Fault::FlakyRequests,
    Fault::Pause,
    Fault::SlowDisk,
    Fault::ClockStep,
    Fault::Accident(Accident::MachineCrash),
    Fault::Accident(Accident::MachineCrashMidStep),
    Fault::Accident(Accident::ProcessKill),
    Fault::Accident(Accident::ProcessKillMidStep),
    Fault::Accident(Accident::CleanStop),
    Fault::Blackout,
    Fault::MoveLeader,
    Fault::MoveLeader,
    Fault::MoveLeader,
    Fault::Reassign,
    Fault::MoveDirectory,
    Fault::StallQuorum,
    Fault::ElectController,
    Fault::SnapshotMetadata,
    Fault::FalseFence,
    Fault::QuickRestart,
    Fault::CrashOfEligible,
];

struct Disturber<'a> {
    world: &'a ClusterWorld,
    cluster: &'a Cluster,
    rng: Rng,
    partitions: Vec<TopicPartition>,
    /// The accidents that have begun, until the broker is started again.
    accidents: BTreeMap<i32, Accident>,
    /// The brokers that have shut down uncleanly since the ISRs were last full, and whether they have lost writes.
    suspects: BTreeMap<i32, bool>,
    /// Whether there was a fault since the last repair.
    is_harmed: bool,
    snapshots: Option<Snapshots>,
}

/// Injects faults for a while, and then repairs everything. Each kind of fault is absent in half of the runs.
pub(crate) async fn disturb(world: Rc<ClusterWorld>) {
    let (cluster, mut rng) = (&*world.cluster, world.rng.borrow_mut().fork());
    let mut faults: Vec<Fault> = if world.is_calm.get() {
        vec![Fault::MoveLeader, Fault::SlowLink]
    } else {
        FAULTS.into_iter().filter(|_| rng.one_in(2)).chain([Fault::Cut]).collect()
    };
    let snapshots = world.has_snapshots.get().then(|| Snapshots::new(&mut rng));
    if snapshots.is_some() {
        faults.extend([Fault::Blackout, Fault::Blackout, Fault::QuickRestart, Fault::CrashOfEligible]);
    }
    let (pause_ms_max, end_ms) = (rng.pick(&[150, 400, 1_000]), cluster.elapsed_ms() + FAULTS_MS);
    let heals_one_in = rng.pick(&[2, 4]);
    let partitions = world.watch.borrow().partitions();
    let mut it = Disturber {
        world: &world,
        cluster,
        rng,
        partitions,
        accidents: BTreeMap::new(),
        suspects: BTreeMap::new(),
        is_harmed: false,
        snapshots,
    };
    it.take_snapshot();
    let notebook = world.trace.borrow().notebook();
    let is_kept = |fault: Fault| notebook.cut.keeps(fault.name());
    let mut steps_left =
        if faults.iter().filter(|it| is_kept(**it)).count() > 0 { notebook.cut.steps(u64::MAX) } else { 0 };
    while cluster.elapsed_ms() < end_ms {
        let pause_ms = if it.rng.one_in(4) { it.rng.below(20) } else { it.rng.below(pause_ms_max) };
        world.sleep(pause_ms).await;
        if it.rng.one_in(heals_one_in) {
            it.heal();
            it.give_respite().await;
        }
        if it.snapshots.is_some() && it.rng.one_in(4) {
            it.take_snapshot();
        }
        it.end_armed(8);
        it.restart(2);
        let fault = it.rng.pick(&faults);
        if steps_left > 0 && is_kept(fault) {
            steps_left -= 1;
            notebook.mark(&format!("fault: {}", fault.name()));
            it.inject(fault).await;
        }
    }
    it.heal();
    while !it.accidents.is_empty() || !BROKERS.iter().all(|id| cluster.is_ready(*id)) {
        it.end_armed(1);
        it.restart(1);
        world.sleep(100).await;
    }
    cluster.limit_syncs(HEALTHY_SYNC_MS_MAX);
    world.note("peace");
    world.is_at_peace.set(true);
}

impl Disturber<'_> {
    async fn inject(&mut self, fault: Fault) {
        self.is_harmed = true;
        let (cluster, rng) = (self.cluster, &mut self.rng);
        let id = rng.pick(&BROKERS);
        let other = rng.pick(&[id % 3 + 1, id % 3 + 1, QUORUM, QUORUM, CLIENTS]);
        let (from, to) = if rng.one_in(2) { (id, other) } else { (other, id) };
        let name = self.partitions[rng.below(self.partitions.len() as u64) as usize].clone();
        self.world.note(&format!("fault: {fault:?} (broker {id}, link {from} to {to}, {name})"));
        match fault {
            Fault::Cut => cluster.cut(from, to),
            Fault::Isolate => cluster.isolate(id),
            Fault::SlowLink => cluster.delay(from, to, rng.pick(&[20, 80, 400])),
            Fault::HeldLink => cluster.hold(from, to),
            Fault::StaleMetadata => cluster.intercept::<FetchRequest>(move |seen| {
                if seen.from == id && CONTROLLERS.contains(&seen.to) {
                    Verdict::HoldResponse
                } else {
                    Verdict::Pass
                }
            }),
            Fault::FlakyRequests => {
                self.make_flaky::<AlterPartitionRequest>(id);
                self.make_flaky::<AssignReplicasToDirsRequest>(id);
                self.make_flaky::<BrokerHeartbeatRequest>(id);
                self.make_flaky::<BrokerRegistrationRequest>(id);
                self.make_flaky::<AddPartitionsToTxnRequest>(id);
                self.make_flaky::<WriteTxnMarkersRequest>(id);
            }
            Fault::Pause => cluster.pause(id),
            Fault::SlowDisk => cluster.hold_syncs(id, true),
            Fault::ClockStep => cluster.node(id).step_wall_ms(rng.pick(&[-5_000, 5_000])),
            Fault::Accident(accident) => self.begin(id, accident),
            Fault::Blackout if rng.one_in(3) => {
                BROKERS.into_iter().for_each(|id| self.begin(id, Accident::MachineCrash))
            }
            Fault::Blackout => {}
            Fault::FalseFence => BROKERS.into_iter().for_each(|peer| cluster.reject(peer, id)),
            Fault::QuickRestart => self.restart_quickly(id).await,
            Fault::CrashOfEligible => self.crash_eligible(id).await,
            Fault::MoveLeader | Fault::Reassign if cluster.is_quorum_stalled() => {}
            Fault::MoveLeader => self.move_leader(&name),
            Fault::Reassign => self.reassign(&name),
            Fault::MoveDirectory => self.move_directory(id, &name),
            Fault::StallQuorum => cluster.leave_uncommitted(),
            Fault::ElectController => cluster.elect_controller(rng.pick(&CONTROLLERS)),
            Fault::SnapshotMetadata => cluster.snapshot_metadata(),
        }
    }

    async fn restart_quickly(&mut self, id: i32) {
        let span_ms = self.rng.pick(&[1, 50, 300]);
        let end_ms = self.cluster.elapsed_ms() + span_ms as i64;
        self.hold_until::<AlterPartitionRequest>(id, end_ms);
        self.hold_until::<AssignReplicasToDirsRequest>(id, end_ms);
        self.hold_until::<BrokerHeartbeatRequest>(id, end_ms);
        self.hold_until::<BrokerRegistrationRequest>(id, end_ms);
        self.hold_until::<FetchRequest>(id, end_ms);
        self.hold_until::<WriteTxnMarkersRequest>(id, end_ms);
        self.world.sleep(span_ms).await;
        let accident = self.rng.pick(&[Accident::ProcessKill, Accident::MachineCrash]);
        self.begin(id, accident);
        self.restart(1);
    }

    /// Holds what the broker sends before `end_ms`.
    fn hold_until<R: Request>(&self, id: i32, end_ms: i64) {
        self.cluster.intercept::<R>(move |seen| {
            if seen.from == id && seen.at_ms < end_ms { Verdict::Hold } else { Verdict::Pass }
        });
    }

    /// The other brokers freeze, and all three are fenced, the crashed one in the middle. It is the first to return.
    async fn crash_eligible(&mut self, id: i32) {
        self.begin(id, Accident::MachineCrash);
        if self.cluster.is_running(id) || self.cluster.is_quorum_stalled() {
            return;
        }
        for broker_id in [id % 3 + 1, id, (id + 1) % 3 + 1] {
            if broker_id != id {
                self.cluster.pause(broker_id);
            }
            let broker_epoch = self.cluster.broker_epoch(broker_id);
            let fence =
                BrokerHeartbeatRequest { broker_id, broker_epoch, want_fence: true, ..Default::default() };
            self.cluster.ask_controller(1, &fence);
        }
        self.restart(1);
        self.world.sleep(RETURN_MS).await;
    }

    fn take_snapshot(&mut self) {
        if let Some(snapshots) = &mut self.snapshots {
            self.world.note(&format!("fault: a snapshot of broker {}", snapshots.broker_id));
            snapshots.take(self.cluster);
        }
    }

    /// Drops unsynced writes, with or without a reboot.
    fn lose_page_cache(&mut self, id: i32) {
        let lose = if self.rng.one_in(2) { TestDisk::crash_with } else { TestDisk::remount_with };
        for disk in self.cluster.disks(id) {
            disk.faults.set_rates(ErrorRates::default());
            disk.seed(self.rng.bits());
            lose(&disk, CrashModel::UNIFORM);
        }
    }

    /// Empties the newest segment of each partition. The page cache stays, so only recovery can notice.
    fn cut_tails(&self, id: i32) {
        self.world.note(&format!("fault: broker {id} has its tails cut"));
        for disk in self.cluster.disks(id) {
            let files = disk.files();
            for directory in self.partitions.iter().map(|name| format!("{name}/")) {
                if let Some(path) =
                    files.iter().rfind(|it| it.starts_with(&directory) && it.ends_with(".log"))
                {
                    disk.put(path, &[]);
                }
            }
        }
    }

    fn make_flaky<R: Request>(&mut self, id: i32) {
        let (mut rng, one_in) = (self.rng.fork(), self.rng.pick(&[0, 1, 3]));
        self.cluster.intercept::<R>(move |seen| match rng.below(3) {
            _ if seen.from != id || !rng.one_in(one_in) => Verdict::Pass,
            0 => Verdict::Hold,
            1 => Verdict::HoldResponse,
            _ => Verdict::LoseResponse,
        });
    }

    fn heal(&mut self) {
        self.world.note(if std::mem::take(&mut self.is_harmed) {
            "fault: all healed"
        } else {
            "nothing to heal"
        });
        self.cluster.heal();
        for id in BROKERS {
            if self.world.long_paused.get() != Some(id) {
                self.cluster.resume(id);
            }
            self.cluster.hold_syncs(id, false);
        }
        if self.cluster.is_quorum_stalled() {
            self.cluster.elect_controller(self.rng.pick(&CONTROLLERS));
        }
    }

    async fn give_respite(&mut self) {
        let ms_max = self.world.respite_ms_max.get();
        if ms_max > 0 {
            self.end_armed(1);
            self.restart(1);
            self.world.sleep(self.rng.below(ms_max)).await;
        }
    }

    fn begin(&mut self, id: i32, accident: Accident) {
        let are_all_up = self.accidents.is_empty() && BROKERS.iter().all(|id| self.cluster.is_ready(*id));
        if are_all_up && self.all_partitions(|it| it.isr.len() == it.replicas.len()) {
            self.suspects.clear();
        }
        // Most accidents spare a broker that is still starting, or the cluster would rarely serve.
        let is_spared = !self.cluster.is_ready(id) && !self.rng.one_in(4);
        // A broker that stops during its startup leaves no clean-shutdown file.
        let is_clean = accident == Accident::CleanStop && self.cluster.is_ready(id);
        if is_spared || self.accidents.contains_key(&id) || !(is_clean || self.is_covered(id, accident)) {
            return;
        }
        self.world.note(&format!("fault: broker {id} has a {accident:?}"));
        self.world.accidents.set(self.world.accidents.get() + 1);
        self.accidents.insert(id, accident);
        if !is_clean {
            *self.suspects.entry(id).or_default() |= accident.takes_the_machine();
        }
        match (accident, &self.cluster.disks(id)[..]) {
            (Accident::CleanStop, _) => self.cluster.begin_stop(id),
            (Accident::MachineCrashMidStep | Accident::ProcessKillMidStep, [disk]) => {
                disk.faults.power_off_at(self.rng.below(CALLS_BEFORE_ACCIDENT_MAX), true);
            }
            // The second directory fails, and the broker goes on until its machine is rebooted.
            (Accident::MachineCrashMidStep, [_, second]) => {
                second.faults.set_rates(ErrorRates { sync_error_permille: 300, ..ErrorRates::default() });
            }
            (Accident::MachineCrash, _) if self.rng.one_in(2) => self.cluster.vanish(id),
            _ => self.cluster.kill(id),
        }
    }

    /// A killed broker is no eligible leader. If the controller distrusts every complete replica, it elects
    /// the last leader, which may be the one that has lost writes. So with one power cut, no other broker may be killed.
    fn is_covered(&self, id: i32, accident: Accident) -> bool {
        let mut others = self.suspects.iter().filter(|(other, _)| **other != id);
        let has_two_copies =
            |it: &Partition| !it.is_reassigning() && it.isr.len() + it.eligible_leader_replicas.len() >= 2;
        match (self.world.promise, accident.takes_the_machine()) {
            (Promise::AnyPowerCut | Promise::Convergence, _) => true,
            (Promise::AnyKill, loses_writes) => !loses_writes,
            (Promise::OnePowerCut, true) => others.next().is_none() && self.all_partitions(has_two_copies),
            (Promise::OnePowerCut, false) => others.all(|(_, has_lost_writes)| !has_lost_writes),
        }
    }

    /// Kills each broker whose accident is still to come, once in `one_in` times.
    fn end_armed(&mut self, one_in: u64) {
        for (id, accident) in &self.accidents {
            if *accident != Accident::CleanStop && self.rng.one_in(one_in) {
                self.cluster.kill(*id);
            }
        }
    }

    /// Starts each broker that is down, once in `one_in` times.
    fn restart(&mut self, one_in: u64) {
        for id in BROKERS.into_iter().filter(|id| !self.cluster.is_running(*id)) {
            let (accident, stops) = (self.accidents.get(&id).copied(), self.cluster.node(id).stops());
            let is_mid_step =
                matches!(accident, Some(Accident::MachineCrashMidStep | Accident::ProcessKillMidStep));
            // A late registration of the previous process replaces one that has had no heartbeat yet (cluster §8.3).
            let is_replaced = self.world.has_late_requests
                && self.suspects.contains_key(&id)
                && stops.iter().any(|it| it.starts_with("another broker has registered"));
            let accident = accident.or(is_replaced.then_some(Accident::ProcessKill));
            assert!(
                stops.is_empty() || is_mid_step || is_replaced,
                "broker {id} stopped by itself: {stops:?}"
            );
            let accident = accident.unwrap_or_else(|| panic!("broker {id} ended without a cause"));
            if !self.rng.one_in(one_in) {
                continue;
            }
            if let Some(snapshots) = self.snapshots.as_ref().filter(|it| it.broker_id == id)
                && !self.rng.one_in(3)
            {
                let number = snapshots.go_back(self.cluster, &mut self.rng);
                self.world.note(&format!("fault: broker {id} goes back to its snapshot {number}"));
                self.world.trace.borrow().notebook().mark("fault: disk-goes-back");
            }
            if accident == Accident::MachineCrash
                && self.world.promise == Promise::OnePowerCut
                && self.rng.one_in(3)
            {
                self.cut_tails(id);
            } else if accident.takes_the_machine() || !self.suspects.contains_key(&id) {
                // After a clean shutdown, a power cut must do no harm.
                self.lose_page_cache(id);
            }
            // Where a broker may lose acknowledged writes, it may lose all of them.
            if accident.takes_the_machine()
                && self.world.promise != Promise::AnyPowerCut
                && self.rng.one_in(3)
            {
                self.world.note(&format!("fault: broker {id} gets new disks"));
                self.cluster.replace_disks(id);
            }
            self.world.note(&format!("fault: broker {id} starts"));
            self.accidents.remove(&id);
            self.cluster.launch(id).unwrap_or_else(|error| panic!("broker {id} failed to recover: {error}"));
        }
    }

    fn move_leader(&mut self, name: &TopicPartition) {
        let partition = self.cluster.partition(&name.topic, name.partition.0);
        if !partition.is_reassigning() {
            let mut replicas: Vec<i32> = partition.replicas.iter().map(|id| id.0).collect();
            replicas.rotate_left(self.rng.pick(&[1, 2]));
            self.cluster.reassign(&name.topic, name.partition.0, &replicas);
        }
        self.cluster.elect_preferred(&name.topic, name.partition.0);
    }

    /// Moves a partition to two or three brokers, or cancels the move that is in progress.
    fn reassign(&mut self, name: &TopicPartition) {
        // Removing a replica loses a copy, as a power cut does.
        if self.world.promise == Promise::OnePowerCut && self.suspects.values().any(|lost| *lost) {
            return;
        }
        let mut replicas = BROKERS.to_vec();
        replicas.rotate_left(self.rng.up_to(2));
        let is_moving = self.cluster.partition(&name.topic, name.partition.0).is_reassigning();
        replicas.truncate(if is_moving { 0 } else { self.rng.pick(&[2, 3]) });
        let code = self.cluster.reassign(&name.topic, name.partition.0, &replicas);
        self.world.note(&format!("fault: {name} is reassigned to {replicas:?}: {code}"));
    }

    fn move_directory(&mut self, id: i32, name: &TopicPartition) {
        if self.cluster.is_ready(id) {
            let topics = vec![Topics { name: name.topic.to_string(), partitions: vec![name.partition.0] }];
            let dirs = vec![Dirs { path: self.rng.pick(&["/a", "/b"]).to_owned(), topics }];
            self.cluster.client(id).send(2, &AlterReplicaLogDirsRequest { dirs });
        }
    }

    fn all_partitions(&self, holds: impl Fn(&Partition) -> bool) -> bool {
        self.partitions.iter().all(|name| holds(&self.cluster.partition(&name.topic, name.partition.0)))
    }
}
