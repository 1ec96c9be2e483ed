"""Measures how long producers wait for a silent broker, beside Apache Kafka. `cargo xtask bench silence` runs it."""
import argparse
import contextlib
import itertools
import pathlib
import shutil
import signal
import statistics
import time

from fencepost_harness import pages, paths
from fencepost_harness.cluster import REPLICATED, Cluster
from fencepost_harness.release import NEWEST, Release
from fencepost_harness.session import create_internal_topics
from fencepost_harness.waiting import until

from .lab import SHORT_BACK_OFF
from .outages import Figures
from .markdown import SECTIONS_PAGE, number, paragraph, table
from .ticker import JAVA, LIBRDKAFKA, Ticker, longest_pause_s

# Those of docs/clients.md.
TIMEOUTS = {JAVA: ('request.timeout.ms=3000', 'socket.connection.setup.timeout.ms=1000', 'socket.connection.setup.timeout.max.ms=2000'),
            LIBRDKAFKA: ('socket.timeout.ms=3000', 'socket.connection.setup.timeout.ms=1000', 'topic.metadata.refresh.interval.ms=1000')}
ELECTION = 'Until another broker leads'
PAUSE_MS = 200
WARM_UP_COMMITS = 100
WAIT_S = 240


def start_producers(cluster: Cluster, stack: contextlib.ExitStack) -> dict[str, Ticker]:
    """One for each row of the table."""
    tickers: dict[str, Ticker] = {}
    for is_tuned, client, kind in itertools.product((False, True), TIMEOUTS, ('idempotent', 'transactional')):
        topic = f'ticks-{len(tickers)}'
        cluster.create(topic, [cluster.brokers[first:] + cluster.brokers[:first] for first in range(len(cluster.brokers))])
        settings = [f'transactional.id={topic}' if kind == 'transactional' else 'enable.idempotence=true', *TIMEOUTS[client] * is_tuned]
        row = f'{"Java" if client == JAVA else client}, {kind}, {"short" if is_tuned else "default"} timeouts'
        tickers[row] = stack.enter_context(contextlib.closing(Ticker(cluster, client, topic, settings, PAUSE_MS)))
    return tickers


def advance(tickers: list[Ticker], count: int) -> None:
    """Waits for this many more commits of each. A producer that has given up is started again, as by a supervisor."""
    wanted = [len(ticker.commits) + count for ticker in tickers]

    def have_advanced() -> bool:
        for ticker in tickers:
            ticker.restart_if_ended()
        return all(len(ticker.commits) >= total for ticker, total in zip(tickers, wanted, strict=True))
    until('commits of all producers', have_advanced, WAIT_S)


def measure(kafka: Release, executable: pathlib.Path, folder: pathlib.Path, rounds: int) -> Figures:
    figures: Figures = {}
    shutil.rmtree(folder, ignore_errors=True)
    with contextlib.ExitStack() as stack:
        cluster = stack.enter_context(contextlib.closing(Cluster(kafka, executable, folder, REPLICATED)))
        cluster.start_quorum(1)
        cluster.start(*(cluster.broker(node_id, *[SHORT_BACK_OFF] * (executable == paths.KAFKA)) for node_id in (1, 2, 3)))
        create_internal_topics(cluster)
        tickers = start_producers(cluster, stack)
        advance([*tickers.values()], WARM_UP_COMMITS)
        for victim in itertools.islice(itertools.cycle(cluster.brokers), rounds):
            cluster.await_in_sync()
            cluster.elect_preferred()
            advance([*tickers.values()], 15)
            began = time.monotonic()
            victim.pause()
            cluster.await_fenced(victim)
            figures.setdefault(ELECTION, []).append(time.monotonic() - began)
            advance([*tickers.values()], 3)
            for row, ticker in tickers.items():
                figures.setdefault(row, []).append(longest_pause_s(ticker.commits, began))
            print(f'bench: {folder.name} {[round(values[-1], 1) for values in figures.values()]}', flush=True)
            victim.resume()
    return figures


def text(ours: Figures, theirs: Figures, machine: str) -> str:
    def cell(values: list[float]) -> str:
        return f'{number(statistics.median(values))} ({number(min(values))}–{number(max(values))})'
    return '\n\n'.join([
        '## When a broker falls silent',
        paragraph(f'`cargo xtask bench silence` measures this section, with three Fencepost brokers and then three of Apache Kafka {NEWEST}, on one '
                  f'machine: {machine}. Each figure is a pause in seconds: the median of {len(ours[ELECTION])} rounds, and their range.'),
        table(['Producer', 'Fencepost', 'Kafka'], [[row, cell(ours[row]), cell(theirs[row])] for row in ours]),
        paragraph('Each broker in turn is frozen with SIGSTOP, so each transactional producer loses its coordinator in one round of three. Both sides have one '
                  'controller, three replicas, `min.insync.replicas=2` and the default session of 9 s. Only Fencepost syncs to disk. Each producer writes '
                  f'to a partition on every broker, waits for the result, and pauses for {PAUSE_MS} ms. One that gives up is started again. '
                  'The short timeouts are [the recommended ones](clients.md#timeouts-for-a-cluster).'),
    ])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    for path in ('--executable', '--scratch'):
        parser.add_argument(path, type=lambda given: pathlib.Path(given).resolve(), required=True)
    parser.add_argument('--machine', required=True, help='its description, for the page')
    parser.add_argument('--rounds', type=int, default=3)
    options = parser.parse_args()
    if options.rounds < 1:
        parser.error('the rounds must be above 0')
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    options.scratch.mkdir(parents=True, exist_ok=True)
    with contextlib.closing(Release(NEWEST, options.scratch / 'java.log')) as kafka:
        ours = measure(kafka, options.executable, options.scratch / 'fencepost', options.rounds)
        theirs = measure(kafka, paths.KAFKA, options.scratch / 'kafka', options.rounds)
    section = text(ours, theirs, options.machine)
    pages.write_section(paths.ROOT / SECTIONS_PAGE, 'silence', section)
    print(f'\n{section}\n\nbench: {SECTIONS_PAGE} is written')


if __name__ == '__main__':
    main()
