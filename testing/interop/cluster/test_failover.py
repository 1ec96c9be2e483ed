"""Peers fence a dead broker, and a restarted one returns at once. A session that outlasts the test shows that neither waits for its end."""
import os
import shutil
import signal
import subprocess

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
        matches(verdict(node), 'is intact' if how == signal.SIGTERM else 'is not intact')
    await_values(cluster, VALUES * 2 * len(rounds))


def black_out(cluster, order):
    """Ends the brokers one after the other, with no write in between. The last is the last known leader, and the one before its witness."""
    for node in order:
        node.kill()
        cluster.await_fenced(node)


def run(cluster, node, *words):
    done = subprocess.run([cluster.executable, *words, '-b', node.bootstrap], stdin=subprocess.DEVNULL, capture_output=True, text=True)
    return done.stdout + done.stderr


@pytest.mark.newest
def test_a_device_goes_back_in_a_blackout(lab):
    """Whichever of the three it is, the cluster returns by itself with every record."""
    cluster = lab.cluster()
    disks, nodes = zip(*(on_disk(lab, cluster, *each) for each in ((11, 'ext4'), (12, 'xfs'), (13, 'ext4'))), strict=True)
    start(cluster, *nodes)
    # It has no replica. It fences the others, and shows the metadata.
    cluster.start(cluster.broker(14))
    for count, restored in enumerate(disks, 1):
        restored.take_snapshot()
        write(cluster, VALUES)
        black_out(cluster, nodes)
        for disk in disks:
            disk.cut_power(goes_back=disk is restored)
        cluster.start(*reversed(nodes))
        cluster.await_in_sync(TOPIC)
        await_values(cluster, VALUES * count)


@pytest.mark.newest
@pytest.mark.parametrize('is_elected', [False, True])
def test_doctor_names_the_longest_log_and_its_election(lab, is_elected):
    """The witness stays away. If it has returned for a moment, the controller has elected the restored broker, which waits."""
    cluster = lab.cluster()
    restored, other, witness = start(cluster, *map(cluster.broker, (11, 12, 13)))
    cluster.start(cluster.broker(14))
    restored.pause()
    shutil.copytree(restored.data, lab.folder / 'snapshot')
    restored.resume()
    write(cluster, VALUES)
    black_out(cluster, [other, witness, restored])
    shutil.rmtree(restored.data)
    (lab.folder / 'snapshot').rename(restored.data)
    if is_elected:
        witness.start()
        black_out(cluster, [witness])
    cluster.start(restored, other)
    until('a diagnosis', lambda: matches(run(cluster, other, 'doctor'), f'(?s){TOPIC}/0 is offline; .* broker {other.id} has the longest log, up to offset 20'
                                         f'.*start broker {witness.id}; or `fencepost leader elect {TOPIC}/0 --unclean'))
    matches(run(cluster, other, 'leader', 'elect', f'{TOPIC}/0', '--unclean', '--yes'), 'elected')
    cluster.await_state(TOPIC, isr=[restored, other])
    await_values(cluster, VALUES)


@pytest.mark.newest
def test_a_witness_without_its_disk_is_awaited(lab):
    """The only replica with the records is offline on a live broker. `doctor` says so, and the records return with the disk."""
    cluster = lab.cluster()
    restored, witness = cluster.broker(11), cluster.broker(12, formatted=False)
    witness.set(f'log.dirs={witness.folder}/first,{witness.folder}/second', f'metadata.log.dir={witness.data}')
    witness.format()
    start(cluster, restored, witness)
    cluster.start(cluster.broker(14))
    restored.pause()
    shutil.copytree(restored.data, lab.folder / 'snapshot')
    restored.resume()
    write(cluster, VALUES)
    black_out(cluster, [witness, restored])
    shutil.rmtree(restored.data)
    (lab.folder / 'snapshot').rename(restored.data)
    [disk] = (replica.parent for replica in witness.folder.glob(f'*/{TOPIC}-0'))
    away = disk.rename(lab.folder / 'away')
    disk.touch()
    cluster.start(witness, restored)
    until('a diagnosis', lambda: matches(run(cluster, restored, 'doctor'), f'(?s){TOPIC}/0 is offline; broker {witness.id} cannot read its replica'
                                         f'.*bring back the disk of broker {witness.id}.*loses what only it has'))
    witness.stop()
    disk.unlink()
    away.rename(disk)
    witness.start()
    cluster.await_in_sync(TOPIC)
    await_values(cluster, VALUES)


@pytest.mark.newest
def test_lost_tail(lab):
    """An eligible leader replica loses acknowledged records without a reboot. It returns first, and is not elected."""
    cluster = lab.cluster()
    last, victim = start(cluster, cluster.broker(11), cluster.broker(12))
    cluster.start(cluster.broker(13))
    backup = lab.folder / 'backup'
    segment = f'{TOPIC}-0/{0:020}.log'

    def restore():
        shutil.copytree(backup, victim.data, dirs_exist_ok=True)
    losses = [(victim.kill, restore, 'did not shut down cleanly'),
              (victim.stop, lambda: os.truncate(victim.data / segment, (backup / segment).stat().st_size), 'may lack records'),
              (victim.stop, restore, 'restored')]
    for count, (end, lose, reason) in enumerate(losses, 1):
        write(cluster, VALUES)
        shutil.rmtree(backup, ignore_errors=True)
        victim.pause()
        shutil.copytree(victim.data, backup)
        victim.resume()
        cluster.await_in_sync(TOPIC)
        write(cluster, VALUES)
        end()
        cluster.await_fenced(victim)
        last.stop()
        lose()
        victim.start()
        matches(verdict(victim), f'is not intact.*{reason}')
        cluster.await_state(TOPIC, leader=None)
        last.start()
        cluster.await_in_sync(TOPIC)
        await_values(cluster, VALUES * 2 * count)
