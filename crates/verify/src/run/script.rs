//! The course of a run: a wave of input, a second one that meets the fault, and a third.

use std::time::{Duration, Instant};

use fencepost_client::protocol::ApiKey;
use fencepost_client::requests::Identity;
use rustix::process::Signal;

pub(crate) use super::stage::Setting;
use super::stage::{FAILURES_MAX, LULL, SECOND, Stage, Step, Stop};
use super::supervisor::new_name;
use super::traffic::{Action, Gate, Moment, Trap};
use crate::error::Error;
use crate::fault::{Fault, STARTING};
use crate::input::{Placed, WAVES, by_partition};
use crate::judge::compare::Compare;
use crate::judge::evidence::Evidence;
use crate::judge::report::NO_FAULT;

/// The indexes of the instances.
const FIRST: usize = 0;
const OTHER: usize = 1;
/// A silence that only confirms what the offsets say.
const MOMENT: Duration = Duration::from_millis(150);
/// During a rebalance, the input comes in this many parts, a [`MOMENT`] apart. They outlast the usual heartbeat interval.
const TRICKLE_PARTS: usize = 30;

/// Runs the application once. Without a fault but with a reference, the input comes in other batches and another order.
pub(crate) fn run(setting: Setting<'_>, fault: Option<Fault>) -> Result<Evidence, Error> {
    let name = fault.map_or(NO_FAULT.into(), |fault| fault.to_string());
    let mut script = Script { stage: Stage::new(setting, &name)?, waves: 0 };
    match script.play(fault) {
        Ok(()) => script.stage.into_evidence(None),
        Err(Stop::Stall(reason)) => script.stage.into_evidence(Some(reason)),
        Err(Stop::Error(error)) => Err(error),
    }
}

struct Script<'a> {
    stage: Stage<'a>,
    /// How many have been fed.
    waves: usize,
}

impl<'a> Script<'a> {
    fn play(&mut self, fault: Option<Fault>) -> Step {
        let begun = Instant::now();
        // If the jump of the clock ended the session too, the rejoin would rewind for an application that does not.
        self.stage.shared.lock().has_long_sessions = fault == Some(Fault::Timeout);
        self.stage.supervisor.add(new_name())?;
        self.stage.until(is_ready_for_input)?;
        self.stage.evidence.startup = begun.elapsed();
        self.stage.evidence.is_hit = fault == Some(Fault::AbortedInput);
        self.stage.topics.write_gap(self.stage.evidence.is_hit)?;
        if !matches!(fault, Some(Fault::KillFirst | Fault::AbortFirst)) {
            self.feed()?;
            self.digest()?;
        }
        match (fault, self.stage.setting.reference) {
            (Some(fault), _) => self.inflict(fault)?,
            (None, Some(_)) => self.feed_differently()?,
            (None, None) => self.feed()?,
        }
        self.stage.touch();
        while self.waves < WAVES {
            self.digest()?;
            self.feed()?;
        }
        match self.stage.setting.reference {
            Some(reference) if fault == Some(Fault::AbortedInput) => {
                self.finish(reference)?;
                self.end_with_aborted_input()
            }
            Some(reference) => self.finish(reference),
            None => self.finish_reference(),
        }
    }

    /// Later records may have overwritten what the first aborted ones did.
    fn end_with_aborted_input(&mut self) -> Step {
        if self.stage.setting.plan.compare == Compare::Last
            && self.stage.shared.lock().habits.reads_uncommitted
        {
            self.stage.topics.write_gap(true)?;
            self.stage.within(self.stage.lull(), |_| false)?;
        }
        Ok(())
    }

    fn next_wave(&mut self) -> &'a [Placed] {
        self.waves += 1;
        self.stage.setting.plan.input.wave(self.waves - 1)
    }

    fn feed(&mut self) -> Step {
        let wave = self.next_wave();
        self.stage.feed(wave)
    }

    /// Faults change the batches and the order of partitions and topics. Output that depends on those must differ without faults too.
    fn feed_differently(&mut self) -> Step {
        let limit = SECOND + self.stage.setting.reference.map_or(Duration::ZERO, |it| it.latency * 2);
        let mut topics = self.stage.setting.plan.input.topics.clone();
        for records in by_partition(self.next_wave()).values().rev() {
            for part in <[_; 2]>::from(records.split_at(1)) {
                for topic in topics.chunks(1) {
                    self.stage.feed_to(topic, part)?;
                    self.stage.within(limit, |it| it.is_caught_up)?;
                }
                topics.reverse();
            }
        }
        Ok(())
    }

    /// Whether the application seems done with the input so far. An error here only moves the next wave.
    fn has_digested(&self) -> impl Fn(&Stage<'_>) -> bool + use<> {
        let milestone =
            self.stage.setting.reference.and_then(|it| it.milestones.get(self.waves - 1).copied());
        move |it| {
            let has_output = milestone.is_some_and(|count| it.topics.output.len() >= count);
            if it.is_caught_up {
                has_output || it.silence() >= MOMENT
            } else {
                it.has_fetched_all()
                    && it.silence() >= if has_output && it.is_stable { MOMENT * 3 } else { it.lull() }
            }
        }
    }

    fn digest(&mut self) -> Step {
        self.stage.until(self.has_digested())?;
        self.stage.evidence.milestones.push(self.stage.topics.output.len());
        Ok(())
    }

    fn finish_reference(&mut self) -> Step {
        self.stage.until(|it| {
            let is_atomic = it.shared.lock().habits.is_atomic();
            match (it.is_caught_up, is_atomic) {
                (true, true) => it.silence() >= SECOND,
                (true, false) => it.silence() >= it.lull(),
                (false, _) => {
                    it.has_fetched_all() && it.is_stable && it.silence() >= it.lull().max(it.patience() / 3)
                }
            }
        })
    }

    /// Right output ends a run quickly. Output is missing only when the offsets say that it will not come, or after a stall.
    fn finish(&mut self, reference: &Evidence) -> Step {
        let compare = &self.stage.setting.plan.compare;
        let (mut compared, mut is_complete) = (None, false);
        self.stage.until(|it| {
            let output = &it.topics.output;
            if it.silence() < MOMENT || !it.is_stable {
                return false;
            }
            if compared.replace(output.len()) != Some(output.len()) {
                is_complete =
                    compare.mismatches(&reference.output, output).iter().all(|it| it.missing() == 0);
            }
            let is_atomic = it.shared.lock().habits.is_atomic();
            let is_as_far = !reference.lag.is_empty() && it.lag() == reference.lag && it.has_fetched_all();
            match (is_complete, it.is_caught_up) {
                (true, true) => true,
                (true, false) => it.has_fetched_all() && it.silence() >= SECOND,
                (false, true) => {
                    it.silence() >= if is_atomic { SECOND + reference.latency * 2 } else { it.lull() }
                }
                (false, false) => is_as_far && it.silence() >= it.patience() * 3 / 4,
            }
        })
    }

    fn inflict(&mut self, fault: Fault) -> Step {
        use Action::{Disconnect, Freeze, Hold, Refuse};
        use Moment::{After, Before, FirstWrite};
        match fault {
            Fault::AbortedInput => self.feed(),
            Fault::KillBefore(api) if STARTING.contains(&api) => self.kill_twice(Before(api)),
            Fault::KillAfter(api) if STARTING.contains(&api) => self.kill_twice(After(api)),
            Fault::KillBefore(api) => self.at(Trap(Before(api), Freeze), Self::kill),
            Fault::KillAfter(api) => self.at(Trap(After(api), Freeze), Self::kill),
            Fault::KillFirst => self.at(Trap(FirstWrite, Freeze), Self::kill),
            Fault::AbortFirst => self.at(Trap(Before(ApiKey::Produce), Refuse), |_| Ok(())),
            Fault::KillAfterDelay => self.at(Trap(FirstWrite, Hold), |script| {
                script.stage.within(LULL, |it| it.lag().is_empty())?;
                script.kill()
            }),
            Fault::Terminate => self.at(Trap(FirstWrite, Hold), |script| {
                script.terminate(FIRST)?;
                script.stage.supervisor.instances[FIRST].is_restarted = true;
                Ok(())
            }),
            Fault::AbortableError(api) => self.at(Trap(Before(api), Refuse), |_| Ok(())),
            Fault::LostResponse(api) => self.at(Trap(After(api), Disconnect), |_| Ok(())),
            Fault::LateResponse => self.at(Trap(After(ApiKey::EndTxn), Hold), |script| {
                script.stage.within(LULL, |_| false).map(drop)
            }),
            Fault::Timeout => self.at(Trap(Before(ApiKey::EndTxn), Hold), Self::time_out),
            Fault::Zombie => self.at(Trap(FirstWrite, Freeze), |script| {
                script.replace(script.stage.supervisor.instances[FIRST].name)
            }),
            Fault::ZombieInGroup => self.at(Trap(FirstWrite, Freeze), |script| script.replace(new_name())),
            Fault::Rebalance => self.rebalance(),
            Fault::BrokerRestart => {
                self.stage.evidence.is_hit = true;
                self.restart_broker(false)?;
                self.stage.within(SECOND, |_| false)?;
                self.feed()
            }
            Fault::BrokerCrash => {
                self.at(Trap(After(ApiKey::Produce), Hold), |script| script.restart_broker(true))
            }
        }
    }

    /// Feeds input until the trap springs, then acts, and lets a held request go.
    fn at(&mut self, trap: Trap, act: impl FnOnce(&mut Self) -> Step) -> Step {
        self.set(trap);
        while self.waves < WAVES && self.stage.shared.lock().caught.is_none() {
            self.feed()?;
            self.await_trap()?;
        }
        if self.disarm() {
            act(self)?;
            self.stage.shared.change(|traffic| traffic.held = None);
        }
        Ok(())
    }

    fn set(&self, trap: Trap) {
        let mut traffic = self.stage.shared.lock();
        traffic.trap = Some(trap);
        traffic.caught = None;
        traffic.has_delivered = false;
    }

    fn await_trap(&mut self) -> Step {
        self.stage.until(|it| {
            let is_caught = it.shared.lock().caught.is_some();
            is_caught || ((it.is_caught_up || it.has_fetched_all()) && it.silence() >= it.lull())
        })
    }

    /// Returns whether the trap has sprung.
    fn disarm(&mut self) -> bool {
        self.stage.evidence.is_hit = self.stage.shared.lock().trap.take().is_none();
        self.stage.evidence.is_hit
    }

    /// An empty transaction, or one that is exempt, does not time out.
    fn time_out(&mut self) -> Step {
        let open_before = self.open_transactions()?;
        let timeout = self.stage.shared.lock().habits.transaction_timeout;
        self.stage.topics.broker.advance(timeout + SECOND)?;
        let open = self.open_transactions()?;
        self.stage.evidence.is_hit = open_before.iter().any(|producer| !open.contains(producer));
        Ok(())
    }

    fn open_transactions(&mut self) -> Result<Vec<Identity>, Error> {
        let ids: Vec<_> = self.stage.shared.lock().owners.keys().cloned().collect();
        ids.iter().filter_map(|id| self.stage.topics.open_transaction(id).transpose()).collect()
    }

    fn kill(&mut self) -> Step {
        self.stage.supervisor.instances[FIRST].kill();
        self.forget_positions();
        Ok(())
    }

    /// What a process had fetched says nothing about its successor.
    fn forget_positions(&mut self) {
        self.stage.shared.lock().positions.values_mut().for_each(|offset| *offset = 0);
        self.stage.touch();
    }

    /// The requests of a start matter when there is something to recover.
    fn kill_twice(&mut self, moment: Moment) -> Step {
        self.at(Trap(Moment::After(ApiKey::Produce), Action::Freeze), |script| {
            script.kill()?;
            script.set(Trap(moment, Action::Freeze));
            script.await_trap()?;
            if script.disarm() { script.kill() } else { Ok(()) }
        })
    }

    /// SIGTERM, and SIGKILL after a grace time.
    fn terminate(&mut self, index: usize) -> Step {
        let instance = &mut self.stage.supervisor.instances[index];
        instance.is_restarted = false;
        instance.signal(Signal::TERM);
        self.stage.shared.change(|traffic| traffic.held = None);
        self.stage.within(LULL, |it| !it.supervisor.instances[index].is_running())?;
        self.stage.supervisor.instances[index].kill();
        Ok(())
    }

    /// Pauses the first instance until a successor has done its work, and gives it time to do harm.
    fn replace(&mut self, name: u64) -> Step {
        let zombie = &mut self.stage.supervisor.instances[FIRST];
        let peer = zombie.peer;
        zombie.signal(Signal::STOP);
        zombie.is_restarted = false;
        self.stage.paused = Some(peer);
        self.forget_positions();
        self.stage.supervisor.add(name)?;
        // A lock or a port that the zombie holds may rightly keep the successor from running.
        self.stage.within(self.stage.patience(), |it| {
            it.peer(OTHER, |it| it.has_fetched_input) || cannot_run(it)
        })?;
        self.stage.evidence.is_hit = self.stage.peer(OTHER, |it| it.has_fetched_input);
        if self.stage.evidence.is_hit {
            self.stage.within(self.stage.patience(), self.has_digested())?;
            let ends = self.stage.peer(FIRST, |it| it.ends);
            self.stage.paused = None;
            self.stage.shared.change(|traffic| {
                let gate = &mut traffic.peers[peer].gate;
                if *gate == Gate::Frozen {
                    *gate = Gate::Open;
                }
            });
            self.stage.supervisor.instances[FIRST].signal(Signal::CONT);
            let has_exited = |it: &Stage<'_>| !it.supervisor.instances[FIRST].is_running();
            self.stage
                .within(self.stage.lull(), |it| has_exited(it) || it.peer(FIRST, |it| it.ends > ends))?;
            // After an abort, it may try the same records again.
            self.stage.within(LULL / 2, has_exited)?;
        } else {
            self.stage.supervisor.instances[OTHER].kill();
        }
        self.stage.supervisor.instances[FIRST].kill();
        Ok(())
    }

    /// Two instances need not make progress together: they may share a transactional id, and fence each other.
    fn rebalance(&mut self) -> Step {
        let wave = self.next_wave();
        let (during, after) = wave.split_at(wave.len() * 3 / 4);
        let has_partitions = |it: &Stage<'_>| it.peer(OTHER, |it| it.has_fetched_input) || cannot_run(it);
        self.stage.supervisor.add(new_name())?;
        self.stage.within(self.stage.patience(), |it| {
            it.peer(OTHER, |it| it.has_asked_to_join) || cannot_run(it)
        })?;
        for part in during.chunks(during.len().div_ceil(TRICKLE_PARTS).max(1)) {
            self.stage.feed(part)?;
            self.stage.within(MOMENT, has_partitions)?;
        }
        if self.stage.peer(OTHER, |it| it.has_asked_to_join) {
            self.stage
                .within(self.stage.patience(), |it| it.peer(OTHER, |it| it.has_joined) || cannot_run(it))?;
        }
        self.stage.evidence.is_hit = self.stage.peer(OTHER, |it| it.has_joined);
        self.stage.within(self.stage.lull(), has_partitions)?;
        self.stage.feed(after)?;
        self.stage.within(self.stage.lull(), self.has_digested())?;
        self.terminate(OTHER)
    }

    fn restart_broker(&mut self, is_crash: bool) -> Step {
        let stage = &mut self.stage;
        stage.shared.change(|traffic| traffic.is_broker_down = true);
        if is_crash { stage.topics.broker.crash() } else { stage.topics.broker.stop() }?;
        stage.supervisor.instances[FIRST].disconnect();
        stage.topics.restart()?;
        stage.shared.change(|traffic| traffic.is_broker_down = false);
        Ok(())
    }
}

/// A consumer may start at the end of the log, so the input waits for its Fetch. A batch job may instead exit, or watch the
/// end offsets.
fn is_ready_for_input(stage: &Stage<'_>) -> bool {
    let has_finished = stage.supervisor.exits > 0 && stage.supervisor.instances[FIRST].exit_code == 0;
    let is_watching = stage.peer(FIRST, |it| it.reading_since.is_some_and(|at| at.elapsed() > LULL));
    stage.unread_partition().is_none() || has_finished || is_watching
}

fn cannot_run(stage: &Stage<'_>) -> bool {
    stage.supervisor.instances[OTHER].failures >= FAILURES_MAX
}
