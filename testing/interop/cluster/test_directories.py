"""A Fencepost broker with two log directories and a separate metadata directory, beside a Java broker."""
import json
import subprocess

import pytest
from fencepost_harness.waiting import equal, matches, until

from .load import Load


def test_directories(lab):
    """Replicas are spread, moved and cordoned with Kafka's tools, a disk vanishes and is replaced, and a damaged replica is copied again."""
    cluster = lab.cluster('replica.high.watermark.checkpoint.interval.ms=500')
    java, ours = cluster.broker(1, java=True), cluster.broker(11, formatted=False)
    first, second = ours.folder / 'first', ours.folder / 'second'
    ours.set(f'log.dirs={first},{second}', f'metadata.log.dir={ours.data}')
    ours.format()
    cluster.start(java, ours)
    cluster.create('spread', [[ours, java], [ours, java]])
    equal(described(cluster, ours), {'first': ['spread-0'], 'second': ['spread-1']})
    with Load(cluster, 'spread') as load:
        move(cluster, ours, java, first, second)
        load.flows()
        lose_disk(cluster, ours, java, second, load)
        damage(cluster, ours, java)
    arrive(cluster, ours, java, first)
    if not lab.release().version.startswith('4.1'):
        cordon(cluster, ours)
    lab.note(str(load))


def described(cluster, broker):
    """The error, or else the replicas, of each directory as kafka-log-dirs shows them."""
    output = cluster.tool('log-dirs', f'--describe --broker-list {broker.id} --topic-list spread')
    found = json.loads(matches(output, r'^\{.*')[0])['brokers'][0]['logDirs']
    return {one['logDir'].rsplit('/')[-1]: one['error'] or sorted(row['partition'] + '-future' * row['isFuture'] for row in one['partitions'])
            for one in found}


def plan(cluster, topic, ours, java, *destinations):
    rows = [{'topic': topic, 'partition': index, 'replicas': [ours.id, java.id], 'log_dirs': [str(path), 'any']} for index, path in enumerate(destinations)]
    return f'--reassignment-json-file {cluster.json_file(rows)}'


def move(cluster, ours, java, first, second):
    """The two replicas change places."""
    swap = plan(cluster, 'spread', ours, java, second, first)
    cluster.tool('reassign-partitions', f'--execute {swap} --replica-alter-log-dirs-throttle 1000000')
    until('the moves', lambda: equal(cluster.tool('reassign-partitions', f'--verify {swap}').count('completed successfully'), 2))
    equal(described(cluster, ours), {'first': ['spread-1'], 'second': ['spread-0']})
    cluster.compare('spread')


@pytest.mark.only_ours
@pytest.mark.leaves_no_replicas('it damages both replicas')
def test_last_replica(lab):
    """`repair` cuts a log by default only if another replica was in sync, and then leaves no hole in it unless it is named."""
    cluster = lab.cluster()
    last, other = cluster.start(cluster.broker(11), cluster.broker(12))
    cluster.create('orders', [[last, other]])
    for value in b'damaged', b'intact':
        equal(last.write('orders', value), 'NONE')
    other.stop()
    last.stop()

    def repair(node, *options):
        return subprocess.run([cluster.executable, 'repair', '--config', node.properties, '--all', '--yes', *options], capture_output=True, text=True)

    for node, status in (other, 0), (last, 2):
        log = min(node.replica('orders', 0).glob('*.log'))
        log.write_bytes(log.read_bytes().replace(b'damaged', b'DAMAGED'))
        equal(repair(node, '--dry-run').returncode, 0)
        if node is other:
            holed = repair(node, '--keep', 'intact')
            equal((holed.returncode, 'orders/0' in holed.stderr, b'DAMAGED' in log.read_bytes()), (2, True, True))
        done = repair(node)
        equal((done.returncode, 'needs --keep' in done.stderr, b'intact' in log.read_bytes()), (status, node is last, node is last))
    equal((repair(last, '--keep', 'intact').returncode, b'intact' in log.read_bytes()), (0, True))


def lose_disk(cluster, ours, java, directory, load):
    """The controller takes away exactly the replica that was moved there."""
    directory.rename(directory.with_name('unmounted'))
    cluster.await_state('spread', 0, leader=java, isr=[java])
    cluster.await_state('spread', 1, leader=ours, isr=[ours, java])
    matches(described(cluster, ours)['second'], 'KafkaStorageException')
    for name in ('log_logmanager_offlinelogdirectorycount', 'log_logmanager_logdirectoryoffline', 'server_replicamanager_offlinereplicacount'):
        equal(ours.metric(f'kafka_{name}'), 1)
    load.flows()
    ours.stop()
    ours.start()
    cluster.await_state('spread', 1, isr=[ours, java])
    equal((ours.replica('spread', 0), directory.exists()), (None, False))
    ours.stop()
    subprocess.run([cluster.executable, 'format', '--config', ours.properties, '--ignore-formatted'], check=True, capture_output=True)
    ours.start()
    cluster.await_in_sync('spread')


def damage(cluster, ours, java):
    ours.stop()
    min(ours.replica('spread', 0).glob('*.log')).write_bytes(b'')
    for keep, warns in (([], True), (['--keep', 'prefix'], False)):
        planned = subprocess.run([cluster.executable, 'repair', 'spread/0', '--config', ours.properties, '--dry-run', *keep],
                                 check=True, capture_output=True, text=True)
        equal('use --keep intact' in planned.stderr, warns)
    ours.start()
    ours.await_metric('fencepost_replica_recopies_total', lambda count: count == 1)
    cluster.await_in_sync('spread')
    until('a complete replica', lambda: not any(one.offline_replicas for one in java.metadata(['spread']).topics[0].partitions))


def arrive(cluster, ours, java, directory):
    """Replicas that come from another broker end up in the requested directory."""
    cluster.create('arriving', [[java], [java]])
    equal(java.write('arriving', b'one'), 'NONE')
    cluster.tool('reassign-partitions', '--execute ' + plan(cluster, 'arriving', ours, java, directory, directory))
    until('the new replicas', lambda: all((directory / f'arriving-{index}').is_dir() for index in range(2)))


def cordon(cluster, ours):
    cluster.tool('configs', f'--alter --broker {ours.id} --add-config cordoned.log.dirs=*')
    ours.await_metric('kafka_log_logmanager_cordonedlogdirectorycount', lambda count: count == 2)
    names = (f'refused{number}' for number in range(1000))
    until('the cordon', lambda: matches(cluster.tool('topics', f'--create --topic {next(names)} --replication-factor 2', ok=None),
                                        'InvalidReplicationFactor|cannot be reached'))
