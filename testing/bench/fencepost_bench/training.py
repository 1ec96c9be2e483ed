"""The load from which `cargo xtask dist --pgo` takes its profile. A branch that is never taken here counts as cold.

Each load has a fixed number of operations, so that its weight does not depend on the machine. A process writes its counts only when it exits cleanly.
"""
import argparse
import contextlib
import pathlib
import shutil
import subprocess

from fencepost_harness.cluster import REPLICATED, Cluster
from fencepost_harness.process import Node, new_port
from fencepost_harness.release import NEWEST, Release

from .brokers import Brokers
from .lab import with_tls
from .java_client import JavaClient
from .rows import EVERYDAY

# The arguments of `fencepost bench load`, and the number of operations.
LOADS = {
    'one --mode=txn': 2000,
    'many --mode=txn --clients=64 --partitions=8': 10_000,
    'small --clients=8 --depth=5': 20_000,
    'small --mode=share --clients=8 --max-records=10': 1000,
    'bulk --clients=2 --depth=5 --batch=128 --size=1024': 500,
    'bulk --mode=fetch --clients=2': 1000,
    'many --mode=fetch': 200,
    'idle --mode=idle --partitions=50': 1000,
}
RECORDS = 10_000
# Of each everyday load.
TRANSACTIONS = 15
COMMAND_S = 300


class Training:
    """`scale` multiplies every number of operations."""

    def __init__(self, executable: pathlib.Path, scale: float, kafka: Release, java: JavaClient) -> None:
        self.kafka = kafka
        self.java = java
        self.executable = executable
        self.scale = scale

    def standalone(self, folder: pathlib.Path, setting: str) -> None:
        port, tls_port = new_port(), new_port()
        with Node(self.executable, folder / 'data', setting, *with_tls(folder, port, tls_port), port=port) as node:
            node.start()
            self.exercise(Brokers([node], folder, f'127.0.0.1:{tls_port}'))
            # A start that has logs to load.
            node.start()
            node.stop()
        self.run('dump-log', '--problems', node.data)
        for form in ('table', 'kafka', 'ndjson'):
            self.run('dump-log', '--print-data-log', f'--output={form}', node.data / 'one-0', node.data / '__cluster_metadata-0')

    def replicated(self, folder: pathlib.Path, setting: str) -> None:
        with contextlib.closing(Cluster(self.kafka, self.executable, folder / 'cluster', REPLICATED)) as cluster:
            cluster.start_quorum(1)
            nodes = cluster.start(*(cluster.broker(number, setting, 'default.replication.factor=3') for number in (1, 2, 3)))
            self.exercise(Brokers(list(nodes), folder))

    def exercise(self, brokers: Brokers) -> None:
        """Runs the loads and the client tools, and stops the brokers."""
        options = [f'--brokers={brokers.bootstrap}', '--timeout=2m']
        for arguments, operations in LOADS.items():
            self.run('bench', 'load', *arguments.split(), '--yes', '--warm-up=0s', '--duration=2m', f'--operations={self.scaled(operations)}', *options)
        self.run('topic', 'create', 'lines', *options)
        lines = ''.join(f'key-{number % 100}:{{"id":{number},"text":"tea and coffee"}}\n' for number in range(self.scaled(RECORDS)))
        for codec in ('none', 'gzip', 'snappy', 'lz4', 'zstd'):
            self.run('produce', 'lines', '-K:', f'--compression={codec}', '--batch-bytes=16384', '--transactional-id=lines', *options, stdin=lines)
        for command in ('consume lines many --exit --group=readers', 'consume lines --exit --output=ndjson', 'txn list', 'group describe readers'):
            self.run(*command.split(), *options)
        for row in EVERYDAY:
            if row.stream and row.replicas == len(brokers.nodes):
                brokers.create(row.name, row.stream.partitions)
                self.java.measure(row, brokers, row.name, 0, COMMAND_S, self.scaled(TRANSACTIONS))
        for node in brokers.nodes:
            node.stop()

    def scaled(self, count: int) -> int:
        return max(1, round(count * self.scale))

    def run(self, *arguments: str | pathlib.Path, stdin: str = '') -> None:
        done = subprocess.run([self.executable, *arguments], input=stdin, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True, timeout=COMMAND_S)
        assert done.returncode == 0, done


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument('--executable', type=pathlib.Path, required=True)
    parser.add_argument('--scratch', type=pathlib.Path, required=True)
    parser.add_argument('--scale', type=float, default=1)
    options = parser.parse_args()
    scratch = options.scratch.resolve()
    scratch.mkdir(parents=True, exist_ok=True)
    with contextlib.closing(Release(NEWEST, scratch / 'java.log')) as kafka, contextlib.closing(JavaClient(kafka)) as java:
        training = Training(options.executable.resolve(), options.scale, kafka, java)
        for setup in (training.standalone, training.replicated):
            for durability in ('page-cache', 'fsync'):
                folder = scratch / f'{setup.__name__}-{durability}'
                print(f'training: {folder.name}', flush=True)
                folder.mkdir()
                setup(folder, f'fencepost.durability={durability}')
                shutil.rmtree(folder)


if __name__ == '__main__':
    main()
