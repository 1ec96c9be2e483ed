//! Text, links, badges and boxes.

use std::fmt::Display;

use fencepost_inspect::text::{self, escape};
use fencepost_inspect::view::{Client, Excerpt, Omission, OpenTransaction, Outcome, Record, Verdict};
use maud::{Html, html};

use crate::limits::{COMMAND_BYTES_MAX, LINKED_BYTES_MAX, LISTED_MAX, NAME_CHARS_MAX, PROSE_CHARS_MAX};
use crate::url::Url;
use crate::visit::{Source, Visit};

/// The look of a badge or notice. The style sheet gives each a color and a sign; the text carries the meaning.
#[derive(Clone, Copy)]
pub(crate) enum Tone {
    Good,
    Open,
    Warn,
    Bad,
    Quiet,
}

impl Tone {
    fn class(self) -> &'static str {
        ["good", "open", "warn", "bad", "quiet"][self as usize]
    }
}

/// At most `chars_max` characters, with invisible ones spelled out.
pub(crate) fn clip(text: &str, chars_max: usize) -> String {
    let text = escape(text);
    match text.char_indices().nth(chars_max) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.into_owned(),
    }
}

/// Like [`clip`], but it keeps both ends, because names often differ only at the end.
pub(crate) fn clip_middle(text: &str, chars_max: usize) -> String {
    let text = escape(text);
    if text.chars().nth(chars_max).is_none() {
        return text.into_owned();
    }
    let start = text.char_indices().nth(chars_max.div_ceil(2)).map_or(0, |(at, _)| at);
    let end = text.char_indices().rev().take(chars_max / 2).last().map_or(text.len(), |(at, _)| at);
    format!("{}…{}", &text[..start], &text[end..])
}

pub(crate) fn name(text: &str) -> Html {
    html! { (clip_middle(text, NAME_CHARS_MAX)) }
}

pub(crate) fn prose(text: &str) -> Html {
    html! { (clip(text, PROSE_CHARS_MAX)) }
}

/// A value that is missing or does not apply is a dash.
pub(crate) fn or_dash(value: Option<Html>) -> Html {
    value.unwrap_or_else(|| html! { span.dim { "–" } })
}

/// An offset or id, without separators so that it can be pasted into a command.
pub(crate) fn number(value: Option<i64>) -> Html {
    or_dash(value.map(|value| html! { (value) }))
}

pub(crate) fn duration(ms: Option<i64>) -> Html {
    or_dash(ms.map(|ms| html! { (text::duration(ms)) }))
}

pub(crate) fn size(bytes: Option<i64>) -> Html {
    or_dash(bytes.map(|bytes| html! { (text::size(bytes)) }))
}

/// The distance from `now_ms`, above the time in UTC.
pub(crate) fn when(at_ms: Option<i64>, now_ms: i64) -> Html {
    or_dash(at_ms.map(|at_ms| {
        let distance = text::duration(now_ms.saturating_sub(at_ms).saturating_abs());
        html! {
            @if at_ms > now_ms { "in " (distance) } @else { (distance) " ago" }
            small { time { (text::timestamp(at_ms)) } }
        }
    }))
}

pub(crate) fn client(client: Option<&Client>) -> Html {
    or_dash(client.map(|it| html! { (name(&it.client_id)) small { (name(&it.address)) } }))
}

/// The address of the page for a name, unless the name is too long for one.
pub(crate) fn url_of(page: &'static str, parameter: &str, text: &str) -> Option<Url> {
    (1..=LINKED_BYTES_MAX).contains(&text.len()).then(|| Url::new(page).with(parameter, &text))
}

pub(crate) fn link(page: &'static str, parameter: &str, text: &str) -> Html {
    html! {
        @if let Some(url) = url_of(page, parameter, text) { a href=(url) { (name(text)) } } @else { (name(text)) }
    }
}

pub(crate) fn partition_link(topic: &str, partition: i32) -> Html {
    html! { a href=(Url::of_partition("partition", topic, partition)) { (name(topic)) "/" (partition) } }
}

/// The page of the transaction that has a record or a marker at this offset.
pub(crate) fn transaction_url(topic: &str, partition: i32, offset: i64) -> Url {
    Url::of_partition("txn", topic, partition).with("offset", &offset)
}

/// A record's outcome, which leads to its transaction if it has one.
pub(crate) fn outcome_link(topic: &str, partition: i32, offset: i64, it: Outcome) -> Html {
    match it {
        Outcome::Plain | Outcome::Control => outcome(it),
        Outcome::Committed
        | Outcome::Aborted
        | Outcome::Undecided
        | Outcome::Unknown
        | Outcome::CommitMarker
        | Outcome::AbortMarker => {
            html! { a href=(transaction_url(topic, partition, offset)) { (outcome(it)) } }
        }
    }
}

pub(crate) fn id_link(id: Option<&str>) -> Html {
    or_dash(id.map(|id| link("transaction", "id", id)))
}

/// A transactional id above its producer id and epoch.
pub(crate) fn producer(id: Option<&str>, producer_id: i64, epoch: i32) -> Html {
    html! { (id_link(id)) small { "producer " (producer_id) ", epoch " (epoch) } }
}

/// The first few of `items`, and how many more there are.
pub(crate) fn few(items: &mut dyn ExactSizeIterator<Item = Html>) -> Html {
    let total = items.len();
    or_dash((total > 0).then(|| {
        html! {
            @for item in items.take(LISTED_MAX) { div { (item) } }
            @if total > LISTED_MAX { small { "and " (total - LISTED_MAX) " more" } }
        }
    }))
}

pub(crate) fn badge(tone: Tone, text: &str) -> Html {
    html! { span.badge.(tone.class()) { (name(text)) } }
}

pub(crate) fn outcome(outcome: Outcome) -> Html {
    let tone = match outcome {
        Outcome::Committed => Tone::Good,
        Outcome::Aborted => Tone::Bad,
        Outcome::Undecided => Tone::Open,
        Outcome::Unknown => Tone::Warn,
        Outcome::Plain | Outcome::CommitMarker | Outcome::AbortMarker | Outcome::Control => Tone::Quiet,
    };
    badge(tone, &outcome.as_str().replace('_', " "))
}

/// A record's offset and the beginnings of its key and value.
pub(crate) fn record_line(record: &Record) -> String {
    let text = |it: &Option<Excerpt>, chars_max| it.as_ref().map(|it| clip(&it.text, chars_max));
    let key = text(&record.key, 20).map(|key| key + " = ").unwrap_or_default();
    format!("{}: {key}{}", record.offset, text(&record.value, 40).as_deref().unwrap_or("null"))
}

pub(crate) fn notice(tone: Tone, title: &str, body: Html) -> Html {
    html! { div.notice.(tone.class()) { strong { (title) } div { (body) } } }
}

pub(crate) fn omissions(all: &[Omission]) -> Html {
    let mut lines = all.iter().map(|it| html! { (name(&it.what)) @if it.count > 1 { " and " (it.count - 1) " more" } ": " (clip(&it.why, 300)) });
    html! { @if !all.is_empty() { (notice(Tone::Warn, "This view is incomplete", few(&mut lines))) } }
}

/// A row of large figures.
pub(crate) fn figures(all: &[(&str, &dyn Display)]) -> Html {
    html! { dl.figures { @for (label, value) in all { div { dt { (label) } dd { (name(&value.to_string())) } } } } }
}

/// Labels with their values.
pub(crate) fn facts(all: &[(&str, Html)]) -> Html {
    html! { dl.facts { @for (label, value) in all { dt { (label) } dd { (value) } } } }
}

/// A command to copy. Half a command could do something else, so a long one is left out (WC4).
pub(crate) fn command(line: &str) -> Html {
    html! {
        div.command {
            @if line.len() <= COMMAND_BYTES_MAX {
                code { (line) } button.copy type="button" { "Copy" }
            } @else {
                span.dim { "The command is too long to show." }
            }
        }
    }
}

pub(crate) fn source(source: &Source) -> Html {
    html! { div.source { (command(&source.command)) a.button href={ "v1/" (source.url) } { "JSON" } } }
}

/// Links of which one is the current choice.
pub(crate) fn choices(class: &str, label: &str, all: &[(&str, Url, bool)]) -> Html {
    html! {
        nav.(class) aria-label=(label) {
            @for (text, url, is_current) in all { a href=(url) aria-current=[is_current.then_some("page")] { (text) } }
        }
    }
}

/// A form that sets one parameter of this page and keeps those in `kept`.
pub(crate) fn search(url: &Url, parameter: &str, label: &str, kept: &[&str]) -> Html {
    form(url, kept, field(url, parameter, label, None), "Show")
}

/// A form that sets the parameters in `fields` and keeps those in `kept`.
pub(crate) fn form(url: &Url, kept: &[&str], fields: Html, action: &str) -> Html {
    html! {
        form role="search" action=(url.page) {
            @for name in kept { @if let Some(value) = url.get(name) { input type="hidden" name=(name) value=(value); } }
            (fields)
            button { (action) }
        }
    }
}

pub(crate) fn field(url: &Url, parameter: &str, label: &str, placeholder: Option<&str>) -> Html {
    html! {
        label {
            (label)
            input type="search" name=(parameter) value=[url.get(parameter)] placeholder=[placeholder]
                maxlength=(LINKED_BYTES_MAX) spellcheck="false" autocomplete="off";
        }
    }
}

/// What a read_committed reader does with a record.
pub(crate) fn fate(outcome: Outcome, is_visible: bool) -> Html {
    plain(&match outcome {
        _ if is_visible => "delivered",
        Outcome::Plain | Outcome::Committed | Outcome::Undecided | Outcome::Unknown => "held back",
        Outcome::Aborted | Outcome::CommitMarker | Outcome::AbortMarker | Outcome::Control => "skipped",
    })
}

pub(crate) fn verdict(verdict: Verdict) -> (Tone, &'static str) {
    match verdict {
        Verdict::Ongoing => (Tone::Open, "Ongoing"),
        Verdict::Completing => (Tone::Warn, "Marker missing"),
        Verdict::Hanging => (Tone::Bad, "Hanging"),
        Verdict::Unknown => (Tone::Quiet, "Unknown"),
    }
}

/// The verdict above the coordinator's opinion.
pub(crate) fn opinion(it: &OpenTransaction) -> Html {
    let (tone, title) = verdict(it.verdict);
    html! { (badge(tone, title)) small { (outlook(it)) } }
}

/// The coordinator's opinion, without the verdict that it may begin with.
pub(crate) fn outlook(it: &OpenTransaction) -> Html {
    let rest = it
        .opinion
        .split_once([':', ','])
        .filter(|(first, _)| first.eq_ignore_ascii_case(it.verdict.as_str()));
    plain(&clip(rest.map_or(&it.opinion, |(_, rest)| rest.trim_start()), 300))
}

/// Whose an open transaction is.
pub(crate) fn holder(it: &OpenTransaction, now_ms: i64) -> Html {
    facts(&[
        ("Transactional id", producer(it.transactional_id.as_deref(), it.producer_id, it.producer_epoch)),
        ("Last client", client(it.last_client.as_ref())),
        ("Open since", when(it.open_since_ms, now_ms)),
        ("Last write", when(it.last_write_at_ms, now_ms)),
        (
            "First offset",
            html! {
                (it.start_offset) small { a href=(transaction_url(&it.topic, it.partition, it.start_offset)) { "the whole transaction" } }
            },
        ),
        ("Coordinator's state", or_dash(it.coordinator_state.as_deref().map(state))),
    ])
}

/// The state of a transactional id or a group.
pub(crate) fn state(state: &str) -> Html {
    let tone = match state {
        "Ongoing" => Tone::Open,
        "CompleteCommit" | "Stable" => Tone::Good,
        "CompleteAbort" | "Empty" | "Dead" => Tone::Quiet,
        _ => Tone::Warn,
    };
    badge(tone, state)
}

/// The link to the confirmation for fencing, if the console offers changes.
pub(crate) fn fence_button(visit: &Visit, id: Option<&str>) -> Html {
    let url = id.and_then(|id| url_of("fence", "id", id)).filter(|_| visit.may_change);
    html! { @if let Some(url) = url { a.button href=(url) { "Fence the producer…" } } }
}

/// A switch between all rows and some, by a parameter of this page.
pub(crate) fn switch(url: &Url, parameter: &str, off: &str, on: &str) -> Html {
    let (is_on, url) = (url.is(parameter), url.without("skip"));
    choices(
        "toggle",
        "Show",
        &[(off, url.without(parameter), !is_on), (on, url.with(parameter, &true), is_on)],
    )
}

/// A value of the console's or the protocol's own, which needs no clipping.
pub(crate) fn plain(value: &dyn Display) -> Html {
    html! { (value.to_string()) }
}
