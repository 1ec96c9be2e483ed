"""Three partitions with transactions of both versions: interleaved, across segments, fenced, open and compacted, and fetches from them."""
import time

import kprobe
from fencepost_harness.waiting import until

from . import formats
from .recording import KEEP, TIME_MS, Recording, Txn, ok, put_partitions


def record(recording: Recording) -> None:
    node = recording.node(log_cleaner_backoff_ms=300)
    node.start()
    node.topic('txns', 2, internal_segment_bytes=1200, index_interval_bytes=200, **KEEP)
    client = node.client
    a, b, c = Txn(node, 'tv1-a', 1), Txn(node, 'tv2-b', 2), Txn(node, 'tv2-c', 2)
    a.send('txns', ['a1', 'a2']).end(True)
    b.send('txns', ['b1']).end(True)
    a.send('txns', ['a3']).end(False)
    b.send('txns', ['b2', 'b3']).end(False)
    ok(client.produce('txns', kprobe.batch([b'plain'], timestamp=TIME_MS)))
    # Interleaved: b opens, a opens, a aborts (LSO stays at b), c opens and aborts, b commits.
    b.send('txns', ['b4'])
    a.send('txns', ['a4'])
    b.send('txns', ['b5'])
    a.end(False)
    c.send('txns', ['c1', 'c2'])
    _, pid, epoch = client.init_pid()
    for i in range(3):
        ok(client.produce('txns', kprobe.batch([b'idempotent %d' % i], pid, epoch, i, timestamp=TIME_MS + i)))
    c.end(False)
    b.end(True)
    # Long ones that cross segments; two partitions, one of them added and never written to.
    b.send('txns', ['x' * 200])
    for i in range(8):
        a.send('txns', [f'a{i} ' + 'y' * 100])
        c.send('txns', [f'c{i} ' + 'z' * 100])
        if i % 3 == 2:
            c.end(False)
    b.send('txns', ['on 1'], 1)
    b.end(False)
    a.add('txns', 1)
    a.end(False)
    c.end(True)
    # Fenced: a second InitProducerId aborts the open transaction at a raised epoch.
    fenced = Txn(node, 'tv2-fenced')
    fenced.send('txns', ['fenced'])
    fenced = Txn(node, 'tv2-fenced')
    until('the fencing abort', lambda: client.lso('txns') == client.hw('txns'))
    old = Txn(node, 'tv1-fenced', 1)
    old.send('txns', ['fenced'])
    old = Txn(node, 'tv1-fenced', 1)
    until('the fencing abort', lambda: client.lso('txns') == client.hw('txns'))
    # Markers straight from a coordinator: without a transaction, twice, TV1 at the same epoch.
    ok(client.write_markers(pid, epoch, True, {'txns': [0]}, version=1))
    direct = Txn(node, 'direct')
    direct.send('txns', ['direct'], 1)
    ok(client.write_markers(direct.pid, direct.epoch + 1, False, {'txns': [1]}, version=2, txn_version=2))
    ok(client.write_markers(direct.pid, direct.epoch + 1, False, {'txns': [1]}, version=2, txn_version=2))
    # The next leader epoch, then transactions that stay open, and one aborted above them.
    node.restart_cleanly()
    client = node.client
    a.send('txns', ['open a'])
    b.send('txns', ['open b 1', 'open b 2'])
    c.send('txns', ['c above']).end(False)
    b.send('txns', ['open b 3'])
    ok(client.produce('txns', kprobe.batch([b'last'], timestamp=TIME_MS + 99)))
    # A compacted topic with transactions: emptied batches, delete horizons, a rewritten .txnindex.
    node.topic('compacted', 1, cleanup_policy='compact', min_cleanable_dirty_ratio=0.01, delete_retention_ms=3600000,
               internal_segment_bytes=700, index_interval_bytes=200)
    e, g = Txn(node, 'tv2-e'), Txn(node, 'tv1-g', 1)
    now = int(time.time() * 1000)
    for i in range(12):
        keys = [f'k{i % 3}', f'only{i}' if i % 5 == 0 else 'k']
        (e if i % 2 else g).send('compacted', [f'v{i}', f'w{i}'] if i % 4 else [None, 'w'], keys=keys, time_ms=now).end(i % 3 != 0)
    stays = Txn(node, 'tv2-stays')
    stays.send('compacted', ['s'], keys=['k'], time_ms=now).end(True)
    for _ in range(12):
        ok(client.produce('compacted', kprobe.batch([b'p' * 40], keys=[b'k'], timestamp=now)))
    until('the cleaner', lambda: any(b['delete_horizon'] for log in (node.log_dir / 'compacted-0').glob('*.log')
                                     for b in formats.whole(formats.batches(log.read_bytes()))))
    node.wait_for_cleaner('compacted')
    views = {}
    for name, part in (('txns', 0), ('txns', 1), ('compacted', 0)):
        view = views[f'{name}-{part}'] = node.view(name, part)
        fetches = view['fetches'] = []
        for at in range(view['log_start_offset'], view['high_watermark'], 2):
            for isolation in (kprobe.READ_COMMITTED, kprobe.READ_UNCOMMITTED):
                for max_bytes in ((1, 300, 1 << 20) if isolation else (300,)):
                    response = client.fetch(name, at, part, isolation, max_bytes=max_bytes, max_wait_ms=0)
                    assert response['error'] == 'NONE'
                    fetches.append({'offset': at, 'isolation': isolation, 'max_bytes': max_bytes,
                                    'batches': [b['base'] for b in response['batches']],
                                    'aborted': [[int(x), y] for x, y in response['aborted']] if isolation else None})
    node.stop()
    put_partitions(recording, node, views)
