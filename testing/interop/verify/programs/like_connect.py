"""A file source with the clients, topics and status records of a Connect worker. It starts far sooner than a real one.

Traits: `at-least-once` uses no transactions, and `broken` has a task that fails at its start.
"""
import json
import os
import pathlib
import sys
import time
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

TRAITS = sys.argv[1:]
LINES = pathlib.Path(os.environ['FENCEPOST_RUN_DIR'], 'lines')


def settings(client_id: str) -> dict[str, Any]:
    return {'bootstrap.servers': os.environ['FENCEPOST_BROKERS'], 'client.id': client_id}


def create_topics() -> None:
    """Fails if `verify` has created one of them, since the first start creates all three."""
    admin = AdminClient(settings('etl--shared-admin'))
    if 'positions' not in admin.list_topics().topics:
        for created in admin.create_topics([NewTopic(name, 1) for name in ['positions', 'states', 'history.files']]).values():
            created.result()


def read(client_id: str, topic: str, isolation: str) -> list[bytes]:
    consumer = Consumer(settings(client_id) | {'group.id': 'etl', 'enable.auto.commit': False, 'enable.partition.eof': True, 'isolation.level': isolation})
    consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
    values = []
    while (record := consumer.poll()) is not None and not record.error():
        values.append(record.value() or b'')
    consumer.close()
    return values


def report(statuses: Producer, state: str, trace: str | None = None) -> None:
    statuses.produce('states', json.dumps({'state': state, 'trace': trace}), 'status-task-files-0')
    statuses.flush()


def run_task(statuses: Producer) -> None:
    if 'broken' in TRAITS:
        raise KafkaException('no such file')
    is_atomic = 'at-least-once' not in TRAITS
    producer = Producer(settings('connector-producer-files-0') | ({'transactional.id': 'etl-files-0'} if is_atomic else {}))
    producer.list_topics()
    if is_atomic:
        producer.init_transactions()
    position = max(map(int, read('etl--offsets', 'positions', 'read_committed')), default=0)
    report(statuses, 'RUNNING')
    while True:
        time.sleep(0.05)
        lines = LINES.read_text().split('\n')[position:-1] if LINES.exists() else []
        if not lines:
            continue
        # This write precedes the records, and must not use up the fault that is meant for them.
        report(statuses, 'RUNNING')
        position += len(lines)
        if is_atomic:
            producer.begin_transaction()
        for topic, values in [('history.files', ['read']), ('lines', lines), ('positions', [str(position)])]:
            for value in values:
                producer.produce(topic, value, partition=0)
            producer.flush()
        if is_atomic:
            producer.commit_transaction()


def main() -> None:
    create_topics()
    read('etl--statuses', 'states', 'read_uncommitted')
    statuses = Producer(settings('etl--statuses') | {'compression.type': 'gzip'})
    try:
        run_task(statuses)
    except KafkaException as error:
        report(statuses, 'FAILED', f'ConnectException\n\tat Worker\nCaused by: {error}')
        time.sleep(3600)


main()
