"""Directories that pass between Fencepost and Apache Kafka, and the way from one node to a cluster with Kafka's tools."""
import shutil
import subprocess

import pytest
from fencepost_harness.cluster import FIRST_CONTROLLER
from fencepost_harness.process import Node
from fencepost_harness.release import NEWEST, OLDEST
from fencepost_harness.waiting import WAIT_S, equal, matches, until

import kprobe as k

from .quorum import METADATA, await_observer, quorum_status, refused, snapshot_end

ONE_REPLICA = ('offsets.topic.replication.factor=1', 'transaction.state.log.replication.factor=1', 'transaction.state.log.min.isr=1')


def standalone(broker):
    """A standalone node with the directory and port of `broker`."""
    return Node(broker.cluster.executable, broker.data, f'node.id={broker.id}', 'offsets.topic.num.partitions=2',
                'transaction.state.log.num.partitions=2', port=broker.port)


def lacking(cluster):
    """The options of `fencepost format` that leave out what the cluster's release of Kafka does not have."""
    share = [] if cluster.kafka.version == NEWEST else ['--feature', 'share.version=0']
    return share + (['--feature', 'streams.version=0'] if cluster.kafka.version == OLDEST else [])


def begin(broker):
    """Leaves a committed record, and an open transaction with a record and a group's offset. Returns its producer id and epoch."""
    equal(broker.ask('create_topic', 'orders', retention_ms=123456789), 'NONE')
    assert broker.ask('wait_topic', 'orders')
    equal(broker.write('orders', b'plain'), 'NONE')
    broker.ask('find_coordinator', 'till')
    broker.ask('find_coordinator', 'readers', k.GROUP)
    _, *producer = broker.ask('init_pid', 'till', 900_000)
    broker.ask('add_partitions', 'till', *producer, {'orders': [0]})
    equal(broker.ask('produce', 'orders', k.batch([b'open'], *producer, 0, transactional=True), txn_id='till')[0], 'NONE')
    broker.ask('add_offsets', 'till', *producer, 'readers')
    equal(broker.ask('txn_offset_commit', 'till', 'readers', *producer, {('orders', 0): 1}), {('orders', 0): 'NONE'})
    return producer


def finish(broker, producer):
    """Commits the transaction of `begin` on a broker that leads everything."""
    until('the open transaction', lambda: equal((broker.ask('lso', 'orders'), broker.offset('orders')), (1, 2)))
    equal(broker.ask('end_txn', 'till', *producer, True)[0], 'NONE')
    until('the marker', lambda: equal(broker.ask('lso', 'orders'), 3))
    equal(broker.values('orders')[:2], [b'plain', b'open'])
    until('the offset', lambda: equal(broker.ask('offset_fetch', 'readers', {'orders': [0]}), {('orders', 0): ('NONE', 1)}))
    assert broker.ask('init_pid')[1] > producer[0], 'a producer id was used again'


def decode(node):
    """Kafka's decoder must read every segment and snapshot of a stopped node."""
    files = [str(path) for pattern in ('*.log', '*.checkpoint') for path in node.replica(METADATA).glob(pattern)]
    output = node.cluster.kafka.tool('dump-log', '--cluster-metadata-decoder', '--files', ','.join(files))
    assert 'isvalid: false' not in output and 'Error' not in output, output
    matches(output, 'TOPIC_RECORD.*orders')


def test_formats(lab):
    """Each implementation starts on a broker's directory that the other has formatted, and then on one that the other has used."""
    cluster = lab.cluster('metadata.log.max.record.bytes.between.snapshots=1000', 'metadata.max.retention.bytes=1')
    java, ours = cluster.broker(1, java=True, formatted=False), cluster.broker(2)
    subprocess.run([lab.executable, 'format', '--config', java.properties, '--cluster-id', cluster.id], check=True, capture_output=True)
    cluster.start(java, ours)
    cluster.create('orders', [[java, ours]])
    equal(java.write('orders', b'before'), 'NONE')
    created = quorum_status(cluster, 'HighWatermark')
    until('snapshots of the brokers', lambda: all(snapshot_end(node)[0] > created for node in (java, ours)))
    # Without the mark of `fencepost format`, the directory is what Kafka alone leaves.
    (java.replica(METADATA) / 'fencepost-cluster-member').unlink()
    for node in (java, ours):
        node.stop()
        decode(node)
        with standalone(node) as alone:
            alone.spawn()
            assert alone.process.wait(WAIT_S) > 0
            matches(alone.output(), 'not the only voter' if node.is_java else 'belongs to a broker of the cluster')
        node.is_java = not node.is_java
    for node in cluster.start(java, ours):
        await_observer(cluster, node)
        equal(list(node.data.glob('*-stray')), [])
    cluster.await_in_sync('orders')
    cluster.elect('orders', java)
    equal(java.values('orders'), [b'before'])
    java.await_metric('kafka_server_broker_metadata_metrics_last_applied_record_lag_ms', lambda lag_ms: 0 < lag_ms < 5000)


@pytest.mark.leaves_no_replicas('it has one broker')
def test_combined(lab):
    """A standalone node continues the directory of Kafka's combined node, and hands it back."""
    cluster = lab.cluster(*ONE_REPLICA, controllers=0)
    node = cluster.broker(1, 'process.roles=broker,controller', 'inter.broker.listener.name=PLAINTEXT', java=True, formatted=False)
    listeners = f'listeners=PLAINTEXT://{node.bootstrap},CONTROLLER://{node.internal}'
    node.set(listeners, f'advertised.{listeners}', f'controller.quorum.bootstrap.servers={node.internal}')
    node.format('--standalone')
    node.start()
    producer = begin(node)
    node.stop()
    node.is_java = False
    node.start()
    finish(node, producer)
    node.stop()
    node.is_java = True
    node.start()
    until('the committed records', lambda: equal(node.ask('lso', 'orders'), 3))


def test_upgrade(lab):
    """A standalone node becomes a broker of a cluster. A transaction that it began is committed by another broker."""
    cluster = lab.cluster(controllers=0)
    bridge, controller = cluster.controller(1), cluster.controller(FIRST_CONTROLLER)
    cluster.settings.append(f'controller.quorum.bootstrap.servers={bridge.bootstrap},{controller.bootstrap}')
    old = cluster.broker(1, formatted=False)
    if options := lacking(cluster):
        subprocess.run([lab.executable, 'format', '--data', old.data, *options], check=True, capture_output=True)
    with standalone(old) as alone:
        alone.start()
        producer, topics = begin(old), {topic.name for topic in old.metadata().topics}
        alone.stop()
    decode(old)
    cluster.id = matches((old.data / 'meta.properties').read_text(), '^cluster.id=(.*)')[1]

    shutil.copytree(old.replica(METADATA), bridge.data / f'{METADATA}-0')
    shutil.copy(old.data / 'meta.properties', bridge.data)
    for node in (bridge, controller):
        node.set(cluster.settings[-1])
    controller.format('--no-initial-controllers')
    cluster.start(bridge, controller)
    refused(old, 'node.id 1 is the id of a controller', expected=1)
    replace_voter(cluster, bridge, controller)

    # The same node, had it run again after the copy was taken.
    stale = cluster.broker(1, formatted=False, name='stale')
    shutil.copytree(old.data, stale.data)
    with standalone(stale) as alone:
        alone.start()
        alone.stop()
    refused(stale, 'the controllers do not know leader epoch', expected=1)

    java, _ = cluster.start(cluster.broker(2, java=True), old)
    equal(set(cluster.tool('topics', '--list', via=java).split()), topics)
    cluster.shows('configs', '--describe --topic orders', 'retention.ms=123456789', via=java)
    for topic in sorted(topics):
        cluster.reassign(topic, [[old, java]] * len(old.partitions(topic)))
    old.stop()
    finish(java, producer)
    old.start()
    for entity in ('--broker-defaults', '--topic __transaction_state'):
        cluster.tool('configs', f'--alter {entity} --add-config min.insync.replicas=2')


def replace_voter(cluster, bridge, controller):
    def quorum(via, *words):
        return cluster.kafka.tool('metadata-quorum', '--bootstrap-controller', via.bootstrap, *words)
    until('the new controller', lambda: matches(quorum(bridge, 'describe', '--replication'), rf'^{controller.id}\s+\S+\s+\d+\s+0\s'))
    quorum(bridge, '--command-config', controller.properties, 'add-controller')
    directory_id = matches((bridge.data / 'meta.properties').read_text(), '^directory.id=(.*)')[1]
    quorum(bridge, 'remove-controller', '--controller-id', bridge.id, '--controller-directory-id', directory_id)
    until('the new leader', lambda: matches(quorum(controller, 'describe', '--status'), rf'^LeaderId:\s+{controller.id}$'))
    bridge.stop()


@pytest.mark.leaves_no_replicas('it has one broker')
def test_upgrade_static(lab):
    """With kraft.version 0, a controller of another id continues the standalone log directly."""
    cluster = lab.cluster(controllers=0)
    controller = cluster.controller(FIRST_CONTROLLER)
    cluster.settings.append(f'controller.quorum.voters={controller.id}@{controller.bootstrap}')
    old = cluster.broker(1, formatted=False)
    subprocess.run([lab.executable, 'format', '--data', old.data, '-t', cluster.id, '--feature', 'kraft.version=0', *lacking(cluster)],
                   check=True, capture_output=True)
    with standalone(old) as alone:
        alone.start()
        producer = begin(old)
        alone.stop()
    controller.set(cluster.settings[-1])
    controller.format()
    shutil.rmtree(controller.data / f'{METADATA}-0', ignore_errors=True)
    shutil.copytree(old.replica(METADATA), controller.data / f'{METADATA}-0', ignore=shutil.ignore_patterns('quorum-state'))
    cluster.start(controller, old)
    finish(old, producer)
