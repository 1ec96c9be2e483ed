"""Restarts a broker repeatedly under load and checks that every acknowledged commit survives.

In each round, several producers commit multi-partition transactions to a new topic. Right after
one commit is acknowledged, when its markers may still be unwritten, the broker is alternately killed or shut down, and restarted.
Every committed record must then be visible once, and no transaction may stay open.

Source: coordinator trap 35.
"""
import json
import random
import signal
import threading
import time

import kprobe as k
import pytest
from fencepost_harness.process import START_S

PARTITIONS, WRITERS, PARTITIONS_OF_ONE = 8, 8, 3
LOADING = 'NOT_COORDINATOR', 'COORDINATOR_LOAD_IN_PROGRESS', 'COORDINATOR_NOT_AVAILABLE', 'CONCURRENT_TRANSACTIONS'
DECIDED_S, STOPPED_S = 10, 20


class Stop:
    """Stops the broker at the first commit acknowledged after the given time."""

    def __init__(self, process, how, after_s):
        self.process, self.how, self.when = process, how, time.monotonic() + after_s
        self.lock, self.done = threading.Lock(), threading.Event()

    def on_commit(self):
        if time.monotonic() >= self.when:
            self.now()

    def now(self):
        with self.lock:
            if not self.done.is_set():
                self.done.set()
                self.process.send_signal(self.how)


class Writer(threading.Thread):
    """Commits one transaction after the other until the broker is gone."""

    def __init__(self, port, number, topic, seed, on_commit):
        super().__init__(daemon=True)
        self.port, self.name_of_id, self.topic, self.random = port, f'restarts-{number}', topic, random.Random(seed)
        self.on_commit = on_commit
        self.confirmed, self.trouble = {}, None

    def run(self):
        try:
            self.write(k.Probe('127.0.0.1', self.port))
        except OSError:
            pass  # The broker has stopped. An unacknowledged commit may or may not survive.

    def write(self, probe):
        error, pid, epoch = probe.init_pid(self.name_of_id)
        count = 0
        while error == 'NONE':
            value = b'%s-%s-%d' % (self.topic.encode(), self.name_of_id.encode(), count)
            partitions = self.random.sample(range(PARTITIONS), PARTITIONS_OF_ONE)
            for partition in partitions:
                records = k.batch([value], pid, epoch, 0, transactional=True)
                error = probe.produce(self.topic, records, partition, txn_id=self.name_of_id, version=12)[0]
                while error in ('CONCURRENT_TRANSACTIONS', 'NOT_LEADER_OR_FOLLOWER', 'NOT_ENOUGH_REPLICAS'):
                    time.sleep(0.02)
                    error = probe.produce(self.topic, records, partition, txn_id=self.name_of_id, version=12)[0]
                if error != 'NONE':
                    self.trouble = error
                    return
            error, pid, epoch = probe.end_txn(self.name_of_id, pid, epoch, True, version=5)
            if error == 'NONE':
                self.on_commit()
                self.confirmed[value] = set(partitions)
                count += 1
        self.trouble = error


def visible(probe, topic, partition):
    """The values that a read_committed reader gets, in their order."""
    at, values = 0, []
    while True:
        got = probe.fetch(topic, at, partition, isolation=k.READ_COMMITTED, max_wait_ms=0)
        aborted = {pid: first for pid, first in got['aborted']}
        for batch in got['batches']:
            at = batch['last'] + 1
            if not batch['control'] and batch['base'] < aborted.get(batch['pid'], 1 << 62):
                values += [value for _, value in batch['records']]
        if not got['batches']:
            return values


def check(probe, topic, confirmed):
    """Returns (partitions with an open transaction, committed records not visible, duplicated records)."""
    undecided, missing, twice = 0, 0, 0
    deadline = time.monotonic() + DECIDED_S
    for partition in range(PARTITIONS):
        while (lso := probe.lso(topic, partition)) < probe.hw(topic, partition) and time.monotonic() < deadline:
            time.sleep(0.02)
        undecided += lso < probe.hw(topic, partition)
        values = visible(probe, topic, partition)
        twice += len(values) - len(set(values))
        missing += len({value for value, partitions in confirmed.items() if partition in partitions} - set(values))
    return undecided, missing, twice


@pytest.mark.check('restarts')
def test_every_acknowledged_commit_survives(lab):
    numbers = random.Random(lab.seed)
    sums = dict(rounds=lab.rounds(10), seed=lab.seed, confirmed=0, failed_rounds=0, undecided_partitions=0, missing=0, twice=0)
    node = lab.broker()
    probe = node.probe()
    for number in range(sums['rounds']):
        topic = f'restarts-{number}'
        assert probe.create_topic(topic, PARTITIONS) == 'NONE' and probe.wait_topic(topic, PARTITIONS)
        how = signal.SIGKILL if number % 2 else signal.SIGTERM
        stop = Stop(node.process, how, numbers.uniform(0.3, 1.5))
        writers = [Writer(node.port, writer, topic, numbers.random(), stop.on_commit) for writer in range(WRITERS)]
        for writer in writers:
            probe.find_coordinator(writer.name_of_id)
            writer.start()
        stop.done.wait(STOPPED_S)
        stop.now()  # Stop the broker if no commit has triggered that yet.
        node.process.wait(START_S)
        for writer in writers:
            writer.join(START_S)
        confirmed = {value: parts for writer in writers for value, parts in writer.confirmed.items()}
        node.start()
        probe = node.probe()
        probe.wait_topic(topic, PARTITIONS)
        for writer in writers:
            # Open transactions are aborted. Decided ones complete first.
            deadline = time.monotonic() + DECIDED_S
            probe.find_coordinator(writer.name_of_id)
            while (error := probe.init_pid(writer.name_of_id)[0]) in LOADING and time.monotonic() < deadline:
                time.sleep(0.05)
            if error != 'NONE':
                print(f'round {number}: {writer.name_of_id} is refused with {error}', flush=True)
        undecided, missing, twice = check(probe, topic, confirmed)
        sums['confirmed'] += len(confirmed)
        if undecided or missing or twice or not confirmed:
            sums['failed_rounds'] += 1
            print(f'round {number}, {how.name}: {undecided} partitions with an open transaction, {missing} records of '
                  f'{len(confirmed)} confirmed transactions invisible, {twice} twice', flush=True)
        sums['undecided_partitions'] += undecided
        sums['missing'] += missing
        sums['twice'] += twice
    lab.note(json.dumps(sums))
    assert not sums['failed_rounds']
