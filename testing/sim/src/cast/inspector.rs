//! Looks inside a standalone broker after each start (invariants 4 and 18).
//!
//! The history alone misses most of what recovery gets wrong: a producer that is still there retries its commit, or ends its next
//! transaction, and that mends the state before any reader can tell.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::task::Poll;

use fencepost_broker::Broker;
use fencepost_config::TRANSACTION_STATE_TOPIC;
use fencepost_coordinator::Record as _;
use fencepost_partition::DescribedProducer;
use fencepost_transaction::{TransactionRecord, TxnMetadata};
use fencepost_types::{Offset, ProducerId, TopicPartition};

use super::stage::Stage;

/// The producers of a partition whose log is acknowledged to its end.
struct Sight {
    end: Offset,
    producers: BTreeMap<ProducerId, DescribedProducer>,
}

/// Runs until the faults end. It draws no random number and sets no timer, so it changes no run.
pub(crate) async fn inspect(stage: Rc<Stage>) {
    let mut sights: BTreeMap<TopicPartition, Sight> = BTreeMap::new();
    let mut inspected = 0;
    std::future::poll_fn(|_| {
        let (broker, generation) = stage.handle.with_world(|world| (world.broker(), world.generation));
        let Some(broker) = broker else { return Poll::Pending };
        let has_started = std::mem::replace(&mut inspected, generation) != generation;
        let transactions = has_started.then(|| transactions(&broker));
        for name in stage.partitions.borrow().keys() {
            let seen_end = sights.get(name).filter(|_| !has_started).map(|sight| sight.end);
            let Some(sight) = Sight::of(&broker, name, seen_end) else { continue };
            if let Some(transactions) = &transactions {
                sight.check_against_coordinator(name, transactions);
            }
            if let Some(earlier) = sights.get(name) {
                sight.check_against_earlier(name, earlier);
            }
            sights.insert(name.clone(), sight);
        }
        if stage.handle.is_at_peace() { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
}

impl Sight {
    /// `None` if the log still ends at `seen_end`, or has records that a crash may take.
    fn of(broker: &Broker, name: &TopicPartition, seen_end: Option<Offset>) -> Option<Self> {
        let sight = broker.replica(name)?.with(|state| {
            let (end, producers) = (state.log.log_end_offset(), state.log.producer_states());
            (Some(end) != seen_end && state.log.high_watermark() == end).then(|| Self {
                end,
                producers: producers.describe_producers().map(|it| (it.producer_id, it)).collect(),
            })
        });
        sight.ok()?
    }

    fn check_against_earlier(&self, name: &TopicPartition, earlier: &Self) {
        for (id, now) in &self.producers {
            let first = now.current_txn_start_offset;
            let was_open = earlier.producers.get(id).is_some_and(|it| it.current_txn_start_offset == first);
            assert!(
                first == Offset::NONE || first >= earlier.end || was_open,
                "a transaction is open again: in {name} it had ended below {}, {now:?}",
                earlier.end
            );
        }
        let progress = |it: &DescribedProducer| (it.producer_epoch, it.last_sequence.0);
        for (id, before) in &earlier.producers {
            let now = self.producers.get(id);
            assert!(
                now.map(progress) >= Some(progress(before)),
                "a producer's state is lost: {name} had {before:?}, and has {now:?}"
            );
        }
    }

    fn check_against_coordinator(&self, name: &TopicPartition, transactions: &[TxnMetadata]) {
        for txn in transactions {
            let Some(producer) = self.producers.get(&txn.producer_id) else { continue };
            assert!(
                producer.producer_epoch <= txn.producer_epoch.0.into(),
                "a marker without its decision: {name} has {producer:?}, and the coordinator {txn:?}"
            );
            assert!(
                producer.current_txn_start_offset == Offset::NONE || txn.partitions.contains(name),
                "a transaction that no marker will end: {name} has {producer:?}, and the coordinator {txn:?}"
            );
        }
    }
}

/// The newest state of each transactional id in the coordinator's logs.
fn transactions(broker: &Broker) -> Vec<TxnMetadata> {
    let mut newest = BTreeMap::new();
    for log in (0..).map_while(|index| broker.replica(&TopicPartition::new(TRANSACTION_STATE_TOPIC, index))) {
        let read = log.for_each_batch(Offset(0), |batch| {
            for record in batch.records().into_iter().flatten().flatten() {
                let record = TransactionRecord::decode(record.key.as_ref(), record.value.as_ref());
                newest.extend(record.expect("the broker wrote it").map(|it| (it.transactional_id, it.value)));
            }
            Ok(())
        });
        read.unwrap_or_else(|code| panic!("a coordinator's log cannot be read: {}, {code}", log.name));
    }
    newest.into_values().flatten().map(|value| value.txn).collect()
}
