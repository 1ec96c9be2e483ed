//! The parts of a run, and the loop that keeps them going while a script waits.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::supervisor::Supervisor;
use super::topics::{OUTPUT_MIB_MAX, Topics};
use super::traffic::{Gate, LONG_SESSION, Peer, Shared};
use crate::error::Error;
use crate::input::Placed;
use crate::judge::evidence::{Evidence, Offsets};
use crate::plan::Plan;

const TICK: Duration = Duration::from_millis(15);
/// How often the topics are read if no request suggests a change.
const LOOK_INTERVAL: Duration = Duration::from_millis(200);
pub(super) const SECOND: Duration = Duration::from_secs(1);
/// Longer than the clients' default intervals of auto-commit and heartbeats.
pub(super) const LULL: Duration = Duration::from_secs(6);
/// The longest session in the group protocols where the broker chooses it.
const BROKER_SESSION_MAX: Duration = Duration::from_secs(60);
/// After this many failed exits in a row, an instance is taken to be unable to run.
pub(super) const FAILURES_MAX: u32 = 3;
/// How many times its patience a wait lasts if the application writes on without consuming anything.
const ENDLESS_FACTOR: u32 = 3;

/// The circumstances of a run.
#[derive(Clone, Copy)]
pub(crate) struct Setting<'a> {
    pub(crate) plan: &'a Plan,
    /// The first run without faults, unless this is it.
    pub(crate) reference: Option<&'a Evidence>,
    pub(crate) stall: Duration,
    pub(crate) is_cancelled: &'a (dyn Fn() -> bool + Sync),
}

/// Why a script ends early.
pub(super) enum Stop {
    Stall(String),
    Error(Error),
}

impl<E: Into<Error>> From<E> for Stop {
    fn from(error: E) -> Self {
        Self::Error(error.into())
    }
}

pub(super) type Step<T = ()> = Result<T, Stop>;

pub(super) struct Stage<'a> {
    pub(super) setting: Setting<'a>,
    pub(super) supervisor: Supervisor<'a>,
    pub(super) topics: Topics<'a>,
    pub(super) shared: Arc<Shared>,
    pub(super) evidence: Evidence,
    /// A process whose sessions end although it lives.
    pub(super) paused: Option<usize>,
    pub(super) offsets: Offsets,
    /// Whether no open transaction holds output back.
    pub(super) is_stable: bool,
    /// Whether the output is stable, and the offsets of all input are committed in every stage.
    pub(super) is_caught_up: bool,
    begun: Instant,
    /// When the topics were last read, and the number of writes before that.
    looked: (Instant, u64),
    /// When the input, the output or the offsets last changed, or the script acted.
    changed_at: Instant,
    /// When the input was last fed or consumed further than before, or the script acted.
    consumed_at: Instant,
    /// The highest sum of the committed input offsets so far.
    consumed: i64,
}

impl<'a> Stage<'a> {
    pub(super) fn new(setting: Setting<'a>, name: &str) -> Result<Self, Error> {
        let (plan, now) = (setting.plan, Instant::now());
        let mut topics = Topics::start(plan)?;
        let shared = Arc::new(Shared::new(topics.ids(&plan.input.topics)?, topics.ids(&plan.outputs)?));
        let supervisor = Supervisor::new(plan, Arc::clone(&shared), topics.broker.address(), name)?;
        Ok(Self {
            setting,
            supervisor,
            topics,
            shared,
            evidence: Evidence::default(),
            paused: None,
            offsets: Offsets::new(),
            is_stable: true,
            is_caught_up: false,
            begun: now,
            looked: (now, 0),
            changed_at: now,
            consumed_at: now,
            consumed: 0,
        })
    }

    pub(super) fn into_evidence(self, stall: Option<String>) -> Result<Evidence, Error> {
        let habits = self.shared.lock().habits.clone();
        Ok(Evidence {
            habits,
            stall,
            lag: self.lag(),
            exits: self.supervisor.exits,
            duration: self.begun.elapsed(),
            log: self.supervisor.last_lines()?,
            output: self.topics.output,
            ..self.evidence
        })
    }

    pub(super) fn feed(&mut self, records: &[Placed]) -> Step {
        self.feed_to(&self.setting.plan.input.topics, records)
    }

    pub(super) fn feed_to(&mut self, topics: &[String], records: &[Placed]) -> Step {
        self.topics.feed(topics, records)?;
        self.is_caught_up = false;
        self.touch();
        Ok(())
    }

    /// Starts the silence anew, because the application has something to react to.
    pub(super) fn touch(&mut self) {
        self.changed_at = Instant::now();
        self.consumed_at = self.changed_at;
    }

    /// Waits for a condition for as long as the application makes progress.
    pub(super) fn until(&mut self, mut is_met: impl FnMut(&Self) -> bool) -> Step {
        let mut has_skipped_timeouts = false;
        loop {
            self.tick()?;
            if is_met(self) {
                return Ok(());
            }
            let cannot_run = !self.evidence.is_hit && self.supervisor.instances[0].failures >= FAILURES_MAX;
            if cannot_run || self.silence() > self.patience() {
                return Err(Stop::Stall(self.standstill()));
            }
            if self.consumed_at.elapsed() > self.patience() * ENDLESS_FACTOR {
                return Err(Stop::Stall(
                    "the application kept writing without committing any more input".into(),
                ));
            }
            // It may rightly be waiting for the end of a session or a transaction that we could not tell was abandoned.
            if self.evidence.is_hit && !has_skipped_timeouts && self.silence() > self.patience() / 2 {
                let habits = self.shared.lock().habits.clone();
                let session =
                    if self.shared.lock().has_long_sessions { LONG_SESSION } else { habits.session_timeout };
                self.topics
                    .broker
                    .advance(session.max(habits.transaction_timeout).max(BROKER_SESSION_MAX) + SECOND)?;
                has_skipped_timeouts = true;
            }
        }
    }

    /// Waits for a condition that a correct application need not meet. Returns whether it was met.
    pub(super) fn within(&mut self, limit: Duration, is_met: impl Fn(&Self) -> bool) -> Step<bool> {
        let begun = Instant::now();
        loop {
            self.tick()?;
            let is_met = is_met(self);
            if is_met || begun.elapsed() >= limit {
                self.touch();
                return Ok(is_met);
            }
        }
    }

    /// For how long nothing is known to have changed.
    pub(super) fn silence(&self) -> Duration {
        self.looked.0.saturating_duration_since(self.changed_at)
    }

    /// A silence after which the application has probably done what it will do.
    pub(super) fn lull(&self) -> Duration {
        LULL + self.slowness()
    }

    /// The silence that is a stall. A member may learn of a rebalance only by a heartbeat, a third of its session later.
    pub(super) fn patience(&self) -> Duration {
        let session =
            if self.evidence.is_hit { self.shared.lock().habits.session_timeout } else { Duration::ZERO };
        self.setting.stall.max(session / 2).max(LULL + SECOND) + self.slowness() * 3
    }

    /// Whether the application has asked for what follows the input.
    pub(super) fn has_fetched_all(&self) -> bool {
        let traffic = self.shared.lock();
        self.topics.fed.iter().all(|(partition, end)| traffic.positions.get(partition) >= Some(end))
    }

    pub(super) fn lag(&self) -> Offsets {
        let lags =
            self.topics.fed.iter().map(|(at, end)| (at.clone(), end - self.offsets.get(at).unwrap_or(&0)));
        lags.filter(|(_, lag)| *lag > 0).collect()
    }

    /// Reads what is known about the latest process of an instance.
    pub(super) fn peer<T>(&self, instance: usize, read: impl FnOnce(&Peer) -> T) -> T {
        read(&self.shared.lock().peers[self.supervisor.instances[instance].peer])
    }

    /// An input partition that the application has never asked for.
    pub(super) fn unread_partition(&self) -> Option<String> {
        let (input, traffic) = (&self.setting.plan.input, self.shared.lock());
        let mut partitions = (0..input.partition_count).flat_map(|index| input.partitions(index));
        partitions
            .find(|it| !traffic.positions.contains_key(it))
            .map(|it| format!("{}/{}", it.topic, it.partition))
    }

    /// Grows with a slow application, and on a busy machine.
    fn slowness(&self) -> Duration {
        let reference = self.setting.reference.unwrap_or(&self.evidence);
        reference.startup.max(self.evidence.startup) + reference.latency * 2
    }

    fn standstill(&self) -> String {
        let seconds = self.silence().as_secs();
        if let Some(failing) =
            self.supervisor.instances.iter().find(|it| it.is_restarted && it.failures >= FAILURES_MAX)
        {
            format!(
                "the application exited {} times in a row, last with code {}",
                failing.failures, failing.exit_code
            )
        } else if self.shared.lock().habits.apis.is_empty() {
            format!("the application did not connect in {seconds} s")
        } else if let Some(partition) = self.unread_partition() {
            format!("the application did not read {partition} in {seconds} s")
        } else {
            format!("the application committed nothing for {seconds} s")
        }
    }

    fn tick(&mut self) -> Result<(), Error> {
        if (self.setting.is_cancelled)() {
            return Err(Error::Interrupted);
        }
        if self.shared.lock().produced_bytes > OUTPUT_MIB_MAX << 20 {
            return Err(Error::TooMuchOutput(OUTPUT_MIB_MAX));
        }
        std::thread::sleep(TICK);
        self.supervisor.reap()?;
        self.end_sessions()?;
        self.abort_orphans()?;
        self.supervisor.restart()?;
        let writes = self.shared.lock().writes;
        if writes != self.looked.1 || self.looked.0.elapsed() >= LOOK_INTERVAL {
            self.looked = (Instant::now(), writes);
            self.look()?;
        }
        Ok(())
    }

    /// Reads the offsets first, so that the output has all that was committed with them.
    fn look(&mut self) -> Result<(), Error> {
        let groups = self.shared.lock().groups.clone();
        let offsets = self.topics.offsets(groups)?;
        let has_committed = offsets != self.offsets;
        let consumed: i64 =
            self.topics.fed.iter().filter_map(|(at, end)| Some(offsets.get(at)?.min(end))).sum();
        self.offsets = offsets;
        let has_stages = self.shared.lock().habits.reads_other_topics;
        let is_consumed =
            self.lag().is_empty() && !(has_stages && self.topics.has_work_between_stages(&self.offsets)?);
        let count = self.topics.output.len();
        self.is_stable = self.topics.read_output()?;
        self.is_caught_up = is_consumed && self.is_stable;
        if self.topics.output.len() > count {
            self.evidence.latency = self.evidence.latency.max(self.silence());
            self.changed_at = Instant::now();
        }
        if has_committed {
            self.changed_at = Instant::now();
        }
        if self.consumed < consumed {
            self.consumed = consumed;
            self.touch();
            self.supervisor.instances.iter_mut().filter(|it| it.is_running()).for_each(|it| it.failures = 0);
        }
        Ok(())
    }

    fn end_sessions(&mut self) -> Result<(), Error> {
        let mut members = Vec::new();
        for (index, peer) in self.shared.lock().peers.iter_mut().enumerate() {
            if peer.gate == Gate::Dead || self.paused == Some(index) {
                members.extend(std::mem::take(&mut peer.members));
            }
        }
        members.into_iter().try_for_each(|member| self.topics.evict(member))
    }

    /// Aborts the transactions of dead processes, once a successor has begun to read without taking over their ids.
    fn abort_orphans(&mut self) -> Result<(), Error> {
        let traffic = self.shared.lock();
        let is_waiting =
            |it: &Peer| it.gate == Gate::Open && it.reading_since.is_some_and(|at| at.elapsed() > SECOND);
        if !traffic.peers.iter().any(is_waiting) {
            return Ok(());
        }
        let orphans = traffic.owners.iter().filter(|(_, owner)| traffic.peers[**owner].gate == Gate::Dead);
        let orphans: Vec<_> = orphans.map(|(id, owner)| (id.clone(), *owner)).collect();
        drop(traffic);
        for (id, owner) in orphans {
            let open = self.topics.open_transaction(&id)?;
            let mut traffic = self.shared.lock();
            if traffic.owners.get(&id) == Some(&owner) {
                traffic.owners.remove(&id);
                traffic.orphans.extend(open.is_some().then_some(id));
                drop(traffic);
                open.iter().try_for_each(|producer| self.topics.abort(producer))?;
            }
        }
        Ok(())
    }
}
