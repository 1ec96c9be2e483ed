//! A turn runs one job of a partition after the other. It goes to the end of the queue after each, so that a large partition does not
//! hold up the rest.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use fencepost_runtime::{Cx, Lane, Replica};

use super::Tiers;
use super::tasks::{INHERIT_KIND, Job, KINDS, SWEEP_KIND, Step, UPLOAD_KIND};
use crate::format::names::Folder;
use crate::store::Fault;

#[derive(Default)]
pub(super) struct Schedule {
    /// By [`Line`].
    queues: [Queue; 5],
    /// The partitions whose turn waits or runs, each with whether a task interval has passed during that
    /// turn. If so, the turn tries the skipped kinds of job again, because a turn that always has an upload
    /// to do never ends.
    pub(super) busy: BTreeMap<Folder, bool>,
    pub(super) has_early_look: bool,
    /// Whether the log directories are still marked as tiered only because turns were running at the last
    /// check.
    pub(super) wants_unmark: bool,
}

#[derive(Default)]
struct Queue {
    waiting: VecDeque<Turn>,
    running: usize,
    /// How many may run, if that is fewer than usual. After a failure the interrupted uploads go on one at a time and then more, because on a
    /// slow link many at once would all time out.
    limit: Option<usize>,
}

/// Each has its own queue. So nothing holds up the jobs that make room, and a throttled topic does not hold up the uploads of another.
#[derive(Clone, Copy)]
enum Line {
    Uploads,
    /// Uploads that the store has interrupted.
    Retries,
    Sweeps,
    /// The questions for the last expired upload, which every idle partition may ask in every turn.
    Inherits,
    Others,
}

impl Schedule {
    fn queue(&mut self, line: Line) -> &mut Queue {
        &mut self.queues[line as usize]
    }
}

struct Turn {
    folder: Folder,
    /// `None` for a partition that is deleted, or has moved away.
    replica: Option<Arc<Replica>>,
    /// The index of its kind, and the job.
    job: (usize, Box<dyn Job>),
    line: Line,
    /// The kinds that have failed or found nothing to do.
    skipped: [bool; KINDS.len()],
    failure: Option<String>,
}

impl Tiers {
    fn line(&self, folder: Folder, kind: usize) -> Line {
        match kind {
            UPLOAD_KIND if self.attempts.interrupted(folder).is_some() => Line::Retries,
            UPLOAD_KIND => Line::Uploads,
            SWEEP_KIND => Line::Sweeps,
            INHERIT_KIND => Line::Inherits,
            _ => Line::Others,
        }
    }

    pub(super) fn next_job(
        &self,
        cx: &Cx,
        replica: &Arc<Replica>,
        skipped: [bool; KINDS.len()],
    ) -> Option<(usize, Box<dyn Job>)> {
        self.look(cx, replica, |look, state| {
            let mut kinds = KINDS.iter().enumerate().filter(|(kind, _)| !skipped[*kind]);
            kinds.find_map(|(kind, due)| Some((kind, due(look, &mut state.log)?)))
        })?
    }

    pub(super) fn enqueue(&self, folder: Folder, replica: Option<Arc<Replica>>, job: (usize, Box<dyn Job>)) {
        let line = self.line(folder, job.0);
        let mut schedule = self.schedule.lock();
        if schedule.busy.insert(folder, true).is_none() {
            schedule.busy.insert(folder, false);
            schedule.queue(line).waiting.push_back(Turn {
                line,
                folder,
                replica,
                job,
                skipped: [false; KINDS.len()],
                failure: None,
            });
        }
    }

    /// Begins as many turns of each queue as `remote.log.manager.copier.thread.pool.size` allows.
    pub(super) fn pump(self: &Arc<Self>, cx: &Cx) {
        let (threads, mut schedule) =
            (self.host.settings().copier_threads.max(1) as usize, self.schedule.lock());
        let mut turns = Vec::new();
        for Queue { waiting, running, limit } in &mut schedule.queues {
            let count = threads.min(limit.unwrap_or(threads)).saturating_sub(*running).min(waiting.len());
            turns.extend(waiting.drain(..count));
            *running += count;
        }
        drop(schedule);
        turns.into_iter().for_each(|turn| self.step(cx, turn));
    }

    fn step(self: &Arc<Self>, cx: &Cx, mut turn: Turn) {
        let (stepping, ending) = (Arc::clone(self), Arc::clone(self));
        self.store.call(
            cx,
            move |cx| (turn.job.1.step(cx, &stepping), turn),
            move |cx, (stepped, turn)| ending.go_on(cx, turn, stepped),
        );
    }

    fn go_on(self: Arc<Self>, cx: &mut Cx, mut turn: Turn, stepped: Result<Step, Fault>) {
        match stepped {
            Ok(Step::Again(ms)) if turn.job.0 == SWEEP_KIND => self.give_way(cx, turn, ms),
            Ok(Step::Again(0)) => self.step(cx, turn),
            Ok(Step::Again(ms)) => drop(cx.after(Lane::Prompt, ms, move |cx| self.step(cx, turn))),
            Ok(Step::AsChore) => drop(cx.after(Lane::Chores, 0, move |cx| {
                let stepped = turn.job.1.step(cx, &self);
                self.go_on(cx, turn, stepped);
            })),
            Ok(Step::Ask(brokers, question)) => {
                Arc::clone(&self).ask(cx, &brokers, &question, move |cx, answers| {
                    let stepped = answers.map(|answers| {
                        let Some(answers) = answers else { return Step::Nothing };
                        turn.job.1.hear(answers);
                        Step::Again(0)
                    });
                    self.go_on(cx, turn, stepped);
                })
            }
            Ok(Step::Done) => self.end_job(cx, turn, Ok(true)),
            Ok(Step::Nothing) => self.end_job(cx, turn, Ok(false)),
            Err(fault) => self.end_job(cx, turn, Err(fault)),
        }
    }

    /// Sends a sweep to the end of its queue after each step, so that a large one delays no other.
    fn give_way(self: Arc<Self>, cx: &Cx, turn: Turn, pause_ms: i64) {
        self.schedule.lock().queue(Line::Sweeps).running -= 1;
        let tiers = Arc::clone(&self);
        let requeue = move || tiers.schedule.lock().queue(Line::Sweeps).waiting.push_back(turn);
        if pause_ms == 0 {
            requeue();
        } else {
            let tiers = Arc::clone(&self);
            cx.after(Lane::Prompt, pause_ms, move |cx| {
                requeue();
                tiers.pump(cx);
            });
        }
        self.pump(cx);
    }

    /// `result` says whether the job has changed anything.
    fn end_job(self: &Arc<Self>, cx: &Cx, mut turn: Turn, result: Result<bool, Fault>) {
        if self.schedule.lock().busy.get_mut(&turn.folder).is_some_and(std::mem::take) {
            (turn.skipped, turn.failure) = Default::default();
        }
        turn.skipped[turn.job.0] = result != Ok(true);
        turn.failure = turn.failure.or(result.as_ref().err().map(Fault::to_string));
        let next = turn.replica.as_ref().and_then(|replica| self.next_job(cx, replica, turn.skipped));
        match &turn.replica {
            Some(replica) if replica.is_offline() => {}
            Some(replica) => {
                let hindrance = || {
                    self.look(cx, replica, |look, state| look.hindrance(&state.log).filter(|_| look.leads))?
                };
                self.notes.note_turn(cx, &replica.name, turn.failure.clone().or_else(hindrance));
            }
            None => self.notes.note_order(cx, turn.folder, turn.failure.clone()),
        }
        let next = next.map(|job| (self.line(turn.folder, job.0), job));
        let mut schedule = self.schedule.lock();
        schedule.queue(turn.line).running -= 1;
        let queue = schedule.queue(Line::Retries);
        match result {
            Err(Fault::Outage(_)) if turn.job.0 == UPLOAD_KIND => queue.limit = Some(1),
            Ok(true) if turn.job.0 == UPLOAD_KIND => queue.limit = queue.limit.map(|limit| limit + 1),
            Ok(_) | Err(_) => {}
        }
        match next {
            Some((line, job)) => schedule.queue(line).waiting.push_back(Turn { line, job, ..turn }),
            None => drop(schedule.busy.remove(&turn.folder)),
        }
        let wants_unmark = std::mem::take(&mut schedule.wants_unmark);
        drop(schedule);
        if wants_unmark {
            self.look_soon(cx);
        }
        self.pump(cx);
    }
}
