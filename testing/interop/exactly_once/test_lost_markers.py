"""A Java coordinator drops the marker of a partition without a leader. The producer's next transaction must not decide those records."""
import contextlib
import itertools
import time

import confluent_kafka
import pytest
from fencepost_harness.cluster import OFFSETS, STATE
from fencepost_harness.session import Producer, Session
from fencepost_harness.waiting import WAIT_S, until

from pipelines import java_program

pytestmark = pytest.mark.only_ours
OPPOSITE = {'commit': 'abort', 'abort': 'commit'}
COMMITTED = {'commit': [b'first'], 'abort': [b'next']}


@pytest.fixture(autouse=True)
def java_coordinates(rig):
    rig.cluster.place(STATE, 1, rig.java, rig.c)


@contextlib.contextmanager
def leaderless(rig, topic):
    rig.b.stop()
    rig.cluster.await_state(topic, leader=None)
    yield
    rig.b.start()


def forget_doubts(rig):
    """The finding would outlast its test."""
    kept = rig.b.data / 'fencepost.doubts'
    until('the file of doubts', kept.exists)
    rig.b.stop()
    kept.unlink()


def read(rig, topic):
    rig.cluster.await_stable(topic)
    with Session(rig.cluster) as session:
        return session.read(topic)


@pytest.mark.quick
def test_a_java_producer_goes_on_or_restarts(lab, rig):
    program = lab.talker('steps', [*java_program(lab, 'Steps'), rig.cluster.bootstrap()])
    cases = [(rig.transactional_id(1), rig.topic([rig.b]), *it) for it in itertools.product(OPPOSITE, ['next', 'init next'])]

    def run(*words):
        program.tell(' '.join(words))
        assert program.next_line(time.monotonic() + 2 * WAIT_S) == 'done'
    for name, topic, _, _ in cases:
        run(name, topic, 'init first flush')
    with leaderless(rig, cases[0][1]):
        for name, topic, end, steps in cases:
            run(name, topic, end, steps)
            until('the completion', lambda name=name: 'Prepare' not in rig.cluster.fencepost(f'txn describe {name}', status=None))
    for name, topic, end, _ in cases:
        run(name, topic, 'flush', OPPOSITE[end])
    assert [read(rig, topic) for _, topic, _, _ in cases] == [COMMITTED[end] for _, _, end, _ in cases]
    assert all(rig.b.events('txn.healed', topic) for _, topic, _, _ in cases)


@pytest.mark.parametrize('end', OPPOSITE)
def test_a_librdkafka_producer_restarts(rig, end):
    """Below version 2 only an abort has a proof. A commit gets the next outcome, as on Kafka, and its offsets are named."""
    name = rig.transactional_id(1)
    topic = rig.topic([rig.b])

    def start():
        producer = confluent_kafka.Producer({'bootstrap.servers': rig.cluster.bootstrap(), 'transactional.id': name, 'log_level': 0})
        producer.init_transactions(WAIT_S)
        producer.begin_transaction()
        return producer

    def write(producer, value):
        producer.produce(topic, value, partition=0)
        assert not producer.flush(WAIT_S)
    write(first := start(), b'first')
    with leaderless(rig, topic):
        getattr(first, f'{end}_transaction')(WAIT_S)
        second = start()
    write(second, b'next')
    getattr(second, f'{OPPOSITE[end]}_transaction')(WAIT_S)
    if end == 'abort':
        assert read(rig, topic) == COMMITTED[end]
        assert rig.b.events('txn.healed', topic)
    else:
        assert read(rig, topic) == []
        until('the event', lambda: rig.b.events('txn.hanging_unproven', topic, 'offsets 0 to 0 are in doubt'))
        forget_doubts(rig)


@pytest.mark.parametrize('end', OPPOSITE)
def test_a_librdkafka_producer_goes_on(rig, end):
    """Its next transaction has the same epoch, and adds the partition before that has a leader again."""
    name, topic = rig.transactional_id(1), rig.topic([rig.b])
    producer = confluent_kafka.Producer({'bootstrap.servers': rig.cluster.bootstrap(), 'transactional.id': name, 'log_level': 0})
    producer.init_transactions(WAIT_S)
    producer.begin_transaction()
    producer.produce(topic, b'first', partition=0)
    assert not producer.flush(WAIT_S)
    with leaderless(rig, topic):
        getattr(producer, f'{end}_transaction')(WAIT_S)
        producer.begin_transaction()
        producer.produce(topic, b'next', partition=0)
        until('the next transaction', lambda: 'Ongoing' in rig.cluster.fencepost(f'txn describe {name}', status=None))
    assert not producer.flush(WAIT_S)
    getattr(producer, f'{OPPOSITE[end]}_transaction')(WAIT_S)
    until('the event', lambda: rig.b.events('txn.hanging_unproven', topic, 'offsets 0 to 0 are in doubt'))
    forget_doubts(rig)


def test_the_next_marker_comes_without_a_batch(rig):
    topic = rig.topic([rig.b])
    name = rig.transactional_id(1)
    with Producer(rig.cluster, name) as producer:
        producer.write(topic, b'first')
        with leaderless(rig, topic):
            producer.end()
            producer.await_state('CompleteCommit')
        rig.cluster.await_state(topic, leader=rig.b)
        with rig.java.connect() as client:
            client.add_partition(producer.who, topic, 0)
        producer.end(commit=False)
        assert read(rig, topic) == [b'first']


def test_offsets_keep_their_outcome(rig):
    topic = rig.topic([rig.b])
    group = rig.group(1)
    rig.cluster.place(OFFSETS, 1, rig.b)
    with Producer(rig.cluster, rig.transactional_id(1)) as producer:
        producer.commit_offset(group, topic, 7)
        with leaderless(rig, topic):
            producer.end()
            producer.await_state('CompleteCommit')
        producer.commit_offset(group, topic, 8)
        producer.end(commit=False)
        assert producer.stable_offset(group, topic) == 7
    rig.cluster.place(OFFSETS, 1, rig.b, rig.a, rig.c)


def test_offsets_without_a_proof_are_named(rig):
    """Below version 2 an epoch has many transactions, and here they have ended differently."""
    topic = rig.topic([rig.b])
    name = rig.transactional_id(1)
    with Producer(rig.cluster, name, version=1) as producer:
        producer.write(topic, b'first')
        producer.end()
        producer.write(topic, b'in doubt')
        with leaderless(rig, topic):
            producer.end(commit=False)
            producer.await_state('CompleteAbort')
    with Producer(rig.cluster, name, version=1) as producer:
        producer.write(topic, b'next')
        producer.end()
    until('the event', lambda: rig.b.events('txn.hanging_unproven', topic, 'offsets 2 to 2 are in doubt'))
    assert rig.b.metric('fencepost_txn_in_doubt_total') == 1
    assert rig.b.metric('fencepost_txn_offsets_in_doubt.*first_offset="2') == 1
    assert f'offsets 2 to 2 of {topic}-0 are in doubt' in rig.cluster.fencepost('doctor', status=1)
    forget_doubts(rig)
