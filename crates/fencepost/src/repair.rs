//! `fencepost repair`: cuts the damage out of the logs of a stopped broker, so that it serves them again.

use clap::Args;
use fencepost_cli::{Failure, Plan, Program, Session, Spec, Table};
use fencepost_inspect::view::Partition;
use fencepost_server::{DamagedLog, Repair, plan_repair, run_repair};

use crate::serve::{SettingsArguments, read_settings};

fencepost_inspect::view! {
    /// The damaged logs, and what their repair removes.
    struct Report {
        /// Whether files were changed. Never with `--dry-run`.
        repaired: bool,
        /// The number of logs that were checked.
        checked: usize,
        /// The damaged ones.
        partitions: Vec<Damaged>,
        /// The transactions that the cuts touch.
        transactions: Vec<Touched>,
        /// The journals that a crash has left. They are replayed first, except with `--dry-run`.
        journals: Vec<Journal>,
    }

    struct Journal {
        /// Its log directory.
        directory: String,
        /// Why only its beginning can be replayed.
        damage: Option<String>,
    }

    struct Damaged {
        /// Such as `orders/0`.
        partition: String,
        /// Its log directory.
        directory: String,
        /// The first thing that is wrong, with its file.
        problem: String,
        /// The first offset that goes; none if no record does.
        first_offset: Option<i64>,
        /// The last offset that goes, as far as checkpoints and intact batches tell.
        last_offset: Option<i64>,
        /// The offset that the next record gets.
        next_offset: i64,
        /// The bytes of batches that go.
        bytes: u64,
        /// Transactions that go entirely, beyond the 1,000 that are listed.
        unlisted_transactions: u64,
        /// The directory that keeps the removed files.
        kept_in: Option<String>,
    }

    struct Touched {
        /// Such as `orders/0`.
        partition: String,
        /// Its transactional id, if this broker has it.
        transactional_id: Option<String>,
        /// Its producer.
        producer_id: Option<i64>,
        /// Its first offset.
        first_offset: Option<i64>,
        /// Its readable records that go.
        records_cut: Option<u64>,
        /// `commit` or `abort`: its producer's next readable marker, which goes too.
        marker_cut: Option<&'static str>,
        /// `left_open` if it begins before the cut, `removed` if after it, or `state_reverted` for a cut in `__transaction_state`.
        effect: &'static str,
    }
}

/// Command-line arguments.
#[derive(Args)]
pub struct RepairArguments {
    /// The partitions to check and repair [default: all].
    #[arg(value_name = "TOPIC/PARTITION")]
    partitions: Vec<Partition>,
    #[command(flatten)]
    settings: SettingsArguments,
}

impl Program for RepairArguments {
    const SPEC: Spec = Spec::new("repair", "Cut the damage out of a stopped broker's logs, and keep what is cut")
        .examples(&[
            ("See which offsets and transactions would go", "repair --data fencepost-data --dry-run"),
            ("Bring an offline partition back", "repair orders/0 --config server.properties"),
        ])
        .prints::<Report>(&[
            Table::new(
                "partitions",
                "partition FIRST-CUT=first_offset LAST-CUT=last_offset bytes +next_offset +directory problem kept_in",
            ),
            Table::new("transactions", "partition transactional_id producer_id first_offset records_cut marker_cut effect"),
        ])
        .offline()
        .changes();

    fn run(self, session: &Session) -> Result<(), Failure> {
        let hint = "stop the broker, and give this command the same --config, --data and -X as `serve`";
        let settings = read_settings(&self.settings, None, None).map_err(Failure::local)?;
        let only: Vec<_> = self.partitions.into_iter().map(|it| (it.topic, it.partition)).collect();
        let plan = || plan_repair(&settings, &only).map_err(|error| Failure::local(error).hint(hint));
        let mut repair = plan()?;
        let journals = settle_journals(session, &repair)?;
        if !journals.is_empty() && !session.is_dry_run() {
            repair.replay_journals().map_err(|error| Failure::local(error).hint(RETRY))?;
            repair = plan()?;
        }
        repair.unchecked.iter().for_each(|why| session.warn(format!("not checked: {why}")));
        let repairs = !repair.damaged.is_empty() && !session.is_dry_run();
        if repairs {
            let effects: Vec<String> = repair.damaged.iter().map(effect).collect();
            session.approve(&Plan::dangerous(effects.join(" ")))?;
            run_repair(&mut repair).map_err(|error| Failure::local(error).hint(RETRY))?;
        }
        let report = Report { journals, ..Report::of(&repair, repairs) };
        session.print(&report)?;
        session.flush()?;
        report.explain(session);
        if repair.unchecked.is_empty() {
            return Ok(());
        }
        Err(Failure::found("some logs could not be checked")
            .hint("`fencepost help storage` explains the repair"))
    }
}

/// Lists the journals. The replay of a damaged one needs a confirmation.
fn settle_journals(session: &Session, repair: &Repair) -> Result<Vec<Journal>, Failure> {
    let mut journals = Vec::new();
    for (directory, damage) in repair.journals() {
        if let Some(damage) = damage {
            let effect = format!(
                "The journal of {directory} is replayed only in part: {damage}. If the machine has crashed, the last \
                 acknowledged records may be lost, and a transaction may be torn."
            );
            if session.is_dry_run() {
                session.warn(effect);
            } else {
                session.approve(&Plan::dangerous(effect))?;
            }
        }
        journals.push(Journal { directory: directory.to_owned(), damage: damage.map(str::to_owned) });
    }
    Ok(journals)
}

/// What the repair of one log does, for the confirmation.
fn effect(log: &DamagedLog) -> String {
    let (damaged, losses) = (Damaged::of(log), log.losses());
    let transactions =
        (losses.transactions.len() + log.reverted_ids.len()) as u64 + losses.unlisted_transactions;
    let offsets = match damaged.first_offset.zip(damaged.last_offset) {
        Some((first, last)) => format!("offsets {first} to {last}"),
        None => "no readable record".to_owned(),
    };
    format!("{} loses {offsets} (bytes: {}, transactions: {transactions}).", damaged.partition, losses.bytes)
}

impl Report {
    fn of(repair: &Repair, repaired: bool) -> Self {
        let mut transactions = Vec::new();
        for log in &repair.damaged {
            let losses = log.losses();
            transactions.extend(losses.transactions.iter().map(|txn| Touched {
                partition: name_of(log),
                transactional_id: repair.transactional_ids.get(&txn.producer_id).map(ToString::to_string),
                producer_id: Some(txn.producer_id.0),
                first_offset: Some(txn.first_offset.0),
                records_cut: Some(txn.records),
                marker_cut: txn.marker.map(|result| if result.is_commit() { "commit" } else { "abort" }),
                effect: if txn.first_offset < losses.first_offset { LEFT_OPEN } else { "removed" },
            }));
            transactions.extend(log.reverted_ids.iter().map(|id| Touched {
                partition: name_of(log),
                transactional_id: Some(id.to_string()),
                producer_id: None,
                first_offset: None,
                records_cut: None,
                marker_cut: None,
                effect: "state_reverted",
            }));
        }
        Self {
            repaired,
            checked: repair.checked,
            partitions: repair.damaged.iter().map(Damaged::of).collect(),
            transactions,
            journals: Vec::new(),
        }
    }

    fn explain(&self, session: &Session) {
        for Journal { directory, .. } in &self.journals {
            let verb = if session.is_dry_run() { "would replay" } else { "replayed" };
            session.note(format!("{verb} the journal of {directory}"));
        }
        for log in self.partitions.iter().filter(|log| log.unlisted_transactions > 0) {
            session.note(format!(
                "{}: {} more transactions go entirely",
                log.partition, log.unlisted_transactions
            ));
        }
        if self.partitions.is_empty() {
            session.note(format!("no damage found (logs checked: {})", self.checked));
        } else if !self.repaired {
            session.note("dry run: nothing was changed");
        } else if self.partitions.iter().any(|log| log.first_offset.is_some()) {
            session.hint("new records reuse the offsets that were cut; move groups beyond them back with `fencepost group seek`");
        }
        if self.repaired && self.transactions.iter().any(|txn| txn.effect == LEFT_OPEN) {
            session.hint(
                "once the broker runs, `fencepost txn who-holds` shows whether a transaction is still open",
            );
        }
    }
}

const RETRY: &str = "nothing is lost; remove the cause and run this command again";
const LEFT_OPEN: &str = "left_open";

impl Damaged {
    fn of(log: &DamagedLog) -> Self {
        let losses = log.losses();
        let has_offsets = losses.end_offset > losses.first_offset;
        Self {
            partition: name_of(log),
            directory: log.directory.clone(),
            problem: log.problem().to_owned(),
            first_offset: has_offsets.then_some(losses.first_offset.0),
            last_offset: has_offsets.then_some(losses.end_offset.0 - 1),
            next_offset: losses.first_offset.0,
            bytes: losses.bytes,
            unlisted_transactions: losses.unlisted_transactions,
            kept_in: log.kept_in.clone(),
        }
    }
}

fn name_of(log: &DamagedLog) -> String {
    format!("{}/{}", log.partition().topic, log.partition().partition)
}
