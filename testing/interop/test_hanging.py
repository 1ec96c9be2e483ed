"""Makes the twelve kinds of hanging transaction of docs/design/hanging.md with raw requests, and times their detection.

Fencepost runs in heal mode. It gets `--rounds` hanging transactions, at least one of each kind, among ten times as many healthy ones on
the same partitions. The time runs from sending the last request of a kind until its event is in the broker's log.

Apache Kafka gets one of each kind, and its gauge PartitionsWithLateTransactionsCount is read over JMX. The gauge waits for
`transaction.max.timeout.ms` plus five minutes, so that setting is lowered from 15 minutes to 5 seconds in Kafka's favor.
`--scenario fencepost` leaves Kafka out.
"""
import concurrent.futures
import math
import os
import re
import subprocess
import time

import kprobe as k
import pytest
from fencepost_harness.process import free_port

TOPIC, OTHER = 'hanging', 'other'
TIMEOUT_MS, EXPIRATION_MS, HEALTHY_PER_ROUND = 5_000, 4_000, 10
LIMIT_S, PATIENCE_S, KAFKA_PATIENCE_S, POLL_S = 1, 20, 400, 0.002
# Healthy transactions stay open for longer than the broker waits before it reviews them.
HEALTHY_OPEN_S = 0.4
SETTINGS = ('transaction.partition.verification.enable=false', f'transactional.id.expiration.ms={EXPIRATION_MS}',
            f'transaction.max.timeout.ms={TIMEOUT_MS}')
KAFKA_SETTINGS = ('transaction.abort.timed.out.transaction.cleanup.interval.ms=200', 'offsets.topic.num.partitions=1',
                  'transaction.remove.expired.transaction.cleanup.interval.ms=500', 'transaction.state.log.num.partitions=1')
GAUGE = 'kafka.server:type=ReplicaManager,name=PartitionsWithLateTransactionsCount'


def wait(condition, what):
    deadline = time.monotonic() + PATIENCE_S
    while not (found := condition()):
        assert time.monotonic() < deadline, f'not within {PATIENCE_S} s: {what}'
        time.sleep(POLL_S)
    return found


class Producer:
    """A transactional id that writes to one partition. `kept` has the values that a consumer must get."""

    def __init__(self, probe, name, partition):
        self.probe, self.name, self.partition, self.kept, self.sequence, self.sent_at = probe, name, partition, [], 0, None
        self.pid, self.epoch = self.init()

    def init(self, timeout_ms=TIMEOUT_MS):
        error, pid, epoch = self.probe.init_pid(self.name, timeout_ms)
        assert error == 'NONE', (self.name, error)
        return pid, epoch

    def add(self, topic=TOPIC):
        added = self.probe.add_partitions(self.name, self.pid, self.epoch, {topic: [self.partition]})
        assert set(added.values()) == {'NONE'}, (self.name, added)

    def write(self, kept=False, ahead=0, version=9):
        value = f'{self.name}/{self.sequence}'.encode()
        batch = k.batch([value], self.pid, self.epoch + ahead, 0 if ahead else self.sequence, transactional=True)
        self.sent_at = time.monotonic()
        error = self.probe.produce(TOPIC, batch, self.partition, txn_id=self.name, version=version)[0]
        assert error == 'NONE', (self.name, error)
        self.sequence += 1
        self.kept += [value] if kept else []

    def end(self, commit, version=3):
        self.sent_at = time.monotonic()
        error = self.probe.end_txn(self.name, self.pid, self.epoch, commit, version)[0]
        assert error == 'NONE', (self.name, error)

    def wait_for(self, *states):
        assert self.probe.wait_txn(self.name, states)['state'] in states, (self.name, states)

    def transact(self, commit):
        self.add()
        self.write(kept=commit)
        self.end(commit)
        self.wait_for('CompleteCommit', 'CompleteAbort')


def no_transaction(p):
    p.write()


def never_added(p):
    p.add(OTHER)
    p.write()
    p.end(True)


def late_after_abort(p):
    p.transact(False)
    p.write()


def late_after_commit(p):
    p.transact(True)
    p.write()


def late_after_timeout(p):
    p.pid, p.epoch = p.init(timeout_ms=200)
    p.add(OTHER)
    p.wait_for('CompleteAbort')
    p.write()


def replaced_instance(p):
    p.init()
    p.write()


def epoch_never_issued(p):
    p.write(ahead=5)


def no_transactional_id(p):
    _, p.pid, p.epoch = p.probe.init_pid()
    p.write()


def expired_id(p):
    p.transact(True)
    p.wait_for('')
    p.write()


def offsets(p):
    p.sent_at = time.monotonic()
    assert set(p.probe.txn_offset_commit(p.name, p.name, p.pid, p.epoch, {(TOPIC, 0): 7}).values()) == {'NONE'}


def producer_epoch_refuses_marker(p):
    p.add()
    p.write()
    p.write(ahead=5)
    p.end(False)


def coordinator_epoch_refuses_marker(p):
    p.probe.write_markers(p.pid, p.epoch, False, {TOPIC: [p.partition]}, coordinator_epoch=1_000)
    p.add()
    p.write(kept=True)
    p.end(True)


KINDS = (no_transaction, never_added, late_after_abort, late_after_commit, late_after_timeout, replaced_instance, epoch_never_issued,
         no_transactional_id, expired_id, offsets, producer_epoch_refuses_marker, coordinator_epoch_refuses_marker)


def prepare(probe):
    for topic in TOPIC, OTHER:
        assert probe.create_topic(topic, len(KINDS)) == 'NONE' and probe.wait_topic(topic, len(KINDS))
    for kind in k.GROUP, k.TRANSACTION:
        probe.find_coordinator('any', kind)
    return probe


def hang(probe, number):
    """Makes one hanging transaction. Each kind has its own partition."""
    index = number % len(KINDS)
    producer = Producer(probe, f'{KINDS[index].__name__}-{number}', index)
    KINDS[index](producer)
    return producer


def healthy(probe, number):
    """Runs some slow transactions of both versions, and returns their producers."""
    producers = [Producer(probe, f'healthy-{number}-{n}', number % len(KINDS)) for n in range(HEALTHY_PER_ROUND)]
    for n, producer in enumerate(producers):
        if n % 2:
            producer.add()
        producer.write(kept=n % 5 != 0, version=9 if n % 2 else 12)
    time.sleep(HEALTHY_OPEN_S)
    for n, producer in enumerate(producers):
        producer.end(bool(producer.kept), version=3 if n % 2 else 5)
    return producers


class Events:
    """Follows the broker's log, and lists the producer ids of two events."""

    def __init__(self, log):
        self.log, self.rest, self.pids = log, '', {'txn.hanging_detected': [], 'txn.healed': []}

    def of(self, name):
        *lines, self.rest = (self.rest + self.log.read()).split('\n')
        for event, pids in self.pids.items():
            pids += [int(re.search(r'\bproducer_id=(\d+)', line)[1]) for line in lines if event in line]
        return self.pids[name]

    def seconds_until(self, name, producer):
        wait(lambda: producer.pid in self.of(name), f'{name} of {producer.name}')
        return time.monotonic() - producer.sent_at


def visible(probe, partition):
    """What a read_committed consumer gets, once nothing is open."""
    wait(lambda: probe.lso(TOPIC, partition) == probe.hw(TOPIC, partition), f'partition {partition} is stable')
    fetched, skipping = probe.fetch(TOPIC, 0, partition, k.READ_COMMITTED, max_bytes=1 << 25), set()
    for batch in fetched['batches']:
        skipping |= {pid for pid, first in fetched['aborted'] if first == batch['base']}
        if batch['control']:
            skipping.discard(batch['pid'])
        elif batch['pid'] not in skipping:
            yield from (value for _, value in batch['records'])


def p99(values):
    return sorted(values)[math.ceil(len(values) * 0.99) - 1]


def on_fencepost(lab, rounds):
    """Returns the 99th percentile of the time to detection."""
    hung, sound, detected, healed = [], [], [], []
    with lab.broker(*SETTINGS, 'fencepost.hanging.transactions=heal', name='fencepost') as node:
        probe, second = prepare(node.probe()), node.probe()
        with node.log.open() as log, concurrent.futures.ThreadPoolExecutor(1) as pool:
            events = Events(log)
            for number in range(rounds):
                beside = pool.submit(healthy, second, number)
                hung.append(hang(probe, number))
                detected.append(events.seconds_until('txn.hanging_detected', hung[-1]))
                healed.append(events.seconds_until('txn.healed', hung[-1]))
                sound += beside.result()
            values = [value for partition in range(len(KINDS)) for value in visible(probe, partition)]
            for name in events.pids:
                assert events.of(name) == [p.pid for p in hung], f'{name}: not exactly the hanging transactions'
        assert sorted(values) == sorted(value for p in hung + sound for value in p.kept), 'not exactly the committed records'
        assert all(probe.offset_fetch(p.name, {TOPIC: [0]}, require_stable=True) == {(TOPIC, 0): ('NONE', -1)} for p in hung)
        wait(lambda: not probe.list_txns(['PrepareCommit', 'PrepareAbort'])[1], 'every id has completed')
    for index, kind in enumerate(KINDS):
        found_ms, healed_ms = (max(times[index::len(KINDS)]) * 1000 for times in (detected, healed))
        print(f'{index + 1:2} {kind.__name__:33} found within {found_ms:4.0f} ms, healed within {healed_ms:4.0f} ms')
    lab.note(f'Fencepost: p99 of {rounds}: found in {p99(detected) * 1000:.0f} ms, healed in {p99(healed) * 1000:.0f} ms; '
             f'0 of {len(sound)} healthy transactions touched')
    assert p99(detected) < LIMIT_S
    return p99(detected)


def on_kafka(lab):
    """Returns the seconds until the gauge counts each kind. It rises in the order in which they were made."""
    port, times = free_port(), []
    jmx = [f'-Dcom.sun.management.jmxremote.{option}' for option in (f'port={port}', 'host=127.0.0.1', 'authenticate=false', 'ssl=false')]
    with lab.broker(*SETTINGS, *KAFKA_SETTINGS, name='kafka', kafka=True, start=False) as node:
        node.options['env'] = os.environ | {'JAVA_TOOL_OPTIONS': ' '.join([*jmx, '-Djava.rmi.server.hostname=127.0.0.1'])}
        node.start()
        probe = prepare(node.probe())
        made = [hang(probe, number).sent_at for number in range(len(KINDS))]
        command = [lab.kafka(), 'tool', 'jmx', '--jmx-url', f'service:jmx:rmi:///jndi/rmi://127.0.0.1:{port}/jmxrmi', '--object-name', GAUGE,
                   '--reporting-interval', '500']
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as tool:
            try:
                for line in tool.stdout:
                    if row := re.fullmatch(r'\d+,(\d+)\n', line):
                        times += [time.monotonic() - at for at in made[len(times):int(row[1])]]
                    if len(times) == len(made) or time.monotonic() > made[-1] + KAFKA_PATIENCE_S:
                        break
            finally:
                tool.kill()
    assert len(times) == len(KINDS), f"Kafka's gauge counts {len(times)} of {len(KINDS)} kinds"
    return times


@pytest.mark.check('hanging')
@pytest.mark.only_ours
def test_every_kind_is_found_and_healed(lab):
    ours = on_fencepost(lab, max(lab.rounds(100), len(KINDS)))
    if lab.options.scenario != 'fencepost':
        times = on_kafka(lab)
        lab.note(f'Apache Kafka: all {len(times)} kinds counted after {min(times):.1f} to {max(times):.1f} s; ratio {min(times) / ours:.0f}')
