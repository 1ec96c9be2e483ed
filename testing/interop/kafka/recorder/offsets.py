"""A partition of `__consumer_offsets` with every kind of group, transactional commits and tombstones, and the answers to OffsetFetch."""
from typing import Any

import kprobe
from fencepost_harness.client import coordinator_partition
from kafka.protocol.consumer import OffsetCommitRequest

from . import formats
from .recording import TIME_MS, Recording, Txn, copy, ok, put


def record(recording: Recording) -> None:
    node = recording.node(log_cleaner_backoff_ms=3600000, group_coordinator_append_linger_ms=0,
                          share_coordinator_state_topic_num_partitions=1)
    node.start()
    client = node.client
    node.topic('orders', 2)
    node.topic('copy', 2)
    for part in (0, 1):
        for i in range(9):
            ok(client.produce('orders', kprobe.batch([b'order %d' % i], timestamp=TIME_MS + i), part))
    ok(client.find_coordinator('classic', kprobe.GROUP))
    drive = node.drive()
    drive('alter topic __consumer_offsets internal.segment.bytes=12000')
    # Classic groups: dynamic, static, standalone commits in every request shape, one that becomes empty.
    drive.many("""
        consumer classic group.id=classic group.protocol=classic
        subscribe classic orders
        joined classic 2
        poll classic 18
        commitsync classic
        consumer static group.id=classic-static group.protocol=classic group.instance.id=instance-1
        subscribe static orders
        joined static 2
        commitsync static orders 0 3 some-metadata
        consumer gone group.id=classic-gone group.protocol=classic
        subscribe gone orders
        joined gone 2
        commitsync gone orders 1 4
        close gone
        consumer alone group.id=standalone group.protocol=classic
        assign alone orders 0
        commitsync alone orders 0 5 of-nobody""")
    offset_commit(client, 'old-requests', 0, 1, 2, retention_ms=86400000)
    for version in (2, 5, 6, 9):
        offset_commit(client, 'old-requests', 1, version, version, metadata=f'v{version}', leader_epoch=0)
    # KIP-848 groups: two members, static, by pattern, from classic to consumer; then a share and a streams group.
    drive.many("""
        consumer m1 group.id=modern group.protocol=consumer client.rack=r1
        subscribe m1 orders copy
        joined m1 4
        consumer m2 group.id=modern group.protocol=consumer group.remote.assignor=range
        subscribe m2 orders copy""")
    for _ in range(4):
        drive('poll m1 0')
        drive('poll m2 0')
    drive.many("""
        joined m2 1
        poll m1 1
        commitsync m1
        consumer ms group.id=modern-static group.protocol=consumer group.instance.id=instance-2
        subscribe ms orders
        joined ms 2
        close ms
        consumer mp group.id=modern-pattern group.protocol=consumer
        pattern mp ord.*
        joined mp 2
        consumer mg group.id=modern-gone group.protocol=consumer
        subscribe mg orders
        joined mg 2
        commitsync mg orders 0 6
        close mg
        consumer x1 group.id=migrating group.protocol=classic
        subscribe x1 orders
        joined x1 2
        consumer x2 group.id=migrating group.protocol=consumer
        subscribe x2 orders""")
    for _ in range(4):
        drive('poll x1 0')
        drive('poll x2 0')
    drive('streams streaming orders copy')
    drive('share sharing orders 2500')
    # Transactional commits: committed, aborted, left open; the log order decides against a plain commit in between.
    for tv in (1, 2):
        for outcome in ('commit', 'abort', 'open', 'plain-later', 'plain-between'):
            txn, group = Txn(node, f'txn-{outcome}-tv{tv}', tv), f'by-txn-{outcome}-tv{tv}'
            offset_commit(client, group, 0, 1, 9, metadata='before')
            if tv == 1:
                ok(client.add_offsets(txn.name, txn.pid, txn.epoch, group))
            ok(client.txn_offset_commit(txn.name, group, txn.pid, txn.epoch, {('orders', 0): 7, ('orders', 1): 8}, version=5 if tv == 2 else 3))
            if outcome == 'plain-between':
                offset_commit(client, group, 0, 2, 9, metadata='between')
            if outcome != 'open':
                txn.end(outcome != 'abort')
            if outcome == 'plain-later':
                offset_commit(client, group, 0, 2, 9, metadata='later')
    drive.many("""
        producer tp transactional.id=java
        init tp
        begin tp
        send tp copy 0 - k v
        offsets tp consumer:classic orders 0 9 by-producer
        commit tp""")
    # Tombstones.
    drive.many("""
        deleteoffsets old-requests orders 0
        deletegroup classic-gone
        deletegroup modern-gone
        alteroffsets standalone orders 1 2 by-admin""")
    groups = ['classic', 'classic-static', 'classic-gone', 'standalone', 'old-requests', 'modern', 'modern-static', 'modern-pattern',
              'modern-gone', 'migrating', 'streaming', 'sharing'] + [f'by-txn-{o}-tv{v}' for v in (1, 2) for o in (
                  'commit', 'abort', 'open', 'plain-later', 'plain-between')]
    node.kill_drives()
    fetched = {}
    for group in groups:
        fetched[group] = {mode: {'%s-%d' % key: v for key, v in client.offset_fetch(group, {'orders': [0, 1]}, stable).items()}
                      for mode, stable in (('any', False), ('stable', True))}
    view = node.view('__consumer_offsets')
    node.stop()
    out = recording.out
    folder = out / '__consumer_offsets-0'
    copy(node.log_dir / folder.name, folder)
    formats.check_indexes(folder)
    put(out / 'expect.json', {'live': view, 'offset_fetch': fetched, 'files': formats.partition(folder, payload=False),
                              'partition_of': {group: coordinator_partition(group, 50) for group in groups}})


def offset_commit(client: Any, group: str, partition: int, offset: int, version: int, retention_ms: int = -1, metadata: str = '',
                  leader_epoch: int = -1) -> None:
    Request = OffsetCommitRequest
    Partition = Request.OffsetCommitRequestTopic.OffsetCommitRequestPartition
    part = dict(partition_index=partition, committed_offset=offset, committed_metadata=metadata)
    top = dict(group_id=group, generation_id_or_member_epoch=-1, member_id='')
    if version <= 4:
        top['retention_time_ms'] = retention_ms
    if version >= 6:
        part['committed_leader_epoch'] = leader_epoch
    response = client.conn.call(Request[version](topics=[Request.OffsetCommitRequestTopic(name='orders', partitions=[Partition(**part)])], **top))
    assert response.topics[0].partitions[0].error_code == 0, response
