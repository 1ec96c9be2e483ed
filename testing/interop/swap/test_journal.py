"""Kafka does not start on a directory whose journal may have the only copy of an acknowledged record."""
import os

import pytest
from fencepost_harness.process import START_S
from fencepost_harness.waiting import equal, until

pytestmark = pytest.mark.only_ours

MARK = 'journal.needs.fencepost'


def check_records(node):
    with node.connect() as client:
        until('the acknowledged record', lambda: equal(client.read('t'), [b'paid']))


@pytest.mark.parametrize('way_out', ['start and stop', 'repair'])
def test_kafka_waits_for_the_replay(new_node, way_out):
    node = new_node()
    node.take_over('fencepost')
    with node.connect() as client:
        client.create_topic('t', [[1]])
        until('the write', lambda: client.produce('t', 0, b'paid') == 0)
    node.kill()
    # As after a power cut, only the journal has the record.
    os.truncate(node.logs / 't-0' / f'{0:020}.log', 0)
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
