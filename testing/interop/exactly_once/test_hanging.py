"""Hanging transactions are reported when the coordinator is on another broker, and healed only on proof."""
import contextlib
import re
import time

import pytest
from fencepost_harness.client import outcome
from fencepost_harness.cluster import STATE
from fencepost_harness.session import Producer
from fencepost_harness.waiting import until

from rig import alarms

pytestmark = pytest.mark.only_ours
VERIFICATION = 'transaction.partition.verification.enable'
MODE = 'fencepost.hanging.transactions'
REPORT_MAX_S = 2


@contextlib.contextmanager
def setting(rig, key, value):
    rig.cluster.set_default(key, value)
    yield
    rig.cluster.set_default(key, None)


def coordinate(rig, implementation):
    rig.cluster.place(STATE, 1, rig.java if implementation == 'java' else rig.a, rig.c)


def write_unverified(rig, topic, who, sequence):
    with rig.b.connect() as client:
        until('verification to be off', lambda: outcome(lambda: client.produce(topic, 0, b'late', who, sequence)) == 'NONE')


def late_write(rig, implementation):
    """A write arrives after its abort. Returns the seconds until the report."""
    coordinate(rig, implementation)
    topic = rig.topic([rig.b, rig.c])
    with setting(rig, VERIFICATION, 'false'), setting(rig, MODE, 'report'), Producer(rig.cluster, rig.transactional_id(1), version=1) as producer:
        producer.write(topic, b'aborted')
        producer.end(commit=False)
        producer.await_state('CompleteAbort')
        write_unverified(rig, topic, producer.who, 1)
        began = time.monotonic()
        report = until('the report', lambda: rig.b.events('txn.hanging_detected', topic))
        seconds = time.monotonic() - began
        assert 'ended' in report[0]
        with rig.b.connect() as client:
            assert not client.is_stable(topic), 'report mode must not write a marker'
    return seconds


@pytest.mark.quick
@pytest.mark.parametrize('coordinator', ['ours', 'java'])
def test_a_late_write_is_reported(lab, rig, coordinator):
    lab.note(f'reported after {late_write(rig, coordinator):.2f} s')


@pytest.mark.measured
@pytest.mark.parametrize('coordinator', ['ours', 'java'])
def test_the_report_comes_within_2_s(lab, rig, coordinator):
    seconds = late_write(rig, coordinator)
    lab.note(f'reported after {seconds:.2f} s')
    assert seconds < REPORT_MAX_S


@pytest.mark.parametrize('coordinator', ['ours', 'java'])
def test_the_write_of_a_fenced_producer_is_healed(rig, coordinator):
    coordinate(rig, coordinator)
    topic = rig.topic([rig.b, rig.c])
    name = rig.transactional_id(1)
    with setting(rig, VERIFICATION, 'false'), setting(rig, MODE, 'heal'):
        with Producer(rig.cluster, name, version=1) as old, Producer(rig.cluster, name, version=1) as new:
            write_unverified(rig, topic, old.who, 0)
            until('the healing', lambda: rig.b.events('txn.healed', topic))
            new.write(topic, b'kept')
            new.end()
            rig.cluster.await_stable(topic)
            assert new.read(topic) == [b'kept']


@pytest.mark.parametrize('mode', ['report', 'heal'])
@pytest.mark.parametrize('version', [1, 2])
def test_a_commit_whose_marker_java_drops_is_never_aborted(rig, version, mode):
    """Kafka 4.4.0 takes a partition without a leader for deleted, and completes the commit without its marker."""
    cluster = rig.cluster
    coordinate(rig, 'java')
    topic = rig.topic([rig.b], [rig.a])
    with setting(rig, MODE, mode), Producer(cluster, rig.transactional_id(1), version) as producer:
        for partition in (0, 1):
            producer.write(topic, b'committed', partition)
        rig.b.stop()
        cluster.await_state(topic, leader=None)
        producer.end()
        producer.await_state('CompleteCommit')
        rig.b.start()
        until('a final verdict', lambda: [line for line in alarms(cluster, topic) if 'read_log' not in line] or rig.b.events('txn.healed', topic))
        advice = alarms(cluster, topic) + rig.b.events('txn.healed', topic)
        assert not [line for line in advice if re.search(r'(remedy|result)\W+\w*abort', line)]
        assert producer.read(topic, 1) == [b'committed']
        with rig.b.connect() as client:
            # The records are either still held back or committed.
            assert not until('the leader', lambda: [client.is_stable(topic)])[0] or client.read(topic) == [b'committed']
