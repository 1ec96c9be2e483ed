//! From a frame to its handler, by the table of APIs at the end of this file.
//!
//! ```text
//! frame ─► header ─► version served? ─► the connection's gate ─► handler, here or on a worker thread
//! ```

use std::fmt;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use fencepost_engine::{Cx, Span};
use fencepost_protocol::{ApiKey, RequestBody, RequestHeader};
use fencepost_types::wire::Reader;

use super::cluster::{
    self, api_versions, configs, find_coordinator, log_dirs, membership, metadata, telemetry,
};
use super::exchange::{Connection, Exchange, Outcome, Respond};
use super::fetch::{self, list_offsets};
use super::groups::{self, classic, consumer, offset_fetch, offsets, share_state, switched_off};
use super::produce;
use super::rights::{Operation, Right};
use super::row::{Advertised, Gate, Row};
use super::security::{acls, quotas, sasl, scram, tokens};
use super::topics::{self, placement, records};
use super::transactions::{self, add_partitions, offset_commit, write_markers};
use super::{Node, weight};

/// Takes one frame. If it cannot be decoded, or its version is not served, the connection is closed: the client could not
/// decode any response (wire-apis §2).
pub(crate) fn dispatch(
    node: &Arc<Node>,
    cx: &mut Cx,
    connection: &Arc<Connection>,
    frame: Bytes,
    respond: Respond,
) {
    let frame_bytes = frame.len();
    let mut reader = Reader::new(frame);
    let Ok(header) = RequestHeader::decode(&mut reader) else {
        log_close(node, cx, connection, format_args!("a request header cannot be read"));
        return respond(Outcome::Close);
    };
    let Some(api_key) = header.api_key() else {
        log_close(node, cx, connection, format_args!("there is no API {}", header.api_key_code));
        return respond(Outcome::Close);
    };
    let mut exchange = Exchange::new(Arc::clone(connection), header, api_key, respond);
    let (api, version, Row { gate, rights, .. }) = (api_key.name(), exchange.version(), row(api_key));
    tracing::trace!(api, version, listener = exchange.listener().name, principal = %exchange.principal(), ?rights, "request");
    if !node.versions.is_served(api_key, version) {
        if api_key == ApiKey::ApiVersions {
            return api_versions::unknown_version(node, exchange);
        }
        log_close(node, cx, connection, format_args!("version {version} of {api} is not served"));
        return exchange.close();
    }
    exchange.charge_frame(node, cx, frame_bytes);
    let body = if weight::is_heavy_frame(api_key, frame_bytes) {
        Body::Encoded(reader)
    } else {
        let Some(body) = decode(node, cx, &exchange, reader) else { return exchange.close() };
        Body::Decoded(body)
    };
    let mut request = Admitted { node: Arc::downgrade(node), gate, exchange, body };
    match gate {
        Gate::InTurn => connection.enter_produce(cx, |cx, turn| {
            request.exchange.hold_turn(turn);
            request.start(cx);
        }),
        Gate::Light | Gate::Heavy | Gate::HeavyIf(_) | Gate::LongIf(_) => {
            connection.enter_other(cx, |cx| request.start(cx))
        }
    }
}

/// A request between its connection's gate and its handler.
struct Admitted {
    /// Weak, because the request may wait in a connection that outlives the broker.
    node: Weak<Node>,
    gate: Gate,
    exchange: Exchange,
    body: Body,
}

#[expect(clippy::large_enum_variant, reason = "boxing would add an allocation to every request")]
enum Body {
    Decoded(RequestBody),
    /// Too large even to decode on the thread that read it.
    Encoded(Reader),
}

impl Admitted {
    /// Runs the handler on this thread, or on a worker thread if the request is heavy.
    fn start(self, cx: &mut Cx) {
        let Some(node) = self.node.upgrade() else { return };
        let span = match (&self.body, self.gate) {
            (Body::Decoded(body), gate) => gate.span(&node, body),
            // Decoding skips over records, and the handler weighs them itself.
            (Body::Encoded(_), Gate::InTurn) => Some(Span::Short),
            (Body::Encoded(reader), _) => Some(weight::span_of_frame(reader.remaining())),
        };
        cx.billed_to(self.exchange.payer(), |cx| match span {
            None => self.run(&node, cx),
            Some(span) => Arc::clone(&self.exchange.connection).work(cx, span, move |cx| self.run(&node, cx)),
        });
    }

    fn run(mut self, node: &Arc<Node>, cx: &mut Cx) {
        let body = match self.body {
            Body::Decoded(body) => Some(body),
            Body::Encoded(reader) => decode(node, cx, &self.exchange, reader),
        };
        let Some(body) = body else { return self.exchange.close() };
        self.exchange.charge_request(node, cx, &body);
        handle(node, cx, self.exchange, body);
    }
}

/// Decodes the body, or logs why it cannot.
fn decode(node: &Node, cx: &Cx, exchange: &Exchange, mut reader: Reader) -> Option<RequestBody> {
    let (api, version) = (exchange.api_key.name(), exchange.version());
    let log = |error| {
        let why = format_args!("{api} of version {version} cannot be read: {error}");
        log_close(node, cx, &exchange.connection, why);
    };
    RequestBody::decode(exchange.api_key, version, &mut reader).map_err(log).ok()
}

/// Any client can cause this line, so it is rate-limited.
fn log_close(node: &Node, cx: &Cx, connection: &Connection, why: fmt::Arguments<'_>) {
    if let Some(allowed) = node.bad_requests.allow(cx.now.mono) {
        let suppressed = allowed.suppressed;
        tracing::warn!(peer = %connection.peer, suppressed, "closing a connection: {why}");
    }
}

/// Turns the table into two exhaustive matches, so an API without a row does not compile.
macro_rules! apis {
    ($(
        $key:ident: $versions:ident $(($max:literal))?, $gate:ident $(($test:path))?,
        [$($resource:ident($operation:ident)),*] => $handler:path;
    )*) => {
        /// The row of an API.
        pub(crate) fn row(api_key: ApiKey) -> Row {
            match api_key {
                $(ApiKey::$key => Row {
                    versions: Advertised::$versions $(($max))?,
                    gate: Gate::$gate $(($test))?,
                    rights: &[$(Right::$resource(Operation::$operation)),*],
                },)*
            }
        }

        fn handle(node: &Arc<Node>, cx: &mut Cx, exchange: Exchange, body: RequestBody) {
            match body {
                $(RequestBody::$key(request) => $handler(node, cx, exchange, request),)*
            }
        }
    };
}

// Key: advertised versions, gate, [rights] => handler;
apis! {
    // Records
    Produce: FromZero, InTurn, [TransactionalId(Write), Topic(Write)] => produce::produce;
    Fetch: All, Light, [Topic(Read), Cluster(ClusterAction)] => fetch::fetch;
    ListOffsets: All, LongIf(list_offsets::searches_records), [Topic(Describe)] => list_offsets::list_offsets;
    OffsetForLeaderEpoch: All, Light, [Topic(Describe), Cluster(ClusterAction)]
        => records::offset_for_leader_epoch;
    DeleteRecords: All, Light, [Topic(Delete)] => records::delete_records;

    // Transactions
    InitProducerId: All, Light, [TransactionalId(Write), Cluster(IdempotentWrite), Topic(Write)]
        => transactions::init_producer_id;
    AddPartitionsToTxn: UpTo(3), Light, [TransactionalId(Write), Topic(Write), Cluster(ClusterAction)]
        => add_partitions::add_partitions_to_txn;
    AddOffsetsToTxn: All, Light, [TransactionalId(Write), Group(Read)] => transactions::add_offsets_to_txn;
    TxnOffsetCommit: All, Light, [TransactionalId(Write), Group(Read), Topic(Read)]
        => offset_commit::txn_offset_commit;
    EndTxn: All, Light, [TransactionalId(Write)] => transactions::end_txn;
    WriteTxnMarkers: All, Light, [Cluster(Alter), Cluster(ClusterAction)] => write_markers::write_txn_markers;
    DescribeProducers: All, Heavy, [Topic(Read)] => transactions::admin::describe_producers;
    DescribeTransactions: All, Heavy, [TransactionalId(Describe), Topic(Describe)]
        => transactions::admin::describe_transactions;
    ListTransactions: All, Heavy, [TransactionalId(Describe)] => transactions::admin::list_transactions;

    // Groups
    JoinGroup: All, Light, [Group(Read)] => classic::join_group;
    SyncGroup: All, Light, [Group(Read)] => classic::sync_group;
    Heartbeat: All, Light, [Group(Read)] => classic::heartbeat;
    LeaveGroup: All, Light, [Group(Read)] => classic::leave_group;
    ConsumerGroupHeartbeat: All, HeavyIf(weight::has_pattern), [Group(Read), Topic(Describe)]
        => consumer::heartbeat;
    ConsumerGroupDescribe: All, Heavy, [Group(Describe)] => consumer::describe;
    DescribeGroups: All, Heavy, [Group(Describe)] => groups::admin::describe_groups;
    ListGroups: All, Heavy, [Cluster(Describe), Group(Describe)] => groups::admin::list_groups;
    DeleteGroups: All, Light, [Group(Delete)] => groups::admin::delete_groups;
    OffsetCommit: All, Light, [Group(Read), Topic(Read)] => offsets::offset_commit;
    OffsetFetch: All, HeavyIf(weight::all_offsets), [Group(Describe), Topic(Describe)]
        => offset_fetch::offset_fetch;
    OffsetDelete: All, Light, [Group(Delete), Topic(Read)] => offsets::offset_delete;

    // Topics
    CreateTopics: All, Light, [Cluster(Create), Topic(Create), Topic(DescribeConfigs)]
        => topics::create_topics;
    DeleteTopics: All, Light, [Cluster(Delete), Topic(Delete), Topic(Describe)] => topics::delete_topics;
    CreatePartitions: All, Light, [Topic(Alter)] => topics::create_partitions;
    ElectLeaders: All, Light, [Cluster(Alter)] => placement::elect_leaders;
    AlterPartitionReassignments: All, Light, [Cluster(Alter)] => placement::alter_reassignments;
    ListPartitionReassignments: All, Heavy, [Cluster(Describe)] => placement::list_reassignments;

    // Cluster
    ApiVersions: All, Light, [] => api_versions::api_versions;
    DescribeCluster: All, Light, [] => cluster::describe_cluster;
    Metadata: All, HeavyIf(weight::many_partitions), [Topic(Describe), Cluster(Create), Topic(Create)]
        => metadata::metadata;
    DescribeTopicPartitions: All, Heavy, [Topic(Describe)] => metadata::describe_topic_partitions;
    FindCoordinator: All, Light, [Group(Describe), TransactionalId(Describe)]
        => find_coordinator::find_coordinator;
    DescribeQuorum: All, Light, [Cluster(Describe)] => cluster::describe_quorum;
    UpdateFeatures: All, Light, [Cluster(Alter)] => cluster::update_features;
    UnregisterBroker: All, Light, [Cluster(Alter)] => membership::unregister_broker;
    UnregisterController: All, Light, [Cluster(Alter)] => membership::unregister_controller;
    AddRaftVoter: All, Light, [Cluster(Alter)] => membership::add_voter;
    RemoveRaftVoter: All, Light, [Cluster(Alter)] => membership::remove_voter;
    AlterReplicaLogDirs: All, Light, [Cluster(Alter)] => log_dirs::alter_replica_log_dirs;
    DescribeLogDirs: All, Heavy, [Cluster(Describe)] => log_dirs::describe_log_dirs;
    DescribeConfigs: All, HeavyIf(weight::many_resources),
        [Topic(DescribeConfigs), Group(DescribeConfigs), Cluster(DescribeConfigs)]
        => configs::describe_configs;
    AlterConfigs: All, Light, [Topic(AlterConfigs), Group(AlterConfigs), Cluster(AlterConfigs)]
        => configs::alter_configs;
    IncrementalAlterConfigs: All, Light, [Topic(AlterConfigs), Group(AlterConfigs), Cluster(AlterConfigs)]
        => configs::incremental_alter_configs;
    ListConfigResources: All, Heavy, [Cluster(DescribeConfigs)] => configs::list_config_resources;
    GetTelemetrySubscriptions: Hidden, Light, [] => telemetry::get_subscriptions;

    // Security
    SaslHandshake: All, Light, [] => sasl::handshake;
    SaslAuthenticate: All, Light, [] => sasl::authenticate;
    DescribeAcls: All, Light, [Cluster(Describe)] => acls::describe_acls;
    CreateAcls: All, Light, [Cluster(Alter)] => acls::create_acls;
    DeleteAcls: All, Light, [Cluster(Alter)] => acls::delete_acls;
    AlterUserScramCredentials: All, Light, [Cluster(Alter)] => scram::alter_credentials;
    DescribeUserScramCredentials: All, Heavy, [Cluster(Describe)] => scram::describe_credentials;
    DescribeClientQuotas: All, Heavy, [Cluster(DescribeConfigs)] => quotas::describe_client_quotas;
    AlterClientQuotas: All, Light, [Cluster(AlterConfigs)] => quotas::alter_client_quotas;

    // Features that are off. They are advertised because tools infer the Kafka release from the list, and always refused.
    CreateDelegationToken: All, Light, [] => tokens::create;
    RenewDelegationToken: All, Light, [] => tokens::renew;
    ExpireDelegationToken: All, Light, [] => tokens::expire;
    DescribeDelegationToken: All, Light, [] => tokens::describe;
    ShareGroupHeartbeat: All, Light, [] => switched_off::share_group_heartbeat;
    ShareGroupDescribe: All, Light, [] => switched_off::share_group_describe;
    ShareFetch: All, Light, [] => switched_off::share_fetch;
    ShareAcknowledge: All, Light, [] => switched_off::share_acknowledge;
    DescribeShareGroupOffsets: All, Light, [] => switched_off::describe_share_group_offsets;
    AlterShareGroupOffsets: All, Light, [] => switched_off::alter_share_group_offsets;
    DeleteShareGroupOffsets: All, Light, [] => switched_off::delete_share_group_offsets;
    InitializeShareGroupState: All, Light, [] => share_state::initialize;
    ReadShareGroupState: All, Light, [] => share_state::read;
    WriteShareGroupState: All, Light, [] => share_state::write;
    DeleteShareGroupState: All, Light, [] => share_state::delete;
    ReadShareGroupStateSummary: All, Light, [] => share_state::read_summary;
    StreamsGroupHeartbeat: All, Light, [] => switched_off::streams_group_heartbeat;
    StreamsGroupDescribe: All, Light, [] => switched_off::streams_group_describe;
    StreamsGroupTopologyDescriptionUpdate: All, Light, [] => switched_off::streams_group_topology;
}
