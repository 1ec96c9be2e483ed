"""Runs a broker on a real file system that fills up.

Mounts a small tmpfs in a private namespace and runs transactions until it is full. Producers must get retriable errors,
consumers must keep working, and nothing acknowledged may be lost. Once space is freed, open transactions must end and new ones must
work without a restart. The last stable offset, aborted transactions and records must survive a clean shutdown and a kill.
"""
import collections
import json
import os
import pathlib
import signal
import subprocess
import time

import kprobe as k
import pytest
from fencepost_harness.waiting import WAIT_S

SETTINGS = 'log.segment.bytes=1048576', 'offsets.topic.num.partitions=1', 'transaction.state.log.num.partitions=1'
SIZE, BALLAST_BYTES, PADDING = '12m', 4 << 20, b'.' * 16_000
TOPIC, PATIENCE_S, REFUSALS_WANTED, TRANSACTIONS_MAX = 'full', 30, 20, 5_000
# Every client retries these, and none implies that the record was appended.
PRODUCE_REFUSALS = {'KAFKA_STORAGE_ERROR', 'NOT_ENOUGH_REPLICAS', 'NOT_LEADER_OR_FOLLOWER', 'COORDINATOR_NOT_AVAILABLE', 'NOT_COORDINATOR'}
END_REFUSALS = {'COORDINATOR_NOT_AVAILABLE', 'NOT_COORDINATOR', 'CONCURRENT_TRANSACTIONS'}


class Failure(Exception):
    """A check failed."""


def wanted(condition, what):
    if not condition:
        raise Failure(what)


class Writer:
    """Runs transactions in sequence and records the responses."""

    def __init__(self, probe, name):
        self.probe, self.name, self.count, self.refused = probe, name, 0, collections.Counter()
        self.acknowledged, self.open, self.decided = {}, [], {True: [], False: []}
        error, self.pid, self.epoch = probe.init_pid(name, timeout_ms=600_000)
        wanted(error == 'NONE', f'InitProducerId: {error}')

    def write(self):
        value = b'%s-%d' % (self.name.encode(), self.count)
        records = k.batch([value + PADDING], self.pid, self.epoch, len(self.open), transactional=True)
        error, offset, _ = self.probe.produce(TOPIC, records, txn_id=self.name, version=12)
        if error != 'NONE':
            wanted(error in PRODUCE_REFUSALS, f'Produce is refused with {error}')
            self.refused[error] += 1
            return False
        self.acknowledged[offset] = value
        self.open.append(value)
        self.count += 1
        return True

    def end(self, commit):
        error, pid, epoch = self.probe.end_txn(self.name, self.pid, self.epoch, commit, version=5, retry=False)
        if error != 'NONE':
            wanted(error in END_REFUSALS, f'EndTxn is refused with {error}')
            self.refused[error] += 1
            return False
        self.decided[commit] += self.open
        self.open, self.pid, self.epoch = [], pid, epoch
        return True


def until(what, step):
    deadline = time.monotonic() + PATIENCE_S
    while not step():
        wanted(time.monotonic() < deadline, what)
        time.sleep(0.05)


def view(probe):
    """Offsets, aborted transactions, and the values that each kind of reader sees."""
    seen = {}
    for isolation in (k.READ_UNCOMMITTED, k.READ_COMMITTED):
        values, aborted, at = {}, set(), 0
        while True:
            got = probe.fetch(TOPIC, at, isolation=isolation, max_wait_ms=0)
            wanted(got['error'] == 'NONE', f'Fetch: {got["error"]}')
            if not got['batches']:
                break
            aborted.update(got['aborted'])
            gone = collections.defaultdict(list)
            for pid, first in sorted(got['aborted'], key=lambda entry: entry[1]):
                gone[pid].append(first)
            for batch in got['batches']:
                at, firsts = batch['last'] + 1, gone[batch['pid']]
                is_aborted = bool(firsts) and firsts[0] <= batch['base']
                if batch['control']:
                    if is_aborted:
                        firsts.pop(0)
                elif not is_aborted:
                    values.update((offset, value.removesuffix(PADDING)) for offset, value in batch['records'])
        seen[isolation] = values, sorted(aborted)
    return {'lso': probe.lso(TOPIC), 'hw': probe.hw(TOPIC), 'seen': seen}


def check_promises(writers, what):
    everything, committed = what['seen'][k.READ_UNCOMMITTED][0], set(what['seen'][k.READ_COMMITTED][0].values())
    for writer in writers:
        for offset, value in writer.acknowledged.items():
            wanted(everything.get(offset) == value, f'{value} was acknowledged at {offset} and is not there')
        wanted(committed >= set(writer.decided[True]), 'a committed record is invisible')
        wanted(not committed & set(writer.decided[False]), 'an aborted record is visible')


def fill(writers, probe):
    """Writes until the disk is full. A writer that cannot end its transaction leaves it open."""
    for number in range(TRANSACTIONS_MAX):
        for writer in writers:
            if writer.write():
                writer.end(writer is writers[0] or number % 3 == 0)
        if all(sum(writer.refused.values()) >= REFUSALS_WANTED for writer in writers):
            return
    raise Failure('the disk does not fill up')


def mount(lab, folder):
    """Mounts a file system that lasts as long as the test. Returns the command that runs a program where it is mounted, and its path from here."""
    folder.mkdir()
    is_root = os.geteuid() == 0
    script = f'mount -t tmpfs -o size={SIZE} tmpfs "$0" && echo mounted && read _'
    holder = lab.talker('mount', ['unshare', *([] if is_root else ['--user', '--map-root-user']), '--mount', 'sh', '-c', script, folder])
    assert holder.next_line(time.monotonic() + WAIT_S) == 'mounted', (lab.folder / 'mount.log').read_text()
    pid = holder.process.pid
    return ['nsenter', f'--target={pid}', *([] if is_root else ['--user', '--preserve-credentials']), '--mount'], pathlib.Path(f'/proc/{pid}/root{folder}')


@pytest.mark.check('full disk')
def test_nothing_acknowledged_is_lost(lab):
    inside, root = mount(lab, lab.folder / 'disk')
    ballast = root / 'ballast'
    ballast.write_bytes(bytes(BALLAST_BYTES))
    node = lab.broker(*SETTINGS, name='disk/data', start=False)
    node.command[:0] = inside
    node.start()
    probe = node.probe()
    wanted(probe.create_topic(TOPIC) == 'NONE' and probe.wait_topic(TOPIC), 'no topic')
    writers = [Writer(probe, 'first'), Writer(probe, 'second')]
    fill(writers, probe)
    full = view(probe)
    check_promises(writers, full)
    free = os.statvfs(root)
    ballast.unlink()
    for writer in writers:
        # A commit without the refused record would be half a transaction, so the writer repeats that record, as every client does.
        until(f'{writer.name}: the refused record cannot be written', writer.write)
        # A failed EndTxn may still have taken effect, but retrying the same one is safe.
        until(f'{writer.name}: the open transaction cannot be ended', lambda w=writer: w.end(True))
        until(f'{writer.name}: nothing can be written', writer.write)
        until(f'{writer.name}: nothing can be committed', lambda w=writer: w.end(True))
    last = max(offset for writer in writers for offset in writer.acknowledged)
    wanted(probe.wait_lso(TOPIC, last + 2) >= last + 2, 'the last stable offset stands still')
    before = view(probe)
    check_promises(writers, before)
    for how in (signal.SIGTERM, signal.SIGKILL):
        node.restart(how)
        probe = node.probe()
        wanted(probe.wait_topic(TOPIC), 'no leader')
        wanted(view(probe) == before, f'something else is there after {how.name}')
    node.end(signal.SIGTERM)
    lab.note(json.dumps({
        'free_bytes_when_full': free.f_bavail * free.f_frsize, 'acknowledged': sum(len(w.acknowledged) for w in writers),
        'refused': dict(sum((w.refused for w in writers), collections.Counter())),
        'aborted': len(before['seen'][k.READ_COMMITTED][1]), 'last_stable_offset': before['lso']}))


def test_health_says_that_writes_are_refused_and_asks_for_no_restart(lab):
    inside, _ = mount(lab, lab.folder / 'disk')
    node = lab.broker(*SETTINGS, name='disk/data', start=False)
    node.command[:0] = inside
    node.start()

    def run(line):
        return subprocess.run([lab.executable, *line.split(), '-b', node.bootstrap], capture_output=True, text=True)
    probe = node.probe()
    assert probe.create_topic(TOPIC) == 'NONE' and probe.wait_topic(TOPIC) and run('health').returncode == 0
    fill([Writer(probe, 'first')], probe)
    for line, code in ('health', 1), ('health --allow-refused-writes', 0):
        done = run(line)
        assert done.returncode == code and 'disk_space' in done.stdout and 'a disk is full' in done.stderr, done
    assert run('txn fence first -y').returncode == 0
    assert 'frees 0 bytes' in run(f'topic delete-records {TOPIC} --before 1 -y').stderr
    assert 'MiB on each replica' in run(f'topic delete-records {TOPIC} --before latest -y').stderr
    until('health stays bad', lambda: run('health').returncode == 0)
