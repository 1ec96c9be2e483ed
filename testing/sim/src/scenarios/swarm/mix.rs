//! Draws the settings, topics and actors of one run.

use std::rc::Rc;

use fencepost_client::requests::Isolation;
use fencepost_kit::Rng;
use fencepost_types::TopicPartition;

use crate::actors::{Actor, Handle};
use crate::cast::operator::{Duty, Operator};
use crate::cast::pipeline::{self, Application, COPIERS, COUNTERS, FEEDER, INPUT, Pipeline, Protocol};
use crate::cast::producer::{Dialect, ENDLESS_MS};
use crate::cast::reader::{self, Bench, Follower, roamer};
use crate::cast::stage::{PARTITIONS, Stage};
use crate::cast::teller::{self, TRANSFERS_MAX, teller};
use crate::cast::writer::Writer;
use crate::client::login::{self, Mechanism};
use crate::cluster::{COMPACTED, Promise, Setting};
use crate::cut::Cut;
use crate::scenarios::bank::ACCOUNTS;
use crate::scenarios::replication::EVENTS;

/// The roles that write records.
pub(super) const WRITERS: &[&str] =
    &["teller", "idempotent", "plain", "hasty", FEEDER, COPIERS.role, COUNTERS.role];

/// What is decided before the brokers start. What a cut leaves out is drawn all the same, so the rest stays as it is.
pub(super) struct Mix {
    rng: Rng,
    pub(super) settings: Vec<Setting>,
    has_tellers: bool,
    has_writers: bool,
    has_copiers: bool,
    has_counters: bool,
    logins: Vec<Option<Mechanism>>,
    has_tiny_segments: bool,
}

impl Mix {
    pub(super) fn draw(mut rng: Rng, cut: &Cut) -> Self {
        let mut settings = vec![
            ("unstable.api.versions.enable", "true"),
            ("transaction.two.phase.commit.enable", "true"),
            ("group.streams.num.standby.replicas", rng.pick(&["0", "1"])),
        ];
        let mut option = |name: &str, one_in: u64, choose: &dyn Fn(&mut Rng) -> Vec<Setting>| {
            let chosen = choose(&mut rng);
            let is_on = rng.one_in(one_in) && cut.keeps(name);
            settings.extend(chosen.into_iter().filter(|_| is_on));
            is_on
        };
        let has_logins = option("logins", 4, &|rng| {
            [&login::SETTINGS[..], &[("connections.max.reauth.ms", rng.pick(&["0", "1500"]))]].concat()
        });
        let has_tiny_segments = option("tiny-segments", 3, &|rng| {
            vec![
                ("log.roll.ms", "200"),
                ("log.cleaner.backoff.ms", rng.pick(&["50", "300"])),
                ("log.cleaner.min.cleanable.ratio", "0"),
                ("log.cleaner.delete.retention.ms", rng.pick(&["0", "100", "86400000"])),
            ]
        });
        option("last-epochs", 4, &|rng| {
            vec![("fencepost.test.initial.producer.epoch", rng.pick(&["32760", "32765", "32766"]))]
        });
        // SCRAM is rare because each login costs thousands of hashes.
        let mut logins = vec![None, Some(Mechanism::Plain), Some(Mechanism::Plain), Some(Mechanism::Plain)];
        logins.extend(rng.one_in(3).then_some(Some(Mechanism::Scram)));
        logins.retain(|_| has_logins);
        let [has_writers, has_copiers, has_counters] = [3, 4, 4].map(|one_in| rng.one_in(one_in));
        let has_tellers = rng.one_in(2) || !(has_copiers || has_counters);
        Self { rng, settings, has_tellers, has_writers, has_copiers, has_counters, logins, has_tiny_segments }
    }

    pub(super) fn has_groups(&self) -> bool {
        self.has_copiers || self.has_counters
    }

    /// Creates the topics, and returns the actors.
    pub(super) fn actors(&mut self, stage: &Rc<Stage>, bench: &Bench) -> Vec<Actor> {
        let is_compacted = self.rng.one_in(2);
        let topics = self.create_topics(stage, is_compacted);
        let duties = self.duties(is_compacted);
        let has_scratch = duties.iter().any(|duty| matches!(duty, Duty::RecreateTopic));
        self.prepare(stage, has_scratch);

        let mut actors = Vec::new();
        if self.has_tellers {
            actors.extend(self.tellers(stage, has_scratch));
        }
        if self.has_writers {
            actors.extend(self.writers(stage));
        }
        if self.has_groups() {
            actors.extend(self.feeders(stage));
        }
        if self.has_copiers {
            use Protocol::{Classic, Consumer};
            let protocols = self.rng.pick(&[[Classic; 3], [Consumer; 3], [Classic, Consumer, Classic]]);
            actors.extend(self.workers(stage, COPIERS, protocols));
        }
        if self.has_counters {
            actors.extend(self.workers(stage, COUNTERS, [Protocol::Streams; 3]));
        }
        for number in 0..self.rng.below(3) {
            let habits = reader::Habits {
                isolation: self.rng.pick(&[
                    Isolation::ReadCommitted,
                    Isolation::ReadCommitted,
                    Isolation::ReadUncommitted,
                ]),
                bytes_max: self.rng.pick(&[None, Some(500), Some(2_000)]),
                lists_one_in: self.rng.pick(&[0, 2]),
                ..reader::Habits::new(self.rng.pick(&topics), WRITERS)
            };
            actors.push(Follower::new(stage, &format!("reader-{number}"), habits).cast(bench));
        }
        actors.extend(duties.into_iter().map(|duty| Operator::cast(stage, duty)));
        actors.into_iter().flatten().collect()
    }

    /// Returns their names.
    fn create_topics(&mut self, stage: &Stage, compacts_accounts: bool) -> Vec<&'static str> {
        let changelog = COUNTERS.changelog.expect("a streams group has one");
        // The faults spare the last copy only of the partitions that are there from the start.
        let needs_watch =
            matches!(&stage.handle, Handle::Cluster(world) if world.promise == Promise::OnePowerCut);
        let has_changelog = self.has_counters && (self.rng.one_in(2) || needs_watch);
        let mut topics = vec![
            (ACCOUNTS, self.has_tellers, compacts_accounts),
            (EVENTS, self.has_writers, false),
            (INPUT, self.has_groups(), false),
            (COPIERS.output, self.has_copiers, false),
            (COUNTERS.output, self.has_counters, false),
            (changelog, has_changelog, true),
        ];
        topics.retain(|(_, exists, _)| *exists);
        for (name, _, is_compacted) in &topics {
            let tiny = ("internal.segment.bytes", self.rng.pick(&["300", "1000"]));
            // An output has one batch for all the input that has piled up.
            let is_tiny = self.has_tiny_segments && ![COPIERS.output, COUNTERS.output].contains(name);
            let configs = [is_compacted.then_some(COMPACTED), is_tiny.then_some(tiny)];
            stage.create_topic(name, &Vec::from_iter(configs.into_iter().flatten()));
        }
        topics.into_iter().map(|(name, ..)| name).collect()
    }

    fn duties(&mut self, is_compacted: bool) -> Vec<Duty> {
        let mut duties = vec![Duty::Fence, Duty::Configure(COUNTERS.group), Duty::Quota, Duty::Feature];
        if self.has_tellers {
            duties.extend([Duty::Abort(ACCOUNTS), Duty::RecreateTopic]);
            duties.extend((!is_compacted).then_some(Duty::DeleteRecords(ACCOUNTS)));
        }
        duties.retain(|_| self.rng.one_in(4));
        duties
    }

    /// What an operator does before the clients start.
    fn prepare(&mut self, stage: &Rc<Stage>, has_scratch: bool) {
        let level = Some(self.rng.pick(&[0, 1, 2, 2, 2, 2])).filter(|it| *it < 2);
        let has_scram = self.logins.contains(&Some(Mechanism::Scram));
        let mut operator = Operator::new(stage, "admin").patient();
        stage.handle.run(vec![Box::pin(async move {
            if let Some(level) = level {
                operator.set_level(level).await;
            }
            if has_scratch {
                operator.create_topic().await;
            }
            if has_scram {
                operator.add_user().await;
            }
        })]);
        stage.logins.replace(self.logins.clone());
    }

    fn tellers(&mut self, stage: &Rc<Stage>, has_scratch: bool) -> Vec<Option<Actor>> {
        let (count, has_twins) = (self.rng.range(1, 4), self.rng.one_in(3));
        let mut twins_init_once = None;
        let cast = |number| {
            let mut habits = teller_habits(&mut self.rng, "teller", number, ACCOUNTS);
            habits.scribbles_one_in = if has_scratch { 3 } else { 0 };
            if has_twins && number < 2 {
                habits.transactional_id = "twins".to_owned();
                // The other's InitProducerId may be the last, and set the timeout.
                habits.vanishes = false;
                // A copy of either's InitProducerId fences both.
                habits.inits_once = *twins_init_once.get_or_insert(habits.inits_once);
            }
            teller(stage, habits)
        };
        (0..count).map(cast).collect()
    }

    fn writers(&mut self, stage: &Rc<Stage>) -> Vec<Option<Actor>> {
        let mut actors = Vec::new();
        for index in PARTITIONS {
            let partition = || TopicPartition::new(EVENTS, index);
            let writer = |role: &str| Writer::new(stage, &format!("{role}-{index}"), None);
            if index == 0 || self.rng.one_in(2) {
                actors.push(writer("idempotent").idempotent(partition()));
            }
            if self.rng.one_in(3) {
                actors.push(writer("hasty").hasty(partition()));
            }
            if self.rng.one_in(3) {
                actors.push(roamer(stage, &format!("roamer-{index}"), partition()));
            }
        }
        if self.rng.one_in(2) {
            actors.push(stage.cast("plain", Writer::new(stage, "plain", None).plain(EVENTS, 5)));
        }
        actors
    }

    /// A plain producer, a transactional one, or both.
    fn feeders(&mut self, stage: &Rc<Stage>) -> Vec<Option<Actor>> {
        let (is_plain, is_transactional) =
            self.rng.pick(&[(true, false), (true, false), (false, true), (true, true)]);
        let mut actors = Vec::new();
        if is_plain {
            actors.push(stage.cast(FEEDER, Writer::new(stage, FEEDER, None).plain(INPUT, 3)));
        }
        if is_transactional {
            actors.push(teller(stage, teller_habits(&mut self.rng, FEEDER, 1, INPUT)));
        }
        actors
    }

    fn workers(
        &mut self,
        stage: &Rc<Stage>,
        application: Application,
        protocols: [Protocol; 3],
    ) -> Vec<Option<Actor>> {
        let pipeline = Pipeline::new(stage, application, protocols[0] != protocols[1]);
        let count = self.rng.pick(&[1, 2, 2, 3, 3]);
        let cast = |(number, protocol)| {
            let rng = &mut self.rng;
            let dialect = if rng.one_in(3) { Dialect::V1 } else { Dialect::V2 };
            let habits = pipeline::Habits {
                dawdles_one_in: rng.pick(&[0, 6, 16]),
                // A classic member that has joined again has a new generation, and nothing more to show.
                heartbeats_in_txn: if protocol == Protocol::Classic { 0 } else { rng.pick(&[0, 2, 8, 8]) },
                leaves_one_in: rng.pick(&[0, 20, 6]),
                leaves_zombies: !rng.one_in(3),
                ..pipeline::Habits::new(protocol, dialect)
            };
            pipeline.worker(number, habits)
        };
        protocols.into_iter().enumerate().take(count).map(cast).collect()
    }
}

pub(super) fn teller_habits(rng: &mut Rng, role: &str, number: u64, topic: &'static str) -> teller::Habits {
    let dialect = rng.pick(&[Dialect::V0, Dialect::V1, Dialect::V2, Dialect::V2, Dialect::TwoPhase]);
    let dawdle_ms = rng.pick(&[100, 300, 900]);
    let times_out = dialect == Dialect::TwoPhase || !rng.one_in(3);
    let timeout_ms = if times_out { dawdle_ms } else { ENDLESS_MS };
    teller::Habits {
        dawdle_ms: dawdle_ms as u64,
        group: rng.one_in(2).then(|| format!("{role}-group-{number}")),
        pause_ms_max: rng.pick(&[20, 60, 200]),
        keys: rng.pick(&[2, 10, u64::MAX]),
        inits_once: !rng.one_in(4),
        stops_at_peace: true,
        vanishes: rng.one_in(2) && times_out && dialect != Dialect::TwoPhase,
        ..teller::Habits::new(role, number, topic, dialect, TRANSFERS_MAX - 1, timeout_ms)
    }
}
