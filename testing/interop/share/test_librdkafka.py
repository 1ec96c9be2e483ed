"""The share consumer of confluent-kafka."""
import collections

import pytest
from confluent_kafka import AcknowledgeType, Producer, ShareConsumer
from fencepost_harness.lab import Lab
from fencepost_harness.waiting import WAIT_S, equal, until

from .turns import JOBS, LETTERS, TAKES_LETTERS, configure, offsets

GROUP = 'workers'
LIMIT = 3
CODECS = ('none', 'gzip', 'snappy', 'lz4', 'zstd')
# A record's value begins with the answer that it gets.
DELIVERIES = {'ACCEPT': 1, 'REJECT': 1, 'RELEASE': LIMIT}


def feed(node, codec):
    producer = Producer({'bootstrap.servers': node.bootstrap, 'transactional.id': codec, 'compression.type': codec})
    producer.init_transactions(WAIT_S)
    for end, outcome in ((producer.abort_transaction, 'aborted'), (producer.commit_transaction, codec)):
        producer.begin_transaction()
        for answer in DELIVERIES:
            # librdkafka compresses only what gets smaller.
            producer.produce(JOBS, f'{answer} {outcome}', key='k' * 500, partition=CODECS.index(codec) % 2)
        producer.flush(WAIT_S)
        end(WAIT_S)


@pytest.mark.check("confluent-kafka's share consumer")
def test_committed_records_are_delivered_and_failures_become_dead_letters(lab):
    node = lab.broker('share.coordinator.state.topic.num.partitions=3', 'group.share.min.heartbeat.interval.ms=500', 'group.share.heartbeat.interval.ms=500')
    with node.connect() as client:
        replicas = [[client.metadata().brokers[0].node_id]]
        client.create_topic(JOBS, replicas * 2)
        client.create_topic(LETTERS, replicas, TAKES_LETTERS)
        configure(client, GROUP, 'share.auto.offset.reset=earliest', 'share.isolation.level=read_committed', f'share.delivery.count.limit={LIMIT}',
                  f'errors.deadletterqueue.topic.name={LETTERS}', 'errors.deadletterqueue.copy.record.enable=true')
        for codec in CODECS:
            feed(node, codec)
        consumers = [ShareConsumer({'bootstrap.servers': node.bootstrap, 'group.id': GROUP, 'share.acknowledgement.mode': 'explicit'}) for _ in range(3)]
        for consumer in consumers:
            lab.defer(consumer.close)
            consumer.subscribe([JOBS])
        counts = collections.defaultdict(list)

        def work():
            for consumer in consumers:
                for message in consumer.poll(0.1):
                    value = message.value().decode()
                    counts[value].append(message.delivery_count())
                    consumer.acknowledge(message, AcknowledgeType[value.split()[0]])
                consumer.commit_sync(WAIT_S)
            return equal([one['lag'] for one in offsets(client, GROUP)], [0, 0])
        until('an empty queue', work)
        assert counts == {f'{answer} {codec}': list(range(1, last + 1)) for answer, last in DELIVERIES.items() for codec in CODECS}
        assert sorted(client.read(LETTERS)) == sorted(value.encode() for value in counts if not value.startswith('ACCEPT'))


@pytest.mark.only_ours
@pytest.mark.check("confluent-kafka's share consumer")
def test_a_marker_without_records_holds_nothing_up(lab: Lab) -> None:
    node = lab.broker('share.coordinator.state.topic.num.partitions=1', 'group.share.min.heartbeat.interval.ms=500', 'group.share.heartbeat.interval.ms=500')
    with node.connect() as client:
        client.create_topic(JOBS, [[client.metadata().brokers[0].node_id]])
        configure(client, GROUP, 'share.auto.offset.reset=earliest', 'share.isolation.level=read_committed', 'share.record.lock.duration.ms=60000')
        producer = Producer({'bootstrap.servers': node.bootstrap, 'transactional.id': 'editor'})
        producer.init_transactions(WAIT_S)
        producer.begin_transaction()
        producer.produce(JOBS, 'draft')
        producer.flush(WAIT_S)
        producer.abort_transaction(WAIT_S)
        consumer = ShareConsumer({'bootstrap.servers': node.bootstrap, 'group.id': GROUP})
        lab.defer(consumer.close)
        consumer.subscribe([JOBS])

        def has_passed() -> object:
            assert len(consumer.poll(0.1)) == 0
            return equal([(one['start_offset'], one['lag']) for one in offsets(client, GROUP)], [(2, 0)])
        until('the group is behind the marker', has_passed)
