"""A value changes on the device, and its page comes back into the cache in one of several ways. librdkafka verifies no checksum."""
import os
import time

import pytest
from confluent_kafka import Consumer, TopicPartition
from fencepost_harness.client import outcome
from fencepost_harness.waiting import until

pytestmark = pytest.mark.only_ours

# With these around it, the record is served from the file, not from memory.
LARGE = b'x' * 200_000


def damage(node):
    with (node.data / 't-0' / f'{0:020}.log').open('r+b', 0) as log:
        os.pwrite(log.fileno(), b'9', log.read().index(b'pay=100') + 4)
        os.fsync(log.fileno())
        os.posix_fadvise(log.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    time.sleep(.05)


def values_from(node, offset):
    consumer = Consumer({'bootstrap.servers': node.bootstrap, 'group.id': 'reader', 'log_level': 0})
    consumer.assign([TopicPartition('t', 0, offset)])
    values = [message.value() for message in consumer.consume(10, 3) if not message.error()]
    consumer.close()
    return values


@pytest.mark.parametrize('filler', [b'small', LARGE], ids=['small', 'large'])
@pytest.mark.parametrize('loader', ['the consumer', 'an earlier read', 'an append'])
def test_a_changed_value_is_not_served(lab, filler, loader):
    node = lab.broker('fencepost.scrub.bytes.per.second=0')
    with node.connect() as client:
        client.create_topic('t', [[1]])
        until('the first write', lambda: client.produce('t', 0, b'first') == 0)
        client.produce('t', 0, b'pay=100')
        if loader == 'an append':
            damage(node)
        client.produce('t', 0, filler)
        client.produce('t', 0, filler)
        if loader != 'an append':
            damage(node)
        if loader == 'an earlier read':
            outcome(lambda: client.read('t'))
        assert values_from(node, 0) == [b'first']
        assert values_from(node, 1) == []
        assert client.read('t', offset=2) == [filler, filler]
