"""Java share consumers work off the output of a transactional producer while they, the producer and three brokers are killed.

The history checker judges what they saw. `--seconds` shortens the run.
"""
import collections
import itertools
import json
import pathlib
import time

import pytest
from fencepost_harness.client import GROUP
from fencepost_harness.cluster import REPLICATED
from fencepost_harness.release import NEWEST
from fencepost_harness.session import Session, create_internal_topics
from fencepost_harness.waiting import equal, until

from history import clients
from history.clients import INPUT, OUTPUT, PARTITIONS
from history.test_history import RECOVERY_S, Run, judge

from .turns import LETTERS, TAKES_LETTERS, configure, offsets

KILLS_S = 600
WORKERS = 'workers'
MODES = ('batch_optimized', 'record_limit', 'batch_optimized')
LOCK_MS = 15_000
# Lost responses use up deliveries, and no record may run out of them.
DELIVERY_LIMIT = 25
# Two holders of one record are an anomaly only between the faults, so each fault is followed by this many acknowledgements.
CALM_ACKNOWLEDGEMENTS = 20
SETTINGS = (f'group.share.record.lock.duration.ms={LOCK_MS}', f'group.share.max.delivery.count.limit={DELIVERY_LIMIT}',
            'group.share.min.heartbeat.interval.ms=1000', 'group.share.heartbeat.interval.ms=1000', 'group.share.min.session.timeout.ms=20000',
            'group.share.session.timeout.ms=20000', 'share.coordinator.state.topic.num.partitions=3', 'share.coordinator.state.topic.prune.interval.ms=5000',
            'share.coordinator.cold.partition.snapshot.interval.ms=20000')


class ShareRun(Run):
    feeding_pause_s = 0.1

    def __init__(self, lab, cluster):
        self.cluster = cluster
        self.lab = lab
        self.confirmed = collections.Counter()
        self.consumer_numbers = itertools.count()
        self.consumers = [self.start_consumer(mode) for mode in MODES]
        for consumer in self.consumers:
            assert consumer.next_line(time.monotonic() + RECOVERY_S) == 'ready'
        super().__init__(lab, cluster.brokers, lambda topic, index: cluster.node(cluster.entry().partitions(topic)[index].leader))
        for index in PARTITIONS:
            self.history.add('share_follow', group=WORKERS, partition=f'{OUTPUT}-{index}', isolation='read_committed', lock_ms=LOCK_MS,
                             delivery_limit=DELIVERY_LIMIT)

    def start_consumer(self, mode):
        release, name = self.lab.release(NEWEST), f'share-{next(self.consumer_numbers)}'
        program = release.java('ShareWorker', classes=release.compile(pathlib.Path(__file__).with_name('programs')))
        return self.lab.talker(name, [*program, name, self.cluster.bootstrap(), self.lab.folder, WORKERS, OUTPUT, mode])

    def wait(self, what, condition):
        def holds():
            self.cluster.serving()
            self.replace_ended_workers()
            for consumer in self.consumers:
                if consumer.process.poll() is not None:
                    raise RuntimeError(f'a share consumer has failed; see {self.lab.folder / consumer.name}.log')
            return condition()
        until(what, holds, RECOVERY_S)

    def confirmations(self):
        """Their number so far, by partition."""
        for consumer in self.consumers:
            while consumer.has_more() and (partition := consumer.next_line(0)):
                self.confirmed[partition] += 1
        return self.confirmed

    def flow(self, count=CALM_ACKNOWLEDGEMENTS):
        wanted = self.confirmations() + collections.Counter({f'{OUTPUT}-{index}': count for index in PARTITIONS})
        self.wait('acknowledgements in each partition', lambda: equal(wanted - self.confirmations(), {}))

    def kill_broker(self, node):
        """Its roles move to the others, and back."""
        since_us = clients.now_us()
        node.kill()
        self.cluster.await_fenced(node)
        self.flow(2)
        node.start()
        self.cluster.await_in_sync()
        self.cluster.elect_preferred()
        self.flow(2)
        self.history.add('share_unlock', since_us=since_us)

    def kill_clients(self):
        since_us, index = clients.now_us(), self.random.randrange(len(MODES))
        self.consumers[index].kill()
        self.history.add('share_unlock', since_us=since_us, holder=self.consumers[index].name)
        self.consumers[index] = self.start_consumer(MODES[index])
        self.workers[clients.GROUP].kill()

    def finish(self):
        super().finish()
        self.workers.clear()
        with Session(self.cluster) as session:
            def lags():
                return [one['lag'] for one in session.at_coordinator(WORKERS, GROUP, lambda client: offsets(client, WORKERS))]
            self.wait('an empty queue', lambda: equal(lags(), [0] * len(PARTITIONS)))
        for consumer in self.consumers:
            consumer.kill()


@pytest.mark.check('share consumers under kills')
def test_nothing_is_lost_and_no_accept_is_undone(lab):
    cluster = lab.cluster(*REPLICATED, *SETTINGS, 'broker.session.timeout.ms=18000', 'replica.lag.time.max.ms=30000')
    a, b, c = cluster.start(*(cluster.broker(number) for number in (1, 2, 3)))
    create_internal_topics(cluster)
    with a.connect() as client:
        configure(client, WORKERS, 'share.auto.offset.reset=earliest', 'share.isolation.level=read_committed', f'share.delivery.count.limit={DELIVERY_LIMIT}',
                  f'errors.deadletterqueue.topic.name={LETTERS}', 'errors.deadletterqueue.copy.record.enable=true')
    for topic in (INPUT, OUTPUT):
        cluster.create(topic, [[a, b, c], [b, c, a]])
    cluster.create(LETTERS, [[c, a, b]], TAKES_LETTERS)
    run = ShareRun(lab, cluster)
    run.flow(1)
    deadline = time.monotonic() + (KILLS_S if lab.seconds is None else lab.seconds)
    for kills, node in enumerate(itertools.cycle(cluster.brokers), 1):
        run.kill_broker(node)
        run.kill_clients()
        run.flow()
        if time.monotonic() >= deadline:
            lab.note(f'{kills} kills each of a broker, a consumer and the producer')
            break
    run.finish()

    verdict = judge(lab, *lab.folder.glob('*.jsonl'))
    assert verdict.returncode == 0, verdict.stdout
    with Session(cluster) as session:
        committed = [value for index in PARTITIONS for value in session.read(OUTPUT, index)]
        letters = session.read(LETTERS)
    assert set(letters) == {value for value in committed if value.endswith(b'0')}
    cluster.compare()
    lab.note(f'{verdict.stdout.strip()}; {len(committed):,} records, {len(letters):,} dead letters')

    # The same history must fail if its first deliveries come again in the end.
    entries = run.entries()
    assert any(entry['op'] == 'end' and entry['outcome'] == 'failed' for entry in entries), 'no transaction was aborted'
    now_us = clients.now_us()
    again = [entry | {'at_us': now_us, 'asked_us': now_us} for entry in entries if entry['op'] == 'share_acquired'][:CALM_ACKNOWLEDGEMENTS]
    forged = lab.folder / 'forged.txt'
    forged.write_text(''.join(json.dumps(entry) + '\n' for entry in entries + again))
    assert judge(lab, forged).returncode == 1
