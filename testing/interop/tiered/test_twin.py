"""One random history of overlapping transactions goes to a tiered and a plain topic, and both must read the same."""
import random

import pytest
from fencepost_harness.waiting import WAIT_S, until

from . import brokers, orders
from .orders import TOPIC

pytestmark = pytest.mark.only_ours

PLAIN = 'plain'
STEPS = 60


def write_history(node, client, chance):
    """Returns the committed keys. One producer writes at a time, so a record has the same offset in both topics."""
    tills, written, committed = [orders.Till(node, f'till-{number}') for number in range(4)], {}, set()

    def end(till):
        marker_offset = client.list_offset(TOPIC)
        if chance.random() < 0.5:
            till.producer.commit_transaction(WAIT_S)
            committed.update(written.pop(till))
        else:
            till.producer.abort_transaction(WAIT_S)
            del written[till]
        until('both markers', lambda: client.list_offset(TOPIC) == client.list_offset(PLAIN) == marker_offset + 1)
    for step in range(STEPS):
        till = chance.choice(tills)
        if till not in written:
            till.producer.begin_transaction()
        more = orders.keys(f'step-{step}', chance.randrange(1, 140))
        till.write(more, TOPIC, PLAIN)
        written[till] = written.get(till, []) + more
        if chance.random() < 0.4:
            end(till)
    for till in list(written):
        end(till)
    return committed


# The larger segment is several objects in the store.
@pytest.mark.parametrize('segment_mib', [1, 20])
def test_both_topics_read_the_same_also_after_untier(lab, segment_mib):
    node, chance = brokers.fencepost(lab), random.Random(lab.seed)
    orders.create(node, 'remote.storage.enable=true', 'local.retention.bytes=1', f'segment.bytes={segment_mib << 20}')
    orders.create(node, topic=PLAIN)
    with node.connect() as client:
        committed = write_history(node, client, chance)
    orders.await_release(node)

    def compare():
        node.restart()
        assert sorted(orders.read(node)) == sorted(committed)
        with node.connect() as client:
            for offset in chance.sample(range(client.list_offset(TOPIC)), 4):
                assert orders.read(node, offset) == orders.read(node, offset, topic=PLAIN), offset
    compare()
    lab.run([lab.executable, 'topic', 'untier', TOPIC, '--yes', '-b', node.bootstrap])
    compare()
