"""The coordinator is killed at each step of a commit. Every confirmed commit is visible once, and nothing hangs."""
import contextlib
import itertools

import pytest
from fencepost_harness.cluster import OFFSETS, STATE
from fencepost_harness.session import Producer
from fencepost_harness.waiting import WAIT_S, background, until

from rig import alarms, proxy

SHARD = 1


class Scene:
    """A commit and an abort for each protocol version, with records on two other brokers and offsets on one of them."""

    def __init__(self, rig, stack, first, successor, level):
        self.first = first
        self.leaders = [node for node in rig.cluster.brokers if node not in (first, successor)]
        rig.cluster.place(STATE, SHARD, first, successor, self.leaders[0])
        rig.cluster.place(OFFSETS, SHARD, *self.leaders)
        self.topic = rig.topic(self.leaders, self.leaders[::-1])
        self.commits = {}
        self.groups = {}
        for version, commit in itertools.product(range(1, level + 1), (True, False)):
            producer = stack.enter_context(Producer(rig.cluster, rig.transactional_id(SHARD), version))
            self.commits[producer] = commit
            self.groups[producer] = rig.group(SHARD)
            self.write(producer, 1)

    def write(self, producer, number):
        for partition in (0, 1):
            producer.write(self.topic, f'{producer.id} {number}'.encode(), partition)
        producer.commit_offset(self.groups[producer], self.topic, number)

    def end_all(self):
        return [background(lambda producer=producer, commit=commit: producer.end(commit)) for producer, commit in self.commits.items()]

    def confirm_all(self):
        for ending in self.end_all():
            ending.result(WAIT_S)

    def hold_markers(self, nodes):
        return [proxy(node).hold('WriteTxnMarkers') for node in nodes]

    def without_replication(self, action):
        """Waits until `action` has made the coordinator append a record for each transaction, which no follower gets."""
        hold = proxy(self.first).hold('Fetch', responses=True)
        wanted = self.first.log_end(STATE, SHARD) + len(self.commits)
        result = action()
        until("the coordinator's records", lambda: self.first.log_end(STATE, SHARD) >= wanted)
        return hold, result

    def is_stable(self, partition):
        with self.leaders[partition].connect() as client:
            return client.is_stable(self.topic, partition)

    def markers(self, partition):
        return self.leaders[partition].log_end(self.topic, partition) - len(self.commits)


# Each step returns the holds that keep the coordinator there, and the requests that have no response yet.

def before_prepare(scene):
    hold, pending = scene.without_replication(scene.end_all)
    assert not any(ending.done() for ending in pending)
    assert [scene.markers(0), scene.markers(1)] == [0, 0], 'a marker left before its Prepare record was committed'
    return [hold], pending


def after_prepare(scene):
    holds = scene.hold_markers(scene.leaders)
    scene.confirm_all()
    until('the markers to be held', lambda: all(hold.caught for hold in holds))
    assert [scene.markers(0), scene.markers(1)] == [0, 0]
    return holds, []


def between_markers(scene):
    holds = scene.hold_markers(scene.leaders[1:])
    scene.confirm_all()
    until('the markers of one partition', lambda: scene.is_stable(0) and holds[0].caught)
    assert scene.markers(1) == 0
    return holds, []


def before_complete(scene):
    holds, _ = after_prepare(scene)
    hold, _ = scene.without_replication(lambda: [held.release() for held in holds])
    assert scene.is_stable(0) and scene.is_stable(1)
    return [hold], []


def cases():
    steps = (before_prepare, after_prepare, between_markers, before_complete)
    pairs = (('ours', 'ours'), ('ours', 'java'), ('java', 'ours'))
    for level, (first, successor), step in itertools.product((1, 2), pairs, steps):
        name = f'{step.__name__}-{first}-to-{successor}-version-{level}'
        is_quick = (step, first, successor, level) == (between_markers, 'ours', 'java', 2)
        yield pytest.param(step, first, successor, level, id=name, marks=[pytest.mark.quick] if is_quick else [])
        if level == 2 and 'java' in (first, successor):
            yield pytest.param(step, first, successor, level, id=f'{name}-oldest', marks=pytest.mark.oldest)


@pytest.mark.parametrize('step, first, successor, level', list(cases()))
def test_a_successor_finishes(rig, step, first, successor, level):
    """`level` is the cluster's transaction.version. At 2, producers of both protocol versions take part."""
    cluster = rig.cluster
    cluster.set_feature('transaction.version', level)
    first = rig.java if first == 'java' else rig.a
    successor = rig.java if successor == 'java' else rig.b
    with contextlib.ExitStack() as stack:
        scene = Scene(rig, stack, first, successor, level)
        holds, pending = step(scene)
        first.kill()
        for hold in holds:
            hold.drop()
        first.spawn()
        cluster.await_state(STATE, SHARD, leader=successor)
        for ending in pending:
            ending.result(WAIT_S)
        for producer, commit in scene.commits.items():
            producer.await_state('CompleteCommit' if commit else 'CompleteAbort')
            assert producer.stable_offset(scene.groups[producer], scene.topic) == (1 if commit else -1)
        assert scene.is_stable(0) and scene.is_stable(1)

        for producer in scene.commits:
            scene.write(producer, 2)
            producer.end()
        cluster.await_stable(scene.topic, OFFSETS)
        expected = [f'{producer.id} 1' for producer, commit in scene.commits.items() if commit] + [f'{producer.id} 2' for producer in scene.commits]
        for partition in (0, 1):
            assert producer.read(scene.topic, partition) == [value.encode() for value in expected]
    assert not alarms(cluster, scene.topic)
    cluster.start(first)
    cluster.set_feature('transaction.version', 2)
