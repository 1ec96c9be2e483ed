"""Different clients that take turns on one transactional id, and write their results into a ledger."""
import random
import subprocess
import time

from fencepost_harness import programs
from fencepost_harness.ledger import read_committed
from fencepost_harness.release import NEWEST

PARTITIONS = 4
PATIENCE_S = 60
TIMEOUT_MS = 60_000


class Trouble(Exception):
    """A client got an unexpected error, or a guarantee was broken."""


class Java:
    """The Java client, as a process that runs one command per input line. Its name is `java` or `old java`."""

    def __init__(self, lab, name, bootstrap, topic, txn):
        self.name = name
        program = programs.java(version=NEWEST if name == 'java' else programs.BEFORE_VERSION_2)
        self.process = lab.spawn([*program, 'turns', '--bootstrap', bootstrap, '--topic', topic, '--txn', txn], stdin=subprocess.PIPE, stdout=subprocess.PIPE)

    def step(self, *words):
        self.process.stdin.write(' '.join(map(str, words)) + '\n')
        self.process.stdin.flush()
        said = self.process.stdout.readline().strip()
        if said.split(' ')[0] != 'ok':
            raise Trouble(f'{self.name}: {words[0]}: {said or "the process is gone"}')
        return said[3:]

    def open(self, timeout_ms=TIMEOUT_MS):
        self.step('open', timeout_ms)

    def begin(self):
        self.step('begin')

    def send(self, partition, value):
        self.step('send', partition, value)

    def commit(self):
        self.step('commit')

    def abort(self):
        self.step('abort')

    def versions(self):
        """Returns the Produce and EndTxn versions used since the last call."""
        return tuple(int(word) for word in self.step('versions').split(' '))

    def close(self):
        self.step('close')

    def end(self):
        self.process.stdin.close()
        self.process.wait(PATIENCE_S)


class Librdkafka:
    """librdkafka, in this process."""

    def __init__(self, name, bootstrap, topic, txn):
        self.name, self.bootstrap, self.topic, self.txn, self.producer = name, bootstrap, topic, txn, None

    def _do(self, what, step, *arguments):
        from confluent_kafka import KafkaException
        deadline = time.monotonic() + PATIENCE_S
        while True:
            try:
                return step(*arguments)
            except KafkaException as e:
                # The client's documentation says to retry these errors.
                if not e.args[0].retriable() or time.monotonic() > deadline:
                    raise Trouble(f'{self.name}: {what}: {e.args[0]}') from e

    def open(self, timeout_ms=TIMEOUT_MS):
        from confluent_kafka import Producer
        self.producer = Producer({'bootstrap.servers': self.bootstrap, 'transactional.id': self.txn, 'linger.ms': 0, 'log_level': 2,
                                  'transaction.timeout.ms': timeout_ms})
        self._do('open', self.producer.init_transactions, PATIENCE_S)

    def begin(self):
        self._do('begin', self.producer.begin_transaction)

    def send(self, partition, value):
        told = []
        self.producer.produce(self.topic, value, partition=partition, on_delivery=lambda error, _: told.append(error))
        self.producer.flush(PATIENCE_S)
        if told != [None]:
            raise Trouble(f'{self.name}: send: {told}')

    def commit(self):
        self._do('commit', self.producer.commit_transaction, PATIENCE_S)

    def abort(self):
        self._do('abort', self.producer.abort_transaction, PATIENCE_S)

    def close(self):
        self.producer = None

    def end(self):
        self.close()


def send(ledger, client, partition):
    """Sends a new value, and returns its entry in the ledger."""
    entry = partition, f'{client.name.replace(" ", "-")}-{next(ledger.numbers)}'
    ledger.sent.add(entry)
    client.send(*entry)
    return entry


def transaction(ledger, client, commit=True, between=lambda: None):
    """Runs one transaction over two partitions, calling `between` in the middle."""
    first, second = random.sample(range(PARTITIONS), 2)
    client.begin()
    entries = [send(ledger, client, first)]
    between()
    entries.append(send(ledger, client, second))
    if commit:
        client.commit()
    else:
        client.abort()
    (ledger.acknowledged if commit else ledger.aborted).update(entries)


def check(ledger, probe, bootstrap, topic):
    """Checks that nothing is open, every committed value appears once, and no aborted one appears."""
    deadline = time.monotonic() + 10
    while open_ones := probe.list_txns(states=['Ongoing', 'PrepareCommit', 'PrepareAbort'])[1]:
        if time.monotonic() > deadline:
            raise Trouble(f'still open: {open_ones}')
        time.sleep(0.05)
    for partition in range(PARTITIONS):
        end = probe.hw(topic, partition)
        if probe.wait_lso(topic, end, partition) < end:
            raise Trouble(f'the last stable offset of partition {partition} is behind')
    ledger.compare(read_committed({'bootstrap.servers': bootstrap, 'log_level': 2}, topic, PARTITIONS))
