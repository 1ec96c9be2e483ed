"""The whole log directory of a node that was stopped cleanly, and what Kafka serves from a copy of it."""
import json
import time
from typing import Any

import kprobe
from fencepost_harness.waiting import until
from kafka.protocol.consumer import OffsetCommitRequest

from . import formats
from .formats import Json
from .recording import KEEP, TIME_MS, KafkaNode, Recording, Txn, copy, ok, put, slim


def record(recording: Recording) -> None:
    node = recording.node(internal_partitions=3, log_cleaner_backoff_ms=300)
    node.start()
    client = node.client
    node.topic('events', 2, **KEEP)
    node.topic('txns', 1, internal_segment_bytes=1000, **KEEP)
    node.topic('trimmed', 1, internal_segment_bytes=500, **KEEP)
    node.topic('compacted', 1, cleanup_policy='compact', min_cleanable_dirty_ratio=0.01, internal_segment_bytes=500, **KEEP)
    node.topic('deleted', 1, **KEEP)
    node.topic('empty', 1, **KEEP)
    _, pid, epoch = client.init_pid()
    for i in range(10):
        ok(client.produce('events', kprobe.batch([b'event %d' % i], pid, epoch, i // 2, timestamp=TIME_MS + i), i % 2))
        ok(client.produce('trimmed', kprobe.batch([b'trimmed %d' % i + b'.' * 60], timestamp=TIME_MS + i)))
        ok(client.produce('compacted', kprobe.batch([b'value %d' % i + b'.' * 60], keys=[b'k%d' % (i % 2)], timestamp=TIME_MS + i)))
    names = {}
    for tv in (1, 2):
        names[f'done-tv{tv}'] = t = Txn(node, f'done-tv{tv}', tv)
        t.send('txns', ['committed', 'too']).send('events', ['in txn'], 1).end(True)
        t.send('txns', ['aborted', 'too', *['x' * 50] * 3]).end(False)
        ok(client.produce('txns', kprobe.batch([b'plain'], timestamp=TIME_MS)))
    for tv in (1, 2):
        names[f'open-tv{tv}'] = Txn(node, f'open-tv{tv}', tv).send('txns', ['open', 'still'])
    t = names['offsets-tv2'] = Txn(node, 'offsets-tv2')
    ok(client.find_coordinator('group-a', kprobe.GROUP))
    ok(client.txn_offset_commit(t.name, 'group-a', t.pid, t.epoch, {('events', 0): 3}, version=5))
    t.end(True)
    Request = OffsetCommitRequest
    Partition = Request.OffsetCommitRequestTopic.OffsetCommitRequestPartition
    for group in ('group-a', 'group-b', 'group-c'):
        response = client.conn.call(Request[9](group_id=group, generation_id_or_member_epoch=-1, member_id='', topics=[Request.OffsetCommitRequestTopic(
            name='events', partitions=[Partition(partition_index=1, committed_offset=2, committed_leader_epoch=0, committed_metadata=group)])]))
        assert response.topics[0].partitions[0].error_code == 0, response
    drive = node.drive()
    drive('deleterecords trimmed 0 4')
    ok(client.delete_topic('deleted'))
    until('the cleaner', lambda: 'compacted 0 9' in (node.log_dir / 'cleaner-offset-checkpoint').read_text())
    node.wait_for_cleaner('compacted')
    topics = {'events': 2, 'txns': 1, 'trimmed': 1, 'compacted': 1, 'empty': 1, '__transaction_state': 3, '__consumer_offsets': 3}
    groups = ['group-a', 'group-b', 'group-c']
    view = whole_view(node, topics, groups, list(names))
    node.stop()
    out = recording.out
    copy(node.log_dir, out / 'data')
    slim(out / 'data')
    # The proof: Kafka itself serves the copied directory, and serves the same.
    node.replace_log_dir(out / 'data')
    node.start()
    until('Kafka to serve the same from the copy', lambda: whole_view(node, topics, groups, list(names)) == view)
    node.stop()
    data = out / 'data'
    checkpoints = {x.name: formats.offsets_checkpoint(x.read_text()) for x in sorted(data.glob('*-checkpoint'))}
    put(out / 'expect.json', dict(view, as_of_ms=int(time.time() * 1000), checkpoints=checkpoints,
                                 cleanshutdown=(data / '.kafka_cleanshutdown').read_text(),
                                 files={x.name: formats.partition(x, payload=False) for x in sorted(data.iterdir())
                                        if x.is_dir() and not x.name.startswith('__cluster')}))


def whole_view(node: KafkaNode, topics: dict[str, int], groups: list[str], txns: list[str]) -> Any:
    client = node.client
    out: Json = {'partitions': {}, 'groups': {}, 'transactions': {}}
    for t, n in topics.items():
        for i in range(n):
            v = node.view(t, i)
            if not t.startswith('__'):
                v.update(read_committed=consumed(client, t, i, 1), read_uncommitted=consumed(client, t, i, 0))
            out['partitions'][f'{t}-{i}'] = v
    for group in groups:
        out['groups'][group] = {'%s-%d' % key: v for key, v in client.offset_fetch(group, {'events': [0, 1]}).items()}
    for name in txns:
        out['transactions'][name] = {a: int(batch) if a == 'pid' else batch for a, batch in client.describe_txn(name).items()}
    return json.loads(json.dumps(out))


def consumed(client: Any, topic: str, partition: int, isolation: int) -> list[list[object]]:
    """[offset, value] of the records a consumer gets, aborted ones left out under read_committed."""
    out: list[list[object]] = []
    end = client.lso(topic, partition) if isolation else client.hw(topic, partition)
    at = client.list_offset(topic, kprobe.EARLIEST, partition)[1]
    while at < end:
        response = client.fetch(topic, at, partition, isolation, max_wait_ms=0)
        aborted, gone = sorted((first, int(pid)) for pid, first in response['aborted']), set()
        if not response['batches']:
            break
        for batch in response['batches']:
            while aborted and aborted[0][0] <= batch['last']:
                gone.add(aborted.pop(0)[1])
            at = batch['last'] + 1
            if batch['control']:
                if batch['marker'] == 'ABORT':
                    gone.discard(int(batch['pid']))
            elif not (batch['transactional'] and int(batch['pid']) in gone):
                out += [[o, None if v is None else formats.text(v)] for o, v in batch['records']]
    return out
