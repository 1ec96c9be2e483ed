"""Measures what a backup loses and costs, and fails if it misses a goal. `cargo xtask bench backup` runs it."""
import argparse
import collections
import contextlib
import itertools
import json
import os
import pathlib
import shutil
import signal
import statistics
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from typing import NamedTuple

from confluent_kafka import Producer
from fencepost_harness import pages, paths
from fencepost_harness.metrics import metric
from fencepost_harness.process import Node, new_port
from fencepost_harness.waiting import WAIT_S, background, equal, until

from . import loading, old_store
from .brokers import Brokers
from .costs import cost_after_sync
from .prebuilt import load
from .markdown import SECTIONS_PAGE, number, paragraph, table
from .results import Sample

# `bench load` needs a topic to itself. It has a partition for each producer, and the second topic has the rest.
TOPIC = 'orders'
OTHERS = 'others'
PRODUCERS = 8
# The default of `backup run`.
EVERY_S = 5
BATCH_RECORDS = 128
RECORD_BYTES = 1024
FILL_S_MAX = 600
LOSS_S_MAX = 10
HELD_PERCENT_MAX = 1
SHARE_OF_CP_MIN = 0.5
MEMORY_MIB_MAX = 256
# Peaks count as the same if they differ by no more than two of the store's objects.
MEMORY_SLACK_MIB = 32

Goal = tuple[str, str, str, bool]


class Sizes(NamedTuple):
    few_partitions: int
    many_partitions: int
    most_partitions: int
    small_gb: float
    large_gb: float
    round_s: int


FULL = Sizes(100, 3_000, 10_000, 1, 10, 2 * EVERY_S)
QUICK = Sizes(10, 30, 100, 0.01, 0.1, EVERY_S + 1)


class Source(Node):
    """A node with default settings. The end of a `with` block deletes it and its store."""

    def __init__(self, executable: pathlib.Path, scratch: pathlib.Path, partitions: int) -> None:
        self.executable = executable
        self.partitions = partitions
        self.folder = scratch / 'source'
        self.store = self.folder / 'store'
        self.metrics = f'127.0.0.1:{new_port()}'
        shutil.rmtree(self.folder, ignore_errors=True)
        super().__init__(executable, self.folder / 'data', f'fencepost.metrics.listener={self.metrics}', port=new_port(), log=scratch / 'broker.log')

    def __exit__(self, *_: object) -> None:
        self.kill()
        shutil.rmtree(self.folder, ignore_errors=True)

    def start(self) -> None:
        super().start()
        for topic, partitions in ((TOPIC, PRODUCERS), (OTHERS, self.partitions - PRODUCERS)):
            if partitions:
                Brokers([self], self.folder).create(topic, partitions)

    def backup(self, verb: str, *arguments: object) -> list[str]:
        return list(map(str, (self.executable, 'backup', verb, self.store, *arguments)))

    def transact(self, seconds: int) -> Sample:
        return load(self.executable, self.bootstrap, TOPIC, '--mode=txn', f'--clients={PRODUCERS}', '--warm-up=200ms', f'--duration={seconds}s',
                    limit_s=seconds + WAIT_S)

    def transact_beside_run(self, seconds: int) -> Sample:
        """Adds the holds, and the greatest age that the newest point in the store has had."""
        with self._running():
            began_s, holds, held_s = self._holds()
            sample = self.transact(seconds)
            ended_s, holds_after, held_after_s = self._holds()
        assert holds_after > holds, f'`backup run` has asked for no hold in {seconds} s'
        # A point is the newest until the file of the next one is written.
        written_s = {int(path.name): path.stat().st_ctime for path in (self.store / 'points').iterdir() if path.name.isdigit()}
        cut_s = {point: at_s for point, at_s in self._points().items() if written_s[point] < ended_s}
        ages_s = [written_s[later] - cut_s[earlier] for earlier, later in itertools.pairwise(cut_s) if written_s[later] > began_s]
        return sample | {'loss_s': max([*ages_s, ended_s - max(cut_s.values())]), 'hold_ms': 1000 * (held_after_s - held_s) / (holds_after - holds),
                         'held_percent': 100 * (held_after_s - held_s) / (ended_s - began_s)}

    @contextlib.contextmanager
    def writing_everywhere(self) -> Iterator[None]:
        """Writes a record to each partition of `OTHERS`, with a pause of a second between the passes."""
        stopping = threading.Event()

        def write() -> None:
            producer = Producer({'bootstrap.servers': self.bootstrap, 'log_level': 0})
            while not stopping.wait(1):
                for partition in range(self.partitions - PRODUCERS):
                    producer.produce(OTHERS, bytes(RECORD_BYTES), partition=partition)
                equal(producer.flush(WAIT_S), 0)
        writing = background(write)
        try:
            yield
        finally:
            stopping.set()
        writing.result()

    @contextlib.contextmanager
    def _running(self) -> Iterator[None]:
        """`backup run` with its defaults, from its first point on."""
        began_s = time.time()
        with self.log.with_name('run.log').open('a') as log, subprocess.Popen(self.backup('run', '-b', self.bootstrap), stdout=log, stderr=log) as run:
            try:
                until(f'a point; see {log.name}', lambda: any(at_s > began_s for at_s in self._points().values()))
                yield
                assert run.poll() is None, f'`backup run` has exited; see {log.name}'
            finally:
                run.kill()

    def _points(self) -> dict[int, float]:
        done = subprocess.run(self.backup('list', '-o', 'json'), capture_output=True, text=True, timeout=WAIT_S)
        assert done.returncode == 0, done.stderr
        return {one['point']: one['time_ms'] / 1000 for one in json.loads(done.stdout)['data']}

    def _holds(self) -> tuple[float, float, float]:
        return time.time(), metric(self.metrics, 'fencepost_backup_holds_total'), metric(self.metrics, 'fencepost_backup_held_seconds_total')


def copies(source: Source, gigabytes: float, rounds: int, beside_cp: bool) -> Iterator[Sample]:
    """Fills the source, and measures first copies and restores."""
    load(source.executable, source.bootstrap, TOPIC, f'--clients={PRODUCERS}', f'--batch={BATCH_RECORDS}', f'--size={RECORD_BYTES}', '--warm-up=0s',
         f'--duration={FILL_S_MAX}s', f'--operations={round(gigabytes * 1e9 / BATCH_RECORDS / RECORD_BYTES)}', limit_s=FILL_S_MAX + WAIT_S)
    target = source.folder / 'target'

    def megabytes(data: pathlib.Path) -> float:
        return sum(path.stat().st_size for path in data.glob(f'{TOPIC}-*/*.log')) / 1e6
    for _ in range(rounds):
        costs = {}
        if beside_cp:
            costs['cp'] = cost_after_sync('sh', '-c', 'mkdir "$0" && cp -r --reflink=never "$@" "$0" && sync -f "$0"', target, *source.data.glob(f'{TOPIC}-*'))
            shutil.rmtree(target)
        costs['take'] = cost_after_sync(*source.backup('take', '-b', source.bootstrap))
        costs['restore'] = cost_after_sync(*source.backup('restore', '--data', target))
        size = megabytes(target)
        assert size >= 990 * gigabytes, f'only {size} MB are restored'
        yield {f'{name}_rate': size / one.seconds for name, one in costs.items()} | {f'{name}_mib': one.peak_mib for name, one in costs.items()}
        shutil.rmtree(target)
        shutil.rmtree(source.store)


def measure(executable: pathlib.Path, scratch: pathlib.Path, sizes: Sizes, rounds: int) -> dict[str, Sample]:
    """The medians of each case."""
    samples: dict[str, list[Sample]] = collections.defaultdict(list)

    @contextlib.contextmanager
    def started(partitions: int, what: str) -> Iterator[Source]:
        print(f'bench: {what}, with {partitions:,} partitions', flush=True)
        with Source(executable, scratch, partitions) as source:
            source.start()
            yield source
    with started(sizes.few_partitions, 'transactions') as source:
        for _ in range(rounds):
            samples['without'].append(source.transact(sizes.round_s))
            samples['few'].append(source.transact_beside_run(sizes.round_s))
    with started(sizes.many_partitions, 'the loss') as source, source.writing_everywhere():
        samples['many'].append(source.transact_beside_run(rounds * sizes.round_s))
    with started(sizes.most_partitions, 'the holds') as source:
        samples['most'].append(source.transact_beside_run(2 * sizes.round_s))
    with started(PRODUCERS, f'{sizes.small_gb} GB') as source:
        samples['small'] += copies(source, sizes.small_gb, rounds, beside_cp=True)
    with started(PRODUCERS, f'{sizes.large_gb} GB') as source:
        samples['large'] += copies(source, sizes.large_gb, 1, beside_cp=False)
    return {case: {name: statistics.median(one[name] for one in found) for name in found[0]} for case, found in samples.items()}


def goals(found: dict[str, Sample], sizes: Sizes) -> Iterator[Goal]:
    """What is measured, its goal, its figure, and whether that meets the goal."""
    loss_s, held_percent = found['many']['loss_s'], found['few']['held_percent']
    yield f'The most that a disaster loses, {sizes.many_partitions:,} partitions', f'under {LOSS_S_MAX} s', f'{number(loss_s)} s', loss_s < LOSS_S_MAX
    yield (f"The holds' share of the time, {sizes.few_partitions:,} partitions", f'under {HELD_PERCENT_MAX}%', f'{number(held_percent)}%',
           held_percent < HELD_PERCENT_MAX)
    for verb, name in (('take', 'First copy'), ('restore', 'Restore')):
        share = found['small'][f'{verb}_rate'] / found['small']['cp_rate']
        yield f'{name}: rate beside `cp` and `sync`', f'at least {SHARE_OF_CP_MIN:.0%}', f'{share:.0%}', share >= SHARE_OF_CP_MIN
        small, large = found['small'][f'{verb}_mib'], found['large'][f'{verb}_mib']
        yield (f'{name}: peak memory with {sizes.small_gb} and {sizes.large_gb} GB', f'within {MEMORY_SLACK_MIB} MiB, and under {MEMORY_MIB_MAX}',
               f'{number(small)} and {number(large)} MiB', large <= small + MEMORY_SLACK_MIB and max(small, large) < MEMORY_MIB_MAX)


def text(found: dict[str, Sample], sizes: Sizes, rounds: int, description: str) -> str:
    def rows(cases: dict[str, str], *names: str) -> list[list[str]]:
        return [[label, *(number(found[case].get(name)) for name in names)] for case, label in cases.items()]
    loads = {'without': f'{sizes.few_partitions:,}, without a backup', 'few': f'{sizes.few_partitions:,}',
             'many': f'{sizes.many_partitions:,}, all written to', 'most': f'{sizes.most_partitions:,}'}
    return '\n\n'.join([
        '## Backup and restore',
        paragraph(f'`cargo xtask bench backup` measures this section. A node, its load and the backup share one machine: {description}. '
                  "All settings are the defaults, and the store is a directory on the node's disk."),
        table(['Partitions', 'Transactions/s', 'Median, µs', '99th percentile, µs', 'Longest, µs', 'Mean hold, ms', 'Time held, %', 'Most lost, s'],
              rows(loads, 'operations_per_second', 'p50_us', 'p99_us', 'max_us', 'hold_ms', 'held_percent', 'loss_s')),
        paragraph(f'{PRODUCERS} producers commit one-record transactions back to back, beside `backup run`. The first two rows are medians of {rounds} '
                  f'alternating rounds of {sizes.round_s} s. In the third, another producer writes 1 KiB to all other partitions, with a second between its '
                  'passes. The loss is the greatest age that the newest point in the store has had.'),
        table(['Logs', '`cp` and `sync`, MB/s', 'First copy, MB/s', 'Restore, MB/s', 'Peak memory of the copy, MiB', 'Of the restore, MiB'],
              rows({'small': f'{sizes.small_gb} GB', 'large': f'{sizes.large_gb} GB'}, 'cp_rate', 'take_rate', 'restore_rate', 'take_mib', 'restore_mib')),
        paragraph(f'The first row has the medians of {rounds} rounds, and the second is one run. The page cache is not emptied between them.'),
    ])


def new_store_section(options: argparse.Namespace) -> tuple[str, list[Goal]]:
    sizes, rounds = (QUICK, 1) if options.quick else (FULL, options.rounds)
    found = measure(options.executable, options.scratch, sizes, rounds)
    return text(found, sizes, rounds, options.machine), list(goals(found, sizes))


def old_store_section(options: argparse.Namespace) -> tuple[str, list[Goal]]:
    sizes = old_store.QUICK if options.quick else old_store.FULL
    found = old_store.measure(options.executable, options.scratch, sizes)
    return old_store.text(found, sizes, options.machine), list(old_store.goals(found, sizes))


def loading_section(options: argparse.Namespace) -> tuple[str, list[Goal]]:
    sizes = loading.QUICK if options.quick else loading.FULL
    found = loading.measure(options.executable, options.scratch, sizes)
    return loading.text(found, sizes, options.machine), list(loading.goals(found, sizes))


SECTIONS = {'backup': new_store_section, 'loading': loading_section, 'old-store': old_store_section}


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    for path in ('--executable', '--scratch'):
        parser.add_argument(path, type=lambda given: pathlib.Path(given).resolve(), required=True)
    parser.add_argument('--machine', required=True, help='its description, for the page')
    parser.add_argument('--rounds', type=int, default=3)
    parser.add_argument('--quick', action='store_true', help='one small round, which only prints')
    parser.add_argument('--only', choices=SECTIONS, help='measure and write only this section')
    options = parser.parse_args()
    if options.rounds < 1:
        parser.error('the rounds must be above 0')
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    # A backup remembers its stores there.
    os.environ['XDG_STATE_HOME'] = str(options.scratch / 'state')
    for name in [options.only] if options.only else SECTIONS:
        section, verdicts = SECTIONS[name](options)
        print(f'\n{section}\n')
        for what, goal, figure, is_met in verdicts:
            print(f'{"OK" if is_met else "MISSED"} {what}: {figure}; the goal is {goal}')
        if not options.quick:
            page = 'docs/design/backup.md' if name == 'old-store' else SECTIONS_PAGE
            pages.write_section(paths.ROOT / page, name, section)
            print(f'bench: {page} is written')
    return 0


if __name__ == '__main__':
    sys.exit(main())
