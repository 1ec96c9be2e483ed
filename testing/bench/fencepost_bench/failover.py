"""Measures failures of brokers beside Apache Kafka, and the cost of visible commits. `cargo xtask bench failover` runs it. It needs root."""
import argparse
import contextlib
import itertools
import json
import pathlib
import shutil
import signal
import sys
import time
import traceback

from fencepost_harness import pages, paths
from fencepost_harness.release import NEWEST, Release

from . import failover_page, machine
from .failover_page import COST, COST_ROWS, PARTS, ROUND_S, Measured
from .lab import Lab
from .loads import Loads
from .markdown import SECTIONS_PAGE
from .outages import Figures, Outages, kafkas_timing
from .results import FENCEPOST, FOREIGN_SHARE_MAX, KAFKA

KAFKA_WARM_UP_S = 60


def outages(side: str, loads: Loads, folder: pathlib.Path, found: Measured) -> Figures:
    figures: Figures = {}
    with contextlib.ExitStack() as stack:
        run = Outages(paths.KAFKA if side == KAFKA else loads.executable, loads, folder, stack, figures)
        if side == KAFKA:
            run.warm_up(found['kafka_warm_up_s'])
        else:
            with kafkas_timing(run.nodes):
                run.read_after_commits('off')
        run.read_after_commits('default')
        run.start_producers()
        victims = itertools.cycle(run.nodes)
        for _ in range(found['rounds']):
            run.kill(next(victims))
        # Kafka needs about 20 s for each of these.
        for _ in range((found['rounds'] + 1) // 2):
            for how in (signal.SIGKILL, signal.SIGTERM):
                run.restart(next(victims), how)
        run.fill_disk_twice()
        run.kill_all_and_start_two()
    return figures


def cost(loads: Loads, folder: pathlib.Path, rounds: int) -> Figures:
    """The same brokers run each load with the setting on and off, and each round begins with the other."""
    figures: Figures = {}
    with contextlib.closing(Lab({FENCEPOST: loads.executable}, folder, loads.kafka, loads, 0)) as lab:
        for name, (row, _) in COST_ROWS.items():
            brokers = lab.brokers(FENCEPOST, row)
            if row.is_java:
                # Warms the client up.
                loads.sample(row, brokers, 3 * ROUND_S)
            for setting in itertools.islice(itertools.cycle(['default', 'off', 'off', 'default']), 2 * rounds):
                with kafkas_timing(brokers.nodes) if setting == 'off' else contextlib.nullcontext():
                    sample = loads.sample(row, brokers, ROUND_S)
                figures.setdefault(f'{name}-{setting}-operations_per_second', []).append(sample['operations_per_second'])
            brokers.delete_topics()
    return figures


def measure(part: str, loads: Loads, folder: pathlib.Path, found: Measured) -> None:
    """A part that fails is left out of the results, and keeps its folder."""
    shutil.rmtree(folder, ignore_errors=True)
    found['parts'].pop(part, None)
    foreign = machine.ForeignWork()
    try:
        found['parts'][part] = cost(loads, folder, found['rounds']) if part == COST else outages(part, loads, folder, found)
    except Exception:
        traceback.print_exc()
        print(f'bench: {part} FAILED; the logs are in {folder}')
    found['foreign_shares'][part] = foreign.share()
    print(f'bench: {part} took {time.monotonic() - foreign.began:.0f} s', flush=True)


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    for path in ('--executable', '--scratch'):
        parser.add_argument(path, type=lambda text: pathlib.Path(text).resolve(), required=True)
    parser.add_argument('--machine', required=True, help='its description, for the page')
    parser.add_argument('--rounds', type=int, default=3)
    parser.add_argument('--warm-up', type=float, default=KAFKA_WARM_UP_S, help="Kafka's, in seconds")
    parser.add_argument('--only', action='append', choices=PARTS, help='measure this part again, and keep the saved method and other results')
    parser.add_argument('--render', action='store_true', help='write the page from the saved results, even if the machine was busy')
    options = parser.parse_args()
    if options.rounds < 1 or not options.warm_up > 0:
        parser.error('the rounds and the warm-up must be above 0')
    return options


def main() -> int:
    options = parse()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    options.scratch.mkdir(parents=True, exist_ok=True)
    saved = options.scratch / 'results.json'
    found = Measured(machine=options.machine, kafka_version=NEWEST, rounds=options.rounds, kafka_warm_up_s=options.warm_up, parts={}, foreign_shares={})
    if (options.only or options.render) and saved.exists():
        found = json.loads(saved.read_text())
    with contextlib.closing(Release(NEWEST, options.scratch / 'java.log')) as kafka, contextlib.closing(Loads(options.executable, kafka)) as loads:
        for part in () if options.render else options.only or PARTS:
            measure(part, loads, options.scratch / part, found)
            saved.write_text(json.dumps(found, indent=1))
    text = failover_page.text(found)
    print(f'\n{text}\n\nbench: the results are in {saved}')
    if missing := [part for part in PARTS if part not in found['parts']]:
        print(f'bench: {SECTIONS_PAGE} is unchanged; missing or failed: {", ".join(missing)}')
    elif max(found['foreign_shares'].values()) > FOREIGN_SHARE_MAX and not options.render:
        print(f'bench: NO VERDICT: the machine was too busy, so {SECTIONS_PAGE} is unchanged')
    else:
        pages.write_section(paths.ROOT / SECTIONS_PAGE, 'failover', text)
        print(f'bench: {SECTIONS_PAGE} is written')
    return int(bool(missing) or any(found['parts'][FENCEPOST].get('lost', [])))


if __name__ == '__main__':
    sys.exit(main())
