//! Transactional ids, their history, and the fencing log.

use fencepost_inspect::InspectError;
use fencepost_inspect::limits::EVENTS_MAX;
use fencepost_inspect::text;
use fencepost_inspect::view::{Event, Events, MarkerState, Transaction, TransactionFilter};
use maud::{Html, html};

use crate::html::parts::*;
use crate::html::table::Table;
use crate::problem::Result;
use crate::url::Url;
use crate::visit::{Reply, Source, Visit};

pub(super) async fn all(visit: &Visit) -> Result<Reply> {
    let url = &visit.url;
    let filter = TransactionFilter {
        open_for_ms: url.is("open").then_some(0),
        pattern: url.get("q").map(containing),
        limit: (!visit.wants_json()).then(|| Table::rows_needed(url)),
        ..TransactionFilter::default()
    };
    let mut options = Vec::from_iter(url.is("open").then_some("--open"));
    options.extend(filter.pattern.iter().flat_map(|pattern| ["--pattern", pattern]));
    let (source, view) =
        (visit.source("txn list", None, &options), visit.inspector.transactions(&filter).await?);
    if visit.wants_json() {
        return source.json(&view);
    }
    let columns = "Transactional id|State|Started|#Timeout left|#Partitions|Last client|#Coordinator";
    let table = Table::new("Transactional ids", columns, "No transactional id was found.").of(view.total);
    let table = table.show(url, &view.transactions, |it| {
        let missing = it.partitions.iter().filter(|it| it.marker == MarkerState::Missing).count();
        vec![
            producer(Some(&it.transactional_id), it.producer_id, it.producer_epoch.into()),
            state(&it.state),
            when(it.started_at_ms, view.at_ms),
            timeout_left(it),
            html! { (it.partitions.len()) @if missing > 0 { small { (missing) " without marker" } } },
            client(it.last_client.as_ref()),
            plain(&it.coordinator),
        ]
    });
    let body = html! {
        (omissions(&view.omissions))
        div.tools { (search(url, "q", "Part of an id", &["open"])) (switch(url, "open", "All", "Open only")) }
        (table)
    };
    visit.page(
        "Transactional ids",
        "As their coordinators see them, the oldest open transaction first.",
        &source,
        body,
    )
}

pub(super) async fn one(visit: &Visit) -> Result<Reply> {
    let id = visit.url.require("id")?;
    let view = match visit.inspector.transaction(id).await {
        // An id that has expired still has its history.
        Err(error @ InspectError::NotFound { .. }) if !visit.wants_json() => {
            return Box::pin(history(visit)).await.map_err(|_| error.into());
        }
        view => view?,
    };
    let describe = visit.source("txn describe", Some(id), &[]);
    if visit.wants_json() {
        return describe.json(&view);
    }
    let partitions =
        Table::new("Partitions", "Partition|Marker", "No partition is in an open transaction.").second();
    let partitions = partitions.show(&visit.url, &view.partitions, |it| {
        let (tone, text) = match it.marker {
            MarkerState::NotDue => (Tone::Open, "not due"),
            MarkerState::Missing => (Tone::Warn, "missing"),
            MarkerState::Done => (Tone::Good, "done"),
        };
        vec![partition_link(&it.topic, it.partition), badge(tone, text)]
    });
    let history = visit.inspector.history(id).await;
    let body = html! {
        div.columns {
            section.card {
                (facts(&[
                    ("State", state(&view.state)),
                    ("Producer", html! { (view.producer_id) ", epoch " (view.producer_epoch) }),
                    ("Started", when(view.started_at_ms, visit.inspector.now_ms())),
                    ("Timeout left", timeout_left(&view)),
                    ("Last client", client(view.last_client.as_ref())),
                    ("Transaction version", number(view.transaction_version.map(i64::from))),
                    ("Coordinator", html! { "broker " (view.coordinator) }),
                ]))
                div.tools {
                    @if history.is_ok() { a.button href=(Url::new("fencing").with("id", &id)) { "Its fencing log" } }
                    (fence_button(visit, Some(id)))
                }
            }
            div { (partitions) }
        }
        @match &history {
            Ok(history) => {
                div.title { h2 { "History" } (source(&history_source(visit, id))) }
                (events(&visit.url, history))
            }
            Err(error) => { h2 { "History" } p.empty { "Not available: " (prose(&error.to_string())) } }
        }
    };
    visit.page(id, "A transactional id, as its coordinator sees it.", &describe, body)
}

pub(super) async fn history(visit: &Visit) -> Result<Reply> {
    let id = visit.url.require("id")?;
    let (source, view) = (history_source(visit, id), visit.inspector.history(id).await?);
    if visit.wants_json() {
        return source.json(&view);
    }
    visit.page(
        id,
        "The history of a transactional id, which outlasts its expiry.",
        &source,
        events(&visit.url, &view),
    )
}

pub(super) async fn fencing_log(visit: &Visit) -> Result<Reply> {
    let id = visit.url.get("id");
    let source = visit.source("txn fencing-log", id, &["--limit", &EVENTS_MAX.to_string()]);
    let view = visit.inspector.fencing_log(id, EVENTS_MAX).await?;
    if visit.wants_json() {
        return source.json(&view);
    }
    let body = html! {
        div.tools { (search(&visit.url, "id", "Why was this transactional id fenced?", &[])) }
        @if let Some(why) = id.and(view.why_fenced()) { (notice(Tone::Warn, "Why it was fenced", prose(&why.message))) }
        (events(&visit.url, &view))
    };
    visit.page(
        "Fencing log",
        "Recent refusals of producers and what led to them, the newest first.",
        &source,
        body,
    )
}

fn history_source(visit: &Visit, id: &str) -> Source {
    visit.source("txn history", Some(id), &[]).at(Url::new("history").with("id", &id))
}

fn events(url: &Url, view: &Events) -> Html {
    let newest_first: Vec<&Event> = view.events.iter().rev().collect();
    let table = Table::new(
        "Events",
        "Time|Event|What happened|Transactional id|Asked by",
        "The brokers remember no such event.",
    );
    let table = table.show(url, &newest_first, |it| {
        let fields: String =
            it.fields.iter().map(|(name, value)| format!("{name}={} ", clip(value, 60))).collect();
        let is_refusal = it.event.ends_with("fenced") || it.event.ends_with("rejected");
        vec![
            when(Some(it.at_ms), view.at_ms),
            badge(if is_refusal { Tone::Bad } else { Tone::Quiet }, &it.event),
            html! { details { summary { (prose(&it.message)) } code.dim { (prose(&fields)) } } },
            match (it.producer_id, it.producer_epoch) {
                (Some(producer_id), Some(epoch)) => {
                    producer(it.transactional_id.as_deref(), producer_id, epoch.into())
                }
                _ => id_link(it.transactional_id.as_deref()),
            },
            client(it.client.as_ref()),
        ]
    });
    html! { (omissions(&view.omissions)) (table) }
}

fn timeout_left(it: &Transaction) -> Html {
    if it.never_times_out() {
        return plain(&"no timeout");
    }
    html! {
        @if it.timeout_left_ms.is_some_and(|left| left < 0) { (badge(Tone::Warn, "overdue")) } @else { (duration(it.timeout_left_ms)) }
        small { "of " (text::duration(it.timeout_ms.into())) }
    }
}

/// The regular expression for the ids that contain `part`.
fn containing(part: &str) -> String {
    let escaped =
        part.chars().flat_map(|c| [r"\.+*?()|[]{}^$".contains(c).then_some('\\'), Some(c)]).flatten();
    format!("(?s).*{}.*", escaped.collect::<String>())
}
