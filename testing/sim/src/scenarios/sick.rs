//! The bank on three brokers, one of which stays sick. Commits must resume at their usual pace while it is, no healthy broker may
//! be fenced, and the history must have no anomaly.

use std::rc::Rc;

use fencepost_history::{Event, Outcome};
use fencepost_kit::Rng;

use super::bank::{ACCOUNTS, auditor, habits};
use crate::actors::{Actor, Handle};
use crate::cast::ending::finish;
use crate::cast::producer::Dialect;
use crate::cast::reader::Bench;
use crate::cast::stage::Stage;
use crate::cast::teller::{Habits, TRANSFERS_MAX, teller};
use crate::cluster::{BROKERS, ClusterWorld, Promise, Setting, Sickness};
use crate::trace::{Summary, Trace};

/// A tenth of the defaults, whose ratios decide which remedy comes first.
const TIMERS: [Setting; 5] = [
    ("broker.session.timeout.ms", "900"),
    ("replica.fetch.wait.max.ms", "50"),
    ("replica.socket.timeout.ms", "3000"),
    ("replica.lag.time.max.ms", "3000"),
    ("fencepost.cluster.slow.replica.ms", "50"),
];
/// Commits resume within this time. It covers a handover, the lag time, and the timeout of a request between brokers.
const RESUME_MS: u64 = 9_000;
/// The steady teller then makes this many commits in this time. With a slow disk in any ISR it makes fewer.
const COMMITS_MIN: usize = 6;
const WINDOW_MS: u64 = 3_000;
const STEADY: u64 = 9;
const SYNC_MS_MAX: u64 = 5;

pub(super) fn run(seed: u64, trace: Trace) -> Summary {
    let mut rng = Rng::new(seed);
    let sickness = Sickness::ALL[seed as usize % Sickness::ALL.len()];
    let promise = match sickness {
        Sickness::SlowDisk => Promise::AnyPowerCut,
        _ => rng.pick(&[Promise::AnyPowerCut, Promise::OnePowerCut, Promise::AnyKill]),
    };
    let mut settings = TIMERS.to_vec();
    settings.push(("fencepost.cluster.handover", "true"));
    // A leader must also hand over if its followers lag for too long before it knows why.
    if rng.one_in(3) {
        settings.push(("replica.lag.time.max.ms", "300"));
    }
    let world = ClusterWorld::new(rng.fork(), promise, &settings, trace);
    world.cluster.limit_syncs(SYNC_MS_MAX);
    let (stage, bench) = (Stage::new(Handle::Cluster(Rc::clone(&world))), Bench::default());
    world.create_internal_topics();
    stage.create_topic(ACCOUNTS, &[]);

    let mut all: Vec<Actor> =
        vec![Box::pin(sicken(Rc::clone(&world), Rc::clone(&stage), sickness, rng.fork()))];
    all.extend(auditor(&stage, &bench));
    let dialect = rng.pick(&[Dialect::V1, Dialect::V2]);
    let steady = Habits::new("teller", STEADY, ACCOUNTS, dialect, TRANSFERS_MAX, 2_000);
    let group = Some("steady".to_owned());
    all.extend(teller(
        &stage,
        Habits { is_steady: true, stops_at_peace: true, pause_ms_max: 60, group, ..steady },
    ));
    for number in 0..rng.range(1, 3) {
        all.extend(teller(&stage, Habits { dialect, ..habits(&mut rng, number) }));
    }
    stage.run(all);
    finish(&stage, &bench, &[], 0);
    world.summary(stage.outcomes())
}

async fn sicken(world: Rc<ClusterWorld>, stage: Rc<Stage>, sickness: Sickness, mut rng: Rng) {
    let id = rng.pick(&BROKERS);
    world.sleep(rng.range(200, 1_000)).await;
    // It may come and go before it stays.
    for _ in 0..rng.pick(&[0, 0, 2]) {
        sickness.inject(&world, id, &mut rng);
        endure(&world, sickness, id, rng.below(1_500)).await;
        Sickness::cure(&world, id);
        endure(&world, sickness, id, rng.below(1_000)).await;
    }
    sickness.inject(&world, id, &mut rng);
    endure(&world, sickness, id, RESUME_MS).await;
    let before = steady_commits(&stage);
    endure(&world, sickness, id, WINDOW_MS).await;
    let commits = steady_commits(&stage) - before;
    let is_whole_run = stage.keeps(&format!("teller-{STEADY}"))
        && stage.handle.notebook().cut.steps(TRANSFERS_MAX) == TRANSFERS_MAX;
    assert!(
        commits >= COMMITS_MIN || !is_whole_run,
        "no progress: {commits} commits beside broker {id}, which is sick: {sickness:?}"
    );
    Sickness::cure(&world, id);
    world.note("peace");
    world.is_at_peace.set(true);
}

/// Lets time pass. Either end of a broken link may hand over, and otherwise only the sick broker may be fenced.
async fn endure(world: &ClusterWorld, sickness: Sickness, sick: i32, span_ms: u64) {
    let mut sleep = std::pin::pin!(world.sleep(span_ms));
    std::future::poll_fn(|context| {
        let fenced = BROKERS.into_iter().find(|id| *id != sick && world.cluster.is_fenced(*id));
        assert!(fenced.is_none() || sickness == Sickness::OneLink, "a healthy broker is fenced: {fenced:?}");
        sleep.as_mut().poll(context)
    })
    .await;
}

fn steady_commits(stage: &Stage) -> usize {
    let (notebook, name) = (stage.handle.notebook(), format!("teller-{STEADY}"));
    let history = notebook.history.borrow();
    let own = history.iter().filter(|entry| entry.client.starts_with(&name));
    own.filter(|entry| matches!(entry.event, Event::End { outcome: Outcome::Confirmed, .. })).count()
}
