//! The bank, whose accounts are a tiered topic with little or no local retention.
//!
//! Its readers begin at the log start again and again, so most of what they get comes from the store. Their history must have no
//! anomaly, whatever the store does meanwhile. A local segment that has gone without a good upload, or an object that was deleted
//! too early, leaves the last readers stuck.

use fencepost_kit::Rng;

use super::bank::{self, ACCOUNTS};
use crate::actors::{Actor, Handle};
use crate::cast::ending::finish;
use crate::cast::reader::{Bench, Follower, Habits};
use crate::cast::stage::Stage;
use crate::cast::storekeeper::Storekeeper;
use crate::cast::teller::teller;
use crate::faults::{Accident, Faults};
use crate::scenarios::Summary;
use crate::trace::Trace;
use crate::world::World;

/// The pause after each of the last restarts, in which the uploads and the deletions get their turn.
const RESTART_PAUSE_MS: u64 = 1_500;

pub(super) fn run(seed: u64, trace: Trace) -> Summary {
    let mut rng = Rng::new(seed);
    let chosen = [
        ("remote.log.storage.system.enable", "true"),
        ("fencepost.remote.log.store", "/store"),
        ("remote.log.manager.task.interval.ms", rng.pick(&["30", "100"])),
        ("log.retention.check.interval.ms", rng.pick(&["50", "500"])),
        ("log.segment.delete.delay.ms", rng.pick(&["0", "200"])),
        ("fencepost.remote.log.delete.delay.ms", rng.pick(&["0", "300"])),
        ("fencepost.remote.log.check.bytes.per.second", rng.pick(&["0", "1000000"])),
        ("fencepost.remote.log.read.memory.bytes", rng.pick(&["1", "100000", "10000000"])),
    ];
    let settings = bank::settings(seed, &mut rng, &chosen);
    let (faults, survived) =
        (Faults::any(&mut rng, settings.durability), Accident::covered_by(settings.durability));
    let world = World::new(rng.bits(), faults, settings, trace);
    let (stage, bench) = (Stage::new(Handle::new(&world)), Bench::default());
    let mut configs = vec![
        ("remote.storage.enable", "true"),
        ("internal.segment.bytes", rng.pick(&["400", "1500"])),
        ("local.retention.bytes", rng.pick(&["0", "1", "1000"])),
    ];
    configs.extend(rng.one_in(5).then_some(("retention.bytes", "3000")));
    stage.create_topic(ACCOUNTS, &configs);

    let mut all: Vec<Actor> =
        (0..rng.range(2, 6)).filter_map(|number| teller(&stage, bank::habits(&mut rng, number))).collect();
    all.extend(bank::auditor(&stage, &bench));
    let nibbling = Habits { bytes_max: Some(200), ..Habits::new(ACCOUNTS, &["teller"]) };
    all.extend(Follower::new(&stage, "nibbler", nibbling).cast(&bench));
    all.extend(Storekeeper::cast(&stage, ACCOUNTS));
    stage.run(all);
    let mut restarts = vec![Accident::MachineCrash, Accident::ProcessKill, Accident::CleanStop];
    restarts.retain(|accident| survived.contains(accident));
    finish(&stage, &bench, &restarts, RESTART_PAUSE_MS);
    let outcomes = stage.outcomes();
    world.borrow_mut().summary(outcomes)
}
