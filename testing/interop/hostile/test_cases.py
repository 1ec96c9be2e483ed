"""Runs hostile clients against a broker and measures the effect on a bystander.

Each case gets a fresh broker. It fails if the broker dies, the bystander gets an error, or a figure exceeds its bound. Kafka's figures are for
comparison only. `--scenario` takes the first word of a case, such as B6, or its letter.
"""
import fcntl
import os
import pathlib
import re
import resource
import threading
import time

import pytest

from . import cases, logins
from .neighbour import Neighbour

# Generous even for a busy machine. Without the broker's limits, a produce took 2 to 14 s.
NEIGHBOUR_MAX_MS = 1_500
LOOK_S, SETTLE_S = 0.05, 2
HANDLES_MAX, PIPE_BYTES = 1_024, 4_096
SIGNALS = {'fencepost': ['SIGHUP', 'SIGQUIT', 'SIGUSR1', 'SIGUSR2'], 'kafka': ['SIGQUIT']}
# Name, case, maximum memory growth in MB.
CASES = [
    ('B6 parked fetches', cases.parked, 400),
    ('B7 DescribeProducers', cases.describe_producers, 200),
    ('B7 DescribeTransactions', cases.describe_transactions, 200),
    ('B7 OffsetFetch', cases.offset_fetch, 200),
    ('B7 ConsumerGroupDescribe', cases.consumer_group_describe, 200),
    ('B11 JoinGroup', cases.joins, 200),
    ('B12 handles', cases.handles, 200),
    ('B13 log unread', cases.nonsense, 200),
    ('B14 signals', cases.signals, 200),
    ('B8 answers unread', cases.unread, 100),
    ('B9 frames pinned', cases.pinned, 100),
    ('B10 gzip bombs', cases.bombs, 200),
    ('B15 memory returned', cases.comes_back, 100),
    ('S1 slow handshakes', logins.slow_handshakes, 100),
    ('S1 large hellos', logins.large_hellos, 200),
    ('S2 handshake flood', logins.handshake_flood, 30),
    ('S3 renegotiation', logins.renegotiation, 30),
    ('S4 wrong passwords', logins.wrong_passwords, 30),
    ('S5 giant SCRAM', logins.giant_scram, 100),
    ('S6 truncated JWTs', logins.truncated_tokens, 30),
    ('S7 ALPN', logins.alpn, 30),
    ('S8 wrong protocol', logins.wrong_protocol, 30),
    ('S9 half-open logins', logins.half_open, 100),
    ('S9 half-sent frames', logins.half_sent, 200),
]


def resident_mb(pid):
    return int(re.search(r'VmRSS:\s+(\d+)', pathlib.Path(f'/proc/{pid}/status').read_text())[1]) // 1024


class Watch(threading.Thread):
    """Samples the memory and file handles of a process."""

    def __init__(self, pid):
        super().__init__(daemon=True)
        self.pid, self.ended, self.peak_mb, self.handles = pid, threading.Event(), resident_mb(pid), 0

    def run(self):
        while not self.ended.wait(LOOK_S):
            try:
                self.peak_mb = max(self.peak_mb, resident_mb(self.pid))
                self.handles = max(self.handles, len(os.listdir(f'/proc/{self.pid}/fd')))
            except (OSError, TypeError):
                return  # The process has exited. The case reports that.


@pytest.fixture(autouse=True)
def many_handles():
    """An attack holds thousands of connections."""
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (limits[1], limits[1]))
    yield
    resource.setrlimit(resource.RLIMIT_NOFILE, limits)


def start_with_unread_log(lab, node):
    """Starts the broker with its stderr on a small pipe, which nobody reads once the broker serves."""
    reads, writes = os.pipe()
    lab.defer(lambda: os.close(reads))
    fcntl.fcntl(writes, fcntl.F_SETPIPE_SZ, PIPE_BYTES)
    node.options['stderr'] = writes
    serving = threading.Event()
    # Drain Kafka's startup output, which would fill the pipe before it is ready.
    threading.Thread(target=drain, args=(reads, serving), daemon=True).start()
    try:
        node.start()
    finally:
        serving.set()
        os.close(writes)


def drain(reads, serving):
    os.set_blocking(reads, False)
    while not serving.is_set():
        try:
            os.read(reads, PIPE_BYTES)
        except BlockingIOError:
            time.sleep(LOOK_S)


def started(lab, case):
    """The broker for a case."""
    if case.__module__ == logins.__name__:
        node = lab.adopt(logins.Target(lab.executable, lab.folder / 'broker'))
    else:
        node = lab.broker(start=False)
    if case is cases.handles:
        node.command = ['bash', '-c', f'ulimit -n {HANDLES_MAX} && exec "$@"', 'bash', *node.command]
    if case is cases.nonsense:
        start_with_unread_log(lab, node)
    else:
        node.start()
    return node


def attack(lab, node, case):
    """Runs a case, and returns its note. Its connections stay open until the test ends."""
    if isinstance(node, logins.Target):
        held, words = logins.attack(case, node)
    elif case is cases.signals:
        held, words = case(node.port, node.process, SIGNALS[lab.options.against])
    else:
        held, words = case(node.port)
    for one in held:
        lab.defer(one.close)
    return words


def judge(neighbour, grown_mb, bound_mb, node):
    """Checks the figures against their bounds."""
    if node.process.poll() is not None:
        return f'the process ended: {node.process.poll()}'
    if neighbour['errors']:
        return f'the neighbour was told: {neighbour["errors"]}'
    if neighbour['max_ms'] > NEIGHBOUR_MAX_MS:
        return f'the neighbour waited {neighbour["max_ms"]:.0f} ms, the bound is {NEIGHBOUR_MAX_MS}'
    if grown_mb > bound_mb:
        return f'the memory grew by {grown_mb} MB, the bound is {bound_mb}'
    return None


@pytest.mark.measured
@pytest.mark.check('hostile')
@pytest.mark.parametrize('name, case, bound_mb', [
    pytest.param(name, case, bound_mb, id=name, marks=pytest.mark.scenario(name.split()[0], name[0])) for name, case, bound_mb in CASES])
def test_case(lab, name, case, bound_mb):
    node = started(lab, case)
    pid = node.process.pid
    before_mb = resident_mb(pid)
    watch = Watch(pid)
    neighbour = Neighbour(node.ports['SASLTLS'], node.ca) if isinstance(node, logins.Target) else Neighbour(node.port)
    lab.defer(neighbour.close)
    neighbour.await_served()
    watch.start()
    wrong = None
    try:
        words = attack(lab, node, case)
    except (cases.Hurt, OSError, ValueError) as error:
        words = wrong = f'{type(error).__name__}: {error}'
    time.sleep(SETTLE_S)
    figures = neighbour.figures()
    watch.ended.set()
    watch.join()
    wrong = wrong or judge(figures, watch.peak_mb - before_mb, bound_mb, node)
    end_mb = resident_mb(pid) if node.alive() else 0
    lab.note(f'{name}: {words}; {before_mb} MB before, {watch.peak_mb} at the peak, {end_mb} at the end; {watch.handles} handles; '
             f'the neighbour waited {figures["p99_ms"]:.1f} ms (p99), at most {figures["max_ms"]:.0f} ms')
    if wrong and lab.is_kafka:
        lab.note(f'{name}: Fencepost would fail with this: {wrong}')
    else:
        assert not wrong, wrong
