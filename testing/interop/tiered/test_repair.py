"""`fencepost repair` gives up no record that the store has."""
import pytest
from fencepost_harness.waiting import until

from . import brokers, orders
from .orders import COMMITTED, TOPIC

pytestmark = pytest.mark.only_ours
LATEST_TIERED = -5


@pytest.mark.parametrize('harm', [pytest.param('flipped', marks=pytest.mark.quick), 'deleted', 'all-deleted'])
@pytest.mark.parametrize('ending', ['stop', 'kill'])
def test_a_damaged_segment_is_read_from_the_store(lab, harm, ending):
    node = brokers.fencepost(lab)
    orders.fill(node)
    lab.run([lab.executable, 'config', 'set', '--topic', TOPIC, 'local.retention.bytes=-2', '-b', node.bootstrap])
    till, later, last = orders.Till(node), orders.keys('later', 250), orders.keys('last', 150)
    till.commit(later)
    till.commit(last)

    def uploaded_end():
        # The store has an upload a moment before the broker lists it.
        wanted = {'name': TOPIC, 'partitions': [{'partition_index': 0, 'timestamp': LATEST_TIERED}]}
        with node.connect() as client:
            return client.call('ListOffsets', 9, replica_id=-1, topics=[wanted]).topics[0].partitions[0].offset + 1
    until('the uploads', lambda: uploaded_end() == int(orders.segments(node)[-1].stem))
    getattr(node, ending)()
    segments = orders.segments(node)
    if harm == 'flipped':
        content = bytearray(segments[1].read_bytes())
        content[len(content) // 2] ^= 1
        segments[1].write_bytes(content)
    else:
        for path in segments if harm == 'all-deleted' else segments[1:2]:
            path.unlink()
    lab.run([lab.executable, 'repair', '--data', node.data, '--all', '--yes'])
    node.start()
    orders.Till(node).commit(new := orders.keys('new', 200))
    found = orders.read(node)
    if harm == 'all-deleted':
        # The end of the last transaction was only on the disk.
        last = [key for key in last if key in found]
    assert found == COMMITTED + later + last + new
