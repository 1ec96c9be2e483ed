"""Five cases in which Kafka's tiered storage serves wrong records, loses some or fills its disk. Each runs on both brokers."""
import os
import shutil

import pytest
from fencepost_harness.client import outcome
from fencepost_harness.waiting import WAIT_S, until

from . import brokers, orders
from .orders import COMMITTED, PAID, SENT, TOPIC, VOID
from .test_damage import begin_reading_into_trouble, cut, delete, flip

pytestmark = pytest.mark.only_ours

METADATA_TOPIC = '__remote_log_metadata'
MARKER_BYTES = 78
RETENTION_BYTES = 3_000_000


def flip_producer_id(path):
    flip(path, at=9)


@pytest.mark.parametrize('damage', [delete, flip_producer_id])
def test_kafka_serves_aborted_records_after_damage_to_their_list(lab, damage):
    node = brokers.kafka(lab)
    orders.fill(node)
    assert orders.read(node) == COMMITTED
    node.stop()
    [index] = lab.folder.glob('kafka-store/**/*.txnindex')
    damage(index)
    shutil.rmtree(node.data / 'logs/remote-log-index-cache')
    node.start()
    with node.connect() as client:
        until('Kafka to load its remote metadata', lambda: client.read(TOPIC))
    assert orders.read(node) == PAID + VOID + SENT


@pytest.mark.parametrize('damage', [delete, flip])
def test_fencepost_makes_the_consumer_wait_after_damage_to_that_list(lab, damage):
    node = brokers.fencepost(lab)
    orders.fill(node)
    node.stop()
    # The second segment has only aborted records.
    description = sorted(brokers.store_of(lab).glob('*/*.description'))[1]
    content = description.read_bytes()
    damage(description)
    node.start()
    reading = begin_reading_into_trouble(node)
    description.write_bytes(content)
    assert reading.result(WAIT_S) == COMMITTED


def test_kafka_loses_the_remote_records_with_its_metadata_topic(lab):
    node = brokers.kafka(lab)
    orders.fill(node)
    with node.connect() as client:
        client.delete_topics([METADATA_TOPIC])
    node.stop()
    node.start()
    until('the log start to jump', lambda: orders.log_start(node) == orders.local_start(node))


@pytest.mark.parametrize('damage', [delete, cut, flip])
def test_fencepost_has_no_such_topic_and_mends_its_own_list_from_the_store(lab, damage):
    node = brokers.fencepost(lab)
    orders.fill(node)
    with node.connect() as client:
        assert outcome(lambda: client.delete_topics([METADATA_TOPIC])) == 'UNKNOWN_TOPIC_OR_PARTITION'
    node.stop()
    damage(node.data / f'{TOPIC}-0/fencepost.remote-segments')
    node.start()
    assert orders.log_start(node) == 0
    assert orders.read(node) == COMMITTED


def lose_the_abort_marker(node):
    """Cuts it from the disk after a kill, as a power failure could."""
    orders.create(node, *orders.TIERED)
    till = orders.Till(node)
    till.commit(PAID)
    till.abort(VOID)
    orders.await_release(node)
    node.kill()
    [last] = orders.segments(node)
    os.truncate(last, last.stat().st_size - MARKER_BYTES)
    node.start()


def test_kafka_serves_an_open_transaction_from_the_store(lab):
    node = brokers.kafka(lab)
    lose_the_abort_marker(node)
    with node.connect() as client:
        assert until('the last stable offset', lambda: client.list_offset(TOPIC, committed=True)) == len(PAID) + 1
        assert orders.value(VOID[0]).encode() in until('the records', lambda: client.read(TOPIC))


def test_fencepost_serves_no_open_transaction_from_the_store(lab):
    node = brokers.fencepost(lab)
    lose_the_abort_marker(node)
    assert orders.read(node) == PAID
    orders.Till(node).commit(SENT)
    assert orders.read(node) == COMMITTED


def write_behind_an_open_transaction(node):
    """Writes 20 MB to a tiered topic and to a plain one, and waits until retention has cut the plain one. Returns the open transaction."""
    limit = f'retention.bytes={RETENTION_BYTES}'
    orders.create(node, *orders.TIERED, limit)
    orders.create(node, orders.SEGMENTS, limit, topic='plain')
    slow = orders.Till(node, 'slow-till')
    slow.begin(['slow'], TOPIC, 'plain')
    orders.Till(node).commit(orders.keys('sent', 2000), TOPIC, 'plain')
    until('retention in the plain topic', lambda: orders.local_bytes(node, 'plain') < 1.5 * RETENTION_BYTES)
    return slow


def test_kafka_outgrows_its_retention_behind_an_open_transaction(lab):
    node = brokers.kafka(lab)
    _open = write_behind_an_open_transaction(node)
    assert orders.local_bytes(node) > 20_000_000


def test_fencepost_keeps_its_retention_behind_an_open_transaction(lab):
    node = brokers.fencepost(lab)
    _open = write_behind_an_open_transaction(node)
    until('retention in the tiered topic', lambda: RETENTION_BYTES <= orders.local_bytes(node) < 1.5 * RETENTION_BYTES)
