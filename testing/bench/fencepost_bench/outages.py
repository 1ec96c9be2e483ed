"""Three brokers of one side, and what their clients see when they fail."""
import contextlib
import pathlib
import signal
import statistics
import time
from collections.abc import Callable, Iterator, Sequence

from fencepost_harness import paths
from fencepost_harness.cluster import REPLICATED, Cluster, Member
from fencepost_harness.disk import MIB, Disk
from fencepost_harness.process import Node
from fencepost_harness.session import Producer, create_internal_topics
from fencepost_harness.waiting import equal, until

from .brokers import Brokers, ClientFailed
from .lab import PROMPT_DELETION, SHORT_BACK_OFF, set_flush_interval
from .loads import Loads
from .rows import BY_NAME
from .ticker import JAVA, LIBRDKAFKA, Ticker, longest_pause_s

VISIBILITY = 'fencepost.commit.visibility.timeout.ms'
COMMITS = 500
# The commits between two faults, during which a restarted JVM warms up a little.
REST_COMMITS = 60
# Above the interval of heartbeats, so that the controller fences the last broker last.
STAGGER_S = 3.5
# The default session of 9 s, and the controller's delay in noticing its end.
SESSION_S = 10.5
# For how long two brokers that are back may leave a partition without a leader.
LEADERLESS_S = 10
POLL_S = 0.05

# The measurements of each figure.
Figures = dict[str, list[float]]


class Outages:
    """Adds to `figures`. Each measurement begins on a whole cluster. `stack` ends what it starts."""

    def __init__(self, executable: pathlib.Path, loads: Loads, folder: pathlib.Path, stack: contextlib.ExitStack, figures: Figures) -> None:
        self.folder = folder
        self.loads = loads
        self.stack = stack
        self.figures = figures
        self.is_kafka = executable == paths.KAFKA
        self.tickers: list[Ticker] = []
        self.cluster = Cluster(loads.kafka, executable, folder, REPLICATED)
        self.disk = Disk(self, 'ext4', 250 * MIB)
        self.defer(self.cluster.close)
        self.cluster.start_quorum(1)
        settings = [*PROMPT_DELETION, *[SHORT_BACK_OFF] * self.is_kafka]
        self.nodes = [self.disk.host(self.cluster.broker(1, *settings, f'log.dirs={self.disk.data}')),
                      self.cluster.broker(2, *settings), self.cluster.broker(3, *settings)]
        for node in self.nodes:
            node.production = True
        self.cluster.start(*self.nodes)
        create_internal_topics(self.cluster)

    def defer(self, action: Callable[[], object]) -> None:
        self.stack.callback(action)

    def has_failed(self) -> bool:
        """The disk's image is never kept."""
        return False

    def warm_up(self, seconds: float) -> None:
        brokers = Brokers(list(self.nodes), self.folder)
        for name in ('txn-64', 'replicated-txn'):
            # A cold broker can be too slow to finish one operation.
            with contextlib.suppress(ClientFailed):
                self.loads.sample(BY_NAME[name], brokers, seconds / 2)
            brokers.delete_topics()

    def read_after_commits(self, name: str) -> None:
        """Fetches each record from its leader as soon as its commit has returned."""
        self._create(name)
        missed, seconds = 0, []
        with Producer(self.cluster, name) as producer:
            for number in range(COMMITS):
                index, value = number % len(self.nodes), b'%d' % number
                offset = producer.write(name, value, index)
                began = time.monotonic()
                producer.end()
                seconds.append(time.monotonic() - began)
                missed += value not in producer.at_leader(name, index, lambda leader: leader.read(name, index, offset))
        self._add(f'{name}-missed', missed)
        self._add(f'{name}-commit', 1000 * statistics.median(seconds))

    def start_producers(self) -> None:
        for client in (JAVA, LIBRDKAFKA):
            self._create(client)
            self.tickers.append(Ticker(self.cluster, client))
            self.defer(self.tickers[-1].close)

    def kill(self, victim: Member) -> None:
        with self._pauses('kill'):
            victim.kill()

    def restart(self, victim: Member, how: signal.Signals) -> None:
        def is_in_sync() -> bool:
            # Only the broker itself is asked, as the others may still show the ISRs from before its end.
            with contextlib.suppress(OSError, AssertionError), victim.connect() as client:
                found = client.partitions()
                return found[JAVA][led].epoch > epoch and all(victim.id in state.isr for states in found.values() for state in states)
            return False
        with self._pauses(how.name):
            led = self.nodes.index(victim)
            epoch = victim.partitions(JAVA)[led].epoch
            victim.end(how)
            victim.spawn()
            self._add(f'{how.name}-in-sync', victim.wait_until(is_in_sync, poll_s=POLL_S))

    def fill_disk_twice(self) -> None:
        victim, witness, _ = self.nodes
        filled_at = []

        def has_moved() -> bool:
            self.disk.add_ballast()
            return witness.partitions(JAVA)[0].leader != victim.id
        for name in ('full', 'full-again'):
            with self._pauses(name):
                filled_at.append(time.monotonic())
                until('another leader', has_moved)
            if self.is_kafka:
                # It exits when its only directory fails.
                victim.exit_status()
            self.disk.remove_ballast()
        self._add('full-apart', filled_at[1] - filled_at[0])

    def kill_all_and_start_two(self) -> None:
        """It ends the producers, so it comes last."""
        self._make_whole()
        for node in self.nodes if self.is_kafka else ():
            set_flush_interval(node, 1)
        *returning, last = self.nodes
        for node in returning:
            node.kill()
        time.sleep(STAGGER_S)
        last.kill()
        for ticker in self.tickers:
            ticker.close()
        time.sleep(SESSION_S)
        self.cluster.start(*returning)
        with contextlib.suppress(AssertionError):
            until('leaders', lambda: min(self._leaders()) >= 0, LEADERLESS_S)
        leaders = self._leaders()
        self._add('partitions', len(leaders))
        self._add('leaderless', leaders.count(-1))
        if -1 not in leaders:
            with Producer(self.cluster, 'after') as producer:
                for index in range(len(self.nodes)):
                    producer.write('default', b'after', index)
                producer.end()
            self._add('serving', time.monotonic() - returning[0].began)
            # This ends their last transactions.
            for ticker in self.tickers:
                Producer(self.cluster, ticker.client).close()
            self._add('lost', sum(ticker.lost() for ticker in self.tickers))

    @contextlib.contextmanager
    def _pauses(self, name: str) -> Iterator[None]:
        self._make_whole()
        began = time.monotonic()
        yield
        for ticker in self.tickers:
            ticker.advance()
        for ticker in self.tickers:
            self._add(f'{name}-{ticker.client}', longest_pause_s(ticker.commits, began))

    def _make_whole(self) -> None:
        self.cluster.start(*self.nodes)
        self.cluster.await_in_sync()
        self.cluster.elect_preferred()
        for ticker in self.tickers:
            ticker.advance(REST_COMMITS // len(self.tickers))

    def _create(self, topic: str) -> None:
        self.cluster.create(topic, [self.nodes[first:] + self.nodes[:first] for first in range(len(self.nodes))])

    def _leaders(self) -> list[int]:
        with self.nodes[0].connect() as client:
            return [state.leader for states in client.partitions().values() for state in states]

    def _add(self, name: str, value: float) -> None:
        print(f'bench: {self.folder.name} {name} {value:.3g}', flush=True)
        self.figures.setdefault(name, []).append(value)


@contextlib.contextmanager
def kafkas_timing(nodes: Sequence[Node]) -> Iterator[None]:
    """Within the block, these Fencepost brokers confirm a commit before it is visible."""
    def change(value: str | None) -> None:
        with nodes[0].connect() as client:
            client.set_default(VISIBILITY, value)
        for node in nodes:
            with node.connect() as client:
                until(VISIBILITY, lambda: equal(client.default(VISIBILITY), value))
    change('0')
    yield
    change(None)
