"""Log directories after a kill, each with a fault of its own, and what Kafka recovers from them."""
import pathlib
import re
import shutil
import struct

import kprobe
from fencepost_harness.process import NotStarted

from . import formats
from .formats import Json
from .recording import KEEP, TIME_MS, KafkaNode, Recording, Txn, copy, ok, put, slim

# What is done to the partition directory of each topic after the kill. Every topic had the same load.
PER_PARTITION = {
    'as-killed': 'nothing',
    'torn-batch': 'the last batch loses its last 10 bytes',
    'torn-header': 'the last batch is cut to its first 20 bytes',
    'bad-crc': 'one bit of the third batch from the end of the active segment is flipped',
    'bad-crc-mid': 'one bit in the first batch of the segment before the active one (above the recovery point)',
    'bad-crc-old': 'one bit in the very first batch (below the recovery point)',
    'bad-length': 'the last batch claims a length of 20',
    'bad-magic': 'the last batch claims magic 9',
    'zero-tail': '1000 zero bytes after the last batch',
    'garbage-tail': '300 bytes of 0xA5 after the last batch',
    'duplicate-tail': 'the last batch once more: an offset that does not rise',
    'no-indexes': 'every .index and .timeindex removed',
    'no-old-index': '.index of the first segment removed (below the recovery point)',
    'odd-index': '.index of the first segment loses its last byte (size not a multiple of 8)',
    'garbage-index': '.index and .timeindex of the first segment filled with 0xFF',
    'shifted-index': '.index of the first segment: right size, every position one too high (passes the sanity check)',
    'no-txnindex': 'every .txnindex removed',
    'garbage-txnindex': '.txnindex of the first segment filled with 0xFF',
    'odd-txnindex': '.txnindex of the first segment loses its last byte',
    'low-txnindex': 'the newest .txnindex names a marker offset below its segment',
    'no-snapshots': 'every .snapshot removed',
    'bad-snapshot': 'one bit of the newest .snapshot flipped (its CRC fails)',
    'short-snapshots': 'every .snapshot cut to 5 bytes',
    'no-epochs': 'leader-epoch-checkpoint removed',
    'no-metadata': 'partition.metadata removed',
    'leftovers': 'a .deleted, a .cleaned and an orphan .index lie about',
    'swap': 'the first segment carries .swap on its .log, .index and .timeindex, not on its .txnindex (the cleaner was about to finish)',
    'preallocated': 'nothing; the topic has preallocate=true, so the active .log ends in zeros',
}
LOG_DIR_FAULTS = {
    'no-checkpoints': 'recovery-point-, replication- and log-start-offset-checkpoint removed',
    'bad-recovery-point': 'recovery-point-offset-checkpoint is not readable',
    'odd-checkpoints': 'as-killed: recovery point 100000; preallocated: log start 1000, above the end',
    'clean-marker-zero-tail': '.kafka_cleanshutdown although it was killed; preallocated has zeros at its end',
    'false-clean-marker': '.kafka_cleanshutdown although it was killed; no-snapshots has no .snapshot either',
}


def record(recording: Recording) -> None:
    node = recording.node(log_index_size_max_bytes=1200, log_cleaner_backoff_ms=3600000)
    node.start()
    topics = list(PER_PARTITION)
    configs: Json = dict(internal_segment_bytes=1500, index_interval_bytes=200, segment_index_bytes=1200, **KEEP)
    for topic in topics:
        node.topic(topic, 1, **configs, **({'preallocate': 'true'} if topic == 'preallocated' else {}))
    seq = 0
    _, pid, _ = node.client.init_pid()

    def each(values: list[str]) -> None:
        nonlocal seq
        for topic in topics:
            ok(node.client.produce(topic, kprobe.batch([v.encode() for v in values], pid, 0, seq, timestamp=TIME_MS + seq)))
        seq += len(values)

    def txn(who: Txn, *values: str) -> None:
        for topic in topics:
            who.send(topic, list(values))

    a, b = Txn(node, 'aborts'), Txn(node, 'commits')
    for i in range(3):
        each([f'i{i}', 'x' * 60])
    txn(a, 'a1', 'a2')
    txn(b, 'b1')
    each(['between'])
    txn(a, 'a3')
    a.end(False)
    txn(b, 'b2')
    b.end(True)
    for i in range(5):
        each([f'j{i}', 'y' * 90])
    node.restart_cleanly()  # The recovery point moves to here.
    for i in range(4):
        each([f'k{i}', 'z' * 90])
    txn(a, 'a4', 'w' * 100)
    each(['l', 'v' * 90])
    a.end(False)
    txn(b, 'b3')
    for i in range(9):
        each([f'm{i}', 'u' * 90])
    txn(b, 'b4')
    for i in range(3):
        each([f'n{i}'])
    node.kill()
    out = recording.out
    slim(node.log_dir)
    copy(node.log_dir, out / 'faults')
    for topic in topics:
        damage(topic, out / 'faults' / (topic + '-0'))
    base, few = recording.work / 'base', ['as-killed', 'preallocated', 'no-snapshots']
    copy(node.log_dir, base)

    def variant(name: str) -> pathlib.Path:
        copy(base, out / name)
        for topic in topics:
            if topic not in few:
                shutil.rmtree(out / name / (topic + '-0'))
        return out / name
    recovery, hw, start = (c + '-offset-checkpoint' for c in ('recovery-point', 'replication', 'log-start'))
    for c in (recovery, hw, start):
        (variant('no-checkpoints') if c == recovery else out / 'no-checkpoints').joinpath(c).unlink()
    (variant('bad-recovery-point') / recovery).write_text('0\nnonsense\n')
    v = variant('odd-checkpoints')
    (v / recovery).write_text(re.sub(r'(?m)^as-killed 0 \d+$', 'as-killed 0 100000', (v / recovery).read_text()))
    (v / start).write_text('0\n1\npreallocated 0 1000\n')
    marker = '{"version":0,"brokerEpoch":7}'
    (variant('clean-marker-zero-tail') / '.kafka_cleanshutdown').write_text(marker)
    v = variant('false-clean-marker')
    (v / '.kafka_cleanshutdown').write_text(marker)
    shutil.rmtree(v / 'preallocated-0')
    for x in v.glob('no-snapshots-0/*.snapshot'):
        x.unlink()
    put(out / 'expect.json', recoveries(node, out))


def recoveries(node: KafkaNode, out: pathlib.Path) -> Json:
    """Start Kafka on every log dir of the set. A partition that keeps it from starting moves from `faults` to `fatal`."""
    def fatal() -> list[str]:
        text = node.output().replace(str(node.log_dir), 'DIR')
        node.kill()
        return sorted(set(re.findall(r'(?m)^(?:Caused by: )?(?:java|org)[\w.]*Exception: (.*)$', text[text.index('There was an error'):])))

    def topics(name: str) -> list[str]:
        return [topic for topic in PER_PARTITION if (out / name / (topic + '-0')).exists()]
    expect: Json = {}
    while 'faults' not in expect:
        try:
            expect['faults'] = dict(recovered(node, out / 'faults', topics('faults')),
                                    what_was_done={topic: PER_PARTITION[topic] for topic in topics('faults')})
        except NotStarted:
            why = fatal()
            culprit = re.findall(r'DIR/([a-z-]+)-0/', ' '.join(why))[0]
            (out / 'fatal').mkdir(exist_ok=True)
            (out / 'faults' / (culprit + '-0')).rename(out / 'fatal' / (culprit + '-0'))
            expect.setdefault('fatal', {})[culprit] = {'what_was_done': PER_PARTITION[culprit], 'kafka_does_not_start': why}
    for name in LOG_DIR_FAULTS:
        try:
            expect[name] = recovered(node, out / name, topics(name))
        except NotStarted:
            expect[name] = {'kafka_does_not_start': fatal()}
        expect[name]['what_was_done'] = LOG_DIR_FAULTS[name]
    return expect


def recovered(node: KafkaNode, data: pathlib.Path, topics: list[str]) -> Json:
    """Start Kafka on a copy of ``data``: what it recovers per topic, read before it is stopped again."""
    node.replace_log_dir(data)
    node.log.write_text('')
    node.start()
    out: Json = {}
    for topic in topics:
        folder = node.log_dir / (topic + '-0')
        if not folder.exists():
            out[topic] = {'directory': 'gone'}
            continue
        node.client.wait_topic(topic)
        try:
            out[topic] = {'live': node.view(topic), 'files': formats.partition(folder, payload=False)}
        except AssertionError as e:
            out[topic] = {'error': str(e)}
            continue
        try:
            response = node.client.fetch(topic, 8, isolation=kprobe.READ_COMMITTED, max_wait_ms=0, max_bytes=1 << 20)
        except OSError:
            node.client, response = node.probe(), {'error': 'CONNECTION_CLOSED', 'batches': [], 'aborted': []}
        out[topic]['fetch_read_committed_at_8'] = {'error': response['error'], 'batches': [[b['base'], b['last']] for b in response['batches']],
                                                   'aborted': [[int(x), y] for x, y in response['aborted']]}
    out['directories'] = sorted(re.sub(r'\.[0-9a-f]{32}-', '.<uuid>-', x.name) for x in node.log_dir.iterdir() if x.is_dir())
    node.kill()
    return out


def damage(name: str, folder: pathlib.Path) -> None:
    logs = sorted(folder.glob('*.log'))
    first, active = logs[0], logs[-1]
    data = active.read_bytes()
    found = formats.whole(formats.batches(data))
    end = found[-1]['position'] + found[-1]['size']
    last = found[-1]['position']
    snapshots = sorted(folder.glob('*.snapshot'))
    if name == 'torn-batch':
        active.write_bytes(data[:end - 10])
    elif name == 'torn-header':
        active.write_bytes(data[:last + 20])
    elif name == 'bad-crc':
        assert len(found) > 3
        flip(active, found[-3]['position'] + 65)
    elif name == 'bad-crc-mid':
        flip(logs[-2], 65)
    elif name == 'bad-crc-old':
        flip(first, 65)
    elif name == 'bad-length':
        active.write_bytes(data[:last + 8] + struct.pack('>i', 20) + data[last + 12:])
    elif name == 'bad-magic':
        active.write_bytes(data[:last + 16] + b'\x09' + data[last + 17:])
    elif name == 'zero-tail':
        active.write_bytes(data + bytes(1000))
    elif name == 'garbage-tail':
        active.write_bytes(data + b'\xa5' * 300)
    elif name == 'duplicate-tail':
        active.write_bytes(data + data[last:end])
    elif name == 'no-indexes':
        for x in list(folder.glob('*.index')) + list(folder.glob('*.timeindex')):
            x.unlink()
    elif name == 'no-old-index':
        first.with_suffix('.index').unlink()
    elif name == 'odd-index':
        x = first.with_suffix('.index')
        x.write_bytes(x.read_bytes()[:-1])
    elif name == 'garbage-index':
        for x in (first.with_suffix('.index'), first.with_suffix('.timeindex')):
            x.write_bytes(b'\xff' * len(x.read_bytes()))
    elif name == 'shifted-index':
        x = first.with_suffix('.index')
        x.write_bytes(b''.join(struct.pack('>ii', o, position + 1) for o, position in formats.index(x.read_bytes())))
    elif name == 'no-txnindex':
        for x in folder.glob('*.txnindex'):
            x.unlink()
    elif name == 'garbage-txnindex':
        x = first.with_suffix('.txnindex')
        x.write_bytes(b'\xff' * len(x.read_bytes()))
    elif name == 'odd-txnindex':
        x = first.with_suffix('.txnindex')
        x.write_bytes(x.read_bytes()[:-1])
    elif name == 'low-txnindex':
        x = sorted(folder.glob('*.txnindex'))[-1]
        assert int(x.stem) > 1
        x.write_bytes(x.read_bytes()[:18] + struct.pack('>q', 1) + x.read_bytes()[26:])
    elif name == 'no-snapshots':
        for x in snapshots:
            x.unlink()
    elif name == 'bad-snapshot':
        flip(snapshots[-1], 12)
    elif name == 'short-snapshots':
        for x in snapshots:
            x.write_bytes(x.read_bytes()[:5])
    elif name == 'no-epochs':
        (folder / 'leader-epoch-checkpoint').unlink()
    elif name == 'no-metadata':
        (folder / 'partition.metadata').unlink()
    elif name == 'leftovers':
        shutil.copy(first, str(first) + '.deleted')
        shutil.copy(first, str(first) + '.cleaned')
        (folder / ('%020d.index' % 7)).write_bytes(struct.pack('>ii', 3, 0))
    elif name == 'swap':
        for suffix in ('.log', '.index', '.timeindex'):
            x = first.with_suffix(suffix)
            x.rename(str(x) + '.swap')


def flip(path: pathlib.Path, at: int) -> None:
    data = bytearray(path.read_bytes())
    data[at] ^= 1
    path.write_bytes(data)
