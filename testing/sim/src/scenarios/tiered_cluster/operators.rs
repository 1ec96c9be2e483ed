//! Operators who change tiered topics at the same time, and of whose changes a replica may learn late. None consents to a loss.

use std::rc::Rc;

use fencepost_config::{ResourceType, recall_key};
use fencepost_kit::{CONTROLLERS, Rng, Verdict, requests};
use fencepost_protocol::messages::FetchRequest;
use fencepost_storage::Log;
use fencepost_types::TopicPartition;

use crate::cast::stage::PARTITIONS;
use crate::cluster::{BROKERS, ClusterWorld};

const TIERED_KEY: &str = "remote.storage.enable";
const CONSENT_KEY: &str = "remote.log.delete.on.disable";
/// More than a batch or a marker of this scenario takes.
const BATCH_BYTES_MAX: i64 = 80;
/// All operators begin to untier at multiples of this time.
const ROUND_MS: u64 = 2_000;

pub(super) struct Operator {
    world: Rc<ClusterWorld>,
    topic: &'static str,
    rng: Rng,
}

impl Operator {
    pub(super) fn new(world: &Rc<ClusterWorld>, topic: &'static str) -> Self {
        Self { world: Rc::clone(world), topic, rng: world.rng.borrow_mut().fork() }
    }

    /// Takes the steps of `fencepost topic untier`, and later turns tiering on again.
    pub(super) async fn untier(mut self) {
        while !self.world.is_at_peace.get() {
            self.world.sleep(ROUND_MS - self.world.cluster.elapsed_ms() as u64 % ROUND_MS).await;
            self.world.note(&format!("fault: {} is untiered", self.topic));
            self.set_recalled(true).await;
            self.await_all(|log| log.log_start_offset() == log.local_log_start_offset()).await;
            self.set(
                ResourceType::TOPIC,
                self.topic,
                &[(TIERED_KEY, Some("false")), (CONSENT_KEY, Some("true"))],
            )
            .await;
            self.set(ResourceType::TOPIC, self.topic, &[(CONSENT_KEY, None)]).await;
            self.await_all(|log| log.remote().is_none()).await;
            self.set_recalled(false).await;
            self.world.trace.borrow().notebook().mark("operator: a topic is untiered");
            self.world.sleep(self.rng.below(1_500)).await;
            self.set(ResourceType::TOPIC, self.topic, &[(TIERED_KEY, Some("true"))]).await;
        }
    }

    /// Limits the retention for a while: on one broker, or for the topic, whose limit one broker then keeps too long.
    pub(super) async fn change_retention(mut self) {
        while !self.world.is_at_peace.get() {
            self.world.sleep(self.rng.range(500, 4_000)).await;
            let (id, cluster) = (self.rng.pick(&BROKERS), Rc::clone(&self.world.cluster));
            self.world.note(&format!("fault: broker {id} has a limit on the retention that the others lack"));
            if self.rng.one_in(2) {
                self.set(ResourceType::BROKER, &id.to_string(), &[("log.retention.bytes", Some("1500"))])
                    .await;
                self.world.sleep(self.rng.range(500, 2_000)).await;
                self.set(ResourceType::BROKER, &id.to_string(), &[("log.retention.bytes", None)]).await;
                continue;
            }
            let ends =
                self.logs(|log| log.log_end_offset().0 - log.log_start_offset().0).into_iter().flatten();
            let limit = (ends.max().unwrap_or(0) + 20) * BATCH_BYTES_MAX;
            self.set(ResourceType::TOPIC, self.topic, &[("retention.bytes", Some(&limit.to_string()))]).await;
            self.world.sleep(200).await;
            let until_ms = cluster.elapsed_ms() + self.rng.range(500, 3_000) as i64;
            cluster.intercept::<FetchRequest>(move |seen| {
                let is_lost = seen.from == id && CONTROLLERS.contains(&seen.to) && seen.at_ms < until_ms;
                if is_lost { Verdict::LoseResponse } else { Verdict::Pass }
            });
            self.set(ResourceType::TOPIC, self.topic, &[("retention.bytes", None)]).await;
        }
    }

    async fn set_recalled(&mut self, is_recalled: bool) {
        let id = self.world.cluster.image().topic_by_name(self.topic).expect("it is never deleted").id;
        self.set(
            ResourceType::BROKER,
            "",
            &[(&recall_key(&id.to_string()), is_recalled.then_some(self.topic))],
        )
        .await;
    }

    /// `None` removes a key.
    async fn set(&mut self, kind: ResourceType, name: &str, changes: &[(&str, Option<&str>)]) {
        self.world.sleep(self.rng.below(300)).await;
        let (cluster, broker) = (&self.world.cluster, name.parse().ok());
        while cluster.is_quorum_stalled() || broker.is_some_and(|id| cluster.is_fenced(id)) {
            self.world.sleep(50).await;
        }
        let mut request =
            requests::set_group_configs(name, &Vec::from_iter(changes.iter().map(|(key, _)| (*key, ""))));
        request.resources[0].resource_type = kind.0;
        for (config, (_, value)) in request.resources[0].configs.iter_mut().zip(changes) {
            (config.config_operation, config.value) = (value.is_none().into(), value.map(str::to_owned));
        }
        let response = self.world.cluster.ask_controller(1, &request);
        assert_eq!(response.responses[0].error_code, 0, "{response:?}");
    }

    /// The run hangs if that never holds.
    async fn await_all(&self, holds: impl Fn(&Log) -> bool) {
        while self.logs(&holds).into_iter().any(|it| it != Some(true)) {
            self.world.sleep(100).await;
        }
    }

    /// What each replica of the topic shows; `None` for one that cannot be asked.
    fn logs<T>(&self, show: impl Fn(&Log) -> T) -> Vec<Option<T>> {
        let cluster = &self.world.cluster;
        let of_partition =
            |index| cluster.partition(self.topic, index).replicas.into_iter().map(move |id| (id.0, index));
        let shown = PARTITIONS.into_iter().flat_map(of_partition).map(|(id, index)| {
            let broker = cluster.is_ready(id).then(|| cluster.node(id).broker())?;
            broker.replica(&TopicPartition::new(self.topic, index))?.with(|state| show(&state.log)).ok()
        });
        shown.collect()
    }
}
