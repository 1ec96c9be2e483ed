"""Measures Fencepost beside Apache Kafka, and writes docs/performance.md. `cargo xtask bench --help` describes the options."""
import argparse
import contextlib
import fnmatch
import pathlib
import signal
import sys
import time
import traceback
from collections.abc import Callable, Iterator

from fencepost_harness import paths
from fencepost_harness.release import NEWEST, Release

from . import libraries, limits, machine, network_disk, page, results, syncs, terminal
from .brokers import Brokers, ClientFailed
from .lab import Lab, stand_in
from .loads import Loads
from .markdown import PAGE
from .results import EARLIER, FENCEPOST, KAFKA, LIMITS, PARTS, START, SYNCING, Method, Part, Results, Sample
from .rows import BY_NAME, EVERYDAY, FULLY_WARM, LATENCY_ROUNDS, STREAM_ROUNDS, Client, Row, Setup

FULL = Method(rounds=3, seconds=2, kafka_warm_up_s=80)
QUICK = Method(rounds=1, seconds=1, kafka_warm_up_s=15)
LIMIT_S = 0.3
# Filling a topic for consumers takes at most as long as this many rounds.
FILL_ROUNDS = 2.5
JAVA_WARM_UP_ROUNDS = 4


class Run:
    """The parts of one run. A failure is kept as the error of one side of one part, and the run goes on."""

    def __init__(self, lab: Lab, method: Method) -> None:
        self.lab = lab
        self.method = method
        self.warm_java_modes: set[str] = set()
        self.part = Part(samples={}, errors={}, foreign_share=0, warm_up=None)

    def measure(self, name: str) -> Part:
        self.part = Part(samples={}, errors={}, foreign_share=0, warm_up=None)
        if name == LIMITS:
            self._rounds([FENCEPOST], lambda _: limits.measure(self.lab.folder, LIMIT_S))
        elif name == START:
            self._start()
        elif obstacle := self._obstacle(BY_NAME[name]):
            self.part['errors'][FENCEPOST] = f'this row cannot run here: {obstacle}'
        else:
            self._row(BY_NAME[name])
        return self.part

    def _obstacle(self, row: Row) -> str:
        if row.setup is Setup.NETWORK_DISK:
            return network_disk.obstacle()
        return self.lab.loads.link.obstacle if row.round_trip_ms else ''

    def _start(self) -> None:
        self._rounds(list(self.lab.executables), self.lab.start_up)
        for side, samples in list(self.part['samples'].items()):
            with self._guarded(side):
                samples[0]['idle_mib'] = self.lab.idle_mib(side)

    def _row(self, row: Row) -> None:
        seconds = self.method['seconds'] * {'latency': LATENCY_ROUNDS, 'stream': STREAM_ROUNDS}.get(row.mode, 1)
        brokers = {}
        syncing = [side + SYNCING for side in self.lab.executables if side != KAFKA and row.stream]
        for side in [*self.lab.executables, *syncing]:
            if takes_part(side, row):
                with self._guarded(side):
                    brokers[side] = self.lab.brokers(side, row)
                    if side == KAFKA:
                        self.part['warm_up'] = self.lab.warm_kafka(row)
                    elif side == EARLIER and not serves(brokers[side], row):
                        del brokers[side]

        def sample(side: str, seconds: float = seconds, is_warm_up: bool = False) -> Sample:
            try:
                return self.lab.loads.sample(row, brokers[side], seconds, is_warm_up)
            except ClientFailed as error:
                if not row.is_java or 'TimeoutException' in str(error):
                    raise
                # The Java client now and then sends EndTxn before its record, and fails.
                print(f'bench: {row.name}, {side}, once more: {error}', flush=True)
                return self.lab.loads.sample(row, brokers[side], seconds, is_warm_up)
        java_warm_up_s = (1 if row.is_distant else JAVA_WARM_UP_ROUNDS) * self.method['seconds']
        is_cold = stand_in(row).mode not in self.warm_java_modes
        if row.stream:
            # Each everyday row runs other code of the client, which Kafka's warm-up may have run for long enough.
            is_cold = not self.part['warm_up'] or self.part['warm_up']['seconds'] < 2 * java_warm_up_s
        if row.is_java and FENCEPOST in brokers and is_cold:
            self.warm_java_modes.add(stand_in(row).mode)
            with self._guarded(FENCEPOST):
                sample(FENCEPOST, java_warm_up_s, is_warm_up=True)
        self._rounds(list(brokers), sample)
        if row.has_producer_limit and FENCEPOST in self.part['samples']:
            with self._guarded(FENCEPOST):
                for taken in self.part['samples'][FENCEPOST]:
                    taken |= self.lab.loads.producer_limit(row, brokers[FENCEPOST], self.method['seconds'])
        if row.counts_calls and syncs.can_count():
            for side in self.part['samples'].keys() - {KAFKA}:
                with self._guarded(side):
                    self.part['samples'][side][0] |= self.lab.loads.count_calls(row, brokers[side], seconds)
        for side in brokers:
            try:
                brokers[side].delete_topics()
            except (AssertionError, OSError):
                traceback.print_exc()
                self.lab.end(side)
            if side != KAFKA and (not row.setup.is_cluster or side in syncing or side in self.part['errors']):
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


def takes_part(side: str, row: Row) -> bool:
    if side == KAFKA:
        return row.client is not Client.OWN
    # Fencepost has no back-off, so that row would repeat txn-1.
    return row.setup is not Setup.DEFAULT_BACK_OFF


def serves(brokers: Brokers, row: Row) -> bool:
    with brokers.nodes[0].connect() as client:
        return row.mode != 'share' or client.feature('share.version') > 0


def matching(pattern: str) -> list[str]:
    if found := fnmatch.filter(PARTS, pattern):
        return found
    raise argparse.ArgumentTypeError(f'no row matches {pattern}; there are {", ".join(PARTS)}')


def measure(options: argparse.Namespace, found: Results, saved: pathlib.Path) -> None:
    executables = {FENCEPOST: options.executable, KAFKA: paths.KAFKA}
    if options.without_kafka:
        del executables[KAFKA]
    if options.earlier:
        executables[EARLIER] = options.earlier
    if not options.only or any(row.name in options.only for row in EVERYDAY):
        # It is built before any broker runs.
        libraries.program()
    with contextlib.ExitStack() as stack:
        kafka = stack.enter_context(contextlib.closing(Release(NEWEST, options.scratch / 'java.log')))
        loads = stack.enter_context(contextlib.closing(Loads(options.executable, kafka, FILL_ROUNDS * found['method']['seconds'])))
        # Nothing can be downloaded from here on.
        stack.enter_context(loads.link.opened())
        fully_warm = () if options.quick else FULLY_WARM
        lab = stack.enter_context(contextlib.closing(Lab(executables, options.scratch, kafka, loads, found['method']['kafka_warm_up_s'], fully_warm)))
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
        parser.add_argument(path, type=lambda given: pathlib.Path(given).absolute())
    parser.add_argument('--machine', default='')
    parser.add_argument('--rounds', type=int)
    parser.add_argument('--seconds', type=float)
    parser.add_argument('--warm-up', type=float)
    parser.add_argument('--only', action='extend', type=matching)
    parser.add_argument('--without-kafka', action='store_true')
    parser.add_argument('--print', action='store_true', help='leave the page and its results alone')
    parser.add_argument('--quick', action='store_true')
    parser.add_argument('--render', action='store_true')
    options = parser.parse_args()
    for name in ('rounds', 'seconds', 'warm_up'):
        if getattr(options, name) is not None and not getattr(options, name) > 0:
            parser.error(f'the {name.replace("_", "-")} must be above 0')
    return options


def main() -> int:
    options = parse()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    usual = QUICK if options.quick else FULL
    method = Method(rounds=options.rounds or usual['rounds'], seconds=options.seconds or usual['seconds'],
                    kafka_warm_up_s=options.warm_up or usual['kafka_warm_up_s'])
    # Results of different methods are never mixed.
    saved = options.results / '{rounds}x{seconds:g}s-after-{kafka_warm_up_s:g}s.json'.format(**method)
    found = Results(machine=options.machine, cores=machine.cores(), kafka_version=NEWEST, method=method, parts={})
    only_prints = options.print or options.without_kafka
    if only_prints:
        saved = options.results / 'printed.json'
    elif (options.only or options.render) and saved.exists():
        found = results.read(saved)
    if not options.render:
        measure(options, found, saved)
    elif not found['parts']:
        print(f'bench: there are no results in {saved}; give --render the options of the run')
        return 1
    print(f'\n{terminal.table(found)}\n\nbench: the results are in {saved}')
    incomplete = results.incomplete(found)
    disturbed = results.disturbed(found)
    unfit = results.failed(found) if only_prints or options.quick else incomplete
    failed = [name for name in unfit if name in (options.only or PARTS)]
    if warming := results.still_warming(found):
        print(f"bench: Kafka's warm-up hit its bound, which --warm-up raises, in {','.join(warming)}")
    if incomplete and not only_prints:
        print(f'bench: missing, failed, or in the README without a warm Kafka; measure them with --only {",".join(incomplete)}')
    if disturbed:
        print(f'bench: NO VERDICT: the machine was too busy; measure again with --only {",".join(disturbed)}')
    if options.render or not (only_prints or options.quick or incomplete or disturbed):
        page.write(found, paths.ROOT)
        print(f"bench: {PAGE}, {page.PLOT} and the README's figures are written")
    elif not (only_prints or options.quick):
        print(f'bench: {PAGE} is unchanged; --render writes it all the same')
    return int(bool(failed) and not options.render)


if __name__ == '__main__':
    sys.exit(main())
