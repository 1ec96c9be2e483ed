//! What users of the crates have written. Add to this program with each release, and change none of its lines: a line that no
//! longer compiles or holds is a broken promise.

use std::collections::BTreeMap;
use std::error::Error;
use std::time::Duration;

use fencepost_client::committed::{CommittedRecord, read_committed};
use fencepost_client::consumer::{EARLIEST, Isolation, LATEST};
use fencepost_client::producer::{self, Delivery, Producer};
use fencepost_client::protocol::ApiKey;
use fencepost_client::protocol::messages::{CreateTopicsRequest, MetadataRequest, create_topics_request};
use fencepost_client::types::{ErrorCode, Offset, TopicPartition, TransactionResult, TransactionVersion};
use fencepost_client::{Cluster, Config, Connection, ErrorKind, Options, Target, TransactionalProducer};
use fencepost_server::{Server, Storage, configuration_page, settings_from};
use fencepost_testkit::{Fault, HangingTransaction, Partition, TestBroker};
use tokio::runtime::Runtime;

type Outcome<T = ()> = Result<T, Box<dyn Error>>;

/// Runs every part.
pub fn main() -> Outcome {
    let runtime = Runtime::new()?;
    embed_a_server(&runtime)?;
    test_with_faults()?;
    test_with_a_remote_store()?;
    runtime.block_on(use_the_async_client())
}

fn embed_a_server(runtime: &Runtime) -> Outcome {
    let file = "offsets.topic.num.partitions=1\ntransaction.state.log.num.partitions=1\n";
    let given = vec![("num.partitions".to_owned(), "2".to_owned())];
    let listen = Some("127.0.0.1:0".to_owned());
    let settings = settings_from(file, [], given, None, Storage::Ephemeral, listen)?;
    let server = runtime.block_on(Server::start(settings))?;
    assert!(configuration_page().contains("`num.partitions`"));

    let options = Options { client_id: "consumer".to_owned(), timeout: Duration::from_secs(60) };
    let mut connection = Connection::open(server.address(), &options)?;
    assert!(connection.apis().range(ApiKey::EndTxn).is_some());
    let topic = create_topics_request::Topics {
        name: "orders".to_owned(),
        num_partitions: -1,
        replication_factor: 1,
        ..Default::default()
    };
    let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 60_000, ..Default::default() };
    assert_eq!(connection.call(&request)?.topics[0].num_partitions, 2);
    drop(connection);
    Ok(runtime.block_on(server.stop())?)
}

fn test_with_faults() -> Outcome {
    let broker = TestBroker::builder().topic("orders", 2).transaction_version(2).start()?;
    let orders = TopicPartition::new("orders", 0);
    let connect = || Connection::open(broker.address(), &Options::default());
    let mut writer = TransactionalProducer::open(connect()?, "till", 600_000, None)?;
    assert_eq!(writer.version(), TransactionVersion::V2);
    for (value, result) in [("void", TransactionResult::Abort), ("paid", TransactionResult::Commit)] {
        writer.send(&orders, producer::now(), &[(None, Some(value.as_bytes()))])?;
        writer.send_offsets("billing", &[(orders.clone(), Offset(1))])?;
        writer.end(result)?;
    }
    // The coordinator answers a successor only when the markers are written.
    TransactionalProducer::open(connect()?, "till", 600_000, None)?;
    let fenced = writer.end(TransactionResult::Commit).expect_err("the successor has fenced it");
    assert_eq!((fenced.kind(), fenced.code()), (ErrorKind::Refused, Some(ErrorCode::ProducerFenced)));

    broker.restart()?;
    let (records, next) = read_committed(&mut connect()?, &orders, Offset(0))?;
    assert_eq!(records, [CommittedRecord { offset: Offset(2), key: None, value: Some("paid".into()) }]);
    assert_eq!(next, Offset(4));

    let partition = Some(Partition { topic: "orders".to_owned(), index: 0 });
    broker.inject(Fault::WithholdMarkers { partition })?;
    broker.inject(Fault::drop_end_txn_response())?;
    assert_eq!(broker.faults().len(), 2);
    broker.clear_faults()?;
    let HangingTransaction { first_offset, .. } = broker.hang_partition("orders", 1)?;
    assert_eq!(first_offset, 0);
    broker.advance(Duration::from_secs(60))?;
    assert!(broker.ahead() >= Duration::from_secs(60));
    Ok(broker.stop()?)
}

fn test_with_a_remote_store() -> Outcome {
    let store = std::env::temp_dir().join(format!("fencepost-consumer-{}", std::process::id()));
    let broker = TestBroker::builder()
        .set("remote.log.storage.system.enable", "true")
        .set("fencepost.remote.log.store", store.to_string_lossy())
        .start()?;
    let tiered = create_topics_request::Configs {
        name: "remote.storage.enable".to_owned(),
        value: Some("true".to_owned()),
    };
    let topic = create_topics_request::Topics {
        name: "archive".to_owned(),
        num_partitions: 1,
        replication_factor: 1,
        configs: vec![tiered],
        ..Default::default()
    };
    let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 60_000, ..Default::default() };
    let created = Connection::open(broker.address(), &Options::default())?.call(&request)?;
    assert_eq!(created.topics[0].error_code, 0);
    broker.stop()?;
    Ok(std::fs::remove_dir_all(store)?)
}

async fn use_the_async_client() -> Outcome {
    let broker = TestBroker::builder().topic("orders", 1).start()?;
    let properties = [("bootstrap.servers".to_owned(), broker.bootstrap())];
    let cluster = Cluster::new(Config::from_properties(&properties)?)?;
    assert_eq!(cluster.call(&Target::Controller, &MetadataRequest::default()).await?.brokers.len(), 1);

    let partitions = cluster.partitions("orders", false).await?;
    let mut batch = producer::batch();
    batch.append(producer::now(), None, Some(b"paid"), &[]);
    let mut writer = Producer::open(cluster.clone(), Delivery::Idempotent).await?;
    writer.send(BTreeMap::from([(partitions[0].clone(), batch)])).await?;
    for (timestamp, expected) in [(EARLIEST, Offset(0)), (LATEST, Offset(1)), (i64::MAX, Offset::NONE)] {
        let offsets = cluster.list_offsets(&partitions, timestamp, Isolation::ReadCommitted).await;
        assert_eq!(offsets[&partitions[0]].clone()?, expected);
    }
    Ok(())
}
