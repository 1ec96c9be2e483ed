//! Abort and fence. A GET shows the effect, and only the POST of its form carries it out (WC2).

use std::fmt::Display;

use axum::http::StatusCode;
use fencepost_inspect::InspectError;
use fencepost_inspect::view::{AbortTarget, Verdict};
use maud::{Html, html};

use crate::html::parts::*;
use crate::problem::{Problem, Result};
use crate::url::Url;
use crate::visit::{Reply, Visit, Wants};

/// In a form, the start time of an id without an open transaction.
const NOT_STARTED: i64 = -1;

/// Source: operator §1.4.
pub(super) async fn abort(visit: &Visit) -> Result<Reply> {
    let (partition, offset) = (visit.partition()?, visit.url.require_number("start_offset")?);
    let back = Url::of_partition("partition", &partition.topic, partition.partition);
    let plan = match visit.inspector.plan_abort(&partition, AbortTarget::StartOffset(offset)).await {
        Err(InspectError::NotFound { kind: "open transaction", .. })
            if visit.wants == Wants::Page && visit.url.is("done") =>
        {
            let result = format!("The transaction from offset {offset} has its marker.");
            return visit.dialog(&partition.to_string(), done("Aborted", &result, &back));
        }
        plan => plan?,
    };
    if visit.wants == Wants::Change {
        // The topic may have been recreated since the confirmation.
        if shown_producer(visit)? != (plan.producer_id, plan.producer_epoch) {
            let message = "This is not the producer that you confirmed. Nothing was changed.";
            return Err(Problem::new(StatusCode::CONFLICT, message));
        }
        visit.inspector.abort(&plan, visit.url.is("force")).await?;
        let result = Url::of_partition("abort", &plan.topic, plan.partition).with("start_offset", &offset);
        return Ok(Reply::SeeOther(result.with("done", &true)));
    }
    let to_fence = plan.transaction.as_ref().filter(|it| it.fencing_helps());
    let body = html! {
        p { (prose(&plan.effect)) " This cannot be undone." }
        @if let Some(why) = &plan.needs_force { (notice(Tone::Bad, "This abort is not safe", sentence(why))) }
        @for warning in &plan.warnings { (notice(Tone::Warn, "Warning", sentence(warning))) }
        @if let Some(it) = &plan.transaction { (holder(it, visit.inspector.now_ms())) }
        @if let Some(live) = to_fence.filter(|it| it.verdict == Verdict::Ongoing) {
            @if live.timeout_left_ms.is_some() {
                p { "Fencing the producer aborts the whole transaction, but Flink then loses the output that a checkpoint has prepared." }
            } @else {
                p {
                    "It never times out, so restore its job. Commit it only if the last completed checkpoint has prepared it. "
                    "Fencing Flink loses the output that a checkpoint has prepared."
                }
            }
        }
        form method="post" action="abort" {
            (hidden(&[("topic", &plan.topic), ("partition", &plan.partition), ("start_offset", &offset)]))
            (hidden(&[("producer_id", &plan.producer_id), ("producer_epoch", &plan.producer_epoch)]))
            @if plan.needs_force.is_some() {
                label { input type="checkbox" name="force" value="true" required; "Force it. I accept that a commit may lose these records." }
            }
            div.tools {
                a.button href=(back) { "Cancel" }
                (fence_button(visit, to_fence.and_then(|it| it.transactional_id.as_deref())))
                button.danger { "Abort" }
            }
        }
        (command(&visit.source("txn abort", Some(&partition.to_string()), &["--start-offset", &offset.to_string()]).command))
    };
    visit.dialog(&format!("Abort a transaction in {partition}?"), body)
}

/// Source: operator §1.5.
pub(super) async fn fence(visit: &Visit) -> Result<Reply> {
    let id = visit.url.require("id")?;
    let (plan, back) = (visit.inspector.plan_fence(id).await?, Url::new("transaction").with("id", &id));
    let it = &plan.transaction;
    if visit.wants == Wants::Change {
        // Browsers rewrite line breaks in a form, which can turn one id into another. That one has another producer id.
        let (producer_id, epoch) = shown_producer(visit)?;
        let started_at_ms = Some(visit.url.require_number("started_at_ms")?).filter(|it| *it != NOT_STARTED);
        visit.inspector.check_confirmed(it, (producer_id, epoch, started_at_ms))?;
        visit.inspector.fence_current(&plan).await?;
        let result = Url::new("fence").with("id", &id).with("producer_id", &producer_id);
        return Ok(Reply::SeeOther(result.with("producer_epoch", &epoch).with("done", &true)));
    }
    if visit.url.is("done") && shown_producer(visit)? != (it.producer_id, it.producer_epoch) {
        let result = format!("It now has producer id {} and epoch {}.", it.producer_id, it.producer_epoch);
        return visit.dialog(id, done("Fenced", &result, &back));
    }
    let body = html! {
        (notice(Tone::Warn, "Effect", prose(&plan.effect)))
        (facts(&[
            ("State", state(&it.state)),
            ("Started", when(it.started_at_ms, visit.inspector.now_ms())),
            ("Last client", client(it.last_client.as_ref())),
        ]))
        form method="post" action="fence" {
            (hidden(&[("id", &id), ("producer_id", &it.producer_id), ("producer_epoch", &it.producer_epoch)]))
            (hidden(&[("started_at_ms", &it.started_at_ms.unwrap_or(NOT_STARTED))]))
            div.tools { a.button href=(back) { "Cancel" } button.danger { "Fence" } }
        }
        (command(&visit.source("txn fence", Some(id), &[]).command))
    };
    visit.dialog(&format!("Fence {id}?"), body)
}

/// The producer id and epoch that the confirmation has shown.
fn shown_producer(visit: &Visit) -> Result<(i64, i16)> {
    Ok((visit.url.require_number("producer_id")?, visit.url.require_number("producer_epoch")?))
}

fn hidden(fields: &[(&str, &dyn Display)]) -> Html {
    html! { @for (name, value) in fields { input type="hidden" name=(name) value=(value.to_string()); } }
}

fn sentence(phrase: &str) -> Html {
    html! { (prose(phrase)) "." }
}

fn done(title: &str, result: &str, back: &Url) -> Html {
    html! { (notice(Tone::Good, title, prose(result))) a.button href=(back) { "Show its state" } }
}
