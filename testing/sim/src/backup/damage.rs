//! Damages a store and interrupts its restores. Each restore must be exact, or refuse and say why (invariants 24 and 25).

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use fencepost_backup::{Choice, Error, Options, Restore, Store, Topics, verify};
use fencepost_config::is_internal;
use fencepost_kit::{Rng, TestDisk, World};

use super::bucket::{Frozen, Objects};
use super::{RECOVERY_MS, Site, now};

const TRIALS: usize = 6;
const INTERRUPTIONS_MAX: u64 = 3;

/// The batches of each log, by the name of its directory.
type Logs = BTreeMap<String, Vec<u8>>;

/// What an operator asks for.
#[derive(Clone, Debug)]
struct Order {
    number: u64,
    included: Option<String>,
    excluded: Option<String>,
}

impl Site {
    /// The audit has judged the restores from the intact store, so they stand for the truth.
    pub(crate) fn audit_damage(&self, rng: &mut Rng) {
        let intact = self.server.objects.borrow().clone();
        let (points, _) = now(self.open(&intact, None).list()).expect("it is intact");
        for _ in 0..TRIALS {
            let whole =
                Order { number: points[rng.up_to(points.len() - 1)].number, included: None, excluded: None };
            let truth = self.restore_exactly(&intact, &whole, rng).expect("it is intact");
            let topics = Vec::from_iter(truth.keys().map(|log| topic_of(log)).filter(|it| !is_internal(it)));
            let mut topic =
                |one_in| (!topics.is_empty() && rng.one_in(one_in)).then(|| rng.pick(&topics).to_owned());
            let order = Order { included: topic(3), excluded: topic(4), ..whole };
            let mut objects = intact.clone();
            let hit = Vec::from_iter((0..rng.below(3)).map(|_| harm(&mut objects, rng)));
            self.handle.note(&format!("{order:?} after damage to {hit:?}"));
            match self.restore_exactly(&objects, &order, rng) {
                Ok(logs) => {
                    self.handle
                        .mark("restore", if hit.is_empty() { "is exact" } else { "is exact despite damage" });
                    order.check(&logs, &truth);
                }
                Err(refusal) => self.check_refusal(&refusal, (&intact, &objects), &order, rng),
            }
            if let Some(head) = now(verify(&self.open(&objects, None))).expect("it responds").newest_whole {
                let order = Order { number: head.number, included: None, excluded: None };
                self.restore_exactly(&objects, &order, rng).expect("verify has called this point whole");
            }
        }
    }

    /// A refusal needs damage and names it, and the point that it recommends is whole.
    fn check_refusal(
        &self,
        refusal: &Error,
        (intact, objects): (&Objects, &Objects),
        order: &Order,
        rng: &mut Rng,
    ) {
        let text = refusal.to_string();
        let mut hit = intact.iter().filter(|(name, content)| objects.get(*name) != Some(content));
        let has_lost_entry = |name: &str| name.starts_with("points/") && text.contains("has no point");
        assert!(
            hit.any(|(name, _)| text.contains(&**name) || has_lost_entry(name)),
            "a restore refuses without naming the damage: {text}"
        );
        self.handle.mark("restore", "refuses");
        let Some((_, rest)) = text.split_once("the newest whole point is ") else { return };
        let number = rest.split(',').next().and_then(|number| number.parse().ok()).expect("it is a number");
        // An older point may lack the topic.
        let other = Order { number, ..order.clone() };
        let Ok(truth) = self.restore_exactly(intact, &other, rng) else { return };
        let logs = self.restore_exactly(objects, &other, rng);
        other.check(&logs.unwrap_or_else(|why| panic!("a recommended point is not whole: {why}")), &truth);
        self.handle.mark("restore", "recommends a whole point");
    }

    /// Restores through outages of the store, after which the machine may lose power too.
    fn restore_exactly(&self, objects: &Objects, order: &Order, rng: &mut Rng) -> Result<Logs, Error> {
        let world = World::bare(TestDisk::new(), &[], self.handle.wall());
        let (included, excluded) = (Topics::new(&order.included), Topics::new(&order.excluded));
        let mut interruptions = 0..rng.below(INTERRUPTIONS_MAX + 1);
        loop {
            let store = self.open(objects, interruptions.next().map(|_| rng.below(40)));
            let written = now(async {
                let choice = Choice::Number(order.number);
                let restore =
                    Restore::find_topics(&store, choice, included.clone(), excluded.clone()).await?;
                restore.write(Arc::new(world.disk.clone()), &world.settings, true).await
            });
            match written {
                Err(error) if error.to_string().contains(Frozen::OUTAGE) => {
                    self.handle.mark("restore", "is interrupted")
                }
                written => return written.map(|_| logs_of(&world.disk)),
            }
            if rng.one_in(2) {
                world.disk.crash(rng.bits());
            }
        }
    }

    /// Damages the store under a stopped writer. The next one must give a point that the judge accepts.
    pub(crate) async fn heal(&self, options: Options, rng: &mut Rng) {
        let hit =
            Vec::from_iter((0..=rng.below(3)).map(|_| harm(&mut self.server.objects.borrow_mut(), rng)));
        self.handle.note(&format!("fault: damage to {hit:?}"));
        self.take_whole(options).await;
    }

    /// Damages an object beside the writers.
    pub(crate) fn harm_an_object(&self, rng: &mut Rng) {
        let mut all = self.server.objects.borrow_mut();
        let mut objects = Objects::from_iter(all.extract_if(.., |name, _| name.starts_with("objects/0")));
        let before = objects.clone();
        let name = harm(&mut objects, rng);
        all.append(&mut objects);
        drop(all);
        self.handle.note(&format!("fault: damage to {name}"));
        self.handle.mark("store", "damages an object beside a writer");
        self.server.harmed.borrow_mut().insert(Rc::clone(&name), before[&name].len() as u64);
        self.server.keep_state();
    }

    /// A new writer reads all that its point needs, and mends what it finds.
    pub(crate) async fn take_whole(&self, mut options: Options) {
        options.scrub_bytes_per_second = u64::MAX;
        (options.repair_ms, options.repair_bytes_per_second) = (RECOVERY_MS, u64::MAX);
        let mut process = self.launch(options);
        for _ in 0..2 {
            process.take_in_peace().await;
            process.writer.finish().await;
        }
        assert!(process.writer.is_whole(), "a writer keeps finding damage");
    }

    fn open(&self, objects: &Objects, calls: Option<u64>) -> Store {
        self.frozen(Rc::new(Frozen::of(objects.clone(), calls)))
    }
}

impl Order {
    fn check(&self, logs: &Logs, truth: &Logs) {
        let is_wanted = |log: &&String| {
            let topic = topic_of(log);
            let is_included = is_internal(topic) || self.included.as_ref().is_none_or(|it| it == topic);
            is_included && self.excluded.as_deref() != Some(topic)
        };
        let wanted = BTreeSet::from_iter(truth.keys().filter(is_wanted));
        assert!(
            logs.keys().eq(wanted.iter().copied()),
            "a restore has other logs than were asked for: {self:?}"
        );
        // The new producer ids can depend on the logs that were read.
        let is_comparable =
            |log: &&String| !log.starts_with("__transaction_state") || wanted.len() == truth.len();
        for log in logs.keys().filter(is_comparable) {
            assert!(logs[log] == truth[log], "a restore is not exact: {log} of {self:?}");
        }
    }
}

/// Flips a bit of any object, shortens it, lengthens it or removes it. Returns its name.
fn harm(objects: &mut Objects, rng: &mut Rng) -> Rc<str> {
    let (name, content) = objects.iter().nth(rng.up_to(objects.len() - 1)).expect("it is in range");
    let (name, mut content) = (Rc::clone(name), content.to_vec());
    let at = rng.up_to(content.len().saturating_sub(1));
    match rng.below(6) {
        0 if objects.len() > 1 => return objects.remove_entry(&name).expect("it was there").0,
        1 => content.truncate(at),
        2 => content.push(0),
        _ => content.get_mut(at).into_iter().for_each(|byte| *byte ^= 1 << rng.below(8)),
    }
    objects.insert(Rc::clone(&name), content.into());
    name
}

fn logs_of(disk: &TestDisk) -> Logs {
    let mut logs = Logs::new();
    for file in
        disk.files().iter().filter(|file| file.ends_with(".log") && !file.starts_with("__cluster_metadata"))
    {
        logs.entry(file.split('/').next().unwrap_or(file).to_owned()).or_default().extend(disk.content(file));
    }
    logs
}

fn topic_of(log: &str) -> &str {
    log.rsplit_once('-').map_or(log, |(topic, _)| topic)
}
