//! The findings of `txn advise`.

use fencepost_inspect::view::Finding;
use maud::{Html, html};

use crate::html::parts::*;
use crate::html::table::Table;
use crate::problem::Result;
use crate::visit::{Reply, Visit};

const COLUMNS: &str = "Finding|Concerns|Client|Evidence|Remedy";

pub(super) async fn all(visit: &Visit) -> Result<Reply> {
    let (source, view) = (visit.source("txn advise", None, &[]), visit.inspector.advice(&[]).await?);
    if visit.wants_json() {
        return source.json(&view);
    }
    let url = &visit.url;
    let body = html! {
        (omissions(&view.omissions))
        (Table::new("Findings", COLUMNS, "No mistake was seen.").show(url, &view.findings, row))
        @if !view.not_checked.is_empty() {
            h2 { "Not checked" }
            (Table::new("Not checked", "Finding|Checked|Why", "").second().show(url, &view.not_checked, |it| {
                vec![plain(&it.name), plain(&if it.partly_checked { "partly" } else { "no" }), prose(&it.why)]
            }))
        }
        @if !view.silenced.is_empty() {
            h2 { "Silenced by fencepost.advice.silence" }
            (Table::new("Silenced", COLUMNS, "").third().show(url, &view.silenced, row))
        }
    };
    visit.page(
        "Advice",
        "Mistakes of applications that lead to duplicates, losses or frozen readers.",
        &source,
        body,
    )
}

fn row(it: &Finding) -> Vec<Html> {
    let tone = match it.level {
        "failure" => Tone::Bad,
        "warning" => Tone::Warn,
        _ => Tone::Quiet,
    };
    vec![
        html! { (badge(tone, it.name)) small { (it.level) @if it.guess { ", a guess" } } },
        html! {
            @if let Some(id) = &it.transactional_id { div { "id " (id_link(Some(id))) } }
            @if let Some(group) = &it.group_id { div { "group " (link("group", "id", group)) } }
            @if let Some(topic) = &it.topic { div { "topic " (link("topic", "topic", topic)) } }
        },
        html! { (client(it.client.as_ref())) @if let Some(library) = &it.library { small { (name(library)) } } },
        prose(&it.evidence),
        prose(&it.remedy),
    ]
}
