"""Writes and reads the one partition of a topic with librdkafka. A record's value follows from its key, so a reader checks each byte."""
import contextlib
import pathlib
import random

from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from fencepost_harness.process import Node
from fencepost_harness.waiting import WAIT_S, until

TOPIC = 'orders'
SEGMENTS = 'segment.bytes=1048576'
TIERED = ('remote.storage.enable=true', SEGMENTS, 'local.retention.bytes=1')
VALUE_BYTES = 10_000


def keys(word: str, count: int) -> list[str]:
    return [f'{word}-{number}' for number in range(count)]


def value(key: str) -> str:
    return random.Random(key).randbytes(VALUE_BYTES // 2).hex()


PAID, VOID, SENT = keys('paid', 50), keys('void', 300), keys('sent', 250)
COMMITTED = PAID + SENT


def create(node: Node, *configs: str, topic: str = TOPIC) -> None:
    with node.connect() as client:
        until('the broker to register', lambda: client.metadata([]).brokers)
        client.create_topic(topic, [[client.metadata([]).brokers[0].node_id]], *configs)


class Till:
    """A transactional producer."""

    def __init__(self, node: Node, name: str = 'till') -> None:
        self.producer = Producer({'bootstrap.servers': node.bootstrap, 'transactional.id': name, 'transaction.timeout.ms': 600_000, 'batch.size': 50_000,
                                  'reconnect.backoff.max.ms': 500, 'log_level': 0})
        self.producer.init_transactions(WAIT_S)

    def begin(self, written: list[str], *topics: str) -> None:
        self.producer.begin_transaction()
        self.write(written, *topics)

    def write(self, written: list[str], *topics: str) -> None:
        for topic in topics or [TOPIC]:
            self.producer.list_topics(topic, WAIT_S)
            for key in written:
                self.producer.produce(topic, value(key), key)
        assert self.producer.flush(WAIT_S) == 0

    def commit(self, written: list[str], *topics: str) -> None:
        self.begin(written, *topics)
        self.producer.commit_transaction(WAIT_S)

    def abort(self, written: list[str]) -> None:
        self.begin(written)
        self.producer.abort_transaction(WAIT_S)


def fill(node: Node) -> Till:
    """Creates the tiered topic with PAID committed, VOID aborted and SENT committed. Only the last segment stays on the disk."""
    create(node, *TIERED)
    till = Till(node)
    till.commit(PAID)
    till.abort(VOID)
    till.commit(SENT)
    await_release(node)
    return till


def segments(node: Node, topic: str = TOPIC, partition: int = 0) -> list[pathlib.Path]:
    """Kafka's script keeps its logs in a folder of their own."""
    return sorted(path for folder in (node.data, node.data / 'logs') for path in folder.glob(f'{topic}-{partition}/*.log'))


def local_start(node: Node, topic: str = TOPIC, partition: int = 0) -> int:
    return min((int(path.stem) for path in segments(node, topic, partition)), default=0)


def local_bytes(node: Node, topic: str = TOPIC) -> int:
    return sum(path.stat().st_size for path in segments(node, topic))


def await_release(node: Node) -> None:
    until('the closed segments to leave the disk', lambda: len(segments(node)) == 1 and local_start(node) > 0)


def log_start(node: Node) -> int:
    with node.connect() as client:
        return until('the log start', lambda: [client.list_offset(TOPIC, which=-2)])[0]


def read(node: Node, offset: int = 0, isolation: str = 'read_committed', topic: str = TOPIC, rack: str = '') -> list[str]:
    """The keys from this offset to the end. Any error that reaches the application fails the test."""
    settings = {'bootstrap.servers': node.bootstrap, 'group.id': 'reader', 'enable.auto.commit': False, 'enable.partition.eof': True, 'check.crcs': True,
                'auto.offset.reset': 'error', 'isolation.level': isolation, 'fetch.wait.max.ms': 100, 'reconnect.backoff.max.ms': 500, 'log_level': 0}
    seen: list[str] = []
    with contextlib.closing(Consumer(settings | {'client.rack': rack})) as consumer:
        consumer.assign([TopicPartition(topic, 0, offset)])
        while True:
            record = consumer.poll(WAIT_S)
            assert record is not None, f'nothing follows {seen[-1:]}'
            if error := record.error():
                assert error.code() == KafkaError._PARTITION_EOF, f'{error} after {seen[-1:]}'
                return seen
            seen.append((record.key() or b'').decode())
            assert record.value() == value(seen[-1]).encode(), f'{seen[-1]} has another value'
