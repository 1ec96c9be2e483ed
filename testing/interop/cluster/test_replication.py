"""Fencepost as follower and as leader beside a Java broker."""
import copy
import random
import shutil
import time

import confluent_kafka
import pytest
from fencepost_harness import replicas
from fencepost_harness.waiting import WAIT_S, equal, matches, until

import kprobe as k

from .load import Load, faults

MANAGER = 'kafka_server_replicamanager_'
FOLLOWER_LAG = 'kafka_server_replicafetchermanager_maxlag'
THROTTLE_BYTES_PER_S, THROTTLED_BATCHES, BATCH_BYTES = 300_000, 60, 100_000


@pytest.mark.quick
def test_follower(lab, shared):
    """A partition of a Java leader is reassigned onto Fencepost, which is killed, stopped and restarted under load."""
    cluster, java, ours, other = shared()
    cluster.create('followed', [[java]])
    with Load(cluster, 'followed', settings={'compression.type': 'gzip'}) as load:
        cluster.reassign('followed', [[java, ours, other]])
        cluster.compare()
        ours.kill()
        other.stop()
        cluster.await_fenced(ours)
        cluster.shows('cluster', 'list-endpoints --include-fenced-brokers', rf'^{ours.id}\s.*\sfenced')
        load.flows()
        cluster.start(ours, other)
        cluster.await_in_sync('followed')
    ours.await_metric(FOLLOWER_LAG, lambda lag: lag == 0)
    ours.await_metric('kafka_server_brokertopicmetrics_replicationbytesin_total', lambda count: count > 0)
    cluster.compare()
    cluster.elect('followed', java)
    comparer_notices_damage(lab, java.replica('followed'), ours.replica('followed'), java.offset('followed'))
    judge_notices_faults(load.history)
    lab.note(str(load))


def comparer_notices_damage(lab, original, replica, high_watermark):
    """A copy of an equal replica must fail with one flipped bit, inside or outside the CRC, or without its last byte."""
    copied = shutil.copytree(replica, lab.folder / 'damaged')
    size, segment = replicas.compare([original, copied], 0, high_watermark), min(copied.glob('*.log'))
    good = segment.read_bytes()[:size]
    flipped = [good[:at] + bytes([good[at] ^ 1]) + good[at + 1:] for at in (7, 15, size - 1, random.Random(lab.seed).randrange(size))]
    for damaged in (*flipped, good[:-1], b''):
        segment.write_bytes(damaged)
        try:
            replicas.compare([original, copied], 0, high_watermark)
        except AssertionError:
            continue
        raise AssertionError(f'the comparer accepts the damaged {segment}')


def judge_notices_faults(history):
    """A good history must fail after each kind of change."""
    changes = {'lost': list.pop, 'duplicated': lambda seen: seen.append(seen[-1]), 'reordered': list.reverse, 'unexpected': lambda seen: seen.append([-1] * 4)}
    for kind, change in changes.items():
        changed = copy.deepcopy(history)
        change(changed['reread'])
        assert f'reread: {kind}' in faults(changed, 1), f'a record that is {kind} goes unnoticed'


@pytest.mark.quick
def test_leader(lab, shared):
    """Fencepost leads a Java follower: the ISR shrinks and expands, min ISR holds, and a kill loses nothing."""
    cluster, java, ours, _ = shared()
    cluster.create('strict', [[ours, java]], 'min.insync.replicas=2')
    cluster.await_in_sync('strict')
    equal(ours.write('strict', b'all'), 'NONE')
    # The follower stays unfenced, so only the leader can remove it.
    ours.proxy.cut()
    equal(ours.write('strict', b'one', acks=1), 'NONE')
    cluster.await_state('strict', leader=ours, isr=[ours])
    equal(ours.write('strict', b'refused'), 'NOT_ENOUGH_REPLICAS')
    equal(ours.values('strict'), [b'all'])
    cluster.shows('topics', '--describe --under-min-isr-partitions', rf'strict.*\sElr: {java.id}\s')
    for name in ('underreplicatedpartitions', 'underminisrpartitioncount', r'isrshrinks\w*'):
        ours.await_metric(MANAGER + name, lambda count: count >= 1)
    for name in ('fencepost_partition_follower_lag', 'kafka_server_brokertopicmetrics_replicationbytesout_total'):
        ours.await_metric(name, lambda count: count > 0)
    ours.proxy.mend()
    cluster.await_in_sync('strict')
    until('the high watermark', lambda: equal(ours.values('strict'), [b'all', b'one']))
    ours.await_metric(MANAGER + r'isrexpands\w*', lambda count: count >= 1)
    for name in ('underreplicatedpartitions', 'underminisrpartitioncount'):
        ours.await_metric(MANAGER + name, lambda count: count == 0)

    cluster.create('led', [[ours, java]], 'min.insync.replicas=2')
    with Load(cluster, 'led') as load:
        cluster.await_in_sync('led')
        ours.kill()
        cluster.await_state('led', leader=java)
        ours.start()
        load.flows()
        cluster.await_in_sync('led')
        cluster.elect('led', ours)
    lab.note(str(load))


def test_acks(shared):
    """librdkafka writes with each value of acks, to a Fencepost leader and to a Java one, and every replica gets each record."""
    cluster, java, ours, other = shared()
    cluster.create('acks', [[ours, java, other], [java, other, ours]], 'min.insync.replicas=2')
    values = [b'0', b'1', b'all']
    for count, value in enumerate(values, 1):
        producer = confluent_kafka.Producer({'bootstrap.servers': other.bootstrap, 'acks': value.decode()})
        for index in range(2):
            producer.produce('acks', value, partition=index)
        equal(producer.flush(WAIT_S), 0)
        until(f'the records with acks={value}', lambda: equal([ours.offset('acks'), java.offset('acks', partition=1)], [count] * 2))
    equal(ours.values('acks'), values)


def test_divergence(shared):
    """After an unclean election the old leader truncates: Fencepost when restarted or resumed, and Java behind Fencepost."""
    cluster, java, ours, other = shared()
    cases = [(ours, java, ours.kill, ours.start), (other, java, other.pause, other.resume), (java, ours, java.pause, java.resume)]
    for old, new, leave, come_back in cases:
        topic = f'diverged-{old.id}'
        cluster.create(topic, [[old, new]])
        equal(old.write(topic, b'shared'), 'NONE')
        cluster.compare(topic)
        old.proxy.cut()
        for _ in range(3):
            equal(old.write(topic, b'lost', b'lost too'), 'NONE')
        leave()
        cluster.await_state(topic, leader=None)
        cluster.elect(topic, new, kind='unclean')
        equal(new.write(topic, b'kept'), 'NONE')
        come_back()
        old.proxy.mend()
        cluster.compare(topic)
        cluster.elect(topic, old)
        equal(old.write(topic, b'last'), 'NONE')
        equal(old.values(topic), [b'shared', b'kept', b'last'])


def test_compacted(shared):
    """A compacted log is copied with its gaps, in both directions, and survives a kill of the follower."""
    cluster, java, ours, other = shared()
    for source, target in ((java, ours), (other, java)):
        topic = f'compacted-{source.id}'
        cluster.create(topic, [[source]], 'cleanup.policy=compact', 'segment.ms=100', 'min.cleanable.dirty.ratio=0')
        for number in range(30):
            keys = [b'same', b'%d' % number if number % 3 == 0 else b'same', b'same']
            equal(source.write(topic, b'old', b'value', b'old', keys=keys), 'NONE')
        for _ in range(2):
            time.sleep(0.2)
            equal(source.write(topic, b'new', keys=[b'same']), 'NONE')
        until('the cleaner', lambda: not any(b'\x06old' in batch for _, _, batch in replicas.batches(source.replica(topic))))
        # From here on no cleaner may change either copy.
        cluster.tool('configs', f'--alter --topic {topic} --add-config min.compaction.lag.ms=3600000')
        cluster.reassign(topic, [[target, source]])
        cluster.compare(topic)
        if target is ours:
            ours.kill()
            ours.start()
        cluster.await_in_sync(topic)
        cluster.elect(topic, target)
        equal(target.write(topic, b'newer', keys=[b'same']), 'NONE')


def test_delete_records(shared):
    """DeleteRecords reaches the followers, and a new replica starts in the middle of a batch."""
    cluster, java, ours, other = shared()
    for first, second, late in ((java, ours, other), (ours, java, other), (ours, other, java)):
        topic = f'trimmed-{first.id}-{second.id}'
        cluster.create(topic, [[first, second]])
        for _ in range(5):
            equal(first.write(topic, *[b'value'] * 10), 'NONE')
        plan = cluster.json_file([{'topic': topic, 'partition': 0, 'offset': 25}])
        matches(cluster.tool('delete-records', '--offset-json-file', plan), r'low_watermark: 25\b')
        for order in ([second, late, first], [late, first, second]):
            cluster.reassign(topic, [order])
            cluster.elect(topic, order[0])
            equal(order[0].offset(topic, k.EARLIEST), 25)
            equal(order[0].write(topic, b'more'), 'NONE')


def test_throttles(lab, shared):
    """Fencepost alone limits a reassignment, as leader and as follower, and the tool sets and removes the throttles."""
    cluster, java, ours, _ = shared()
    batch, notes = k.batch([bytes(BATCH_BYTES)]), []
    for side, source, target in (('leader', ours, java), ('follower', java, ours)):
        topic = f'throttled-{side}'
        cluster.create(topic, [[source]], f'{side}.replication.throttled.replicas=*')
        for _ in range(THROTTLED_BATCHES):
            equal(source.ask('produce', topic, batch)[0], 'NONE')
        cluster.tool('configs', f'--alter --broker {ours.id} --add-config {side}.replication.throttled.rate={THROTTLE_BYTES_PER_S}')
        began = time.monotonic()
        cluster.reassign(topic, [[source, target]], meanwhile=lambda: shows_reassignment(source, target))
        took_s, due_s = time.monotonic() - began, THROTTLED_BATCHES * BATCH_BYTES / THROTTLE_BYTES_PER_S
        notes.append(f'as {side} {took_s:.1f} s for {due_s:.0f} s of quota')
        assert took_s > due_s / 2, notes

    cluster.create('moved', [[java]])
    describe = f'--describe --broker {ours.id}'
    with Load(cluster, 'moved') as load:
        for target in (ours, java):
            cluster.reassign('moved', [[target]], '--throttle=5000000', meanwhile=lambda: cluster.shows('configs', describe, 'throttled.rate=5000000'))
            until('the throttles to go', lambda: 'throttled' not in cluster.tool('configs', describe))
            load.flows()
    until('the old replica to go', lambda: not ours.replica('moved'))
    lab.note('; '.join([*notes, str(load)]))


def shows_reassignment(source, target):
    source.await_metric(MANAGER + 'reassigningpartitions', lambda count: count == 1)
    for name in (FOLLOWER_LAG, 'kafka_server_fetcherlagmetrics_consumerlag'):
        target.await_metric(name, lambda lag: lag > 0)


def test_eligible_leaders(lab, shared):
    """The last follower to leave the ISR is elected after a clean stop, and not after a crash."""
    cluster, java, ours, other = shared()
    for topic, leave in (('stopped', ours.stop), ('killed', ours.kill)):
        cluster.create(topic, [[java, other, ours]], 'min.insync.replicas=2')
        equal(java.write(topic, b'on three'), 'NONE')
        other.stop()
        cluster.await_state(topic, isr=[java, ours])
        equal(java.write(topic, b'on two'), 'NONE')
        leave()
        cluster.shows('topics', f'--describe --topic {topic}', rf'\sElr: {ours.id}\s')
        java.kill()
        other.start()
        cluster.await_state(topic, leader=None)
        ours.start()
        if topic == 'killed':
            cluster.shows('topics', f'--describe --topic {topic}', rf'Leader: none.*\sElr: {java.id}\s')
            java.start()
        elected = java if topic == 'killed' else ours
        cluster.await_state(topic, leader=elected)
        until(f'all acknowledged records on broker {elected.id}', lambda: equal(elected.values(topic), [b'on three', b'on two']))
        java.start()
