"""Kafka's command-line tools against one broker."""
import re
import time

import pytest

from tools import Failure, Tools

PATIENCE_S = 60

pytestmark = pytest.mark.check('tools')


@pytest.fixture
def t(lab):
    return Tools(lab, lab.shared(lab.broker))


@pytest.mark.quick
def test_topics(t):
    """create, list, describe, more partitions, delete"""
    t.run('topics', '--create', '--topic', t.topic, '--partitions', '2', '--config', 'retention.ms=86400000', said=['Created topic'])
    t.run('topics', '--create', '--topic', t.topic, status=1, said=['already exists'])
    t.run('topics', '--list', said=['^%s$' % t.topic])
    t.run('topics', '--describe', '--topic', t.topic,
          said=[r'PartitionCount: 2\s+ReplicationFactor: 1\s+Configs: .*retention.ms=86400000', r'Partition: 1\s+Leader: \d+\s+Replicas: \d+\s+Isr: \d+'])
    t.run('topics', '--alter', '--topic', t.topic, '--partitions', '4')
    t.run('topics', '--describe', '--topic', t.topic, said=['PartitionCount: 4', 'Partition: 3'])
    t.run('topics', '--delete', '--topic', t.topic)
    t.run('topics', '--list', unsaid=['^%s$' % t.topic])


@pytest.mark.quick
def test_configs(t):
    """alter and describe a topic's configs, describe the broker's"""
    t.run('topics', '--create', '--topic', t.topic + '-c', '--partitions', '1')
    of = ('--entity-type', 'topics', '--entity-name', t.topic + '-c')
    t.run('configs', '--alter', *of, '--add-config', 'max.message.bytes=65536', said=['Completed updating config'])
    t.run('configs', '--describe', *of, said=['max.message.bytes=65536 .*DYNAMIC_TOPIC_CONFIG'])
    t.run('configs', '--describe', *of, '--all', said=['max.message.bytes=65536', 'cleanup.policy=delete .*DEFAULT_CONFIG'])
    t.run('configs', '--alter', *of, '--delete-config', 'max.message.bytes', said=['Completed updating config'])
    t.run('configs', '--describe', *of, unsaid=['max.message.bytes'])
    t.run('configs', '--describe', '--entity-type', 'brokers', '--entity-name', broker_id(t), '--all', said=['transaction.state.log.num.partitions='])


def broker_id(t):
    told = t.run('topics', '--describe', '--topic', t.topic + '-c', said=[r'Leader: \d+'])
    return re.search(r'Leader: (\d+)', told).group(1)


def test_console(t):
    """console-producer in, console-consumer out, read_committed and with a group; the group described, reset and deleted"""
    topic = t.topic + '-io'
    t.run('topics', '--create', '--topic', topic, '--partitions', '1')
    t.run('console-producer', '--topic', topic, given='one\ntwo\nthree\n')
    t.run('console-consumer', '--topic', topic, '--group', t.group, '--from-beginning', '--max-messages', '3', '--timeout-ms', '20000',
          '--isolation-level', 'read_committed', said=['^one$', '^two$', '^three$', 'Processed a total of 3 messages'])
    t.run('consumer-groups', '--list', said=['^%s$' % t.group])
    t.run('consumer-groups', '--describe', '--group', t.group, said=[r'%s\s+%s\s+0\s+3\s+3\s+0\s' % (t.group, topic)])
    t.run('consumer-groups', '--describe', '--group', t.group, '--state', said=['Empty'])
    t.run('consumer-groups', '--reset-offsets', '--group', t.group, '--topic', topic, '--to-earliest', '--execute', said=[r'%s\s+0\s+0' % topic])
    t.run('console-consumer', '--topic', topic, '--group', t.group, '--max-messages', '3', '--timeout-ms', '20000',
          '--isolation-level', 'read_committed', said=['Processed a total of 3 messages'])
    t.run('consumer-groups', '--delete', '--group', t.group, said=['successful'])
    t.run('consumer-groups', '--list', unsaid=['^%s$' % t.group])


def test_compressed(t):
    """console-producer with each codec"""
    topic = t.topic + '-z'
    t.run('topics', '--create', '--topic', topic, '--partitions', '1')
    codecs = ('gzip', 'snappy', 'lz4', 'zstd')
    for codec in codecs:
        t.run('console-producer', '--topic', topic, '--compression-codec', codec, given='%s line\n' % codec * 20)
    t.run('console-consumer', '--topic', topic, '--from-beginning', '--max-messages', '80', '--timeout-ms', '20000',
          said=['^%s line$' % codec for codec in codecs])


@pytest.mark.quick
def test_transactions(t):
    """list, describe, describe-producers while a transaction is open; abort it by hand"""
    from confluent_kafka import Consumer, Producer, TopicPartition
    topic, txn = t.topic + '-txn', 'tools-txn-' + t.tag
    t.run('topics', '--create', '--topic', topic, '--partitions', '1')
    producer = Producer({'bootstrap.servers': t.bootstrap, 'transactional.id': txn, 'log_level': 2})
    producer.init_transactions(PATIENCE_S)
    producer.begin_transaction()
    producer.produce(topic, b'open')
    producer.flush(PATIENCE_S)
    t.run('transactions', 'list', said=[r'^%s\s+\d+\s+\d+\s+Ongoing' % txn])
    t.run('transactions', 'describe', '--transactional-id', txn, said=[r'%s\s.*Ongoing.*%s-0' % (txn, topic)])
    told = t.run('transactions', 'describe-producers', '--topic', topic, '--partition', '0', said=[r'^\d+\s+\d+\s+-?\d+\s+0\s+\d+\s+0\b'])
    assert told
    t.run('transactions', 'abort', '--topic', topic, '--partition', '0', '--start-offset', '0')
    producer.produce(topic, b'after')
    try:
        producer.flush(5)
        producer.abort_transaction(PATIENCE_S)
    except Exception:  # noqa: BLE001 - the coordinator may have fenced it by now
        pass
    consumer = Consumer({'bootstrap.servers': t.bootstrap, 'group.id': t.group + '-x', 'isolation.level': 'read_committed'})
    deadline = time.time() + PATIENCE_S
    while consumer.get_watermark_offsets(TopicPartition(topic, 0), PATIENCE_S)[1] < 2:
        if time.time() > deadline:
            raise Failure('the last stable offset did not move')
        time.sleep(0.1)
    consumer.close()
    t.run('transactions', 'find-hanging', '--broker-id', broker_id_of(t, topic), unsaid=[txn])


def broker_id_of(t, topic):
    return re.search(r'Leader: (\d+)', t.run('topics', '--describe', '--topic', topic)).group(1)


@pytest.mark.quick
def test_features(t):
    """the finalized features"""
    t.run('features', 'describe', said=[r'Feature: metadata.version.*FinalizedVersionLevel: ', r'Feature: transaction.version.*FinalizedVersionLevel: 2',
                                        r'Feature: group.version.*FinalizedVersionLevel: 1'])
