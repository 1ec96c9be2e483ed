//! Topics, configuration, brokers, and the protocol in use.

use std::collections::BTreeMap;

use fencepost_inspect::text;
use fencepost_inspect::view::{
    ConfigResource, Omission, Overview, ReplicaState, Replication, TopicContents, TransactionFilter,
};
use maud::{Html, html};

use crate::html::parts::{self, *};
use crate::html::table::Table;
use crate::problem::Result;
use crate::url::Url;
use crate::visit::{Reply, Source, Visit};

/// The transactional ids that the protocol page describes.
const IDS_MAX: usize = 10_000;

pub(super) async fn topics(visit: &Visit) -> Result<Reply> {
    let (url, source) = (&visit.url, visit.source("topic list", None, &[]).at(Url::new("topics")));
    let mut view = visit.inspector.topic_listing().await?;
    if visit.wants_json() {
        return source.json(&view);
    }
    view.topics.retain(|it| url.matches(&it.name));
    let loading = loading(visit, None).await;
    let table = Table::new(
        "Topics",
        "Topic|#Partitions|#Replication factor|#Records|#Size|#All replicas|Replicas|Topic id",
        "No topic was found.",
    );
    let table = table.show(url, &view.topics, |it| {
        vec![
            html! { (link("topic", "topic", &it.name)) @if it.internal { " " (badge(Tone::Quiet, "internal")) } },
            plain(&it.partitions),
            plain(&it.replication_factor),
            number(it.records),
            sizes(it),
            size(it.disk_bytes),
            replicas(it),
            html! { code.dim { (name(&it.topic_id)) } },
        ]
    });
    let body = html! {
        (omissions(&view.omissions))
        (loading)
        div.tools { (search(url, "q", "Part of a name", &[])) }
        (table)
        (unavailable(&view.unavailable))
    };
    visit.page("Topics", "The topics that you may describe.", &source, body)
}

/// The size of a tiered topic says that it leaves the remote store out.
fn sizes(it: &TopicContents) -> Html {
    let is_tiered = it
        .settings
        .iter()
        .any(|it| it.name == "remote.storage.enable" && it.value.as_deref() == Some("true"));
    html! { (size(it.size_bytes)) @if is_tiered { " local" small { (size(it.remote_bytes)) " remote" } } }
}

async fn loading(visit: &Visit, only: Option<&str>) -> Html {
    let all = visit.inspector.loading_topics(only).await.unwrap_or_default();
    let mut lines = all.iter().map(|it| prose(&format!("{}; {}", it.state, it.advice)));
    html! { @if !all.is_empty() { (notice(Tone::Warn, "Closed for a restore", few(&mut lines))) } }
}

/// Why some figures are dashes. Most users lack the right to sizes, so this is no warning.
fn unavailable(all: &[Omission]) -> Html {
    let mut lines = all.iter().map(|it| html! { small { "Not shown: " (clip(&it.to_string(), 300)) } });
    html! { @if !all.is_empty() { div.tools { div { (few(&mut lines)) } } } }
}

fn replicas(it: &TopicContents) -> Html {
    match (it.offline, it.under_replicated) {
        (0, 0) => badge(Tone::Good, "in sync"),
        (0, count) => badge(Tone::Warn, &format!("{count} under-replicated")),
        (count, _) => badge(Tone::Bad, &format!("{count} offline")),
    }
}

pub(super) async fn topic(visit: &Visit) -> Result<Reply> {
    let (url, topic) = (&visit.url, visit.url.require("topic")?);
    let (source, view) =
        (visit.source("topic describe", Some(topic), &[]), visit.inspector.topic_description(topic).await?);
    if visit.wants_json() {
        return source.json(&view);
    }
    let brokers = |ids: &[i32]| name(format!("{ids:?}").trim_matches(['[', ']']));
    let is_tiered = view.partitions.iter().any(|it| it.local_log_start_offset.is_some());
    let columns = match is_tiered {
        false => {
            "Partition|#Leader|#Replicas|#In sync|#Log start|#Last stable offset|#High watermark|#Size|Undecided"
        }
        true => {
            "Partition|#Leader|#Replicas|#In sync|#Log start|#Last stable offset|#High watermark|#Local size|Undecided|#Local start|#Last remote offset|#Remote size"
        }
    };
    let table =
        Table::new("Partitions", columns, "No partition was found.").show(url, &view.partitions, |it| {
            let undecided = it
                .high_watermark
                .zip(it.last_stable_offset)
                .map(|(high, stable)| high.saturating_sub(stable));
            let mut cells = vec![
                partition_link(topic, it.partition),
                if it.leader < 0 { badge(Tone::Bad, "none") } else { plain(&it.leader) },
                brokers(&it.replicas),
                brokers(&it.isr),
                number(it.log_start_offset),
                number(it.last_stable_offset),
                number(it.high_watermark),
                size(it.size_bytes),
                or_dash(
                    undecided
                        .filter(|count| *count > 0)
                        .map(|count| badge(Tone::Open, &format!("{count} held back"))),
                ),
            ];
            if is_tiered {
                cells.extend([
                    number(it.local_log_start_offset),
                    number(it.last_remote_offset),
                    size(it.remote_bytes),
                ]);
            }
            cells
        });
    let loading = loading(visit, Some(topic)).await;
    let [local, remote] =
        [view.summary.size_bytes, view.summary.remote_bytes].map(|it| it.map_or("–".into(), text::size));
    let size = if is_tiered { format!("{local} local, {remote} remote") } else { local };
    let body = html! {
        (omissions(&view.omissions))
        (loading)
        (figures(&[
            ("Partitions", &view.summary.partitions),
            ("Replication factor", &view.summary.replication_factor),
            ("Size", &size),
            ("Under-replicated", &view.summary.under_replicated),
            ("Offline", &view.summary.offline),
        ]))
        div.tools {
            (search(url, "skip", "From partition", &["topic"]))
            a.button href=(Url::new("stuck").with("topic", &topic)) { "Who holds it back?" }
            a.button href=(Url::new("configs").with("topic", &topic)) { "Its configs" }
        }
        (table)
        (unavailable(&view.unavailable))
    };
    visit.topic_page(topic, "A topic's partitions.", &source, body)
}

pub(super) async fn configs(visit: &Visit) -> Result<Reply> {
    let url = &visit.url;
    // With `=`, a name cannot pass for an option.
    let (resource, option) = match (url.get("topic"), url.number("broker")?) {
        (Some(topic), _) => (ConfigResource::Topic(topic.to_owned()), Some(format!("--topic={topic}"))),
        (None, broker) => (ConfigResource::Broker(broker), broker.map(|id| format!("--broker={id}"))),
    };
    let options =
        Vec::from_iter(option.as_deref().into_iter().chain(url.is("changed").then_some("--changed")));
    let (source, mut view) =
        (visit.source("config get", None, &options), visit.inspector.configs(&resource).await?);
    view.configs.retain(|it| it.source != "default" || !url.is("changed"));
    if visit.wants_json() {
        return source.json(&view);
    }
    view.configs.retain(|it| url.matches(&it.name));
    let table = Table::new("Configs", "Key|Value|Source|Changes", "No key was found.").show(
        url,
        &view.configs,
        |it| {
            let value = it.value.as_ref().map(|value| html! { code { (prose(value)) } });
            vec![
                name(&it.name),
                if it.sensitive { badge(Tone::Quiet, "hidden") } else { or_dash(value) },
                badge(
                    if it.source == "default" { Tone::Quiet } else { Tone::Open },
                    &it.source.replace('_', " "),
                ),
                plain(if it.read_only { &"with a restart" } else { &"at run time" }),
            ]
        },
    );
    let body = html! {
        div.tools {
            (search(url, "q", "Part of a key", &["topic", "broker", "changed"]))
            (switch(url, "changed", "All", "Set explicitly"))
        }
        (table)
    };
    let title = format!("Configs of {} {}", view.resource_type, view.resource_name);
    visit.page(&title, "The values in effect, and where they come from.", &source, body)
}

pub(super) async fn overview(visit: &Visit) -> Result<Reply> {
    let (source, view) = (visit.source("cluster describe", None, &[]), visit.inspector.overview().await?);
    if visit.wants_json() {
        return source.json(&view);
    }
    let replication = visit.inspector.replication().await?;
    let body = html! {
        (omissions(&[&view.omissions[..], &replication.omissions].concat()))
        (figures(&[
            ("Cluster id", &view.cluster_id.as_deref().unwrap_or("–")),
            ("Brokers", &view.brokers.len()),
            ("Controller", &view.controller),
            ("Partitions", &replication.partitions),
            ("Without a leader", &replication.offline),
            ("Not led by their first replica", &replication.not_preferred),
        ]))
        (brokers(&visit.url, &view, &replication))
        div.title { h2 { "Replicas that lag" } (parts::source(&replication_source(visit))) }
        (lagging(&visit.url, &replication))
        h2 { "Finalized features" } (features(&visit.url, &view))
    };
    visit.page("Cluster", "Its brokers, their leaders and replicas, and its features.", &source, body)
}

pub(super) async fn replication(visit: &Visit) -> Result<Reply> {
    replication_source(visit).json(&visit.inspector.replication().await?)
}

fn replication_source(visit: &Visit) -> Source {
    visit.source("cluster replicas", None, &[]).at(Url::new("replicas"))
}

/// The metadata lists only live brokers, so one that is down is known only by its replicas.
fn brokers(url: &Url, view: &Overview, replication: &Replication) -> Html {
    let columns = "Broker|Address|Rack|State|#Leaders|#Preferred leaders|#Replicas|#Lagging|#Size";
    Table::new("Brokers", columns, "No broker was found.").show(url, &replication.brokers, |it| {
        let known = view.brokers.iter().find(|broker| broker.broker_id == it.broker_id);
        vec![
            html! {
                @if it.live { a href=(Url::new("configs").with("broker", &it.broker_id)) { "broker " (it.broker_id) } }
                @else { "broker " (it.broker_id) }
            },
            or_dash(known.map(|broker| html! { (name(&broker.host)) ":" (broker.port) })),
            or_dash(known.and_then(|broker| broker.rack.as_deref()).map(name)),
            match known.map(|broker| broker.reachable) {
                Some(true) => badge(Tone::Good, "responds"),
                Some(false) => badge(Tone::Bad, "unreachable"),
                None => badge(Tone::Bad, "down"),
            },
            plain(&it.leaders),
            plain(&it.preferred),
            plain(&it.replicas),
            plain(&it.lagging),
            size(it.size_bytes),
        ]
    })
}

fn lagging(url: &Url, view: &Replication) -> Html {
    let columns = "Partition|#Broker|#Leader|State|#Offsets behind";
    Table::new("Replicas that lag", columns, "Every replica is in sync.").third().show(
        url,
        &view.lagging,
        |it| {
            vec![
                partition_link(&it.topic, it.partition),
                plain(&it.broker_id),
                it.leader.map_or_else(|| badge(Tone::Bad, "none"), |leader| plain(&leader)),
                match it.state {
                    ReplicaState::Behind => badge(Tone::Warn, "behind"),
                    ReplicaState::Offline => badge(Tone::Bad, "disk offline"),
                    ReplicaState::BrokerDown => badge(Tone::Bad, "broker down"),
                },
                number(it.lag),
            ]
        },
    )
}

pub(super) async fn protocol(visit: &Visit) -> Result<Reply> {
    let list = visit.source("txn list", None, &["--limit", &IDS_MAX.to_string(), "-o", "wide"]);
    let view = visit
        .inspector
        .transactions(&TransactionFilter { limit: Some(IDS_MAX), ..Default::default() })
        .await?;
    if visit.wants_json() {
        return list.json(&view);
    }
    let overview = visit.inspector.overview().await?;
    let mut clients: BTreeMap<(i16, &str), Vec<&str>> = BTreeMap::new();
    for it in &view.transactions {
        let Some(version) = it.transaction_version else { continue };
        let client_id = it.last_client.as_ref().map_or("–", |client| &client.client_id);
        clients.entry((version, client_id)).or_default().push(&it.transactional_id);
    }
    let count = |version| view.transactions.iter().filter(|it| it.transaction_version == version).count();
    let empty =
        "No client's version is known. Only Fencepost reports it, after a client's first transaction.";
    let table = Table::new("Clients", "Client id|Protocol|Transactional ids", empty);
    let table = table.show(&visit.url, &Vec::from_iter(clients), |((version, client_id), ids)| {
        vec![
            name(client_id),
            badge(if *version < 2 { Tone::Warn } else { Tone::Good }, &format!("version {version}")),
            few(&mut ids.iter().map(|id| id_link(Some(id)))),
        ]
    });
    let body = html! {
        (omissions(&[&view.omissions[..], &overview.omissions].concat()))
        (figures(&[
            ("Ids on version 2", &count(Some(2))),
            ("Ids on version 1", &count(Some(1))),
            ("Not known", &count(None)),
            ("Ids examined", &format_args!("{} of {}", view.transactions.len(), view.total)),
        ]))
        (table)
        div.title { h2 { "Finalized features" } (source(&visit.source("cluster describe", None, &[]).at(Url::new("cluster")))) }
        (features(&visit.url, &overview))
    };
    visit.page(
        "Protocol",
        "Which clients use which transaction version. Version 2 gives each transaction its own epoch.",
        &list,
        body,
    )
}

fn features(url: &Url, view: &Overview) -> Html {
    let table = Table::new(
        "Features",
        "Feature|#Level|#Lowest supported|#Highest supported",
        "No feature was found.",
    )
    .second();
    table.show(url, &view.features, |it| {
        vec![name(&it.name), plain(&it.finalized_level), plain(&it.supported_min), plain(&it.supported_max)]
    })
}
