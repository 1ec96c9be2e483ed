"""Back-to-back transactions of one librdkafka producer. In the mode `copy`, each also consumes a record and commits its offset."""
import contextlib
import time
import uuid
from collections.abc import Callable

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from fencepost_harness.waiting import WAIT_S, equal, until

from . import machine
from .brokers import Brokers, ClientFailed
from .results import Sample
from .rows import Row

# The partitions of the topic.
OUTPUT = 0
INPUT = 1
PARTITIONS = 2
# The client's own timers keep it far below this rate.
INPUT_PER_S = 3000


def measure(row: Row, brokers: Brokers, topic: str, warm_up_s: float, seconds: float) -> Sample:
    try:
        with contextlib.ExitStack() as stack:
            consumer = None
            if row.mode == 'copy':
                consumer = stack.enter_context(contextlib.closing(_source(row, brokers, topic, round(INPUT_PER_S * (warm_up_s + seconds)))))
            return _transact(row, brokers, topic, consumer, warm_up_s, seconds)
    except KafkaException as error:
        raise ClientFailed(f'librdkafka: {error}') from None


def _source(row: Row, brokers: Brokers, topic: str, records: int) -> Consumer:
    filler = Producer({'bootstrap.servers': brokers.bootstrap, 'queue.buffering.max.messages': 0})
    filler.list_topics(topic, WAIT_S)
    for _ in range(records):
        filler.produce(topic, bytes(row.size), partition=INPUT)
    equal(filler.flush(WAIT_S), 0)
    consumer = Consumer({'bootstrap.servers': brokers.bootstrap, 'group.id': uuid.uuid4().hex, 'enable.auto.commit': False, 'fetch.wait.max.ms': 100})
    consumer.subscribe([topic], on_assign=lambda member, _: member.assign([TopicPartition(topic, INPUT, 0)]))
    return consumer


def _transact(row: Row, brokers: Brokers, topic: str, consumer: Consumer | None, warm_up_s: float, seconds: float) -> Sample:
    producer = Producer({'bootstrap.servers': brokers.bootstrap, 'transactional.id': topic, 'linger.ms': 0})
    # Otherwise the client would learn of the topic at its next scan, up to a second later.
    producer.list_topics(topic, WAIT_S)
    producer.init_transactions(WAIT_S)
    first = brokers.offsets(topic)

    def commit() -> None:
        producer.begin_transaction()
        producer.produce(topic, bytes(row.size), partition=OUTPUT)
        if consumer is not None:
            record = consumer.poll(WAIT_S)
            assert record is not None and not record.error(), 'the consumer got no record'
            producer.send_offsets_to_transaction(consumer.position([TopicPartition(topic, INPUT)]), consumer.consumer_group_metadata(), WAIT_S)
        producer.commit_transaction(WAIT_S)
    warming = _repeat(commit, warm_up_s)
    before_s = machine.processor_s(brokers.pids)
    times_s = sorted(_repeat(commit, seconds))
    used_s = machine.processor_s(brokers.pids) - before_s
    count = len(times_s)
    until('the acknowledged offsets', lambda: equal(brokers.offsets(topic) - first, 2 * (len(warming) + count)))
    return {'operations': count, 'operations_per_second': count / sum(times_s), 'broker_cpu_us': 1e6 * used_s / count,
            'p50_us': 1e6 * times_s[count // 2], 'p99_us': 1e6 * times_s[count * 99 // 100]}


def _repeat(action: Callable[[], None], seconds: float) -> list[float]:
    """The seconds of each call."""
    times_s = []
    began = now = time.perf_counter()
    while now - began < seconds:
        action()
        times_s.append(time.perf_counter() - now)
        now += times_s[-1]
    return times_s
