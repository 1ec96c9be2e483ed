"""The load from which `cargo xtask dist --pgo` takes its profile. A branch that is never taken here counts as cold.

Each load has a fixed number of operations, so that its weight does not depend on the machine. A process writes its counts only when it exits cleanly.
"""
import argparse
import contextlib
import pathlib
import shutil
import subprocess
from collections.abc import Sequence

from fencepost_harness.cluster import REPLICATED, Cluster
from fencepost_harness.process import Node
from fencepost_harness.release import NEWEST, Release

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
COMMAND_S = 300


class Training:
    """`scale` multiplies every number of operations."""

    def __init__(self, executable: pathlib.Path, scale: float) -> None:
        self.executable = executable
        self.scale = scale

    def standalone(self, folder: pathlib.Path, setting: str) -> None:
        with Node(self.executable, folder / 'data', setting) as node:
            node.start()
            self.exercise([node])
            # A start that has logs to load.
            node.start()
            node.stop()
        self.run('dump-log', '--problems', node.data)
        for form in ('table', 'kafka', 'ndjson'):
            self.run('dump-log', '--print-data-log', f'--output={form}', node.data / 'one-0', node.data / '__cluster_metadata-0')

    def replicated(self, folder: pathlib.Path, setting: str) -> None:
        with contextlib.closing(Release(NEWEST, folder / 'java.log')) as kafka, \
                contextlib.closing(Cluster(kafka, self.executable, folder / 'cluster', REPLICATED)) as cluster:
            cluster.start_quorum(1)
            self.exercise(cluster.start(*(cluster.broker(number, setting, 'default.replication.factor=3') for number in (1, 2, 3))))

    def exercise(self, nodes: Sequence[Node]) -> None:
        """Runs the loads and the client tools, and stops the brokers."""
        options = [f'--brokers={nodes[0].bootstrap}', '--timeout=2m']
        for arguments, operations in LOADS.items():
            self.run('bench', 'load', *arguments.split(), '--yes', '--warm-up=0s', '--duration=2m', f'--operations={self.scaled(operations)}', *options)
        self.run('topic', 'create', 'lines', *options)
        lines = ''.join(f'key-{number % 100}:{{"id":{number},"text":"tea and coffee"}}\n' for number in range(self.scaled(RECORDS)))
        for codec in ('none', 'gzip', 'snappy', 'lz4', 'zstd'):
            self.run('produce', 'lines', '-K:', f'--compression={codec}', '--batch-bytes=16384', '--transactional-id=lines', *options, stdin=lines)
        for command in ('consume lines many --exit --group=readers', 'consume lines --exit --output=ndjson', 'txn list', 'group describe readers'):
            self.run(*command.split(), *options)
        for node in nodes:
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
    training = Training(options.executable.resolve(), options.scale)
    for setup in (training.standalone, training.replicated):
        for durability in ('page-cache', 'fsync'):
            folder = options.scratch.resolve() / f'{setup.__name__}-{durability}'
            print(f'training: {folder.name}', flush=True)
            folder.mkdir(parents=True)
            setup(folder, f'fencepost.durability={durability}')
            shutil.rmtree(folder)


if __name__ == '__main__':
    main()
