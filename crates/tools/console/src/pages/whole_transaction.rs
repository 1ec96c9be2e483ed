//! One transaction, with its records in all partitions.

use fencepost_inspect::limits::RECORDS_MAX;
use fencepost_inspect::text::timestamp;
use fencepost_inspect::view::{Partition, WholeTransaction};
use maud::{Html, html};

use super::log::{key, record_link, value};
use crate::html::parts::*;
use crate::html::table::Table;
use crate::limits::TRANSACTION_RECORDS_MAX;
use crate::problem::Result;
use crate::url::Url;
use crate::visit::{Reply, Visit};

pub(super) async fn one(visit: &Visit) -> Result<Reply> {
    let (url, partition) = (&visit.url, visit.partition()?);
    let offset: i64 = url.require_number("offset")?;
    let source = visit.source("txn show", Some(&partition.to_string()), &["--offset", &offset.to_string()]);
    let records_max = match (visit.sees_records, visit.wants_json()) {
        (false, _) => 0,
        (true, true) => RECORDS_MAX,
        (true, false) => Table::rows_needed(url).min(TRANSACTION_RECORDS_MAX),
    };
    let view = visit.inspector.whole_transaction(&partition, offset, records_max).await?;
    if visit.wants_json() {
        return source.json(&view);
    }
    let body = html! {
        (omissions(&view.omissions))
        div.columns { section.card { (summary(&view)) } div { (partitions(url, &view)) } }
        h2 { "Records" }
        @if visit.sees_records { (records(url, &view)) } @else { p.empty { "Records are shown on another machine only after a login." } }
    };
    visit.partition_page(
        &partition,
        &format!("The transaction at offset {offset}, in all its partitions."),
        &source,
        body,
    )
}

fn summary(view: &WholeTransaction) -> Html {
    facts(&[
        (
            "Transactional id",
            producer(view.transactional_id.as_deref(), view.producer_id, view.producer_epoch.into()),
        ),
        (
            "Outcome",
            html! { (outcome(view.outcome)) @if let Some(cause) = &view.cause { small { "cause: " (name(cause)) } } },
        ),
        match &view.client {
            Some(it) => ("Client", client(Some(it))),
            None => ("The id's last client", client(view.last_client.as_ref())),
        },
        ("Began", when(view.started_at_ms, view.at_ms)),
        ("Ended", when(view.ended_at_ms, view.at_ms)),
    ])
}

fn partitions(url: &Url, view: &WholeTransaction) -> Html {
    Table::new("Partitions", "Partition|#First offset|#Marker|#Records", "").second().show(
        url,
        &view.partitions,
        |it| {
            vec![
                partition_link(&it.topic, it.partition),
                number(it.first_offset),
                number(it.marker_offset),
                html! { (it.record_count) @if it.partial { small { "or more" } } },
            ]
        },
    )
}

fn records(url: &Url, view: &WholeTransaction) -> Html {
    let total = usize::try_from(view.record_count).unwrap_or(0);
    let table = Table::new("Records", "Partition|#Offset|Key|Value|Timestamp", "It has no records.");
    let table = table.of(total.min(TRANSACTION_RECORDS_MAX)).show(url, &view.records, |it| {
        vec![
            html! { (name(&it.topic)) "/" (it.partition) },
            record_link(&Partition::new(&it.topic, it.partition), it.record.offset),
            key(&it.record),
            value(&it.record),
            html! { time.dim { (timestamp(it.record.timestamp_ms)) } },
        ]
    });
    html! {
        @if total > TRANSACTION_RECORDS_MAX {
            p.dim { "These are the first " (TRANSACTION_RECORDS_MAX) " of " (total) ". The command shows more with --limit." }
        }
        (table)
    }
}
