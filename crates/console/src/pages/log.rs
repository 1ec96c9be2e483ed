//! What a partition holds: its transactions, records and producers.

use fencepost_inspect::limits::TIMELINE_OFFSETS_MAX;
use fencepost_inspect::view::{Excerpt, Extent, Outcome, Partition, Producer, Scope, Timeline, Window};
use maud::{Markup, html};

use crate::html::chart;
use crate::html::parts::*;
use crate::html::table::Table;
use crate::limits::ROWS_MAX;
use crate::problem::Result;
use crate::url::Url;
use crate::visit::{Reply, Source, Visit};

/// The offsets in a timeline before any zoom.
const TIMELINE_OFFSETS: usize = 100;
/// The factor of one step of zoom, and the fewest offsets that it leads to.
const ZOOM: i64 = 4;
/// The batches that a partition remembers of a producer.
const BATCHES_MAX: usize = 5;

pub(super) async fn timeline(visit: &Visit) -> Result<Reply> {
    let (partition, window, source) = asked(visit, "txn timeline", TIMELINE_OFFSETS, &[])?;
    let (url, view) = (&visit.url, visit.inspector.timeline(&partition, window).await?);
    if visit.wants_json() {
        return source.json(&view);
    }
    let (extent, records) =
        (&view.extent, Url::of_partition("records", &partition.topic, partition.partition));
    let columns = "Transactional id|Outcome|#First offset|#Marker|#Records|Began|#Duration|First records";
    let table = Table::new("Transactions", columns, "No transaction wrote to these offsets.").show(url, &view.spans, |it| {
        vec![
            producer(it.transactional_id.as_deref(), it.producer_id, it.producer_epoch.into()),
            html! { (outcome(it.outcome)) @if let Some(cause) = &it.cause { small { "cause: " (name(cause)) } } },
            html! { a href=(records.with("from", &it.first_offset)) { (it.first_offset) } },
            number(it.marker_offset),
            plain(&it.record_count),
            when(Some(it.first_at_ms), view.at_ms),
            duration(chart::length_ms(it, view.at_ms)),
            few(&mut it.sample.iter().map(|record| html! { code { (record_line(record)) } })),
        ]
    });
    let body = html! {
        div.tools {
            (search(url, "from", "From offset", &["topic", "partition", "count", "by_time"]))
            (switch(url, "by_time", "By offset", "By time"))
            (zoom(url, &view))
            (pan(url, extent, window))
        }
        (chart::timeline(&view, url.is("by_time")))
        (table)
    };
    visit.partition_page(&partition, &about(extent), &source, body)
}

pub(super) async fn records(visit: &Visit) -> Result<Reply> {
    let (url, only_visible) = (&visit.url, visit.url.is("visible"));
    let (partition, window, source) =
        asked(visit, "txn records", ROWS_MAX, only_visible.then_some("--visible").as_slice())?;
    let mut view = visit.inspector.records(&partition, window).await?;
    view.records.retain(|it| it.visible || !only_visible);
    if visit.wants_json() {
        return source.json(&view);
    }
    let empty =
        if only_visible { "A read_committed reader gets nothing from these offsets." } else { "No records." };
    let table =
        Table::new("Records", "#Offset|Outcome|read_committed|Key|Value|#Producer|#Epoch|Timestamp", empty);
    let table = table.show(url, &view.records, |it| {
        let fate = match it.outcome {
            _ if it.visible => "delivered",
            Outcome::Plain | Outcome::Committed | Outcome::Undecided | Outcome::Unknown => "held back",
            Outcome::Aborted | Outcome::CommitMarker | Outcome::AbortMarker | Outcome::Control => "skipped",
        };
        vec![
            html! { (it.offset) @if it.offset == view.extent.last_stable_offset { small { "last stable" } } },
            outcome(it.outcome),
            plain(&fate),
            excerpt(it.key.as_ref()),
            excerpt(it.value.as_ref()),
            number(it.producer_id),
            number(it.producer_epoch.map(i64::from)),
            html! { time.dim { (fencepost_inspect::text::timestamp(it.timestamp_ms)) } },
        ]
    });
    let body = html! {
        div.tools {
            (search(url, "from", "From offset", &["topic", "partition", "count", "visible"]))
            (switch(url, "visible", "Everything", "What read_committed sees"))
            (pan(url, &view.extent, window))
        }
        (table)
    };
    visit.partition_page(&partition, &about(&view.extent), &source, body)
}

pub(super) async fn producers(visit: &Visit) -> Result<Reply> {
    let partition = visit.partition()?;
    let source = visit.source("txn describe-producers", Some(&partition.to_string()), &[]);
    let view = visit.inspector.producers(&Scope::from(&partition)).await?;
    if visit.wants_json() {
        return source.json(&view);
    }
    let columns = "Producer|Transaction|#Last sequence|Last write|Last client|Expires|Remembered batches";
    let table =
        Table::new("Producers", columns, "No producer was found.").show(&visit.url, &view.producers, |it| {
            vec![
                producer(it.transactional_id.as_deref(), it.producer_id, it.producer_epoch),
                it.start_offset.map_or_else(
                    || badge(Tone::Quiet, "idle"),
                    |at| badge(Tone::Open, &format!("open from {at}")),
                ),
                number(Some(it.last_sequence.into()).filter(|sequence| *sequence >= 0)),
                when(it.last_write_at_ms, view.at_ms),
                client(it.last_client.as_ref()),
                when(it.expires_at_ms, view.at_ms),
                batches(it),
            ]
        });
    let body = html! { (omissions(&view.omissions)) (table) };
    visit.partition_page(&partition, "The producers that this partition remembers.", &source, body)
}

fn batches(producer: &Producer) -> Markup {
    or_dash(producer.batches.as_ref().filter(|all| !all.is_empty()).map(|all| html! {
        @for it in all.iter().take(BATCHES_MAX) {
            small { "sequences " (it.first_sequence) "–" (it.last_sequence) " at offsets " (it.first_offset) "–" (it.last_offset) }
        }
    }))
}

/// The stretch of a log that the URL asks for, with `count` offsets unless it says otherwise.
fn asked(
    visit: &Visit,
    command: &'static str,
    count: usize,
    flags: &[&str],
) -> Result<(Partition, Window, Source)> {
    let (partition, url) = (visit.partition()?, &visit.url);
    let window = Window {
        from: url.number("from")?,
        count: url.number("count")?.unwrap_or(count).clamp(1, TIMELINE_OFFSETS_MAX),
    };
    let count = window.count.to_string();
    let mut options = Vec::from_iter(url.get("from").into_iter().flat_map(|from| ["--from", from]));
    options.extend(["--count", &count].iter().chain(flags));
    let source = visit.source(command, Some(&partition.to_string()), &options);
    Ok((partition, window, source))
}

fn about(it: &Extent) -> String {
    format!(
        "Log start {}, last stable offset {}, high watermark {}.",
        it.log_start_offset, it.last_stable_offset, it.high_watermark
    )
}

/// A link to another window, or its place if there is none.
fn step(text: &str, url: &Url, is_possible: bool) -> Markup {
    html! { @if is_possible { a.button href=(url.without("skip")) { (text) } } @else { span.button { (text) } } }
}

fn pan(url: &Url, it: &Extent, window: Window) -> Markup {
    let before =
        |offset: i64| url.with("from", &offset.saturating_sub(window.count as i64).max(it.log_start_offset));
    html! {
        (step("← Earlier", &before(it.from_offset), it.from_offset > it.log_start_offset))
        (step("Later →", &url.with("from", &it.end_offset), it.end_offset < it.high_watermark))
        (step("Newest", &before(it.high_watermark), it.end_offset < it.high_watermark))
    }
}

/// Zooms around the middle of the window.
fn zoom(url: &Url, view: &Timeline) -> Markup {
    let it = &view.extent;
    let shown = it.end_offset.saturating_sub(it.from_offset);
    let to = |count: i64| {
        let count = count.clamp(ZOOM, TIMELINE_OFFSETS_MAX as i64);
        let from =
            (it.from_offset + (shown - count) / 2).min(it.high_watermark - count).max(it.log_start_offset);
        url.with("from", &from).with("count", &count)
    };
    html! {
        (step("Zoom in", &to(shown / ZOOM), shown > ZOOM))
        (step("Zoom out", &to(shown.saturating_mul(ZOOM)), shown < it.high_watermark - it.log_start_offset))
    }
}

fn excerpt(excerpt: Option<&Excerpt>) -> Markup {
    or_dash(excerpt.map(|it| html! { code { (prose(&it.text)) } @if it.truncated { small { "the start of " (it.size_bytes) " bytes" } } }))
}
