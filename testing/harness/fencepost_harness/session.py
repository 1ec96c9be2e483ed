"""Raw clients of a whole cluster, which find leaders and coordinators and retry as a real client does."""
import itertools
import random
import threading
import time
from collections.abc import Callable
from typing import TypeVar

from .client import GROUP, TRANSACTION, Client, Refused, coordinator_partition
from .cluster import OFFSETS, STATE, Cluster
from .waiting import WAIT_S, background, equal, until

T = TypeVar('T')
AnySession = TypeVar('AnySession', bound='Session')

RETRIABLE = frozenset({'COORDINATOR_LOAD_IN_PROGRESS', 'COORDINATOR_NOT_AVAILABLE', 'NOT_COORDINATOR', 'CONCURRENT_TRANSACTIONS', 'NETWORK_EXCEPTION',
                       'LEADER_NOT_AVAILABLE', 'NOT_LEADER_OR_FOLLOWER', 'UNKNOWN_TOPIC_OR_PARTITION', 'REQUEST_TIMED_OUT', 'KAFKA_STORAGE_ERROR',
                       'NOT_ENOUGH_REPLICAS', 'NOT_ENOUGH_REPLICAS_AFTER_APPEND', 'UNSTABLE_OFFSET_COMMIT', 'OFFSET_NOT_AVAILABLE'})
# Short and constant, so that a pause is the broker's and not the client's.
BACKOFF_S = 0.02
# No test waits this long, so no transaction times out on a slow machine.
TRANSACTION_TIMEOUT_MS = 600_000


def key_in(cluster: Cluster, topic: str, partition: int, prefix: str) -> str:
    """A transactional id or group id that belongs to this partition of a coordinator's topic."""
    count = len(cluster.entry().partitions(topic))
    keys = (f'{prefix}-{number}' for number in itertools.count())
    return next(key for key in keys if coordinator_partition(key, count) == partition)


def create_internal_topics(cluster: Cluster) -> None:
    """Has the brokers create both coordinators' topics with their own settings."""
    with Session(cluster) as session:
        session.at_coordinator('any', TRANSACTION, Client.list_transactions)
        session.at_coordinator('any', GROUP, Client.list_groups)
    cluster.await_in_sync(STATE, OFFSETS)


class Session:
    """Connections for one thread. An error that a client may not retry raises `Refused`. Bootstrap servers on loopback can stand for the cluster."""

    def __init__(self, cluster: Cluster | str) -> None:
        self.cluster = cluster
        self.is_closed = False
        self.retry_s: float = WAIT_S
        self.backoff_s = BACKOFF_S
        self._routes: dict[object, Client] = {}

    def __enter__(self: AnySession) -> AnySession:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        self.is_closed = True
        self.forget_routes()

    def forget_routes(self) -> None:
        """Closes the connections, as a client does when a broker no longer responds."""
        for client in list(self._routes.values()):
            client.socket.close()
        self._routes = {}

    def at_leader(self, topic: str, partition: int, action: Callable[[Client], T]) -> T:
        return self._retry(f'{topic}-{partition}', lambda client: client.partitions(topic)[topic][partition].leader, action)

    def at_coordinator(self, key: str, kind: int, action: Callable[[Client], T]) -> T:
        return self._retry((key, kind), lambda client: client.find_coordinator(key, kind), action)

    def read(self, topic: str, partition: int = 0) -> list[bytes]:
        def if_leader(client: Client) -> list[bytes]:
            # A former leader refuses this. It would serve the Fetch as a follower, whose high watermark trails.
            client.list_offset(topic, partition)
            return client.read(topic, partition)
        return self.at_leader(topic, partition, if_leader)

    def stable_offset(self, group: str, topic: str) -> int:
        return self.at_coordinator(group, GROUP, lambda client: client.fetch_offset(group, topic, stable=True))

    def _retry(self, route: object, find: Callable[[Client], int], action: Callable[[Client], T]) -> T:
        deadline = time.monotonic() + self.retry_s
        while True:
            try:
                if route not in self._routes:
                    self._routes[route] = self._connect(find)
                return action(self._routes[route])
            except (Refused, OSError) as error:
                if self.is_closed or isinstance(error, Refused) and error.name not in RETRIABLE:
                    raise
                assert time.monotonic() < deadline, f'retried {route} for {self.retry_s} s: {error}'
                is_routed = isinstance(error, Refused) and error.name == 'CONCURRENT_TRANSACTIONS'
            if not is_routed and (stale := self._routes.pop(route, None)):
                stale.socket.close()
            time.sleep(self.backoff_s)

    def _connect(self, find: Callable[[Client], int]) -> Client:
        if isinstance(self.cluster, str):
            return _connect_through(self.cluster, find)
        with random.choice(self.cluster.serving() or self.cluster.brokers).connect() as client:
            node_id = find(client)
        if node_id < 0:
            raise Refused('LEADER_NOT_AVAILABLE')
        return self.cluster.node(node_id).connect()


def _connect_through(bootstrap: str, find: Callable[[Client], int]) -> Client:
    with Client(int(random.choice(bootstrap.split(',')).rpartition(':')[2])) as client:
        port = {broker.node_id: broker.port for broker in client.metadata([]).brokers}.get(find(client))
    if not port:
        raise Refused('LEADER_NOT_AVAILABLE')
    return Client(port)


class Producer(Session):
    """A transactional producer that speaks version 1 or 2 of the protocol. A write begins a transaction."""

    def __init__(self, cluster: Cluster | str, transactional_id: str, version: int = 2) -> None:
        super().__init__(cluster)
        self.id = transactional_id
        self.who = self.at_coordinator(self.id, TRANSACTION, lambda client: client.init_producer(self.id, version, TRANSACTION_TIMEOUT_MS))
        self.sequences: dict[tuple[str, int], int] = {}

    def write(self, topic: str, value: bytes, partition: int = 0) -> int:
        if self.who.version == 1:
            self.at_coordinator(self.id, TRANSACTION, lambda client: client.add_partition(self.who, topic, partition))
        sequence = self.sequences.get((topic, partition), 0)
        offset = self.at_leader(topic, partition, lambda client: client.produce(topic, partition, value, self.who, sequence))
        self.sequences[topic, partition] = sequence + 1
        return offset

    def commit_offset(self, group: str, topic: str, offset: int) -> None:
        if self.who.version == 1:
            self.at_coordinator(self.id, TRANSACTION, lambda client: client.add_offsets(self.who, group))
        self.at_coordinator(group, GROUP, lambda client: client.commit_offset(group, topic, offset, who=self.who))

    def end(self, commit: bool = True) -> None:
        """Returns when the coordinator has confirmed the outcome. The markers may come later."""
        self.who = self.at_coordinator(self.id, TRANSACTION, lambda client: client.end_txn(self.who, commit))
        if self.who.version == 2:
            self.sequences.clear()

    def await_state(self, state: str) -> None:
        until(f'{self.id} to be in {state}', lambda: equal(self.at_coordinator(self.id, TRANSACTION, lambda client: client.txn_state(self.id)), state))


class Steady:
    """Writes numbered records to an empty partition for the length of a `with` block, and times the pauses between them.

    With a transactional id each record is a transaction. The end of the block fails unless every confirmed record is visible, and with
    transactions exactly once.
    """

    def __init__(self, cluster: Cluster, topic: str, partition: int = 0, transactional_id: str | None = None) -> None:
        self.cluster = cluster
        self.topic = topic
        self.partition = partition
        self.session = Producer(cluster, transactional_id) if transactional_id else Session(cluster)
        self.confirmed_at: list[float] = []
        self._stopping = threading.Event()

    def __enter__(self) -> 'Steady':
        self._writing = background(self._write)
        self.advance()
        return self

    def __exit__(self, failure: object, *_: object) -> None:
        with self.session:
            if failure:
                return
            self.advance()
            self._stopping.set()
            self._writing.result(WAIT_S)
            self.cluster.await_stable(self.topic)
            found = self.session.read(self.topic, self.partition)
            if not isinstance(self.session, Producer):
                found = list(dict.fromkeys(found))
            equal(found, [b'%d' % number for number in range(len(self.confirmed_at))])

    def advance(self, count: int = 2) -> None:
        """Waits for this many more confirmations. Of two, one was requested after this call."""
        wanted = len(self.confirmed_at) + count
        until(f'{count} more records in {self.topic}-{self.partition}', lambda: self._writing.done() or len(self.confirmed_at) >= wanted)
        if self._writing.done():
            self._writing.result()

    def longest_pause_s(self) -> float:
        return max(later - earlier for earlier, later in itertools.pairwise(self.confirmed_at))

    def _write(self) -> None:
        while not self._stopping.wait(BACKOFF_S):
            value = b'%d' % len(self.confirmed_at)
            if isinstance(self.session, Producer):
                self.session.write(self.topic, value, self.partition)
                self.session.end()
            else:
                self.session.at_leader(self.topic, self.partition, lambda client: client.produce(self.topic, self.partition, value))
            self.confirmed_at.append(time.monotonic())
