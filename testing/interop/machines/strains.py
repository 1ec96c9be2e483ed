"""The faults of test_faults.py under which no process, disk or link to a controller fails. No acknowledged record may be lost.

Each fault has topics of its own. They are judged and deleted before the trial's next election, so no loss has an excuse.
"""
import contextlib
import functools
import itertools
import threading
import time
from collections.abc import Iterator
from typing import Any

from confluent_kafka import KafkaError, Producer
from fencepost_harness.ledger import Entry, Ledger
from fencepost_harness.machines import INTERNAL_PORT, Machine
from fencepost_harness.waiting import WAIT_S, background, equal, until
from history import clients

RECORD_BYTES = 10_000
# A follower then needs 12 s for one response, which has 1 MB for each of a leader's six partitions.
LINK_BYTES_PER_S = 1_000_000
BURST_PARTITIONS = 18
BURST_RECORDS = 200 * BURST_PARTITIONS
# The move would take minutes.
THROTTLE_BYTES_PER_S = 20_000
MOVED_RECORDS = 500
THROTTLED = 'follower.replication.throttled.replicas'
PAUSE_S = 0.05
# These outlast a broker's diagnosis when it can ask its peers, and when it cannot.
SHORT_S = 12
LONG_S = 25


class Writer:
    """A new topic, a librdkafka producer, and the ledger of its records."""

    def __init__(self, trial: Any, acks: str, assignment: list[list[Machine]], *configs: str) -> None:
        self.topic = f'acks-{acks}-{next(trial.numbers)}'
        self._trial = trial
        self._partitions = range(len(assignment))
        self._ledger = Ledger()
        trial.cluster.create(self.topic, assignment, *configs)
        # The producer outlives its topic, and must not create it again.
        settings = {'bootstrap.servers': trial.bootstrap, 'acks': acks, 'batch.size': 200_000, 'allow.auto.create.topics': False}
        self._producer = Producer(clients.settings(trial.history) | settings)

    def send(self, count: int, size: int = 0) -> None:
        for number in itertools.islice(self._ledger.numbers, count):
            index = number % len(self._partitions)
            self._producer.produce(self.topic, str(number).ljust(size), partition=index, on_delivery=functools.partial(self._note, index, number))
        self._producer.poll(0)

    def flush(self) -> None:
        assert self._producer.flush(WAIT_S) == 0, f'{self.topic} takes no records'

    def judge(self) -> None:
        """Reads the topic once it is replicated, and deletes it."""
        self.flush()
        acknowledged = self._ledger.acknowledged
        is_shown = {index for index, _ in acknowledged} == set(self._partitions)
        assert is_shown, f'a partition of {self.topic} has acknowledged nothing, so this fault has shown nothing'
        self._trial.cluster.await_in_sync(self.topic)
        # Without idempotence a retry may repeat a record, so only losses count.
        lost = self._ledger.lost(entry for index in self._partitions
                                 for entry in until(f'the records of {self.topic}-{index}', functools.partial(self._read, index)))
        events = [line for node in self._trial.nodes for name in ('broker.handover', 'broker.peer_fenced') for line in node.events(name)]
        assert not lost, '\n'.join([f'{len(lost)} of {len(acknowledged)} acknowledged records of {self.topic} are lost', *events])
        with self._trial.cluster.entry().connect() as client:
            client.delete_topics([self.topic])
        for node in self._trial.nodes:
            until(f'the deletion of {self.topic}', functools.partial(self._is_deleted_on, node))

    def _note(self, index: int, number: int, error: KafkaError | None, _: object) -> None:
        if not error:
            self._ledger.acknowledged.add((index, str(number)))

    def _read(self, index: int) -> set[Entry]:
        with self._trial.leader(self.topic, index).connect() as client:
            # Once this record is acknowledged with acks=all, all earlier ones are below the high watermark.
            client.produce(self.topic, index, b'-1')
            return {(index, value.decode().rstrip()) for value in client.read(self.topic, index)}

    def _is_deleted_on(self, node: Machine) -> bool:
        return all(topic.name != self.topic for topic in node.metadata().topics)


@contextlib.contextmanager
def hasty_writer(trial: Any, partitions: int = 3) -> Iterator[Writer]:
    """Within the block, every broker gets records with acks=1."""
    assignment = [trial.nodes[index % 3:] + trial.nodes[:index % 3] for index in range(partitions)]
    writer = Writer(trial, '1', assignment)
    writer.send(partitions)
    writer.flush()
    stopping = threading.Event()

    def write() -> None:
        while not stopping.wait(PAUSE_S):
            writer.send(1)
    writing = background(write)
    try:
        yield writer
    finally:
        stopping.set()
        writing.result(WAIT_S)
    writer.judge()


@contextlib.contextmanager
def unclean_move(trial: Any, source: Machine, target: Machine) -> Iterator[None]:
    """Within the block, a topic that allows unclean elections is being moved. Only `source` has all of its records."""
    writer = Writer(trial, 'all', [[source]], 'unclean.leader.election.enable=true', 'min.insync.replicas=1', f'{THROTTLED}=*')
    writer.send(MOVED_RECORDS, RECORD_BYTES)
    writer.flush()
    with target.connect() as client:
        client.set_broker_config(target.id, 'follower.replication.throttled.rate', str(THROTTLE_BYTES_PER_S))
        client.reassign(writer.topic, 0, [target.id])
    until('the move to begin', lambda: target.replica(writer.topic))
    time.sleep(1)
    equal(source.partitions(writer.topic)[0].isr, {source.id})
    yield
    with target.connect() as client:
        client.set_topic_config(writer.topic, THROTTLED, '')
    trial.cluster.await_state(writer.topic, replicas=[target])
    writer.judge()


def saturate(trial: Any, *brokers: Machine) -> None:
    with hasty_writer(trial, BURST_PARTITIONS) as writer, contextlib.ExitStack() as limits:
        for node in brokers:
            limits.enter_context(node.link.limited(LINK_BYTES_PER_S))
        writer.send(BURST_RECORDS, RECORD_BYTES)
        time.sleep(LONG_S)
    trial.count('limited bandwidth of all brokers, and a burst with acks=1')


def drop_port(trial: Any, victim: Machine, *_: Machine) -> None:
    with hasty_writer(trial), victim.link.firewall(INTERNAL_PORT, inbound='drop'):
        time.sleep(SHORT_S)
    trial.count('unreachable port, with acks=1')


def drop_port_in_move(trial: Any, victim: Machine, target: Machine, _: Machine) -> None:
    with unclean_move(trial, victim, target), victim.link.firewall(INTERNAL_PORT, inbound='drop'):
        time.sleep(SHORT_S)
    trial.count('unreachable port, with an unclean topic in a move')


def refuse_port(trial: Any, victim: Machine, target: Machine, _: Machine) -> None:
    with unclean_move(trial, victim, target), hasty_writer(trial), victim.link.firewall(INTERNAL_PORT, inbound='refuse'):
        time.sleep(SHORT_S)
    trial.count('refusing port, with acks=1 and an unclean topic in a move')


def refuse_both_ways(trial: Any, victim: Machine, *_: Machine) -> None:
    with hasty_writer(trial), victim.link.firewall(INTERNAL_PORT, inbound='refuse', outbound='refuse'):
        time.sleep(LONG_S)
    trial.count('refusal of all connections between a broker and the others, with acks=1')


def slow_disk_in_move(trial: Any, victim: Machine, target: Machine, _: Machine) -> None:
    with unclean_move(trial, victim, target), hasty_writer(trial), victim.slow_syncs(1):
        time.sleep(LONG_S)
    trial.count('slow disk, with acks=1 and an unclean topic in a move')


STRAINS = (saturate, drop_port, drop_port_in_move, refuse_port, refuse_both_ways, slow_disk_in_move)
