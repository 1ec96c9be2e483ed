"""Kafka does not start on a directory whose journal may have the only copy of an acknowledged record."""
import os

import pytest
from fencepost_harness.process import START_S
from fencepost_harness.waiting import equal, until

pytestmark = pytest.mark.only_ours

MARK = 'journal.needs.fencepost'


def check_records(node):
    with node.connect() as client:
        until('the acknowledged record', lambda: equal(client.read('t'), [b'first', b'paid']))


@pytest.mark.parametrize('way_out', ['start and stop', 'repair'])
def test_kafka_waits_for_the_replay(new_node, way_out):
    node = new_node()
    segment = node.logs / 't-0' / f'{0:020}.log'
    node.take_over('fencepost')
    with node.connect() as client:
        client.create_topic('t', [[1]])
        # A new segment is synced by itself.
        until('the first write', lambda: client.produce('t', 0, b'first') == 0)
        synced_bytes = segment.stat().st_size
        client.produce('t', 0, b'paid')
    node.kill()
    # As after a power cut, only the journal has the record.
    os.truncate(segment, synced_bytes)
    node.choose('kafka')
    node.spawn()
    assert node.child().wait(START_S) != 0 and MARK in node.output()

    if way_out == 'repair':
        node.replay_journal()
    else:
        node.take_over('fencepost')
        check_records(node)
        node.release()
    node.take_over('kafka')
    check_records(node)
