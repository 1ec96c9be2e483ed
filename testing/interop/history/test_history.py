"""Real clients write down what they see while they and the brokers are killed, and the simulator's checker judges it."""
import collections
import itertools
import json
import os
import pathlib
import random
import signal
import subprocess
import sys
import time

import pytest
from fencepost_harness.cluster import REPLICATED
from fencepost_harness.session import create_internal_topics
from fencepost_harness.waiting import until

from . import clients
from .clients import GROUP, INPUT, OUTPUT, PARTITIONS

# The time for a commit after a fault, and for everything to end after the last one.
RECOVERY_S = 120


class Run:
    topics = (INPUT, OUTPUT)
    # Each has a worker that copies the whole input.
    groups = (GROUP,)
    feeding_pause_s = 0.03

    def __init__(self, lab, nodes, leader):
        """`leader` finds the node that leads a topic's partition."""
        self.lab, self.nodes, self.leader = lab, nodes, leader
        self.bootstrap = ','.join(node.bootstrap for node in nodes)
        self.random = random.Random(lab.seed)
        self.numbers = itertools.count()
        self.history = clients.History(lab.folder, 'observer')
        self.feeder, self.follower = self.start('feed', self.feeding_pause_s), self.start('follow')
        self.workers = {group: self.start('copy', group) for group in self.groups}

    def start(self, role, *arguments):
        name = f'{role}-{next(self.numbers)}'
        return self.lab.talker(name, [*self.command(role, *arguments), name, self.bootstrap, self.lab.folder, *arguments])

    def command(self, role, *_):
        return [sys.executable, '-B', clients.__file__, role]

    def await_commits(self):
        """Waits for two commits of each worker and a moment more. Replaces a worker that has given up."""
        for group in self.groups:
            deadline, wanted = time.monotonic() + RECOVERY_S, 2
            while wanted:
                if self.workers[group].next_line(deadline) is None:
                    self.workers[group] = self.start('copy', group)
                else:
                    wanted -= 1
        time.sleep(self.random.uniform(0, 0.08))

    def disturb(self):
        self.await_commits()
        self.random.choice(self.nodes).restart()
        self.await_commits()
        self.workers[GROUP].kill()
        self.workers[GROUP] = self.start('copy', GROUP)
        self.await_commits()
        zombie, self.workers[GROUP] = self.workers[GROUP], self.start('copy', GROUP)
        zombie.process.send_signal(signal.SIGSTOP)
        self.await_commits()
        zombie.process.send_signal(signal.SIGCONT)
        assert zombie.process.wait(RECOVERY_S) != 0

    def finish(self):
        self.feeder.kill()
        self.history.add('peace', within_ms=RECOVERY_S * 1000)
        readers = [self.reader(group) for group in self.groups]
        until('the last output', lambda: all(map(self.is_copied, readers)), RECOVERY_S)
        for worker in self.workers.values():
            worker.kill()
        until('the last marker', self.is_decided, RECOVERY_S)
        ends = self.read_everything(readers[0])
        for reader in readers:
            reader.committed()
        outputs = {(f'{OUTPUT}-{index}', ends[OUTPUT, index]) for index in PARTITIONS}
        until('the follower', lambda: outputs <= {(it['partition'], it.get('next')) for it in self.entries('follow-*')}, RECOVERY_S)
        self.follower.kill()

    def reader(self, group=GROUP):
        reader = clients.Reader(self.history, self.bootstrap, group)
        self.lab.defer(reader.consumer.close)
        return reader

    def starts(self):
        return clients.starts(self.topics)

    def read_everything(self, reader):
        ends = {place: self.end(*place) for place in clients.starts(self.topics)}
        reader.start_at(self.starts())
        deadline = time.monotonic() + RECOVERY_S
        while reader.positions != ends and time.monotonic() < deadline:
            reader.poll()
        return ends

    def replace_ended_workers(self):
        for group, worker in self.workers.items():
            if worker.process.poll() is not None:
                self.workers[group] = self.start('copy', group)

    def is_copied(self, reader):
        self.replace_ended_workers()
        return all(offset == self.end(*place) for place, offset in reader.committed().items())

    def is_decided(self):
        asked_us, states = clients.now_us(), {}
        for node in self.nodes:
            with node.connect() as client:
                states |= client.list_transactions()
        undecided = [name for name, state in states.items() if state not in ('Empty', 'CompleteCommit', 'CompleteAbort')]
        self.history.add('undecided', asked_us=asked_us, transactional_ids=undecided)
        return not undecided

    def end(self, topic, index):
        with self.leader(topic, index).connect() as client:
            asked_us = clients.now_us()
            stable, high = (client.list_offset(topic, index, committed=committed) for committed in (True, False))
        self.history.add('ends', partition=f'{topic}-{index}', asked_us=asked_us, last_stable_offset=stable, high_watermark=high)
        return stable

    def entries(self, clients='*'):
        texts = (path.read_text() for path in self.lab.folder.glob(f'{clients}.jsonl'))
        return [json.loads(line) for text in texts for line in text.split('\n')[:-1]]


def judge(lab, *arguments):
    """`cargo xtask interop` names the checker. Otherwise it is beside the broker."""
    checker = os.environ.get('FENCEPOST_HISTORY') or pathlib.Path(lab.executable).with_name('fencepost-history')
    return subprocess.run([checker, *arguments], stdout=subprocess.PIPE, text=True, check=False)


def play(lab, run, rounds):
    for _ in range(lab.rounds(rounds)):
        run.disturb()
    run.finish()
    verdict = judge(lab, *lab.folder.glob('*.jsonl'))
    assert verdict.returncode == 0, verdict.stdout
    entries = run.entries()
    ends = collections.Counter(entry['outcome'] for entry in entries if entry['op'] == 'end')
    assert ends['confirmed'] and ends['failed']
    lab.note(f'{verdict.stdout.strip()}; {ends["confirmed"]} commits, {ends["failed"]} aborts')

    # The same history must fail without one output in the last read.
    last = next(entry for entry in entries if entry['client'] == 'observer' and entry.get('records') and OUTPUT in entry['partition'])
    lost = last['records'][0]
    for entry in entries:
        if entry.get('records') == [lost]:
            entry['records'] = []
    forged = lab.folder / 'forged.txt'
    forged.write_text(''.join(json.dumps(entry) + '\n' for entry in entries))
    verdict = judge(lab, forged)
    assert verdict.returncode == 1 and f'`{lost[1]}` is missing' in verdict.stdout, verdict.stdout


@pytest.mark.check('history of one broker')
@pytest.mark.quick
def test_one_broker(lab):
    node = lab.broker()
    with node.connect() as client:
        for topic in (INPUT, OUTPUT):
            client.create_topic(topic, [[client.metadata().brokers[0].node_id]] * len(PARTITIONS))
    play(lab, Run(lab, [node], lambda *_: node), 1 if lab.tier == 'quick' else 20)


@pytest.mark.check('history of three brokers')
def test_three_brokers(lab):
    cluster = lab.cluster(*REPLICATED)
    a, b, c = cluster.start(*(cluster.broker(number) for number in (1, 2, 3)))
    create_internal_topics(cluster)
    for topic in (INPUT, OUTPUT):
        cluster.create(topic, [[a, b, c], [b, c, a]])
    play(lab, Run(lab, [a, b, c], lambda topic, index: cluster.node(cluster.entry().partitions(topic)[index].leader)), 10)
