"""Copies `words` to `shouts`. It is exactly-once, unless one of the traits in its arguments is a mistake."""
import collections
import json
import os
import socket
import sys
import time
import uuid
from collections.abc import Iterator

from confluent_kafka import Consumer, KafkaException, Message, Producer, TopicPartition

TRAITS = set(sys.argv[1:])
PARTITIONS = range(1 if 'one-partition' in TRAITS else 3)
TOPICS = ['words', 'names'] if 'join' in TRAITS else ['words']
SCHEMA_ID = b'\0\0\0\0\6' if 'framed' in TRAITS else b''


class Application:
    def __init__(self) -> None:
        brokers = os.environ['FENCEPOST_BROKERS']
        self.web = socket.create_server(('127.0.0.1', int(os.environ['FENCEPOST_PORT']))) if 'web' in TRAITS else None
        self.producer = Producer({
            'bootstrap.servers': brokers,
            'transactional.id': str(uuid.uuid4()) if 'random-id' in TRAITS else os.environ['FENCEPOST_INSTANCE'],
            'connections.max.idle.ms': 0 if 'no-idle-limit' in TRAITS else 5_000,
            'metadata.recovery.strategy': 'rebootstrap' if 'no-idle-limit' in TRAITS else 'none',
        })
        self.producer.init_transactions()
        if TRAITS & {'greets', 'audit'}:
            plain = Producer({'bootstrap.servers': brokers})
            plain.produce('words' if 'greets' in TRAITS else 'audit', '"hello"', partition=0)
            plain.flush()
        self.consumer = Consumer({
            'bootstrap.servers': brokers,
            'group.id': str(uuid.uuid4()) if 'random-group' in TRAITS else 'application',
            'group.protocol': 'consumer' if 'new-protocol' in TRAITS else 'classic',
            'isolation.level': 'read_uncommitted' if 'read-uncommitted' in TRAITS else 'read_committed',
            'enable.auto.commit': bool(TRAITS & {'auto-commit', 'auto-commit-too'}),
            'auto.offset.reset': 'latest' if 'latest' in TRAITS else 'earliest',
            **({'session.timeout.ms': 300_000} if 'long-session' in TRAITS else {}),
        })
        self.batch: list[Message] = []
        self.counts: collections.Counter[object] = collections.Counter()

    def run(self) -> None:
        if 'assign' in TRAITS:
            self.consumer.assign([TopicPartition('words', index) for index in PARTITIONS])
        else:
            self.consumer.subscribe(TOPICS, on_revoke=lambda *_: None if 'keeps-revoked' in TRAITS else self.batch.clear())
        while True:
            deadline = time.monotonic() + (1.5 if 'batching' in TRAITS else 0.05)
            while time.monotonic() < deadline:
                message = self.consumer.poll(0.05)
                if message is not None and not message.error():
                    self.batch.append(message)
            if self.batch:
                self.transact()
                if 'batch-job' in TRAITS:
                    return
            self.batch.clear()

    def transact(self) -> None:
        offsets = positions(self.batch, 0 if 'off-by-one' in TRAITS else 1)
        if 'commit-before' in TRAITS:
            self.consumer.commit(offsets=offsets, asynchronous=False)
        self.producer.begin_transaction()
        try:
            for message in self.batch:
                for result in self.results(message):
                    self.producer.produce('shouts', SCHEMA_ID + json.dumps(result).encode(), message.key())
            if not TRAITS & {'commit-before', 'commit-after', 'auto-commit'}:
                self.producer.send_offsets_to_transaction(offsets, self.consumer.consumer_group_metadata())
            self.producer.commit_transaction()
        except KafkaException as failure:
            if failure.args[0].fatal():
                raise
            self.producer.abort_transaction()
            if 'no-rewind' not in TRAITS:
                for first in positions(self.batch[::-1], 0):
                    self.consumer.seek(first)
            return
        if 'commit-after' in TRAITS:
            self.consumer.commit(offsets=offsets, asynchronous=False)

    def results(self, message: Message) -> Iterator[object]:
        record = json.loads(message.value() or b'')
        assert 'join' not in TRAITS or record == message.topic()
        if 'memory' in TRAITS:
            self.counts[message.key()] += 1
            yield self.counts[message.key()]
        elif 'fan-out' in TRAITS:
            yield from [message.offset()] * (record['amount'] % 3)
        elif 'clock' in TRAITS:
            yield {'id': record['id'], 'at': time.time()}
        elif 'silent' not in TRAITS:
            yield record


def positions(messages: list[Message], distance: int) -> list[TopicPartition]:
    """The offset at this distance from each partition's last message."""
    last = {(message.topic() or '', message.partition() or 0): message.offset() or 0 for message in messages}
    return [TopicPartition(topic, index, offset + distance) for (topic, index), offset in last.items()]


if __name__ == '__main__':
    Application().run()
