"""A stateful exactly_once_v2 application with group.protocol=streams counts exactly while its coordinator moves, and while its instances and
brokers are killed."""
import contextlib
import itertools
import json
import subprocess
import threading
import time

import confluent_kafka
import pytest
from fencepost_harness.cluster import OFFSETS, REPLICATED
from fencepost_harness.session import key_in
from fencepost_harness.waiting import WAIT_S, background, equal, until

from pipelines import PARTITIONS, RECOVERY_MAX_S, SOURCE, feeder, java_program, miscounted
from rig import Rig, alarms, three_brokers
from streams.membership import expulsions

# A killed instance is noticed sooner than by default.
SETTINGS = ('group.streams.num.standby.replicas=1', 'group.streams.initial.rebalance.delay.ms=0', 'group.streams.min.heartbeat.interval.ms=1000',
            'group.streams.heartbeat.interval.ms=1000', 'group.streams.min.session.timeout.ms=20000', 'group.streams.session.timeout.ms=20000')
BACKLOG_MAX = 100
KILLS_S = 600


class Application:
    """Instances of CountingStream, a numbered input, and a read_committed reader of the output. The output topic has the group's name."""

    def __init__(self, lab, cluster):
        self.lab = lab
        self.cluster = cluster
        self.name = key_in(cluster, OFFSETS, 0, 'counts')
        self.instances = {}
        self.fed = 0
        self.output = [[] for _ in range(PARTITIONS)]
        self.newest = [-1] * PARTITIONS
        brokers = cluster.brokers
        for topic in (SOURCE, self.name):
            cluster.create(topic, [brokers[first:] + brokers[:first] for first in range(PARTITIONS)])
        self.stop_feeding = threading.Event()
        self.stop_following = threading.Event()
        lab.defer(self.stop_feeding.set)
        lab.defer(self.stop_following.set)
        self.feeder = background(self.feed)
        self.follower = background(self.follow)

    def feed(self):
        with feeder(self.cluster) as send:
            while not self.stop_feeding.wait(0.1 if self.fed - min(self.newest) < BACKLOG_MAX else 1):
                send(self.fed)
                self.fed += 1

    def follow(self):
        consumer = confluent_kafka.Consumer({'bootstrap.servers': self.cluster.bootstrap(), 'group.id': 'ledger', 'enable.auto.commit': False,
                                             'isolation.level': 'read_committed', 'auto.offset.reset': 'error', 'log_level': 0})
        with contextlib.closing(consumer):
            consumer.assign([confluent_kafka.TopicPartition(self.name, index, 0) for index in range(PARTITIONS)])
            while not self.stop_following.is_set():
                for message in consumer.consume(1000, 0.1):
                    assert not message.error(), message.error()
                    self.output[message.partition()].append(message.value().decode())
                    number = int(message.value().split()[0])
                    self.newest[number % PARTITIONS] = max(self.newest[number % PARTITIONS], number)

    def start(self, name):
        folder = self.lab.folder / name
        folder.mkdir(exist_ok=True)
        java, *program = java_program(self.lab, 'CountingStream')
        command = [java, '-Dlog.level=INFO', *program, self.cluster.bootstrap(), SOURCE, self.name, 'streams']
        with (folder / 'fatal').open('a') as fatal, (folder / 'log').open('a') as log:
            self.instances[name] = self.lab.spawn(command, cwd=folder, stdin=subprocess.PIPE, stdout=fatal, stderr=log)

    def stop(self, name):
        process = self.instances.pop(name)
        process.stdin.close()
        assert process.wait(RECOVERY_MAX_S) == 0

    def kill(self, name):
        process = self.instances.pop(name)
        process.kill()
        process.wait()

    def fatal_errors(self):
        return [line for path in self.lab.folder.glob('*/fatal') for line in path.read_text().splitlines()]

    def wait(self, what, condition):
        def holds():
            self.cluster.serving()
            for thread in (self.feeder, self.follower):
                if thread.done() and thread.exception():
                    raise RuntimeError('the ledger has failed') from thread.exception()
            for name, process in self.instances.items():
                if process.poll() is not None:
                    raise RuntimeError(f'instance {name} exited with status {process.returncode}: {self.fatal_errors()}')
            return condition()
        return until(what, holds, RECOVERY_MAX_S)

    def flow(self):
        """Waits until a record of each input partition that was fed after this call has been counted."""
        wanted = self.fed
        self.wait('new counts', lambda: min(self.newest) >= wanted)

    def settled(self):
        """Waits until the running instances share all tasks, and two of them are each other's standbys. Returns the member of each task."""
        def members():
            tasks = json.loads(self.cluster.fencepost(f'group tasks {self.name} -o json'))['data']['tasks']
            assert len(tasks) == 2 * PARTITIONS and all(task['member_id'] and not task['moving_to'] for task in tasks), tasks
            equal(len({task['member_id'] for task in tasks}), len(self.instances))
            equal(sum(len(task['standbys']) for task in tasks), PARTITIONS * (len(self.instances) - 1))
            return {task['task']: task['member_id'] for task in tasks}
        self.flow()
        found = self.wait('the assignment', members)
        self.flow()
        return found

    def finish(self):
        self.stop_feeding.set()
        self.feeder.result(2 * WAIT_S)
        self.wait('the last counts', lambda: sum(map(len, self.output)) >= self.fed)
        for name in list(self.instances):
            self.stop(name)
        self.cluster.await_in_sync()
        self.cluster.await_stable()
        self.stop_following.set()
        self.follower.result(WAIT_S)
        values = list(itertools.chain(*self.output))
        assert sorted(int(value.split()[0]) for value in values) == list(range(self.fed))
        assert not miscounted(values)
        assert not alarms(self.cluster)
        self.cluster.compare()
        assert not self.fatal_errors()
        self.lab.note(f'{self.fed:,} records counted exactly')


def start(lab, java):
    cluster = lab.cluster(*REPLICATED, *SETTINGS, 'broker.session.timeout.ms=18000', 'replica.lag.time.max.ms=30000')
    three_brokers(cluster, java=java)
    rig = Rig(cluster)
    return rig, Application(lab, cluster)


@pytest.mark.only_ours
def test_the_coordinator_moves_from_java_to_fencepost_and_back(lab):
    """No member is fenced and no task moves with the coordinator. Each side then carries out a rebalance from the other's records."""
    rig, app = start(lab, java=1)
    cluster = rig.cluster
    cluster.place(OFFSETS, 0, rig.c, rig.a, rig.b)
    app.start('one')
    on_java = app.settled()

    cluster.place(OFFSETS, 0, rig.a, rig.b, rig.c)
    assert app.settled() == on_java
    app.start('two')
    on_fencepost = app.settled()
    assert set(on_java.values()) < set(on_fencepost.values())
    assert app.name in cluster.tool('streams-groups', '--list')
    described = cluster.tool('streams-groups', f'--describe --group {app.name} --members --verbose')
    assert all(word in described for word in ('ACTIVE', 'STANDBY', *on_fencepost.values())), described
    assert SOURCE in cluster.tool('streams-groups', f'--describe --group {app.name} --offsets')

    cluster.place(OFFSETS, 0, rig.c, rig.a, rig.b)
    assert app.settled() == on_fencepost
    app.stop('one')
    app.settled()
    assert not expulsions(lab.folder.glob('*/log'))
    app.finish()


def test_exact_while_instances_and_brokers_are_killed(lab):
    """The broker that is killed is the group's coordinator."""
    rig, app = start(lab, java=0)
    cluster = rig.cluster
    names = ('one', 'two')
    for name in names:
        app.start(name)
    app.settled()
    deadline = time.monotonic() + (KILLS_S if lab.seconds is None else lab.seconds)
    for rounds, name in enumerate(itertools.cycle(names), 1):
        app.kill(name)
        coordinator = cluster.node(cluster.entry().partitions(OFFSETS)[0].leader)
        coordinator.kill()
        coordinator.start()
        app.start(name)
        cluster.await_in_sync()
        app.settled()
        if time.monotonic() >= deadline:
            lab.note(f'{rounds} kills of an instance and of the coordinator')
            break
    app.finish()
    cluster.tool('streams-groups', f'--reset-offsets --group {app.name} --all-input-topics --to-earliest --dry-run')
    until('the deletion', lambda: 'successful' in cluster.tool('streams-groups', f'--delete --group {app.name} --delete-all-internal-topics', ok=None))
    until('the internal topics to go', lambda: equal([topic for topic in cluster.topics() if topic.startswith(f'{app.name}-')], []))
