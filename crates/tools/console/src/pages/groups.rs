//! Groups with both kinds of lag.

use fencepost_inspect::view::{Group, GroupOffset, StreamsTask};
use maud::{Html, html};

use crate::html::parts::*;
use crate::html::table::Table;
use crate::problem::Result;
use crate::url::Url;
use crate::visit::{Reply, Visit};

pub(super) async fn all(visit: &Visit) -> Result<Reply> {
    let (url, source) = (&visit.url, visit.source("group list", None, &[]).at(Url::new("groups")));
    if visit.wants_json() {
        return source.json(&visit.inspector.groups(&[], usize::MAX).await?);
    }
    let view =
        visit.inspector.groups_containing(url.get("q").unwrap_or_default(), Table::rows_needed(url)).await?;
    let columns = "Group|State|Type|#Members|#Partitions|#Lag to high watermark|#Lag to stable offset|Notes";
    let table =
        Table::new("Groups", columns, "No group was found.").of(view.total).show(url, &view.groups, |it| {
            let noted: Vec<_> = it.offsets.iter().filter_map(|at| Some((at, at.note.as_ref()?))).collect();
            vec![
                link("group", "id", &it.group_id),
                state(&it.state),
                name(&it.group_type),
                plain(&it.members.len()),
                plain(&it.offsets.len()),
                html! { (it.lag_to_high_watermark) @if let Some(note) = it.lag_note() { small.note { (note) } } },
                plain(&it.lag_to_last_stable_offset),
                few(&mut noted.iter().map(
                    |(at, note)| html! { (partition_link(&at.topic, at.partition)) " · " (name(note)) },
                )),
            ]
        });
    let body = html! { (omissions(&view.omissions)) div.tools { (search(url, "q", "Part of a group id", &[])) } (table) };
    visit.page("Groups", "A read_committed group can read only up to the last stable offset.", &source, body)
}

pub(super) async fn one(visit: &Visit) -> Result<Reply> {
    let id = visit.url.require("id")?;
    let (source, view) =
        (visit.source("group describe", Some(id), &[]), visit.inspector.groups(&[id.to_owned()], 1).await?);
    if visit.wants_json() {
        return source.json(&view);
    }
    // A group that cannot be described has no members here, and is among the omissions.
    let has_tasks = view.groups.iter().any(|it| it.group_type == "streams" && !it.members.is_empty());
    let running = if has_tasks { Some(visit.inspector.tasks(id).await?) } else { None };
    let body = html! {
        (omissions(&view.omissions))
        @for it in &view.groups { (group(&visit.url, it)) }
        @if let Some(running) = &running { h2 { "Tasks" } (tasks(&visit.url, &running.tasks)) }
    };
    visit.page(id, "A group's offsets and members.", &source, body)
}

fn group(url: &Url, group: &Group) -> Html {
    let is_behind =
        |it: &&GroupOffset| it.lag_to_high_watermark != Some(0) || it.unstable || it.note.is_some();
    let shown: Vec<_> = group
        .offsets
        .iter()
        .filter(|it| url.matches(&it.topic) && (is_behind(it) || !url.is("behind")))
        .collect();
    let columns = if group.is_share_group() {
        "Partition|#Start offset|#Last stable offset|#High watermark|#Lag to high watermark|#Lag to stable offset|Note"
    } else {
        "Partition|#Committed|#Last stable offset|#High watermark|#Lag to high watermark|#Lag to stable offset|Note|Staged offsets"
    };
    let offsets = Table::new("Offsets", columns, "No offset was found.").show(url, &shown, |it| {
        let mut cells = vec![
            partition_link(&it.topic, it.partition),
            number(it.committed_offset),
            number(it.last_stable_offset),
            number(it.high_watermark),
            number(it.lag_to_high_watermark),
            number(it.lag_to_last_stable_offset),
            or_dash(it.note.as_deref().map(name)),
        ];
        cells.extend((!group.is_share_group()).then(|| staged(it)));
        cells
    });
    let members =
        Table::new("Members", "Member|Instance id|Client|Partitions", "No member was found.").second();
    let members = members.show(url, &group.members, |it| {
        vec![
            name(&it.member_id),
            or_dash(it.instance_id.as_deref().map(name)),
            html! { (name(&it.client_id)) small { (name(&it.client_host)) } },
            few(&mut it.assignment.iter().map(|it| partition_link(&it.topic, it.partition))),
        ]
    });
    html! {
        (figures(&[
            ("State", &group.state),
            ("Type", &group.group_type),
            ("Lag to high watermark", &group.lag_to_high_watermark),
            ("Lag to stable offset", &group.lag_to_last_stable_offset),
        ]))
        @if let Some(note) = group.lag_note() { (notice(Tone::Warn, "About this lag", html! { "The total is " (note) "." })) }
        div.tools { (search(url, "q", "Part of a topic name", &["id", "behind"])) (switch(url, "behind", "All", "Behind only")) }
        (offsets)
        h2 { "Members" } (members)
    }
}

fn tasks(url: &Url, tasks: &[StreamsTask]) -> Html {
    let table = Table::new("Tasks", "Task|Reads|Member|Standbys|Moving to", "No task is assigned.").third();
    table.show(url, tasks, |it| {
        vec![
            name(&it.task),
            few(&mut it.inputs.iter().map(|it| partition_link(&it.topic, it.partition))),
            html! { (or_dash(it.member_id.as_deref().map(name))) @if let Some(id) = &it.client_id { small { (name(id)) } } },
            few(&mut it.standbys.iter().map(|it| name(it))),
            or_dash(it.moving_to.as_deref().map(name)),
        ]
    })
}

fn staged(it: &GroupOffset) -> Html {
    if it.unstable && it.staged.is_empty() {
        return badge(Tone::Open, "by an open transaction");
    }
    few(&mut it.staged.iter().map(|it| html! {
        (it.offset) " by "
        @if let Some(id) = &it.transactional_id { (id_link(Some(id))) } @else { "producer " (it.producer_id) }
    }))
}
