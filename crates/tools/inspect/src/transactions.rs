//! Transactional ids as their coordinators see them. Source: operator §1.6.

use std::collections::{BTreeMap, BTreeSet};

use fencepost_client::{ClientError, Coordinator};
use fencepost_protocol::ApiKey;
use fencepost_protocol::messages::describe_transactions_response::TransactionStates;
use fencepost_protocol::messages::{
    DescribeTransactionsRequest, DescribeTransactionsResponse, ListTransactionsRequest,
    ListTransactionsResponse,
};
use fencepost_types::ErrorCode;

use crate::error::{InspectError, Omissions, Result};
use crate::inspector::{Inspector, known};
use crate::partitions::only;
use crate::view::{Client, MarkerState, Transaction, TransactionFilter, TransactionPartition, Transactions};

/// The states in which an id has an open transaction.
const OPEN_STATES: [&str; 4] = ["Ongoing", "PrepareCommit", "PrepareAbort", "PrepareEpochFence"];
/// The timeout of a transaction under two-phase commit, which never times out. Source: KIP-939.
const NO_TIMEOUT_MS: i32 = i32::MAX;

impl Transaction {
    /// Whether its `timeout_ms` is no duration, but the value that stands for no timeout.
    pub fn never_times_out(&self) -> bool {
        self.timeout_ms == NO_TIMEOUT_MS
    }
}

/// The transactional ids of some producer ids.
pub(crate) struct Owners {
    pub ids: BTreeMap<i64, String>,
    /// Whether every broker responded.
    pub is_complete: bool,
}

impl Owners {
    pub fn id(&self, producer_id: i64) -> Option<String> {
        self.ids.get(&producer_id).cloned()
    }
}

impl Inspector {
    /// The ids that match and that the user may describe. A pattern needs Kafka 4.1.
    ///
    /// Differs from Kafka: an id without an open transaction passes no filter on the duration.
    pub async fn transactions(&self, filter: &TransactionFilter) -> Result<Transactions> {
        Ok(self.first_transactions(filter, usize::MAX).await?.0)
    }

    /// [`Self::transactions`] with at most `idle_max` ids that have no open transaction. It also returns the ids that follow them,
    /// for [`Self::next_transactions`].
    pub async fn first_transactions(
        &self,
        filter: &TransactionFilter,
        idle_max: usize,
    ) -> Result<(Transactions, Vec<String>)> {
        let mut omissions = Omissions::default();
        let (open, idle) = self.matching_ids(filter, &mut omissions).await?;
        let total = open.len() + idle.len();
        // The order depends on the age of every open one, but not on anything about the others.
        let limit = filter.limit.unwrap_or(usize::MAX);
        let mut idle = idle.into_iter().take(limit.saturating_sub(open.len()));
        let ids: Vec<String> = open.into_iter().chain(idle.by_ref().take(idle_max)).collect();
        let mut view = Transactions { at_ms: 0, total, transactions: Vec::new(), omissions: omissions.0 };
        self.next_transactions(&mut view, filter, &ids).await;
        view.transactions.truncate(limit);
        Ok((view, idle.collect()))
    }

    /// Replaces the transactions of `view` with those of `ids`. An id that fails or no longer matches leaves its total.
    pub async fn next_transactions(
        &self,
        view: &mut Transactions,
        filter: &TransactionFilter,
        ids: &[String],
    ) {
        let mut omissions = Omissions(std::mem::take(&mut view.omissions));
        view.transactions.clear();
        for (id, result) in self.after(&omissions).describe(ids).await {
            match result {
                Ok(found) => view.transactions.extend(found.filter(|it| still_matches(it, filter))),
                Err(error) => omissions.failed(format!("transactional id {id}"), &error),
            }
        }
        view.transactions.sort_by_key(|it| it.started_at_ms.unwrap_or(i64::MAX));
        view.total -= ids.len().saturating_sub(view.transactions.len());
        (view.at_ms, view.omissions) = (self.now_ms(), omissions.0);
    }

    /// One id. Needs DESCRIBE on it.
    pub async fn transaction(&self, id: &str) -> Result<Transaction> {
        only(self.describe(&[id.to_owned()]).await, ApiKey::DescribeTransactions)?
            .ok_or_else(|| InspectError::not_found("transactional id", id))
    }

    /// The ids on the brokers that respond, sorted.
    pub async fn transactional_ids(&self) -> Result<Vec<String>> {
        let (open, idle) =
            self.matching_ids(&TransactionFilter::default(), &mut Omissions::default()).await?;
        Ok(open.union(&idle).cloned().collect())
    }

    pub(crate) async fn owners(&self, producer_ids: &BTreeSet<i64>, omissions: &mut Omissions) -> Owners {
        let mut owners = Owners { ids: BTreeMap::new(), is_complete: true };
        if producer_ids.is_empty() {
            return owners;
        }
        let producer_id_filters = producer_ids.iter().copied().collect();
        let request = ListTransactionsRequest { producer_id_filters, ..Default::default() };
        match self.after(omissions).list(&request).await {
            Ok(results) => {
                owners.is_complete = !results.is_empty() && results.iter().all(|(_, result)| result.is_ok());
                let responses = omissions.responses("transactional ids", results).unwrap_or_default();
                let listed = responses.into_iter().flat_map(|(_, it)| it.transaction_states);
                owners.ids.extend(listed.map(|it| (it.producer_id, it.transactional_id)));
            }
            Err(error) => {
                owners.is_complete = false;
                omissions.failed("transactional ids".into(), &error);
            }
        }
        owners
    }

    /// `None` is an id that does not exist.
    pub(crate) async fn describe(
        &self,
        ids: &[String],
    ) -> BTreeMap<String, Result<Option<Transaction>, ClientError>> {
        let results = self.transaction_states(ids).await;
        let found: Vec<String> =
            results.iter().filter(|(_, it)| it.is_ok()).map(|(id, _)| id.clone()).collect();
        let mut coordinators = self.cluster.coordinators(Coordinator::Transaction, &found).await;
        if !found.is_empty() {
            self.read_clock().await;
        }
        let now_ms = self.now_ms();
        let mut described = BTreeMap::new();
        for (id, result) in results {
            let coordinator = coordinators.remove(&id).and_then(Result::ok).unwrap_or(-1);
            let result = match result {
                Err(error) if error.code() == Some(ErrorCode::TransactionalIdNotFound) => Ok(None),
                result => result.map(|state| Some(transaction(state, coordinator, now_ms))),
            };
            described.insert(id, result);
        }
        described
    }

    /// Each id as its coordinator describes it.
    pub async fn transaction_states(
        &self,
        ids: &[String],
    ) -> BTreeMap<String, Result<TransactionStates, ClientError>> {
        self.cluster.to_coordinators(Coordinator::Transaction, ids, describe_request, split).await
    }

    /// Sends a request for transactional ids to every broker.
    pub async fn list(
        &self,
        request: &ListTransactionsRequest,
    ) -> Result<Vec<(i32, Result<ListTransactionsResponse, ClientError>)>, ClientError> {
        let version_min = if request.transactional_id_pattern.is_some() { 2 } else { 0 };
        let cluster = self.cluster.at_versions(version_min..=ListTransactionsRequest::VERSION_MAX);
        cluster.to_brokers(request, |response| response.error_code).await
    }

    /// The ids with an open transaction, and the others.
    async fn matching_ids(
        &self,
        filter: &TransactionFilter,
        omissions: &mut Omissions,
    ) -> Result<(BTreeSet<String>, BTreeSet<String>)> {
        let only_open = filter.open_for_ms.is_some();
        let request = ListTransactionsRequest {
            state_filters: match only_open && filter.states.is_empty() {
                true => OPEN_STATES.map(String::from).into(),
                false => filter.states.clone(),
            },
            producer_id_filters: filter.producer_ids.clone(),
            transactional_id_pattern: filter.pattern.clone(),
            ..Default::default()
        };
        let (mut open, mut idle) = (BTreeSet::new(), BTreeSet::new());
        self.note_missing_coordinators(Coordinator::Transaction, omissions).await;
        let results = self.after(omissions).list(&request).await?;
        for (_, response) in omissions.responses("transactional ids", results)? {
            if let Some(state) = response.unknown_state_filters.iter().find(|it| filter.states.contains(it)) {
                return Err(InspectError::Invalid(format!("the cluster knows no state named {state}")));
            }
            for it in response.transaction_states {
                if OPEN_STATES.contains(&it.transaction_state.as_str()) {
                    open.insert(it.transactional_id);
                } else if !only_open {
                    idle.insert(it.transactional_id);
                }
            }
        }
        Ok((open, idle))
    }
}

/// The state may have changed since it was listed.
fn still_matches(it: &Transaction, filter: &TransactionFilter) -> bool {
    (filter.states.is_empty() || filter.states.contains(&it.state))
        && filter.open_for_ms.is_none_or(|least| it.age_ms.is_some_and(|age| age >= least))
}

pub(crate) fn describe_request(ids: &[String]) -> DescribeTransactionsRequest {
    DescribeTransactionsRequest { transactional_ids: ids.to_vec(), include_details: true }
}

fn split(response: DescribeTransactionsResponse) -> Vec<(String, i16, TransactionStates)> {
    response
        .transaction_states
        .into_iter()
        .map(|it| (it.transactional_id.clone(), it.error_code, it))
        .collect()
}

fn transaction(it: TransactionStates, coordinator: i32, now_ms: i64) -> Transaction {
    let state = it.transaction_state.as_str();
    // Kafka keeps the start time after the transaction has ended.
    let started_at_ms = known(it.transaction_start_time_ms).filter(|_| OPEN_STATES.contains(&state));
    let age_ms = started_at_ms.map(|start| (now_ms - start).max(0));
    let can_time_out = state == "Ongoing" && it.transaction_timeout_ms != NO_TIMEOUT_MS;
    let is_decided = matches!(state, "PrepareCommit" | "PrepareAbort");
    let listed = if is_decided { MarkerState::Missing } else { MarkerState::NotDue };
    let details = it.details.unwrap_or_default();
    let topics = (it.topics.iter().map(|it| (&it.topic, &it.partitions, listed)))
        .chain(details.marked_topics.iter().map(|it| (&it.topic, &it.partitions, MarkerState::Done)));
    let mut partitions = Vec::new();
    for (topic, indexes, marker) in topics {
        partitions.extend(indexes.iter().map(|&partition| TransactionPartition {
            topic: topic.clone(),
            partition,
            marker,
        }));
    }
    partitions.sort_unstable_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
    Transaction {
        transactional_id: it.transactional_id,
        coordinator,
        state: it.transaction_state,
        producer_id: it.producer_id,
        producer_epoch: it.producer_epoch,
        timeout_ms: it.transaction_timeout_ms,
        started_at_ms,
        age_ms,
        timeout_left_ms: age_ms
            .filter(|_| can_time_out)
            .map(|age| i64::from(it.transaction_timeout_ms) - age),
        partitions,
        // Versions 0 and 1 differ only in the coordinator's records, not in what a producer does.
        transaction_version: (details.transaction_version >= 0).then_some(details.transaction_version.max(1)),
        last_client: Client::of(details.client_id, details.peer),
    }
}
