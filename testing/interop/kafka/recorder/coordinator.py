"""A partition of `__transaction_state` after a kill, with ids in every state, and their descriptions before and after the restart."""
import pathlib
import struct

import kprobe
from fencepost_harness.client import coordinator_partition
from fencepost_harness.waiting import until

from . import formats
from .formats import Json
from .recording import TIME_MS, Recording, Txn, copy, ok, put


def record(recording: Recording) -> None:
    node = recording.node(proxied=True, log_index_size_max_bytes=4096, log_cleaner_backoff_ms=3600000,
                          transactional_id_expiration_ms=1000, transaction_remove_expired_transaction_cleanup_interval_ms=300,
                          transaction_abort_timed_out_transaction_cleanup_interval_ms=300)
    node.start()
    client, drive = node.client, node.drive()
    node.topic('orders', 3)
    ok(client.find_coordinator('first'))
    drive('alter topic __transaction_state internal.segment.bytes=2500')
    _, pid, epoch = client.init_pid('expired-empty')
    Txn(node, 'expired-complete').send('orders', ['x']).end(True)
    for name in ('expired-empty', 'expired-complete'):
        until('expiry', lambda: client.describe_txn(name)['error'] == 'TRANSACTIONAL_ID_NOT_FOUND')
    node.change(transactional_id_expiration_ms=604800000)
    node.restart_cleanly()
    client, drive = node.client, node.drive()

    def begin(name: str, partitions: tuple[int, ...] = (0, 1), timeout_ms: int = 900000) -> tuple[int, int]:
        _, pid, epoch = ok(client.init_pid(name, timeout_ms))
        if partitions:
            ok(client.add_partitions(name, pid, epoch, {'orders': list(partitions)}))
        return pid, epoch

    def end(name: str, partitions: tuple[int, ...] = (0, 1), commit: bool = True, wait: bool = True) -> None:
        pid, epoch = begin(name, partitions)
        ok(client.end_txn(name, pid, epoch, commit, version=4))
        if wait:
            client.wait_txn(name, {'CompleteCommit', 'CompleteAbort'})

    levels = []
    for level in (0, 1, 2):
        drive('feature transaction.version %d %s' % (level, 'UPGRADE' if level else 'SAFE_DOWNGRADE'))
        until('the feature', lambda: client.features().get('transaction.version', 0) == level)
        levels.append(client.hw('__transaction_state'))
        begin(f'empty-tv{level}', ())
        begin(f'ongoing-tv{level}')
        end(f'commit-tv{level}')
        end(f'abort-tv{level}', commit=False)
        begin(f'timeout-tv{level}', timeout_ms=700)
        client.wait_txn(f'timeout-tv{level}', {'CompleteAbort'})
        begin(f'changed-timeout-tv{level}', (), 60000)
        begin(f'changed-timeout-tv{level}', (), 70000)
    for name, commit in (('commit', True), ('abort', False)):
        txn = Txn(node, 'v5-' + name)
        txn.send('orders', ['a'], 2).send('orders', ['b'], 0).end(commit)
        txn.send('orders', ['a'], 2).end(not commit)
    txn = Txn(node, 'v5-ongoing').send('orders', ['a'], 1).send('orders', ['a'], 2)
    txn = Txn(node, 'v5-abort-of-nothing')
    answer = client.end_txn(txn.name, txn.pid, txn.epoch, False, version=5)
    ok(answer)
    client.add_offsets('offsets-only', *begin('offsets-only', ()), 'some-group')
    # Near the end of the epochs: the probe writes the record itself, which Kafka allows a client that is named __admin_client.
    admin = node.probe()
    admin.conn.client_id = '__admin_client'
    seeds = {}
    for name, epoch in (('exhaust-v4', 32765), ('exhaust-v5', 32764)):
        _, pid, _ = client.init_pid()
        value = struct.pack('>hqhib', 1, pid, epoch, 900000, 0) + b'\0' + struct.pack('>qq', TIME_MS, -1) + b'\0'
        seeds[name] = ok(admin.produce('__transaction_state', kprobe.batch([value], keys=[b'\0\0' + struct.pack('>h', len(name)) + name.encode()]),
                                       version=9))[1]
    node.restart_cleanly()
    client = node.client
    for i in range(3):
        end('exhaust-v4', (0,), i != 1)
    txn = Txn(node, 'exhaust-v5')
    for _ in range(4):
        txn.send('orders', ['near the end'], 0).end(True)
    # The markers of these get lost: prepared for ever.
    markers = node.proxy.hold('WriteTxnMarkers')
    end('prepare-commit-v4', (0, 1, 2), wait=False)
    end('prepare-abort-v4', (1,), False, wait=False)
    for name, commit in (('prepare-commit-v5', True), ('prepare-abort-v5', False)):
        txn = Txn(node, name).send('orders', ['owed'], 2).send('orders', ['owed'], 1)
        ok(client.end_txn(txn.name, txn.pid, txn.epoch, commit, version=5))
    _, pid, epoch = client.init_pid('prepare-epoch-fence', 900000)
    ok(client.add_partitions('prepare-epoch-fence', pid, epoch, {'orders': [0]}))
    assert client.init_pid_once('prepare-epoch-fence', 900000)[0] == 'CONCURRENT_TRANSACTIONS'
    until('the fencing', lambda: client.describe_txn('prepare-epoch-fence')['state'] == 'PrepareAbort')
    names = sorted({r[0] for r in client.list_txns()[1]})

    def described() -> Json:
        return {n: {a: int(b) if a == 'pid' else b for a, b in node.client.describe_txn(n).items()} for n in names}
    before = described()
    node.kill()
    out = recording.out
    copy(node.log_dir / '__transaction_state-0', out / '__transaction_state-0')
    markers.drop()
    node.start()
    owed = [n for n in names if before[n]['state'].startswith('Prepare')]
    until('the owed markers', lambda: all(node.client.describe_txn(n)['state'].startswith('Complete') for n in owed))
    after = described()
    node.stop()
    folder = out / '__transaction_state-0'
    put(out / 'expect.json', {
        'partition_count': 1, 'seeded_by_hand': seeds, 'transaction_version_from_offset': dict(zip('012', levels, strict=True)),
        'records': txn_log(recording, folder), 'described_before_kill': before, 'described_after_restart': after,
        'files': formats.partition(folder, payload=False),
        'partition_of': {n: coordinator_partition(n, 50) for n in names + ['\u00e9t\u00e9', '\U0001f600', 'polygenelubricants']}})


def txn_log(recording: Recording, folder: pathlib.Path) -> list[Json]:
    """Records of a __transaction_state partition: Kafka's decoding, checked against ours, with the bytes."""
    raw, out = formats.raw_records(folder), []
    for r in recording.decoded(folder, '--transaction-log-decoder'):
        key, value = raw[r['offset']]
        name = key[4:].decode()
        assert key[:2] == b'\0\0' and r['key']['data']['transactionalId'] == name
        if value:
            same_txn_value(formats.txn_value(value), r['value'])
        out.append({'offset': r['offset'], 'transactional_id': name, 'value': value and formats.txn_value(value),
                    'key_hex': key.hex(), 'value_hex': value and value.hex()})
    assert len(out) == len(raw)
    return out


def same_txn_value(mine: Json, kafka: Json) -> None:
    theirs, tags = kafka['data'], mine.get('tags', {})
    parts = theirs['transactionPartitions']
    assert int(kafka['version']) == mine['version'] and theirs['producerId'] == mine['producer_id']
    assert theirs['producerEpoch'] == mine['producer_epoch'] and theirs['transactionTimeoutMs'] == mine['timeout_ms']
    assert theirs['transactionStatus'] == mine['state'], (theirs, mine)
    assert mine['partitions'] == (None if parts is None else {txn['topic']: txn['partitionIds'] for txn in parts})
    assert theirs['transactionLastUpdateTimestampMs'] == mine['last_update_ms'] and theirs['transactionStartTimestampMs'] == mine['start_ms']
    names = {'previousProducerId': 'previous_producer_id', 'nextProducerId': 'next_producer_id',
             'clientTransactionVersion': 'client_transaction_version', 'nextProducerEpoch': 'next_producer_epoch'}
    assert {names[n]: theirs[n] for n in names if n in theirs} == tags, (theirs, tags)
