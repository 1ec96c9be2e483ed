"""Copies the topic `words` to `shouts` in upper case, exactly once. Usage: shout.py [BROKERS INSTANCE]"""
import os
import signal
import sys
import threading
import time
from collections.abc import Callable

from confluent_kafka import Consumer, KafkaException, Message, Producer, TopicPartition

BATCH_MAX = 500
POLL_S = 0.1
CALL_S = 30
PAUSE_S = 0.5
# With the defaults, a client can wait a minute for a broker whose machine has fallen silent.
TIMEOUTS = {'socket.timeout.ms': 3_000, 'socket.connection.setup.timeout.ms': 1_000, 'topic.metadata.refresh.interval.ms': 1_000}


def transform(value: bytes | None) -> bytes | None:
    return value and value.decode(errors='replace').upper().encode()


def main(brokers: str, instance: str) -> None:
    stopping = threading.Event()
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: stopping.set())

    producer = Producer({
        'bootstrap.servers': brokers,
        'transactional.id': f'shout-{instance}',
        # After a broker's restart, librdkafka can wait for the group's coordinator until some connection closes.
        'connections.max.idle.ms': 5_000,
        # That does not help with a single broker, which librdkafka must therefore not forget while it is down.
        'metadata.recovery.strategy': 'rebootstrap' if ',' in brokers else 'none',
        **TIMEOUTS,
    })
    # Fences an earlier process with this name, and ends its transaction.
    retry(lambda: producer.init_transactions(CALL_S))
    consumer = Consumer({
        'bootstrap.servers': brokers,
        'group.id': 'shout',
        'isolation.level': 'read_committed',
        'enable.auto.commit': False,
        'auto.offset.reset': 'earliest',
        'session.timeout.ms': 10_000,
        **TIMEOUTS,
    })
    batch: list[Message] = []
    # Whoever gets the partitions next starts at the committed offsets, and so reads these messages again.
    consumer.subscribe(['words'], on_revoke=lambda *_: batch.clear())
    try:
        while not stopping.is_set():
            fill(batch, consumer)
            if batch:
                process(batch, consumer, producer)
            batch.clear()
    finally:
        consumer.close()


def fill(batch: list[Message], consumer: Consumer) -> None:
    """Waits for one message, and adds those that have arrived with it."""
    while len(batch) < BATCH_MAX and (message := consumer.poll(0 if batch else POLL_S)) is not None:
        error = message.error()
        if error is None:
            batch.append(message)
        elif error.fatal():
            raise KafkaException(error)
        else:
            print(error, file=sys.stderr)


def process(batch: list[Message], consumer: Consumer, producer: Producer) -> None:
    """Runs one transaction. An exception that leaves this function is fatal."""
    producer.begin_transaction()
    try:
        for message in batch:
            producer.produce('shouts', transform(message.value()), message.key())
        # The group's metadata lets the broker refuse offsets of partitions that this consumer has lost.
        retry(lambda: producer.send_offsets_to_transaction(next_offsets(batch), consumer.consumer_group_metadata(), CALL_S))
        retry(lambda: producer.commit_transaction(CALL_S))
    except KafkaException as failure:
        if failure.args[0].fatal():
            raise
        print(f'aborting: {failure}', file=sys.stderr)
        retry(lambda: producer.abort_transaction(CALL_S))
        # An abort does not move the consumer back.
        for first in {message.partition(): message for message in reversed(batch)}.values():
            consumer.seek(position(first, 0))
        time.sleep(PAUSE_S)


def next_offsets(batch: list[Message]) -> list[TopicPartition]:
    return [position(last, 1) for last in {message.partition(): message for message in batch}.values()]


def position(message: Message, distance: int) -> TopicPartition:
    topic = message.topic()
    partition = message.partition()
    offset = message.offset()
    assert topic is not None and partition is not None and offset is not None, 'only errors lack these'
    return TopicPartition(topic, partition, offset + distance)


def retry(call: Callable[[], object]) -> None:
    """After a retriable error the outcome is unknown, and only the same call may follow."""
    while True:
        try:
            call()
            return
        except KafkaException as failure:
            if not failure.args[0].retriable():
                raise
            print(f'retrying: {failure}', file=sys.stderr)


if __name__ == '__main__':
    arguments = sys.argv[1:] or [os.getenv('FENCEPOST_BROKERS', ''), os.getenv('FENCEPOST_INSTANCE', '')]
    if len(arguments) != 2 or not all(arguments):
        sys.exit(__doc__)
    main(*arguments)
