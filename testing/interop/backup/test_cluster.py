"""The backup of a cluster whose brokers are killed."""
import itertools

import pytest
from fencepost_harness.cluster import REPLICATED

from .drill import LONG_HOLDS, Drill

pytestmark = pytest.mark.only_ours


def test_points_go_on_through_kills_of_brokers(lab, store):
    cluster = lab.cluster(*REPLICATED, LONG_HOLDS)
    drill = Drill(lab, store, *cluster.start(*(cluster.broker(number) for number in (1, 2, 3))))
    store.run(drill.bootstrap)
    drill.advance()
    for victim in itertools.islice(itertools.cycle(cluster.brokers), lab.rounds(6)):
        victim.kill()
        drill.advance()
        victim.start()
        cluster.await_in_sync()
        cluster.elect_preferred()
    drill.applications.await_cleaning()
    drill.advance()
    drill.destroy()
    drill.recover(older=2 * lab.rounds(6))
