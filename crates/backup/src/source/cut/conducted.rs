//! Has a broker send the requests of a cut. From afar, the backup's own would take longer than a hold lasts.

use fencepost_client::ClientError;
use fencepost_protocol::ApiKey;
use fencepost_protocol::messages::list_transactions_response::Events;

use super::{Answer, Readings, WAIT_MS_MAX};
use crate::error::Result;
use crate::format::contents::LogId;
use crate::rules::layout::{Layout, Offsets, STAGES};
use crate::source::brokers::Brokers;
use crate::source::metadata::named;
use crate::world::Host;

/// A broker takes no more logs in one question.
const QUESTION_LOGS_MAX: usize = 1_000;

pub(super) enum Conducted {
    Read(Readings),
    /// This broker conducts another cut.
    Busy(i32),
    /// The backup must ask each broker itself.
    No,
}

/// Asks for the ends of some logs of one stage, leader and topic.
struct Question {
    stage: usize,
    logs: Vec<LogId>,
    text: String,
}

impl Brokers {
    pub(super) async fn read_through_conductor(
        &self,
        host: &dyn Host,
        stages: &[Vec<LogId>],
    ) -> Result<Conducted> {
        if !self.distance.get().is_far() {
            return Ok(Conducted::No);
        }
        let questions = questions(&self.layout, stages);
        let texts = Vec::from_iter(questions.iter().map(|question| question.text.as_str()));
        while let Some(id) = self.next_conductor() {
            let events = self.connections[&id].inquire("?cut", &texts).await?;
            match events.first().map(|event| event.name.as_str()) {
                Some("read") => {
                    let readings = readings(&questions, &events, host.wall().0);
                    return Ok(Conducted::Read(
                        readings.ok_or(ClientError::Incomplete(ApiKey::ListTransactions))?,
                    ));
                }
                Some("busy") => return Ok(Conducted::Busy(id)),
                // The backup's own requests either name the fault, or get around it.
                Some(_) => {
                    self.conductors.borrow_mut().rotate_left(1);
                    break;
                }
                // The broker is Apache Kafka, or an earlier release.
                None => _ = self.conductors.borrow_mut().pop_front(),
            }
        }
        Ok(Conducted::No)
    }

    fn next_conductor(&self) -> Option<i32> {
        self.conductors.borrow().front().copied()
    }
}

fn questions(layout: &Layout, stages: &[Vec<LogId>]) -> Vec<Question> {
    let mut questions = Vec::new();
    for (stage, logs) in stages.iter().enumerate() {
        for (leader, led) in layout.by_leader(logs.iter().copied()) {
            let topics = led.chunk_by(|one, next| one.topic_id == next.topic_id);
            for logs in topics.flat_map(|logs| logs.chunks(QUESTION_LOGS_MAX)) {
                let mut text = format!("{stage} {leader} {}", layout.topic(logs[0]));
                text.extend(logs.iter().map(|log| format!(" {}:{}", log.partition, layout.logs[log].epoch)));
                questions.push(Question { stage, logs: logs.to_vec(), text });
            }
        }
    }
    questions
}

/// `None` unless `events` have an end for each log of each question. A missing second reading must not pass for an equal one (BK1).
fn readings(questions: &[Question], events: &[Events], time_ms: i64) -> Option<Readings> {
    let mut stages = vec![Offsets::new(); STAGES.len()];
    let mut replies = named(events, "ends");
    for question in questions {
        let mut ends = replies.next()?.split(' ');
        for log in &question.logs {
            stages[question.stage].insert(*log, ends.next()?.parse().ok().filter(|end| *end >= 0)?);
        }
    }
    let answers = named(events, "hold").map(|text| {
        let mut words = text.split(' ');
        Some((words.next()?.parse().ok()?, Answer::of(words.next()?, words.next().unwrap_or_default())))
    });
    let took_ms = named(events, "read").next()?.parse::<i64>().ok()?.clamp(0, WAIT_MS_MAX);
    Some(Readings { stages, answers: answers.collect::<Option<_>>()?, took_ms, time_ms })
}
