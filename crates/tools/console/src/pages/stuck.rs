//! Which partitions are held back, and by whom.

use fencepost_inspect::text;
use fencepost_inspect::view::{HeldPartition, OpenTransaction, Scope, Verdict};
use fencepost_transaction::{HangingReason, Remedy};
use maud::{Html, html};

use crate::html::parts::*;
use crate::html::table::Table;
use crate::problem::Result;
use crate::url::Url;
use crate::visit::{Reply, Visit};

pub(super) async fn all(visit: &Visit) -> Result<Reply> {
    let (url, source) = (&visit.url, visit.source("txn who-holds", visit.url.get("topic"), &[]));
    let limit = if visit.wants_json() { usize::MAX } else { Table::rows_needed(url) };
    let view = visit.inspector.stuck(&scope(url), limit).await?;
    if visit.wants_json() {
        return source.json(&view);
    }
    let hanging =
        view.partitions.iter().filter(|it| open_in(it).any(|it| it.verdict == Verdict::Hanging)).count();
    let or_more = if view.partitions.len() < view.partitions_held { " or more" } else { "" };
    let longest =
        view.partitions.iter().filter_map(|it| it.holder.age_ms).max().map_or("–".into(), text::duration);
    let columns = "Partition|Pinned since|#LSO|#HW|#Undecided|Holder|Last client|Coordinator's opinion|Groups behind it";
    let table = Table::new("Partitions that are held back", columns, "No holder was found.")
        .of(view.partitions_held)
        .stacked();
    let table = table.show(url, &view.partitions, |it| {
        vec![
            partition_link(&it.topic, it.partition),
            when(it.holder.open_since_ms, view.at_ms),
            plain(&it.last_stable_offset),
            plain(&it.high_watermark),
            plain(&it.undecided_records),
            producer(it.holder.transactional_id.as_deref(), it.holder.producer_id, it.holder.producer_epoch),
            client(it.holder.last_client.as_ref()),
            html! {
                (opinion(&it.holder))
                @if it.others.iter().any(|it| it.verdict == Verdict::Hanging) { (badge(Tone::Bad, "Another one hangs")) }
            },
            few(&mut it.waiting_groups.iter().map(|group| link("group", "id", &group.group_id))),
        ]
    });
    let body = html! {
        (omissions(&view.omissions))
        (figures(&[
            ("Partitions held back", &view.partitions_held),
            ("With a hanging transaction", &format_args!("{hanging}{or_more}")),
            ("Pinned longest", &longest),
            ("Partitions examined", &view.partitions_examined),
        ]))
        div.tools { (search(url, "topic", "Only this topic", &[])) span.dim { "LSO: last stable offset. HW: high watermark." } }
        @if view.partitions.is_empty() && view.omissions.is_empty() { (all_clear()) } @else { (table) }
    };
    visit.page(
        "Stuck now",
        "Where read_committed consumers wait for an open transaction: hanging ones first, then the longest.",
        &source,
        body,
    )
}

pub(super) async fn hanging(visit: &Visit) -> Result<Reply> {
    visit.source("txn hanging", None, &[]).json(&visit.inspector.hanging(&scope(&visit.url), 0).await?)
}

pub(super) async fn lag(visit: &Visit) -> Result<Reply> {
    visit.source("txn lag", None, &[]).json(&visit.inspector.lag(&scope(&visit.url)).await?)
}

pub(super) async fn partition(visit: &Visit) -> Result<Reply> {
    let partition = visit.partition()?;
    let source = visit.source("txn who-holds", Some(&partition.to_string()), &[]);
    let view = visit.inspector.stuck(&Scope::from(&partition), 1).await?;
    if visit.wants_json() {
        return source.json(&view);
    }
    let body = html! {
        (omissions(&view.omissions))
        @if let Some(it) = view.partitions.first() {
            @if it.topic != partition.topic {
                p { "Its records are not held back, but a group waits for an offset that is staged in " (partition_link(&it.topic, it.partition)) "." }
            }
            (held(visit, it, view.at_ms))
            (behind(visit, it, view.at_ms))
        } @else if view.omissions.is_empty() {
            (all_clear())
        }
    };
    visit.partition_page(&partition, "Who holds this partition back, and what to do.", &source, body)
}

fn held(visit: &Visit, it: &HeldPartition, now_ms: i64) -> Html {
    let ((tone, title), step) = (verdict(it.holder.verdict), &it.next_step);
    // The step for a transaction without a timeout advises against any abort, so only the page of its id offers to fence it.
    let may_be_prepared = it.holder.verdict == Verdict::Ongoing && it.holder.timeout_left_ms.is_none();
    let to_fence =
        it.holder.transactional_id.as_deref().filter(|_| it.holder.fencing_helps() && !may_be_prepared);
    let reason =
        HangingReason::ALL.iter().find(|known| it.holder.hanging_reason.as_deref() == Some(known.name()));
    let remedy = Remedy::ALL.iter().find(|known| it.holder.hanging_remedy.as_deref() == Some(known.name()));
    let answer = html! {
        "Held back by "
        b { @if let Some(id) = &it.holder.transactional_id { (name(id)) } @else { "producer " (it.holder.producer_id) } }
        ". The coordinator's opinion: " (outlook(&it.holder)) "."
        @if let Some(reason) = reason { " " (reason.explanation()) }
        @if let Some(remedy) = remedy { " " (remedy.explanation()) }
    };
    html! {
        (notice(tone, title, answer))
        (figures(&[
            ("Pinned for", &it.holder.age_ms.map_or("–".into(), text::duration)),
            ("Last stable offset", &it.last_stable_offset),
            ("High watermark", &it.high_watermark),
            ("Undecided records", &it.undecided_records),
        ]))
        div.columns {
            section.card { h2 { "Holder" } (holder(&it.holder, now_ms)) }
            section.card id=(step.anchor) {
                h2 { "Runbook: " (step.title) }
                p { (step.advice) }
                @for line in &step.commands { (command(line)) }
                div.tools { (fence_button(visit, to_fence)) @if !may_be_prepared { (abort_button(visit, &it.holder)) } }
                small { "The whole runbook: " code { "fencepost help runbook" } }
            }
        }
    }
}

/// The groups and the other transactions behind the holder.
fn behind(visit: &Visit, it: &HeldPartition, now_ms: i64) -> Html {
    let groups = Table::new("Groups behind it", "Group|#Committed offset", "No waiting group was found.");
    let groups = groups.show(&visit.url, &it.waiting_groups, |it| {
        vec![link("group", "id", &it.group_id), number(it.committed_offset)]
    });
    let others = Table::new(
        "Other open transactions",
        "Transactional id|#First offset|Open since|Last client|Coordinator's opinion",
        "",
    );
    let others = others.second().show(&visit.url, &it.others, |it| {
        vec![
            producer(it.transactional_id.as_deref(), it.producer_id, it.producer_epoch),
            plain(&it.start_offset),
            when(it.open_since_ms, now_ms),
            client(it.last_client.as_ref()),
            html! { (opinion(it)) @if it.verdict == Verdict::Hanging { (abort_button(visit, it)) } },
        ]
    });
    html! {
        h2 { "Groups behind it" } (groups)
        @if !it.others.is_empty() { h2 { "Other open transactions" } (others) }
    }
}

fn abort_button(visit: &Visit, it: &OpenTransaction) -> Html {
    let url = Url::of_partition("abort", &it.topic, it.partition).with("start_offset", &it.start_offset);
    html! { @if visit.may_change && !it.is_committed() { a.button href=(url) { "Abort in this partition…" } } }
}

fn all_clear() -> Html {
    notice(Tone::Good, "Nothing is held back", plain(&"Every consumer can read up to the high watermark."))
}

fn open_in(it: &HeldPartition) -> impl Iterator<Item = &OpenTransaction> {
    std::iter::once(&it.holder).chain(&it.others)
}

fn scope(url: &Url) -> Scope {
    url.get("topic").map(Scope::topic).unwrap_or_default()
}
