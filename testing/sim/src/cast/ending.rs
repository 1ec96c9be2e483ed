//! The end of a run. The faults have stopped, so every transaction must be decided and every reader must get to the end. That
//! must last through further restarts. Then the history is judged.

use std::collections::BTreeMap;
use std::rc::Rc;

use fencepost_client::requests::code;
use fencepost_history::Event;
use fencepost_protocol::messages::ListTransactionsRequest;
use fencepost_types::TopicPartition;

use super::reader::{Bench, Follower, Habits};
use super::stage::Stage;
use crate::actors::Handle;
use crate::client::SimClient;
use crate::faults::Accident;

const NAME: &str = "observer";
const LIST_TRANSACTIONS_VERSION: i16 = 2;
const POLL_MS: u64 = 100;

/// Ends the run, and panics if a check fails. On one broker it has these `restarts`, each followed by a pause.
pub(crate) fn finish(stage: &Rc<Stage>, bench: &Bench, restarts: &[Accident], pause_ms: u64) {
    let (own_stage, followers, restarts) = (Rc::clone(stage), bench.take(), restarts.to_vec());
    stage.handle.run(vec![Box::pin(settle(own_stage, followers, restarts, pause_ms))]);
}

async fn settle(stage: Rc<Stage>, mut followers: Vec<Follower>, restarts: Vec<Accident>, pause_ms: u64) {
    let handle = &stage.handle;
    if !handle.is_at_peace() {
        handle.with_world(|world| world.make_peace());
    }
    stage.declare_peace();
    match handle {
        Handle::Alone(world) => {
            let copies_end_ms = world.borrow().copies_end_ms;
            handle.sleep(copies_end_ms.saturating_sub(handle.elapsed_ms())).await;
        }
        Handle::Cluster(world) => Rc::clone(world).converge().await,
    }
    for (partition, end) in look(&stage).await {
        for follower in &mut followers {
            follower.catch_up(&partition, end).await;
        }
    }
    let unrest = look_inside(&stage).await;
    if unrest.is_none() {
        for accident in restarts {
            handle.with_world(|world| world.accident(accident));
            handle.sleep(pause_ms).await;
            // Each restart has the whole time for its recovery.
            stage.extend_deadline();
            look(&stage).await;
        }
    }
    stage.judge(|_| true);
    if let Some(unrest) = unrest.or(look_inside(&stage).await) {
        panic!("no rest: {unrest}");
    }
    match handle {
        Handle::Alone(world) => world.borrow().verify(),
        Handle::Cluster(world) => Rc::clone(world).converge().await,
    }
}

/// Waits until everything is decided, and then reads all records and offsets. Returns the ends of the partitions.
async fn look(stage: &Rc<Stage>) -> BTreeMap<TopicPartition, i64> {
    let mut client = stage.client(NAME, false);
    let partitions: Vec<TopicPartition> = stage.partitions.borrow().keys().cloned().collect();
    let mut ends = BTreeMap::new();
    while !is_all_decided(stage, &mut client).await && wait(stage, &mut client).await {}
    for partition in partitions {
        loop {
            let found = stage.ends(NAME, &mut client, &partition).await;
            ends.extend(found.map(|(stable, _)| (partition.clone(), stable)));
            if found.is_some_and(|(stable, high)| stable == high) || !wait(stage, &mut client).await {
                break;
            }
        }
    }
    let offsets = stage.offsets.borrow().clone();
    for (group, partition) in offsets {
        while stage.stable_offset(NAME, &mut client, (&group, &partition), None).await.is_err() {
            assert!(
                wait(stage, &mut client).await,
                "stuck: group {group} has no stable offset for {partition}"
            );
        }
    }
    // What is stuck must not hide the records that can be read.
    stage.extend_deadline();
    for (partition, end) in &ends {
        Follower::new(stage, NAME, Habits::new(&partition.topic, &[])).catch_up(partition, *end).await;
    }
    ends
}

/// Pauses before another try. Returns false if the time for recovery is over.
async fn wait(stage: &Stage, client: &mut SimClient) -> bool {
    client.forget_leaders();
    stage.handle.sleep(POLL_MS).await;
    !stage.is_overdue()
}

async fn is_all_decided(stage: &Stage, client: &mut SimClient) -> bool {
    if stage.transactional_ids.borrow().is_empty() {
        return true;
    }
    let (request, asked_us) = (ListTransactionsRequest::default(), stage.handle.elapsed_us());
    let answer = client.ask(LIST_TRANSACTIONS_VERSION, &request, |it| code(it.error_code)).await;
    assert!(answer.code.is_none(), "fatal error: ListTransactions is answered {}", answer.code);
    let mut listed = answer.response.transaction_states;
    listed
        .retain(|it| !["Empty", "CompleteCommit", "CompleteAbort"].contains(&it.transaction_state.as_str()));
    let transactional_ids: Vec<String> = listed.into_iter().map(|it| it.transactional_id).collect();
    let is_decided = transactional_ids.is_empty();
    if !is_decided {
        stage.handle.mark(NAME, "waits for a transaction");
    }
    stage.handle.record(NAME, Event::Undecided { asked_us, transactional_ids });
    is_decided
}

/// Waits until every replica, of the internal topics too, is stable and durable to its end. Returns one that is not.
async fn look_inside(stage: &Stage) -> Option<String> {
    loop {
        let brokers = match &stage.handle {
            Handle::Alone(world) => Vec::from_iter(world.borrow().broker()),
            Handle::Cluster(world) => {
                world.cluster.ids().into_iter().map(|id| world.cluster.node(id).broker()).collect()
            }
        };
        let restless = brokers.into_iter().flat_map(|broker| broker.standings()).find(|it| {
            [it.last_stable_offset, it.high_watermark] != [it.log_end_offset; 2] || it.open_transactions > 0
        })?;
        if stage.is_overdue() {
            return Some(format!("{restless:?}"));
        }
        stage.handle.sleep(POLL_MS).await;
    }
}
