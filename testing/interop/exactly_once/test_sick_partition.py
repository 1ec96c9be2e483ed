"""A partition that cannot commit holds back only its own clients."""
import contextlib
import time

import pytest
from fencepost_harness.client import GROUP
from fencepost_harness.cluster import OFFSETS, STATE
from fencepost_harness.session import Producer, Session, Steady
from fencepost_harness.waiting import WAIT_S, background, until

from rig import beside_kafka, note_seconds, proxy

SICK = 1
HEALTHY = 2
STUCK_PRODUCERS = 20


def timed(action):
    began = time.monotonic()
    action()
    return time.monotonic() - began


def read_everything(node, producer, group, topic):
    """The tools' requests succeed, and show the state before the writes that are not committed."""
    with node.connect() as client:
        assert client.list_transactions()[producer.id] == 'Ongoing'
        assert client.txn_state(producer.id) == 'Ongoing'
        assert group in client.list_groups()
        assert client.fetch_offset(group, topic) == 1


def below_minimum(rig, commits):
    """Broker c fails, which leaves one partition of each coordinator and one of data with a single replica."""
    cluster = rig.cluster
    cluster.place(STATE, SICK, rig.a, rig.c)
    cluster.place(OFFSETS, SICK, rig.a, rig.c)
    cluster.place(STATE, HEALTHY, rig.a, rig.b)
    healthy = rig.topic([rig.b, rig.a])
    shared = rig.topic([rig.b, rig.a])
    sick = rig.topic([rig.b, rig.c])
    group = rig.group(SICK)
    with contextlib.ExitStack() as stack:
        stuck = [stack.enter_context(Producer(cluster, rig.transactional_id(HEALTHY))) for _ in range(STUCK_PRODUCERS)]
        for producer in stuck:
            producer.write(sick, producer.id.encode())
        ongoing, starting = (stack.enter_context(Producer(cluster, rig.transactional_id(SICK))) for _ in range(2))
        ongoing.write(shared, b'ongoing')
        ongoing.at_coordinator(group, GROUP, lambda client: client.commit_offset(group, shared, 1))
        committer = stack.enter_context(Session(cluster))
        ends = {name: rig.a.log_end(name, SICK) for name in (STATE, OFFSETS)}
        with Steady(cluster, healthy, transactional_id=rig.transactional_id(HEALTHY)) as steady:
            # The follower is silent before it leaves the ISR, so these writes are appended and then cannot be committed.
            rig.c.pause()
            # The leader's requests to add a partition mix the starting producer with the healthy one.
            retrying = [background(lambda: starting.write(shared, b'starting')), background(ongoing.end),
                        background(lambda: committer.at_coordinator(group, GROUP, lambda client: client.commit_offset(group, shared, 2)))]
            until('the appends', lambda: all(rig.a.log_end(name, SICK) > end for name, end in ends.items()))
            # These commits are confirmed, but their markers cannot be written.
            for producer in stuck:
                producer.end()
            rig.c.kill()
            cluster.await_state(STATE, SICK, isr=[rig.a])
            steady.advance(commits)
            reads_s = timed(lambda: read_everything(rig.a, ongoing, group, shared))
        assert not any(future.done() for future in retrying)
        rig.c.start()
        for future in retrying:
            future.result(WAIT_S)
        starting.end()
        cluster.await_stable(sick, shared)
        assert ongoing.read(sick) == [producer.id.encode() for producer in stuck]
        assert ongoing.read(shared) == [b'ongoing', b'starting']
    return {'longest pause between healthy commits': steady.longest_pause_s(), 'four reads of the tools': reads_s}


@pytest.mark.quick
def test_partitions_below_the_minimum_isr_hold_back_nobody_else(lab, rig):
    note_seconds(lab, below_minimum(rig, commits=10))


@pytest.mark.measured
def test_a_sick_partition_pauses_others_no_longer_than_on_kafka(lab):
    beside_kafka(lab, lambda rig: below_minimum(rig, commits=200))


@pytest.mark.quick
def test_reads_do_not_wait_for_a_sleeping_follower(lab, rig):
    cluster = rig.cluster
    cluster.place(STATE, SICK, rig.a, rig.c)
    cluster.place(OFFSETS, SICK, rig.a, rig.c)
    topic = rig.topic([rig.b, rig.c])
    group = rig.group(SICK)
    with Producer(cluster, rig.transactional_id(SICK)) as producer, Session(cluster) as session:
        producer.write(topic, b'value')
        session.at_coordinator(group, GROUP, lambda client: client.commit_offset(group, topic, 1))
        ends = {name: rig.a.log_end(name, SICK) for name in (STATE, OFFSETS)}
        proxy(rig.a).hold('Fetch')
        writes = [background(producer.end), background(lambda: session.at_coordinator(group, GROUP, lambda client: client.commit_offset(group, topic, 2)))]
        until('both appends', lambda: all(rig.a.log_end(name, SICK) > end for name, end in ends.items()))
        note_seconds(lab, {'four reads of the tools': timed(lambda: read_everything(rig.a, producer, group, topic))})
        assert not any(write.done() for write in writes)
        proxy(rig.a).mend()
        for write in writes:
            write.result(WAIT_S)
        assert session.stable_offset(group, topic) == 2
        producer.await_state('CompleteCommit')
