"""Three loops with librdkafka, which run until they are killed. Each is named after its output, as is its group.

`middle` copies `numbers` exactly once. `counted` appends to each record of `middle` the count of its key, keeps those counts in the compacted topic
`counts`, and purges what it has read. `plain` copies `numbers` at least once, without transactions.
"""
import collections
import contextlib
import itertools
import sys
import threading
import time
import traceback
from collections.abc import Callable
from typing import Any

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from fencepost_harness.librdkafka import against_stalls
from fencepost_harness.session import Session

from .logs import PARTITIONS, client_settings, read

ABORT_EVERY = 5
PURGE_EVERY = 7
BATCH_MAX = 500
POLL_S = 0.1
CALL_S = 60


def poll(consumer: Consumer) -> list[Any]:
    while not (batch := [message for message in consumer.consume(BATCH_MAX, POLL_S) if not message.error()]):
        pass
    return batch


def transact(bootstrap: str, name: str, consumer: Consumer) -> None:
    producer = Producer(client_settings(bootstrap) | against_stalls(bootstrap) | {'transactional.id': name})
    producer.init_transactions(CALL_S)
    source = 'middle' if name == 'counted' else 'numbers'
    session = Session(bootstrap)
    counts = collections.Counter({(one.partition, one.key): int.from_bytes(one.value, 'big') for one in read(bootstrap, ['counts'])['counts']})
    consumer.assign([TopicPartition(source, index) for index in range(PARTITIONS)])
    batch: list[Any] = []
    for number in itertools.count(1):
        batch = batch or poll(consumer)
        staged = counts.copy()
        producer.begin_transaction()
        for message in batch:
            partition, key, value = message.partition(), message.key(), message.value()
            if name == 'counted':
                staged[partition, key] += 1
                producer.produce('counts', staged[partition, key].to_bytes(8, 'big'), key, partition)
                value += b' %d' % staged[partition, key]
            producer.produce(name, value, key, partition)
        ends = {message.partition(): message.offset() + 1 for message in batch}
        producer.send_offsets_to_transaction([TopicPartition(source, *end) for end in ends.items()], consumer.consumer_group_metadata(), CALL_S)
        if number % ABORT_EVERY == 0:
            producer.flush(CALL_S)
            producer.abort_transaction(CALL_S)
            continue
        producer.commit_transaction(CALL_S)
        counts, batch = staged, []
        if name == 'counted' and number % PURGE_EVERY == 0:
            for partition, end in ends.items():
                session.at_leader(source, partition, lambda client: client.delete_records(source, partition, end))


def copy_plainly(bootstrap: str, name: str, consumer: Consumer) -> None:
    session = Session(bootstrap)
    consumer.subscribe(['numbers'])
    while True:
        for message in poll(consumer):
            session.at_leader(name, message.partition(), lambda client: client.produce(name, message.partition(), message.value()))
        consumer.commit(asynchronous=False)


def supervise(loop: Callable[[str, str, Consumer], None], bootstrap: str, name: str) -> None:
    settings = {'group.id': name, 'enable.auto.commit': False, 'auto.offset.reset': 'earliest', 'session.timeout.ms': 6000, 'heartbeat.interval.ms': 1000}
    while True:
        with contextlib.closing(Consumer(client_settings(bootstrap) | settings)) as consumer:
            try:
                loop(bootstrap, name, consumer)
            except (KafkaException, AssertionError):
                traceback.print_exc()
                time.sleep(POLL_S)


if __name__ == '__main__':
    for loop, name in ((transact, 'middle'), (transact, 'counted'), (copy_plainly, 'plain')):
        threading.Thread(target=supervise, args=(loop, sys.argv[1], name)).start()
