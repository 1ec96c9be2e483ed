"""Causes the condition of every shipped alert on real processes, and sees it fire in a real Prometheus.

The rules are only shortened in time. test_monitoring.py fails if one of them is in no `prometheus.fires` here.
"""
import itertools
import os
import time

import kprobe as k
import pytest
from fencepost_harness import programs, schema
from fencepost_harness.client import outcome
from fencepost_harness.cluster import OFFSETS, REPLICATED, STATE
from fencepost_harness.disk import Disk
from fencepost_harness.process import new_port
from fencepost_harness.prometheus import SHIPPED, Prometheus, shortened
from fencepost_harness.session import Producer, create_internal_topics, key_in
from fencepost_harness.share import REJECT, ShareSession, partitions_of
from fencepost_harness.waiting import equal, until

pytestmark = [pytest.mark.only_ours, pytest.mark.check('alerts')]
RULES = shortened((SHIPPED / 'alerts.yml').read_text())
ACTIVE_CONTROLLERS = 'sum(kafka_controller_kafkacontroller_activecontrollercount)'
OFFLINE = 'sum(kafka_controller_kafkacontroller_offlinepartitionscount)'
GROUP_RESOURCE = 32


def new_address():
    return f'127.0.0.1:{new_port()}'


def watched_node(lab, *settings):
    """A standalone broker with the topic `orders`, for which no alert is pending."""
    target = new_address()
    node = lab.broker(f'fencepost.metrics.listener={target}', *settings)
    node.probe().create_topic('orders', 3)
    prometheus = Prometheus(lab, {'fencepost': [target]}, RULES)
    prometheus.await_quiet()
    return node, prometheus


def backup(lab, node, target, store, *options):
    return lab.spawn([lab.executable, 'backup', 'run', lab.folder / store, '-b', node.bootstrap, '--metrics', target, '--every', '1s', *options],
                     env=os.environ | {'XDG_STATE_HOME': str(lab.folder / 'state')})


def end(process):
    process.kill()
    process.wait()


def write(node, topic, value=b'v'):
    """Does not wait for followers."""
    equal(node.probe().produce(topic, k.batch([value]), acks=1)[0], 'NONE')


def test_a_hanging_transaction(lab):
    node, prometheus = watched_node(lab, 'transaction.partition.verification.enable=false', 'fencepost.hanging.transactions=report',
                                    'transaction.max.timeout.ms=10000')
    probe = node.probe()
    _, pid, epoch = probe.init_pid('hangs', 10_000)
    with prometheus.fires('FencepostHangingTransaction', 'FencepostLateTransactions', 'FencepostLsoFrozen', meanwhile=lambda: write(node, 'orders')):
        # Whether a transaction is late depends on the time in its last batch.
        batch = k.batch([b'v'], pid, epoch, 0, True, timestamp=int(time.time() - 300) * 1000)
        equal(probe.produce('orders', batch, txn_id='hangs')[0], 'NONE')


def test_a_marker_that_a_java_coordinator_drops(lab):
    cluster = lab.cluster('transaction.state.log.replication.factor=1', 'transaction.state.log.min.isr=1')
    cluster.broker(1, java=True).start()
    with Producer(cluster, 'doubtful', version=1) as producer:
        [leader] = cluster.start(cluster.broker(2))
        cluster.create('orders', [[leader]])
        prometheus = Prometheus(lab, {'fencepost': [leader.settings['fencepost.metrics.listener']]}, RULES)
        # With a commit and an abort in one epoch, the coordinator's log proves no outcome.
        producer.write('orders', b'committed')
        producer.end()
        producer.write('orders', b'aborted')
        leader.stop()
        cluster.await_state('orders', leader=None)
        producer.end(commit=False)
        producer.await_state('CompleteAbort')
    leader.start()
    with prometheus.fires('FencepostOutcomeInDoubt'), Producer(cluster, 'doubtful', version=1) as successor:
        successor.write('orders', b'next')


def test_a_producer_that_leaves_its_transaction_open(lab):
    node, prometheus = watched_node(lab)
    with prometheus.fires('FencepostProducerGone', 'FencepostLsoPinnedLong', 'FencepostOffsetsTopicPinned'), Producer(node.bootstrap, 'gone') as producer:
        producer.write('orders', b'v')
        producer.commit_offset('billing', 'orders', 1)


def test_faulty_applications(lab):
    node, prometheus = watched_node(lab)
    client = node.connect()
    reader = node.probe()
    patient = Producer(node.bootstrap, 'patient')
    rounds = itertools.count()

    def misbehave():
        reader.fetch('orders', isolation=k.READ_UNCOMMITTED)
        client.add_partition(client.init_producer(f'slow-{next(rounds) % 10}', 1, 100), 'orders', 1)
        zombie = client.init_producer('shared', 1, 60_000)
        current = client.init_producer('shared', 1, 60_000)
        for _ in range(5):
            equal(outcome(lambda: client.end_txn(zombie, commit=True)), 'PRODUCER_FENCED')
        equal(outcome(lambda: client.produce('orders', 2, b'never added', current, 0)), 'INVALID_TXN_STATE')

    with client, patient, prometheus.fires('FencepostTimeoutAborts', 'FencepostFencingBurst', 'FencepostVerificationFailures',
                                           'FencepostApplicationMistake', 'FencepostApplicationSuspect', meanwhile=misbehave):
        # With so few transactions, it is a guess that their timeout is too long.
        for _ in range(5):
            patient.write('orders', b'v')
            patient.end(commit=False)


def test_a_producer_for_each_request(lab):
    node, prometheus = watched_node(lab, 'fencepost.durability=page-cache')
    Producer(node.bootstrap, 'creates the transaction log').close()
    numbers = itertools.count()

    def leak():
        with node.connect() as client:
            for number in itertools.islice(numbers, 50):
                who = client.init_producer(f'request-{number}', 2, 60_000)
                client.produce('orders', 0, b'v', who, 0)
                client.end_txn(who, commit=True)

    with prometheus.fires('FencepostTransactionalIdGrowth', 'FencepostProducerIdGrowth', meanwhile=leak):
        leak()


def test_a_missing_topic_for_dead_letters(lab):
    node, prometheus = watched_node(lab)
    write(node, 'orders')
    configs = [{'name': 'errors.deadletterqueue.topic.name', 'config_operation': 0, 'value': 'dlq.missing'}]
    with node.connect() as client, prometheus.fires('FencepostDeadLettersStuck'):
        client.call('IncrementalAlterConfigs', 1, resources=[{'resource_type': GROUP_RESOURCE, 'resource_name': 'queue', 'configs': configs}])
        offsets = [{'topic_name': 'orders', 'partitions': [{'partition_index': 0, 'start_offset': 0}]}]
        node.probe().find_coordinator('queue', k.GROUP)
        [topic] = until('the group', lambda: schema.call(client.connection, 'AlterShareGroupOffsets', 0, group_id='queue', topics=offsets)['responses'])
        session = ShareSession(client.connection, 'queue', 'member', topic['topic_id'])
        until('the record', lambda: any(one['acquired_records'] for one in partitions_of(session.fetch())))
        session.acknowledge((0, 0, REJECT))


def test_a_full_disk_and_an_absent_one(lab):
    disk, target = Disk(lab, 'tmpfs'), new_address()
    node = disk.host(lab.broker(f'fencepost.metrics.listener={target}', name='disk/data', start=False))
    node.start()
    prometheus = Prometheus(lab, {'fencepost': [target]}, RULES)
    prometheus.await_quiet()
    with prometheus.fires('FencepostDiskNearlyFull'):
        disk.add_ballast()
    disk.remove_ballast()
    with prometheus.fires('FencepostLogDirectoryOffline'):
        node.stop()
        at = node.command.index('--data')
        node.command[at:at + 2] = '-X', f'log.dirs={node.data},{lab.folder}/absent/logs'
        node.start()


def test_a_remote_store_in_trouble(lab):
    store = lab.folder / 'remote'
    node, prometheus = watched_node(lab, 'remote.log.storage.system.enable=true', f'fencepost.remote.log.store={store}',
                                    'remote.log.manager.task.interval.ms=200')
    for topic in ('rotting', 'blocked', 'held'):
        equal(node.probe().create_topic(topic, remote_storage_enable='true', local_retention_ms=1), 'NONE')
    with node.connect() as client:
        [blocked] = client.call('Metadata', 12, topics=[{'name': 'blocked'}]).topics
    write(node, 'rotting')
    until('the segment to leave the disk', lambda: not (node.data / f'rotting-0/{0:020}.log').exists())
    with Producer(node.bootstrap, 'patient') as producer, \
            prometheus.fires('FencepostRemoteSegmentsDamaged', 'FencepostRemoteUploadsStalled', 'FencepostRemoteUploadHeld'):
        [records] = store.glob('*/*.0000')
        records.unlink()
        # A file has the name of the partition's folder, so only the uploads of that partition fail.
        (store / f'{blocked.topic_id.hex}-0').touch()
        write(node, 'blocked')
        producer.write('held', b'v')
    with prometheus.fires('FencepostRemoteObjectsStay'):
        (store / f'{7:032x}-0').mkdir()
        (store / f'{7:032x}-0/{0:020}-{9:020}-{1:013}-{1:016x}.0000').write_bytes(b'stray')
    with prometheus.fires('FencepostRemoteStoreUnavailable'):
        store.rename(lab.folder / 'unmounted')
    prometheus.await_quiet('FencepostRemoteUploadsStalled')


@pytest.mark.parametrize('topic', [STATE, OFFSETS])
def test_a_coordinator_on_a_slow_disk(lab, topic):
    programs.debian('strace')
    node, prometheus = watched_node(lab, 'transaction.state.log.num.partitions=1', 'offsets.topic.num.partitions=1')
    with Producer(node.bootstrap, 'stored') as producer:
        producer.commit_offset('billing', 'orders', 1)
        producer.end()
    with prometheus.fires('FencepostSlowCoordinatorLoad'):
        node.stop()
        [segment] = node.data.glob(f'{topic}-0/*.log')
        node.launcher = ['strace', '-Dqqf', '-o', '/dev/null', '-P', str(segment), '-e', 'inject=pread64,preadv,preadv2:delay_enter=600ms']
        node.start()


def test_processes_that_have_never_run_or_have_died(lab):
    target, backup_target = new_address(), new_address()
    node = lab.broker(f'fencepost.metrics.listener={target}', start=False)
    shipped = Prometheus(lab, {'fencepost': [target, absent := new_address()], 'fencepost-backup': [backup_target]}, RULES)
    # Under other names of jobs, the rules have only the metrics to go by.
    prometheus = Prometheus(lab, {'kafka': [target], 'copy': [backup_target]}, RULES)
    prometheus.await_firing('FencepostBrokerDown')
    shipped.await_firing('FencepostBrokerDown', 'FencepostBackupStale')
    node.start()
    writer = backup(lab, node, backup_target, 'store')
    shipped.await_quiet('FencepostBackupStale')
    shipped.await_value(f'count(ALERTS) * count(ALERTS{{instance="{absent}",alertstate="firing"}})', 1)
    with prometheus.fires('FencepostBackupStale', 'FencepostBrokerDown'):
        end(writer)
        node.kill()


def test_a_backup_in_trouble(lab):
    target = new_address()
    node = lab.broker()
    node.probe().create_topic('orders')
    writer = backup(lab, node, target, 'store', '--keep', '7d')
    prometheus = Prometheus(lab, {'fencepost-backup': [target]}, RULES)
    prometheus.await_quiet()
    with prometheus.fires('FencepostBackupNeedsAttention', meanwhile=lambda: write(node, 'orders')):
        end(writer)
        writer = backup(lab, node, target, 'store', '--keep', '7min')
    with prometheus.fires('FencepostBackupHistoryLost'):
        end(writer)
        backup(lab, node, target, 'empty')
    with prometheus.fires('FencepostBackupStale'):
        node.kill()
    prometheus.await_value('up', 1)


@pytest.fixture
def watched(lab):
    """Three controllers and three brokers, all running and in sync."""
    def build():
        cluster = lab.cluster(*REPLICATED, 'fencepost.scrub.interval.ms=1000', controllers=3)
        cluster.start(*(cluster.broker(node_id, proxied=node_id == 1) for node_id in (1, 2, 3)))
        create_internal_topics(cluster)
        prometheus = Prometheus(lab, {'fencepost': [node.settings['fencepost.metrics.listener'] for node in cluster.brokers]}, RULES)
        prometheus.await_quiet()
        return cluster, prometheus
    cluster, prometheus = lab.shared(build)
    cluster.start(*cluster.controllers, *cluster.brokers)
    cluster.await_in_sync()
    return cluster, prometheus


def test_brokers_that_are_down(watched):
    cluster, prometheus = watched
    first, second, third = cluster.brokers
    cluster.create('single', [[first]], 'min.insync.replicas=1')
    cluster.place(STATE, 0, third, second, first)
    with Producer(cluster, key_in(cluster, STATE, 0, 'decided')) as producer:
        producer.write('single', b'v')
        with prometheus.fires('FencepostOfflinePartitions', 'FencepostBrokerDown', 'FencepostBrokerFenced', 'FencepostUnderReplicated',
                              'FencepostMarkerBacklog'):
            first.kill()
            cluster.await_fenced(first)
            producer.end()
    for query in (OFFLINE, ACTIVE_CONTROLLERS, 'sum(kafka_server_replicamanager_underminisrpartitioncount)',
                  'sum(kafka_cluster_partition_underreplicated{topic="single"})'):
        prometheus.await_value(query, 1)
    first.start()
    with prometheus.fires('FencepostUnderMinIsr', 'FencepostTransactionLogUnderMinIsr'):
        cluster.await_in_sync()
        second.stop()
        third.stop()


def test_an_offline_partition_counts_once_beside_its_outdated_replicas(watched):
    cluster, prometheus = watched
    first, second, third = cluster.brokers
    cluster.create('outdated', [[third, first, second]], 'min.insync.replicas=1')
    with prometheus.fires('FencepostOfflinePartitions'):
        for node in cluster.brokers:
            node.stop()
        cluster.start(first, second)
        cluster.await_state('outdated', leader=None)
    prometheus.await_quiet('FencepostTransactionLogUnderMinIsr')
    prometheus.await_value(OFFLINE, 1)


def test_a_bad_link(watched):
    cluster, prometheus = watched
    leader = cluster.brokers[0]
    cluster.create('linked', [cluster.brokers])

    def cut():
        leader.proxy.hold()
        until('the ISR to shrink', lambda: write(leader, 'linked') or leader.partitions('linked')[0].isr == {leader.id})

    def flap():
        cut()
        leader.proxy.mend()
        cluster.await_in_sync('linked')

    with prometheus.fires('FencepostIsrFlapping', meanwhile=flap):
        flap()
    with prometheus.fires('FencepostBrokerImpaired'):
        cut()
    leader.proxy.mend()


def test_damage_in_the_only_copy(watched):
    cluster, prometheus = watched
    _, leader, follower = cluster.brokers
    cluster.create('rotting', [[leader, follower]], 'min.insync.replicas=1')
    with prometheus.fires('FencepostDamagedBatches', 'FencepostFollowerFailed'):
        follower.stop()
        for value in (b'before', b'victim', b'after'):
            write(leader, 'rotting', value)
        with min(leader.replica('rotting').glob('*.log')).open('r+b') as segment:
            segment.seek(segment.read().index(b'victim'))
            segment.write(b'V')
        leader.await_metric('fencepost_scrub_damaged_logs', bool)
        follower.start()
    with leader.connect() as client:
        client.delete_topics(['rotting'])
    prometheus.await_quiet('FencepostDamagedBatches', 'FencepostFollowerFailed')


def test_a_leader_that_may_not_coordinate(watched):
    cluster, prometheus = watched
    first, second, third = cluster.brokers
    with prometheus.fires('FencepostCoordinatorRefused'):
        third.stop()
        third.set('fencepost.cluster.coordinators=false')
        third.start()
        cluster.place(OFFSETS, 0, third, first, second)
    third.stop()
    third.set('fencepost.cluster.coordinators=true')


def test_controllers_that_are_down(watched):
    cluster, prometheus = watched
    prometheus.await_value(ACTIVE_CONTROLLERS, 1)
    with prometheus.fires('FencepostQuorumDegraded'):
        cluster.node(cluster.entry().metric('kafka_server_raft_metrics_current_leader')).kill()
    prometheus.await_value(ACTIVE_CONTROLLERS, 1)
    with prometheus.fires('FencepostQuorumLost'):
        next(node for node in cluster.controllers if node.alive()).kill()
    prometheus.await_value(ACTIVE_CONTROLLERS, 0)
