"""Reads whole topics with librdkafka."""
import contextlib
import time
from collections.abc import Iterable
from typing import Any, NamedTuple

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, TopicPartition
from fencepost_harness.waiting import POLL_S, WAIT_S

PARTITIONS = 3


class Record(NamedTuple):
    partition: int
    offset: int
    timestamp_ms: int
    key: bytes
    value: bytes


def client_settings(bootstrap: str) -> dict[str, Any]:
    return {'bootstrap.servers': bootstrap, 'log_level': 0, 'reconnect.backoff.max.ms': 500}


def read(bootstrap: str, topics: Iterable[str], isolation: str = 'read_committed') -> dict[str, list[Record]]:
    """The records of each topic, by partition and offset."""
    found: dict[str, list[Record]] = {topic: [] for topic in topics}
    left = {(topic, index) for topic in found for index in range(PARTITIONS)}
    settings = {'group.id': 'judge', 'enable.auto.commit': False, 'enable.partition.eof': True, 'isolation.level': isolation, 'check.crcs': True,
                'auto.offset.reset': 'earliest', 'fetch.wait.max.ms': 20}
    deadline = time.monotonic() + WAIT_S
    message: Any
    with contextlib.closing(Consumer(client_settings(bootstrap) | settings)) as consumer:
        consumer.assign([TopicPartition(*one, OFFSET_BEGINNING) for one in left])
        while left:
            assert time.monotonic() < deadline, f'no end of {left}'
            for message in consumer.consume(10_000, POLL_S):
                if error := message.error():
                    assert error.code() == KafkaError._PARTITION_EOF, error
                    left.discard((message.topic(), message.partition()))
                else:
                    found[message.topic()].append(Record(message.partition(), message.offset(), message.timestamp()[1], message.key(), message.value()))
    return {topic: sorted(records) for topic, records in found.items()}
