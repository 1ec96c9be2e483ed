"""`backup restore --into` with real clients, clusters and disks. The judge is a restore of the same point to a directory."""
import asyncio
import contextlib
import os
import random
import subprocess
import sys

import pytest
from confluent_kafka import Consumer, TopicPartition
from fencepost_harness import records, schema
from fencepost_harness.client import EARLIEST, GROUP
from fencepost_harness.cluster import REPLICATED
from fencepost_harness.disk import MIB, Disk
from fencepost_harness.metrics import metric
from fencepost_harness.process import Node, new_port
from fencepost_harness.session import Producer, Session, Steady
from fencepost_harness.waiting import POLL_S, WAIT_S, equal, until
from fencepost_harness.wire import Connection
from matrix.clients import adapter
from matrix.python import contract
from pipelines import PROGRAMS, go_program, java_program
from secured import USER, Secured
from swap.node import Node as Swapped

from . import settings
from .drill import LONG_HOLDS, SOURCE, Drill, fencepost
from .judge import numbers
from .logs import PARTITIONS, client_settings, read
from .store import Store
from .test_secure import login

pytestmark = pytest.mark.only_ours

# Beyond what one segment, and one batch, can span.
FAR = 5 << 31
LEAST_RIGHTS = {'ClusterAction on the cluster': '--operation ClusterAction --cluster', 'AlterConfigs on the cluster': '--operation AlterConfigs --cluster',
                'Alter on the cluster': '--operation Alter --cluster', 'Create on the topic': '--operation Create --topic *',
                'AlterConfigs on the topic': '--operation AlterConfigs --topic *', 'Read on the topic': '--operation Read --topic *',
                'Read on the group': '--operation Read --group *'}


def three_brokers(lab, *extra):
    cluster = lab.cluster(*REPLICATED, LONG_HOLDS, *extra)
    cluster.start(*(cluster.broker(number) for number in (1, 2, 3)))
    return cluster


def contents(bootstrap, topics):
    """The committed records, and the start and end of each log."""
    with Session(bootstrap) as session:
        def ends(topic, index):
            return session.at_leader(topic, index, lambda client: (client.list_offset(topic, index, EARLIEST), client.list_offset(topic, index)))
        return read(bootstrap, topics), [ends(topic, index) for topic in topics for index in range(PARTITIONS)]


def in_directory(lab, store, topics):
    with lab.broker('fencepost.cluster.ignore.acls=true', name='directory', start=False) as node:
        store.restore(node.data)
        node.start()
        return contents(node.bootstrap, topics)


def is_loading(lab, bootstrap, topic):
    done = subprocess.run([lab.executable, 'topic', 'describe', topic, '-b', bootstrap], capture_output=True, text=True, timeout=WAIT_S)
    return 'is loading' in done.stderr


def transact(bootstrap, topic, count, size=10):
    """Every third transaction aborts. Each log ends with a marker."""
    with Producer(bootstrap, 'till') as producer:
        for number in range(count):
            for index in range(PARTITIONS):
                producer.write(topic, b'%d ' % number + os.urandom(size), index)
            producer.end(number % 3 != 1)


def write(client, topic, key, value, index=0):
    data = {'name': topic, 'partition_data': [{'index': index, 'records': records.batch([value], keys=[key])}]}
    return client.call('Produce', 9, acks=-1, timeout_ms=1000, topic_data=[data]).responses[0].partition_responses[0].base_offset


def source_with_orders(lab, store, count=6, size=10):
    source = lab.broker(*SOURCE, name='source')
    fencepost(lab, source.bootstrap, f'topic create orders --partitions {PARTITIONS}')
    transact(source.bootstrap, 'orders', count, size)
    fencepost(lab, source.bootstrap, 'group seek billing orders --to 2 --yes')
    store.take(source.bootstrap)
    return source


@pytest.mark.quick
def test_a_consumer_waits_for_a_closed_topic_and_then_gets_all_of_it(lab, store):
    source, metrics = source_with_orders(lab, store), f'127.0.0.1:{new_port()}'
    target = lab.broker(f'fencepost.metrics.listener={metrics}', name='target')
    store.call('restore', '--into', target.bootstrap, '--keep-closed')
    assert 0 < metric(metrics, 'fencepost_topic_load_point_age_seconds') < WAIT_S
    with contextlib.closing(Consumer(client_settings(target.bootstrap) | {'group.id': 'early', 'auto.offset.reset': 'earliest'})) as consumer:
        consumer.subscribe(['orders'])
        until('the assignment', lambda: equal(consumer.consume(1, POLL_S), []) and consumer.assignment())
        transact(source.bootstrap, 'orders', 3)
        store.take(source.bootstrap)
        store.call('restore', '--into', target.bootstrap)
        expected, seen = in_directory(lab, store, ['orders']), []
        assert contents(target.bootstrap, ['orders']) == expected

        def has_all():
            seen.extend((one.partition(), one.offset()) for one in consumer.consume(100, POLL_S))
            return equal(sorted(seen), [(one.partition, one.offset) for one in expected[0]['orders']])
        until('the records', has_all)


@pytest.mark.quick
def test_a_consumer_that_assigns_a_closed_topic_starts_at_its_groups_offset(lab, store):
    source_with_orders(lab, store)
    target = lab.broker(name='target')
    store.call('restore', '--into', target.bootstrap, '--keep-closed')
    with contextlib.closing(Consumer(client_settings(target.bootstrap) | {'group.id': 'billing', 'enable.auto.commit': False})) as consumer:
        consumer.assign([TopicPartition('orders', 0)])
        assert consumer.poll(2) is None
        store.call('restore', '--into', target.bootstrap)
        first = until('a record', lambda: consumer.consume(1, POLL_S))[0]
    assert first.offset() == min(one.offset for one in read(target.bootstrap, ['orders'])['orders'] if one.partition == 0 and one.offset >= 2)


@pytest.mark.quick
@pytest.mark.parametrize('protocol', ['classic', 'consumer'])
def test_a_group_that_the_point_lacks_is_refused_while_it_consumes_the_deleted_topic(lab, store, protocol):
    source = source_with_orders(lab, store)
    with contextlib.closing(Consumer({'bootstrap.servers': source.bootstrap, 'group.id': 'late', 'group.protocol': protocol})) as consumer:
        consumer.subscribe(['orders'])
        until('the assignment', lambda: consumer.poll(POLL_S) is None and consumer.assignment())
        fencepost(lab, source.bootstrap, 'topic delete orders --yes')
        assert 'stop their members first: late' in store.call('restore', '--into', source.bootstrap, '--topic', 'orders', status=1).stderr


def test_a_deleted_topic_returns_to_a_busy_cluster_and_its_consumers_go_on(lab, store):
    programs = {'java': java_program(lab, 'CopyingLoop'), 'librdkafka': [sys.executable, '-B', PROGRAMS / 'copying_loop.py'], 'franz-go': go_program()}
    cluster = three_brokers(lab)
    drill = Drill(lab, store, *cluster.brokers, programs=programs)
    cluster.create('steady', [cluster.brokers])
    drill.applications.drain()
    assert 'stop their members' in refused_while_consumed(lab, store, drill)
    drill.applications.kill()
    drill.end_transactions(drill.bootstrap)
    # The groups will stand in the middle of the log.
    with Session(cluster) as session:
        for number in range(10_000, 10_030):
            index = number % PARTITIONS
            assert session.at_leader('numbers', index, lambda client: write(client, 'numbers', b'key', b'%d' % number, index)) >= 0
    until('empty groups', lambda: equal({one['state'] for one in fencepost(lab, drill.bootstrap, 'group list')['groups']}, {'Empty'}))
    point, before = drill.take(), contents(drill.bootstrap, ['numbers'])
    with Steady(cluster, 'steady', transactional_id='steady') as steady:
        fencepost(lab, drill.bootstrap, 'topic delete numbers --yes')
        until('the deletion', lambda: all('numbers' not in {one.name for one in node.metadata().topics} for node in cluster.brokers))
        loaded = store.view('restore', '--into', drill.bootstrap, '--point', point, '--topic', 'numbers')
    lab.note(f"another topic's producer paused for at most {steady.longest_pause_s():.2f} s")
    assert set(programs) <= set(loaded['groups']) and any('repeat' in warning and 'java' in warning for warning in loaded['warnings'])
    assert contents(drill.bootstrap, ['numbers']) == before
    assert fencepost(lab, drill.bootstrap, 'topic describe numbers')['summary']['replication_factor'] == 3
    drill.applications.start(drill.bootstrap)
    drill.applications.drain()
    logs = read(drill.bootstrap, ['numbers', *programs])
    for name in programs:
        assert sorted(numbers(logs[name])) == sorted(numbers(logs['numbers'])), name
    cluster.compare('numbers')


def refused_while_consumed(lab, store, drill):
    """A group of the point has members in the target, which lacks the topic."""
    fencepost(lab, drill.bootstrap, f'topic create brief --partitions {PARTITIONS}')
    until('a commit', lambda: fencepost(lab, drill.bootstrap, 'group seek reader brief --to 0 --yes'))
    point = drill.take()
    fencepost(lab, drill.bootstrap, 'topic delete brief --yes')
    with contextlib.closing(Consumer(client_settings(drill.bootstrap) | {'group.id': 'reader'})) as consumer:
        consumer.subscribe(['brief', 'steady'])
        until('the assignment', lambda: consumer.poll(POLL_S) is None and consumer.assignment())
        said = store.call('restore', '--into', drill.bootstrap, '--point', point, '--topic', 'brief', status=1).stderr
    assert 'brief' not in str(fencepost(lab, drill.bootstrap, 'topic list'))
    return said


@pytest.mark.measured
def test_other_producers_pause_for_less_than_a_second(lab, store):
    source_with_orders(lab, store, count=90, size=500_000).kill()
    cluster = three_brokers(lab)
    cluster.create('steady', [cluster.brokers])
    with Steady(cluster, 'steady', transactional_id='steady') as steady:
        store.call('restore', '--into', cluster.bootstrap())
    lab.note(f'the longest pause was {steady.longest_pause_s():.2f} s')
    assert steady.longest_pause_s() < 1


def test_pipelines_and_streams_move_from_kafka_to_three_brokers(lab, store):
    """The steps of "Move from Apache Kafka through a backup" in docs/upgrade.md. The applications are killed, so transactions are open."""
    programs = {'streams': java_program(lab, 'CountingStream'), 'java': java_program(lab, 'CopyingLoop'),
                'librdkafka': [sys.executable, '-B', PROGRAMS / 'copying_loop.py']}
    kafka = lab.broker(*SOURCE, *settings.AUTHORIZER, settings.INHERITED, kafka=True)
    settings.set_up(lab, kafka.bootstrap)
    fencepost(lab, kafka.bootstrap, 'user set alice --password a-test-password --yes')
    described = until('the settings', lambda: settings.described(lab, kafka.bootstrap))
    drill = Drill(lab, store, kafka, programs=programs)
    target = three_brokers(lab, *settings.AUTHORIZER).bootstrap()
    for _ in range(2):
        drill.applications.await_cleaning()
        with drill.applications.lull():
            drill.take()
        assert 'alice' in store.call('restore', '--into', target, '--keep-closed').stderr
        drill.applications.flow()
    drill.applications.kill()
    drill.take()
    kafka.kill()
    assert store.view('restore', '--into', target)['open']
    assert until('the settings', lambda: settings.described(lab, target)) == described
    drill.keeps_ids = False
    drill.resume(target)


def test_the_same_command_finishes_after_kills_of_itself_and_of_brokers(lab, store):
    source_with_orders(lab, store, count=60, size=400_000).kill()
    cluster, rng = three_brokers(lab), random.Random(lab.seed)
    command = store.command('restore', '--into', cluster.bootstrap())

    def loaded_bytes():
        return sum(path.stat().st_size for node in cluster.brokers for path in node.data.glob('orders-*/*.log'))
    for _ in range(3):
        before, run = loaded_bytes(), lab.spawn([*command, '--keep-closed'], env=store.environment)
        until('some progress', lambda: run.poll() is not None or loaded_bytes() > before)
        run.kill()
        until('the closed topic', lambda: is_loading(lab, cluster.bootstrap(), 'orders'))
    victim, runs = rng.choice(cluster.brokers), [lab.spawn(command, env=store.environment, stderr=subprocess.PIPE) for _ in range(2)]
    victim.kill()
    victim.start()
    said = [run.communicate(timeout=2 * WAIT_S)[1] for run in runs]
    assert 0 in [run.returncode for run in runs], said
    assert contents(cluster.bootstrap(), ['orders']) == in_directory(lab, store, ['orders'])
    with Session(cluster) as session:
        assert session.at_coordinator('billing', GROUP, lambda client: client.fetch_offset('billing', 'orders')) == 2
    cluster.await_in_sync('orders')
    cluster.compare('orders')


def test_a_key_that_the_source_has_deleted_between_two_runs_is_gone(lab, store):
    source, target = lab.broker(*SOURCE, name='source'), lab.broker('log.cleaner.backoff.ms=100', name='target')
    fencepost(lab, source.bootstrap, f'topic create table --partitions {PARTITIONS} -c cleanup.policy=compact -c segment.ms=100 '
                                     '-c min.cleanable.dirty.ratio=0 -c delete.retention.ms=4000')

    def put(key, value):
        with source.connect() as client:
            write(client, 'table', key, value)

    def keys(bootstrap):
        return {one.key for one in read(bootstrap, ['table'])['table']}
    put(b'deleted', b'old')
    store.take(source.bootstrap)
    store.call('restore', '--into', target.bootstrap, '--keep-closed')
    put(b'deleted', None)
    until('the cleaner', lambda: put(b'kept', b'new') or equal(keys(source.bootstrap), {b'kept'}))
    store.take(source.bootstrap)
    assert 'tombstone' in store.call('restore', '--into', target.bootstrap, status=1).stderr
    fencepost(lab, target.bootstrap, 'topic delete table --yes')
    store.call('restore', '--into', target.bootstrap)
    assert keys(target.bootstrap) == {b'kept'}


@pytest.fixture
def gaps(lab, store):
    """A stopped node with a loaded topic that starts far from 0. Its logs have a wide gap in the middle, and end with an empty batch."""
    source = lab.broker(*SOURCE, name='source')
    fencepost(lab, source.bootstrap, f'topic create gaps --partitions {PARTITIONS}')
    # Only a load, or a cleaner after years, leaves such offsets.
    fencepost(lab, source.bootstrap, 'config set --topic gaps leader.replication.throttled.replicas=2147483647:2147483647 --yes')
    with source.connect() as client:
        topic_id, end = client.call('Metadata', 12, topics=[{'name': 'gaps'}]).topics[0].topic_id, 0
        for offset, key in ((FAR, b'first'), (2 * FAR, b'second')):
            empty = [records.raw_batch(b'', min(offset - base, 1 << 30) - 1, 0, base_offset=base, base_ts=-1) for base in range(end, offset, 1 << 30)]
            load_raw(source, topic_id, b''.join([*empty, records.batch([b'value'], keys=[key], base_offset=offset)]))
            end = offset + 1
    fencepost(lab, source.bootstrap, 'config unset --topic gaps leader.replication.throttled.replicas --yes')
    with source.connect() as client:
        client.delete_records('gaps', 0, FAR - 7)
    node = lab.adopt(Swapped(lab.folder / 'target', lab.executable))
    node.take_over('fencepost')
    with Producer(source.bootstrap, 'till') as producer:
        producer.write('gaps', b'aborted')
        store.take(source.bootstrap)
        store.call('restore', '--into', node.bootstrap, '--keep-closed')
        producer.end(False)
        producer.await_state('CompleteAbort')
    store.take(source.bootstrap)
    store.call('restore', '--into', node.bootstrap)
    return node


def load_raw(node, topic_id, batches):
    """A Produce with `is_load`, for partition 0."""
    with Connection(node.host, node.port) as connection:
        data = [{'topic_id': topic_id.bytes, 'partition_data': [{'index': 0, 'records': batches}]}]
        response = schema.call(connection, 'Produce', 13, acks=-1, timeout_ms=10_000, topic_data=data, is_load=True)
    assert response['responses'][0]['partition_responses'][0]['error_code'] == 'NONE', response


def test_clients_and_kafka_read_across_wide_and_trailing_gaps(lab, store, gaps):
    lab.kafka()
    expected = in_directory(lab, store, ['gaps'])
    assert [one.offset for one in expected[0]['gaps']] == [FAR, 2 * FAR] and expected[1][0] == (FAR - 7, 2 * FAR + 3)
    assert contents(gaps.bootstrap, ['gaps']) == expected
    gaps.release(kill=True)
    gaps.take_over('fencepost')
    assert contents(gaps.bootstrap, ['gaps']) == expected
    gaps.release()
    gaps.take_over('kafka')
    assert until('the leaders', lambda: contents(gaps.bootstrap, ['gaps'])) == expected
    gaps.release()
    gaps.take_over('fencepost')
    with gaps.connect() as client:
        assert write(client, 'gaps', b'end', contract.END.encode()) == 2 * FAR + 3

    async def keys(library):
        connected = await library.connect(gaps.bootstrap)
        try:
            return [record.key for record in (await connected.read('gaps', 1, True))[0]]
        finally:
            await connected.close()
    for name in 'java', 'librdkafka', 'franz-go', 'sarama', 'kafka-go':
        assert asyncio.run(keys(adapter(lab, name))) == ['first', 'second'], name


def test_a_full_disk_is_named_and_the_same_command_goes_on(lab, store):
    source_with_orders(lab, store, count=12, size=500_000).kill()
    disk = Disk(lab, 'tmpfs', 256 * MIB)
    target = disk.host(lab.adopt(Node(lab.executable, disk.data, log=lab.folder / 'target.log')))
    target.start()
    (disk.data / 'room').write_bytes(bytes(4 * MIB))
    disk.add_ballast()
    (disk.data / 'room').unlink()
    assert 'is full' in store.call('restore', '--into', target.bootstrap, '--patience', '3s', status=1).stderr
    assert is_loading(lab, target.bootstrap, 'orders')
    disk.remove_ballast()
    store.call('restore', '--into', target.bootstrap)
    assert contents(target.bootstrap, ['orders']) == in_directory(lab, store, ['orders'])


def test_each_of_the_least_rights_is_named_before_the_last_run_and_all_are_enough(lab, store):
    source = lab.broker(*SOURCE, *settings.AUTHORIZER, settings.INHERITED, name='source')
    settings.set_up(lab, source.bootstrap)
    transact(source.bootstrap, 'orders', 3)
    for line in 'group seek billing orders --to 2', 'topic trim orders --before 1', 'user set alice --password a-test-password':
        fencepost(lab, source.bootstrap, f'{line} --yes')
    store.take(source.bootstrap)
    target = lab.adopt(Secured(lab.executable, lab.folder / 'target'))
    target.start()
    into = ['--into', *login(target)[1:]]

    def change(verb, right):
        fencepost(lab, target.bootstrap, f'acl {verb} --principal {USER} {right} --yes')
    for right in LEAST_RIGHTS.values():
        change('create', right)
    for words, right in LEAST_RIGHTS.items():
        change('delete', right)
        assert words in store.call('restore', *into, '--keep-closed', status=4).stderr
        change('create', right)
    store.call('restore', *into)
    assert contents(target.bootstrap, ['orders']) == in_directory(lab, store, ['orders'])
    assert 'guest' in str(fencepost(lab, target.bootstrap, 'acl list'))
    lab.run([lab.executable, 'topic', 'list', '-b', target.address('SASLTLS'), '-F', target.java_properties('scram', 'alice', 'a-test-password')])


def test_a_java_broker_is_refused_before_anything_changes(lab, store):
    source_with_orders(lab, store)
    cluster = lab.cluster()
    ours, java = cluster.start(cluster.broker(1), cluster.broker(2, java=True))
    assert 'broker 2 cannot load' in store.call('restore', '--into', ours.bootstrap, status=1).stderr
    java.kill()
    cluster.await_fenced(java)
    assert 'broker 2 cannot load' in store.call('restore', '--into', ours.bootstrap, status=1).stderr
    assert 'orders' not in cluster.topics()


def test_a_running_backup_of_the_target_takes_a_topic_once_it_is_open(lab, store):
    source_with_orders(lab, store)
    target, second = lab.broker(LONG_HOLDS, name='target'), Store(lab, lab.folder / 'second')
    fencepost(lab, target.bootstrap, 'topic create other')
    second.run(target.bootstrap)
    store.call('restore', '--into', target.bootstrap, '--keep-closed')
    until('a point without the topic', lambda: equal([point['excluded_topics'] for point in second.view('list')[-1:]], [1]))
    store.call('restore', '--into', target.bootstrap)
    until('a point with the topic', lambda: equal(second.view('list')[-1]['excluded_topics'], 0))
    assert in_directory(lab, second, ['orders']) == in_directory(lab, store, ['orders'])
