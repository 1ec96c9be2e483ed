"""Times Kafka's scripts beside our links, against one broker, and writes their section of docs/measurements.md."""
import argparse
import contextlib
import json
import pathlib
import shutil
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator

from fencepost_harness import pages, paths
from fencepost_harness.process import Node
from fencepost_harness.release import NEWEST, Release

from .markdown import SECTIONS_PAGE, number, paragraph, table

# For each size, the share of Kafka's time that our link may take.
GOALS = {5: 1 / 20, 5_000: 1 / 2}
# The options of kafka-run-class.sh.
JVM = ['-Xmx256M', '-XX:+UseG1GC', '-XX:MaxGCPauseMillis=20', '-XX:InitiatingHeapOccupancyPercent=35', '-XX:MaxInlineLevel=15']
SETTINGS = ('authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer', 'super.users=User:ANONYMOUS')
RUN_S = 600
# Each row has its label in the page, and its line. The producers come last, because they add records.
LINES = {
    'kafka-topics --list': '{B} --list',
    'kafka-topics --describe': '{B} --describe',
    'kafka-configs --describe': '{B} --describe --entity-type topics',
    'kafka-consumer-groups --list': '{B} --list',
    'kafka-consumer-groups --describe': '{B} --describe --all-groups',
    'kafka-consumer-groups --reset-offsets': '{B} --reset-offsets --all-groups --all-topics --to-earliest --dry-run',
    'kafka-acls --list': '{B} --list',
    'kafka-get-offsets': '{B}',
    'kafka-transactions list': '{B} list',
    'kafka-log-dirs --describe': '{B} --describe',
    'kafka-leader-election': '{B} --election-type preferred --all-topic-partitions',
    'kafka-delete-records': '{B} --offset-json-file cuts.json',
    'kafka-features describe': '{B} describe',
    'kafka-metadata-quorum describe': '{B} describe --status',
    'kafka-cluster cluster-id': 'cluster-id {B}',
    'kafka-storage random-uuid': 'random-uuid',
    'kafka-console-consumer': '{B} --include t[0-9]+ --from-beginning --max-messages {count}',
    'kafka-console-producer': '{B} --topic other',
    'kafka-producer-perf-test': '{B} --topic other --num-records {count} --record-size 100 --throughput -1',
}


@contextlib.contextmanager
def staged(executable: pathlib.Path, folder: pathlib.Path, count: int) -> Iterator[Node]:
    """A broker with this many topics of one record, groups, ACLs and transactional ids."""
    topics = [f't{index}' for index in range(count)]
    (folder / 'cuts.json').write_text(json.dumps({'version': 1, 'partitions': [{'topic': it, 'partition': 0, 'offset': 0} for it in topics]}))
    declared = {'topics': [{'name': it, 'config': {'retention.ms': '1d'}} for it in (*topics, 'other')], 'acls': [f'u:read:topic:{it}' for it in topics]}
    with Node(executable, folder / 'data', *SETTINGS, 'group.initial.rebalance.delay.ms=0', log=folder / 'broker.log') as node:
        node.start()
        subprocess.run([executable, 'apply', '/dev/stdin', '-b', node.bootstrap], input=json.dumps(declared), text=True, check=True, capture_output=True)
        with node.connect() as client:
            for topic in topics:
                client.produce(topic, 0, b'record')
                client.commit_offset(f'group-{topic}', topic, 1)
                client.call('InitProducerId', 4, transactional_id=f'id-{topic}', transaction_timeout_ms=60_000)
        yield node
    shutil.rmtree(folder / 'data')


def seconds(command: list[str], folder: pathlib.Path, count: int) -> float:
    began = time.perf_counter()
    done = subprocess.run(command, input=b'record\n' * count, capture_output=True, cwd=folder, timeout=RUN_S)
    assert done.returncode == 0, f'{command}: {done.stderr.decode()}'
    return time.perf_counter() - began


def measure(options: argparse.Namespace, release: Release, count: int) -> dict[str, tuple[float, float]]:
    """Our seconds and Kafka's, for each line."""
    found = {}
    with staged(options.executable, options.scratch, count) as node:
        for label, line in LINES.items():
            tool, arguments = label.split()[0], line.format(B=f'--bootstrap-server {node.bootstrap}', count=count).split()
            link = [str(options.scratch / 'bin' / tool)]
            java = ['java', *JVM, f'-Dlog4j2.configurationFile={paths.KAFKA.parent}/kafka/log4j2.properties', '-cp', release.jars,
                    release.script('class', tool.removeprefix('kafka-'))]
            ours, theirs = (statistics.median(seconds(program + arguments, options.scratch, count) for _ in range(options.rounds)) for program in (link, java))
            print(f'{label}, {count}: {ours:.3f} s and {theirs:.2f} s', flush=True)
            found[label] = ours, theirs
    return found


def section(found: dict[int, dict[str, tuple[float, float]]], options: argparse.Namespace) -> str:
    def cells(ours: float, theirs: float) -> list[str]:
        return [number(1000 * ours), number(1000 * theirs), number(theirs / ours)]

    head = [cell for count in found for cell in (f'{count:,}: link, ms', 'Kafka, ms', 'Ratio')]
    medians = ' and '.join(number(statistics.median(theirs / ours for ours, theirs in rows.values())) for rows in found.values())
    sizes = ' and '.join(f'{count:,}' for count in found)
    return '\n\n'.join([
        "## Kafka's scripts",
        paragraph(f'`cargo xtask bench tools` measures this section. Our links and the tools of Apache Kafka {NEWEST} talk to the same Fencepost node, on '
                  f'one machine: {options.machine}. Each time is from the start of the process to its end, and is the median of {options.rounds} runs.'),
        table(['Line', *head], [[f'`{label}`', *(cell for rows in found.values() for cell in cells(*rows[label]))] for label in LINES]),
        paragraph(f'The node has {sizes} topics, groups, ACLs and transactional ids, and each line covers all of them. The producers and the consumer '
                  f'move that many records. The medians of the ratios are {medians}.'),
    ])


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    for path in ('--executable', '--scratch'):
        parser.add_argument(path, type=lambda given: pathlib.Path(given).resolve(), required=True)
    parser.add_argument('--machine', required=True, help='its description, for the page')
    parser.add_argument('--rounds', type=int, default=3)
    options = parser.parse_args()
    subprocess.run([options.executable, 'links', options.scratch / 'bin'], check=True, capture_output=True)
    release = Release(NEWEST, options.scratch / 'java.log')
    found = {count: measure(options, release, count) for count in GOALS}
    pages.write_section(paths.ROOT / SECTIONS_PAGE, 'tools', section(found, options))
    for count, rows in found.items():
        for label, (ours, theirs) in rows.items():
            if ours > GOALS[count] * theirs:
                print(f"MISSED {label} with {count:,}: {ours / theirs:.2f} of Kafka's time; the goal is {GOALS[count]}")
    print(f'bench: {SECTIONS_PAGE} is written')
    return 0


if __name__ == '__main__':
    sys.exit(main())
