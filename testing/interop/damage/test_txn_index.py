"""A transaction index loses entries, in a log that is too large for a start to replay."""
import os

import pytest
from fencepost_harness.session import Producer
from fencepost_harness.waiting import equal, until

pytestmark = pytest.mark.only_ours

FILLER = bytes(1_000_000)


def filled(lab, *settings):
    node = lab.broker(*settings)
    with node.connect() as client, Producer(node.bootstrap, 'shop') as producer:
        client.create_topic('orders', [[1]])
        for _ in range(20):
            producer.write('orders', b'aborted')
            producer.end(commit=False)
            client.produce('orders', 0, FILLER)
    node.stop()
    return node, next(node.data.glob('orders-0/*.txnindex'))


def check(node):
    with node.connect() as client:
        return equal([len(value) for value in client.read('orders')], [len(FILLER)] * 20)


@pytest.mark.parametrize('entries', [19, 0, None])
def test_a_start_rebuilds_it(lab, entries):
    node, index = filled(lab, 'fencepost.scrub.bytes.per.second=0')
    index.unlink() if entries is None else os.truncate(index, 34 * entries)
    node.start()
    check(node)


def test_a_reader_has_it_rebuilt(lab):
    node, index = filled(lab, 'fencepost.scrub.bytes.per.second=0')
    node.start()
    os.truncate(index, 34)
    until('the records', lambda: check(node))


def test_the_background_check_rebuilds_one_that_nobody_has_counted(lab):
    node, index = filled(lab, 'fencepost.scrub.interval.ms=1')
    index.with_name('fencepost.abort-counts').unlink(missing_ok=True)
    index.unlink()
    node.start()
    until('the rebuild', lambda: 'index was rebuilt' in node.output())
    check(node)
