//! The bank on three brokers whose controllers are emptied or restored from a backup, and then rebuilt.

use std::rc::Rc;

use fencepost_kit::Rng;

use super::bank::{ACCOUNTS, auditor, habits};
use crate::actors::{Actor, Handle};
use crate::cast::ending::finish;
use crate::cast::producer::Dialect;
use crate::cast::reader::Bench;
use crate::cast::stage::Stage;
use crate::cast::teller::{Habits, TRANSFERS_MAX, teller};
use crate::cluster::{ClusterWorld, Promise, rewind_quorum};
use crate::trace::{Summary, Trace};

/// The tellers begin this far apart, so that some get their producer ids after a backup, and some from the new controllers.
const STAGGER_MS: u64 = 4_000;
const TELLERS: u64 = 4;

pub(super) fn run(seed: u64, trace: Trace) -> Summary {
    let mut rng = Rng::new(seed);
    let promise = rng.pick(&[Promise::AnyPowerCut, Promise::AnyKill]);
    let world = ClusterWorld::new(rng.fork(), promise, &[], trace);
    let (stage, bench) = (Stage::new(Handle::Cluster(Rc::clone(&world))), Bench::default());
    world.create_internal_topics();
    stage.create_topic(ACCOUNTS, &[]);

    let mut all: Vec<Actor> = vec![Box::pin(rewind_quorum(Rc::clone(&world), rng.fork()))];
    all.extend(auditor(&stage, &bench));
    for number in 0..TELLERS {
        let habits = Habits {
            dialect: Dialect::V2,
            transfers: TRANSFERS_MAX - 1,
            stops_at_peace: true,
            pause_ms_max: 200,
            ..habits(&mut rng, number)
        };
        let (Some(teller), world) = (teller(&stage, habits), Rc::clone(&world)) else { continue };
        all.push(Box::pin(async move {
            world.sleep(number * STAGGER_MS).await;
            teller.await;
        }));
    }
    stage.run(all);
    finish(&stage, &bench, &[], 0);
    world.summary(stage.outcomes())
}
