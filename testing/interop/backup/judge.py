"""Whether the logs and group offsets of the applications agree with each other. It knows nothing of backups."""
import collections
import contextlib
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from confluent_kafka.admin import AdminClient
from fencepost_harness.client import EARLIEST, GROUP
from fencepost_harness.session import Session
from fencepost_harness.waiting import WAIT_S

from .logs import PARTITIONS, Record, client_settings, read

EXAMPLES_MAX = 5

# A kind of fault, and its cases. Without any, all is well.
Finding = tuple[str, Iterable[object]]


class Chain(NamedTuple):
    """`first_group` copies `numbers` to `middle`. The group `output` counts their keys in `state`, and writes the topic of its name."""

    first_group: str
    middle: str
    state: str
    output: str


def numbers(records: Iterable[Record]) -> list[bytes]:
    return [record.value.split()[0] for record in records]


def differences(name: str, found: Iterable[object], expected: Iterable[object]) -> Iterator[Finding]:
    has, needs = collections.Counter(found), collections.Counter(expected)
    yield f'{name}: missing', needs - has
    yield f'{name}: too many', has - needs


def summary(findings: Iterable[Finding]) -> dict[str, list[object]]:
    return {kind: examples for kind, cases in findings if (examples := list(cases)[:EXAMPLES_MAX])}


class Judge(Session):
    """Reads brokers to which nobody writes. `copies` are the outputs and groups of loops that copy `numbers` exactly once."""

    def __init__(self, bootstrap: str, copies: Iterable[str]) -> None:
        super().__init__(bootstrap)
        self.copies = [name for name in copies if name != 'streams']
        self.chains = [Chain('middle', 'middle', 'counts', 'counted')]
        self.topics = AdminClient(client_settings(bootstrap)).list_topics(timeout=WAIT_S).topics
        if 'streams' in copies:
            [middle] = (name for name in self.topics if name.endswith('-repartition'))
            self.chains.append(Chain('streams', middle, 'streams-counts-changelog', 'streams'))
        self.logs = read(bootstrap, [name for name in self.topics if not name.startswith('__')])
        self._astray: list[str] = []

    def findings(self) -> Iterator[Finding]:
        with contextlib.closing(self):
            yield 'open transactions', [f'{name}-{index}' for name, topic in self.topics.items() for index in topic.partitions
                                        if not self.at_leader(name, index, lambda client: client.is_stable(name, index))]
            yield from self._transfers()
            for name in self.copies:
                yield from differences(name, numbers(self.logs[name]), self._split(name, 'numbers')[0])
            for chain in self.chains:
                yield from self._chain(chain)
            yield 'plain: skipped', set(self._split('plain', 'numbers')[0]) - set(numbers(self.logs['plain']))
            yield 'offsets outside the log', self._astray

    def _transfers(self) -> Iterator[Finding]:
        debits, credits = numbers(self.logs['debits']), numbers(self.logs['credits'])
        yield 'torn transfers', set(debits) ^ set(credits)
        series = [b'v%d-%d' % (version, number) for version in (1, 2) for number in range(transfers_in(self.logs['debits'], version))]
        yield from differences('debits', debits, series)
        yield from differences('credits', credits, series)

    def _chain(self, chain: Chain) -> Iterator[Finding]:
        waiting = self._split(chain.output, chain.middle)[1]
        yield from differences(chain.output, numbers(self.logs[chain.output]) + waiting, self._split(chain.first_group, 'numbers')[0])
        counts: collections.Counter[tuple[int, bytes]] = collections.Counter()
        miscounted = []
        for record in self.logs[chain.output]:
            counts[record.partition, record.key] += 1
            if int(record.value.split()[1]) != counts[record.partition, record.key]:
                miscounted.append(record)
        yield f'{chain.output}: miscounted', miscounted
        state = {(record.partition, record.key): int.from_bytes(record.value, 'big') for record in self.logs[chain.state]}
        yield from differences(chain.state, state.items(), counts.items())

    def _split(self, group: str, topic: str) -> tuple[list[bytes], list[bytes]]:
        """The numbers that a group has consumed, and those that it has not."""
        offsets = [self._offset(group, topic, index) for index in range(PARTITIONS)]
        return (numbers(record for record in self.logs[topic] if record.offset < offsets[record.partition]),
                numbers(record for record in self.logs[topic] if record.offset >= offsets[record.partition]))

    def _offset(self, group: str, topic: str, index: int) -> int:
        offset = self.at_coordinator(group, GROUP, lambda client: client.fetch_offset(group, topic, index))
        start, end = self.at_leader(topic, index, lambda client: (client.list_offset(topic, index, EARLIEST), client.list_offset(topic, index)))
        if not start <= max(offset, 0) <= end:
            self._astray.append(f'{group} at {offset} of {topic}-{index}, which has {start} to {end}')
        return offset


def transfers_in(debits: Iterable[Record], version: int) -> int:
    return sum(record.value.startswith(b'v%d-' % version) for record in debits)
