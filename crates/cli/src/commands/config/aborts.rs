//! Finds the open transactions that a change of the remedies lets their coordinators abort.

use fencepost_config::{Prefixes, RemedyConfig};
use fencepost_inspect::text;
use fencepost_inspect::view::{Transaction, TransactionFilter};
use futures_util::future::join_all;

use super::layers::Layers;
use crate::commands::change::listed;
use crate::prelude::*;

/// The most producers that are looked for at once.
const QUESTIONS_MAX: usize = 32;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Threat {
    /// The transaction's timeout applies again, and may be over already.
    Timeout,
    /// The transaction is aborted if its producer is gone.
    Disconnect,
}

/// A sentence for each kind of abort, with its transactions. What cannot be checked gets only a warning, because
/// changing a setting needs no right to describe anything.
pub(super) async fn find(session: &Session, before: &Layers, after: &Layers) -> Result<Vec<String>, Failure> {
    let unchecked =
        |why: String| session.warn(format!("this may abort open transactions that are not named: {why}"));
    before.unread.iter().cloned().for_each(unchecked);
    let old = before.remedies();
    let new = after.remedies();
    if !old.iter().any(|(broker, old)| is_stricter(old, &new[broker])) {
        return Ok(Vec::new());
    }
    let inspector = session.inspector().await?;
    let filter = TransactionFilter { states: vec!["Ongoing".to_owned()], ..Default::default() };
    let open = inspector.transactions(&filter).await.inspect_err(|error| unchecked(error.to_string()));
    let Ok(open) = open else { return Ok(Vec::new()) };
    let hidden = inspector.hidden_transactions().await;
    open.omissions.iter().chain(&hidden).map(ToString::to_string).for_each(unchecked);

    let threat_at = |broker: &i32, it: &Transaction| {
        threat(old.get(broker)?, &new[broker], &it.transactional_id, !it.never_times_out())
    };
    let under = |threat| {
        Vec::from_iter(open.transactions.iter().filter(|it| threat_at(&it.coordinator, it) == threat))
    };
    let mut abandoned = Vec::new();
    for some in under(Some(Threat::Disconnect)).chunks(QUESTIONS_MAX) {
        let signs = join_all(some.iter().map(|it| inspector.sign_of_life(it))).await;
        abandoned.extend(
            some.iter().zip(signs).filter(|(_, sign)| !matches!(sign, Ok(Some(_)))).map(|(it, _)| *it),
        );
    }
    let mut elsewhere = under(None);
    elsewhere.retain(|it| old.keys().any(|broker| threat_at(broker, it) == Some(Threat::Timeout)));
    if let Some(names) = named(&elsewhere) {
        session.warn(format!("these open transactions can time out if their coordinator moves: {names}"));
    }
    let timed = named(&under(Some(Threat::Timeout))).map(|names| {
        format!(
            "These open transactions are aborted once they are past their timeout, which may be at once, and a \
             prepared one loses its records for good: {names}."
        )
    });
    let gone = named(&abandoned).map(|names| {
        format!("These open transactions are aborted, because their producers are gone: {names}.")
    });
    Ok(timed.into_iter().chain(gone).collect())
}

/// Whether any transactional id can be under a threat.
fn is_stricter(old: &RemedyConfig, new: &RemedyConfig) -> bool {
    let covers =
        |wide: &Prefixes, narrow: &Prefixes| narrow.as_slice().iter().all(|prefix| wide.matches(prefix));
    !covers(&new.never_expire, &old.never_expire)
        || !covers(&old.abort_on_disconnect, &new.abort_on_disconnect)
        || new.disconnect_grace_ms < old.disconnect_grace_ms
}

/// A coordinator shows no timeout for an exempt id, so such an id is under threat however young its transaction is.
fn threat(old: &RemedyConfig, new: &RemedyConfig, id: &str, has_timeout: bool) -> Option<Threat> {
    let is_sooner = !old.abort_on_disconnect.matches(id) || new.disconnect_grace_ms < old.disconnect_grace_ms;
    let threat = if new.never_expire.matches(id) {
        None
    } else if old.never_expire.matches(id) {
        Some(Threat::Timeout)
    } else {
        (has_timeout && is_sooner && new.abort_on_disconnect.matches(id)).then_some(Threat::Disconnect)
    };
    assert!(threat.is_none() || is_stricter(old, new), "only a stricter setting threatens a transaction");
    threat
}

fn named(transactions: &[&Transaction]) -> Option<String> {
    let name = |it: &&Transaction| {
        format!("{} (open for {})", it.transactional_id, text::duration(it.age_ms.unwrap_or(0)))
    };
    (!transactions.is_empty()).then(|| listed(transactions.iter().map(name)))
}
