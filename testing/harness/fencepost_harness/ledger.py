"""A transactional client that runs through a test's faults, and then checks that no commit was lost, torn or repeated."""
import collections
import itertools
import pathlib
import time
import uuid
from collections.abc import Callable, Mapping
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

from .waiting import background, within

# The manual recommends these for clusters and for upgrades.
TIMEOUTS = {'socket.timeout.ms': 3000, 'socket.connection.setup.timeout.ms': 1000, 'topic.metadata.refresh.interval.ms': 1000,
            'connections.max.idle.ms': 5000, 'reconnect.backoff.max.ms': 1000}
PARTITIONS = 3
TRANSACTIONS_MAX = 50_000
CALL_S = 10
READ_S = 120
RESUME_S = 300


def secured(ca: pathlib.Path | None = None, user: str = '', password: str = '', mechanism: str = 'SCRAM-SHA-512') -> dict[str, str]:
    """The settings of librdkafka for TLS, for a login, or for both."""
    settings = {'security.protocol': ('SASL_' if user else '') + ('SSL' if ca else 'PLAINTEXT')}
    if ca:
        settings['ssl.ca.location'] = str(ca)
    if user:
        settings |= {'sasl.mechanism': mechanism, 'sasl.username': user, 'sasl.password': password}
    return settings


class Ledger:
    """Inside `with`, it writes each number to three partitions in one transaction, and aborts every fifth. At the end it must commit again."""

    def __init__(self, brokers: str, settings: Mapping[str, object] | None = None, interval_s: float = 0.2) -> None:
        self.settings: dict[str, Any] = {'bootstrap.servers': brokers, 'log_level': 0, **TIMEOUTS, **(settings or {})}
        self.topic = f'ledger-{uuid.uuid4().hex[:6]}'
        self.outcomes: dict[int, str] = {}
        self.commits: list[float] = []
        self.errors: collections.Counter[str] = collections.Counter()
        self._interval_s = interval_s
        self._is_running = True

    def __enter__(self) -> 'Ledger':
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
        """Compares what a reader sees with the outcomes. It may be called again, such as after a restore."""
        committed = {number for number, outcome in self.outcomes.items() if outcome == 'committed'}
        within(30, lambda: all(committed <= set(numbers) for numbers in self.read()))
        first, *others = self.read()
        assert committed <= set(first), f'{len(committed - set(first))} of {len(committed)} commits are lost'
        assert others == [first, first], 'a commit is torn: the partitions differ'
        assert first == sorted(set(first)), 'a commit is repeated or out of order'
        assert all(self.outcomes[number] != 'aborted' for number in first), 'an aborted record is visible'

    def read(self) -> list[list[int]]:
        """The committed numbers of each partition."""
        consumer = Consumer(self.settings | {'group.id': self.topic, 'enable.partition.eof': True, 'enable.auto.commit': False})
        consumer.assign([TopicPartition(self.topic, partition, OFFSET_BEGINNING) for partition in range(PARTITIONS)])
        seen: list[list[int]] = [[] for _ in range(PARTITIONS)]
        ended: set[int | None] = set()
        deadline = time.monotonic() + READ_S
        while len(ended) < PARTITIONS and time.monotonic() < deadline:
            for message in consumer.consume(500, 0.5):
                error = message.error()
                if not error:
                    seen[message.partition() or 0].append(int(message.value() or b''))
                elif error.code() == KafkaError._PARTITION_EOF:
                    ended.add(message.partition())
        consumer.close()
        return seen

    def _write(self) -> None:
        producer = None
        for number in range(TRANSACTIONS_MAX):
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
        producer.begin_transaction()
        self.outcomes[number] = 'aborted' if is_aborted else 'unknown'
        for partition in range(PARTITIONS):
            producer.produce(self.topic, str(number).encode(), partition=partition)
        if is_aborted:
            producer.flush(CALL_S)
            self._retry(producer.abort_transaction)
        else:
            self._retry(producer.commit_transaction)
            self.outcomes[number] = 'committed'
            self.commits.append(time.monotonic())

    def _retry(self, call: Callable[[float], None]) -> None:
        while True:
            try:
                return call(CALL_S)
            except KafkaException as error:
                if not (error.args[0].retriable() and self._is_running):
                    raise
