"""A full disk below the store, and below a restore."""
import os

import pytest
from fencepost_harness.disk import MIB, Disk
from fencepost_harness.process import Node, NotStarted
from fencepost_harness.waiting import WAIT_S, until

from .drill import Drill
from .store import Store

pytestmark = pytest.mark.only_ours

FULL = 'No space left'


def test_a_full_store_harms_no_point_and_run_outlives_it(lab):
    disk = Disk(lab, 'tmpfs', 16 * MIB)
    store = Store(lab, disk.data / 'store', disk.launcher)
    drill = Drill(lab, store)
    first = drill.take()
    disk.add_ballast()
    assert FULL in store.call('take', '-b', drill.bootstrap, '--patience', '5s', status=1).stderr
    assert store.points() == [first]
    drill.check_point(first)

    disk.remove_ballast()
    writer = store.run(drill.bootstrap)
    drill.advance()
    disk.add_ballast()
    until('the reason in the log', lambda: FULL in writer.output())
    store.call('verify')
    disk.remove_ballast()
    drill.advance()
    drill.destroy()
    drill.recover()


def test_a_restore_that_fills_the_disk_is_not_served_and_can_be_repeated(lab):
    disk = Disk(lab, 'tmpfs', 256 * MIB)
    store = Store(lab, lab.folder / 'store', disk.launcher)
    source = lab.broker()
    values = [os.urandom(MIB // 8) for _ in range(16)]
    with source.connect() as client:
        client.create_topic('large', [[1]])
        for value in values:
            client.produce('large', 0, value)
    store.take(source.bootstrap)

    # This leaves room for half of the records.
    (disk.data / 'room').write_bytes(bytes(MIB))
    disk.add_ballast()
    (disk.data / 'room').unlink()
    assert FULL in store.call('restore', '--data', disk.data, status=1).stderr
    disk.remove_ballast()
    node = disk.host(lab.adopt(Node(lab.executable, disk.data, log=lab.folder / 'restored.log')))
    with pytest.raises(NotStarted, match=' restore'):
        node.start()
    assert node.child().wait(WAIT_S) != 0

    store.call('restore', '--data', disk.data)
    node.start()
    with node.connect() as client:
        assert client.read('large') == values
