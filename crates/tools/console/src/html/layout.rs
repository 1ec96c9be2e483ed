//! What surrounds every page.

use fencepost_inspect::text::{now_ms, timestamp};
use fencepost_inspect::view::Partition;
use maud::{DOCTYPE, Html, html};

use super::parts::{self, Tone, choices, clip, command, field, form, name, notice, prose};
use crate::limits::NAME_CHARS_MAX;
use crate::problem::{Problem, Result};
use crate::url::Url;
use crate::visit::{Reply, Source, Visit};

/// The pages in the navigation, with their titles.
const SECTIONS: [(&str, &str); 9] = [
    ("stuck", "Stuck now"),
    ("advice", "Advice"),
    ("transactions", "Transactional ids"),
    ("fencing", "Fencing log"),
    ("groups", "Groups"),
    ("topics", "Topics"),
    ("protocol", "Protocol"),
    ("configs", "Configs"),
    ("cluster", "Cluster"),
];

impl Visit {
    /// A page that shows a view. `about` is one line below the title.
    pub fn page(&self, title: &str, about: &str, source: &Source, body: Html) -> Result<Reply> {
        let main = html! {
            div.title { div { h1 { (name(title)) } p { (about) } } (parts::source(source)) }
            (body)
        };
        Ok(Reply::Page(document(title, self.section, true, html! { (main) (self.footer()) })))
    }

    /// One of the pages of a topic.
    pub(crate) fn topic_page(&self, topic: &str, about: &str, source: &Source, body: Html) -> Result<Reply> {
        let tabs = [("Partitions", "topic"), ("Records", "records"), ("Search", "search")]
            .map(|(text, page)| (text, Url::new(page).with("topic", &topic), page == self.url.page));
        self.page(topic, about, source, html! { (choices("tabs", "Views of the topic", &tabs)) (body) })
    }

    /// One of the pages of a partition.
    pub(crate) fn partition_page(
        &self,
        it: &Partition,
        about: &str,
        source: &Source,
        body: Html,
    ) -> Result<Reply> {
        let current = match self.url.page {
            "record" => "records",
            "txn" => "timeline",
            page => page,
        };
        let tabs = [
            ("Holder", "partition"),
            ("Timeline", "timeline"),
            ("Records", "records"),
            ("Search", "search"),
            ("Producers", "producers"),
        ]
        .map(|(text, page)| (text, Url::of_partition(page, &it.topic, it.partition), page == current));
        let whole = Url::new(if matches!(current, "records" | "search") { current } else { "topic" });
        let tabs = [&tabs[..], &[("Whole topic", whole.with("topic", &it.topic), false)]].concat();
        self.page(
            &it.to_string(),
            about,
            source,
            html! { (choices("tabs", "Views of the partition", &tabs)) (body) },
        )
    }

    /// A confirmation or its result. It never refreshes itself.
    pub fn dialog(&self, title: &str, body: Html) -> Result<Reply> {
        let main = html! { section.card.dialog { h1 { (name(title)) } (body) } (self.footer()) };
        Ok(Reply::Page(document(title, self.section, false, main)))
    }

    fn footer(&self) -> Html {
        html! {
            footer {
                span { (name(&self.inspector.cluster().config().bootstrap.join(", "))) }
                @if let Some(user) = &self.user { span { "Logged in as " (name(user)) } }
                span { @if self.may_change { "Abort and fence are switched on" } @else { "Read-only" } }
                span { "Read at " time { (timestamp(now_ms())) } }
            }
        }
    }
}

/// The page for a request that failed.
pub(crate) fn problem(problem: &Problem) -> String {
    let title = problem.status.canonical_reason().unwrap_or_default();
    let main = html! {
        section.card.dialog {
            h1 { (title) }
            (notice(Tone::Warn, problem.status.as_str(), prose(&problem.message)))
            @if let Some(code) = problem.code { (command(&format!("fencepost explain {}", code.name()))) }
            @if let Some(url) = problem.asked.as_ref().filter(|url| url.names().next().is_some()) {
                (form(url, &[], html! { @for it in url.names() { (field(url, it, &clip(it, NAME_CHARS_MAX), None)) } }, "Show"))
            }
        }
    };
    document(title, "", false, main)
}

fn document(title: &str, section: &str, can_refresh: bool, main: Html) -> String {
    let sections = SECTIONS.map(|(page, text)| (text, Url::new(page), page == section));
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (name(title)) " · Fencepost" }
                link rel="icon" href="icon.svg";
                link rel="stylesheet" href="console.css";
                script src="console.js" {}
            }
            body {
                a.skip href="#main" { "Skip to content" }
                header {
                    span.brand { img src="icon.svg" alt="" width="24" height="24"; "Fencepost" }
                    (choices("sections", "Sections", &sections))
                    div.switches {
                        span id="status" role="status" {}
                        @if can_refresh { button id="live" type="button" aria-pressed="false" { "Live" } }
                        button id="dark" type="button" aria-pressed="false" { "Dark" }
                    }
                }
                main id="main" tabindex="-1" { (main) }
            }
        }
    };
    page.into_string()
}
