"""Compares Kafka's dump tool with `fencepost dump-log` on a stopped broker's directory.

Both tools read every file of every partition, in one run per file type and option set. They work on a copy, because Kafka's tool
creates missing indexes. It must report no problem, create no file and print the same as Fencepost.
"""
import re
import shutil
import subprocess

import pytest
from fencepost_harness.release import NEWEST

import dump_load

PATIENCE_S = 120
DECODERS = {'__consumer_offsets': '--offsets-decoder', '__transaction_state': '--transaction-log-decoder',
            '__cluster_metadata': '--cluster-metadata-decoder'}
COMPLAINTS = re.compile(r'isvalid: false|invalid bytes|skipping\.|Mismatches|mismatch|out of order|not found|corrupt|Exception')
# Compaction leaves gaps, and the tool counts from -1 in each file.
FINE = re.compile(r'^(Non-consecutive offsets in .*|  -?\d+ is followed by \d+)$')

pytestmark = pytest.mark.only_ours


def runs(partition):
    """(suffix, options) for each run over a partition's directory."""
    decoder = DECODERS.get(partition.name.rpartition('-')[0])
    for suffix in '.log', '.checkpoint':
        yield suffix, []
        yield suffix, ['--print-data-log'] + ([decoder] if decoder else [])
    for suffix in '.index', '.timeindex':
        yield suffix, []
        yield suffix, ['--index-sanity-check']
    yield '.txnindex', []
    yield '.snapshot', []


def printed(command):
    done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, timeout=PATIENCE_S)
    return done.returncode, done.stdout, done.stderr.decode(errors='replace')


def wrong(lab, partition, suffix, options):
    """Returns the list of problems in one run, or None if there are no such files."""
    files = sorted(str(path) for path in partition.iterdir() if path.suffix == suffix)
    if not files:
        return None
    arguments = ['--files', ','.join(files), *options]
    kafka = lab.release(NEWEST)
    status, theirs, aside = printed([*kafka.java(kafka.script('class', 'dump-log')), *arguments])
    _, ours, _ = printed([lab.executable, 'dump-log', '--format', 'kafka', *arguments])
    found = ['exit status %d' % status] if status else []
    # Record contents are arbitrary, so check them for complaints only when a decoder is used.
    is_decoded = any(option.endswith('-decoder') for option in options)
    said = [line for line in theirs.decode(errors='replace').split('\n') if is_decoded or not line.startswith('|')]
    said += [line for line in aside.split('\n') if not FINE.match(line)]
    found += ['complaint: ' + line for line in said if COMPLAINTS.search(line)]
    if ours != theirs:
        pairs = zip(theirs.split(b'\n'), ours.split(b'\n'), strict=False)
        first = next(((a, b) for a, b in pairs if a != b), (b'(longer or shorter)', b''))
        found.append('not alike:\n  kafka:     %r\n  fencepost: %r' % first)
    return ['%s %s: %s' % (suffix, ' '.join(options), what) for what in found]


def filled_directory(lab):
    def fill():
        node = lab.broker(*dump_load.SETTINGS)
        dump_load.fill(node)
        node.stop()
        return node.data
    return lab.shared(fill)


@pytest.mark.check('dump load')
def test_the_load_leaves_every_kind_of_file(lab):
    suffixes = {path.suffix for path in filled_directory(lab).glob('*/*')}
    assert suffixes >= {'.log', '.checkpoint', '.index', '.timeindex', '.txnindex', '.snapshot'}


@pytest.mark.check('dump')
def test_both_tools_print_the_same(lab):
    copy = shutil.copytree(filled_directory(lab), lab.folder / 'copy')
    before = set(copy.rglob('*'))
    partitions = sorted(path for path in copy.iterdir() if path.is_dir())
    results = [(partition, wrong(lab, partition, suffix, extra)) for partition in partitions for suffix, extra in runs(partition)]
    problems = [f'{partition.name} {line}' for partition, found in results for line in found or ()]
    assert not problems, '\n'.join(problems)
    assert set(copy.rglob('*')) <= before, 'the tool has made files'
    lab.note(f'{sum(found is not None for _, found in results)} runs alike')
