"""One MirrorMaker 2 copies topics exactly once from Apache Kafka to Fencepost, and others the opposite way."""
import random
import zlib

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, ConfigResource, NewTopic
from fencepost_harness.client import GROUP
from fencepost_harness.session import Session
from fencepost_harness.waiting import WAIT_S, equal, until

from .brokers import OWN, PARTITIONS, SETTINGS, read
from .program import BRISK_WORKER, RECOVERY_S, Program

pytestmark = pytest.mark.only_ours

# MirrorMaker's batches are too large for `narrow`, so the broker refuses them inside a transaction, and the producer splits them.
TOPICS = {'orders': {'retention.ms': '-1', 'max.message.bytes': '4000000'}, 'narrow': {'retention.ms': '-1', 'max.message.bytes': '5000'}}
FIRST_TIMESTAMP_MS = 1_700_000_000_000
COMMON = '''
clusters=kafka,fencepost
kafka->fencepost.enabled=true
topics=orders,narrow
groups=billing
dedicated.mode.enable.internal.rest=true
sync.group.offsets.enabled=true
offset.lag.max=0
replication.factor=-1
checkpoints.topic.replication.factor=-1
heartbeats.topic.replication.factor=-1
offset-syncs.topic.replication.factor=-1
config.storage.replication.factor=-1
offset.storage.replication.factor=-1
status.storage.replication.factor=-1
# The intervals only save time.
emit.heartbeats.interval.seconds=10
emit.checkpoints.interval.seconds=3
sync.group.offsets.interval.seconds=3
'''
OF_EACH_CLUSTER = ('exactly.once.source.support=enabled', 'consumer.isolation.level=read_committed', 'producer.max.request.size=4000000', *BRISK_WORKER)
FORMATTERS = {'heartbeats': 'Heartbeat', 'kafka.checkpoints.internal': 'Checkpoint', 'mm2-offset-syncs.kafka.internal': 'OffsetSync'}


def properties(**addresses):
    return COMMON + ''.join(f'{alias}.{line}\n' for alias, address in addresses.items() for line in (f'bootstrap.servers={address}', *OF_EACH_CLUSTER))


class Flow:
    """One direction, named by the alias of its source."""

    def __init__(self, alias, source, target):
        self.alias = alias
        self.source = source
        self.target = target
        self.expected = {topic: [] for topic in TOPICS}
        self.written = 0
        admin = AdminClient({'bootstrap.servers': source.bootstrap})
        for created in admin.create_topics([NewTopic(topic, len(PARTITIONS), config=config) for topic, config in TOPICS.items()]).values():
            created.result()
        # MirrorMaker looks for new groups only every ten minutes.
        self.commit_offset(0)

    def feed(self, topic='orders', count=6, size=100):
        """Aborts one transaction with such records, and commits another."""
        producer = Producer({'bootstrap.servers': self.source.bootstrap, 'transactional.id': OWN, 'batch.num.messages': 1, 'message.max.bytes': 4_000_000})
        producer.init_transactions(WAIT_S)
        producer.list_topics(topic, WAIT_S)
        for is_committed in False, True:
            producer.begin_transaction()
            for _ in range(count):
                self.written += 1
                partition = self.written % len(PARTITIONS)
                timestamp = FIRST_TIMESTAMP_MS + self.written
                key = b'%d' % self.written
                value = random.Random(key).randbytes(size)
                headers = [('trace', key), ('empty', None)]
                producer.produce(topic, value, key, partition, timestamp=timestamp, headers=headers)
                if is_committed:
                    self.expected[topic].append((partition, timestamp, key, zlib.crc32(value), headers))
            assert producer.flush(WAIT_S) == 0
            (producer.commit_transaction if is_committed else producer.abort_transaction)(WAIT_S)

    def copy(self, topic):
        return read(self.target.bootstrap, f'{self.alias}.{topic}')

    def check(self, topic='orders'):
        def found():
            return [(one.partition(), one.timestamp()[1], one.key(), zlib.crc32(one.value()), one.headers()) for one in self.copy(topic)]
        until(f'{self.alias}.{topic}', lambda: equal(found(), sorted(self.expected[topic])), RECOVERY_S)

    def check_settings(self):
        admin = AdminClient({'bootstrap.servers': self.target.bootstrap})
        for topic, config in TOPICS.items():
            [described] = admin.describe_configs([ConfigResource('topic', f'{self.alias}.{topic}')]).values()
            assert {key: described.result()[key].value for key in config} == config

    def commit_offset(self, offset):
        with Session(self.source.bootstrap) as session:
            session.at_coordinator('billing', GROUP, lambda client: client.commit_offset('billing', 'orders', offset))

    def check_group(self):
        """A group that has read the first partition of the source must come to stand behind the same record of the copy."""
        def end(records):
            return max(record.offset() for record in records if record.partition() == 0) + 1
        self.commit_offset(end(read(self.source.bootstrap, 'orders')))
        translated = end(self.copy('orders'))
        with Session(self.target.bootstrap) as session:
            # The remedy for lag from markers can move the offset past the commit marker.
            until("the group's offset", lambda: session.stable_offset('billing', f'{self.alias}.orders') in (translated, translated + 1), RECOVERY_S)


def test_mirrormaker_survives_kills(lab, brokers):
    kafka = lab.broker(*SETTINGS, name='kafka', kafka=True)
    # The inbound flow is fed last, so that its commit is held only briefly.
    flows = [Flow('fencepost', brokers, kafka), Flow('kafka', kafka, brokers)]

    def feed(**records):
        for flow in flows:
            flow.feed(**records)

    def check(topic='orders'):
        for flow in flows:
            flow.check(topic)

    feed(topic='narrow', count=40, size=1000)
    mirror = Program(lab, 'mirrormaker')
    both_ways = properties(kafka=kafka.bootstrap, fencepost=brokers.bootstrap) + 'fencepost->kafka.enabled=true\n'
    mirror.start_connect('mirror.MirrorMaker', both_ways)
    check('narrow')
    assert any('kafka.narrow' in line and 'splitting and retrying' in line for line in mirror.output().splitlines())
    brokers.run_through_kills(mirror, 'kafka-mm2-MirrorSourceConnector-0', feed, check)
    assert 'aborted' in brokers.fencepost('consume', 'kafka.orders', '--exit', '--show-aborted', '-f', '%x ').stdout
    feed(count=len(PARTITIONS), size=2_500_000)
    for topic in TOPICS:
        check(topic)
    for flow in flows:
        flow.check_settings()
        flow.check_group()
    brokers.check_health()

    # The commands' output needs no second test on a cluster.
    if not brokers.cluster:
        for topic, name in FORMATTERS.items():
            brokers.check_printed_as_by_kafka(topic, '--formatter', f'org.apache.kafka.connect.mirror.formatters.{name}Formatter')
        mirror.kill()
        mirror.start_connect('mirror.MirrorMaker', both_ways + 'fencepost.producer.transaction.timeout.ms=600000')
        brokers.await_remedy('fencepost.producer.transaction.timeout.ms=', feed)
