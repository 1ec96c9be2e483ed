//! One record, whole.

use fencepost_inspect::limits::RECORD_BYTES_MAX;
use fencepost_inspect::text;
use fencepost_inspect::view::{Content, WholeRecord};
use maud::{Html, html};

use crate::html::content::{self, Form};
use crate::html::parts::*;
use crate::html::table::Table;
use crate::limits::NAME_CHARS_MAX;
use crate::problem::{Problem, Result};
use crate::url::Url;
use crate::visit::{Reply, Visit};

pub(super) async fn one(visit: &Visit) -> Result<Reply> {
    let partition = visit.partition()?;
    let offset: i64 = visit.url.require_number("offset")?;
    let own = Url::of_partition("record", &partition.topic, partition.partition).with("offset", &offset);
    let source =
        visit.source("topic record", Some(&partition.to_string()), &["--offset", &offset.to_string()]);
    let source = source.at(own.clone());
    let view = visit.inspector.record(&partition, offset).await?;
    if visit.wants_json() {
        return source.json(&view);
    }
    let field = visit.url.get("field").unwrap_or("value");
    let (title, content) = select(&view, field)?;
    if visit.url.is("download") {
        return download(&view, field, content);
    }
    let headers: Vec<_> = view.headers.iter().enumerate().collect();
    let headers =
        Table::new("Headers", "Header|Value", "It has no headers.").show(&visit.url, &headers, |(at, it)| {
            vec![
                preview(Some(&it.key), &own.with("field", &format_args!("name-{at}"))),
                preview(it.value.as_ref(), &own.with("field", &format_args!("header-{at}"))),
            ]
        });
    let body = html! {
        div.columns {
            section.card { (summary(&view, &own)) }
            section {
                (headers)
                @if view.headers.len() < view.header_count {
                    p.dim { "These are the first " (view.headers.len()) " of " (view.header_count) " headers." }
                }
            }
        }
        @match content {
            Some(content) => (pane(visit, &own, field, &title, content, &view)),
            None => { h2 { (title) } p.empty { "It is null." } }
        }
    };
    visit.partition_page(&partition, &format!("The record at offset {offset}."), &source, body)
}

fn summary(view: &WholeRecord, own: &Url) -> Html {
    let producer = view
        .producer_id
        .zip(view.producer_epoch)
        .map(|(id, epoch)| html! { (id) small { "epoch " (epoch) } });
    let around = Url::of_partition("records", &view.topic, view.partition).with("from", &view.offset);
    let whole_key = own.with("field", &"key");
    let key = match view.decoded_key.as_ref().and_then(|it| it.json.as_ref()) {
        Some(json) => html! { code { (name(json)) } small { a href=(whole_key) { "open" } } },
        None => preview(view.key.as_ref(), &whole_key),
    };
    facts(&[
        ("Offset", html! { (view.offset) small { a href=(around) { "the records from here" } } }),
        (
            "Timestamp",
            html! { time { (text::timestamp(view.timestamp_ms)) } small { (view.timestamp_ms) " ms" } },
        ),
        ("Outcome", outcome_link(&view.topic, view.partition, view.offset, view.outcome)),
        ("read_committed", fate(view.outcome, view.visible)),
        ("Producer", or_dash(producer)),
        ("Key", key),
    ])
}

/// The title and content of `value`, `key`, `header-N` or `name-N`.
fn select<'a>(view: &'a WholeRecord, field: &str) -> Result<(String, Option<&'a Content>)> {
    let header = |prefix: &str| view.headers.get(field.strip_prefix(prefix)?.parse::<usize>().ok()?);
    match (field, header("header-"), header("name-")) {
        ("value", ..) => Ok(("Value".to_owned(), view.value.as_ref())),
        ("key", ..) => Ok(("Key".to_owned(), view.key.as_ref())),
        (_, Some(it), _) => Ok((format!("Header {}", beginning(&it.key)), it.value.as_ref())),
        (.., Some(it)) => Ok(("Name of a header".to_owned(), Some(&it.key))),
        _ => Err(Problem::invalid("The record has no such field.")),
    }
}

fn beginning(content: &Content) -> String {
    let bytes = &content.data.0;
    // One character more than is shown, however wide they are, so that a cut is marked.
    let chunks = bytes[..bytes.len().min(char::MAX.len_utf8() * (NAME_CHARS_MAX + 1))].utf8_chunks();
    let text: String = chunks.map(|it| format!("{}{}", it.valid(), it.invalid().escape_ascii())).collect();
    clip(&text, NAME_CHARS_MAX)
}

/// The beginning of a key or header, with a link to all of it unless that is the same.
fn preview(content: Option<&Content>, whole: &Url) -> Html {
    let Some(content) = content else { return html! { span.dim { "null" } } };
    let shown = beginning(content);
    let is_all = shown.as_bytes() == content.data.0
        && Form::of(&content.data.0)[0] == Form::Text
        && !content.truncated;
    html! { code { (shown) } @if !is_all { small { a href=(whole) { "open " (text::size(content.size_bytes as i64)) } } } }
}

fn pane(visit: &Visit, own: &Url, field: &str, title: &str, content: &Content, view: &WholeRecord) -> Html {
    let (decoded, type_name, warning) = match field {
        "key" => (view.decoded_key.as_ref(), &view.key_type, &view.key_warning),
        "value" => (view.decoded_value.as_ref(), &view.value_type, &view.value_warning),
        _ => (None, &None, &None),
    };
    let url = own.with("field", &field);
    let json = decoded.and_then(|it| it.json.as_ref());
    let forms = if json.is_some() { &[Form::Json, Form::Hex, Form::Text] } else { Form::of(&content.data.0) };
    let form = forms.iter().copied().find(|it| visit.url.get("as") == Some(it.name())).unwrap_or(forms[0]);
    let links: Vec<_> = forms.iter().map(|it| (it.name(), url.with("as", &it.name()), *it == form)).collect();
    let bytes = json.filter(|_| form == Form::Json).map_or(&content.data.0[..], String::as_bytes);
    let part = content::part(bytes, form, visit.url.skipped("part"));
    let to = |index: usize| url.with("as", &form.name()).with("part", &index);
    html! {
        div.tools {
            h2 { (title) }
            span.summary.dim {
                (text::size(content.size_bytes as i64))
                @if let Some(it) = decoded { ", schema " (it.schema_id) }
                @if let Some(it) = type_name { ", type " (name(it)) }
            }
            @if field != "value" { a.button href=(own) { "Back to the value" } }
            (choices("toggle", "Show as", &links))
            @if !content.truncated { a.button href=(url.with("download", &true)) { "Download" } }
        }
        @if let Some(why) = decoded.and_then(|it| it.error.as_ref()) { (notice(Tone::Warn, "It cannot be decoded", prose(why))) }
        @if let Some(why) = warning { (notice(Tone::Warn, "An application may read it differently", prose(why))) }
        @if content.truncated {
            (notice(Tone::Warn, "This is only the beginning", html! {
                "The console keeps " (text::size(RECORD_BYTES_MAX as i64)) " of a record. " code { "fencepost consume" } " prints all of it."
            }))
        }
        @if content.size_bytes == 0 && bytes.is_empty() { p.empty { "It is empty." } } @else { (part.markup) }
        @if part.index > 0 || !part.is_last {
            nav.pager aria-label="Parts" {
                span { "Part " (part.index + 1) @if part.is_last { ", the last" } }
                @if part.index > 0 { a.button rel="prev" href=(to(part.index - 1)) { "Previous part" } }
                @if !part.is_last { a.button rel="next" href=(to(part.index + 1)) { "Next part" } }
            }
        }
    }
}

/// The exact bytes, or nothing.
fn download(view: &WholeRecord, field: &str, content: Option<&Content>) -> Result<Reply> {
    let content = content.ok_or_else(|| Problem::invalid("It is null, so there is nothing to download."))?;
    if content.truncated {
        return Err(Problem::too_large());
    }
    let name = format!("{}-{}-{}.{field}", view.topic, view.partition, view.offset);
    let name = name.replace(|c: char| !c.is_ascii_alphanumeric() && !"._-".contains(c), "_");
    Ok(Reply::File { name, bytes: content.data.0.clone() })
}
