"""librdkafka clients that write what they see as a history. Each runs until it is killed: `clients.py ROLE NAME BOOTSTRAP FOLDER [ARGUMENT]`.

The format is that of testing/history. If the folder has a file librdkafka.json, its settings apply to every client.
"""
import faulthandler
import functools
import itertools
import json
import pathlib
import random
import sys
import time
from collections.abc import Callable, Iterable
from typing import Any

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition

INPUT, OUTPUT = 'input', 'output'
PARTITIONS = (0, 1)
# A copier's group is also its transactional id.
GROUP = 'copiers'
TIMEOUT_MS = 60_000
CALL_S = 10
# Without the first, librdkafka may wait forever after its only broker was down.
SETTINGS = {'metadata.recovery.strategy': 'none', 'reconnect.backoff.ms': 20, 'reconnect.backoff.max.ms': 100, 'log_level': 0}


def now_us() -> int:
    """All processes of a machine share this clock."""
    return time.monotonic_ns() // 1000


class History:
    """One client's file. Each line is one write, so a kill leaves whole lines."""

    def __init__(self, folder: pathlib.Path, client: str) -> None:
        self.client = client
        self.folder = folder
        self.file = (folder / f'{client}.jsonl').open('ab', buffering=0)

    def add(self, op: str, **fields: object) -> None:
        self.file.write(json.dumps({'at_us': now_us(), 'client': self.client, 'op': op, **fields}).encode() + b'\n')

    def send(self, producer: Producer, topic: str, index: int, value: str, key: str | None = None, **fields: object) -> None:
        partition = f'{topic}-{index}'
        self.add('send', partition=partition, value=value, key=key, **fields)
        producer.produce(topic, value, key, partition=index, on_delivery=functools.partial(self._sent, partition, value))

    def _sent(self, partition: str, value: str, error: KafkaError | None, message: Any) -> None:
        # An earlier attempt may have been written, whatever the last error says. A duplicate may be acknowledged without its offset.
        offset = None if error or (message.offset() or 0) < 0 else message.offset()
        self.add('sent', partition=partition, value=value, outcome='unknown' if error else 'confirmed', offset=offset)


def settings(history: History) -> dict[str, Any]:
    file = history.folder / 'librdkafka.json'
    return {**SETTINGS, **(json.loads(file.read_text()) if file.exists() else {})}


class Reader:
    """A read_committed consumer of chosen partitions."""

    def __init__(self, history: History, bootstrap: str, group: str = GROUP) -> None:
        self.history = history
        self.group = group
        self.positions: dict[tuple[str, int], int] = {}
        self.asked_us = 0
        self.consumer = Consumer(settings(history) | {
            'bootstrap.servers': bootstrap, 'group.id': group, 'enable.auto.commit': False, 'isolation.level': 'read_committed',
            'enable.partition.eof': True, 'auto.offset.reset': 'error', 'fetch.wait.max.ms': 50, 'fetch.error.backoff.ms': 50})

    def start_at(self, positions: dict[tuple[str, int], int]) -> None:
        # The client fetches ahead, so any later record may have been asked for now.
        self.positions, self.asked_us = positions, now_us()
        self.consumer.assign([TopicPartition(topic, index, offset) for (topic, index), offset in positions.items()])

    def committed(self) -> dict[tuple[str, int], int]:
        """The group's stable offsets, or 0."""
        asked_us, offsets = now_us(), {}
        for found in self.consumer.committed([TopicPartition(INPUT, index) for index in PARTITIONS], CALL_S):
            if found.error:
                raise KafkaException(found.error)
            offset = found.offset if found.offset >= 0 else None
            self.history.add('position', group=self.group, partition=f'{INPUT}-{found.partition}', asked_us=asked_us, offset=offset)
            offsets[INPUT, found.partition] = offset or 0
        return offsets

    def poll(self) -> list[Any]:
        """The next records."""
        messages: list[Any] = self.consumer.consume(500, 0.02)
        for message in messages:
            error, place = message.error(), (message.topic(), message.partition())
            if error and error.code() != KafkaError._PARTITION_EOF:
                raise KafkaException(error)
            records = [] if error else [(message.offset(), message.value().decode())]
            span = {'from': self.positions[place], 'next': message.offset() + len(records)}
            self.history.add('read', partition='{}-{}'.format(*place), isolation='read_committed', asked_us=self.asked_us, records=records, **span)
            self.positions[place] = span['next']
        return [message for message in messages if not message.error()]


def starts(topics: Iterable[str]) -> dict[tuple[str, int], int]:
    return dict.fromkeys(itertools.product(topics, PARTITIONS), 0)


def feed(history: History, bootstrap: str, pause_s: str) -> None:
    config = settings(history) | {'bootstrap.servers': bootstrap, 'enable.idempotence': True, 'linger.ms': 0}
    # Otherwise librdkafka itself can repeat a record when a leader refuses some of its requests (cluster/test_epoch_bump.py).
    is_cluster = ',' in bootstrap
    producers = [Producer(config | {'max.in.flight': 1}) for _ in PARTITIONS] if is_cluster else [Producer(config)]
    for number in itertools.count():
        index = random.choice(PARTITIONS)
        history.send(producers[index % len(producers)], INPUT, index, f'{history.client}:{number}')
        for producer in producers:
            producer.poll(0)
        time.sleep(float(pause_s))


def follow(history: History, bootstrap: str) -> None:
    reader = Reader(history, bootstrap)
    reader.start_at(starts([OUTPUT]))
    for index in PARTITIONS:
        history.add('follow', partition=f'{OUTPUT}-{index}')
    while True:
        reader.poll()


def copy(history: History, bootstrap: str, group: str, also: Callable[[History, Producer, str], None] = lambda *_: None) -> None:
    """Copies the input in transactions, of which it aborts some. `also` adds to each. It prints each commit, and ends at its first error."""
    producer = Producer(settings(history) | {
        'bootstrap.servers': bootstrap, 'transactional.id': group, 'transaction.timeout.ms': TIMEOUT_MS, 'linger.ms': 0})
    reader = Reader(history, bootstrap, group)
    history.add('init', transactional_id=group, timeout_ms=TIMEOUT_MS)
    producer.init_transactions(CALL_S)
    history.add('initialized')
    reader.start_at(reader.committed())
    for number in itertools.count():
        while not (messages := reader.poll()):
            pass
        txn = f'{history.client}/{number}'
        history.add('begin', txn=txn)
        producer.begin_transaction()
        for message in messages:
            source = {'group': group, 'partition': f'{INPUT}-{message.partition()}', 'offset': message.offset()}
            history.send(producer, OUTPUT, message.partition(), f'{txn}:{message.offset()}', txn=txn, source=source)
        also(history, producer, txn)
        producer.flush(CALL_S)
        offsets = [TopicPartition(topic, index, offset) for (topic, index), offset in reader.positions.items()]
        for one in offsets:
            history.add('offsets', txn=txn, group=group, partition=f'{INPUT}-{one.partition}', offset=one.offset)
        # librdkafka can stall in this call and ignore the timeout, on Java brokers too.
        faulthandler.dump_traceback_later(2 * CALL_S, exit=True)
        producer.send_offsets_to_transaction(offsets, reader.consumer.consumer_group_metadata(), CALL_S)
        faulthandler.cancel_dump_traceback_later()
        # Most kills then come during a transaction.
        time.sleep(0.02)
        if number % 4 == 1:
            producer.abort_transaction(CALL_S)
            history.add('end', txn=txn, outcome='failed')
            reader.consumer.unassign()
            reader.start_at(reader.committed())
        else:
            history.add('commit', txn=txn)
            producer.commit_transaction(CALL_S)
            history.add('end', txn=txn, outcome='confirmed')
            print('committed', flush=True)


ROLES: dict[str, Callable[..., None]] = {'feed': feed, 'follow': follow, 'copy': copy}


def main(role: str, name: str, bootstrap: str, folder: str, *arguments: str) -> None:
    history = History(pathlib.Path(folder), name)
    try:
        ROLES[role](history, bootstrap, *arguments)
    except (KafkaException, SystemError) as exception:
        # A fatal error that is raised just before a delivery callback arrives as the cause of a SystemError.
        error = (exception.__cause__ or exception).args[0]
        # `_FATAL` only says that some earlier error was.
        if error.fatal() and error.code() != KafkaError._FATAL:
            history.add('fatal', request=role, code='PRODUCER_FENCED' if error.code() == KafkaError._FENCED else error.name())
        raise


if __name__ == '__main__':
    main(*sys.argv[1:])
