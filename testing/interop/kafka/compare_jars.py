"""Names what differs between Fencepost and the jars of a Kafka release: messages, error codes, configuration keys and feature levels.

It exits with 1 if anything differs.
"""
import argparse
import pathlib
import subprocess
import sys

import kafka_schema
import kafka_tables
from fencepost_harness import programs
from fencepost_harness.paths import CACHE
from fencepost_harness.release import NEWEST, Release
from fencepost_harness.schema import SCHEMA


def describe(release: Release, program: str) -> str:
    """What DumpSchemas or DumpTables prints for this release."""
    return subprocess.check_output(release.java(program, classes=release.compile(pathlib.Path(__file__).parent / 'describe')), text=True)


def differences(release: Release) -> list[str]:
    return [*kafka_schema.differences(SCHEMA.read_text(), describe(release, 'DumpSchemas')),
            *kafka_tables.differences(describe(release, 'DumpTables'))]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument('--kafka', default=NEWEST, help=f'the release; by default {NEWEST}')
    parser.add_argument('--merge', action='store_true', help="first write the release's messages into schema.txt, which keeps our own tags and marks")
    options = parser.parse_args()
    with programs.locked('maven'):
        release = Release(options.kafka, CACHE / 'compare-jars.log')
    if options.merge:
        SCHEMA.write_text(kafka_schema.merge(SCHEMA.read_text(), describe(release, 'DumpSchemas')))
    found = differences(release)
    print(*found, f'{len(found)} differences from Kafka {options.kafka}', sep='\n')
    return int(bool(found))


if __name__ == '__main__':
    sys.exit(main())
