"""Prints crates/fencepost/src/controller/jars.txt for a release of Kafka: the same libraries, in the versions that the release depends on."""
import argparse
import hashlib
import pathlib
import sys

from fencepost_harness import programs
from fencepost_harness.paths import CACHE, ROOT
from fencepost_harness.release import NEWEST, Release


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument('--kafka', default=NEWEST, help=f'the release; by default {NEWEST}')
    with programs.locked('maven'):
        jars = pathlib.Path(Release(parser.parse_args().kafka, CACHE / 'controller-jars.log').jars).parent
    for line in (ROOT / 'crates/fencepost/src/controller/jars.txt').read_text().splitlines():
        if line.startswith('#'):
            print(line)
            continue
        folder = line.split()[2].rsplit('/', 2)[0]
        artifact = folder.rpartition('/')[2]
        if jar := next(jars.glob(f'{artifact}-[0-9]*.jar'), None):
            content = jar.read_bytes()
            print(hashlib.sha256(content).hexdigest(), len(content), f'{folder}/{jar.stem.removeprefix(artifact + "-")}/{jar.name}')
        else:
            print(f'{artifact} is left out, because this release does not depend on it', file=sys.stderr)


if __name__ == '__main__':
    main()
