"""The brokers of one side, as a client sees them."""
import contextlib
import dataclasses
import pathlib
from collections.abc import Iterator, Sequence

from fencepost_harness.client import TIMEOUT_MS, Client, check
from fencepost_harness.process import Node
from fencepost_harness.waiting import until

from . import machine

DELETION_S = 20


class ClientFailed(Exception):
    """The client reported an error."""


@dataclasses.dataclass
class Brokers:
    """One side of a row. Its data is below `folder`."""

    nodes: list[Node]
    folder: pathlib.Path
    # The address of the TLS listener, if there is one. `ca.crt` in the folder vouches for it.
    tls_bootstrap: str = ''
    topics: set[str] = dataclasses.field(default_factory=set)

    @property
    def bootstrap(self) -> str:
        return self.nodes[0].bootstrap

    @property
    def pids(self) -> list[int]:
        return [node.child().pid for node in self.nodes]

    @property
    def executable(self) -> pathlib.Path:
        return pathlib.Path(self.nodes[0].command[0])

    def peak_mib(self) -> float:
        """The peak memory of the largest broker."""
        return max(machine.memory_mib([pid], 'VmHWM') for pid in self.pids)

    def create(self, topic: str, partitions: int) -> None:
        wanted = {'name': topic, 'num_partitions': partitions, 'replication_factor': len(self.nodes)}
        with self.nodes[0].connect() as client:
            check(client.call('CreateTopics', 5, topics=[wanted], timeout_ms=TIMEOUT_MS).topics[0].error_code)
        self._adopt(topic)

    def place(self, topic: str, assignment: Sequence[Sequence[int]], *configs: str) -> None:
        """Creates a topic with these replicas for each partition, of which the first leads."""
        with self.nodes[0].connect() as client:
            client.create_topic(topic, assignment, *configs)
        self._adopt(topic)

    def _adopt(self, topic: str) -> None:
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
