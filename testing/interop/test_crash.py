"""Kills workers and the broker during transactions, and checks that no record is lost or duplicated.

Each client gets a broker, an input topic and an output topic. A round adds records, starts a worker and kills it after a few commits.
It starts another worker, then kills and restarts the broker after a few more commits. Once a worker reaches the end, the topics are
compared. Every third round kills the worker and the broker together.
"""
import random
import sys
import time

import pytest
from fencepost_harness import programs

import alarms
from python import worker

# 60 transactions of five records.
ROUND_RECORDS = 300
ROUND_S = 120
# How many workers may give up for each one that is killed, before the test assumes that none makes progress.
WORKERS_MAX = 12


class Crash:
    def __init__(self, lab, client):
        self.lab = lab
        self.client = client
        self.node = alarms.broker(lab)
        self.names = {'bootstrap': self.node.bootstrap, 'source': 'crash-in', 'target': 'crash-out', 'group': 'crash-group'}
        self.random = random.Random(lab.seed)
        self.workers_killed = 0
        self.brokers_killed = 0
        self.gave_up = 0

    def round(self, number):
        self.step('fill', first=number * ROUND_RECORDS, count=ROUND_RECORDS)
        self.deadline = time.monotonic() + ROUND_S
        # A static member takes over immediately; a dynamic one waits for the killed member's session to expire.
        self.membership = {'instance': 'crash-instance'} if number % 2 else {}

        self.start_worker()
        self.some_commits()
        if number % 3 == 2:
            self.kill_broker()
        self.worker.kill()
        self.workers_killed += 1
        if not self.node.alive():
            self.node.start()

        self.start_worker()
        self.some_commits()
        self.kill_broker()
        self.node.start()

        while self.next_line() != 'end':
            pass
        self.worker.kill()
        return self.step('verify').strip()

    def kill_broker(self):
        self.node.end()
        self.brokers_killed += 1

    def some_commits(self):
        """Waits for a few commits and a moment more, so that the kill comes anywhere in a transaction."""
        wanted = self.random.randrange(2, 10)
        while wanted:
            line = self.next_line()
            assert line != 'end', 'the worker was done before it could be killed'
            wanted -= line.startswith('committed ')
        time.sleep(self.random.randrange(20) / 1000)

    def next_line(self):
        """Replaces a worker that gives up."""
        while (line := self.worker.next_line(self.deadline)) is None:
            self.gave_up += 1
            assert self.gave_up < WORKERS_MAX * (self.workers_killed + 1), 'workers give up again and again'
            self.start_worker()
        return line

    def start_worker(self):
        settings = {'txn': 'crash-txn', **self.membership}
        if self.client == 'java':
            command = self.java('work', settings)
        else:
            settings |= {'client': self.client, **self.names}
            command = [sys.executable, '-B', '-c', f'from python.worker import run, work; print(run(work, **{settings!r}), flush=True)']
        self.worker = self.lab.talker('worker', command)

    def step(self, name, **settings):
        if self.client == 'java':
            return self.lab.run(self.java(name, settings))
        return worker.run(getattr(worker, name), client=self.client, **self.names, **settings)

    def java(self, step, settings):
        return [*programs.java(), step, *(word for name, value in (self.names | settings).items() for word in (f'--{name}', value))]


@pytest.mark.check('crash {client} (--seed {seed})')
@pytest.mark.parametrize('client', ['confluent', 'aiokafka', 'java'])
def test_every_record_is_copied_once(lab, client):
    crash = Crash(lab, client)
    said = ''
    for number in range(lab.rounds(10)):
        said = crash.round(number)
        print(f'round {number}: {said}')
    lab.note(f'{crash.workers_killed} workers and {crash.brokers_killed} brokers killed, {crash.gave_up} workers gave up, {said}')


test_no_false_alarm = alarms.none_was_raised
