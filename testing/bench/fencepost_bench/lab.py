"""Starts the brokers that a row needs. A JVM takes long to warm up, so Kafka is kept for as long as its settings fit."""
import contextlib
import dataclasses
import json
import pathlib
import shutil
import subprocess
import sys
import time
from collections.abc import Collection

from fencepost_harness import paths
from fencepost_harness.certificates import make_certificates
from fencepost_harness.client import check
from fencepost_harness.cluster import REPLICATED, STATE, Cluster
from fencepost_harness.lab import NO_DELAY
from fencepost_harness.process import Node, new_port
from fencepost_harness.release import Release
from fencepost_harness.waiting import WAIT_S, equal, until

from . import machine, warming
from .brokers import Brokers
from .loads import Loads
from .network_disk import OnNetworkDisk
from .results import EARLIER, KAFKA, SYNCING, Sample, WarmUp
from .rows import BULK, BY_NAME, CLUSTER_BROKERS, Row, Setup

# With its fixed default sizes, Kafka would be slow over a link with a delay.
SOCKET_BUFFERS = ('socket.send.buffer.bytes=-1', 'socket.receive.buffer.bytes=-1', 'replica.socket.receive.buffer.bytes=-1')
SHORT_BACK_OFF = 'add.partitions.to.txn.retry.backoff.ms=1'
FLUSH = 'log.flush.interval.messages'
NEVER = 2 ** 63 - 1
TOPIC_RESOURCE = 2
# A deleted topic frees its disk space at once.
PROMPT_DELETION = ('log.segment.delete.delay.ms=50', 'log.initial.task.delay.ms=0')
# The first releases served transactions in a cluster only with this.
COORDINATORS = 'fencepost.cluster.coordinators=true'
IDLE_S = 1
# Kafka's setting for syncs is changed while it runs.
KAFKAS_SETUP = {Setup.FSYNC: Setup.PAGE_CACHE, Setup.NETWORK_DISK: Setup.PAGE_CACHE, Setup.CLUSTER_FSYNC: Setup.CLUSTER}
# What a new Kafka runs first, and the share of the bound by which each must end. Many producers reach the compilers' thresholds soonest.
FIRST_LOADS = {'txn-64': 0.7, 'java-txn': 1}
# The bounds of that warm-up, as multiples of `kafka_warm_up_s`. The back-off hides all else. Three JVMs share the cores for compiling.
WARM_UP_FACTORS = {Setup.PAGE_CACHE: 1, Setup.DEFAULT_BACK_OFF: 0.5, Setup.CLUSTER: 2.5}
# The bound for each row's own load, as a share of that.
ROW_WARM_UP_SHARE = 0.3
# These rows run code that no earlier row has run, or run it too seldom to reach the compilers' thresholds soon.
SLOW_ROW_SHARES = {'share-1': 0.75, 'share-16': 0.4, 'default-txn-1': 0.4, 'rdkafka-copy': 0.5, 'fsync-rdkafka-copy': 0.5}
# These loads run the same code as a row that spends most of its time on the disk.
STAND_INS = {'sustained': BULK, 'catch-up': BY_NAME['fetch']}
# A delay leaves the compilers little to count. So the rows with one share three warm-ups without it.
DISTANT_TRANSACTIONS = dataclasses.replace(BY_NAME['rtt0-txn'], clients=12)
STAND_INS |= {'write': BY_NAME['rtt0-bulk'], 'read': BY_NAME['rtt0-fetch']}
STAND_INS |= dict.fromkeys(('commit', 'visible', 'beside-write', 'beside-catch-up'), DISTANT_TRANSACTIONS)
# The bound for a row that must be fully warm, as a multiple of `kafka_warm_up_s`. It only ends a warm-up that never gets steady.
FULL_WARM_UP_FACTOR = 10


class Lab:
    """`executables` are by side. `fully_warm` names the rows whose warm-up must end by steadiness."""

    def __init__(self, executables: dict[str, pathlib.Path], folder: pathlib.Path, kafka: Release, loads: Loads, kafka_warm_up_s: float,
                 fully_warm: Collection[str] = ()) -> None:
        self.executables = executables
        self.folder = folder
        self.kafka = kafka
        self.loads = loads
        self.kafka_warm_up_s = kafka_warm_up_s
        self.fully_warm = {stand_in(BY_NAME[name]) for name in fully_warm}
        self.warm_ups: dict[Row, WarmUp] = {}
        self.running: dict[str, tuple[Setup, Brokers, contextlib.ExitStack]] = {}

    def close(self) -> None:
        for side in list(self.running):
            self.end(side)

    def end(self, side: str) -> None:
        """Kills a side's processes and removes its data."""
        if side in self.running:
            self.running.pop(side)[2].close()

    def brokers(self, side: str, row: Row) -> Brokers:
        is_kafka = side == KAFKA
        setup = KAFKAS_SETUP.get(row.setup, row.setup) if is_kafka else row.setup
        if side.endswith(SYNCING):
            setup = Setup.CLUSTER_FSYNC if setup.is_cluster else Setup.FSYNC
        if side in self.running:
            running, brokers, _ = self.running[side]
            if running is not setup or not all(node.alive() for node in brokers.nodes):
                self.end(side)
        if side not in self.running:
            with contextlib.ExitStack() as stack:
                brokers = self._start(side, setup, stack)
                if is_kafka:
                    self.warm_ups.clear()
                    self._warm_up(brokers, self.kafka_warm_up_s * WARM_UP_FACTORS[setup])
                self.running[side] = (setup, brokers, stack.pop_all())
        brokers = self.running[side][1]
        if is_kafka and setup is Setup.PAGE_CACHE:
            set_flush_interval(brokers.nodes[0], 1 if row.setup is Setup.FSYNC else NEVER)
        return brokers

    def warm_kafka(self, row: Row) -> WarmUp:
        setup, brokers, _ = self.running[KAFKA]
        bound_s = self.kafka_warm_up_s * WARM_UP_FACTORS[setup] * SLOW_ROW_SHARES.get(row.name, ROW_WARM_UP_SHARE)
        load = stand_in(row)
        if load in self.fully_warm:
            bound_s = self.kafka_warm_up_s * FULL_WARM_UP_FACTOR
        if not row.is_distant:
            return warming.warm(self.loads, load, brokers, bound_s)
        if load not in self.warm_ups:
            self.warm_ups[load] = warming.warm(self.loads, load, brokers, bound_s)
            brokers.delete_topics()
        return self.warm_ups[load]

    def start_up(self, side: str) -> Sample:
        """The time to the first commit on a new directory, and the memory of an idle broker."""
        with contextlib.ExitStack() as stack:
            folder = self._folder(side, stack)
            where = ['--data', str(folder / 'data'), '--listen', f'127.0.0.1:{new_port()}']
            if side == KAFKA:
                subprocess.run([paths.KAFKA, 'format', *where], check=True, timeout=WAIT_S)
            command = [sys.executable, '-B', str(paths.ROOT / 'testing/bench/first_commit.py'), str(self.executables[side]), 'serve', *where]
            sample: Sample = json.loads(subprocess.check_output(command, timeout=3 * WAIT_S))
            return sample

    def idle_mib(self, side: str) -> float:
        """The resident memory of a broker with default settings, shortly after its start."""
        with contextlib.ExitStack() as stack:
            node = self._node(side, self._folder(side, stack), stack)
            time.sleep(IDLE_S)
            return machine.memory_mib([node.child().pid], 'VmRSS')

    def _folder(self, side: str, stack: contextlib.ExitStack) -> pathlib.Path:
        folder = self.folder / side
        stack.callback(shutil.rmtree, folder, ignore_errors=True)
        return folder

    def _node(self, side: str, folder: pathlib.Path, stack: contextlib.ExitStack, *settings: str, port: int = 0) -> Node:
        executable = self.executables[side.removesuffix(SYNCING)]
        node = stack.enter_context(Node(executable, folder / 'data', *settings, port=port or new_port(), log=self.folder / f'{side}.log'))
        node.spawn()
        node.wait_for_ready_line()

        def lists_itself() -> bool:
            with node.connect() as client:
                return bool(client.metadata([]).brokers)
        until('the broker to register', lists_itself)
        return node

    def _start(self, side: str, setup: Setup, stack: contextlib.ExitStack) -> Brokers:
        folder = self._folder(side, stack)
        settings = [*PROMPT_DELETION, NO_DELAY]
        if side != KAFKA:
            settings.append(f'fencepost.durability={"fsync" if setup.syncs else "page-cache"}')
        elif setup is not Setup.DEFAULT_BACK_OFF:
            settings += [SHORT_BACK_OFF, *SOCKET_BUFFERS]
        if setup is Setup.NETWORK_DISK:
            return OnNetworkDisk(self.executables[side], folder, stack, *settings)
        if not setup.is_cluster:
            port, tls_port = new_port(), new_port()
            settings += with_tls(folder, port, tls_port, has_controller=side == KAFKA)
            return Brokers([self._node(side, folder, stack, *settings, port=port)], folder, f'127.0.0.1:{tls_port}')
        if side.startswith(EARLIER):
            settings.append(COORDINATORS)
        cluster = Cluster(self.kafka, self.executables[side.removesuffix(SYNCING)], folder, REPLICATED)
        stack.callback(self._keep_logs, side, cluster)
        stack.callback(cluster.close)
        cluster.start_quorum(1)
        nodes = [cluster.broker(number + 1, *settings) for number in range(CLUSTER_BROKERS)]
        for node in nodes:
            node.production = True
        return Brokers(list(cluster.start(*nodes)), folder)

    def _keep_logs(self, side: str, cluster: Cluster) -> None:
        for node in cluster.brokers + cluster.controllers:
            if node.log.exists():
                shutil.copy(node.log, self.folder / f'{side}-{node.id}.log')

    def _warm_up(self, brokers: Brokers, bound_s: float) -> None:
        began = time.monotonic()
        for name, share in FIRST_LOADS.items():
            warming.warm(self.loads, BY_NAME[name], brokers, began + share * bound_s - time.monotonic())
            brokers.delete_topics()


def stand_in(row: Row) -> Row:
    """The load that warms a JVM up for this row."""
    return STAND_INS.get(row.mode, row)


def with_tls(folder: pathlib.Path, port: int, tls_port: int, has_controller: bool = False) -> list[str]:
    """Makes certificates in `folder`, and returns the settings for one listener without TLS and one with it."""
    folder.mkdir(parents=True, exist_ok=True)
    make_certificates(folder, 'broker')
    listeners = f'PLAINTEXT://127.0.0.1:{port},SSL://127.0.0.1:{tls_port}'
    controller = f',CONTROLLER://127.0.0.1:{new_port()}' if has_controller else ''
    return [f'listeners={listeners}{controller}', f'advertised.listeners={listeners}', 'ssl.keystore.type=PEM', f'ssl.keystore.location={folder}/broker.pem',
            'listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SSL:SSL,CONTROLLER:PLAINTEXT']


def set_flush_interval(node: Node, messages: int) -> None:
    """Changes the setting of a running Kafka, and waits until the transaction log has it."""
    resource = {'resource_type': TOPIC_RESOURCE, 'resource_name': STATE, 'configuration_keys': ['flush.messages']}
    with node.connect() as client:
        client.set_default(FLUSH, str(messages))

        def is_applied() -> bool:
            result = client.call('DescribeConfigs', 4, resources=[resource]).results[0]
            check(result.error_code)
            return equal(result.configs[0].value, str(messages))
        until(FLUSH, is_applied)
