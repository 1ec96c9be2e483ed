"""Counts what an operation costs a real broker, and compares that with budgets.json. `cargo xtask bench counts` runs it.

The broker runs under callgrind, which counts instructions and calls and lists the system calls. A count is the difference between
a long and a short run of one client, so connecting and the like drop out. Both runs last equally long, so that periodic work drops out too.
Other background work only adds to a run, so while a count is over its budget both runs are repeated, and the cheapest of each is used.
"""
import argparse
import collections
import concurrent.futures
import contextlib
import dataclasses
import itertools
import json
import math
import os
import pathlib
import platform
import re
import subprocess
import sys
import time
from collections.abc import Iterator

from fencepost_harness.process import Node
from fencepost_harness.waiting import WAIT_S, matches, until

from .prebuilt import load

BUDGETS = pathlib.Path(__file__).resolve().parents[1] / 'budgets.json'
SHIPPED_BUDGETS = BUDGETS.with_name('budgets-shipped.json')
SYNCS = 'syncs'
SYSTEM_CALLS = 'system calls'
ALLOCATIONS = 'allocations'
INSTRUCTIONS = 'instructions'
# A budget exceeds its count by this share, and then by this number.
MARGINS = {SYNCS: (0, 0.6), SYSTEM_CALLS: (0.1, 0.7), ALLOCATIONS: (0.1, 1), INSTRUCTIONS: (0.2, 0)}
# Other processors need other numbers of instructions.
ARCHITECTURE = 'x86_64'
ATTEMPTS = 8
RECORDED_ATTEMPTS = 3
SYNC_CALLS = {'fsync', 'fdatasync', 'sync_file_range', 'syncfs', 'msync'}
# How often threads wait for and wake each other depends on the scheduler. The clock is a system call only under valgrind.
UNCOUNTED_CALLS = {'futex', 'sched_yield', 'epoll_wait', 'epoll_pwait', 'clock_nanosleep', 'clock_gettime'}
# The socket's buffers decide in how many pieces a large frame moves. For such an operation these are left out, and the margins doubled.
SOCKET_CALLS = {'recvfrom', 'recvmsg', 'sendto', 'sendmsg', 'writev', 'sendfile', 'sendfile64'}
SYSTEM_CALL = re.compile(r'^SYSCALL\[([\d,]+)\]\( *\d+\) (?:sys_)?(\w*) ?(.*)', re.MULTILINE)
# Results that depend on how soon the client sends again: a read finds the socket empty, and a write after a pause first reads one byte of its page.
TIMED_RESULTS = {'recvfrom': 'Failure(0xb)', 'preadv2': 'Success(0x1)'}
# The arguments of the write to an eventfd that wakes a network thread.
WAKE_UP = re.compile(r'\( \d+, \w+, 8 \)')
# Rust's allocator, and the C library's below it. An optimized build inlines the first.
ALLOCATORS = [re.compile(rf'^cfn={name}\b.*\ncalls=(\d+)', re.MULTILINE)
              for name in ('.*__rust_(?:alloc|alloc_zeroed|realloc)', '(?:malloc|calloc|realloc|posix_memalign)')]
FETCHED = 'fetched'
IDLE = 'idle'
IDLE_PARTITIONS = 200

Counts = dict[str, float]


@dataclasses.dataclass(frozen=True)
class Operation:
    """`arguments` are those of `fencepost bench load`. The long run has `more` operations than the short one."""

    name: str
    durability: str
    arguments: str
    more: int
    is_large: bool = False


OPERATIONS = (
    Operation('one-record transaction, fsync', 'fsync', 'txn --mode=txn', 30),
    Operation('small Produce, fsync', 'fsync', 'small', 40),
    Operation('one-record transaction, page-cache', 'page-cache', 'txn --mode=txn', 30),
    Operation('small Produce, page-cache', 'page-cache', 'small', 40),
    Operation('Produce of 900 KiB, page-cache', 'page-cache', 'large --batch=900 --size=1024', 8, is_large=True),
    Operation('Fetch of 1 MiB in batches of 2 kB', 'page-cache', f'{FETCHED} --mode=fetch', 8, is_large=True),
    Operation(f'Fetch of an idle session of {IDLE_PARTITIONS} partitions', 'page-cache', f'{IDLE} --mode=idle', 150),
)
SHORT = 2


class Counted:
    """A broker under callgrind."""

    def __init__(self, node: Node, client: pathlib.Path, folder: pathlib.Path) -> None:
        self.node = node
        self.client = client
        self.folder = folder
        self.dumps = 0
        self.traced_bytes = 0
        self.dumped_at = time.monotonic()

    def start(self, *more_options: str) -> None:
        options = ['--tool=callgrind', '--instr-atstart=no', '--trace-syscalls=yes', '--compress-strings=no', '--dump-line=no', '--read-inline-info=no',
                   f'--log-file={self.folder}/trace', f'--callgrind-out-file={self.folder}/profile', f'--vgdb-prefix={self.folder}/vgdb']
        self.node.launcher = ['valgrind', *options, *more_options]
        # The log has a limit of lines per second, so its cost would depend on the speed of the machine.
        self.node.spawn(env=os.environ | {'FENCEPOST_LOG': 'warn', 'TOKIO_WORKER_THREADS': '2'})
        self.node.wait_for_ready_line()
        self._command('instrumentation', 'on')

    def attempts(self, operation: Operation) -> Iterator[Counts]:
        """Ever better estimates of the counts for one operation, and of each of its system calls."""
        self.run(operation, SHORT)
        short = []
        long = []
        while True:
            began = self.dumped_at
            long.append(self.run(operation, SHORT + operation.more))
            short.append(self.run(operation, SHORT, self.dumped_at - began))
            yield difference(short, long, operation.more)

    def run(self, operation: Operation, operations: int, least_s: float = 0) -> collections.Counter[str]:
        """Returns the totals since the previous run, which then lies at least `least_s` back."""
        listening = self._sockets()
        repeat(self.client, self.node, operation.arguments, operations)
        # A run that left its closes to the next one would stay the cheapest, however often it was repeated.
        until("the broker to close the client's connections", lambda: self._sockets() <= listening)
        time.sleep(max(0, self.dumped_at + least_s - time.monotonic()))
        self.dumped_at = time.monotonic()
        self._command('dump')
        self.dumps += 1
        with (self.folder / 'trace').open('rb') as file:
            file.seek(self.traced_bytes)
            trace = file.read()
        self.traced_bytes += len(trace)
        return totals(operation, trace.decode(errors='replace'), self.profile())

    def profile(self) -> str:
        """Callgrind's report of the latest run."""
        return (self.folder / f'profile.{self.dumps}').read_text(errors='replace')

    def _sockets(self) -> set[str]:
        opened = set()
        for descriptor in pathlib.Path(f'/proc/{self.node.child().pid}/fd').iterdir():
            with contextlib.suppress(FileNotFoundError):
                opened.add(os.readlink(descriptor))
        return {name for name in opened if name.startswith('socket:')}

    def _command(self, *words: str) -> None:
        command = ['vgdb', f'--vgdb-prefix={self.folder}/vgdb', f'--pid={self.node.child().pid}', '--max-invoke-ms=10', *words]
        done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=WAIT_S)
        assert done.returncode == 0, done


def repeat(client: pathlib.Path, node: Node, arguments: str, operations: int) -> None:
    load(client, node.bootstrap, *arguments.split(), '--warm-up=0s', '--duration=1h', f'--operations={operations}', limit_s=3 * WAIT_S)


def system_calls(trace: str) -> Iterator[str]:
    """The calls whose number does not depend on timing. A call that may block has its result on the next line of its thread."""
    reading: dict[str, str] = {}
    for thread, name, rest in SYSTEM_CALL.findall(trace):
        if name in TIMED_RESULTS:
            reading[thread] = name
        elif call := reading.pop(thread, None):
            if TIMED_RESULTS[call] not in rest:
                yield call
        elif name and name not in UNCOUNTED_CALLS and not (name == 'write' and WAKE_UP.match(rest)):
            yield name


def totals(operation: Operation, trace: str, profile: str) -> collections.Counter[str]:
    """The four counts, and each system call under its name."""
    calls = [name for name in system_calls(trace) if not (operation.is_large and name in SOCKET_CALLS)]
    found = collections.Counter(calls)
    found[SYNCS] = sum(found[name] for name in SYNC_CALLS)
    found[SYSTEM_CALLS] = len(calls)
    found[ALLOCATIONS] = max(sum(map(int, allocator.findall(profile))) for allocator in ALLOCATORS)
    found[INSTRUCTIONS] = int(matches(profile, r'^totals: (\d+)')[1])
    return found


def difference(short: list[collections.Counter[str]], long: list[collections.Counter[str]], operations: int) -> Counts:
    return {name: max(0, min(run[name] for run in long) - min(run[name] for run in short)) / operations for name in long[0]}


def budget(operation: Operation, counts: Counts) -> Counts:
    width = 2 if operation.is_large else 1
    wide = {name: counts[name] * (1 + share * width) + more for name, (share, more) in MARGINS.items()}
    return {name: math.ceil(value) if value > 100 else round(value, 1) for name, value in wide.items()}


def faults(operation: Operation, counts: Counts, budgets: dict[str, Counts]) -> list[str]:
    if operation.name not in budgets:
        return [f'{operation.name}: there is no budget']
    limits = budgets[operation.name]
    checked = [name for name in MARGINS if name != INSTRUCTIONS or platform.machine() == ARCHITECTURE]
    found = [f'{operation.name}: {counts[name]:,.1f} {name}, over the budget of {limits[name]:,}' for name in checked if counts[name] > limits[name]]
    # A count that has gone blind would pass every budget.
    needed = list(MARGINS) if operation.durability == 'fsync' else [ALLOCATIONS, INSTRUCTIONS]
    return found + [f'{operation.name}: {counts[name]:.1f} {name}, which is too few to be true' for name in needed if counts[name] < 0.9]


@contextlib.contextmanager
def under_callgrind(executable: pathlib.Path, client: pathlib.Path, folder: pathlib.Path, durability: str, *more_options: str) -> Iterator[Counted]:
    """A running broker that has what the operations of this durability read."""
    with Node(executable, folder / 'data', f'fencepost.durability={durability}', 'fencepost.scrub.bytes.per.second=0') as node:
        if durability == 'page-cache':
            # Valgrind would make this slow.
            node.spawn()
            node.wait_for_ready_line()
            repeat(client, node, f'{FETCHED} --size=2000 --depth=5', 5300)
            repeat(client, node, f'{IDLE} --mode=idle --partitions={IDLE_PARTITIONS}', 1)
            node.stop()
        broker = Counted(node, client, folder)
        broker.start(*more_options)
        yield broker


def count_all(options: argparse.Namespace, durability: str, budgets: dict[str, Counts]) -> dict[Operation, Counts]:
    operations = [operation for operation in OPERATIONS if operation.durability == durability]
    found = {}
    with under_callgrind(options.executable, options.client, options.scratch / durability, durability) as broker:
        for operation in operations:
            for counts in itertools.islice(broker.attempts(operation), RECORDED_ATTEMPTS if options.record else ATTEMPTS):
                found[operation] = counts
                if not options.record and not faults(operation, counts, budgets):
                    break
    return found


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument('--executable', type=pathlib.Path, required=True)
    parser.add_argument('--client', type=pathlib.Path, help='the executable that runs `bench load`, if the broker is older')
    parser.add_argument('--scratch', type=pathlib.Path, required=True)
    parser.add_argument('--record', action='store_true')
    parser.add_argument('--shipped', dest='budgets', action='store_const', const=SHIPPED_BUDGETS, default=BUDGETS)
    options = parser.parse_args()
    options.client = options.client or options.executable
    budgets: dict[str, Counts] = {} if options.record else json.loads(options.budgets.read_text())
    found: dict[Operation, Counts] = {}
    with concurrent.futures.ThreadPoolExecutor() as pool:
        for counted in pool.map(lambda durability: count_all(options, durability, budgets), ('fsync', 'page-cache')):
            found |= counted
    if options.record:
        budgets = {operation.name: budget(operation, counts) for operation, counts in found.items()}
        options.budgets.write_text(json.dumps(budgets, indent=2) + '\n')
    problems = []
    for operation, counts in found.items():
        limits = budgets.get(operation.name, {})
        print(f'{operation.name}:', ', '.join(f'{counts[name]:,.1f} {name} (budget {limits.get(name, 0):,})' for name in MARGINS))
        print('   ', ', '.join(f'{name} {count:.1f}' for name, count in sorted(counts.items()) if name not in MARGINS and count >= 0.05))
        problems += faults(operation, counts, budgets)
    for problem in problems:
        print(f'FAIL {problem}')
    if problems:
        print('If the cost is intended, the same command with --record writes new budgets.')
    return int(bool(problems))


if __name__ == '__main__':
    sys.exit(main())
