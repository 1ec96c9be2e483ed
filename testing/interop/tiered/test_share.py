"""A Java share group with read_committed works off records that are only in the store."""
import json

import pytest
from fencepost_harness.metrics import metric
from fencepost_harness.paths import INTEROP
from fencepost_harness.waiting import equal, until

from share.turns import configure, offsets

from . import brokers, orders
from .orders import COMMITTED, TOPIC
from .test_damage import FAILED_READS

pytestmark = pytest.mark.only_ours

GROUP = 'workers'
MODES = ('batch_optimized', 'record_limit')
# Only one block fits into memory, so an outage is felt at the next. No lock expires on a busy machine.
SETTINGS = ('fencepost.remote.log.read.memory.bytes=1', 'share.coordinator.state.topic.num.partitions=1', 'group.share.record.lock.duration.ms=60000')
# More than the default limit of a record's deliveries.
FAILURES = 8
# ShareWorker.java releases the records at the multiples of this offset once.
RELEASED = 7


class Workers:
    """One Java consumer for each mode of acquiring records."""

    def __init__(self, lab, node):
        with node.connect() as client:
            configure(client, GROUP, 'share.auto.offset.reset=earliest', 'share.isolation.level=read_committed')
        release = lab.release()
        program = release.java('ShareWorker', classes=release.compile(INTEROP / 'share/programs'))
        self.folder, self.node = lab.folder, node
        self.talkers = [lab.talker(mode, [*program, mode, node.bootstrap, lab.folder, GROUP, TOPIC, mode]) for mode in MODES]

    def deliveries(self):
        """The offset, value and count of each so far. An error that reaches the application ends its consumer, and the test."""
        for talker in self.talkers:
            if talker.process.poll() is not None:
                raise RuntimeError(f'a share consumer has failed; see {self.folder / talker.name}.log')
        entries = [json.loads(line) for path in self.folder.glob('*.jsonl') for line in path.read_text().split('\n')[:-1]]
        return sorted(tuple(one) for entry in entries if entry['op'] == 'share_acquired' for one in entry['records'])

    def lag(self):
        self.deliveries()
        with self.node.connect() as client:
            partitions = offsets(client, GROUP)
        assert partitions, 'the group has not begun'
        return partitions[0]['lag']

    def finish(self, committed):
        until('an empty queue', lambda: equal(self.lag(), 0))
        deliveries, keys = self.deliveries(), {orders.value(key): key for key in committed}
        firsts = [(offset, value) for offset, value, count in deliveries if count == 1]
        assert [keys.get(value, offset) for offset, value in firsts] == committed
        assert [one for one in deliveries if one[2] > 1] == [(offset, value, 2) for offset, value in firsts if offset % RELEASED == 0]


def test_the_group_gets_exactly_the_committed_records(lab):
    node = brokers.fencepost(lab, *SETTINGS)
    orders.fill(node)
    Workers(lab, node).finish(COMMITTED)


@pytest.mark.parametrize('begins', ['before the group', 'during the work'])
def test_an_outage_skips_no_record_and_uses_up_no_delivery(lab, begins):
    node, store, later = brokers.fencepost(lab, *SETTINGS), brokers.store_of(lab), orders.keys('later', 500)
    till = orders.fill(node)
    till.abort(orders.keys('void', 150))
    till.commit(later)
    orders.await_release(node)
    if begins == 'before the group':
        unmounted = store.rename(lab.folder / 'unmounted')
        workers = Workers(lab, node)
    else:
        workers = Workers(lab, node)
        until('the first records', workers.deliveries)
        unmounted = store.rename(lab.folder / 'unmounted')

    until('failed reads of the store', lambda: workers.lag() != 0 and metric(brokers.metrics_of(node), FAILED_READS) >= FAILURES)
    assert all(offset < orders.local_start(node) for offset, _, _ in workers.deliveries())
    unmounted.rename(store)
    workers.finish(COMMITTED + later)
