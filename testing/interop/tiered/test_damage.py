"""Damage to the store gives a retriable error and never other records. A waiting consumer goes on once it is mended."""
import os

import pytest
from fencepost_harness.client import outcome
from fencepost_harness.metrics import metric
from fencepost_harness.waiting import WAIT_S, background, equal, until

from . import brokers, orders
from .orders import COMMITTED, SENT, TOPIC

pytestmark = pytest.mark.only_ours

RETRIABLE = 'KAFKA_STORAGE_ERROR'
FAILED_READS = 'kafka_server_brokertopicmetrics_remotefetcherrors_total'


def delete(path):
    path.unlink()


def cut(path):
    os.truncate(path, path.stat().st_size - 1)


def halve(path):
    os.truncate(path, path.stat().st_size // 2)


def flip(path, at=None):
    content = bytearray(path.read_bytes())
    content[len(content) // 2 if at is None else at] ^= 1
    path.write_bytes(content)


def begin_reading_into_trouble(node):
    """Returns the result of a consumer for which a read of the store has failed."""
    reading = background(lambda: orders.read(node))
    until('a failed read of the store', lambda: reading.done() or metric(brokers.metrics_of(node), FAILED_READS) > 0)
    with node.connect() as client:
        assert outcome(lambda: client.read(TOPIC)) == RETRIABLE
    assert orders.log_start(node) == 0
    return reading


@pytest.mark.parametrize('damage', [delete, cut, flip])
def test_each_object_in_turn(lab, damage):
    node = brokers.fencepost(lab)
    orders.fill(node)
    objects = sorted(brokers.store_of(lab).glob('*-0/*'))
    assert len(objects) == 10
    for path in objects:
        node.kill()
        content, logged = path.read_bytes(), node.output()
        damage(path)
        node.start()
        reading = begin_reading_into_trouble(node)
        assert f'{path.name} ' in node.output().removeprefix(logged)
        assert metric(brokers.metrics_of(node), 'fencepost_remote_damaged_segments') == 1
        path.write_bytes(content)
        assert reading.result(WAIT_S) == COMMITTED, path.name


@pytest.mark.parametrize('damage', [delete, halve, flip])
def test_no_segment_leaves_the_disk_while_the_store_does_not_name_its_cluster(lab, damage):
    node, path = brokers.fencepost(lab), brokers.store_of(lab) / 'cluster/id'
    orders.fill(node)
    node.kill()
    content, local_start, later = path.read_bytes(), orders.local_start(node), orders.keys('later', 250)
    damage(path)
    node.start()
    orders.Till(node).commit(later)
    until('a stalled partition', lambda: metric(brokers.metrics_of(node), 'fencepost_remote_stalled_partitions') == 1)
    assert metric(brokers.metrics_of(node), 'fencepost_remote_store_available') == 0
    assert orders.local_start(node) == local_start
    path.write_bytes(content)
    orders.await_release(node)
    assert orders.read(node) == COMMITTED + later


def test_an_empty_store_is_an_outage(lab):
    node, store = brokers.fencepost(lab), brokers.store_of(lab)
    orders.fill(node)
    node.kill()
    unmounted = store.rename(lab.folder / 'unmounted')
    store.mkdir()
    node.start()
    reading = begin_reading_into_trouble(node)
    local = orders.read(node, offset=orders.local_start(node))
    assert local and local == SENT[-len(local):]
    assert not list(store.iterdir())
    unmounted.replace(store)
    assert reading.result(WAIT_S) == COMMITTED
    until('the outage to end', lambda: equal(metric(brokers.metrics_of(node), 'fencepost_remote_store_available'), 1))
