"""A KRaft cluster on loopback: Apache Kafka's controllers, with Java and Fencepost brokers."""
import base64
import os
import pathlib
import signal
import subprocess
from collections.abc import Callable, Iterable, Sequence
from typing import Any

from . import replicas
from .client import EARLIEST, LATEST, Partition
from .metrics import metric
from .paths import KAFKA
from .process import START_S, STOP_S, Node, new_port
from .proxy import Proxy
from .release import Release
from .waiting import WAIT_S, equal, until

FIRST_CONTROLLER = 1001
STATE = '__transaction_state'
OFFSETS = '__consumer_offsets'
# Shorter waits and fewer threads than Kafka's defaults.
BRISK = ('broker.session.timeout.ms=6000', 'broker.heartbeat.interval.ms=1000', 'replica.lag.time.max.ms=3000', 'replica.fetch.backoff.ms=200',
         'controller.quorum.fetch.timeout.ms=5000', 'auto.leader.rebalance.enable=false', 'group.initial.rebalance.delay.ms=0',
         'offsets.topic.num.partitions=3', 'transaction.state.log.num.partitions=3', 'log.cleaner.backoff.ms=500',
         'log.cleaner.dedupe.buffer.size=4194304', 'num.network.threads=1', 'num.io.threads=2')
# What a cluster of three needs beyond Kafka's defaults.
REPLICATED = ('default.replication.factor=3', 'min.insync.replicas=2')


def new_uuid() -> str:
    """A random id in Kafka's text form. It never starts with a dash."""
    return base64.urlsafe_b64encode(b'\x14' + os.urandom(15)).decode().rstrip('=')


def ids(nodes: Iterable['Member']) -> list[int]:
    return [node.id for node in nodes]


class Member(Node):
    """A controller or broker. `settings` are written out at each start. A Java node runs the release in `kafka`."""

    def __init__(self, cluster: 'Cluster', node_id: int, is_java: bool, name: str | None = None) -> None:
        self.cluster = cluster
        self.kafka = cluster.kafka
        self.id = node_id
        self.is_java = is_java
        self.folder = cluster.folder / (name or str(node_id))
        self.folder.mkdir(parents=True)
        self.data = self.folder / 'data'
        self.properties = self.folder / 'server.properties'
        super().__init__(cluster.executable, self.data, port=new_port(), log=self.folder / 'server.log')
        self.settings: dict[str, str] = {}
        self.proxy: Proxy | None = None
        self.internal = ''
        self.is_paused = False
        self.should_run = False
        self.production = False

    def set(self, *settings: str) -> None:
        self.settings.update(setting.partition('=')[::2] for setting in settings)
        self.properties.write_text(''.join(f'{key}={value}\n' for key, value in self.settings.items()))

    def format(self, *options: str, cluster_id: str | None = None) -> None:
        """Formats the directories with Kafka's storage tool."""
        self.kafka.tool('storage', 'format', '-t', cluster_id or self.cluster.id, '-c', self.properties, *options)

    def spawn(self, **options: Any) -> None:
        self.set()
        program = self.kafka.java('kafka.Kafka', self.production) if self.is_java else [str(self.cluster.executable), 'serve', '--config']
        self.command = [*program, self.properties]
        self.is_paused = False
        super().spawn(cwd=self.folder, **options)
        self.should_run = True

    def start(self) -> None:
        self.cluster.start(self)

    def end(self, how: int = signal.SIGKILL, limit_s: float = STOP_S) -> int:
        self.should_run = False
        return super().end(how, limit_s)

    def exit_status(self) -> int:
        """Waits for the process to exit by itself."""
        self.should_run = False
        return self.child().wait(WAIT_S)

    def pause(self) -> None:
        self.is_paused = True
        self.child().send_signal(signal.SIGSTOP)
        # One thread takes the signal. Until it gets a processor, the others work on.
        if self.child().poll() is None:
            os.waitid(os.P_PID, self.child().pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)

    def resume(self) -> None:
        self.is_paused = False
        self.child().send_signal(signal.SIGCONT)

    def metadata(self, topics: Iterable[str] | None = None, create: bool = False) -> Any:
        with self.connect() as client:
            return client.metadata(topics, create)

    def unfenced(self) -> frozenset[int]:
        """The ids of the brokers that this one lists."""
        return frozenset(broker.node_id for broker in self.metadata([]).brokers)

    def partitions(self, topic: str) -> list[Partition]:
        with self.connect() as client:
            return client.partitions(topic)[topic]

    def offset(self, topic: str, which: int = LATEST, partition: int = 0) -> int:
        with self.connect() as client:
            return client.list_offset(topic, partition, which)

    def replica(self, topic: str, partition: int = 0) -> pathlib.Path | None:
        """The directory of a replica."""
        paths = (pathlib.Path(directory, f'{topic}-{partition}') for directory in self.settings['log.dirs'].split(','))
        return next((path for path in paths if path.is_dir()), None)

    def log_end(self, topic: str, partition: int = 0) -> int:
        """The end offset in a replica's files, which can be above the high watermark."""
        directory = self.replica(topic, partition)
        return max((end for _, end, _ in replicas.batches(directory)), default=0) if directory else 0

    def events(self, name: str, *words: str) -> list[str]:
        """The lines in a Fencepost broker's log that have this event and all of the words."""
        return [line for line in self.output().splitlines() if all(word in line for word in (name, *words))]

    def metric(self, name: str) -> float:
        """The sum over the series of a Fencepost broker whose name and labels start with this pattern."""
        return metric(self.settings['fencepost.metrics.listener'], name)

    def await_metric(self, name: str, condition: Callable[[float], bool]) -> None:
        """Does nothing for a Java broker, which has no such page."""
        if not self.is_java:
            until(f'{name} of broker {self.id}', lambda: condition(self.metric(name)))


class Cluster:
    """`settings` apply to every node. Clients use the listener PLAINTEXT, and brokers use INTERNAL.

    If `executable` is kafka.sh, Java brokers take the place of Fencepost's.
    """

    member_class: type[Member] = Member

    def __init__(self, kafka: Release, executable: pathlib.Path, folder: pathlib.Path, settings: Iterable[str]) -> None:
        self.kafka = kafka
        self.executable = executable
        self.folder = folder
        self.id = new_uuid()
        self.controllers: list[Member] = []
        self.brokers: list[Member] = []
        self.settings = ['controller.listener.names=CONTROLLER', f'initial.broker.registration.timeout.ms={START_S * 1000}',
                         'listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,INTERNAL:PLAINTEXT', *settings]
        folder.mkdir(parents=True)

    def close(self) -> None:
        for node in self.brokers + self.controllers:
            node.kill()
            if node.proxy:
                node.proxy.close()

    def controller(self, node_id: int, *settings: str) -> Member:
        """Adds a controller that is neither formatted nor started."""
        node = self.member_class(self, node_id, True, f'controller-{node_id}')
        node.set('process.roles=controller', f'node.id={node_id}', f'listeners=CONTROLLER://{node.bootstrap}', f'log.dirs={node.data}',
                 *self.settings, *settings)
        self.controllers.append(node)
        return node

    def start_quorum(self, count: int, static: bool = False, format_options: Sequence[str] = ()) -> None:
        nodes = [self.controller(FIRST_CONTROLLER + n) for n in range(count)]
        voters = [f'{node.id}@{node.bootstrap}' for node in nodes]
        if static:
            self.settings.append('controller.quorum.voters=' + ','.join(voters))
        else:
            self.settings.append('controller.quorum.bootstrap.servers=' + ','.join(node.bootstrap for node in nodes))
            format_options = [*format_options, '--initial-controllers', ','.join(f'{voter}:{new_uuid()}' for voter in voters)]
        for node in nodes:
            node.set(self.settings[-1])
            node.format(*format_options)
        self.start(*nodes)

    def broker(self, node_id: int, *settings: str, java: bool = False, proxied: bool = False, formatted: bool = True, name: str | None = None) -> Member:
        """Adds a broker without starting it. If `proxied`, other brokers reach it through its `proxy`."""
        node = self.member_class(self, node_id, java or self.executable == KAFKA, name)
        internal = new_port()
        node.proxy = Proxy(new_port(), internal) if proxied else None
        node.internal = f'127.0.0.1:{node.proxy.port if node.proxy else internal}'
        node.set('process.roles=broker', f'node.id={node_id}', f'log.dirs={node.data}', 'inter.broker.listener.name=INTERNAL',
                 f'listeners=PLAINTEXT://{node.bootstrap},INTERNAL://127.0.0.1:{internal}', f'fencepost.metrics.listener=127.0.0.1:{new_port()}',
                 f'advertised.listeners=PLAINTEXT://{node.bootstrap},INTERNAL://{node.internal}', *self.settings, *settings)
        self.brokers.append(node)
        if formatted:
            node.format()
        return node

    def start(self, *nodes: Member) -> tuple[Member, ...]:
        """Starts those that are not running. Returns all once every serving broker lists the brokers among them."""
        stopped = [node for node in nodes if not node.alive()]
        for node in stopped:
            node.spawn()
        for node in stopped:
            node.wait_for_port(poll_s=0.1)
        wanted = {node.id for node in nodes if node in self.brokers}
        if wanted:
            until(f'brokers {wanted} to be unfenced', lambda: all(wanted <= node.unfenced() for node in self.serving()), START_S)
        return nodes

    def serving(self) -> list[Member]:
        """The brokers that are neither stopped nor paused. An unexpected exit ends the scenario at once."""
        for node in self.brokers + self.controllers:
            if node.process and not node.alive() and node.should_run:
                raise RuntimeError(f'node {node.id} exited with status {node.process.returncode}:\n{node.tail()}')
        return [node for node in self.brokers if node.should_run and not node.is_paused]

    def node(self, node_id: int) -> Member:
        return next(node for node in self.brokers + self.controllers if node.id == node_id)

    def entry(self) -> Member:
        """A serving broker: Fencepost if there is one."""
        return min(self.serving(), key=lambda node: node.is_java)

    def bootstrap(self) -> str:
        return ','.join(node.bootstrap for node in self.brokers)

    def topics(self) -> list[str]:
        return [topic.name for topic in self.entry().metadata().topics] if self.serving() else []

    def tool(self, name: str, line: str, *arguments: object, via: Member | None = None, ok: bool | None = True) -> str:
        """Runs a tool of Kafka with the words of `line`, then `arguments`, and one broker as its bootstrap server."""
        words = [*line.split(), *arguments]
        server: list[object] = ['--bootstrap-server', (via or self.entry()).bootstrap]
        return self.kafka.tool(name, *(words + server if name == 'cluster' else server + words), ok=ok)

    def fencepost(self, line: str, status: int | None = 0) -> str:
        """Runs a command of Fencepost against the cluster, and returns its output."""
        done = subprocess.run([self.executable, *line.split(), '-b', self.entry().bootstrap], capture_output=True, text=True, timeout=WAIT_S)
        assert status in (None, done.returncode), done
        return done.stdout

    def create(self, topic: str, assignment: Sequence[Sequence[Member]], *configs: str) -> None:
        """Creates a topic. `assignment` has a list of brokers for each partition, of which the first leads."""
        with self.entry().connect() as client:
            client.create_topic(topic, [ids(nodes) for nodes in assignment], *configs)
        for index, nodes in enumerate(assignment):
            self.lead(topic, index, nodes[0])

    def place(self, topic: str, partition: int, *nodes: Member, elect: bool = True) -> None:
        """Moves a partition to these brokers. With `elect`, the first becomes its leader."""
        with self.entry().connect() as client:
            client.reassign(topic, partition, ids(nodes))
        self.await_state(topic, partition, replicas=nodes, isr=nodes)
        if elect:
            self.lead(topic, partition, nodes[0])

    def lead(self, topic: str, partition: int, preferred: Member) -> None:
        """Runs elections until the preferred replica leads."""
        def leads() -> bool:
            with preferred.connect() as client:
                if client.partitions(topic)[topic][partition].leader == preferred.id:
                    return True
                client.elect_preferred(topic, partition)
                return False
        until(f'broker {preferred.id} to lead {topic}-{partition}', leads)
        self.await_state(topic, partition, leader=preferred)

    def elect_preferred(self) -> None:
        """Runs elections until every partition has its preferred leader."""
        def all_lead() -> bool:
            with self.entry().connect() as client:
                moved = {topic: indexes for topic, states in client.partitions().items()
                         if (indexes := [index for index, state in enumerate(states) if state.leader != state.replicas[0]])}
                for topic, indexes in moved.items():
                    client.elect_preferred(topic, *indexes)
            return equal(moved, {})
        until('the preferred leaders', all_lead)

    def set_feature(self, name: str, level: int) -> None:
        """Raises or lowers a feature, and waits until every serving broker shows it."""
        with self.entry().connect() as client:
            if client.feature(name) != level:
                client.set_feature(name, level)
        for node in self.serving():
            with node.connect() as client:
                until(f'{name} on broker {node.id}', lambda: equal(client.feature(name), level))

    def set_default(self, key: str, value: str | None) -> None:
        """Sets or deletes a dynamic setting of all brokers, and waits until every serving broker has seen the change."""
        with self.entry().connect() as client:
            client.set_default(key, value)
        for node in self.serving():
            with node.connect() as client:
                until(f'{key} on broker {node.id}', lambda: (client.default(key) is None) == (value is None))

    def await_state(self, topic: str, partition: int = 0, **expected: Any) -> None:
        """Waits until every serving broker shows this `leader` (a broker or None), `isr` or `replicas` (lists of brokers)."""
        convert: dict[str, Callable[[Any], Any]] = {'leader': lambda node: node.id if node else -1, 'isr': lambda nodes: set(ids(nodes)), 'replicas': ids}
        wanted = {field: convert[field](value) for field, value in expected.items()}

        def shown() -> bool:
            states = [node.partitions(topic)[partition] for node in self.serving()]
            return bool(states) and all(equal(state, state._replace(**wanted)) for state in states)
        until(f'{topic}-{partition}', shown)
        if expected.get('leader'):
            until(f'the leader of {topic}-{partition}', lambda: expected['leader'].offset(topic, EARLIEST, partition) >= 0)

    def await_in_sync(self, *topics: str) -> None:
        """Waits until every serving broker shows whole ISRs for these topics, or for all."""
        def is_in_sync(node: Member) -> bool:
            with node.connect() as client:
                found = client.partitions(*topics)
            behind = [f'{topic}-{index}' for topic, states in found.items() for index, state in enumerate(states) if state.isr != set(state.replicas)]
            return equal(behind, [])
        until('whole ISRs', lambda: all(map(is_in_sync, self.serving())))

    def await_fenced(self, broker: Member) -> None:
        until(f'broker {broker.id} to be fenced', lambda: all(broker.id not in node.unfenced() for node in self.serving()))

    def await_stable(self, *topics: str) -> None:
        """Waits until no transaction is open in these topics, or in any."""
        def is_stable(topic: str) -> bool:
            for index, state in enumerate(self.entry().partitions(topic)):
                assert state.leader >= 0, f'{topic}-{index} has no leader'
                with self.node(state.leader).connect() as client:
                    assert client.is_stable(topic, index), f'a transaction is open in {topic}-{index}'
            return True
        for topic in topics or self.topics():
            until(f'the end of all transactions in {topic}', lambda: is_stable(topic))

    def compare(self, *topics: str) -> int:
        """Compares the replicas on all serving brokers, of these topics or of all. Returns the bytes compared."""
        def compared(topic: str, index: int, state: Partition) -> int:
            serving = {node.id: node for node in self.serving()}
            nodes = [serving[one] for one in state.replicas if one in serving]
            if len(nodes) < 2:
                return 0
            assert state.leader in serving and state.isr >= set(ids(nodes)), state
            start = serving[state.leader].offset(topic, EARLIEST, index)
            end = serving[state.leader].offset(topic, LATEST, index)
            if start >= end:
                return 0
            directories = [directory for node in nodes if (directory := node.replica(topic, index))]
            assert len(directories) == len(nodes), f'a replica has no directory: {directories}'
            return replicas.compare(directories, start, end)

        def size(topic: str) -> int:
            sizes: list[int] = []

            def go_on() -> bool:
                for state in self.entry().partitions(topic)[len(sizes):]:
                    sizes.append(compared(topic, len(sizes), state))
                return True
            until(f'equal replicas of {topic}', go_on)
            return sum(sizes)
        return sum(map(size, topics or self.topics()))
