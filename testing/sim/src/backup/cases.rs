//! Races that few seeds reach. A case lets things happen between two requests of a backup, and the judge of the scenarios
//! decides. `testing/mutations/backup-sim.txt` has the bug that each must find.

mod aging;
mod distance;
mod groups;
mod repairs;
mod stores;
mod unclean_elections;
mod writers;
mod wrong_responses;

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::task::Poll;

use bytes::Bytes;
use fencepost_backup::Options;
use fencepost_client::requests::produce_code;
use fencepost_config::OFFSETS_TOPIC;
use fencepost_kit::{Cluster, QUORUM, Rng, Verdict, plain_batch, requests};
use fencepost_protocol::ApiKey;
use fencepost_protocol::messages::FetchRequest;

use super::link::Gate;
use super::{Process, Site, StoreFaults, poll_once};
use crate::actors::Handle;
use crate::cast::clerk::{Clerk, MIDDLE, OFFSET_COMMIT_VERSION, RELAYED, commit};
use crate::cast::producer::{Dialect, ENDLESS_MS};
use crate::cast::stage::Stage;
use crate::cast::teller::{Habits, teller};
use crate::cluster::{BROKERS, COMPACTED, ClusterWorld, Promise, Setting};
use crate::faults::{Accident, Faults};
use crate::scenarios::bank::settings;
use crate::trace::Trace;
use crate::world::World;

const PLAIN: &str = "plain";
const TABLE: &str = "table";
const DELETE_RETENTION_MS: u64 = 1_000;
/// Enough to fence a broker and elect another, or to take one back.
const ELECTION_MS: u64 = 2_000;
const HOUR_MS: i64 = 3_600_000;
/// A value that no other bytes of a store resemble.
const SECRET: i64 = 0x5EC2_E75E_C2E7_5EC2;
const BULK_BYTES: usize = 10_000;

struct Case {
    stage: Rc<Stage>,
    site: Rc<Site>,
    gate: Rc<Gate>,
    process: RefCell<Process>,
    clerk: RefCell<Clerk>,
    /// Gives keys, values and names that are new.
    numbers: Cell<u64>,
}

impl Case {
    fn alone(options: Options) -> Self {
        let chosen = [
            ("fencepost.durability", "page-cache"),
            ("group.initial.rebalance.delay.ms", "0"),
            ("log.roll.ms", "604800000"),
            ("log.cleaner.backoff.ms", "50"),
            ("log.cleaner.min.cleanable.ratio", "0"),
            ("log.cleaner.delete.retention.ms", "86400000"),
            ("log.flush.offset.checkpoint.interval.ms", "60000"),
        ];
        let world = World::new(0, Faults::NONE, settings(0, &mut Rng::new(0), &chosen), Trace::new(false));
        let case = Self::on(Handle::new(&world), options);
        let retention_ms = DELETE_RETENTION_MS.to_string();
        case.stage.create_topic_aside(
            TABLE,
            &[COMPACTED, ("segment.ms", "50"), ("delete.retention.ms", &retention_ms)],
        );
        case
    }

    /// Three points, of which the second adds only the secret to a large log.
    fn with_secret(options: Options) -> Self {
        let case = Self::alone(options);
        case.write_bulk(PLAIN, 10);
        case.take();
        case.write(PLAIN, 0, Some(SECRET));
        case.take();
        case.append(PLAIN);
        case.take();
        case
    }

    /// It has eligible leader replicas. Broker 1 leads partition 0 of each topic, and broker 3 coordinates the groups.
    fn in_cluster() -> (Self, Rc<Cluster>) {
        Self::in_cluster_with(Promise::OnePowerCut)
    }

    fn in_cluster_with(promise: Promise) -> (Self, Rc<Cluster>) {
        let chosen: [Setting; 2] =
            [("broker.session.timeout.ms", "1200"), ("replica.lag.time.max.ms", "1500")];
        let world = ClusterWorld::new(Rng::new(0), promise, &chosen, Trace::new(false));
        world.cluster.limit_syncs(1);
        world.create_internal_topics();
        world.cluster.move_leader(OFFSETS_TOPIC, 0, 3);
        (Self::on(Handle::Cluster(Rc::clone(&world)), Options::new(None)), Rc::clone(&world.cluster))
    }

    fn on(handle: Handle, options: Options) -> Self {
        let (site, gate) = (Site::new(&handle, StoreFaults::default()), Rc::default());
        let (stage, process) = (Stage::new(handle), site.launch_behind(Rc::clone(&gate), options).into());
        [PLAIN, MIDDLE, RELAYED].iter().for_each(|topic| stage.create_topic(topic, &[]));
        let case = Self {
            clerk: Clerk::new(&stage, "clerk").into(),
            stage,
            site,
            gate,
            process,
            numbers: Cell::new(0),
        };
        // A case can act within a cut only if the backup sends its requests itself.
        case.gate.hides_conductors.set(true);
        case.relay();
        case
    }

    /// Takes points. In the n-th round, `prepare` precedes each request before the n-th, and `strike` precedes that.
    fn at_each_request(&self, prepare: impl Fn(), strike: impl Fn()) {
        self.take();
        for moment in 0.. {
            let mut requests = 0;
            self.take_with(|_| {
                match requests {
                    _ if requests < moment => prepare(),
                    _ if requests == moment => strike(),
                    _ => {}
                }
                requests += 1;
            });
            if requests <= moment {
                return;
            }
        }
    }

    fn take(&self) {
        self.take_with(|_| {});
    }

    /// Takes a point and judges it. `before` precedes each request, or those that go to several brokers at once.
    fn take_with(&self, mut before: impl FnMut(ApiKey)) {
        let mut process = self.process.borrow_mut();
        let mut taking = pin!(process.take_in_peace());
        for openings in 0.. {
            self.gate.openings.set(Some(openings));
            let next = self.run(poll_fn(|context| match taking.as_mut().poll(context) {
                Poll::Ready(()) => Poll::Ready(None),
                Poll::Pending => self.gate.waiting.take().map_or(Poll::Pending, |it| Poll::Ready(Some(it))),
            }));
            let Some(api_key) = next else { break };
            before(api_key);
        }
        self.gate.openings.set(None);
        self.site.audit();
    }

    /// One attempt, which need not give a point.
    fn try_to_take(&self) {
        _ = self.run(self.process.borrow_mut().take(0, 0));
        self.site.audit();
    }

    fn points(&self) -> Vec<u64> {
        self.run(self.site.store().list()).unwrap().0.iter().map(|head| head.number).collect()
    }

    fn restart_with(&self, options: Options) {
        self.process.replace(self.site.launch_behind(self.gate.clone(), options));
    }

    /// The objects that have the secret.
    fn holders(&self) -> Vec<Rc<str>> {
        let objects = self.site.server.objects.borrow();
        let has_secret = |content: &[u8]| content.windows(8).any(|bytes| bytes == SECRET.to_be_bytes());
        objects.iter().filter(|(_, content)| has_secret(content)).map(|(name, _)| name.clone()).collect()
    }

    /// Takes a point in a store that the audit would refuse, and judges only that point.
    fn take_after_damage(&self) {
        let mut process = self.process.borrow_mut();
        self.run(process.take_in_peace());
        // As in `backup take`: the first point does not wait for the end of a slow scrub.
        self.run(process.writer.finish());
        if !process.writer.is_whole() {
            self.run(process.take_in_peace());
        }
        assert!(process.writer.is_whole());
        self.site.audit_newest();
    }

    fn lose_secret(&self) {
        let holders = self.holders();
        self.lose(|name, _| holders.contains(name));
    }

    fn lose(&self, is_lost: impl FnMut(&Rc<str>, &mut Bytes) -> bool) {
        let server = &self.site.server;
        let lost = Vec::from_iter(server.objects.borrow_mut().extract_if(.., is_lost));
        assert!(!lost.is_empty());
        server
            .harmed
            .borrow_mut()
            .extend(lost.into_iter().map(|(name, content)| (name, content.len() as u64)));
    }

    fn write_bulk(&self, topic: &str, count: usize) {
        (0..count).for_each(|_| self.run(self.clerk.borrow_mut().write_bulk(topic, 0, BULK_BYTES)));
    }

    /// Commits a transaction on both partitions of `topic`, most with a group's offset.
    fn transfer(&self, topic: &'static str, dialect: Dialect) {
        let usual = Habits::new("teller", self.number(), topic, dialect, 1, ENDLESS_MS);
        let habits = Habits { group: Some(usual.name.clone()), is_steady: true, ..usual };
        self.run(teller(&self.stage, habits).expect("nothing is cut"));
    }

    fn relay(&self) {
        self.run(self.clerk.borrow_mut().relay(0)).expect("the brokers respond");
    }

    fn write(&self, topic: &str, key: u64, value: Option<i64>) {
        self.run(self.clerk.borrow_mut().write(topic, 0, &[(key, value)])).expect("the leader responds");
    }

    /// Writes a new key.
    fn append(&self, topic: &str) {
        self.write(topic, self.number(), Some(0));
    }

    /// Lets the cleaner see all that the table has so far.
    fn clean(&self) {
        self.wait(60);
        self.append(TABLE);
        self.wait(150);
    }

    /// Deletes a key of the table, and waits until its tombstone is gone too.
    fn erase(&self, key: u64) {
        self.write(TABLE, key, None);
        self.clean();
        self.wait(DELETE_RETENTION_MS);
        self.clean();
    }

    fn wait(&self, ms: u64) {
        self.run(self.stage.handle.sleep(ms));
    }

    fn number(&self) -> u64 {
        self.numbers.update(|number| number + 1);
        self.numbers.get()
    }

    /// An actor cannot borrow, so this runs the world one step at a time.
    fn run<T>(&self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(Rc::clone(&self.site).attend(work));
        loop {
            if let Poll::Ready(output) = poll_once(&mut work) {
                return output;
            }
            let mut next = Poll::Pending;
            self.stage
                .handle
                .run(vec![Box::pin(poll_fn(move |_| std::mem::replace(&mut next, Poll::Ready(()))))]);
        }
    }
}

/// Lets the `background` go on until the `work` is done.
async fn beside(mut background: Pin<&mut impl Future<Output = ()>>, work: impl Future<Output = ()>) {
    let mut work = pin!(work);
    poll_fn(|context| {
        assert!(background.as_mut().poll(context).is_pending());
        work.as_mut().poll(context)
    })
    .await;
}

async fn both(one: impl Future<Output = ()>, other: impl Future<Output = ()>) {
    let (one, other) = (pin!(one), pin!(other));
    let mut left: Vec<Pin<&mut dyn Future<Output = ()>>> = vec![one, other];
    poll_fn(|context| {
        left.retain_mut(|future| future.as_mut().poll(context).is_pending());
        if left.is_empty() { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
}

/// The hold expires while the backup waits, so only the second look at the transaction log notices.
#[test]
fn a_transaction_at_any_moment_is_whole() {
    for dialect in [Dialect::V1, Dialect::V2] {
        let case = Case::alone(Options::new(Some(0)));
        case.transfer(PLAIN, dialect);
        case.at_each_request(|| {}, || (0..2).for_each(|_| case.transfer(PLAIN, dialect)));
    }
}

/// The group writes, commits and purges its input: first without a tail of that input, and then with one.
#[test]
fn a_plain_group_at_any_moment_skips_nothing() {
    let case = Case::alone(Options::new(Some(0)));
    case.at_each_request(|| {}, || case.relay());
    case.at_each_request(|| case.append(MIDDLE), || case.relay());
}

/// A connector registers a schema, writes a record and then its offset. Only the keys show what the topics are for.
#[test]
fn a_record_has_its_schema_and_a_source_offset_its_record() {
    const WRITES: [(&str, &str); 3] = [
        ("registry", r#"{"keytype":"SCHEMA"}"#),
        ("rows", "id"),
        ("positions", r#"["shop",{"server":"db"}]"#),
    ];
    let case = Case::alone(Options::new(None));
    WRITES.iter().for_each(|(topic, _)| case.stage.create_topic_aside(topic, &[]));
    let write = |(topic, key)| case.run(case.clerk.borrow_mut().write_text_key(topic, key));
    WRITES.into_iter().for_each(write);
    // A new writer knows the topics only from their last batches.
    case.take();
    case.restart_with(Options::new(None));
    for _ in 0..2 {
        // A whole cycle comes between any two readings, so the ends show their order.
        case.take_with(|api_key| {
            WRITES.into_iter().filter(|_| api_key == ApiKey::ListOffsets).for_each(write)
        });
        let restored = case.site.restore_newest();
        let [schemas, records, offsets] = WRITES.map(|(topic, _)| restored.log_ends(topic)[0]);
        assert!(schemas > records && records > offsets, "{schemas} {records} {offsets}");
    }
}

/// With `acks=1`, the high watermark of a group's offset can rise before that of its output.
#[test]
fn a_point_waits_for_output_that_is_not_replicated() {
    let (case, cluster) = Case::in_cluster();
    case.take();
    cluster.intercept::<FetchRequest>(|seen| {
        if seen.to == 1 && BROKERS.contains(&seen.from) { Verdict::Hold } else { Verdict::Pass }
    });
    case.clerk.borrow_mut().acks = 1;
    case.relay();
    let end_ms = cluster.elapsed_ms() + 600;
    case.take_with(|_| {
        if cluster.elapsed_ms() > end_ms {
            cluster.heal();
        }
    });
}

/// A transaction goes to a topic that the layout lacks, and the next one to an old topic.
#[test]
fn a_topic_that_is_created_during_a_round_is_in_its_point() {
    let (case, mut new) = (Case::alone(Options::new(None)), Some("new"));
    case.transfer(PLAIN, Dialect::V2);
    case.take_with(|api_key| {
        if let Some(topic) = new.take_if(|_| api_key == ApiKey::ListOffsets) {
            case.stage.create_topic(topic, &[]);
            case.transfer(topic, Dialect::V2);
            case.transfer(PLAIN, Dialect::V2);
        }
    });
}

/// Broker 1 still reports the old layout and the old ends.
#[test]
fn a_deposed_leader_gives_no_point() {
    let (case, cluster) = Case::in_cluster();
    case.take();
    cluster.hold(QUORUM, 1);
    assert_eq!(cluster.reassign(PLAIN, 0, &[2, 3]), 0);
    case.wait(200);
    let batch = plain_batch(cluster.wall(), &["new"]);
    let call = cluster.client(2).send(12, &requests::produce(None, -1, vec![(PLAIN, 0, batch)]));
    case.wait(300);
    assert!(produce_code(&call.response()).is_none());
    case.try_to_take();
    cluster.heal();
    case.take();
}

/// Broker 1 lists only itself, and does not learn that an eligible replica has returned and taken over.
#[test]
fn a_successor_that_no_listed_broker_knows_prevents_a_point() {
    let (case, cluster) = Case::in_cluster();
    for id in [3, 2] {
        cluster.begin_stop(id);
        case.wait(ELECTION_MS);
    }
    cluster.isolate(1);
    cluster.start_all(&[2, 3]);
    case.wait(ELECTION_MS);
    case.append(PLAIN);
    case.wait(1);
    case.try_to_take();
    cluster.heal();
    case.take();
}

/// The cut includes a commit that an election takes back. Its offset then holds a later commit, whose output the cut lacks.
#[test]
fn a_tail_from_another_leader_epoch_is_refused() {
    let (case, cluster) = Case::in_cluster();
    case.take();
    let (mut inquiries, mut is_isolated) = (0, false);
    case.take_with(|api_key| {
        inquiries += u32::from(api_key == ApiKey::ListTransactions);
        // The first asks for the metadata, and the second for the hold.
        if api_key == ApiKey::ListTransactions && inquiries == 2 {
            cluster.isolate(3);
            cluster.client(3).send(OFFSET_COMMIT_VERSION, &commit(0, 0));
            is_isolated = true;
        } else if api_key == ApiKey::Fetch && std::mem::take(&mut is_isolated) {
            case.wait(ELECTION_MS);
            case.relay();
            cluster.heal();
            case.wait(ELECTION_MS);
        }
    });
    assert!(inquiries > 3 && !is_isolated, "the election has missed the tail");
}

/// The cleaner removes a value of the tail in favor of one beyond the cut.
#[test]
fn a_cleaning_at_any_moment_loses_no_value() {
    let case = Case::alone(Options::new(Some(0)));
    let overwrite = || {
        case.write(TABLE, 0, Some(case.number() as i64));
        case.append(TABLE);
    };
    case.at_each_request(overwrite, || {
        overwrite();
        case.clean();
    });
}

/// A tombstone comes and goes between two points.
#[test]
fn a_key_that_is_erased_between_two_points_stays_deleted() {
    let case = Case::alone(Options::new(None));
    case.write(TABLE, 0, Some(0));
    case.take();
    case.erase(0);
    case.take();
}

/// A tombstone comes and goes after a first copy has read the value.
#[test]
fn a_key_that_is_erased_during_a_first_copy_stays_deleted() {
    let (case, mut fetches) = (Case::alone(Options::new(None)), 0);
    case.write(TABLE, 0, Some(0));
    case.take_with(|api_key| {
        if api_key == ApiKey::Fetch {
            fetches += 1;
        } else if fetches == 1 {
            fetches += 1;
            case.erase(0);
        }
    });
}

/// The log grows beyond its old end before the backup returns.
#[test]
fn records_that_a_power_cut_has_replaced_are_copied_anew() {
    let case = Case::alone(Options::new(None));
    // The source must not lose the plain group's offset and keep its purge.
    case.stage.handle.with_world(|world| world.accident(Accident::CleanStop));
    case.wait(100);
    for count in [1, 2, 4, 8, 16] {
        (0..count).for_each(|_| case.append(PLAIN));
        case.take();
        case.stage.handle.with_world(|world| world.accident(Accident::MachineCrash));
        case.wait(100);
    }
    assert!(case.site.witness.borrow().0.values().any(|log| !log.lost.is_empty()), "nothing was lost");
}

/// Older points need packs that the newest has merged or dropped.
#[test]
fn pruning_leaves_every_listed_point_whole() {
    let mut options = Options::new(Some(250));
    options.small_packs_max = 1;
    let case = Case::alone(options);
    for _ in 0..8 {
        case.relay();
        case.take();
        case.wait(100);
    }
    assert!(case.stage.handle.notebook().count("store: deletes from points") > 0);
}

/// The source has given the producer higher epochs than the point knows.
#[test]
fn a_producer_that_went_on_after_a_point_cannot_commit() {
    let case = Case::alone(Options::new(None));
    let habits = Habits { is_steady: true, ..Habits::new("teller", 0, PLAIN, Dialect::V2, 3, ENDLESS_MS) };
    case.run(teller(&case.stage, habits.clone()).expect("nothing is cut"));
    case.run(case.process.borrow_mut().take_in_peace());
    case.run(teller(&case.stage, Habits { name: "teller-1".to_owned(), ..habits }).expect("nothing is cut"));
    case.site.audit();
}

/// One writer stands still between the two creations that test the store, while another prunes.
#[test]
fn pruning_spares_the_test_of_conditional_writes() {
    let mut case = Case::alone(Options::new(None));
    case.site = Site::new(&case.stage.handle, StoreFaults { latency_ms_max: 50, ..StoreFaults::default() });
    let [mut slow, mut pruner] = [None, Some(0)].map(|keep_ms| case.site.launch(Options::new(keep_ms)));
    let mut taking = pin!(slow.take_in_peace());
    assert!(poll_once(&mut taking).is_pending());
    case.wait(100);
    assert_eq!(case.site.server.objects.borrow().len(), 1);
    case.run(pruner.take_in_peace());
    case.run(pruner.writer.finish());
    case.run(taking);
}
