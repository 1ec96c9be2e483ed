"""The metadata log and its snapshots, with static voters, with dynamic voters, and just after formatting."""
import json
import pathlib
import re
import shutil

from fencepost_harness.waiting import until

from . import formats
from .formats import Json
from .recording import CLUSTER_ID, Recording, copy, put, slim


def record(recording: Recording) -> None:
    node = recording.node(metadata_log_max_record_bytes_between_snapshots=3000)
    node.start()
    drive = node.drive()
    drive.many("""
        topic orders 2 cleanup.policy=compact min.insync.replicas=1
        topic doomed 1
        topic grown 1
        morepartitions grown 3
        alter topic orders retention.ms=1000 cleanup.policy=
        alter broker 1 log.cleaner.threads=2
        alter broker - message.max.bytes=2000000
        deletetopic doomed
        feature transaction.version 1 SAFE_DOWNGRADE
        feature transaction.version 2 UPGRADE
        quota someone producer_byte_rate 1048576""")
    node.client.init_pid()
    until('a snapshot', lambda: len(list(node.log_dir.glob('__cluster_metadata-0/*.checkpoint'))) >= 2)
    drive('topic after-snapshot 1')
    node.stop()
    out = recording.out
    expect = {'static-voters': metadata_set(recording, out / 'static-voters', node.log_dir)}
    # kraft.version 1: formatted with --standalone, so voters live in the log itself.
    dynamic = recording.node('dynamic')
    dynamic.data.mkdir()
    text = re.sub(r'(?m)^controller.quorum.voters=1@', 'controller.quorum.bootstrap.servers=', node.properties.read_text())
    dynamic.properties.write_text(text.replace(str(node.log_dir), str(dynamic.log_dir)))
    recording.release.tool('storage', 'format', '--standalone', '-t', CLUSTER_ID, '-c', dynamic.properties)
    copy(dynamic.log_dir / '__cluster_metadata-0', out / 'just-formatted-dynamic' / '__cluster_metadata-0')
    dynamic.start()
    dynamic.topic('orders', 1)
    dynamic.stop()
    expect['dynamic-voters'] = metadata_set(recording, out / 'dynamic-voters', dynamic.log_dir)
    put(out / 'expect.json', expect)


def metadata_set(recording: Recording, out: pathlib.Path, data: pathlib.Path) -> Json:
    folder = out / '__cluster_metadata-0'
    copy(data / '__cluster_metadata-0', folder)
    slim(out)
    shutil.copy(data / 'meta.properties', out / 'meta.properties')
    expect: Json = {'log': metadata_records(recording, folder, '*.log')}
    for path in sorted(folder.glob('*.checkpoint')):
        found = formats.batches(path.read_bytes())
        expect[path.name] = {'records': metadata_records(recording, folder, path.name), 'control': [
            dict(m, offset=b['base_offset'] + i) for b in found if b['control']
            for i, m in enumerate(b['marker'] if b['count'] > 1 else [b['marker']])]}
    expect['log_batches'] = [{x: y for x, y in b.items() if x != 'records'} for path in sorted(folder.glob('*.log'))
                             for b in formats.batches(path.read_bytes())]
    expect['quorum-state'] = json.loads((folder / 'quorum-state').read_text())
    return expect


def metadata_records(recording: Recording, folder: pathlib.Path, pattern: str) -> list[Json]:
    out = []
    for r in recording.decoded(folder, '--cluster-metadata-decoder', pattern):
        v = r['value']
        out.append({'offset': r['offset'], 'type': v['type'], 'version': v['version'], 'data': v['data']})
    return out
