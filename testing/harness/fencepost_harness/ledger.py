"""The ledger of what clients have written, and a transactional client that keeps one through a test's faults."""
import collections
import contextlib
import itertools
import pathlib
import time
import uuid
from collections.abc import Callable, Iterable, Mapping
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

from .waiting import background, until, within

# The manual recommends these for clusters and for upgrades.
TIMEOUTS = {'socket.timeout.ms': 3000, 'socket.connection.setup.timeout.ms': 1000, 'topic.metadata.refresh.interval.ms': 1000,
            'connections.max.idle.ms': 5000, 'reconnect.backoff.max.ms': 1000}
PARTITIONS = 3
TRANSACTIONS_MAX = 50_000
CALL_S = 10
READ_S = 120
RESUME_S = 300

# The partition and value of a record.
Entry = tuple[int, str]


def secured(ca: pathlib.Path | None = None, user: str = '', password: str = '', mechanism: str = 'SCRAM-SHA-512') -> dict[str, str]:
    """The settings of librdkafka for TLS, for a login, or for both."""
    settings = {'security.protocol': ('SASL_' if user else '') + ('SSL' if ca else 'PLAINTEXT')}
    if ca:
        settings['ssl.ca.location'] = str(ca)
    if user:
        settings |= {'sasl.mechanism': mechanism, 'sasl.username': user, 'sasl.password': password}
    return settings


def read_committed(settings: Mapping[str, object], topic: str, partitions: int) -> list[Entry]:
    """All that a read_committed consumer with these settings gets, in each partition's order."""
    consumer = Consumer({**settings, 'group.id': topic, 'isolation.level': 'read_committed', 'enable.partition.eof': True, 'enable.auto.commit': False})
    consumer.assign([TopicPartition(topic, partition, OFFSET_BEGINNING) for partition in range(partitions)])
    seen: list[Entry] = []
    ended: set[int | None] = set()
    deadline = time.monotonic() + READ_S
    while len(ended) < partitions and time.monotonic() < deadline:
        for message in consumer.consume(500, 0.5):
            error = message.error()
            if not error:
                seen.append((message.partition() or 0, (message.value() or b'').decode()))
            elif error.code() == KafkaError._PARTITION_EOF:
                ended.add(message.partition())
    consumer.close()
    assert len(ended) == partitions, f'the reader of {topic} has only reached the end of the partitions {ended}'
    return seen


class Ledger:
    """The records of one topic, by what their writers were told. Writers may be on several threads, and take their values from `numbers`."""

    def __init__(self) -> None:
        self.numbers = itertools.count()
        self.sent: set[Entry] = set()
        # A record of a transaction counts as acknowledged once its commit is.
        self.acknowledged: set[Entry] = set()
        self.aborted: set[Entry] = set()

    def lost(self, seen: Iterable[Entry]) -> set[Entry]:
        return self.acknowledged - set(seen)

    def compare(self, seen: list[Entry]) -> None:
        """Checks that a reader has seen each acknowledged record once, and only records that were sent and not aborted."""
        faults = {'lost': self.lost(seen), 'repeated': {entry for entry, count in collections.Counter(seen).items() if count > 1},
                  'aborted but visible': self.aborted.intersection(seen), 'visible but never sent': set(seen) - self.sent}
        found = [f'{len(entries)} {fault}, such as {sorted(entries)[:10]}' for fault, entries in faults.items() if entries]
        assert not found, f'{len(self.acknowledged)} records were acknowledged; ' + '; '.join(found)


class LedgerWriter:
    """Inside `with`, it writes each number to three partitions in one transaction, and aborts every fifth. At the end it must commit again."""

    def __init__(self, brokers: str, settings: Mapping[str, object] | None = None, interval_s: float = 0.2) -> None:
        self.settings: dict[str, Any] = {'bootstrap.servers': brokers, 'log_level': 0, **TIMEOUTS, **(settings or {})}
        self.topic = f'ledger-{uuid.uuid4().hex[:6]}'
        self.ledger = Ledger()
        self.commits: list[float] = []
        self.errors: collections.Counter[str] = collections.Counter()
        self._interval_s = interval_s
        self._is_running = True

    def __enter__(self) -> 'LedgerWriter':
        admin = AdminClient(self.settings | {'socket.timeout.ms': 60_000, 'connections.max.idle.ms': 0})
        admin.create_topics([NewTopic(self.topic, PARTITIONS)])[self.topic].result()
        self._writer = background(self._write)
        self._is_running = self.commits_within(RESUME_S)
        assert self._is_running, f'no first commits in {RESUME_S} s; {self}'
        return self

    def __exit__(self, failure: object, *_: object) -> None:
        has_resumed = not failure and self.commits_within(RESUME_S)
        self._is_running = False
        if not failure:
            self._writer.result(READ_S)
            assert has_resumed, f'no commit for {RESUME_S} s; {self}'
            self.check()

    def __str__(self) -> str:
        return f'{len(self.commits)} commits, longest pause {self.pause():.1f} s' + (f', errors {dict(self.errors)}' if self.errors else '')

    def pause(self) -> float:
        """The longest time between two commits, in seconds."""
        return max((later - earlier for earlier, later in itertools.pairwise(self.commits)), default=0)

    def commits_within(self, limit_s: float) -> bool:
        before = len(self.commits)
        return within(limit_s, lambda: len(self.commits) > before + 2)

    def check(self) -> None:
        """Compares what a reader sees with the ledger. It may be called again, such as after a restore."""
        # The markers of the last commit may still be on their way.
        with contextlib.suppress(AssertionError):
            until('all commits', lambda: not self.ledger.lost(read_committed(self.settings, self.topic, PARTITIONS)), 30)
        seen = read_committed(self.settings, self.topic, PARTITIONS)
        self.ledger.compare(seen)
        first, *others = ([int(value) for partition, value in seen if partition == index] for index in range(PARTITIONS))
        assert others == [first, first], 'a commit is torn: the partitions differ'
        assert first == sorted(first), 'a commit is out of order'

    def _write(self) -> None:
        producer = None
        for number in itertools.islice(self.ledger.numbers, TRANSACTIONS_MAX):
            if not self._is_running:
                return
            try:
                if producer is None:
                    producer = Producer(self.settings | {'transactional.id': self.topic})
                    self._retry(producer.init_transactions)
                self._transact(producer, number)
            except KafkaException as error:
                self.errors[error.args[0].name()] += 1
                producer = None
            time.sleep(self._interval_s)

    def _transact(self, producer: Producer, number: int) -> None:
        is_aborted = number % 5 == 4
        entries = {(partition, str(number)) for partition in range(PARTITIONS)}
        producer.begin_transaction()
        self.ledger.sent |= entries
        if is_aborted:
            self.ledger.aborted |= entries
        for partition, value in sorted(entries):
            producer.produce(self.topic, value, partition=partition)
        if is_aborted:
            producer.flush(CALL_S)
            self._retry(producer.abort_transaction)
        else:
            self._retry(producer.commit_transaction)
            self.ledger.acknowledged |= entries
            self.commits.append(time.monotonic())

    def _retry(self, call: Callable[[float], None]) -> None:
        while True:
            try:
                return call(CALL_S)
            except KafkaException as error:
                if not (error.args[0].retriable() and self._is_running):
                    raise
