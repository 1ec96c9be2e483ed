//! What a broker meets only with age, within the seconds of a run: retention, checkpoints, full disks, and restarts inside transactions.
//!
//! Its topic stands beside the swarm's, because deleted records could hide a torn transaction. Its choices come from a generator
//! of their own, so they shift none of the swarm's.

use std::rc::Rc;

use fencepost_kit::Rng;
use fencepost_types::TopicPartition;

use super::mix::{WRITERS, teller_habits};
use crate::actors::{Actor, Handle};
use crate::cast::hoarder::hoard;
use crate::cast::operator::{Duty, Operator};
use crate::cast::reader::{self, Bench, Follower};
use crate::cast::stage::{PARTITIONS, Stage};
use crate::cast::teller::{self, teller};
use crate::cast::writer::Writer;
use crate::cluster::{RESERVE, Setting};
use crate::faults::Accident;

/// Separates the generator from the scenario's. With this value, the seeds that were saved without aging get none.
const SALT: u64 = 1_534_754_099 << 32;
const TOPIC: &str = "receipts";
/// Above the numbers of the swarm's own actors.
const FIRST_NUMBER: u64 = 5;

pub(super) struct Aging {
    rng: Rng,
    pub(super) settings: Vec<Setting>,
    /// Whether the crashes of a standalone broker are only rehearsed.
    pub(super) lives_long: bool,
}

impl Aging {
    /// Every other run has it.
    pub(super) fn of(seed: u64) -> Option<Self> {
        let mut rng = Rng::new(seed ^ SALT);
        if rng.one_in(2) {
            return None;
        }
        let mut settings = vec![
            ("log.retention.check.interval.ms", rng.pick(&["20", "100", "1000", "300000"])),
            ("log.flush.offset.checkpoint.interval.ms", rng.pick(&["30", "100"])),
            ("log.segment.delete.delay.ms", rng.pick(&["0", "100", "60000"])),
        ];
        settings.extend((seed % 4 == 2).then_some(RESERVE));
        Some(Self { lives_long: rng.one_in(2), rng, settings })
    }

    /// Most standalone brokers sync, and have a journal that holds many seconds of writes.
    pub(super) fn journal_settings(&mut self) -> Vec<Setting> {
        let usual = vec![("fencepost.durability", "fsync"), ("fencepost.journal.bytes", "1048576")];
        if self.rng.one_in(3) { Vec::new() } else { usual }
    }

    /// The generator for the inspector's rehearsals, if there are any.
    pub(super) fn rehearsals(&mut self) -> Option<Rng> {
        self.lives_long.then(|| self.rng.fork())
    }

    /// Creates the topic, and returns the actors.
    pub(super) fn actors(mut self, stage: &Rc<Stage>, bench: &Bench) -> Vec<Actor> {
        let is_compacted = self.rng.one_in(2);
        self.create_topic(stage, is_compacted);
        let (rng, mut actors) = (&mut self.rng, Vec::new());
        for number in FIRST_NUMBER..FIRST_NUMBER + rng.range(1, 3) {
            let habits = teller::Habits {
                in_flight_max: rng.pick(&[1, 2, 5]),
                pause_ms_max: rng.pick(&[3, 20, 100]),
                ..teller_habits(rng, "teller", number, TOPIC)
            };
            actors.push(teller(stage, habits));
        }
        // Its records have no keys.
        if !is_compacted && rng.one_in(2) {
            let writer = Writer::new(stage, &format!("idempotent-{FIRST_NUMBER}"), None);
            actors.push(writer.pipelining(TopicPartition::new(TOPIC, rng.pick(&PARTITIONS))));
        }
        if rng.one_in(2) {
            let habits = reader::Habits::new(TOPIC, WRITERS);
            actors.push(Follower::new(stage, &format!("reader-{FIRST_NUMBER}"), habits).cast(bench));
        }
        if !rng.one_in(3) {
            actors.push(Operator::cast(stage, Duty::Purge(TOPIC)));
        }
        if !stage.handle.is_cluster() {
            actors.extend(self.faults(stage));
        }
        if self.settings.contains(&RESERVE) {
            actors.push(stage.cast("full-disks", hoard(stage.handle.clone(), self.rng.fork())));
        }
        actors.into_iter().flatten().collect()
    }

    fn create_topic(&mut self, stage: &Stage, is_compacted: bool) {
        let limits: &[Setting] = if stage.handle.is_cluster() {
            // A new replica learns of a producer only from the records that are left, and the clocks are minutes apart.
            &[("retention.bytes", "4000"), ("retention.ms", "-1")]
        } else {
            &[
                ("retention.ms", "10"),
                ("retention.ms", "100"),
                ("retention.bytes", "500"),
                ("retention.ms", "-1"),
            ]
        };
        let configs = [
            ("cleanup.policy", if is_compacted { "compact,delete" } else { "delete" }),
            ("internal.segment.bytes", self.rng.pick(&["300", "300", "1000", "1000000"])),
            ("min.compaction.lag.ms", self.rng.pick(&["0", "86400000"])),
            self.rng.pick(limits),
        ];
        stage.handle.note(&format!("{TOPIC}: {configs:?}, {:?}", self.settings));
        stage.create_topic(TOPIC, &configs);
    }

    /// Those of one broker.
    fn faults(&mut self, stage: &Rc<Stage>) -> Vec<Option<Actor>> {
        let (rarity, rng) = (self.rng.pick(&[None, Some(30), Some(120)]), self.rng.fork());
        if let Some(rarity) = rarity.filter(|_| !self.lives_long && stage.keeps("crashes-at-rare-calls")) {
            stage.handle.with_world(|world| world.crash_at_rare_calls(rarity, rng));
        }
        let mut actors = Vec::new();
        if self.rng.one_in(2) {
            actors.push(stage.cast("restarts", restart(stage.handle.clone(), self.rng.fork())));
        }
        actors
    }
}

/// The world's own accidents come only while something is unsynced. These come at any time, as an operator's do.
async fn restart(handle: Handle, mut rng: Rng) {
    let pause_ms_max = rng.pick(&[200, 800]);
    loop {
        handle.sleep(rng.below(pause_ms_max)).await;
        if handle.is_at_peace() {
            return;
        }
        handle.with_world(|world| world.accident(Accident::CleanStop));
    }
}
