#!/usr/bin/env python3
"""Measures tiered storage with a directory as the store. Prints one line of JSON for each row.

replay    librdkafka reads a topic from the store with read_committed, on Fencepost and on Apache Kafka. One transaction in ten is aborted.
producer  A producer's rate and 99th percentile in a topic whose segments are being uploaded, and in one without tiering.
segments  The time of a start and the broker's memory, with many remote segments and without any.

Both brokers leave writes in the page cache. The store is read from there too.
"""
import argparse
import contextlib
import json
import os
import pathlib
import re
import signal
import statistics
import time
from collections.abc import Iterator

from confluent_kafka import Consumer, Producer, TopicPartition
from fencepost_harness import tiering
from fencepost_harness.paths import KAFKA
from fencepost_harness.process import Node
from fencepost_harness.waiting import WAIT_S, until

MB = 1_000_000
# With records of this size, Python does not limit the reader.
VALUE = os.urandom(100_000)
RECORDS_PER_TRANSACTION = MB // len(VALUE)
TIERED = ('remote.storage.enable=true', 'local.retention.bytes=1')
UPLOAD_S = 1800


@contextlib.contextmanager
def serving(options: argparse.Namespace, name: str) -> Iterator[Node]:
    folder = options.directory / name
    if name == 'kafka':
        node = Node(KAFKA, folder / 'data', *tiering.kafkas_settings(folder / 'store'))
    else:
        node = Node(options.fencepost, folder / 'data', *tiering.settings(folder / 'store'), 'fencepost.durability=page-cache')
    with node:
        node.start()
        yield node


def create(node: Node, topic: str, *configs: str) -> None:
    with node.connect() as client:
        [broker] = until('the broker to register', lambda: client.metadata([]).brokers)
        client.create_topic(topic, [[broker.node_id]], *configs)


def segment_size(options: argparse.Namespace) -> str:
    return f'segment.bytes={max(options.mb * MB // 50, 1 << 20)}'


def await_uploads(node: Node, topic: str) -> None:
    until('the closed segments to leave the disk', lambda: len(list(node.data.glob(f'**/{topic}-0/*.log'))) <= 1, UPLOAD_S)


def write_transactions(node: Node, topic: str, count: int) -> int:
    """Returns the number of committed records."""
    producer = Producer({'bootstrap.servers': node.bootstrap, 'transactional.id': topic, 'log_level': 0})
    producer.init_transactions(WAIT_S)
    producer.list_topics(topic, WAIT_S)
    outcomes = [number % 10 != 5 for number in range(count)]
    for commits in outcomes:
        producer.begin_transaction()
        for _ in range(RECORDS_PER_TRANSACTION):
            producer.produce(topic, VALUE)
        producer.flush(WAIT_S)
        (producer.commit_transaction if commits else producer.abort_transaction)(WAIT_S)
    return sum(outcomes) * RECORDS_PER_TRANSACTION


def read_s(node: Node, topic: str, records: int) -> float:
    settings = {'bootstrap.servers': node.bootstrap, 'group.id': topic, 'enable.auto.commit': False, 'fetch.queue.backoff.ms': 1, 'log_level': 0}
    with contextlib.closing(Consumer(settings)) as consumer:
        consumer.list_topics(topic, WAIT_S)
        began = time.monotonic()
        consumer.assign([TopicPartition(topic, 0, 0)])
        for _ in range(records):
            record = consumer.poll(WAIT_S)
            assert record is not None and not record.error(), 'the reader stands still'
        return time.monotonic() - began


def replay(options: argparse.Namespace) -> dict[str, float]:
    with serving(options, 'kafka') as kafka, serving(options, 'fencepost') as fencepost:
        for node in kafka, fencepost:
            create(node, 'replay', *TIERED, segment_size(options))
            records = write_transactions(node, 'replay', options.mb)
            await_uploads(node, 'replay')
        # The first round warms both brokers up.
        rounds = [[read_s(node, 'replay', records) for node in (kafka, fencepost)] for _ in range(options.rounds + 1)][1:]
    theirs, ours = (options.mb / statistics.median(seconds) for seconds in zip(*rounds, strict=True))
    return {'kafka_mb_s': theirs, 'fencepost_mb_s': ours, 'ratio': ours / theirs}


def produce(node: Node, topic: str, count: int, value: bytes) -> list[float]:
    """The seconds of each write. The next one begins when it is acknowledged."""
    producer = Producer({'bootstrap.servers': node.bootstrap, 'enable.idempotence': True, 'linger.ms': 0, 'log_level': 0})
    producer.list_topics(topic, WAIT_S)
    seconds = []
    for _ in range(count + 1):
        began = time.monotonic()
        producer.produce(topic, value)
        assert producer.flush(WAIT_S) == 0, 'the producer stands still'
        seconds.append(time.monotonic() - began)
    # The first one waits for the producer id.
    return seconds[1:]


def producer(options: argparse.Namespace) -> dict[str, float]:
    seconds: dict[str, list[float]] = {'plain': [], 'tiered': []}
    with serving(options, 'producer') as node:
        create(node, 'plain', 'retention.bytes=1', segment_size(options))
        create(node, 'tiered', *TIERED, segment_size(options))
        for topic in list(seconds) * options.rounds:
            seconds[topic] += produce(node, topic, options.mb * RECORDS_PER_TRANSACTION // options.rounds, VALUE)
            await_uploads(node, 'tiered')
    rates = {f'{topic}_mb_s': len(taken) * len(VALUE) / MB / sum(taken) for topic, taken in seconds.items()}
    return rates | {f'{topic}_p99_ms': 1000 * statistics.quantiles(taken, n=100)[-1] for topic, taken in seconds.items()}


def restart(node: Node, name: str) -> dict[str, float]:
    node.restart(signal.SIGTERM)
    start_s = time.monotonic() - node.began
    [kib] = re.findall(r'VmHWM:\s*(\d+)', pathlib.Path(f'/proc/{node.child().pid}/status').read_text())
    return {f'{name}_start_s': start_s, f'{name}_mib': int(kib) / 1024}


def segments(options: argparse.Namespace) -> dict[str, float]:
    with serving(options, 'segments') as node:
        # A segment takes one batch.
        create(node, 'many', *TIERED, 'internal.segment.bytes=200')
        without = restart(node, 'without')
        for done in range(0, options.segments, 1000):
            produce(node, 'many', min(1000, options.segments - done), VALUE[:100])
            await_uploads(node, 'many')
        return without | restart(node, 'with')


def main() -> None:
    rows = {row.__name__: row for row in (replay, producer, segments)}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    for path in '--fencepost', '--directory':
        parser.add_argument(path, type=pathlib.Path, required=True)
    parser.add_argument('--mb', type=int, default=5000)
    parser.add_argument('--segments', type=int, default=100_000)
    parser.add_argument('--rounds', type=int, default=3)
    parser.add_argument('--only', action='append', choices=rows)
    options = parser.parse_args()
    for name in options.only or rows:
        print(json.dumps({'row': name} | {key: round(value, 2) for key, value in rows[name](options).items()}), flush=True)


if __name__ == '__main__':
    main()
