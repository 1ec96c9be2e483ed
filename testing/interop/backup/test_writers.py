"""Writers that compete for a store, or are killed."""
import contextlib
import os
import random
import time

import pytest
from fencepost_harness.disk import killed_before
from fencepost_harness.waiting import until

from .drill import SOURCE, Drill, fencepost

pytestmark = pytest.mark.only_ours


@pytest.mark.parametrize('keep', ['1h', '1s'])
def test_two_writers_share_a_store(lab, store, keep):
    drill = Drill(lab, store)
    for _ in range(2):
        store.run(drill.bootstrap, '--keep', keep)
    until('a lost race', lambda: any('another backup writes' in writer.output() for writer in store.writers))
    drill.advance(8)
    store.writers.pop(0).kill()
    drill.advance()
    drill.destroy()
    drill.recover(older=lab.rounds(6))


def run_until_killed(drill, moment, chance):
    """The kill comes at any time, or in place of a step of a put, or of a deletion in the store's folder of that name."""
    store = drill.store
    with drill.source[0].connect() as client:
        offset = client.produce('bulk', 0, chance.randbytes(500_000))
        writer = store.run(drill.bootstrap, '--keep', '1s')
        store.advance()
        if moment == 'any':
            kill = contextlib.nullcontext()
        elif moment == 'put':
            kill = killed_before(drill.lab, writer, 'fsync|link|linkat', nth=chance.randint(1, 4))
        else:
            # Points go fast, so those of the next rounds count too.
            newest = store.points()[-1]
            names = os.listdir(store.location / moment) if moment == 'objects' else [f'{newest + ahead:012}' for ahead in range(100)]
            kill = killed_before(drill.lab, writer, 'unlink|unlinkat', *(store.location / moment / name for name in names))
        with kill:
            # Its object is then mostly dead, and so is written anew and deleted.
            client.delete_records('bulk', 0, offset + 1)
            time.sleep(2 * chance.random())
    store.kill_writers()


def test_a_kill_leaves_every_listed_point_whole(lab, store):
    chance = random.Random(lab.seed)
    source = lab.broker(*SOURCE)
    fencepost(lab, source.bootstrap, 'topic create bulk --partitions 3')
    drill = Drill(lab, store, source)
    first = drill.take()
    for _ in range(max(1, lab.rounds(6) // 3)):
        for moment in ('any', 'put', 'points', 'objects'):
            run_until_killed(drill, moment, chance)
            with drill.applications.lull():
                store.call('verify')
                assert (points := store.points())
                for point in points:
                    drill.check_point(point)
    assert first not in points, 'nothing was pruned'
    drill.take()
    drill.destroy()
    drill.recover(older=0)
