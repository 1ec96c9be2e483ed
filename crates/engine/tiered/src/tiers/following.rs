//! What tiering has to do with the other brokers of a cluster.

use std::sync::Arc;

use fencepost_runtime::{Cx, Gather, Replica};
use fencepost_storage::Log;
use fencepost_types::{BrokerId, ErrorCode, LeaderEpoch};

use super::Tiers;
use super::tasks::{INHERIT_KIND, Inherit, Job, Look, Restart, restart};
use super::watch::VOUCH;
use crate::format::names::Folder;
use crate::host::Concern;
use crate::standing::{Question, Standing};
use crate::store::Fault;

/// A broker that has let a question wait for this long is not asked for a while. The turns of all partitions would otherwise wait for
/// it, one after the other.
const SILENCE_MS: i64 = 2_000;
const UNASKED_MS: i64 = 10_000;

impl Tiers {
    /// The rows that answer another broker's question. There are none unless this broker has the replica online.
    ///
    /// Errors: the question is not understood.
    pub fn answer(&self, cx: &mut Cx, question: &str) -> Result<Vec<String>, ErrorCode> {
        if let Some(asker) = question.strip_prefix(VOUCH) {
            return Ok(self.vouch(cx, asker));
        }
        let question = Question::parse(question).ok_or(ErrorCode::InvalidRequest)?;
        Ok(question.answer(cx, &self.replicas).map(|standing| standing.rows()).unwrap_or_default())
    }

    /// Begins to give a follower its log from the store. Its fetcher goes on asking the leader, and calls this until that has ended.
    pub fn restart(
        self: &Arc<Self>,
        cx: &mut Cx,
        replica: Arc<Replica>,
        leader_epoch: LeaderEpoch,
        restart: Restart,
    ) {
        let tiers = Arc::clone(self);
        cx.push(move |cx| {
            // The leader has just responded to a Fetch, so it no longer counts as silent.
            let (folder, leader) = (Folder::of(&replica), tiers.host.peers(cx.now.mono, &replica).leader);
            tiers.silent_until.lock().retain(|(id, _), _| Some(*id) != leader);
            let job =
                tiers.look(cx, &replica, |look, state| restart::job(look, &state.log, leader_epoch, restart));
            if let Some(job) = job.flatten().filter(|_| !tiers.schedule.lock().busy.contains_key(&folder)) {
                tiers.enqueue(folder, Some(replica), (0, job));
                tiers.pump(cx);
            }
        });
    }

    /// Asks the leader for its last expired upload at once, for a follower that is about to join the ISR. The follower waits for `then`
    /// before it fetches again, because that Fetch can end a reassignment and remove the leader. `then` runs after a failure too,
    /// and the follower asks again in its next turn.
    pub fn inherit(
        self: &Arc<Self>,
        cx: &mut Cx,
        replica: Arc<Replica>,
        then: impl FnOnce(&mut Cx) + Send + 'static,
    ) {
        let tiers = Arc::clone(self);
        cx.push(move |cx| {
            let job = tiers.look(cx, &replica, |look, state| Inherit::due(look, &state.log));
            let Some(mut job) = job.flatten() else { return then(cx) };
            // This may be the last chance to ask, and no turn waits for the answer.
            tiers.silent_until.lock().remove(&(job.leader, Concern::LastExpired));
            Arc::clone(&tiers).ask(cx, &[job.leader], &job.question(), move |cx, answers| {
                job.hear(answers.ok().flatten().unwrap_or_default());
                cx.disk_work_after(0, move |cx| {
                    let _repeated = job.step(cx, &tiers);
                    then(cx);
                });
            });
        });
    }

    /// Queues that question for a follower whose log start has risen, because it may be elected before its next turn. It goes on
    /// fetching meanwhile.
    pub fn inherit_soon(self: &Arc<Self>, cx: &mut Cx, replica: Arc<Replica>) {
        let tiers = Arc::clone(self);
        cx.push(move |cx| {
            let job = tiers.look(cx, &replica, |look, state| Inherit::due(look, &state.log));
            if let Some(job) = job.flatten() {
                tiers.enqueue(Folder::of(&replica), Some(replica), (INHERIT_KIND, Box::new(job)));
                tiers.pump(cx);
            }
        });
    }

    /// Makes a replica tiered that has begun above offset 0. It may never upload, but only a tiered log is
    /// swept, so the expired uploads of earlier leaders would otherwise stay.
    pub(super) fn make_tiered(&self, cx: &mut Cx, replica: &Arc<Replica>) {
        let lacks_list = |log: &Log| log.remote().is_none() && log.log_start_offset().0 > 0;
        let is_due = |log: &Log| lacks_list(log) && self.is_tiered(replica.topic_id);
        if self.host.id_in_cluster().is_some()
            && replica.with(|state| is_due(&state.log)) == Ok(true)
            && self.mark_durably().is_ok()
        {
            let begin = |log: &mut Log| is_due(log).then(|| self.begin_remote(replica, log)).transpose();
            let _reported = replica.change_tiers(cx, begin);
        }
    }

    pub(crate) fn note_left_behind(&self, folder: Folder, leader_epoch: LeaderEpoch) {
        self.left_behind.lock().insert(folder, leader_epoch);
    }

    /// Whether the leader has turned tiering off, so that this follower must copy its remote offsets back to
    /// the disk. If it dropped them, the log start would jump forward when it is elected.
    pub(crate) fn is_left_behind(&self, look: &Look<'_>) -> bool {
        !look.topic.is_enabled
            && self.left_behind.lock().get(&Folder::of(look.replica)) == Some(&look.leader_epoch)
    }

    /// In a cluster, ends the remote part of each replica whose topic has tiering off, once all of its
    /// offsets are on the disk.
    pub(super) fn follow_turning_off(self: &Arc<Self>, cx: &mut Cx, replicas: &[Arc<Replica>]) {
        let is_off = |it: &&Arc<Replica>| self.host.topic(it.topic_id).is_some_and(|topic| !topic.is_enabled);
        for replica in replicas.iter().filter(|_| self.host.id_in_cluster().is_some()).filter(is_off) {
            let has_ended = replica.change_tiers(cx, |log| {
                let is_needless =
                    log.remote().is_some() && log.log_start_offset() == log.local_log_start_offset();
                is_needless.then(|| log.end_remote()).transpose()
            });
            if has_ended == Ok(Ok(Some(()))) {
                self.look_soon(cx);
            }
        }
    }

    /// `then` gets `None` if a broker does not respond or lacks the replica, which is so in every failover.
    pub(super) fn ask(
        self: &Arc<Self>,
        cx: &mut Cx,
        brokers: &[BrokerId],
        question: &Question,
        then: impl FnOnce(&mut Cx, Result<Option<Vec<Standing>>, Fault>) + Send + 'static,
    ) {
        let (asked_at, concern) = (cx.now.mono, question.concern());
        let is_silent =
            |id| self.silent_until.lock().get(&(id, concern)).is_some_and(|until| asked_at < *until);
        if brokers.iter().copied().any(is_silent) {
            return cx.push(|cx| then(cx, Ok(None)));
        }
        let answers = Gather::new(cx, brokers.len(), |cx, answers: Vec<Result<Option<Standing>, Fault>>| {
            then(cx, answers.into_iter().collect());
        });
        for (slot, &id) in brokers.iter().enumerate() {
            let (answers, tiers) = (Arc::clone(&answers), Arc::clone(self));
            let failure = move |why: &dyn std::fmt::Display| {
                Fault::Local(format!("broker {id} does not tell its uploads: {why}"))
            };
            let hear = move |cx: &mut Cx, rows: Result<Vec<String>, ErrorCode>| {
                if rows.is_err() && cx.now.mono >= asked_at.plus_ms(SILENCE_MS) {
                    tiers.silent_until.lock().insert((id, concern), cx.now.mono.plus_ms(UNASKED_MS));
                }
                let answer = match rows {
                    Err(ErrorCode::NetworkException) => Ok(None),
                    Err(code) => Err(failure(&code)),
                    Ok(rows) if rows.is_empty() => Ok(None),
                    Ok(rows) => Standing::parse(&rows)
                        .map(Some)
                        .ok_or_else(|| failure(&"its answer is not understood")),
                };
                answers.put(cx, slot, answer);
            };
            self.host.ask(cx, id, concern, question.to_string(), Box::new(hear));
        }
    }
}
