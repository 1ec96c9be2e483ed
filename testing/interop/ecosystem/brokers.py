"""A standalone broker or a cluster of three, and the kills that a program beside them must survive."""
import contextlib
import json
import re
import subprocess
from collections.abc import Callable, Iterator
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Message, TopicPartition
from fencepost_harness import programs
from fencepost_harness.cluster import REPLICATED, Member
from fencepost_harness.lab import RUN_S, Lab
from fencepost_harness.process import Node
from fencepost_harness.proxy import Proxy
from fencepost_harness.session import Session
from fencepost_harness.waiting import WAIT_S, equal, matches, until

from .program import CONNECT, RECOVERY_S, Program

PARTITIONS = range(2)
# The transactional id and the group of the test's own clients.
OWN = 'test'
SETTINGS = ('auto.create.topics.enable=false', 'offsets.topic.num.partitions=3', 'transaction.state.log.num.partitions=3')
# No remedy may disturb a correct program.
REMEDIES = tuple(f'fencepost.{name}.prefixes=*' for name in ('transaction.abort.on.disconnect', 'group.skip.markers'))
# Kafka's defaults, so that a busy machine adds no failures of its own.
PATIENT = ('broker.session.timeout.ms=9000', 'replica.lag.time.max.ms=30000')
# Who is killed, and whether the coordinator has got the commit by then.
KILLS = [('program', False), ('broker', False), ('program', True), ('broker', True)]


class Brokers:
    """Clients reach each broker through its proxy."""

    def __init__(self, lab: Lab, is_cluster: bool) -> None:
        self.lab = lab
        settings = (*SETTINGS, *REMEDIES, f'fencepost.advice.silence=*:{OWN}')
        self.cluster = lab.cluster(*REPLICATED, *PATIENT) if is_cluster else None
        self.proxies: dict[Node, Proxy] = {}
        if self.cluster:
            for node_id in 1, 2, 3:
                node = self.cluster.broker(node_id, *settings)
                self.proxies[node] = lab.proxy(node.port)
                node.set(f'advertised.listeners=PLAINTEXT://{self.proxies[node].bootstrap},INTERNAL://{node.internal}')
            self.cluster.start(*self.cluster.brokers)
        else:
            self.proxies.update([lab.proxied_broker(*settings)])

    @property
    def bootstrap(self) -> str:
        """The addresses of the brokers that are running."""
        return ','.join(proxy.bootstrap for node, proxy in self.proxies.items() if node.alive())

    def run_through_kills(self, program: Program, transactional_id: str, feed: Callable[[], None], check: Callable[[], None]) -> None:
        """Kills the program or its coordinator at a commit. `feed` adds input, and `check` waits for all output and judges it."""
        for victim, is_committed in KILLS * self.lab.rounds(1):
            print(f'killing the {victim} {"after" if is_committed else "before"} a commit')
            with self._commit_held(transactional_id, is_committed, feed) as coordinator:
                (program if victim == 'program' else coordinator).kill()
            if victim == 'program':
                program.spawn()
            with self.outage(coordinator) if victim == 'broker' else contextlib.nullcontext():
                # This input comes out after any work that the program repeats.
                feed()
                check()

    @contextlib.contextmanager
    def _commit_held(self, transactional_id: str, is_committed: bool, feed: Callable[[], None]) -> Iterator[Node]:
        """Holds the next EndTxn or its response, yields the coordinator, and then drops what was held."""
        requests = {node: proxy.hold('EndTxn', when=lambda frame: transactional_id.encode() in frame) for node, proxy in self.proxies.items()}
        holds = list(requests.values())
        feed()
        coordinator = until('a commit', lambda: next((node for node, hold in requests.items() if hold.caught), None), RECOVERY_S)
        if is_committed:
            correlation_id = requests[coordinator].caught[0][8:12]
            holds.append(self.proxies[coordinator].hold('EndTxn', responses=True, when=lambda frame: frame[4:8] == correlation_id))
            requests[coordinator].release()
            until('the response to the commit', lambda: holds[-1].caught)
        yield coordinator
        for hold in holds:
            hold.drop()

    @contextlib.contextmanager
    def outage(self, node: Node) -> Iterator[None]:
        """Kills a broker. A cluster does without it for the length of the block, and a standalone broker restarts at once."""
        node.kill()
        if isinstance(node, Member):
            node.cluster.await_fenced(node)
            yield
            node.start()
            node.cluster.await_in_sync()
        else:
            node.start()
            yield

    def fencepost(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run([self.lab.executable, *arguments, '-b', self.bootstrap], capture_output=True, text=True, errors='replace', timeout=RUN_S)

    def report(self, *arguments: str) -> Any:
        """The `data` that a command prints as JSON, whatever its exit code."""
        done = self.fencepost(*arguments, '-o', 'json')
        assert '"data"' in done.stdout, done
        return json.loads(done.stdout)['data']

    def check_printed_as_by_kafka(self, topic: str, *options: str) -> None:
        """`consume` must print the lines that Kafka's console consumer prints with the same options. The topic has one partition."""
        ours = self.fencepost('consume', topic, '--exit', *options)
        assert ours.returncode == 0 and ours.stdout and not ours.stderr, ours
        consumer = self.lab.release().java('org.apache.kafka.tools.consumer.ConsoleConsumer', classes=programs.maven(CONNECT))
        theirs = self.lab.run([*consumer, '--bootstrap-server', self.bootstrap, '--topic', topic, '--partition', 0, '--offset', 'earliest',
                               '--isolation-level', 'read_committed', '--max-messages', ours.stdout.count('\n'),
                               *(option.replace('--property', '--formatter-property') for option in options)])
        assert ours.stdout == theirs

    def await_remedy(self, text: str, feed: Callable[[], None]) -> None:
        """Keeps the program busy until a remedy of `txn advise` has this text."""
        def remedies() -> str:
            feed()
            return '\n'.join(one['remedy'] for one in self.report('txn', 'advise')['findings'])
        until('the remedy', lambda: matches(remedies(), re.escape(text)), RECOVERY_S)

    def check_health(self) -> None:
        """Nothing may raise an alarm, and the replicas must be equal."""
        def alarms() -> list[object]:
            advice = [one for one in self.report('txn', 'advise')['findings'] if one['level'] != 'note']
            return advice + [one for one in self.report('doctor') if one['check'] in ('applications', 'hanging') and one['status'] in ('warning', 'failed')]
        until('no alarm', lambda: equal(alarms(), []))
        assert not any('txn.hanging_detected' in node.output() for node in self.proxies)
        if self.cluster:
            assert self.cluster.compare() > 0


def read(bootstrap: str, topic: str) -> list[Message]:
    """The committed records of a topic with `PARTITIONS`, as librdkafka gets them, by partition and offset."""
    with Session(bootstrap) as session:
        for partition in PARTITIONS:
            session.at_leader(topic, partition, lambda client: client.list_offset(topic, partition))
    records = []
    unread = set(PARTITIONS)
    settings = {'bootstrap.servers': bootstrap, 'group.id': OWN, 'isolation.level': 'read_committed', 'enable.auto.commit': False,
                'enable.partition.eof': True, 'check.crcs': True}
    with contextlib.closing(Consumer(settings)) as consumer:
        consumer.assign([TopicPartition(topic, partition, OFFSET_BEGINNING) for partition in PARTITIONS])
        while unread:
            record = consumer.poll(WAIT_S)
            assert record is not None, f'{topic} was not read to its end'
            if error := record.error():
                assert error.code() == KafkaError._PARTITION_EOF, error
                unread -= {record.partition()}
            else:
                records.append(record)
    return sorted(records, key=lambda record: (record.partition(), record.offset()))
