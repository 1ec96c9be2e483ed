"""Records from Apache Kafka the files that the tests of the crates read. It changes nothing in the checkout."""
import argparse
import pathlib
import time

from fencepost_harness import programs
from fencepost_harness.release import NEWEST, Release
from recorder import cluster_metadata, coordinator, data_dir, dump, idempotent, offsets, testdata, transactions, unclean, wire
from recorder.recording import Recording

# The set `dump` reads those before it.
SETS = {'idempotent': idempotent, 'transactions': transactions, 'coordinator': coordinator, 'offsets': offsets, 'unclean': unclean,
        'cluster-metadata': cluster_metadata, 'data-dir': data_dir, 'dump': dump, 'wire': wire}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument('folder', type=pathlib.Path, help='gets the folders `sets`, `crates` and `work`')
    parser.add_argument('--set', action='append', choices=SETS, help='record only this set again; by default all are recorded')
    parser.add_argument('--kafka', default=NEWEST, help=f'the release; by default {NEWEST}')
    options = parser.parse_args()
    folder = options.folder.resolve()
    folder.mkdir(parents=True, exist_ok=True)
    with programs.locked('maven'):
        release = Release(options.kafka, folder / 'tools.log')
    for name in options.set or SETS:
        began = time.monotonic()
        with Recording(release, folder, name) as recording:
            recording.callback(release.close)
            SETS[name].record(recording)
        print(f'{name}: {time.monotonic() - began:.0f} s', flush=True)
    if missing := [name for name in SETS if not any((folder / 'sets' / name).glob('*.json'))]:
        print(f'{folder}/crates is not written, because these sets are missing: {", ".join(missing)}')
    else:
        testdata.write(testdata.Sets(folder / 'sets', options.kafka), folder / 'crates')


if __name__ == '__main__':
    main()
