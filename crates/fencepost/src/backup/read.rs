//! `backup list` and `backup verify`.

use std::time::Duration;

use clap::Args;
use fencepost_cli::prelude::*;
use fencepost_inspect::text;

use super::store::{Location, POINT_TABLE, Point, failure, millis};

fencepost_inspect::view! {
    struct Verification {
        /// The number of points.
        points: usize,
        /// The number of objects that they need.
        objects: u64,
        /// Their size.
        size_bytes: u64,
        /// The newest point.
        newest: Option<Point>,
        /// A sentence for each entry or object that is damaged or missing.
        damage: Vec<String>,
    }
}

#[derive(Args)]
pub struct List {
    #[command(flatten)]
    store: Location,
}

#[derive(Args)]
pub struct Verify {
    #[command(flatten)]
    store: Location,
    /// Also fail if the newest point is older than this.
    #[arg(long, value_name = "DURATION", value_parser = parse::duration)]
    max_age: Option<Duration>,
}

impl Command for List {
    const SPEC: Spec = Spec::new("backup list", "List the points of a store, oldest first")
        .examples(&[("See to which times you can go back", "backup list backups")])
        .prints::<Vec<Point>>(POINT_TABLE)
        .offline();

    async fn run(&self, session: &Session) -> Result<(), Failure> {
        let (points, damage) = self.store.open(false)?.0.list().await.map_err(failure)?;
        session.print(&Vec::from_iter(points.into_iter().map(Point::from)))?;
        report(session, &damage)
    }
}

impl Command for Verify {
    const SPEC: Spec = Spec::new("backup verify", "Read all that the points of a store need, and check it")
        .examples(&[("Check that a backup is whole and recent", "backup verify backups --max-age 1m")])
        .prints::<Verification>(&[Table::new(
            "",
            "points objects size_bytes newest.point newest.time_ms DAMAGED=#damage",
        )])
        .offline()
        .threaded();

    async fn run(&self, session: &Session) -> Result<(), Failure> {
        // Reading a large store takes longer than any useful --max-age.
        let began_ms = text::now_ms();
        let found = fencepost_backup::verify(&self.store.open(false)?.0).await.map_err(failure)?;
        let newest = found.points.last();
        session.print(&Verification {
            points: found.points.len(),
            objects: found.objects,
            size_bytes: found.bytes,
            newest: newest.cloned().map(Point::from),
            damage: found.damage.clone(),
        })?;
        report(session, &found.damage)?;
        let problem = match newest.map(|head| began_ms.saturating_sub(head.time_ms)) {
            None => "the store has no point".to_owned(),
            Some(age_ms) if self.max_age.is_some_and(|max| age_ms > millis(max)) => {
                format!("the newest point is {} old", text::duration(age_ms))
            }
            Some(_) => return Ok(()),
        };
        Err(Failure::found(problem).hint("check that `fencepost backup run` is running, and read its log"))
    }
}

fn report(session: &Session, damage: &[String]) -> Result<(), Failure> {
    damage.iter().for_each(|text| session.warn(text));
    if damage.is_empty() {
        return Ok(());
    }
    Err(Failure::found("the store is damaged")
        .hint("unless its newest point is whole, begin a new store now"))
}
