#!/usr/bin/env python3
"""Times a read_committed consumer on a log with many aborted transactions, on Fencepost and Apache Kafka.

  aborted_fetch.py --fencepost BINARY [--directory DIR] [--aborted N] [--rounds N] [--readings N]

AbortedFetch.java writes the log through Kafka, which is then shut down cleanly. An existing log in DIR is reused. Each broker serves
a copy, and one client process reads it several times so that JVM startup is excluded. Prints each broker's best and median seconds,
and the ratio, as JSON. Needs Java and Kafka's jars (testing/interop/kafka.sh).
"""
import argparse
import contextlib
import json
import pathlib
import shutil
import statistics
import subprocess
import sys
import tempfile

from fencepost_harness.paths import KAFKA
from fencepost_harness.process import Node

HERE = pathlib.Path(__file__).resolve().parent
TOPIC, PRODUCERS, RECORDS = 'aborted', 40, 5
WRITE_S, READ_S = 1800, 600


@contextlib.contextmanager
def serving(executable, directory, *settings):
    """Runs a broker, yields its address, and shuts it down cleanly."""
    with Node(executable, directory, *settings) as node:
        node.spawn()
        node.wait_for_ready_line()
        yield node.bootstrap
        node.stop()


def client(*arguments, timeout):
    path = subprocess.run([str(KAFKA), 'classpath'], check=True, stdout=subprocess.PIPE, text=True).stdout.strip()
    logging = '-Dlog4j2.configurationFile=%s' % (HERE.parent / 'interop/kafka/log4j2.properties')
    command = ['java', '-Xmx1g', logging, '-cp', path, str(HERE / 'AbortedFetch.java'), *map(str, arguments)]
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True, timeout=timeout).stdout


def kafka(directory):
    return serving(KAFKA, directory, 'offsets.topic.num.partitions=5', 'transaction.state.log.num.partitions=8')


def write(directory, aborted):
    with kafka(directory) as address:
        subprocess.run([str(KAFKA), 'tool', 'topics', '--bootstrap-server', address, '--create', '--topic', TOPIC, '--partitions', '1',
                        '--config', 'retention.ms=-1'], check=True, stdout=sys.stderr)
        client('write', address, TOPIC, aborted, PRODUCERS, RECORDS, timeout=WRITE_S)


def fresh_copy(source, target):
    shutil.rmtree(target, ignore_errors=True)
    shutil.copytree(source, target)
    return target


def main():
    options = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    options.add_argument('--fencepost', required=True)
    options.add_argument('--directory')
    options.add_argument('--aborted', type=int, default=100_000)
    options.add_argument('--rounds', type=int, default=3)
    options.add_argument('--readings', type=int, default=4)
    given = options.parse_args()
    directory = pathlib.Path(given.directory or tempfile.mkdtemp(prefix='aborted-fetch-'))
    directory.mkdir(parents=True, exist_ok=True)
    seconds, records = {'kafka': [], 'fencepost': []}, set()
    if not (directory / 'kafka').exists():
        write(directory / 'kafka', given.aborted)
    ours = fresh_copy(directory / 'kafka' / 'logs', directory / 'fencepost')
    for _ in range(given.rounds):
        for name in ('kafka', 'fencepost'):
            with kafka(directory / 'kafka') if name == 'kafka' else serving(given.fencepost, ours, 'node.id=1') as address:
                lines = client('read', address, TOPIC, given.readings, timeout=READ_S).split('\n')
            # The first pass warms up the client.
            for line in [line.split() for line in lines if line][1:]:
                records.add(int(line[0]))
                seconds[name].append(float(line[1]))
    index = sum(path.stat().st_size for path in ours.glob(TOPIC + '-0/*.txnindex'))
    data = sum(path.stat().st_size for path in ours.glob(TOPIC + '-0/*.log'))
    report = {'aborted_transactions': index // 34, 'log_bytes': data, 'records_read': sorted(records)}
    for name, taken in seconds.items():
        report[name] = {'best_s': min(taken), 'median_s': statistics.median(taken), 'all_s': taken}
    report['fencepost_over_kafka'] = round(report['fencepost']['median_s'] / report['kafka']['median_s'], 3)
    print(json.dumps(report, indent=1))


if __name__ == '__main__':
    main()
