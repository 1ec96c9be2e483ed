"""The clusters of these tests."""
import itertools
from collections.abc import Callable

from fencepost_harness.cluster import OFFSETS, REPLICATED, STATE, Cluster, Member
from fencepost_harness.lab import Lab
from fencepost_harness.proxy import Proxy
from fencepost_harness.session import create_internal_topics, key_in

# Pauses that differ by less are equal. It is the interval of a few retries and heartbeats of the measuring client.
RESOLUTION_S = 0.1
_numbers = itertools.count()


def three_brokers(cluster: Cluster, *settings: str, java: int = 0, proxied: bool = False) -> list[Member]:
    """Adds three brokers without starting them. The last `java` of them are Java's."""
    return [cluster.broker(number, *settings, java=number > 3 - java, proxied=proxied) for number in (1, 2, 3)]


def proxy(node: Member) -> Proxy:
    assert node.proxy, f'broker {node.id} has no proxy'
    return node.proxy


class Rig:
    """A running cluster with the coordinators' topics. `a`, `b` and `c` are the brokers under test."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.a, self.b, self.c = cluster.start(*cluster.brokers)[:3]
        create_internal_topics(cluster)

    @classmethod
    def with_proxies(cls, lab: Lab) -> 'Rig':
        """Three brokers and one of Java, each behind a proxy. A follower whose requests are held stays in the ISR for ten minutes."""
        cluster = lab.cluster(*REPLICATED, 'replica.lag.time.max.ms=600000', 'replica.fetch.wait.max.ms=100')
        three_brokers(cluster, proxied=True)
        cluster.broker(4, java=True, proxied=True)
        return cls(cluster)

    @property
    def java(self) -> Member:
        return self.cluster.node(4)

    def topic(self, *assignment: list[Member]) -> str:
        """A new topic with a list of brokers for each partition."""
        name = f'topic-{next(_numbers)}-t'
        self.cluster.create(name, assignment)
        return name

    def transactional_id(self, partition: int) -> str:
        return key_in(self.cluster, STATE, partition, f'producer-{next(_numbers)}')

    def group(self, partition: int) -> str:
        return key_in(self.cluster, OFFSETS, partition, f'group-{next(_numbers)}')

    def restore(self) -> None:
        """Undoes the faults, compares all replicas, and deletes the topics of the test."""
        cluster = self.cluster
        for node in cluster.brokers:
            proxy(node).mend()
            if node.is_paused:
                node.resume()
        cluster.start(*cluster.controllers, *cluster.brokers)
        cluster.await_in_sync()
        cluster.compare()
        with cluster.entry().connect() as client:
            client.delete_topics([topic for topic in cluster.topics() if not topic.startswith('__')])


def alarms(cluster: Cluster, *words: str) -> list[str]:
    """The reports of hanging transactions in the logs of the Fencepost brokers."""
    return [line for node in cluster.brokers if not node.is_java for line in node.events('txn.hanging_', *words)]


def beside_kafka(lab: Lab, scenario: Callable[[Rig], dict[str, float]]) -> None:
    """Runs a scenario on three Java brokers and on three of Fencepost, with default settings. None of its waits may be longer on Fencepost."""
    seconds = []
    for java in (3, 0):
        cluster = lab.cluster(*REPLICATED, brisk=False)
        for node in three_brokers(cluster, java=java):
            node.production = True
        seconds.append(scenario(Rig(cluster)))
    theirs, ours = seconds
    for what in ours:
        lab.note(f'{what}: Fencepost {ours[what]:.2f} s, Kafka {theirs[what]:.2f} s')
    longer = [what for what in ours if ours[what] > theirs[what] + RESOLUTION_S]
    assert not longer, f'longer than on Kafka: {longer}'


def note_seconds(lab: Lab, seconds: dict[str, float]) -> None:
    lab.note('; '.join(f'{what} {value:.2f} s' for what, value in seconds.items()))
