"""A reader of Kafka's files that shares no code with the crates. It says what their tests must find in the recorded files.

Everything is returned as plain data for JSON. Bytes become text if they are printable, and otherwise `hex:` and their digits.
"""
import pathlib
import struct
from typing import Any

from fencepost_harness import records
from fencepost_harness.wire import Reader
from kafka.record.util import calc_crc32c

Json = dict[str, Any]

STATES = ['Empty', 'Ongoing', 'PrepareCommit', 'PrepareAbort', 'CompleteCommit', 'CompleteAbort', 'Dead', 'PrepareEpochFence']


def text(b: bytes | None) -> str | None:
    if b is None:
        return None
    return b.decode('ascii') if all(32 <= c < 127 for c in b) else 'hex:' + b.hex()


def control(key: bytes, value: bytes) -> Json:
    version, kind = struct.unpack_from('>hh', key)
    out: Json = {'key_version': version, 'type': kind}
    if kind in (0, 1):
        v, epoch = struct.unpack_from('>hi', value)
        out.update(name=['ABORT', 'COMMIT'][kind], version=v, coordinator_epoch=epoch, value_bytes=len(value))
    else:
        out.update(name={2: 'LEADER_CHANGE', 3: 'SNAPSHOT_HEADER', 4: 'SNAPSHOT_FOOTER', 5: 'KRAFT_VERSION',
                         6: 'KRAFT_VOTERS'}.get(kind, '?'), value=text(value))
    return out


def batches(data: bytes, payload: bool = True) -> list[Json]:
    """Every whole batch; stops at the first thing that cannot be one and says so in the last entry."""
    out, pos = [], 0
    for one in records.batches(data, may_be_damaged=True):
        b: Json = {'position': pos, 'size': len(one.data), 'base_offset': one.base_offset, 'last_offset': one.last_offset, 'leader_epoch': one.leader_epoch,
                   'magic': one.magic, 'crc': one.crc, 'crc_ok': one.has_valid_crc(), 'codec': one.codec,
                   'timestamp_type': 'LogAppendTime' if one.attributes & records.LOG_APPEND_TIME else 'CreateTime',
                   'transactional': bool(one.attributes & records.TRANSACTIONAL), 'control': bool(one.attributes & records.CONTROL),
                   'delete_horizon': bool(one.attributes & records.DELETE_HORIZON), 'base_timestamp': one.base_timestamp, 'max_timestamp': one.max_timestamp,
                   'producer_id': one.producer_id, 'producer_epoch': one.producer_epoch, 'base_sequence': one.base_sequence, 'count': one.record_count}
        found = one.records()
        # A batch holds one transaction marker, but may hold several of KRaft's control records.
        for rec in found if b['control'] else ():
            assert rec.key and rec.value
            b['marker'] = control(rec.key, rec.value) if len(found) == 1 else b.get('marker', []) + [control(rec.key, rec.value)]
        if payload and not b['control']:
            b['records'] = [{'offset': rec.offset, 'timestamp': rec.timestamp, 'key': text(rec.key), 'value': text(rec.value),
                             'headers': [[name.decode(), text(value)] for name, value in rec.headers]} for rec in found]
        out.append(b)
        pos += len(one.data)
    if rest := data[pos:]:
        out.append({'position': pos, 'torn_bytes' if len(rest) < records.HEADER_BYTES or any(rest) else 'zeros': len(rest)})
    return out


def whole(found: list[Json]) -> list[Json]:
    return [b for b in found if 'base_offset' in b]


def index(data: bytes) -> list[list[int]]:
    return [list(struct.unpack_from('>ii', data, p)) for p in range(0, len(data) // 8 * 8, 8)]


def timeindex(data: bytes) -> list[list[int]]:
    return [list(struct.unpack_from('>qi', data, p)) for p in range(0, len(data) // 12 * 12, 12)]


def txnindex(data: bytes) -> list[Json]:
    names = ('version', 'producer_id', 'first_offset', 'last_offset', 'last_stable_offset')
    torn = [{'torn_bytes': len(data) % 34}] if len(data) % 34 else []
    return torn + [dict(zip(names, struct.unpack_from('>hqqqq', data, p), strict=True)) for p in range(0, len(data) // 34 * 34, 34)]


def snapshot(data: bytes) -> list[Json]:
    version, crc, n = struct.unpack_from('>hIi', data)
    assert version == 1 and crc == calc_crc32c(data[6:]) and len(data) == 10 + 46 * n
    names = ('producer_id', 'producer_epoch', 'last_sequence', 'last_offset', 'offset_delta', 'timestamp',
             'coordinator_epoch', 'current_txn_first_offset')
    return [dict(zip(names, struct.unpack_from('>qhiqiqiq', data, 10 + 46 * i), strict=True)) for i in range(n)]


def epochs(s: str) -> list[list[int]]:
    lines = s.split('\n')
    assert lines[0] == '0' and lines[-1] == '' and int(lines[1]) == len(lines) - 3, s
    return [[int(x) for x in line.split(' ')] for line in lines[2:-1]]


def offsets_checkpoint(s: str) -> dict[str, int]:
    if not s:
        return {}
    lines = s.split('\n')
    assert lines[0] == '0' and lines[-1] == '' and int(lines[1]) == len(lines) - 3, s
    return {'%s-%s' % tuple(line.split(' ')[:2]): int(line.split(' ')[2]) for line in lines[2:-1]}


def used(entries: list[list[int]]) -> list[list[int]]:
    """The entries before the zero tail of a pre-sized index (the first entry may be zero in its first field only)."""
    n = len(entries)
    while n and not any(entries[n - 1]):
        n -= 1
    return entries[:n]


def partition(folder: pathlib.Path, payload: bool = True) -> Json:
    """All files of a partition directory."""
    out: Json = {}
    for path in sorted(folder.iterdir()):
        data = path.read_bytes()
        if path.suffix == '.deleted':
            out[path.name] = {'bytes': len(data)}
        elif path.suffix == '.log':
            out[path.name] = batches(data, payload)
        elif path.suffix in ('.index', '.timeindex'):
            e = (index if path.suffix == '.index' else timeindex)(data)
            out[path.name] = {'bytes': len(data), 'entries': used(e)}
        elif path.suffix == '.txnindex':
            out[path.name] = txnindex(data)
        elif path.suffix == '.snapshot':
            out[path.name] = snapshot(data)
        elif path.name == 'leader-epoch-checkpoint':
            out[path.name] = epochs(data.decode())
        else:
            out[path.name] = data.decode()
    return out


def check_indexes(folder: pathlib.Path) -> None:
    """The dump tool's rules for .index and .timeindex, segment by segment."""
    for log in sorted(folder.glob('*.log')):
        base = int(log.stem)
        found = whole(batches(log.read_bytes()))
        by_pos, by_last = {b['position']: b for b in found}, {b['last_offset']: b for b in found}
        for rel, pos in used(index(log.with_suffix('.index').read_bytes())):
            assert by_pos[pos]['last_offset'] == base + rel, (log, rel, pos)
        before = -1
        for ts, rel in used(timeindex(log.with_suffix('.timeindex').read_bytes())):
            b = by_last[base + rel]
            assert b['max_timestamp'] == ts and ts > before, (log, ts, rel)
            before = ts


def txn_value(data: bytes) -> Json:
    """__transaction_state value, versions 0 and 1."""
    reader = Reader(data)
    version = reader.take('h')
    out: Json = {'version': version, 'producer_id': reader.take('q'), 'producer_epoch': reader.take('h'), 'timeout_ms': reader.take('i')}
    out['state'] = STATES[reader.take('b')]
    flexible = version >= 1
    n = reader.length(flexible)
    parts = {}
    for _ in range(max(n, 0)):
        topic = reader.string(flexible)
        parts[topic] = [reader.take('i') for _ in range(reader.length(flexible))]
        assert not flexible or reader.uvarint() == 0
    out.update(partitions=None if n < 0 else parts, last_update_ms=reader.take('q'), start_ms=reader.take('q'))
    if flexible:
        tags = {}
        for tag, field in reader.tags().items():
            name, fmt = {0: ('previous_producer_id', 'q'), 1: ('next_producer_id', 'q'), 2: ('client_transaction_version', 'h'),
                         3: ('next_producer_epoch', 'h')}[tag]
            tags[name], = struct.unpack('>' + fmt, field)
        out['tags'] = tags
    assert not reader.rest()
    return out


def replay(found: list[Json], until: int) -> tuple[dict[int, Json], list[Json]]:
    """Fold batches below offset ``until`` into ({pid: entry}, [txnindex entries])."""
    producers: dict[int, Json] = {}
    open_: dict[int, int] = {}
    aborted = []
    for b in whole(found):
        if b['base_offset'] >= until or b['producer_id'] < 0:
            continue
        pid, epoch = b['producer_id'], b['producer_epoch']
        e = producers.setdefault(pid, {'producer_id': pid, 'producer_epoch': epoch, 'last_sequence': -1, 'last_offset': -1, 'offset_delta': 0,
                                       'timestamp': -1, 'coordinator_epoch': -1, 'current_txn_first_offset': -1})
        if epoch != e['producer_epoch']:
            e.update(producer_epoch=epoch, last_sequence=-1, last_offset=-1, offset_delta=0)
        e['timestamp'] = b['max_timestamp']
        if b['control']:
            e['coordinator_epoch'] = b['marker']['coordinator_epoch']
            first = open_.pop(pid, None)
            e['current_txn_first_offset'] = -1
            if first is not None and b['marker']['name'] == 'ABORT':
                aborted.append({'version': 0, 'producer_id': pid, 'first_offset': first, 'last_offset': b['base_offset'],
                                'last_stable_offset': min(open_.values(), default=b['last_offset'] + 1)})
        else:
            n = b['last_offset'] - b['base_offset']
            s = b['base_sequence'] + n
            e.update(last_sequence=s if s < 1 << 31 else s - (1 << 31), last_offset=b['last_offset'], offset_delta=n)
            if b['transactional']:
                e['current_txn_first_offset'] = open_.setdefault(pid, b['base_offset'])
    return producers, aborted


def check_state(folder: pathlib.Path) -> None:
    """Snapshots and transaction indexes are a fold of the log (of a log that was not compacted)."""
    found = [b for log in sorted(folder.glob('*.log')) for b in batches(log.read_bytes())]
    for snap in sorted(folder.glob('*.snapshot')):
        entries = {e['producer_id']: e for e in snapshot(snap.read_bytes())}
        wanted, _ = replay(found, int(snap.stem))
        assert entries == wanted, (snap, entries, wanted)
    aborted = [e for x in sorted(folder.glob('*.txnindex')) for e in txnindex(x.read_bytes())]
    assert aborted == replay(found, 1 << 62)[1], (folder, aborted)
    bounds = [int(x.stem) for x in sorted(folder.glob('*.log'))] + [1 << 62]
    for x in folder.glob('*.txnindex'):
        base = int(x.stem)
        end = bounds[bounds.index(base) + 1]
        assert all(base <= e['last_offset'] < end for e in txnindex(x.read_bytes()))


def raw_records(folder: pathlib.Path) -> dict[int, tuple[bytes, bytes | None]]:
    """The key and value of each record of a coordinator's partition, by offset."""
    found = [b for log in sorted(folder.glob('*.log')) for b in records.batches(log.read_bytes(), may_be_damaged=True)]
    return {record.offset: (record.key or b'', record.value) for b in found if not b.attributes & records.CONTROL for record in b.records()}
