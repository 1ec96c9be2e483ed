"""Peers fence a dead broker, and an intact one returns at once. A session that outlasts the test shows that neither waits for its end."""
import os
import shutil
import signal

import pytest
from fencepost_harness.disk import Disk
from fencepost_harness.waiting import equal, matches, until

pytestmark = pytest.mark.only_ours

ENDLESS_SESSION = 'broker.session.timeout.ms=3600000'
TOPIC = 'orders'
VALUES = [b'%d' % number for number in range(20)]


def start(cluster, *nodes):
    cluster.start(*nodes)
    cluster.create(TOPIC, [nodes], 'min.insync.replicas=2')
    cluster.await_in_sync(TOPIC)
    return nodes


def leader(cluster):
    return cluster.node(cluster.entry().partitions(TOPIC)[0].leader)


def write(cluster, values):
    node = leader(cluster)
    cluster.await_state(TOPIC, leader=node)
    with node.connect() as client:
        for value in values:
            client.produce(TOPIC, 0, value)


def await_values(cluster, values):
    def has_values():
        with leader(cluster).connect() as client:
            return equal(client.read(TOPIC), values)
    until('the acknowledged records', has_values)


def verdict(node):
    return node.events('this broker is', 'intact')[-1]


def on_disk(lab, cluster, node_id, kind):
    disk = Disk(lab, kind, name=f'disk-{node_id}')
    return disk, disk.host(cluster.broker(node_id, f'log.dirs={disk.data}'))


@pytest.mark.quick
def test_fast_failover(lab):
    """A leader and a follower are fenced after a kill, and are in sync again after a kill or a shutdown."""
    cluster = lab.cluster(ENDLESS_SESSION)
    nodes = start(cluster, *map(cluster.broker, (11, 12, 13)))
    rounds = [(nodes[0], signal.SIGKILL), (nodes[2], signal.SIGKILL), (nodes[1], signal.SIGTERM), (nodes[1], signal.SIGKILL), (nodes[0], signal.SIGTERM)]
    for node, how in rounds:
        write(cluster, VALUES)
        node.end(how)
        cluster.await_fenced(node)
        write(cluster, VALUES)
        node.start()
        cluster.await_in_sync(TOPIC)
        matches(verdict(node), 'is intact')
    await_values(cluster, VALUES * 2 * len(rounds))


@pytest.mark.newest
def test_blackout(lab):
    """All brokers lose their power under fsync. Any two serve every record."""
    cluster = lab.cluster('fencepost.durability=fsync')
    disks, nodes = zip(*(on_disk(lab, cluster, *each) for each in ((11, 'ext4'), (12, 'xfs'), (13, 'ext4'))), strict=True)
    start(cluster, *nodes)
    for count, absent in enumerate(nodes, 1):
        write(cluster, VALUES)
        for node in nodes:
            node.pause()
        for node, disk in zip(nodes, disks, strict=True):
            node.kill()
            disk.cut_power()
        returning = cluster.start(*(node for node in nodes if node is not absent))
        cluster.await_state(TOPIC, isr=returning)
        await_values(cluster, VALUES * count)
        for node in returning:
            matches(verdict(node), 'is intact.*fsync')
        absent.start()
        cluster.await_in_sync(TOPIC)


@pytest.mark.newest
def test_lost_tail(lab):
    """An eligible leader replica loses acknowledged records without a reboot. It returns first, and is not elected."""
    cluster = lab.cluster()
    disk, victim = on_disk(lab, cluster, 12, 'ext4')
    last, _ = start(cluster, cluster.broker(11), victim)
    # It has no replica. It fences the others, and shows the metadata.
    cluster.start(cluster.broker(13))
    backup = lab.folder / 'backup'
    segment = f'{TOPIC}-0/{0:020}.log'
    losses = [(disk.cut_power, 'page-cache'),
              (lambda: os.truncate(disk.data / segment, (backup / segment).stat().st_size), 'lacks records'),
              (lambda: shutil.copytree(backup, disk.data, dirs_exist_ok=True), 'copied or restored')]
    for count, (lose, reason) in enumerate(losses, 1):
        write(cluster, VALUES)
        victim.pause()
        shutil.copytree(disk.data, backup, dirs_exist_ok=True)
        victim.resume()
        cluster.await_in_sync(TOPIC)
        write(cluster, VALUES)
        for node in (victim, last):
            node.kill()
            cluster.await_fenced(node)
        lose()
        victim.start()
        matches(verdict(victim), f'is not intact.*{reason}')
        cluster.await_state(TOPIC, leader=None)
        last.start()
        cluster.await_in_sync(TOPIC)
        await_values(cluster, VALUES * 2 * count)
