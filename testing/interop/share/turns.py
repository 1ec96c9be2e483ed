"""A share group that is worked in turns. Each turn leaves state behind which the next must find, on whichever brokers serve it then."""
from collections.abc import Callable
from typing import Any, TypeVar

from fencepost_harness import schema
from fencepost_harness.client import GROUP, TRANSACTION, Client, check
from fencepost_harness.process import Node
from fencepost_harness.schema import Struct
from fencepost_harness.session import RETRIABLE, TRANSACTION_TIMEOUT_MS
from fencepost_harness.share import ACCEPT, CLOSE, GAP, REJECT, RELEASE, SHARE, ShareSession, partitions_of, state_key
from fencepost_harness.waiting import equal, until

T = TypeVar('T')

JOBS, LETTERS = 'jobs', 'dlq.jobs'
TAKES_LETTERS = 'errors.deadletterqueue.group.enable=true'
GROUP_RESOURCE = 32
# No member expires while a JVM starts. Snapshots are written and the log is pruned between the turns.
SETTINGS = ('group.share.max.session.timeout.ms=900000', 'group.share.session.timeout.ms=900000', 'group.share.assignment.interval.ms=0',
            'share.coordinator.state.topic.num.partitions=1', 'share.coordinator.state.topic.prune.interval.ms=1000',
            'share.coordinator.cold.partition.snapshot.interval.ms=1000')


def configure(client: Client, group: str, *settings: str) -> None:
    """Sets settings of a group, and waits until this broker has them."""
    wanted = dict(setting.split('=') for setting in settings)
    resource = {'resource_type': GROUP_RESOURCE, 'resource_name': group}
    configs = [{'name': key, 'config_operation': 0, 'value': value} for key, value in wanted.items()]
    check(client.call('IncrementalAlterConfigs', 1, resources=[resource | {'configs': configs}]).responses[0].error_code)

    def shown() -> dict[str, str]:
        result = client.call('DescribeConfigs', 4, resources=[resource | {'configuration_keys': list(wanted)}]).results[0]
        return {one.name: one.value for one in result.configs}
    until(f'the settings of {group}', lambda: equal(shown(), wanted))


def offsets(coordinator: Client, group: str) -> list[Struct]:
    """The start offset and lag of each share partition."""
    found = schema.call(coordinator.connection, 'DescribeShareGroupOffsets', 1, groups=[{'group_id': group}])['groups'][0]
    partitions = [one for topic in found['topics'] for one in topic['partitions']]
    equal({one['error_code'] for one in (found, *partitions)}, {'NONE'})
    return partitions


class Turns:
    """The topics `JOBS` and `LETTERS` must exist, with one partition each. `node` finds a broker by its id."""

    group = 'workers'

    def __init__(self, entry: Node, node: Callable[[int], Node]) -> None:
        self.entry = entry
        self.node = node
        self.number = 0
        self.released: list[int] = []
        self.rejected: list[bytes] = []
        with entry.connect() as client:
            self.topic_id: bytes = client.call('Metadata', 12, topics=[{'name': JOBS}]).topics[0].topic_id.bytes
            configure(client, self.group, 'share.auto.offset.reset=earliest', 'share.isolation.level=read_committed',
                      f'errors.deadletterqueue.topic.name={LETTERS}', 'errors.deadletterqueue.copy.record.enable=true')
        self.epoch = self._join(self.group)

    def take(self) -> None:
        self.number += 1
        self._await_share_coordinator()
        self.epoch = self._ask(self.group, 'ShareGroupHeartbeat', 1, member_id='a', member_epoch=self.epoch)['member_epoch']
        self._work()
        until('the dead letter', lambda: equal(self._at_leader(LETTERS, lambda leader: leader.read(LETTERS)), self.rejected))
        until('the lag', lambda: equal([one['lag'] for one in self._offsets(self.group)], [1]))
        self._administer(f'visitors-{self.number}')

    def _work(self) -> None:
        """The released record comes first, so that the finished and the aborted ones stay in the window."""
        released, accepted, rejected = self._transact(True, b'released', b'accepted', b'rejected %d' % self.number)
        aborted, = self._transact(False, b'aborted')
        answers = dict.fromkeys(self.released, ACCEPT) | {released: RELEASE, accepted: ACCEPT, rejected: REJECT}
        with self._leader(JOBS).connect() as leader:
            session = ShareSession(leader.connection, self.group, 'a', self.topic_id)
            counts: list[tuple[int, int]] = []

            def has_all() -> bool:
                for partition in partitions_of(session.fetch(max_wait_ms=500)):
                    equal(partition['error_code'], 'NONE')
                    for one in partition['acquired_records']:
                        counts.extend((offset, one['delivery_count']) for offset in range(one['first_offset'], one['last_offset'] + 1))
                return answers.keys() <= dict(counts).keys()
            until('the records', has_all)
            # Kafka lends every marker. Fencepost passes those that would come without a record.
            answers |= {marker: GAP for marker in (rejected + 1, aborted + 1) if marker in dict(counts)}
            equal(sorted(counts), [(offset, 2 if offset in self.released else 1) for offset in answers])
            response = session.acknowledge(*((offset, offset, answer) for offset, answer in answers.items()), epoch=CLOSE)
            equal([one['error_code'] for one in partitions_of(response)], ['NONE'])
        self.released = [released]
        self.rejected.append(b'rejected %d' % self.number)

    def _administer(self, group: str) -> None:
        """A group's whole life, in which its coordinator sends each of its requests to the share coordinator."""
        self._join(group)
        self._ask(group, 'ShareGroupHeartbeat', 1, member_id='a', member_epoch=-1)
        altered = self._ask(group, 'AlterShareGroupOffsets', 0, topics=[{'topic_name': JOBS, 'partitions': [{'start_offset': 2}]}])
        equal([one['error_code'] for one in partitions_of(altered)], ['NONE'])
        end = self._at_leader(JOBS, lambda leader: leader.list_offset(JOBS))
        equal([(one['start_offset'], one['lag']) for one in self._offsets(group)], [(2, end - 2)])
        self._at_coordinator(group, GROUP, lambda client: check(client.call('DeleteGroups', 2, groups_names=[group]).results[0].error_code))
        equal(self._summary(group)['start_offset'], -1)

    def _join(self, group: str) -> int:
        def assigned_epoch() -> int:
            response = self._ask(group, 'ShareGroupHeartbeat', 1, member_id='a', subscribed_topic_names=[JOBS])
            equal(response['assignment']['topic_partitions'], [{'topic_id': self.topic_id, 'partitions': [0]}])
            return int(response['member_epoch'])
        return until('the assignment', assigned_epoch)

    def _transact(self, commit: bool, *values: bytes) -> list[int]:
        who = self._at_coordinator('feeder', TRANSACTION, lambda client: client.init_producer('feeder', 1, TRANSACTION_TIMEOUT_MS))
        self._at_coordinator('feeder', TRANSACTION, lambda client: client.add_partition(who, JOBS, 0))
        written = [self._at_leader(JOBS, lambda leader: leader.produce(JOBS, 0, value, who, sequence)) for sequence, value in enumerate(values)]
        self._at_coordinator('feeder', TRANSACTION, lambda client: client.end_txn(who, commit))
        until('the marker', lambda: self._at_leader(JOBS, lambda leader: leader.is_stable(JOBS)))
        return written

    def _await_share_coordinator(self) -> None:
        until('the share coordinator', lambda: self._summary(self.group))

    def _summary(self, group: str) -> Struct:
        with self.entry.connect() as client:
            found = client.call('FindCoordinator', 6, key_type=SHARE, coordinator_keys=[state_key(group, self.topic_id)]).coordinators[0]
        check(found.error_code)
        with self.node(found.node_id).connect() as client:
            response = schema.call(client.connection, 'ReadShareGroupStateSummary', 1, group_id=group, topics=[{'topic_id': self.topic_id, 'partitions': [{}]}])
        summary: Struct = response['results'][0]['partitions'][0]
        equal(summary['error_code'], 'NONE')
        return summary

    def _offsets(self, group: str) -> list[Struct]:
        return self._at_coordinator(group, GROUP, lambda client: offsets(client, group))

    def _ask(self, group: str, api: str, version: int, **fields: Any) -> Struct:
        def ask(client: Client) -> Struct:
            response = schema.call(client.connection, api, version, group_id=group, **fields)
            assert response['error_code'] not in RETRIABLE, response
            return response
        response = self._at_coordinator(group, GROUP, ask)
        equal(response['error_code'], 'NONE')
        return response

    def _leader(self, topic: str) -> Node:
        with self.entry.connect() as client:
            return self.node(client.partitions(topic)[topic][0].leader)

    def _at_leader(self, topic: str, action: Callable[[Client], T]) -> T:
        def attempt() -> list[T]:
            with self._leader(topic).connect() as leader:
                return [action(leader)]
        return until(f'the leader of {topic}', attempt)[0]

    def _at_coordinator(self, key: str, kind: int, action: Callable[[Client], T]) -> T:
        def attempt() -> list[T]:
            with self.entry.connect() as client, self.node(client.find_coordinator(key, kind)).connect() as coordinator:
                return [action(coordinator)]
        return until(f'the coordinator of {key}', attempt)[0]
