#!/usr/bin/env python3
"""Measures streams groups on Fencepost and on Apache Kafka, one after the other, and prints a table.

  streams_groups.py --fencepost BINARY [--members N] [--topics N] [--rounds N] [coordinator | endpoints | handover]…

- `coordinator`: the broker's processor time for a group of N simulated stream threads, four to a process, with ten tasks each and one
  standby for each task. They join within one heartbeat interval, rest for two, lose a process, get it back, and all leave. The ten
  subtopologies share --topics source topics, so that idle partitions cost little.
- `endpoints`: the same with `application.server`, which puts the partitions of all members into most responses of a rebalance.
- `handover`: StreamsHandover.java, with heartbeats every 500 ms. At the default of 5 s, the wait for the next one would hide the broker.

Each measurement is first made once without counting, to warm the JVMs up. Neither broker waits for the disk.
"""
import argparse
import asyncio
import contextlib
import functools
import os
import pathlib
import resource
import statistics
import subprocess
import tempfile
from collections.abc import Callable, Iterator

from fencepost_harness import programs
from fencepost_harness.client import GROUP
from fencepost_harness.paths import KAFKA
from fencepost_harness.process import Node
from fencepost_harness.waiting import until

import stream_threads
from stream_threads import THREADS_PER_PROCESS

SUBTOPOLOGIES = 10
HEARTBEAT_INTERVAL_S = 5
# This limit only ends a run that hangs.
LIMIT_S = 900
SETTINGS = ('group.streams.num.standby.replicas=1', 'offsets.topic.num.partitions=3', 'transaction.state.log.num.partitions=3')
# A broker that falls behind is to be measured, and not to lose its members.
LONG_SESSIONS = ('group.streams.max.session.timeout.ms=600000', 'group.streams.session.timeout.ms=600000')
SHORT_HEARTBEATS = ('group.streams.min.heartbeat.interval.ms=500', 'group.streams.heartbeat.interval.ms=500')

# Milliseconds, by the title of their row.
Figures = dict[str, float]


def processor_ms(node: Node) -> float:
    fields = pathlib.Path(f'/proc/{node.child().pid}/stat').read_text().rpartition(')')[2].split()
    user, system = fields[11:13]
    return (int(user) + int(system)) * 1000 / os.sysconf('SC_CLK_TCK')


def create_topics(node: Node, names: list[str], partitions: int) -> None:
    with node.connect() as client:
        for name in names:
            client.create_topic(name, [[client.metadata([]).brokers[0].node_id]] * partitions)
            # Kafka creates the logs after it has responded.
            until(name, lambda: client.list_offset(name, partitions - 1) == 0, LIMIT_S)  # noqa: B023


async def life_of(node: Node, group: stream_threads.Group, members: int) -> Figures:
    steps = {
        'all join': group.join(range(members), HEARTBEAT_INTERVAL_S),
        f'{2 * HEARTBEAT_INTERVAL_S} s at rest': asyncio.sleep(2 * HEARTBEAT_INTERVAL_S),
        'a process leaves': group.leave(THREADS_PER_PROCESS),
        'a process joins': group.join(range(members, members + THREADS_PER_PROCESS), 0),
        'all leave': group.leave(members),
    }
    figures = {}
    for title, step in steps.items():
        before = processor_ms(node)
        await step
        figures[title] = processor_ms(node) - before
    print(f'{group.name}: {group.heartbeats:,} heartbeats in {sum(figures.values()):,.0f} ms', flush=True)
    return figures | {'in all': sum(figures.values())}


def coordinator(node: Node, options: argparse.Namespace, has_endpoints: bool = False) -> Figures:
    topics = [f'source-{number}' for number in range(options.topics)]
    create_topics(node, topics, options.members)
    topology = stream_threads.topology(topics[number % len(topics)] for number in range(SUBTOPOLOGIES))

    def measure(name: str) -> Figures:
        group = stream_threads.Group(node.port, name, topology, SUBTOPOLOGIES * options.members, has_endpoints)
        return asyncio.run(life_of(node, group, options.members))
    measure('warm-up')
    return {f'Processor time{" with endpoints" * has_endpoints}: {title}': ms for title, ms in measure('measured').items()}


def handover(node: Node, options: argparse.Namespace) -> Figures:
    create_topics(node, ['in', 'out'], 4)
    program = programs.java(str(pathlib.Path(__file__).with_name('StreamsHandover.java')), 'streams')
    command = [*program, node.bootstrap, str(node.data.with_name('state')), str(1 + options.rounds)]
    done = subprocess.run(command, capture_output=True, text=True, timeout=LIMIT_S, check=False)
    assert done.returncode == 0, done.stderr[-5000:]
    times = [float(line) for line in done.stdout.split()[1:]]
    print(f'handovers: {" ".join(f"{ms:.0f}" for ms in times)} ms', flush=True)
    title = 'From a clean stop until its tasks commit again'
    return {f'{title}: median': statistics.median(times), f'{title}: longest': max(times)}


MEASUREMENTS: dict[str, tuple[Callable[[Node, argparse.Namespace], Figures], tuple[str, ...]]] = {
    'coordinator': (coordinator, LONG_SESSIONS),
    'endpoints': (functools.partial(coordinator, has_endpoints=True), LONG_SESSIONS),
    'handover': (handover, SHORT_HEARTBEATS),
}


@contextlib.contextmanager
def broker(executable: pathlib.Path, *settings: str) -> Iterator[Node]:
    with tempfile.TemporaryDirectory() as folder, Node(executable, pathlib.Path(folder, 'data'), *SETTINGS, *settings) as node:
        node.start()

        def has_coordinator() -> bool:
            with node.connect() as client:
                return client.find_coordinator('any', GROUP) >= 0
        until('the group coordinator', has_coordinator)
        yield node


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('--fencepost', type=pathlib.Path, required=True)
    parser.add_argument('--members', type=int, default=1000)
    parser.add_argument('--topics', type=int, default=1, choices=range(1, SUBTOPOLOGIES + 1))
    parser.add_argument('--rounds', type=int, default=20, help='of the handover')
    parser.add_argument('what', nargs='*', default=list(MEASUREMENTS))
    options = parser.parse_args()
    if unknown := set(options.what) - set(MEASUREMENTS):
        parser.error(f'there is no measurement named {unknown.pop()}')
    files_max = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    ours: Figures = {}
    kafkas: Figures = {}
    for what in options.what:
        measure, settings = MEASUREMENTS[what]
        with broker(options.fencepost.resolve(), *settings, 'fencepost.durability=page-cache') as node:
            ours |= measure(node, options)
        with broker(KAFKA, *settings) as node:
            kafkas |= measure(node, options)
    print('\n| Milliseconds | Fencepost | Kafka |\n|---|--:|--:|')
    for title, ms in ours.items():
        print(f'| {title} | {ms:,.0f} | {kafkas[title]:,.0f} |')


if __name__ == '__main__':
    main()
