"""Four exactly-once applications on one numbered input, and the ledger that judges their output.

Each program takes the bootstrap servers, the input topic and a name for its output topic, group and transactional id. It prints a line for
each fatal error and carries on with new clients. It stops when its stdin closes.
"""
import collections
import contextlib
import functools
import subprocess
import sys
import threading
from collections.abc import Callable, Iterable, Iterator, Sequence

import confluent_kafka
from fencepost_harness.cluster import Cluster
from fencepost_harness.paths import CACHE, INTEROP
from fencepost_harness.lab import Lab
from fencepost_harness.programs import locked
from fencepost_harness.release import NEWEST
from fencepost_harness.waiting import WAIT_S, background, until

from rig import alarms

PROGRAMS = INTEROP / 'exactly_once/programs'
SOURCE = 'numbers'
STREAMS = 'streams'
NAMES = (STREAMS, 'java', 'librdkafka', 'franz-go')
PARTITIONS = 3
KEYS = 8
RECORDS_PER_S = 20
# On a busy machine Streams copies only a few records a second, and would never catch up. The input slows down while anyone is this far behind.
BACKLOG_MAX = 20 * RECORDS_PER_S
SLOW_RECORDS_PER_S = 1
# A client that loses its coordinator may wait for a group session and a transaction timeout in a row.
RECOVERY_MAX_S = 3 * WAIT_S

# The values of each partition, by topic and partition.
Output = dict[tuple[str, int], list[str]]


@functools.cache
def streams_jars() -> str:
    folder = CACHE / f'streams-jars-{NEWEST}'
    with locked('maven'):
        if not (folder / 'installed').exists():
            subprocess.run(['mvn', '-q', '-B', '-f', INTEROP / 'streams/pom.xml', 'dependency:copy-dependencies', f'-Dkafka.version={NEWEST}',
                            '-DincludeArtifactIds=kafka-streams,rocksdbjni', f'-DoutputDirectory={folder}'], check=True)
            (folder / 'installed').touch()
    return f'{folder}/*'


def java_program(lab: Lab, main: str) -> list[str]:
    """The command for a class in `programs`, on the newest client."""
    release = lab.release(NEWEST)
    return release.java(main, classes=f'{streams_jars()}:{release.compile(PROGRAMS, streams_jars())}')


@functools.cache
def go_program() -> list[str]:
    program = CACHE / 'go/pipeline'
    subprocess.run(['go', '-C', INTEROP / 'matrix/go', 'build', '-mod=readonly', '-o', program, './pipeline'], check=True)
    return [str(program)]


def faults(output: Output, count: int) -> dict[str, list[object]]:
    """What is wrong with the output for `count` records of input, with the first examples."""
    found: dict[str, list[object]] = {}
    for name in NAMES:
        partitions = [output.get((name, index), []) for index in range(PARTITIONS)]
        numbers = [[int(value.split()[0]) for value in values] for values in partitions]
        times = collections.Counter(number for partition in numbers for number in partition)
        found[f'{name}: lost'] = [number for number in range(count) if not times[number]]
        found[f'{name}: duplicated'] = [number for number in times if times[number] > 1]
        found[f'{name}: unexpected'] = [number for number in times if number >= count]
        if name == STREAMS:
            found[f'{name}: miscounted'] = miscounted(value for values in partitions for value in values)
        else:
            found[f'{name}: reordered'] = [index for index, partition in enumerate(numbers) if partition != sorted(partition)]
    return {kind: examples[:5] for kind, examples in found.items() if examples}


@contextlib.contextmanager
def feeder(cluster: Cluster) -> Iterator[Callable[[int], None]]:
    """Yields a function that writes a number to the input. At the end of the block, each number is there once.

    The producers never give up, so that every record has a known outcome. Each partition has its own, because librdkafka can repeat a
    batch in flight when another partition makes it take a new epoch.
    """
    producers = [confluent_kafka.Producer({'bootstrap.servers': cluster.bootstrap(), 'enable.idempotence': True, 'message.timeout.ms': 0,
                                           'max.in.flight': 1, 'log_level': 0}) for _ in range(PARTITIONS)]
    errors: list[object] = []

    def send(number: int) -> None:
        partition = number % PARTITIONS
        producers[partition].produce(SOURCE, str(number), str(number % KEYS), partition, on_delivery=lambda error, _: errors.append(error))
        producers[partition].poll(0)
    yield send
    assert all(producer.flush(WAIT_S) == 0 for producer in producers) and not any(errors), set(map(str, errors))


def miscounted(values: Iterable[str]) -> list[object]:
    """Streams appends the count of the key, from its state store. It must run 1, 2, 3, …"""
    counts: collections.Counter[int] = collections.Counter()
    wrong: list[object] = []
    for value in values:
        number, count = map(int, value.split())
        counts[number % KEYS] += 1
        if count != counts[number % KEYS]:
            wrong.append(value)
    return wrong


class Reader:
    """A read_committed consumer of all outputs."""

    def __init__(self, bootstrap: str) -> None:
        self.output: Output = {(name, index): [] for name in NAMES for index in range(PARTITIONS)}
        self.newest = dict.fromkeys(NAMES, -1)
        self.at_end: set[tuple[object, object]] = set()
        # Without a reset policy, truncation below the consumer's position is an error.
        self.consumer = confluent_kafka.Consumer({'bootstrap.servers': bootstrap, 'group.id': 'ledger', 'enable.auto.commit': False, 'log_level': 0,
                                                  'isolation.level': 'read_committed', 'auto.offset.reset': 'error', 'enable.partition.eof': True})
        self.consumer.assign([confluent_kafka.TopicPartition(name, index, 0) for name, index in self.output])

    def poll(self) -> None:
        for message in self.consumer.consume(1000, 0.1):
            topic = message.topic()
            partition = message.partition()
            value = message.value()
            if error := message.error():
                assert error.code() == confluent_kafka.KafkaError._PARTITION_EOF, error
                self.at_end.add((topic, partition))
            else:
                assert topic and partition is not None and value
                self.output[topic, partition].append(value.decode())
                self.newest[topic] = max(self.newest[topic], int(value.split()[0]))

    def has(self, count: int) -> bool:
        return all(sum(len(self.output[name, index]) for index in range(PARTITIONS)) >= count for name in NAMES)


class Pipelines:
    """Runs the applications for the length of a `with` block, whose end fails unless every output is exact and nothing hangs."""

    def __init__(self, lab: Lab, cluster: Cluster) -> None:
        self.lab = lab
        self.cluster = cluster
        self.fed = 0
        self._processes: dict[str, subprocess.Popen[bytes]] = {}
        self._stop_feeding = threading.Event()
        self._stop_following = threading.Event()

    def __enter__(self) -> 'Pipelines':
        commands = {STREAMS: java_program(self.lab, 'CountingStream'), 'java': java_program(self.lab, 'CopyingLoop'),
                    'librdkafka': [sys.executable, '-B', str(PROGRAMS / 'copying_loop.py')], 'franz-go': go_program()}
        brokers = self.cluster.brokers
        for topic in (SOURCE, *NAMES):
            self.cluster.create(topic, [(brokers[first:] + brokers[:first])[:3] for first in range(PARTITIONS)])
        self._follower = Reader(self.cluster.bootstrap())
        self._threads = [background(self._feed), background(self._follow)]
        try:
            for name in NAMES:
                self._spawn(name, commands[name])
            self.flow()
        except BaseException:
            self._end()
            raise
        return self

    def __exit__(self, failure: object, *_: object) -> None:
        try:
            if not failure:
                self._finish()
        finally:
            self._end()

    def flow(self) -> None:
        """Waits until every application has committed a record that was fed after this call."""
        wanted = self.fed

        def has_flowed() -> bool:
            self._check_running()
            behind = [name for name in NAMES if self._follower.newest[name] < wanted]
            assert not behind, f'nothing new from {behind}; see {self.lab.folder}'
            return True
        until('the pipelines', has_flowed, RECOVERY_MAX_S)

    def fatal_errors(self) -> list[str]:
        return [f'{name}: {line}' for name in NAMES for line in (self.lab.folder / f'{name}.fatal').read_text().splitlines()]

    def _spawn(self, name: str, command: Sequence[str]) -> None:
        folder = self.lab.folder
        with (folder / f'{name}.fatal').open('wb') as fatal, (folder / f'{name}.log').open('wb') as log:
            self._processes[name] = subprocess.Popen([*command, self.cluster.bootstrap(), SOURCE, name], cwd=folder, stdin=subprocess.PIPE,
                                                     stdout=fatal, stderr=log)

    def _check_running(self) -> None:
        self.cluster.serving()
        for thread in self._threads:
            if thread.done() and thread.exception():
                raise RuntimeError('the ledger has failed') from thread.exception()
        for name, process in self._processes.items():
            if process.poll() is not None:
                raise RuntimeError(f'{name} exited with status {process.returncode}; see {self.lab.folder}')

    def _feed(self) -> None:
        with feeder(self.cluster) as send:
            while not self._stop_feeding.wait(self._feeding_pause_s()):
                send(self.fed)
                self.fed += 1

    def _feeding_pause_s(self) -> float:
        backlog = self.fed - min(self._follower.newest.values())
        return 1 / (RECORDS_PER_S if backlog < BACKLOG_MAX else SLOW_RECORDS_PER_S)

    def _follow(self) -> None:
        while not self._stop_following.is_set():
            self._follower.poll()
        self._follower.consumer.close()

    def _finish(self) -> None:
        self.flow()
        self._stop_feeding.set()
        self._threads[0].result(2 * WAIT_S)

        def is_complete() -> bool:
            self._check_running()
            assert self._follower.has(self.fed), faults(self._follower.output, self.fed)
            return True
        until('the last records', is_complete, RECOVERY_MAX_S)
        for process in self._processes.values():
            assert process.stdin
            process.stdin.close()
        statuses = {name: process.wait(RECOVERY_MAX_S) for name, process in self._processes.items()}
        assert not any(statuses.values()), statuses
        self.cluster.await_in_sync()
        self.cluster.await_stable()
        self._stop_following.set()
        self._threads[1].result(WAIT_S)

        # The first reader saw the output as it was written. A second one shows that it is still the same, and that nothing has followed.
        reader = Reader(self.cluster.bootstrap())

        def is_at_end() -> bool:
            reader.poll()
            return len(reader.at_end) == len(reader.output)
        until('the second reading', is_at_end)
        reader.consumer.close()
        for output in (self._follower.output, reader.output):
            assert not (found := faults(output, self.fed)), found
        assert reader.output == self._follower.output
        assert not (found_alarms := alarms(self.cluster)), found_alarms
        self.cluster.compare()
        self.lab.note(f'{self.fed:,} records through each of {len(NAMES)} applications, none lost or duplicated; fatal errors: {self.fatal_errors() or 0}')

    def _end(self) -> None:
        self._stop_feeding.set()
        self._stop_following.set()
        for process in self._processes.values():
            process.kill()
            process.wait()
