"""Writes crates/fencepost/hot-functions.txt: the functions that counts.py's operations and a replicated transaction run.

`cargo xtask bench layout` runs it.
"""
import argparse
import collections
import contextlib
import pathlib
import re
from collections.abc import Iterator

from fencepost_harness.cluster import REPLICATED, Cluster
from fencepost_harness.paths import ROOT
from fencepost_harness.release import NEWEST, Release

from .counts import OPERATIONS, SHORT, Counted, Operation, under_callgrind

LIST = ROOT / 'crates/fencepost/hot-functions.txt'
HEADING = '# Written by `cargo xtask bench layout`. build.rs has the linker keep these functions together.\n'
# A function is hot from this many of its own instructions for each operation.
INSTRUCTIONS_MIN = 2
# Longer runs than for the counts, so that timers and the like weigh less.
LENGTH_FACTOR = 10
# With this many producers, one broker is leader, follower and coordinator, for itself and for others.
IN_CLUSTER = Operation('one-record transaction, three replicas', 'fsync', 'txn --mode=txn --clients=12', 60)
# Of a name in Rust's v0 mangling: a crate's hash, a reference to an earlier byte, and the number of an impl block. They change with
# the compiler, the version and unrelated edits.
VOLATILE = re.compile(r'(?:Cs[0-9A-Za-z]{8,11}_|B[0-9A-Za-z]{0,2}_|(?<=[MX])s[0-9A-Za-z]{0,2}_)+')


class InCluster(Counted):
    """Under load it opens further connections to other brokers, so a run cannot wait for all new ones to close."""

    def _sockets(self) -> set[str]:
        return set()


def own_instructions(profile: str) -> collections.Counter[str]:
    """By mangled name, without the functions that are not Rust's."""
    found: collections.Counter[str] = collections.Counter()
    name = None
    lines = iter(profile.splitlines())
    for line in lines:
        if line.startswith('fn='):
            name = re.match(r'_R\w+', line.removeprefix('fn='))
        elif line.startswith('calls='):
            # The cost of the call follows.
            next(lines)
        elif name and line[:1].isdigit():
            found[name[0]] += int(line.split()[-1])
    return found


def pattern(name: str) -> str:
    """A linker's wildcard pattern that also matches the function in another build."""
    return VOLATILE.sub('*', name)


def hot_functions(executable: pathlib.Path, scratch: pathlib.Path) -> Iterator[list[str]]:
    """Those of each operation."""
    for durability in ('page-cache', 'fsync'):
        with under_callgrind(executable, executable, scratch / durability, durability, '--demangle=no') as broker:
            yield from (hot_in(broker, operation) for operation in OPERATIONS if operation.durability == durability)
    with contextlib.closing(Release(NEWEST, scratch / 'java.log')) as kafka, \
            contextlib.closing(Cluster(kafka, executable, scratch / 'cluster', REPLICATED)) as cluster:
        cluster.start_quorum(1)
        settings = f'fencepost.durability={IN_CLUSTER.durability}', 'default.replication.factor=3'
        first, *others = (cluster.broker(number, *settings) for number in (1, 2, 3))
        broker = InCluster(first, executable, scratch)
        cluster.start(*others)
        broker.start('--demangle=no')
        cluster.start(first)
        yield hot_in(broker, IN_CLUSTER)


def hot_in(broker: Counted, operation: Operation) -> list[str]:
    more = operation.more * LENGTH_FACTOR
    runs = []
    # The first run creates the topic.
    for operations in (SHORT, SHORT, SHORT + more):
        broker.run(operation, operations)
        runs.append(own_instructions(broker.profile()))
    return sorted(name for name, count in (runs[2] - runs[1]).items() if count >= INSTRUCTIONS_MIN * more)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument('--executable', type=pathlib.Path, required=True)
    parser.add_argument('--scratch', type=pathlib.Path, required=True)
    options = parser.parse_args()
    patterns = dict.fromkeys(pattern(name) for names in hot_functions(options.executable, options.scratch) for name in names)
    if not any('fencepost_broker' in one for one in patterns):
        raise SystemExit('the executable needs its symbols')
    LIST.write_text(HEADING + ''.join(f'{one}\n' for one in patterns))
    print(f'{len(patterns)} functions are in {LIST.relative_to(ROOT)}')


if __name__ == '__main__':
    main()
