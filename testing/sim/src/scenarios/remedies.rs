//! The three remedies together, under the faults of the bank.
//!
//! No transaction here can time out. So the history has a fatal error if a sink or a connected producer is fenced, and it is stuck
//! unless the broker notices the producers that die after the faults.

use std::rc::Rc;

use fencepost_kit::Rng;

use super::{Summary, bank};
use crate::actors::{Actor, Handle};
use crate::cast::ending::finish;
use crate::cast::leaver::{Fate, GROUP, SINK, TOPIC, leaver};
use crate::cast::producer::Dialect;
use crate::cast::reader::{Bench, Follower, Habits};
use crate::cast::stage::Stage;
use crate::cluster::{ClusterWorld, Promise, Setting, disturb};
use crate::faults::{Accident, Faults};
use crate::trace::Trace;
use crate::world::World;

const SETTINGS: [Setting; 4] = [
    ("fencepost.transaction.abort.on.disconnect.prefixes", "*"),
    ("fencepost.transaction.abort.on.disconnect.grace.ms", "500"),
    ("fencepost.transaction.never.expire.prefixes", SINK),
    ("fencepost.group.skip.markers.prefixes", GROUP),
];
/// The grace time by the fastest broker's clock.
const GRACE_MS_MIN: u64 = 450;
/// For how long the last fault may still fence a broker. A death during that failover would prove nothing.
const AFTERMATH_MS: u64 = 3_000;
/// The prefix of the other ids.
const APP: &str = "app";

/// Runs the scenario.
pub(super) fn run(seed: u64, trace: Trace) -> Summary {
    let mut rng = Rng::new(seed);
    let settings = bank::settings(seed, &mut rng, &SETTINGS);
    let faults = Faults::any(&mut rng, settings.durability);
    let world = World::new(rng.bits(), faults, settings, trace);
    let (stage, bench) = (Stage::new(Handle::new(&world)), Bench::default());
    stage.run(cast(&stage, &bench, &mut rng));
    world.borrow_mut().make_peace();
    stage.run(deaths(&stage));
    finish(&stage, &bench, &[Accident::ProcessKill], 0);
    let outcomes = stage.outcomes();
    world.borrow_mut().summary(outcomes)
}

/// Runs the scenario on three brokers.
pub(super) fn run_in_cluster(seed: u64, trace: Trace) -> Summary {
    let mut rng = Rng::new(seed);
    let promise = rng.pick(&[Promise::AnyPowerCut, Promise::OnePowerCut, Promise::AnyKill]);
    let world = ClusterWorld::new(rng.fork(), promise, &SETTINGS, trace);
    let (stage, bench) = (Stage::new(Handle::Cluster(Rc::clone(&world))), Bench::default());
    world.create_internal_topics();
    let mut all = cast(&stage, &bench, &mut rng);
    all.push(Box::pin(disturb(Rc::clone(&world))));
    stage.run(all);
    let healed = Rc::clone(&world);
    stage.run(vec![Box::pin(async move {
        healed.sleep(AFTERMATH_MS).await;
        healed.converge().await;
    })]);
    stage.run(deaths(&stage));
    finish(&stage, &bench, &[], 0);
    world.summary(stage.outcomes())
}

fn cast(stage: &Rc<Stage>, bench: &Bench, rng: &mut Rng) -> Vec<Actor> {
    stage.create_topic(TOPIC, &[]);
    let mut remedies = stage.remedies.borrow_mut();
    remedies.never_expire = vec![SINK.to_owned()];
    remedies.skip_markers = vec![GROUP.to_owned()];
    remedies.disconnect_grace_ms = Some(GRACE_MS_MIN);
    let mut all =
        Vec::from_iter(Follower::new(stage, "auditor", Habits::new(TOPIC, &[APP, SINK])).cast(bench));
    for (number, role) in [SINK, APP, APP].into_iter().take(rng.range(2, 4) as usize).enumerate() {
        let mut fates: Vec<_> =
            (0..rng.range(2, 6)).map(|_| rng.pick(&[Fate::Idles, Fate::Returns, Fate::Dies])).collect();
        // A fault may hide a death, so each has a successor.
        fates.push(Fate::Returns);
        all.extend(leaver(stage, format!("{role}-{number}"), rng.pick(&[Dialect::V1, Dialect::V2]), fates));
    }
    all
}

fn deaths(stage: &Rc<Stage>) -> Vec<Actor> {
    let dialects = [Dialect::V1, Dialect::V2].into_iter().enumerate();
    dialects
        .filter_map(|(number, it)| leaver(stage, format!("doomed-{number}"), it, vec![Fate::Dies]))
        .collect()
}
