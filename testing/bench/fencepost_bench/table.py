"""Measures Fencepost beside Apache Kafka, and writes docs/performance.md. `cargo xtask bench --help` describes the options."""
import argparse
import contextlib
import pathlib
import sys
import time
import traceback
from collections.abc import Callable, Iterator

from fencepost_harness import paths
from fencepost_harness.release import NEWEST, Release

from . import limits, machine, page, results, terminal
from .lab import Lab
from .loads import ClientFailed, Loads
from .results import EARLIER, FENCEPOST, KAFKA, LIMITS, PARTS, START, Method, Part, Results, Sample
from .rows import BY_NAME, Row, Setup

FULL = Method(rounds=3, seconds=2.5, kafka_warm_up_s=150)
QUICK = Method(rounds=1, seconds=2, kafka_warm_up_s=15)
LIMIT_S = 0.3


class Run:
    """The parts of one run. A failure is kept as the error of one side of one part, and the run goes on."""

    def __init__(self, lab: Lab, method: Method) -> None:
        self.lab = lab
        self.method = method
        self.part = Part(samples={}, errors={}, foreign_share=0)

    def measure(self, name: str) -> Part:
        self.part = Part(samples={}, errors={}, foreign_share=0)
        if name == LIMITS:
            self._rounds([FENCEPOST], lambda _: limits.measure(self.lab.folder, LIMIT_S))
        elif name == START:
            self._start()
        else:
            self._row(BY_NAME[name])
        return self.part

    def _start(self) -> None:
        self._rounds(list(self.lab.executables), self.lab.start_up)
        for side, samples in list(self.part['samples'].items()):
            with self._guarded(side):
                samples[0]['idle_mib'] = self.lab.idle_mib(side)

    def _row(self, row: Row) -> None:
        seconds = self.method['seconds']
        brokers = {}
        for side in self.lab.executables:
            # Fencepost has no back-off, so this row would repeat txn-1.
            if side == KAFKA or row.setup is not Setup.DEFAULT_BACK_OFF:
                with self._guarded(side):
                    brokers[side] = self.lab.brokers(side, row)

        def sample(side: str) -> Sample:
            try:
                return self.lab.loads.sample(row, brokers[side], seconds)
            except ClientFailed as error:
                if not row.is_java or 'TimeoutException' in str(error):
                    raise
                # The Java client now and then sends EndTxn before its record, and fails.
                print(f'bench: {row.name}, {side}, once more: {error}', flush=True)
                return self.lab.loads.sample(row, brokers[side], seconds)
        if row.is_java and FENCEPOST in brokers:
            # Warms the client up.
            with self._guarded(FENCEPOST):
                sample(FENCEPOST)
        self._rounds(list(brokers), sample)
        for side in brokers:
            try:
                brokers[side].delete_topics()
            except (AssertionError, OSError):
                traceback.print_exc()
                self.lab.end(side)
            if side != KAFKA and row.setup is not Setup.CLUSTER:
                self.lab.end(side)

    def _rounds(self, sides: list[str], sample: Callable[[str], Sample]) -> None:
        """Each round starts with another side."""
        foreign = machine.ForeignWork()
        for number in range(self.method['rounds']):
            first = number % max(len(sides), 1)
            for side in sides[first:] + sides[:first]:
                if side not in self.part['errors']:
                    with self._guarded(side):
                        self.part['samples'].setdefault(side, []).append(sample(side))
        self.part['foreign_share'] = foreign.share()

    @contextlib.contextmanager
    def _guarded(self, side: str) -> Iterator[None]:
        try:
            yield
        except Exception as error:
            traceback.print_exc()
            self.part['errors'][side] = f'{type(error).__name__}: {error}'
            self.part['samples'].pop(side, None)


def measure(options: argparse.Namespace, found: Results, saved: pathlib.Path) -> None:
    executables = {FENCEPOST: options.executable, KAFKA: paths.KAFKA}
    if options.earlier:
        executables[EARLIER] = options.earlier
    with contextlib.ExitStack() as stack:
        kafka = stack.enter_context(contextlib.closing(Release(NEWEST, options.scratch / 'java.log')))
        loads = stack.enter_context(contextlib.closing(Loads(options.executable, kafka)))
        lab = stack.enter_context(contextlib.closing(Lab(executables, options.scratch, kafka, loads, found['method']['kafka_warm_up_s'])))
        run = Run(lab, found['method'])
        began = time.monotonic()
        for name in PARTS:
            if not options.only or name in options.only:
                found['parts'][name] = run.measure(name)
                results.save(found, saved)
                print(f'bench: {time.monotonic() - began:3.0f} s: {terminal.progress(found, name)}', flush=True)


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog='cargo xtask bench')
    for path in ('--executable', '--earlier', '--scratch', '--results'):
        parser.add_argument(path, type=pathlib.Path)
    parser.add_argument('--machine', default='')
    parser.add_argument('--rounds', type=int)
    parser.add_argument('--seconds', type=float)
    parser.add_argument('--warm-up', type=float)
    parser.add_argument('--only', action='append', choices=PARTS)
    parser.add_argument('--quick', action='store_true')
    parser.add_argument('--render', action='store_true')
    options = parser.parse_args()
    for name in ('rounds', 'seconds', 'warm_up'):
        if getattr(options, name) is not None and not getattr(options, name) > 0:
            parser.error(f'the {name.replace("_", "-")} must be above 0')
    return options


def main() -> int:
    options = parse()
    usual = QUICK if options.quick else FULL
    method = Method(rounds=options.rounds or usual['rounds'], seconds=options.seconds or usual['seconds'],
                    kafka_warm_up_s=options.warm_up or usual['kafka_warm_up_s'])
    # Results of different methods are never mixed.
    saved = options.results / '{rounds}x{seconds:g}s-after-{kafka_warm_up_s:g}s.json'.format(**method)
    found = Results(machine=options.machine, cores=machine.cores(), kafka_version=NEWEST, method=method, parts={})
    if (options.only or options.render) and saved.exists():
        found = results.read(saved)
    if not options.render:
        measure(options, found, saved)
    elif not found['parts']:
        print(f'bench: there are no results in {saved}; give --render the options of the run')
        return 1
    print(f'\n{terminal.table(found)}\n\nbench: the results are in {saved}')
    incomplete = results.incomplete(found)
    disturbed = results.disturbed(found)
    if incomplete:
        print(f'bench: missing or failed; measure them with --only {",".join(incomplete)}')
    if disturbed:
        print(f'bench: NO VERDICT: the machine was too busy; measure again with --only {",".join(disturbed)}')
    if options.render or not (options.quick or incomplete or disturbed):
        page.write(found, paths.ROOT)
        print(f"bench: {page.PAGE}, {page.PLOT} and the README's figures are written")
    elif not options.quick:
        print(f'bench: {page.PAGE} is unchanged; --render writes it all the same')
    failed = [name for name in incomplete if name in found['parts']]
    return int(bool(failed) and not options.render)


if __name__ == '__main__':
    sys.exit(main())
