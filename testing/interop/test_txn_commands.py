"""Runs `fencepost txn` against Fencepost and Apache Kafka, then times `txn hanging` and Kafka's `find-hanging` on the same Kafka."""
import json
import resource
import statistics
import subprocess
import time

import kprobe as k
import pytest
from fencepost_harness.paths import KAFKA

# Without verification a broker accepts a batch that the coordinator does not know about. Small indexes keep 10,000 partitions cheap.
SETTINGS = 'transaction.partition.verification.enable=false', 'fencepost.hanging.transactions=report', 'log.index.size.max.bytes=4096'
HOUR_MS, TIMEOUT_MS = 3_600_000, 900_000
PARTITIONS, TOPIC_PARTITIONS = 10_000, 100
OUR_RUNS_PER_ROUND = 10


def timed(command, status=0):
    """Returns the output and the seconds from the start of the process to its end."""
    began = time.perf_counter()
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True)
    seconds = time.perf_counter() - began
    assert done.returncode == status, f'{command}: status {done.returncode}\n{done.stdout}{done.stderr}'
    return done.stdout, seconds


def work_s():
    """The processor time of all children that have ended."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def expect(rows, fields, wanted):
    found = [tuple(row[field] for field in fields.split()) for row in rows]
    assert found == wanted, f'{fields}: {found}, not {wanted}'


class Stage:
    """A broker, and the two tools pointed at it."""

    def __init__(self, executable, node, is_kafka):
        self.is_kafka = is_kafka
        self.executable, self.probe = executable, node.probe()
        self.bootstrap = node.bootstrap
        self.create('orders', 4)
        self.probe.find_coordinator('anybody')
        self.probe.find_coordinator('readers', kind=0)

    def create(self, topic, partitions):
        assert self.probe.create_topic(topic, partitions) == 'NONE' and self.probe.wait_topic(topic, partitions, 120)

    def ours(self, line, status=0):
        printed, self.seconds = timed([self.executable, *line.split(), '-b', self.bootstrap, '-o', 'json'], status)
        return json.loads(printed)['data'] if printed else None

    def kafkas(self, line):
        printed, self.seconds = timed([KAFKA, 'tool', 'transactions', '--bootstrap-server', self.bootstrap, *line.split()])
        return [row.split() for row in printed.splitlines() if '\t' in row][1:]

    def write(self, name, topic, partition, hangs=False, producer_id=None):
        """Writes one record with an old timestamp. Produce v9 does not add the partition at the coordinator."""
        _, pid, epoch = (None, producer_id, 0) if producer_id else self.probe.init_pid(name, timeout_ms=TIMEOUT_MS)
        if not hangs:
            self.probe.add_partitions(name, pid, epoch, {topic: [partition]})
        batch = k.batch([name.encode()], pid, epoch, 0, transactional=True, timestamp=int(time.time() * 1000) - HOUR_MS)
        assert self.probe.produce(topic, batch, partition, txn_id=name)[0] == 'NONE'
        return name, pid, epoch

    def end(self, producer, commit):
        self.probe.end_txn(*producer, commit)
        self.probe.wait_txn(producer[0], ['CompleteCommit', 'CompleteAbort'])


def views(s):
    """orders/0 has a commit, an abort, a hang and a commit; 1 a live transaction; 2 a hang without an id; 3 a commit"""
    s.end(s.write('first', 'orders', 0), True)
    s.end(s.write('second', 'orders', 0), False)
    s.write('lost', 'orders', 0, hangs=True)
    s.end(s.write('third', 'orders', 0), True)
    s.write('nobody', 'orders', 2, hangs=True, producer_id=777_777)
    done, live = s.write('done', 'orders', 3), s.write('live', 'orders', 1)
    for (name, pid, epoch), offsets in ((done, {('orders', 0): 4, ('orders', 3): 1}), (live, {('orders', 3): 2})):
        s.probe.add_offsets(name, pid, epoch, 'readers')
        s.probe.txn_offset_commit(name, 'readers', pid, epoch, offsets)
    s.end(done, True)
    expect(s.ours('txn hanging', 1)['transactions'], 'partition start_offset', [(0, 4), (2, 0)])
    expect(s.ours('txn list --open')['transactions'], 'transactional_id state', [('live', 'Ongoing')])
    expect(s.ours('txn list --pattern f.*')['transactions'], 'transactional_id age_ms', [('first', None)])
    expect(s.ours('txn describe live')['partitions'], 'topic marker', [('__consumer_offsets', 'not_due'), ('orders', 'not_due')])
    expect(s.ours('txn describe-producers orders/1')['producers'], 'transactional_id start_offset', [('live', 0)])
    for place, status, holder, offset in (('orders/0', 1, ('lost', 'hanging'), 4), ('__consumer_offsets', 0, ('live', 'ongoing'), None)):
        [held] = s.ours(f'txn who-holds {place}', status)['partitions']
        expect([held['holder']], 'transactional_id verdict', [holder])
        expect(held['waiting_groups'], 'group_id committed_offset', [('readers', offset)])
    outcomes = 'committed commit_marker aborted abort_marker undecided committed commit_marker'.split()
    expect(s.ours('txn records orders/0')['records'], 'outcome visible', [(outcome, at == 0) for at, outcome in enumerate(outcomes)])
    expect(s.ours('txn timeline orders/0')['spans'], 'first_offset marker_offset', [(0, 1), (2, 3), (4, None), (5, 6)])
    offsets = s.ours('group describe readers')['groups'][0]['offsets']
    staged = 'an offset is staged by an open transaction' if s.is_kafka else 'offset 2 staged by live'
    others = '2 other partitions with records and no commit'
    expect(offsets, 'note unstable', [('3 behind an open transaction', False), (f'1 left: marker only; {others}; {staged}', True)])


# Covers: operator/checklist-4
def lag(s):
    """txn lag gives the numbers of the Java probe"""
    gaps = json.loads(timed([KAFKA, 'lso-gap', s.bootstrap, 'orders'])[0].splitlines()[-1])
    assert gaps == [3, 1, 1, 0], gaps
    expect(s.ours('txn lag orders')['partitions'], 'lag', [(gap,) for gap in gaps])


def actions(s):
    """both ways to abort, the refusal of a live transaction, and fencing"""
    s.ours('txn abort orders/1 --start-offset 0 --yes', 1)
    s.ours('txn abort orders/0 --start-offset 4 --dry-run')
    expect(s.ours('txn lag orders')['partitions'], 'lag', [(3,), (1,), (1,), (0,)])
    s.ours('txn abort orders/0 --start-offset 4 --yes')
    s.ours('txn abort orders/2 --producer-id 777777 --producer-epoch 0 --coordinator-epoch -1 --yes')
    s.ours('txn fence live --yes')
    assert s.ours('txn who-holds')['partitions'] == s.ours('txn hanging')['transactions'] == []


def race(s, partitions):
    """Every partition has a producer. Every tenth topic has a live and a hanging transaction. The tools take turns. Returns the result."""
    wanted, (_, pid, epoch) = [], s.probe.init_pid()
    batch = k.batch([b'plain'], pid, epoch, 0)
    for number in range(max(1, partitions // TOPIC_PARTITIONS)):
        s.create(topic := f'wide-{number:03}', TOPIC_PARTITIONS)
        assert all(s.probe.produce(topic, batch, index)[0] == 'NONE' for index in range(TOPIC_PARTITIONS))
        if number % 10 == 0:
            s.write(f'live-{number}', topic, 1)
            wanted.append((topic, 2, int(s.write(f'lost-{number}', topic, 2, hangs=True)[1]), 1))
    ours, kafkas, our_work = [], [], []
    for _ in range(5 if partitions >= PARTITIONS else 1):
        rows = s.kafkas('find-hanging --broker-id 1')
        kafkas.append(s.seconds)
        assert sorted((row[0], int(row[1]), int(row[2]), int(row[5])) for row in rows) == wanted, rows
        for _ in range(OUR_RUNS_PER_ROUND):
            before = work_s()
            view = s.ours('txn hanging', 1)
            our_work.append(work_s() - before)
            ours.append(s.seconds)
            expect(view['transactions'], 'topic partition producer_id start_offset', wanted)
    for name, times in (('kafka-transactions.sh find-hanging', kafkas), ('fencepost txn hanging', ours), ('  its processor time', our_work)):
        print(f'{name}: median {statistics.median(times) * 1000:.1f} ms of {len(times)} runs, {min(times) * 1000:.1f} to {max(times) * 1000:.1f} ms')
    ratio = statistics.median(kafkas) / statistics.median(ours)
    return f'{ratio:.0f} times faster on {view["partitions_examined"]} partitions of Apache Kafka; both found the {len(wanted)} hanging'


@pytest.mark.check('txn commands')
@pytest.mark.only_ours
@pytest.mark.parametrize('scenario', ['fencepost', 'kafka'])
def test_the_commands(lab, scenario):
    on_kafka = scenario == 'kafka'
    # The step `lag` runs Kafka's client against either broker.
    lab.kafka()
    stage = Stage(lab.executable, lab.broker(*SETTINGS, kafka=on_kafka), on_kafka)
    for step in (views, lag, actions):
        step(stage)
    stage.ours('txn history live', 4 if on_kafka else 0)
    if on_kafka:
        lab.note(race(stage, lab.options.partitions or PARTITIONS))
