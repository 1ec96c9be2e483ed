"""The two clients, and the brokers as a client sees them. Each measurement checks the log against what was acknowledged."""
import contextlib
import dataclasses
import json
import os
import pathlib
import queue
import subprocess
import threading
from collections.abc import Iterator

from fencepost_harness.client import TIMEOUT_MS, Client, check
from fencepost_harness.process import Node
from fencepost_harness.release import Release
from fencepost_harness.waiting import WAIT_S, equal, until

from . import machine
from .results import Sample
from .rows import BULK, CLUSTER_BROKERS, Row

WARM_UP_S = 0.5
# A bulk row fills memory and disk, so its warm-up is shorter.
BULK_WARM_UP_S = 0.2
# The size of the log that the consumers read, far above that of the processor's caches.
FETCHED_BYTES = 1_000_000_000
DELETION_S = 3
ERROR_LINES = 3


class ClientFailed(Exception):
    """The client reported an error."""


def load(executable: pathlib.Path, bootstrap: str, *arguments: object, limit_s: float = WAIT_S) -> Sample:
    """Runs `fencepost bench load`."""
    command = [str(executable), 'bench', 'load', '--yes', '--output=json', f'--brokers={bootstrap}', '--timeout=1m', *map(str, arguments)]
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=limit_s)
    if done.returncode:
        raise ClientFailed(' '.join(done.stderr.splitlines()[:ERROR_LINES]))
    return {name: value for name, value in json.loads(done.stdout)['data'].items() if value is not None}


@dataclasses.dataclass
class Brokers:
    """One side of a row. Its data is below `folder`."""

    nodes: list[Node]
    folder: pathlib.Path
    topics: set[str] = dataclasses.field(default_factory=set)

    @property
    def bootstrap(self) -> str:
        return self.nodes[0].bootstrap

    @property
    def pids(self) -> list[int]:
        return [node.child().pid for node in self.nodes]

    def create(self, topic: str, partitions: int) -> None:
        wanted = {'name': topic, 'num_partitions': partitions, 'replication_factor': len(self.nodes)}
        with self.nodes[0].connect() as client:
            check(client.call('CreateTopics', 5, topics=[wanted], timeout_ms=TIMEOUT_MS).topics[0].error_code)
        self.topics.add(topic)

        # Followers can take a second to start on a new partition, which is longer than the warm-up of a round.
        def is_written() -> bool:
            with self._leaders(topic) as leaders:
                return all(leader.produce(topic, index, b'first') >= 0 for index, leader in enumerate(leaders))
        until(f'a write to each partition of {topic}', is_written)

    def offsets(self, topic: str) -> int:
        """The sum of the last stable offsets."""
        with self._leaders(topic) as leaders:
            return sum(leader.list_offset(topic, index, committed=True) for index, leader in enumerate(leaders))

    @contextlib.contextmanager
    def _leaders(self, topic: str) -> Iterator[list[Client]]:
        with contextlib.ExitStack() as stack:
            client = stack.enter_context(self.nodes[0].connect())
            clients = {broker.node_id: stack.enter_context(Client(broker.port)) for broker in client.metadata([]).brokers}
            states = client.partitions(topic)[topic]
            assert states and all(state.leader in clients for state in states), states
            yield [clients[state.leader] for state in states]

    def delete_topics(self) -> None:
        """Also waits for the files to go, so that the next side does not pay for writing them back."""
        topics = sorted(self.topics)
        self.topics.clear()
        if topics and all(node.alive() for node in self.nodes):
            with self.nodes[0].connect() as client:
                client.delete_topics(topics)
            # If they stay longer, the sync before the next measurement writes them.
            with contextlib.suppress(AssertionError):
                until('the files to go', lambda: not any(any(self.folder.glob(f'**/{topic}-*/*.log')) for topic in topics), DELETION_S)


class JavaClient:
    """JavaLoad.java, with the JVM options of Kafka's start script."""

    def __init__(self, kafka: Release) -> None:
        classes = kafka.compile(pathlib.Path(__file__).parent / 'java')
        with kafka.log.open('ab') as log:
            self.process = subprocess.Popen(kafka.java('JavaLoad', True, classes), stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True)
        self.lines: queue.Queue[str] = queue.Queue()
        threading.Thread(target=self._read, daemon=True).start()

    def close(self) -> None:
        self.process.kill()
        self.process.wait()

    def measure(self, row: Row, brokers: Brokers, topic: str, warm_up_s: float, seconds: float) -> Sample:
        first = brokers.offsets(topic)
        print(row.mode, brokers.bootstrap, topic, row.size, warm_up_s, seconds, row.operations_max, file=self.process.stdin, flush=True)
        equal(self._line(WAIT_S), 'warm')
        before_s = machine.processor_s(brokers.pids)
        sample: Sample = json.loads(self._line(seconds + WAIT_S))
        sample['broker_cpu_us'] = 1e6 * (machine.processor_s(brokers.pids) - before_s) / sample['operations']
        sample['operations_per_second'] = sample['operations'] / sample['seconds']
        sample['megabytes_per_second'] = sample['operations_per_second'] * row.size / 1e6
        until('the acknowledged offsets', lambda: equal(brokers.offsets(topic) - first, sample['offsets']))
        return sample

    def _read(self) -> None:
        for line in self.process.stdout or ():
            self.lines.put(line.strip())
        self.lines.put('failed: the JVM has exited')

    def _line(self, limit_s: float) -> str:
        try:
            line = self.lines.get(timeout=limit_s)
        except queue.Empty:
            self.close()
            raise ClientFailed(f'the Java client gave no answer within {limit_s} s') from None
        if line.startswith('failed'):
            raise ClientFailed(f'the Java client {line}')
        return line


class Loads:
    """Puts the load of a row on one side."""

    def __init__(self, executable: pathlib.Path, kafka: Release) -> None:
        self.executable = executable
        self.kafka = kafka
        self.java: JavaClient | None = None
        self.topics_made = 0

    def close(self) -> None:
        if self.java:
            self.java.close()

    def sample(self, row: Row, brokers: Brokers, seconds: float) -> Sample:
        """One measurement. It leaves its topic for the next round, unless that would be large or hold an open transaction."""
        is_fresh = row.is_java or (row.is_bulk and row.mode == 'produce')
        if not brokers.topics:
            self._create_topic(row, brokers, seconds)
        [topic] = brokers.topics
        warm_up_s = min(seconds, BULK_WARM_UP_S if row.is_bulk and row.mode == 'produce' else WARM_UP_S)
        os.sync()
        machine.reset_peak_memory(brokers.pids)
        try:
            if row.is_java:
                if not self.java or self.java.process.poll() is not None:
                    self.java = JavaClient(self.kafka)
                sample = self.java.measure(row, brokers, topic, warm_up_s, seconds)
            else:
                sample = self._prebuilt(row, brokers, topic, warm_up_s, seconds, row.operations_max if row.mode == 'produce' else 0)
            return sample | {'peak_mib': machine.memory_mib(brokers.pids, 'VmHWM')}
        finally:
            if is_fresh:
                brokers.delete_topics()

    def _create_topic(self, row: Row, brokers: Brokers, seconds: float) -> None:
        self.topics_made += 1
        topic = f'{row.name}.{self.topics_made}'
        brokers.create(topic, CLUSTER_BROKERS if row.is_java else row.clients)
        if row.mode == 'fetch':
            self._prebuilt(BULK, brokers, topic, 0, 2 * seconds, FETCHED_BYTES // BULK.operation_bytes)

    def _prebuilt(self, row: Row, brokers: Brokers, topic: str, warm_up_s: float, seconds: float, operations_max: int) -> Sample:
        options = [f'--mode={row.mode}', f'--clients={row.clients}', f'--depth={row.depth}', f'--batch={row.batch}', f'--size={row.size}',
                   f'--warm-up={round(warm_up_s * 1000)}ms', f'--duration={round(seconds * 1000)}ms', *(f'--pid={pid}' for pid in brokers.pids)]
        if operations_max:
            options.append(f'--operations={operations_max}')
        return load(self.executable, brokers.bootstrap, topic, *options, limit_s=seconds + 2 * WAIT_S)
