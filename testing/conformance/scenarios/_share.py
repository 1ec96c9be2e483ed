"""Verbs for share groups (KIP-932). An acquired range is noted as `0-9x2`: offsets 0 to 9, in their second delivery."""
from collections.abc import Callable, Iterator, Sequence
from typing import Any

from kafka.record.memory_records import MemoryRecords

import kprobe as k
from _ask import ask
from _groups import OFFSETS, RETRY, Groups, poll
from fencepost_harness import schema
from fencepost_harness.schema import Struct
from fencepost_harness.share import (ACCEPT, CLOSE, GAP, RECORD_LIMIT, REJECT, RELEASE, RENEW, SHARE, SHARE_STATE, SHORT_MS, Acknowledgement, ShareSession,
                                     partitions_of, state_key)
from scenario import Run

__all__ = ['ACCEPT', 'CLOSE', 'GAP', 'RECORD_LIMIT', 'REJECT', 'RELEASE', 'RENEW', 'SHARE', 'SHARE_STATE', 'SHORT_MS', 'partitions_of', 'state_key']

AVAILABLE, ACKNOWLEDGED, ARCHIVING, ARCHIVED = 0, 2, 3, 4
UNKNOWN_ID = bytes(range(1, 17))
VERSIONS = {'InitializeShareGroupState': 0, 'ReadShareGroupState': 0, 'DeleteShareGroupState': 0, 'AlterShareGroupOffsets': 0,
            'DeleteShareGroupOffsets': 0, 'FindCoordinator': 6}


def brief(response: Struct) -> str:
    """The error of a ShareFetch or ShareAcknowledge, or what it says of each partition."""
    if response['error_code'] != 'NONE':
        return str(response['error_code'])
    return '; '.join(_brief_partition(one) for one in partitions_of(response))


def _brief_partition(partition: Struct) -> str:
    words = [f'{partition["partition_index"]}: {partition["error_code"]}']
    if partition.get('acknowledge_error_code', 'NONE') != 'NONE':
        words.append(f'acknowledge={partition["acknowledge_error_code"]}')
    sent = {offset for batch in k.parse_batches(partition.get('records')) if batch['crc_ok'] for offset in range(batch['base'], batch['last'] + 1)}
    for one in partition.get('acquired_records', ()):
        first, last, count = one.values()
        words.append(f'{first}-{last}x{count}' + ('' if sent.issuperset(range(first, last + 1)) else ' without its bytes'))
    return ' '.join(words)


class Queue:
    """A share group and a topic. With a `start`, an administrator has created the share partitions at that offset."""

    def __init__(self, run: Run, partitions: int = 1, start: int | None = 0, name: str = 'g', **configs: object) -> None:
        self.run = run
        self.verbs = Groups(run)
        self.group: str = self.verbs.group(name)
        self.topic: str = run.topic(f't-{name}'.replace(':', ''), partitions)
        self.id: bytes = self.verbs.topic_id(self.topic).bytes
        # A session ends with its connection, so none may be collected early.
        self.consumers: list[Consumer] = []
        self.configure(share_assignment_interval_ms=0, **configs)
        self.await_coordinators(partitions)
        if start is not None:
            answer = self.alter(dict.fromkeys(range(partitions), start))
            assert answer == ['NONE'] * partitions, answer

    def await_coordinators(self, partitions: int = 1) -> None:
        poll(lambda: self.find(state_key(self.group, self.id)), lambda error: error == 'NONE', 60)
        for index in range(partitions):
            poll(lambda: self.summary(partition=index)['error_code'], lambda error: error not in RETRY, 60)
        poll(lambda: self.describe()['error_code'], lambda error: error not in RETRY, 60)

    def configure(self, **configs: object) -> None:
        assert self.verbs.configure(self.group, **configs) == 'NONE'

    def call(self, api: str, version: int | None = None, **fields: Any) -> Struct:
        return schema.call(self.run.p.conn, api, VERSIONS.get(api, 1) if version is None else version, **{'client_id': 'harness', **fields})

    def note(self, label: str, value: object) -> None:
        self.run.note(label, value if isinstance(value, str) else repr(self.plain(value)))

    def plain(self, value: Any, name: str = '') -> Any:
        """Without what differs between runs or brokers."""
        if isinstance(value, dict):
            return {key: self.plain(one, key) for key, one in value.items() if key not in ('error_message', 'acknowledge_error_message', 'throttle_time_ms')}
        if isinstance(value, list | tuple):
            plain = [self.plain(one) for one in value]
            return sorted(plain, key=repr) if name.endswith(('partitions', 'topics', 'members', 'responses', 'names')) else plain
        if isinstance(value, bytes) and name == 'records':
            return len(value)
        if name == 'topic_id':
            return 'own' if value == self.id else 'other' if any(value) else 'zero'
        return 'set' if name.endswith(('timestamp', 'hash')) and value else value

    def produce(self, *sizes: int, partition: int = 0, **batch: Any) -> None:
        """One batch of each size."""
        for size in sizes:
            assert self.run.p.produce(self.topic, k.batch([b'v'] * size, **batch), partition)[0] == 'NONE'

    def begin(self, *sizes: int, name: str = 'x') -> Callable[[bool], None]:
        """Writes batches in a transaction. The result commits or aborts it."""
        txn, probe = self.run.name(name), self.run.p
        pid, epoch = self.run.begin(txn, self.topic)
        for index, size in enumerate(sizes):
            assert probe.produce(self.topic, k.batch([b'v'] * size, pid, epoch, sum(sizes[:index]), transactional=True), txn_id=txn)[0] == 'NONE'

        def end(commit: bool) -> None:
            assert probe.end_txn(txn, pid, epoch, commit)[0] == 'NONE'
            probe.wait_txn(txn, ('CompleteCommit', 'CompleteAbort'))
        return end

    def consumer(self, member: str = 'a') -> 'Consumer':
        self.consumers.append(Consumer(self, member))
        return self.consumers[-1]

    def load(self, partitions: int = 1) -> None:
        """Has the leader load share partitions that have nothing to deliver. Until then, a response may leave them out."""
        loader = self.consumer('loader')
        poll(lambda: partitions_of(loader.fetch(epoch=0, partitions=range(partitions), max_wait_ms=SHORT_MS)), lambda found: len(found) == partitions)

    def heartbeat(self, member: str, epoch: int, **fields: Any) -> Struct:
        request: Struct = {'group_id': self.group, 'member_id': member, 'member_epoch': epoch, 'subscribed_topic_names': None if epoch else [self.topic]}
        return self.call('ShareGroupHeartbeat', **(request | fields))

    def beat(self, label: str, member: str, epoch: int, **fields: Any) -> None:
        response = self.heartbeat(member, epoch, **fields)
        self.note(label, response if response['error_code'] == 'NONE' else response['error_code'])

    def join(self, member: str = 'a', partitions: int = 1) -> int:
        """Joins a new group, and takes the partitions. Returns the member's epoch."""
        epoch = self.heartbeat(member, 0)['member_epoch']
        self.await_initialized(partitions)
        return int(self.heartbeat(member, epoch)['member_epoch'])

    def await_initialized(self, count: int) -> None:
        poll(self.offsets, lambda group: sum(len(topic['partitions']) for topic in group['topics']) == count)

    def describe(self, **fields: Any) -> Struct:
        return dict(self.call('ShareGroupDescribe', group_ids=[self.group], **fields)['groups'][0])

    def offsets(self, topics: dict[str, list[int]] | None = None, version: int = 1) -> Struct:
        named = None if topics is None else [{'topic_name': name, 'partitions': partitions} for name, partitions in topics.items()]
        return dict(self.call('DescribeShareGroupOffsets', version, groups=[{'group_id': self.group, 'topics': named}])['groups'][0])

    def lag(self) -> int:
        return int(self.offsets({self.topic: [0]})['topics'][0]['partitions'][0]['lag'])

    def alter(self, starts: dict[int, int], topic: str | None = None) -> str | list[str]:
        partitions = [{'partition_index': index, 'start_offset': start} for index, start in starts.items()]
        response = self.call('AlterShareGroupOffsets', group_id=self.group, topics=[{'topic_name': topic or self.topic, 'partitions': partitions}])
        return [one['error_code'] for one in partitions_of(response)] if response['error_code'] == 'NONE' else response['error_code']

    def delete_offsets(self, *topics: str) -> Struct:
        return self.call('DeleteShareGroupOffsets', group_id=self.group, topics=[{'topic_name': name} for name in topics])

    def find(self, key: str, version: int = 6) -> str:
        return str(self.call('FindCoordinator', version, key_type=SHARE, coordinator_keys=[key])['coordinators'][0]['error_code'])

    def state(self, api: str, version: int | None = None, topic_id: bytes | None = None, **partition: Any) -> Struct:
        """A request to the share coordinator about one partition."""
        response = self.call(api, version, group_id=self.group, topics=[{'topic_id': topic_id or self.id, 'partitions': [partition]}])
        answer: Struct = response['results'][0]['partitions'][0]
        if 'state_batches' in answer:
            answer['state_batches'] = [list(one.values()) for one in answer['state_batches']]
        return answer

    def summary(self, **fields: Any) -> Struct:
        return self.state('ReadShareGroupStateSummary', **fields)

    def write(self, *ranges: Sequence[int], **fields: Any) -> str:
        batches = [dict(zip(('first_offset', 'last_offset', 'delivery_state', 'delivery_count'), one, strict=True)) for one in ranges]
        return str(self.state('WriteShareGroupState', state_batches=batches, **fields)['error_code'])

    def stored(self) -> tuple[int, list[list[int]]]:
        """The start offset and ranges that a load would arrive at. A leader may or may not have stored the last move of the start offset."""
        state = self.state('ReadShareGroupState', leader_epoch=self.summary()['leader_epoch'])
        start, ranges = state['start_offset'], state['state_batches']
        while ranges and ranges[0][0] == start and ranges[0][2] in (ACKNOWLEDGED, ARCHIVED):
            start = ranges.pop(0)[1] + 1
        return start, ranges

    def read(self, topic: str, partition: int = 0, offset: int = 0) -> Iterator[Any]:
        while offset < self.run.p.hw(topic, partition):
            wanted = {'topic': topic, 'partitions': [{'partition': partition, 'fetch_offset': offset, 'partition_max_bytes': 1 << 20}]}
            response = ask(self.run.p, 'Fetch', 11, replica_id=-1, max_bytes=1 << 20, topics=[wanted])
            for batch in MemoryRecords(response['responses'][0]['partitions'][0]['records']):
                yield from batch
                offset = batch.next_offset

    def follow(self, topic: str = OFFSETS) -> Callable[[str], None]:
        """The result notes the group's records in a coordinator's topic since its last call. Both topics have equally many partitions."""
        log, key = ('offsets', self.group) if topic == OFFSETS else ('shares', state_key(self.group, self.id))
        partition = self.verbs.log_partition(key)
        offset = self.run.p.hw(topic, partition)

        def note(label: str) -> None:
            nonlocal offset
            records = [one for one in self.read(topic, partition, offset) if self.group.encode() in one.key]
            offset = records[-1].offset + 1 if records else offset
            self.run.note(label, [repr(self.plain(schema.record(log, one.key, one.value))) for one in records])
        return note


class Consumer(ShareSession):
    """A share session on its own connection, which notes the answers."""

    def __init__(self, queue: Queue, member: str) -> None:
        super().__init__(queue.run.fresh().conn, queue.group, member, queue.id)
        self.run = queue.run

    def takes(self, label: str, *acknowledgements: Acknowledgement, **fields: Any) -> None:
        self.run.note(label, brief(self.fetch(*acknowledgements, **fields)))

    def peeks(self, label: str, *acknowledgements: Acknowledgement, **fields: Any) -> None:
        """A fetch that expects no records."""
        self.takes(label, *acknowledgements, max_wait_ms=SHORT_MS, **fields)

    def fails(self, label: str, **fields: Any) -> None:
        """Fetches until a partition has an error. A broker may keep that back until the wait ends, and a slow load brings it later."""
        self.run.note(label, poll(lambda: brief(self.fetch(max_wait_ms=3 * SHORT_MS, **fields)), lambda said: said and not said.endswith('NONE')))

    def answers(self, label: str, *acknowledgements: Acknowledgement, **fields: Any) -> None:
        self.run.note(label, brief(self.acknowledge(*acknowledgements, **fields)))

    def collect(self, last: int, **fields: Any) -> list[str]:
        """Accepts what comes, up to this offset or a fetch without records. Returns the deliveries of records; those of markers are left out."""
        delivered: list[str] = []
        while True:
            found = partitions_of(self.fetch(**fields))
            ranges = [tuple(one.values()) for partition in found for one in partition['acquired_records']]
            if not ranges:
                return delivered + [one['error_code'] for one in found if one['error_code'] != 'NONE']
            offsets = [offset for batch in k.parse_batches(found[0]['records']) for offset, _ in batch.get('records', ())]
            delivered += [f'{offset}x{count}' for low, high, count in ranges for offset in offsets if low <= offset <= high]
            assert brief(self.acknowledge(*((low, high, ACCEPT) for low, high, _ in ranges))) == '0: NONE'
            if ranges[-1][1] >= last:
                return delivered
