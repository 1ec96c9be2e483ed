//! The one interface through which requests leave the engine.

use std::fmt;
use std::ops::RangeInclusive;
use std::sync::Arc;

use fencepost_protocol::Request;
use fencepost_runtime::Cx;
use fencepost_types::{BrokerId, Nanos, Now};

use super::call::{Answer, Outgoing, PeerError, Then, decoding};

const HEALTH_CLIENT_ID: &str = "fencepost-health";

/// The address of a controller's listener, or of a broker's inter-broker listener.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Peer {
    /// Its node id; [`BrokerId::NONE`] for a bootstrap address.
    pub id: BrokerId,
    /// A name or an IP address, without brackets.
    pub host: Arc<str>,
    /// The TCP port.
    pub port: u16,
}

impl fmt::Display for Peer {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port, .. } = self;
        if host.contains(':') {
            write!(formatter, "[{host}]:{port}")
        } else {
            write!(formatter, "{host}:{port}")
        }
    }
}

/// A kind of traffic. Each has its own connection to a peer, so that a slow CreateTopics does not delay a heartbeat.
///
/// Source: cluster §1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Channel {
    /// Fetch and FetchSnapshot of the metadata log.
    Quorum,
    /// BrokerRegistration and BrokerHeartbeat.
    Lifecycle,
    /// AlterPartition.
    AlterPartition,
    /// AssignReplicasToDirs.
    Directories,
    /// The broker's other requests to the controller, such as AllocateProducerIds. Clients cannot fill it.
    Internal,
    /// Envelope.
    Forwarding,
    /// A follower's requests to its leader, by stripe.
    Fetcher(u16),
    /// Those that cannot wait while the leader parks the stripe's Fetch.
    SideFetcher(u16),
    /// WriteTxnMarkers.
    Markers,
    /// WriteTxnMarkers while [`Self::Markers`] is busy, by number.
    FurtherMarkers(u8),
    /// AddPartitionsToTxn.
    Verification,
    /// AddPartitionsToTxn while [`Self::Verification`] is busy, by number.
    FurtherVerification(u8),
    /// A leader's questions about its open transactions.
    Reviews,
    /// Its reads of a coordinator's log, which are too large to go before a question.
    LogSearch,
    /// What a broker asks to report the lag of groups.
    Lag,
    /// Its reads of other replicas, to restore damaged batches.
    Mending,
    /// For [`Network::watch`].
    Watch,
    /// Questions about a broker's health. They wait behind no others, and a deposed broker still answers them.
    Health,
    /// Questions that only Fencepost can answer.
    Inquiries,
    /// Those about refused writes. A producer waits for them, so they must not queue behind reads of the disk.
    Refusals,
    /// Those about the uploads of tiered partitions, whose responses can be long.
    Tiers,
    /// Those about their last expired uploads, which are many, and which local retention must not wait for.
    ExpiredUploads,
    /// A share partition's dead letters.
    DeadLetters,
    /// The calls of a backup's cut. Producers wait for them.
    Cut,
    /// Requests to share coordinators, by number. A response waits for its slowest log, so there are several.
    ShareState(u8),
}

impl Channel {
    /// Whether it only saves time: its user falls back on another channel. The fetchers of heavy partitions and of those that are
    /// behind have the stripes from 64 to 191.
    pub fn is_optional(self) -> bool {
        matches!(
            self,
            Self::Fetcher(64..192)
                | Self::SideFetcher(64..192)
                | Self::FurtherMarkers(_)
                | Self::FurtherVerification(_)
        )
    }

    /// Whether its peers are controllers. That decides the security protocol.
    pub fn is_to_controller(self) -> bool {
        matches!(
            self,
            Self::Quorum
                | Self::Lifecycle
                | Self::AlterPartition
                | Self::Directories
                | Self::Internal
                | Self::Forwarding
        )
    }

    /// Whether a response may have any size. A follower must take any batch that its leader has accepted.
    pub fn has_large_responses(self) -> bool {
        !self.is_to_controller()
            && !matches!(
                self,
                Self::Markers | Self::FurtherMarkers(_) | Self::Verification | Self::FurtherVerification(_)
            )
    }

    /// The client id of `node` on this channel: the one of a Java broker, where that has such a channel (cluster §20).
    pub fn client_id(self, BrokerId(node): BrokerId) -> String {
        match self {
            Self::Quorum => format!("raft-client-{node}"),
            Self::Lifecycle
            | Self::AlterPartition
            | Self::Directories
            | Self::Internal
            | Self::Forwarding => node.to_string(),
            Self::Fetcher(stripe) | Self::SideFetcher(stripe) => format!("broker-{node}-fetcher-{stripe}"),
            Self::Markers | Self::FurtherMarkers(_) => format!("broker-{node}-txn-marker-sender"),
            Self::Verification | Self::FurtherVerification(_) => {
                format!("AddPartitionsManager-client-{node}")
            }
            Self::Reviews | Self::LogSearch => format!("broker-{node}-txn-reviewer"),
            Self::Lag => format!("broker-{node}-lag-reporter"),
            Self::Mending => format!("broker-{node}-mender"),
            Self::Watch => format!("broker-{node}-watcher"),
            Self::Health => HEALTH_CLIENT_ID.to_owned(),
            Self::Inquiries | Self::Refusals | Self::Cut => format!("broker-{node}-inquirer"),
            Self::Tiers | Self::ExpiredUploads => format!("broker-{node}-fetcher-65515"),
            Self::DeadLetters => format!("broker-{node}-dead-letters"),
            Self::ShareState(_) => format!("Persister-client-{node}"),
        }
    }

    /// Whether a Java or Fencepost broker uses this client id towards other brokers.
    pub fn is_client_id_of_broker(client_id: &str) -> bool {
        let prefixes = ["broker-", "AddPartitionsManager-client-", "Persister-client-"];
        let node = prefixes.iter().find_map(|prefix| client_id.strip_prefix(prefix)?.split('-').next());
        node.is_some_and(|node| node.parse::<i32>().is_ok()) || client_id == HEALTH_CLIENT_ID
    }
}

/// One connection. It carries one call at a time, in the order in which they were made.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Route {
    /// The other end.
    pub peer: Peer,
    /// What it is for.
    pub channel: Channel,
}

/// Ends a call, and enters the engine to do so. It may append to logs or recover them, so it can take long.
pub type Done = Box<dyn FnOnce(Now, Result<Answer, PeerError>) + Send>;

/// Carries requests to other nodes. The methods may be called under a lock, and must not call back into the engine.
pub trait Network: Send + Sync {
    /// Connects and logs in if necessary, and sends `request` once, in the highest common version. `timeout_ms` counts from
    /// now, and is extended by the time of a login that ends within it. Its end closes the connection.
    /// There is no back-off: a caller that retries must wait.
    ///
    /// Errors: the call is refused at once, and `done` is dropped.
    fn send(&self, route: &Route, request: Outgoing, timeout_ms: i64, done: Done) -> Result<(), PeerError>;

    /// Closes the connection. Its calls end with [`PeerError::Disconnected`], unless they are ending already. A later call
    /// opens a new one.
    fn disconnect(&self, route: &Route);

    /// Keeps a connection open and in use until [`Self::disconnect`]. If one that has worked is closed and the peer then refuses the next,
    /// calls `on_refusal` and ends. A timeout, a failed lookup or a failed login is no refusal. The default never calls it.
    fn watch(&self, _route: &Route, _on_refusal: Box<dyn FnOnce(Now) + Send>) {}

    /// When a part of an incomplete response has last arrived on `route`. The default knows of none.
    fn last_received_at(&self, _route: &Route) -> Option<Nanos> {
        None
    }
}

impl dyn Network {
    /// Sends `request` in one of `versions`, and continues with the decoded response.
    pub fn call<R: Request + Send + Sync + 'static>(
        &self,
        cx: &mut Cx,
        route: &Route,
        request: R,
        versions: RangeInclusive<i16>,
        timeout_ms: i64,
        then: impl FnOnce(&mut Cx, Result<R::Response, PeerError>) + Send + 'static,
    ) {
        self.exchange(cx, route, Outgoing::new(request, versions), timeout_ms, decoding(then));
    }

    /// `call` without the types.
    pub fn exchange(&self, cx: &mut Cx, route: &Route, request: Outgoing, timeout_ms: i64, then: Then) {
        let (kernel, then) = (Arc::downgrade(cx.kernel), Arc::new(fencepost_lock::Lock::new(Some(then))));
        let kept = Arc::clone(&then);
        let done: Done = Box::new(move |now, answer| {
            let then = then.lock().take();
            if let Some((kernel, then)) = kernel.upgrade().zip(then) {
                kernel.enter(now, |cx| then(cx, answer));
            }
        });
        if let Err(error) = self.send(route, request, timeout_ms, done)
            && let Some(then) = kept.lock().take()
        {
            cx.push(move |cx| then(cx, Err(error)));
        }
    }
}

/// The network of a standalone node.
#[derive(Clone, Copy, Debug)]
pub struct NoNetwork;

impl Network for NoNetwork {
    fn send(&self, route: &Route, _: Outgoing, _: i64, _: Done) -> Result<(), PeerError> {
        Err(PeerError::Unreachable(format!("a standalone node does not connect to {}", route.peer)))
    }

    fn disconnect(&self, _: &Route) {}
}
