//! What a partition holds: its transactions, records and producers.

use fencepost_inspect::limits::{MATCHES_MAX, TIMELINE_OFFSETS_MAX, WINDOW_BYTES_MAX};
use fencepost_inspect::text::{self, timestamp};
use fencepost_inspect::units;
use fencepost_inspect::view::{
    Excerpt, Extent, Outcome, Partition, Producer, Query, Record, Scope, Search, Span, Timeline, Window,
};
use maud::{Html, html};

use crate::html::chart;
use crate::html::parts::*;
use crate::html::table::Table;
use crate::limits::{NAME_CHARS_MAX, ROWS_MAX, VALUE_CHARS_MAX};
use crate::problem::{Problem, Result};
use crate::url::Url;
use crate::visit::{Reply, Source, Visit};

/// The offsets in a timeline before any zoom.
const TIMELINE_OFFSETS: usize = 100;
/// The offsets that a search covers unless it is told otherwise.
const SEARCH_OFFSETS: usize = 10_000;
pub(super) const TIME_EXAMPLE: &str = "2026-03-01 12:00 or 2h";
/// A longer key or value may break anywhere, because JSON has no blanks to break at.
const WORD_BYTES_MAX: usize = 40;
/// The factor of one step of zoom, and the fewest offsets that it leads to.
const ZOOM: i64 = 4;
/// The batches that a partition remembers of a producer.
const BATCHES_MAX: usize = 5;

pub(super) async fn timeline(visit: &Visit) -> Result<Reply> {
    let (partition, window, source) = asked(visit, "txn timeline", TIMELINE_OFFSETS, &[]).await?;
    let (url, mut view) = (&visit.url, visit.inspector.timeline(&partition, window).await?);
    if !visit.sees_records {
        view.spans.iter_mut().for_each(|span| span.sample.clear());
    }
    if visit.wants_json() {
        return source.json(&view);
    }
    let extent = &view.extent;
    let mut hanging = Vec::new();
    if view.spans.iter().any(|it| it.outcome == Outcome::Undecided) {
        // Without a verdict, a transaction is shown as open.
        let found = visit.inspector.hanging(&Scope::from(&partition), 0).await;
        hanging.extend(found.iter().flat_map(|it| &it.transactions).map(|it| it.producer_id));
    }
    let is_hanging = |it: &Span| it.outcome == Outcome::Undecided && hanging.contains(&it.producer_id);
    let mut spans = Vec::from_iter(&view.spans);
    spans.sort_by_key(|it| !is_hanging(it));
    let columns = "Transactional id|Outcome|#First offset|#Marker|#Records|Began|#Duration|Records in view";
    let table = Table::new("Transactions", columns, "No transaction wrote to these offsets.").show(
        url,
        &spans,
        |it| {
            vec![
                producer(it.transactional_id.as_deref(), it.producer_id, it.producer_epoch.into()),
                html! {
                    @if is_hanging(it) { (badge(Tone::Bad, "hanging")) } @else { (outcome(it.outcome)) }
                    @if let Some(cause) = &it.cause { small { "cause: " (name(cause)) } }
                },
                html! { a href=(chart::url_of_span(&view, it)) { (it.first_offset) } @if it.partial { small { "or earlier" } } },
                number(it.marker_offset),
                html! { (it.record_count) @if it.partial { small { "or more" } } },
                when(Some(it.first_at_ms).filter(|ms| *ms >= 0), view.at_ms),
                duration(chart::length_ms(it, view.at_ms)),
                few(&mut it.sample.iter().map(|record| html! { code { (record_line(record)) } })),
            ]
        },
    );
    let body = html! {
        (omissions(&view.omissions))
        div.tools {
            (jump(url, "by_time"))
            div.steps { (switch(url, "by_time", "By offset", "By time")) (zoom(url, &view)) (pan(url, extent)) }
        }
        (chart::timeline(&view, url.is("by_time"), &is_hanging))
        (table)
    };
    visit.partition_page(&partition, &about(extent), &source, body)
}

pub(super) async fn records(visit: &Visit) -> Result<Reply> {
    let (url, only_visible) = (&visit.url, visit.url.is("visible"));
    let (partition, window, source) =
        asked(visit, "txn records", ROWS_MAX, only_visible.then_some("--visible").as_slice()).await?;
    let (mut view, [undecoded, warning]) = visit.inspector.records_and_problems(&partition, window).await?;
    view.records.retain(|it| it.visible || !only_visible);
    if visit.wants_json() {
        return source.json(&view);
    }
    let empty =
        if only_visible { "A read_committed reader gets nothing from these offsets." } else { "No records." };
    let table =
        Table::new("Records", "#Offset|Outcome|read_committed|Key|Value|#Producer|#Epoch|Timestamp", empty);
    let table = table.alone().show(url, &view.records, |it| {
        vec![
            html! { (record_link(&partition, it.offset)) @if it.offset == view.extent.last_stable_offset { small { "last stable" } } },
            outcome_link(&partition.topic, partition.partition, it.offset, it.outcome),
            fate(it.outcome, it.visible),
            key(it),
            value(it),
            number(it.producer_id),
            number(it.producer_epoch.map(i64::from)),
            html! { time.dim { (timestamp(it.timestamp_ms)) } },
        ]
    });
    let body = html! {
        (omissions(&view.omissions))
        div.tools {
            (jump(url, "visible"))
            div.steps { (switch(url, "visible", "Everything", "What read_committed sees")) (pan(url, &view.extent)) }
        }
        @if let Some(first) = &undecoded { (notice(Tone::Warn, "Some records could not be decoded", prose(first))) }
        @if let Some(first) = &warning { (notice(Tone::Warn, "Some records may not read as their writers meant", prose(first))) }
        (table)
    };
    visit.partition_page(&partition, &about(&view.extent), &source, body)
}

pub(super) async fn search_records(visit: &Visit) -> Result<Reply> {
    let url = &visit.url;
    let (query, options) = query(visit)?;
    let options = Vec::from_iter(options.iter().map(String::as_str));
    let (partition, window, source) = asked(visit, "topic search", SEARCH_OFFSETS, &options).await?;
    let fields = html! {
        (field(url, "q", "Text", None))
        (field(url, "key", "Exact key", None))
        (field(url, "from", "From offset", None))
        (field(url, "at", "or time (UTC)", Some(TIME_EXAMPLE)))
        (field(url, "count", "Offsets", Some(&SEARCH_OFFSETS.to_string())))
    };
    let tools = html! { div.tools { (form(url, &["topic", "partition"], fields, "Search")) } };
    let Some(query) = query else {
        visit.inspector.lag(&Scope::from(&partition)).await?;
        let help = "Finds a text in keys, values and headers, or a whole key, by default in the newest offsets. Case matters.";
        let source = source.at(url.with("q", &"TEXT"));
        let body = html! { (tools) p.empty { (help) } };
        return visit.partition_page(&partition, "A search in a range of offsets.", &source, body);
    };
    let view = visit.inspector.search(&partition, window, query).await?;
    if visit.wants_json() {
        return source.json(&view);
    }
    let table = matches(url, &view, query);
    let body = html! {
        (omissions(&view.omissions))
        (tools)
        div.tools { span.summary { (coverage(&view, window)) } (pan(url, &view.extent)) }
        (table)
    };
    visit.partition_page(&partition, &about(&view.extent), &source, body)
}

/// What the URL searches for, unless its form is still empty, and the same as options of the command.
pub(super) fn query(visit: &Visit) -> Result<(Option<Query<'_>>, Vec<String>)> {
    let query = Query { text: visit.url.get("q"), key: visit.url.get("key") };
    if query == Query::default() {
        visit.wants_json().then(|| visit.url.require("q")).transpose()?;
        return Ok((None, vec!["--text=TEXT".to_owned()]));
    }
    // With `=`, a text cannot pass for an option.
    let options = [query.text.map(|it| format!("--text={it}")), query.key.map(|it| format!("--key={it}"))];
    Ok((Some(query), options.into_iter().flatten().collect()))
}

pub(super) fn matches(url: &Url, view: &Search, query: Query) -> Html {
    let table = Table::new(
        "Matches",
        "#Partition|#Offset|Outcome|Key|Found in|Match|Timestamp",
        "None of these offsets matches.",
    );
    let table = table.alone().show(url, &view.matches, |it| {
        vec![
            plain(&it.partition),
            record_link(&Partition::new(&view.extent.topic, it.partition), it.record.offset),
            outcome_link(&view.extent.topic, it.partition, it.record.offset, it.record.outcome),
            or_dash(it.record.key.as_ref().map(|key| html! { code { (name(&key.text)) } })),
            plain(&it.found_in),
            match query.text {
                Some(text) => html! { code { (name(&it.before)) mark { (name(text)) } (name(&it.after)) } },
                None => value(&it.record),
            },
            html! { time.dim { (timestamp(it.record.timestamp_ms)) } },
        ]
    });
    html! {
        @if let Some(first) = &view.undecoded { (notice(Tone::Warn, "Some records were searched without decoding", prose(first))) }
        @if let Some(first) = &view.warning { (notice(Tone::Warn, "Some records may not read as their writers meant", prose(first))) }
        (table)
    }
}

/// What a search has read, and why it read no more.
fn coverage(view: &Search, window: Window) -> String {
    let it = &view.extent;
    if it.end_offset <= it.from_offset {
        return "There are no offsets to search here.".to_owned();
    }
    let is_cut = window.before.is_none()
        && it.end_offset < it.from_offset.saturating_add(window.count as i64).min(it.high_watermark);
    let why = match view.matches.len() {
        _ if !is_cut => String::new(),
        MATCHES_MAX => format!(" A search ends after {MATCHES_MAX} matches."),
        _ => format!(" A search ends after {}.", text::size(WINDOW_BYTES_MAX as i64)),
    };
    format!("{} found in the offsets {} to {}.{why}", view.matches.len(), it.from_offset, it.end_offset - 1)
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

fn batches(producer: &Producer) -> Html {
    or_dash(producer.batches.as_ref().filter(|all| !all.is_empty()).map(|all| html! {
        @for it in all.iter().take(BATCHES_MAX) {
            small { "sequences " (it.first_sequence) "–" (it.last_sequence) " at offsets " (it.first_offset) "–" (it.last_offset) }
        }
    }))
}

/// The stretch of a log that the URL asks for, with `count` offsets unless it says otherwise.
async fn asked(
    visit: &Visit,
    command: &'static str,
    count: usize,
    flags: &[&str],
) -> Result<(Partition, Window, Source)> {
    let (partition, url) = (visit.partition()?, &visit.url);
    let from = match (url.number("from")?, time(url)?) {
        (Some(_), Some(_)) => return Err(Problem::invalid("Give an offset or a time, not both.")),
        (None, Some(time_ms)) => Some(visit.inspector.offset_at(&partition, time_ms).await?),
        (from, None) => from,
    };
    // A page of records has one pager, so it reads no more than it shows.
    let count_max =
        if url.page == "records" && !visit.wants_json() { ROWS_MAX } else { TIMELINE_OFFSETS_MAX };
    let count = url.number("count")?.unwrap_or(count).clamp(1, count_max);
    let window = Window { from, count, before: url.number("before")?.filter(|_| from.is_none()) };
    let from = from
        .or(window.before.filter(|end| *end < i64::MAX).map(|end| end.saturating_sub(count as i64).max(0)));
    let (from, count) = (from.map(|offset| offset.to_string()), count.to_string());
    let mut options = Vec::from_iter(from.iter().flat_map(|from| ["--from", from.as_str()]));
    options.extend(["--count", &count].iter().chain(flags));
    let source = visit.source(command, Some(&partition.to_string()), &options);
    Ok((partition, window, source))
}

pub(super) fn time(url: &Url) -> Result<Option<i64>> {
    url.get("at")
        .map(str::trim)
        .map(units::parse_time_ms)
        .transpose()
        .map_err(|why| Problem::invalid(format!("the time: {why}")))
}

/// The forms that lead to an offset or a time. `view` is the parameter of the page's switch.
fn jump(url: &Url, view: &str) -> Html {
    let kept = ["topic", "partition", "count", view];
    html! {
        div.jump {
            (form(url, &kept, field(url, "from", "From offset", None), "Show"))
            (form(url, &kept, field(url, "at", "From time (UTC)", Some(TIME_EXAMPLE)), "Show"))
        }
    }
}

pub(super) fn record_link(partition: &Partition, offset: i64) -> Html {
    html! { a href=(Url::of_partition("record", &partition.topic, partition.partition).with("offset", &offset)) { (offset) } }
}

fn about(it: &Extent) -> String {
    format!(
        "Log start {}, last stable offset {}, high watermark {}.",
        it.log_start_offset, it.last_stable_offset, it.high_watermark
    )
}

/// A link to another window, or its place if there is none.
pub(super) fn step(text: &str, url: &Url, is_possible: bool) -> Html {
    html! { @if is_possible { a.button href=(url.without("skip").without("at")) { (text) } } @else { span.button { (text) } } }
}

fn pan(url: &Url, it: &Extent) -> Html {
    let before = |offset: i64| url.without("from").with("before", &offset);
    html! {
        (step("← Earlier", &before(it.from_offset), it.from_offset > it.log_start_offset))
        (step("Later →", &url.without("before").with("from", &it.end_offset), it.end_offset < it.high_watermark))
        (step("Newest", &before(i64::MAX), it.end_offset < it.high_watermark))
    }
}

/// Zooms around the middle of the window.
fn zoom(url: &Url, view: &Timeline) -> Html {
    let it = &view.extent;
    let shown = it.end_offset.saturating_sub(it.from_offset);
    let to = |count: i64| {
        let count = count.clamp(ZOOM, TIMELINE_OFFSETS_MAX as i64);
        let from =
            (it.from_offset + (shown - count) / 2).min(it.high_watermark - count).max(it.log_start_offset);
        url.without("before").with("from", &from).with("count", &count)
    };
    html! {
        (step("Zoom in", &to(shown / ZOOM), shown > ZOOM))
        (step("Zoom out", &to(shown.saturating_mul(ZOOM)), shown < it.high_watermark - it.log_start_offset))
    }
}

pub(super) fn key(record: &Record) -> Html {
    excerpt(record.key.as_ref(), NAME_CHARS_MAX)
}

pub(super) fn value(record: &Record) -> Html {
    excerpt(record.value.as_ref(), VALUE_CHARS_MAX)
}

fn excerpt(excerpt: Option<&Excerpt>, chars_max: usize) -> Html {
    or_dash(excerpt.map(|it| {
        html! {
            code class=[(it.text.len() > WORD_BYTES_MAX).then_some("long")] { (clip(&it.text, chars_max)) }
            @if it.truncated { small { "the start of " (it.size_bytes) " bytes" } }
        }
    }))
}
