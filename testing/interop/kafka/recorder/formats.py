"""A reader of Kafka's files that shares no code with the crates. It says what their tests must find in the recorded files.

Everything is returned as plain data for JSON. Bytes become text if they are printable, and otherwise `hex:` and their digits.
"""
import pathlib
import struct
from typing import Any

import kprobe
from kafka import codec as codecs

Json = dict[str, Any]

DECODERS = {'none': bytes, 'gzip': codecs.gzip_decode, 'snappy': codecs.snappy_decode, 'lz4': codecs.lz4_decode, 'zstd': codecs.zstd_decode}
STATES = ['Empty', 'Ongoing', 'PrepareCommit', 'PrepareAbort', 'CompleteCommit', 'CompleteAbort', 'Dead', 'PrepareEpochFence']


def text(b: bytes | None) -> str | None:
    if b is None:
        return None
    return b.decode('ascii') if all(32 <= c < 127 for c in b) else 'hex:' + b.hex()


class Reader:
    def __init__(self, data: bytes) -> None:
        self.data = bytes(data)
        self.position = 0

    def take(self, n: int) -> bytes:
        assert 0 <= n <= len(self.data) - self.position, 'truncated'
        self.position += n
        return self.data[self.position - n:self.position]

    def num(self, fmt: str) -> int:
        v, = struct.unpack('>' + fmt, self.take(struct.calcsize('>' + fmt)))
        return int(v)

    def uvarint(self) -> int:
        out = shift = 0
        while True:
            b = self.take(1)[0]
            out |= (b & 0x7F) << shift
            shift += 7
            if b < 0x80:
                return out

    def varint(self) -> int:
        n = self.uvarint()
        return (n >> 1) ^ -(n & 1)

    def string(self) -> str | None:
        n = self.num('h')
        return None if n < 0 else self.take(n).decode()

    def cstring(self) -> str | None:
        n = self.uvarint()
        return None if n == 0 else self.take(n - 1).decode()

    def rest(self) -> int:
        return len(self.data) - self.position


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


def batches(data: bytes, payload: bool = True, raw: bool = False) -> list[Json]:
    """Every whole batch; stops at the first thing that cannot be one and says so in the last entry."""
    out, pos = [], 0
    while pos < len(data):
        if pos + 61 > len(data):
            out.append({'position': pos, 'torn_bytes': len(data) - pos})
            break
        base, size, leader_epoch, magic, crc = struct.unpack_from('>qiibI', data, pos)
        end = pos + 12 + size
        if size < 49 or end > len(data):
            out.append({'position': pos, 'zeros' if not any(data[pos:]) else 'torn_bytes': len(data) - pos})
            break
        attrs, delta, base_ts, max_ts, pid, epoch, seq, count = struct.unpack_from('>hiqqqhii', data, pos + 21)
        codec = list(DECODERS)[attrs & 7]
        b: Json = {'position': pos, 'size': 12 + size, 'base_offset': base, 'last_offset': base + delta, 'leader_epoch': leader_epoch,
                   'magic': magic, 'crc': crc, 'crc_ok': kprobe.crc32c(data[pos + 21:end]) == crc, 'codec': codec,
                   'timestamp_type': 'LogAppendTime' if attrs & 8 else 'CreateTime', 'transactional': bool(attrs & 16),
                   'control': bool(attrs & 32), 'delete_horizon': bool(attrs & 64), 'base_timestamp': base_ts,
                   'max_timestamp': max_ts, 'producer_id': pid, 'producer_epoch': epoch, 'base_sequence': seq, 'count': count}
        reader, records = Reader(DECODERS[codec](data[pos + 61:end])), []
        for _ in range(count):
            length = reader.varint()
            start = reader.position
            attributes, ts_delta, off_delta = reader.num('b'), reader.varint(), reader.varint()
            n = reader.varint()
            key = None if n < 0 else reader.take(n)
            n = reader.varint()
            value = None if n < 0 else reader.take(n)
            headers = []
            for _ in range(reader.varint()):
                name = reader.take(reader.varint()).decode()
                n = reader.varint()
                headers.append([name, text(None if n < 0 else reader.take(n))])
            assert reader.position - start == length and attributes == 0
            rec = {'offset': base + off_delta, 'timestamp': max_ts if attrs & 8 else base_ts + ts_delta}
            # A batch holds one transaction marker, but may hold several of KRaft's control records.
            if b['control']:
                assert key and value
                b['marker'] = control(key, value) if count == 1 else b.get('marker', []) + [control(key, value)]
            rec.update(key=text(key), value=text(value), headers=headers)
            if raw:
                rec['raw'] = (key, value)
            records.append(rec)
        assert reader.rest() == 0, 'bytes left over in the batch at %d' % base
        if payload and not b['control']:
            b['records'] = records
        elif raw:
            b['records'] = records
        out.append(b)
        pos = end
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
    assert version == 1 and crc == kprobe.crc32c(data[6:]) and len(data) == 10 + 46 * n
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
    version = reader.num('h')
    out: Json = {'version': version, 'producer_id': reader.num('q'), 'producer_epoch': reader.num('h'), 'timeout_ms': reader.num('i')}
    out['state'] = STATES[reader.num('b')]
    flexible = version >= 1
    n = reader.uvarint() - 1 if flexible else reader.num('i')
    parts = {}
    for _ in range(max(n, 0)):
        topic = reader.cstring() if flexible else reader.string()
        parts[topic] = [reader.num('i') for _ in range(reader.uvarint() - 1 if flexible else reader.num('i'))]
        assert not flexible or reader.uvarint() == 0
    out.update(partitions=None if n < 0 else parts, last_update_ms=reader.num('q'), start_ms=reader.num('q'))
    if flexible:
        tags = {}
        for _ in range(reader.uvarint()):
            tag, size = reader.uvarint(), reader.uvarint()
            name, fmt = {0: ('previous_producer_id', 'q'), 1: ('next_producer_id', 'q'), 2: ('client_transaction_version', 'h'),
                         3: ('next_producer_epoch', 'h')}[tag]
            assert size == struct.calcsize('>' + fmt)
            tags[name] = reader.num(fmt)
        out['tags'] = tags
    assert reader.rest() == 0
    return out


def java_hash_partition(name: str, count: int) -> int:
    h = 0
    units = name.encode('utf-16-be')
    for i in range(0, len(units), 2):
        h = (31 * h + (units[i] << 8 | units[i + 1])) & 0xFFFFFFFF
    h = h - (1 << 32) if h >> 31 else h
    return (0 if h == -(1 << 31) else abs(h)) % count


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
    found = [b for log in sorted(folder.glob('*.log')) for b in whole(batches(log.read_bytes(), raw=True))]
    return {record['offset']: record['raw'] for b in found if not b['control'] for record in b['records']}
