"""Transactions of librdkafka over many partitions. That client sends a request for each partition."""
import math
import os
import statistics
import time
from collections.abc import Callable

from confluent_kafka import KafkaException, Producer
from fencepost_harness.waiting import WAIT_S, equal, until

from . import machine
from .brokers import Brokers, ClientFailed
from .network_disk import OnNetworkDisk
from .results import Sample
from .rows import WIDE_PARTITIONS, Row

# A round has this many transactions for each of its seconds. A fixed number gives every build the same share of the final write-back.
TRANSACTIONS_PER_S = 10
# A new journal reaches its full size within this many transactions.
GROWTH_TRANSACTIONS = 20
# In this time Kafka writes the markers, so the client need not back off.
PAUSE_S = 0.05


def transactions(seconds: float) -> int:
    return math.ceil(TRANSACTIONS_PER_S * seconds)


def measure(row: Row, brokers: Brokers, topic: str, seconds: float) -> Sample:
    try:
        return _measure(row, brokers, topic, transactions(seconds))
    except KafkaException as error:
        raise ClientFailed(f'librdkafka: {error}') from None


def median_us(row: Row, bootstrap: str, topic: str, seconds: float) -> float:
    """The time of a transaction, without a check of the log."""
    commit_s = _committer(row, bootstrap, topic)
    return 1e6 * statistics.median(commit_s() for _ in range(transactions(seconds)))


def _committer(row: Row, bootstrap: str, topic: str) -> Callable[[], float]:
    """A new producer, as a function that runs one transaction and returns its time."""
    producer = Producer({'bootstrap.servers': bootstrap, 'transactional.id': topic, 'linger.ms': 100, 'log_level': 0})
    producer.list_topics(topic, WAIT_S)
    producer.init_transactions(WAIT_S)
    value = os.urandom(row.size)

    def commit_s() -> float:
        began = time.perf_counter()
        producer.begin_transaction()
        for number in range(row.batch):
            producer.produce(topic, value, partition=number % WIDE_PARTITIONS)
        producer.commit_transaction(WAIT_S)
        took_s = time.perf_counter() - began
        time.sleep(PAUSE_S)
        return took_s
    return commit_s


def _measure(row: Row, brokers: Brokers, topic: str, count: int) -> Sample:
    commit_s = _committer(row, brokers.bootstrap, topic)

    def totals() -> Sample:
        found = {'broker_cpu_us': 1e6 * machine.processor_s(brokers.pids)}
        if isinstance(brokers, OnNetworkDisk):
            brokers.disk.sync()
            found |= {'journal_syncs': brokers.journal_syncs(), 'device_bytes_per_byte': brokers.disk.written_bytes() / row.operation_bytes}
        return found
    first = brokers.offsets(topic)
    warming = GROWTH_TRANSACTIONS if isinstance(brokers, OnNetworkDisk) and first < row.batch else 1
    for _ in range(warming):
        commit_s()
    before = totals()
    times_s = [commit_s() for _ in range(count)]
    sample = {figure: (total - before[figure]) / count for figure, total in totals().items()}
    until('the acknowledged offsets', lambda: equal(brokers.offsets(topic) - first, (warming + count) * (row.batch + WIDE_PARTITIONS)))
    return sample | {'p50_us': 1e6 * statistics.median(times_s)}
