//! Transfers between two accounts, each account a partition.
//!
//! Tellers make the transfers under either transaction version, and an auditor reads concurrently as a read_committed
//! consumer. Under all network faults and crashes, their history must have no anomaly (invariants 1, 2, 5 and 7), and the live
//! state must equal the replayed logs (invariant 3).

use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;

use fencepost_cluster::peers::Channel;
use fencepost_cluster::settings::BrokerSettings;
use fencepost_config::StaticConfig;
use fencepost_kit::Rng;

use crate::actors::{Actor, Handle};
use crate::cast::ending::finish;
use crate::cast::producer::Dialect;
use crate::cast::reader::{self, Bench, Follower};
use crate::cast::stage::Stage;
use crate::cast::teller::{Habits, teller};
use crate::cluster::{ClusterWorld, Promise, Setting, disturb};
use crate::faults::{Accident, Faults};
use crate::scenarios::Summary;
use crate::scenarios::extras::Extras;
use crate::trace::Trace;
use crate::world::World;

/// The topic of the accounts.
pub(super) const ACCOUNTS: &str = "accounts";
/// Partitions of each internal topic.
const INTERNAL_PARTITIONS: &str = "2";
/// The pause after each of the last restarts, in which the cleaner and the checkpoints get their turn.
const RESTART_PAUSE_MS: u64 = 2_000;
/// The connections that only a busy cluster uses.
const CHANNEL_MARKS: [(Channel, &str); 4] = [
    (Channel::FurtherMarkers(0), "broker: markers overlap"),
    (Channel::FurtherVerification(0), "broker: verifications overlap"),
    (Channel::Fetcher(64), "broker: fetches a heavy partition apart"),
    (Channel::Fetcher(128), "broker: catches up apart"),
];

/// Runs the scenario.
pub fn run(seed: u64, trace: Trace) -> Summary {
    let mut rng = Rng::new(seed);
    let settings = settings(seed, &mut rng, &[]);
    let (faults, survived) =
        (Faults::any(&mut rng, settings.durability), Accident::covered_by(settings.durability));
    let world = World::new(rng.bits(), faults, settings, trace);
    let (stage, bench) = (Stage::new(Handle::new(&world)), Bench::default());
    stage.create_topic(ACCOUNTS, &[("segment.ms", rng.pick(&["50", "1000", "600000"]))]);

    let mut all: Vec<Actor> =
        (0..rng.range(1, 6)).filter_map(|number| teller(&stage, habits(&mut rng, number))).collect();
    all.extend(auditor(&stage, &bench));
    stage.run(all);
    let mut restarts = vec![Accident::MachineCrash, Accident::ProcessKill, Accident::CleanStop];
    restarts.retain(|accident| survived.contains(accident));
    finish(&stage, &bench, &restarts, RESTART_PAUSE_MS);
    let outcomes = stage.outcomes();
    world.borrow_mut().summary(outcomes)
}

/// Runs the scenario on three brokers. The accounts and both coordinators fail over independently.
pub fn run_in_cluster(seed: u64, trace: Trace) -> Summary {
    run_with_tellers(seed, trace, 2..5, &[], false)
}

/// The same with `fsync`, while the disks of one broker keep going back to snapshots.
pub(super) fn run_with_snapshots(seed: u64, trace: Trace) -> Summary {
    run_with_tellers(seed, trace, 2..5, &[], true)
}

/// The same with many tellers, and with so small a Fetch that their accounts count as heavy.
pub(super) fn run_with_crowd(seed: u64, trace: Trace) -> Summary {
    run_with_tellers(seed, trace, 8..13, &[("replica.fetch.max.bytes", "1200")], false)
}

fn run_with_tellers(
    seed: u64,
    trace: Trace,
    tellers: Range<u64>,
    settings: &[Setting],
    has_snapshots: bool,
) -> Summary {
    let mut rng = Rng::new(seed);
    let promise = rng.pick(&[Promise::AnyPowerCut, Promise::OnePowerCut, Promise::AnyKill]);
    let promise = if has_snapshots { Promise::AnyPowerCut } else { promise };
    let world = ClusterWorld::new(rng.fork(), promise, settings, trace);
    world.has_snapshots.set(has_snapshots);
    let (stage, bench) = (Stage::new(Handle::Cluster(Rc::clone(&world))), Bench::default());
    world.create_internal_topics();
    stage.create_topic(ACCOUNTS, &[]);

    let tellers = rng.range(tellers.start, tellers.end);
    let mut all: Vec<Actor> = vec![Box::pin(disturb(Rc::clone(&world)))];
    all.extend(auditor(&stage, &bench));
    for number in 0..tellers {
        all.extend(teller(&stage, habits(&mut rng, number)));
    }
    Extras::of(seed).run_beside(&world, &stage, all);
    finish(&stage, &bench, &[], 0);
    let used = world.cluster.take_used_channels();
    for (_, mark) in CHANNEL_MARKS.iter().filter(|(channel, _)| used.contains(channel)) {
        stage.handle.notebook().mark(mark);
    }
    world.summary(stage.outcomes())
}

pub(super) fn auditor(stage: &Rc<Stage>, bench: &Bench) -> Option<Actor> {
    Follower::new(stage, "auditor", reader::Habits::new(ACCOUNTS, &["teller"])).cast(bench)
}

/// The sizes of the journal, by seed. The smallest is full most of the time. Seeds that were saved without a journal get none.
const JOURNAL_BYTES: [&str; 8] = ["16384", "65536", "32768", "1048576", "0", "65536", "131072", "0"];

/// Random settings of a standalone broker, except for `chosen`.
pub(crate) fn settings(seed: u64, rng: &mut Rng, chosen: &[Setting]) -> BrokerSettings {
    let pairs = [
        ("fencepost.journal.bytes", JOURNAL_BYTES[seed as usize % JOURNAL_BYTES.len()]),
        ("fencepost.hanging.transactions", "heal"),
        ("fencepost.durability", rng.pick(&["fsync", "fsync", "page-cache"])),
        ("offsets.topic.num.partitions", INTERNAL_PARTITIONS),
        ("transaction.state.log.num.partitions", INTERNAL_PARTITIONS),
        ("log.roll.ms", rng.pick(&["50", "1000", "604800000"])),
        ("log.cleaner.backoff.ms", rng.pick(&["20", "300", "15000"])),
        ("log.cleaner.min.cleanable.ratio", rng.pick(&["0", "0.5"])),
        ("log.cleaner.delete.retention.ms", rng.pick(&["0", "100", "86400000"])),
        ("log.flush.offset.checkpoint.interval.ms", rng.pick(&["50", "1000", "60000"])),
    ];
    let pairs = pairs.iter().chain(chosen).map(|(key, value)| (key.to_string(), value.to_string()));
    let statics = StaticConfig::new(BTreeMap::from_iter(pairs))
        .unwrap_or_else(|error| panic!("the settings must be good: {error}"));
    BrokerSettings::new(statics, "/simulated".to_owned())
}

pub(super) fn habits(rng: &mut Rng, number: u64) -> Habits {
    let dialect = rng.pick(&[Dialect::V2, Dialect::V2, Dialect::V1]);
    let plain =
        Habits::new("teller", number, ACCOUNTS, dialect, rng.range(3, 16), rng.pick(&[300, 900, 2_000]));
    Habits {
        group: rng.one_in(2).then(|| format!("group-{number}")),
        pause_ms_max: rng.pick(&[3, 30, 200]),
        ..plain
    }
}
