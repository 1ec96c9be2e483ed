//! The commands that ask the coordinators.

use std::time::Duration;

use clap::Args;
use clap::builder::PossibleValuesParser;
use fencepost_advice::Mistake;
use fencepost_events::Kind;
use fencepost_inspect::view::{Events, Transaction, TransactionFilter, Transactions};
use fencepost_types::TRANSACTION_STATE_NAMES;

use super::arguments::{Id, is_table, millis};
use crate::prelude::*;

/// A list describes and prints this many idle ids at a time.
const HELD_IDS_MAX: usize = 5_000;

/// The states that a list can show. A dead id is never listed.
fn states() -> impl Iterator<Item = &'static str> {
    TRANSACTION_STATE_NAMES.into_iter().filter(|name| *name != "Dead")
}

#[derive(Args)]
pub struct List {
    /// Only ids with an open transaction.
    #[arg(long)]
    open: bool,
    /// Only transactions that have been open for this long, such as 30s.
    #[arg(long, value_name = "DURATION", value_parser = parse::duration)]
    older_than: Option<Duration>,
    /// The same in milliseconds, as Kafka's tool takes it; -1 is no filter.
    #[arg(long, value_name = "MS", allow_negative_numbers = true, conflicts_with = "older_than")]
    duration_filter: Option<i64>,
    /// Only ids in one of these states.
    #[arg(long, value_delimiter = ',', value_parser = PossibleValuesParser::new(states()), ignore_case = true)]
    state: Vec<String>,
    /// Only ids with one of these producer ids.
    #[arg(long, value_name = "N", value_delimiter = ',')]
    producer_id: Vec<i64>,
    /// Only ids that this regular expression matches as a whole (Kafka 4.1 and later).
    #[arg(long, visible_alias = "transactional-id-pattern", value_name = "REGEX")]
    pattern: Option<String>,
    /// Show at most this many.
    #[arg(long, value_name = "N")]
    limit: Option<usize>,
}

impl Command for List {
    const SPEC: Spec = Spec::new("txn list", "List transactional ids, the oldest open transaction first")
        .aliases(&["ls", "--list"])
        .examples(&[
            ("Follow the open transactions", "txn list --open --watch"),
            ("See which clients use which transaction version", "txn list -o wide"),
        ])
        .prints::<Transactions>(&[Table::new(
            "transactions",
            "transactional_id state producer_id EPOCH=producer_epoch AGE=age_ms TIME_LEFT=timeout_left_ms \
             +TIMEOUT=timeout_ms +coordinator +VERSION=transaction_version +last_client",
        )])
        .watchable();

    async fn run(&self, session: &Session) -> Result<(), Failure> {
        let states = states().filter(|state| self.state.iter().any(|it| it.eq_ignore_ascii_case(state)));
        let older_than = self.older_than.map(millis).or(self.duration_filter.filter(|ms| *ms >= 0));
        let filter = TransactionFilter {
            states: states.map(String::from).collect(),
            producer_ids: self.producer_id.clone(),
            open_for_ms: older_than.or(self.open.then_some(0)),
            pattern: self.pattern.clone(),
            limit: self.limit,
        };
        // The warning about producer ids needs all rows, and there is at most one for each of them.
        let held_max = if filter.producer_ids.is_empty() { HELD_IDS_MAX } else { usize::MAX };
        let inspector = session.inspector().await?;
        let (mut view, rest) = inspector.first_transactions(&filter, held_max).await?;
        let mut shown = view.transactions.len();
        for ids in rest.chunks(HELD_IDS_MAX) {
            session.print_part(&view)?;
            inspector.next_transactions(&mut view, &filter, ids).await;
            shown += view.transactions.len();
        }
        session.print(&view)?;
        if view.total > shown && is_table(session) {
            session.note(format!("Showing {shown} of {} ids.", view.total));
        }
        if view.omissions.is_empty() {
            warn_of_unmatched(session, &filter, &view);
        }
        session.require_complete(&view.omissions)
    }
}

/// Asking again without the states could list millions of ids, so the warning names them instead.
fn warn_of_unmatched(session: &Session, filter: &TransactionFilter, view: &Transactions) {
    let is_narrowed = !filter.states.is_empty() || filter.open_for_ms.is_some();
    let what = if is_narrowed { "transactional id of that state or age" } else { "transactional id" };
    session.warn_unmatched("--pattern", filter.pattern.iter().filter(|_| view.total == 0), what);
    // `--limit` may hide the id of a producer.
    if view.total == view.transactions.len() {
        let is_unmatched = |id: &&i64| view.transactions.iter().all(|it| it.producer_id != **id);
        session.warn_unmatched("--producer-id", filter.producer_ids.iter().filter(is_unmatched), what);
    }
}

#[derive(Args)]
pub struct Describe {
    #[command(flatten)]
    id: Id,
}

impl Command for Describe {
    const SPEC: Spec = Spec::new("txn describe", "Show the coordinator's state of a transactional id")
        .aliases(&["--describe"])
        .examples(&[("See its partitions and the time left", "txn describe billing-1")])
        .prints::<Transaction>(&[
            Table::new(
                "",
                "transactional_id state coordinator producer_id EPOCH=producer_epoch TIMEOUT=timeout_ms \
                 STARTED=started_at_ms TIME_LEFT=timeout_left_ms VERSION=transaction_version last_client",
            ),
            Table::new("partitions", "topic partition marker"),
        ])
        .one_row()
        .watchable();

    async fn run(&self, session: &Session) -> Result<(), Failure> {
        session.print(&session.inspector().await?.transaction(self.id.get()).await?)
    }
}

#[derive(Args)]
pub struct History {
    #[command(flatten)]
    id: Id,
}

impl Command for History {
    const SPEC: Spec =
        Spec::new("txn history", "Show what last happened to a transactional id, and why (Fencepost only)")
            .examples(&[("Find out why a producer was fenced", "txn history billing-1")])
            .prints::<Events>(&[Table::new(
                "events",
                "TIME=at_ms event +producer_id EPOCH=producer_epoch client message +fields",
            )])
            .watchable();

    async fn run(&self, session: &Session) -> Result<(), Failure> {
        let view = session.inspector().await?.history(self.id.get()).await?;
        print_events(session, &view)
    }
}

#[derive(Args)]
pub struct FencingLog {
    /// Only the events of this transactional id.
    #[arg(add = complete::transactional_ids())]
    id: Option<String>,
    /// Show the latest N.
    #[arg(long, value_name = "N", default_value_t = 100)]
    limit: usize,
}

impl Command for FencingLog {
    const SPEC: Spec =
        Spec::new("txn fencing-log", "Show recent refusals of producers, and their causes (Fencepost only)")
            .examples(&[("See who was fenced lately", "txn fencing-log")])
            .prints::<Events>(&[Table::new(
                "events",
                "TIME=at_ms event transactional_id +producer_id +EPOCH=producer_epoch client message +fields",
            )])
            .watchable();

    async fn run(&self, session: &Session) -> Result<(), Failure> {
        let view = session.inspector().await?.fencing_log(self.id.as_deref(), self.limit).await?;
        let printed = print_events(session, &view);
        if is_table(session) && view.events.iter().any(|it| it.event == Kind::ProducerFenced.name()) {
            note_shared_ids(session, &view).await?;
        }
        printed
    }
}

/// One takeover looks like another, so the log alone does not show that two instances take turns.
async fn note_shared_ids(session: &Session, view: &Events) -> Result<(), Failure> {
    let findings = session.inspector().await?.advice(&[]).await.map(|it| it.findings).unwrap_or_default();
    for it in findings.iter().filter(|it| it.name == Mistake::SharedId.name()) {
        if view.events.iter().any(|event| event.transactional_id == it.transactional_id) {
            let (id, verb) = (it.subject().unwrap_or_default(), if it.guess { "may be" } else { "is" });
            session.warn(format!("{id} {verb} shared ({}). {} {}", it.name, it.evidence, it.remedy));
        }
    }
    Ok(())
}

fn print_events(session: &Session, view: &Events) -> Result<(), Failure> {
    session.print(view)?;
    if view.events.is_empty() && is_table(session) {
        session.note(
            "A broker remembers only recent events, and no refusal from before its startup. Its log has more.",
        );
    }
    session.require_complete(&view.omissions)
}
