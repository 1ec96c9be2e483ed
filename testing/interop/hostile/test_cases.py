#!/usr/bin/env python3
"""Runs hostile clients against a broker and measures the effect on a bystander.

  run.py EXECUTABLE DIR [--against fencepost|kafka] [--case NAME]

EXECUTABLE is fencepost or kafka.sh. Each case gets a fresh broker and prints a table row: resident memory (initial, peak, final),
peak file handles, and the bystander's p99 and maximum latency. A case fails if the broker dies, the bystander gets an error, or a
figure exceeds its bound. Kafka's figures are for comparison only. Exits with 1 if a case fails.
"""
import argparse
import fcntl
import json
import os
import pathlib
import re
import resource
import signal
import subprocess
import sys
import threading
import time

HERE = pathlib.Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent))

import cases  # noqa: E402
import logins  # noqa: E402
from process import Node  # noqa: E402
from secured import Secured  # noqa: E402

# Generous even for a busy machine. Without the broker's limits, a produce took 2 to 14 s.
NEIGHBOUR_MAX_MS = 1_500
LOOK_S, SETTLE_S, STOP_S = 0.05, 2, 20
HANDLES_MAX, PIPE_BYTES = 1_024, 4_096
# New groups start at once.
NEW_GROUPS = 'group.initial.rebalance.delay.ms=0'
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


class Neighbour:
    """The bystander, in its own process."""

    def __init__(self, node):
        where = [str(node.ports['SASLTLS']), node.ca] if isinstance(node, Secured) else [str(node.port)]
        self.process = subprocess.Popen([sys.executable, '-B', HERE / 'neighbour.py', *where], stdin=subprocess.PIPE,
                                        stdout=subprocess.PIPE, text=True)
        if self.process.stdout.readline().strip() != 'ready':
            raise cases.Hurt('the neighbour is not served')

    def figures(self):
        self.process.stdin.close()
        line = self.process.stdout.readline()
        self.process.wait()
        return json.loads(line)


def started(node, name):
    """Starts the broker. If the case blocks stderr, returns the unread end of the pipe."""
    if name == 'B12 handles':
        node.command = ['bash', '-c', f'ulimit -n {HANDLES_MAX} && exec "$@"', 'bash', *node.command]
    if name != 'B13 log unread':
        node.start().conn.close()
        return None
    reads, writes = os.pipe()
    fcntl.fcntl(writes, fcntl.F_SETPIPE_SZ, PIPE_BYTES)
    # Drain Kafka's startup output, which would fill the pipe before it is ready.
    threading.Thread(target=lambda: drain(reads, node), daemon=True).start()
    node.start(stderr=writes).conn.close()
    node.serving = True
    os.close(writes)
    return reads


def drain(reads, node):
    os.set_blocking(reads, False)
    while not getattr(node, 'serving', False):
        try:
            os.read(reads, PIPE_BYTES)
        except BlockingIOError:
            time.sleep(LOOK_S)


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


def ended(node):
    """Stops the broker, and kills it if it does not exit."""
    node.process.send_signal(signal.SIGTERM)
    try:
        node.process.wait(STOP_S)
    except subprocess.TimeoutExpired:
        node.end()


def run(options, name, case, bound_mb):
    """Runs a case and returns its table row and its failure, if any."""
    is_secured = case.__module__ == 'logins'
    node = (logins.Target if is_secured else Node)(options.executable, f'{options.data}/{name.replace(" ", "-")}', NEW_GROUPS)
    unread, wrong, words, held = started(node, name), None, '', []
    pid = node.process.pid
    try:
        before_mb, watch, neighbour = resident_mb(pid), Watch(pid), Neighbour(node)
        watch.start()
        try:
            more = (node.process, SIGNALS[options.against]) if case is cases.signals else ()
            held, words = logins.attack(case, node) if is_secured else case(node.port, *more)
        except (cases.Hurt, OSError, logins.Closed) as e:
            wrong = f'{type(e).__name__}: {e}'
        time.sleep(SETTLE_S)
        figures = neighbour.figures()
        watch.ended.set()
        watch.join()
        wrong = wrong or judge(figures, watch.peak_mb - before_mb, bound_mb, node)
        end_mb = resident_mb(pid) if node.process.poll() is None else 0
        row = [name, words, before_mb, watch.peak_mb, end_mb, watch.handles, f'{figures["p99_ms"]:.1f}', f'{figures["max_ms"]:.0f}']
    except (cases.Hurt, ValueError) as e:
        row, wrong = [name, words], f'{type(e).__name__}: {e}'
    finally:
        for one in held:
            one.close()
        if node.process.poll() is None:
            ended(node)
        if unread is not None:
            os.close(unread)
    return [*row, 'as wanted' if wrong is None else f'FAILED: {wrong}'], wrong


def main():
    parser = argparse.ArgumentParser(description=__doc__.split('\n', maxsplit=1)[0])
    parser.add_argument('executable')
    parser.add_argument('data')
    parser.add_argument('--against', choices=SIGNALS, default='fencepost')
    parser.add_argument('--case', help='the words before the case, such as B6, or their letter')
    options = parser.parse_args()
    hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    print('| case | what | MB before | peak | end | handles | neighbour p99 ms | max ms | |', flush=True)
    failed, ran = 0, 0
    for name, case, bound_mb in CASES:
        if options.case and options.case not in (name.split()[0], name[0]):
            continue
        row, wrong = run(options, name, case, bound_mb)
        print('|', ' | '.join(str(cell) for cell in row), '|', flush=True)
        ran += 1
        failed += wrong is not None and options.against == 'fencepost'
    if not ran:
        raise SystemExit('no such case')
    sys.exit(failed > 0)


main()
