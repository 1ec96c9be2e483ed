"""What DumpLogSegments prints for files of the other sets."""
import re

from .recording import Recording, put

# The output, the folder, the pattern of its files, and the options.
DUMPS = [
    ('idempotent-codecs-plain.txt', 'idempotent/codecs-0', '*.log', ()),
    ('idempotent-codecs-print-data.txt', 'idempotent/codecs-0', '*.log', ('--print-data-log',)),
    ('idempotent-codecs-deep.txt', 'idempotent/codecs-0', '*.log', ('--deep-iteration',)),
    ('idempotent-codecs-indexes.txt', 'idempotent/codecs-0', '*index', ()),
    ('idempotent-codecs-sanity.txt', 'idempotent/codecs-0', '*index', ('--index-sanity-check',)),
    ('idempotent-plain-snapshots.txt', 'idempotent/plain-0', '*.snapshot', ()),
    ('transactions-txns-print-data.txt', 'transactions/txns-0', '*.log', ('--print-data-log',)),
    ('transactions-txns-txnindex.txt', 'transactions/txns-0', '*.txnindex', ()),
    ('transactions-txns-snapshots.txt', 'transactions/txns-0', '*.snapshot', ()),
    ('transactions-compacted-print-data.txt', 'transactions/compacted-0', '*.log', ('--print-data-log',)),
    ('coordinator.txt', 'coordinator/__transaction_state-0', '*.log', ('--transaction-log-decoder',)),
    ('offsets.txt', 'offsets/__consumer_offsets-0', '*.log', ('--offsets-decoder',)),
    ('cluster-metadata.txt', 'cluster-metadata/static-voters/__cluster_metadata-0', '*.log', ('--cluster-metadata-decoder',)),
    ('cluster-metadata-checkpoint.txt', 'cluster-metadata/dynamic-voters/__cluster_metadata-0', '*.checkpoint',
     ('--cluster-metadata-decoder',)),
    ('unclean-bad-crc.txt', 'unclean/faults/bad-crc-0', '*.log', ()),
    ('unclean-torn-batch.txt', 'unclean/faults/torn-batch-0', '*.log', ()),
    ('unclean-shifted-index.txt', 'unclean/faults/shifted-index-0', '00000000000000000000.index', ()),
    ('unclean-garbage-index-sanity.txt', 'unclean/faults/garbage-index-0', '00000000000000000000.*index', ('--index-sanity-check',)),
    ('unclean-bad-snapshot.txt', 'unclean/faults/bad-snapshot-0', '*.snapshot', ()),
]


def record(recording: Recording) -> None:
    out = recording.out
    sets = out.parent
    table = []
    for name, folder, pattern, options in DUMPS:
        files = sorted(x.name for x in (sets / folder).glob(pattern))
        text = recording.dump(sets / folder, pattern, *options)
        text = re.sub(r'(?m)^\s+at .*\n', '', text).replace(str(sets), 'GOLDEN')
        (out / name).write_text(text)
        table.append({'output': name, 'folder': folder, 'files': files, 'options': list(options)})
    put(out / 'expect.json', table)
