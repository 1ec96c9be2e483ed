"""The last leader starts while one of its two log directories is on a read-only file system, and again after that is repaired."""
import shutil
import subprocess

import pytest
from fencepost_harness.disk import Disk
from fencepost_harness.waiting import equal, until

from .test_directories import plan

pytestmark = pytest.mark.newest


def two_disks(lab, cluster):
    """A broker whose second log directory is on a disk of its own."""
    disk, node = Disk(lab, 'ext4'), cluster.broker(11, formatted=False)
    first, second = node.folder / 'first', disk.data / 'second'
    node.set(f'log.dirs={first},{second}', f'metadata.log.dir={node.data}')
    node.format()
    return disk, disk.host(node), first, second


def restart_read_only(cluster, disk, node):
    """Starts the broker without its second directory, stops it, and starts it with both."""
    def remount(mode):
        subprocess.run([*disk.launcher, 'mount', '-o', f'remount,{mode}', disk.data.parent], check=True)

    remount('ro')
    cluster.start(node)
    node.await_metric('kafka_log_logmanager_offlinelogdirectorycount', lambda count: count == 1)
    node.stop()
    remount('rw')
    cluster.start(node)


def test_unwritten_replicas(lab):
    """A power cut has taken an empty replica from each directory. Both partitions get their leader back."""
    cluster = lab.cluster()
    disk, last, first, second = two_disks(lab, cluster)
    other = cluster.broker(1, java=True)
    cluster.start(other, last)
    cluster.create('new', [[last, other], [last, other]])
    replicas = [until(f'a replica in {directory}', lambda directory=directory: next(directory.glob('new-*'), None)) for directory in (first, second)]
    other.stop()
    last.kill()
    for replica in replicas:
        shutil.rmtree(replica)
    restart_read_only(cluster, disk, last)
    cluster.start(other)
    for partition in range(2):
        cluster.await_state('new', partition, leader=last, isr=[last, other])
    equal(last.write('new', b'one'), 'NONE')
    cluster.await_in_sync('new')


def test_interrupted_moves(lab):
    """One replica was moving to the read-only directory and one away from it. Neither partial copy replaces its source."""
    cluster = lab.cluster()
    disk, last, first, second = two_disks(lab, cluster)
    other = cluster.broker(1, java=True)
    cluster.start(other, last)
    cluster.create('moving', [[last, other], [last, other]])
    values = [b'%d' % number * 100_000 for number in range(50)]
    for partition in range(2):
        cluster.await_state('moving', partition, leader=last)
        with last.connect() as client:
            for value in values:
                client.produce('moving', partition, value)
    destinations = [second if (first / f'moving-{partition}').exists() else first for partition in range(2)]
    cluster.tool('reassign-partitions', f'--execute {plan(cluster, "moving", last, other, *destinations)} --replica-alter-log-dirs-throttle 10000')
    until('a partial copy in each directory', lambda: all([*directory.glob('moving-*-future')] for directory in (first, second)))
    other.stop()
    last.kill()
    equal([len([*directory.glob('moving-*')]) for directory in (first, second)], [2, 2])
    restart_read_only(cluster, disk, last)
    cluster.start(other)
    for partition in range(2):
        cluster.await_state('moving', partition, leader=last, isr=[last, other])
        with last.connect() as client:
            equal(client.read('moving', partition) == values, True)
