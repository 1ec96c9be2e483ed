//! What a run on three brokers may have beside its own actors. These choices come from a generator of their own, so they
//! shift none of the scenario's.

use std::rc::Rc;

use fencepost_kit::Rng;

use crate::actors::Actor;
use crate::cast::pipeline::{COPIERS, FEEDER, Habits, INPUT, Pipeline, Protocol};
use crate::cast::producer::Dialect;
use crate::cast::stage::Stage;
use crate::cast::writer::Writer;
use crate::cluster::{ClusterWorld, delay_loads, hang_disks, pause_brokers, sicken_brokers};

/// Separates the generator from the scenario's. With this value, the seeds that were saved without extras get none.
const SALT: u64 = 82 << 32;

/// The extras of one run.
#[derive(Debug, Default)]
pub(super) struct Extras {
    /// Whether the workers of a [`Pipeline`] run. They need the internal topics.
    pub(super) has_pipeline: bool,
    pauses_brokers: bool,
    delays_loads: bool,
    hangs_disks: bool,
    sickens_brokers: bool,
    cache_miss_every: usize,
    /// With few other faults, a pause is more likely to meet clients in the middle of their work.
    is_calm: bool,
    rng: Rng,
}

impl Extras {
    /// One run in five has none.
    pub(super) fn of(seed: u64) -> Self {
        let mut rng = Rng::new(seed ^ SALT);
        if rng.one_in(5) {
            return Self::default();
        }
        let is_calm = rng.one_in(3);
        Self {
            has_pipeline: !rng.one_in(5),
            pauses_brokers: is_calm || rng.one_in(2),
            delays_loads: rng.one_in(2),
            hangs_disks: matches!(seed % 7, 1 | 6),
            sickens_brokers: matches!(seed % 7, 2 | 5 | 6),
            cache_miss_every: crate::world::cache_miss_every(seed),
            is_calm,
            rng,
        }
    }

    /// Runs the scenario's `actors` and the extras until all have finished.
    pub(super) fn run_beside(mut self, world: &Rc<ClusterWorld>, stage: &Rc<Stage>, mut actors: Vec<Actor>) {
        world.note(&format!("{self:?}"));
        world.is_calm.set(self.is_calm);
        if self.has_pipeline {
            actors.extend(pipeline(stage, self.rng.fork()));
        }
        if self.pauses_brokers {
            actors.extend(stage.cast("long-pauses", pause_brokers(Rc::clone(world), self.rng.fork())));
        }
        if self.delays_loads && stage.keeps("delayed-loads") {
            delay_loads(world, self.rng.fork());
        }
        if self.hangs_disks {
            actors.extend(stage.cast("hung-disks", hang_disks(Rc::clone(world), self.rng.fork())));
        }
        if self.sickens_brokers {
            actors.extend(stage.cast("sick-brokers", sicken_brokers(Rc::clone(world), self.rng.fork())));
        }
        for disk in crate::cluster::BROKERS.into_iter().flat_map(|id| world.cluster.disks(id)) {
            disk.faults.miss_cache(self.cache_miss_every);
        }
        stage.run(actors);
    }
}

/// A feeder and two or three workers.
fn pipeline(stage: &Rc<Stage>, mut rng: Rng) -> Vec<Actor> {
    use Protocol::{Classic, Consumer};
    stage.create_topic(INPUT, &[]);
    stage.create_topic(COPIERS.output, &[]);
    let protocols = rng.pick(&[[Classic; 3], [Consumer; 3], [Classic, Consumer, Classic]]);
    let pipeline = Pipeline::new(stage, COPIERS, protocols[0] != protocols[1]);
    let (own_stage, own_rng) = (Rc::clone(stage), rng.fork());
    let feed = async move { Writer::new(&own_stage, FEEDER, Some(own_rng)).plain(INPUT, 1).await };
    let mut actors = Vec::from_iter(stage.cast(FEEDER, feed));
    for (number, protocol) in protocols.into_iter().enumerate().take(rng.pick(&[2, 3])) {
        let dialect = if rng.one_in(2) { Dialect::V1 } else { Dialect::V2 };
        actors.extend(pipeline.worker(number, Habits::new(protocol, dialect)));
    }
    actors
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Extras would hide what the seeds in `cluster-checks.txt` have found.
    #[test]
    fn seeds_that_were_saved_without_extras_get_none() {
        for extras in [4, 242].map(Extras::of) {
            assert!(!(extras.has_pipeline || extras.pauses_brokers || extras.delays_loads), "{extras:?}");
        }
    }
}
