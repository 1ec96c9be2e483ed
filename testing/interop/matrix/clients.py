"""The clients of the matrix, and how their adapters are built."""
import importlib
import shutil
import subprocess
from collections.abc import Callable
from typing import Any

from fencepost_harness import programs
from fencepost_harness.lab import Lab
from fencepost_harness.paths import CACHE, INTEROP
from fencepost_harness.release import NEWEST

SOURCES = INTEROP / 'matrix'
BUILT = CACHE / 'matrix'


def java(version: str, client: str) -> list[str]:
    return [*programs.java('fencepost.matrix.Main', 'matrix/java', version), client]


def go(package: str) -> list[str]:
    return [str(programs.go(SOURCES / 'go' / package, BUILT / 'go' / package))]


def rust() -> list[str]:
    """In a workspace of its own: it builds librdkafka, which takes minutes."""
    programs.cargo('build', '--quiet', '--locked', '--manifest-path', SOURCES / 'rust/Cargo.toml', '--target-dir', BUILT / 'rust')
    return [str(BUILT / 'rust/debug/matrix-rdkafka')]


def node(client: str) -> list[str]:
    """The sources are copied below the build directory, where the packages are installed beside them."""
    directory = BUILT / 'node'
    mark = directory / 'installed.txt'
    with programs.locked('matrix-node'):
        shutil.copytree(SOURCES / 'node', directory, dirs_exist_ok=True, ignore=shutil.ignore_patterns('node_modules'))
        wanted = (directory / 'package-lock.json').read_text()
        if not mark.exists() or mark.read_text() != wanted:
            subprocess.run(['npm', 'ci', '--no-audit', '--no-fund', '--loglevel=error'], cwd=directory, check=True)
            mark.write_text(wanted)
    return ['node', str(directory / 'main.js'), client]


# In the order of the table: a module of the folder `python`, or what builds a program and returns its command.
CLIENTS: dict[str, str | Callable[[], list[str]]] = {
    'java': lambda: java(NEWEST, 'java'),
    'java-3.9': lambda: java(programs.BEFORE_VERSION_2, 'java'),
    'librdkafka': 'confluent_client',
    'rdkafka': rust,
    'aiokafka': 'aiokafka_client',
    'kafka-python': 'kafka_python_client',
    'franz-go': lambda: go('franzgo'),
    'sarama': lambda: go('sarama'),
    'kafka-go': lambda: go('kafkago'),
    'kafkajs': lambda: node('kafkajs'),
    'platformatic': lambda: node('platformatic'),
    'kcat': 'kcat_client',
    'console': lambda: java(NEWEST, 'console'),
}


def adapter(lab: Lab, client: str) -> Any:
    """What python/contract.py describes. A program starts at the first `connect`, and is killed after the test."""
    source = CLIENTS[client]
    if client == 'kcat':
        programs.debian('kcat')
    if isinstance(source, str):
        return importlib.import_module(f'.python.{source}', __package__)
    process = importlib.import_module('.python.remote', __package__).Process(source())
    lab.defer(process.kill)
    return process
