"""The classes of Apache Kafka's tests, which of their methods run on which shape, and the expected results."""
import collections
import dataclasses
import pathlib
import re

import pytest

HERE = pathlib.Path(__file__).resolve().parent

# The releases of the test jars. A class runs on the older one if its row says so. The newer one's jars lack most of those.
NEWER, OLDER = '4.4.0', '4.3.1'

Test = collections.namedtuple('Test', 'type method case')
Outcome = collections.namedtuple('Outcome', 'verdict reason')


@dataclasses.dataclass(frozen=True)
class Shape:
    """What stands in for the brokers of a test."""

    name: str
    expected: pathlib.Path
    # The class that patches Kafka's test kits, and the adapter's JUnit extensions.
    patches: str
    extensions: tuple[str, ...]
    classes: pathlib.Path = HERE / 'classes.tsv'


STANDALONE = Shape('standalone', HERE / 'expected.tsv', 'Patches', ('OneType', 'Excluded'))
CLUSTER = Shape('cluster', HERE / 'expected-cluster.tsv', 'ClusterPatches', ('OneType', 'Excluded', 'Crashes'))
# Streams' tests have classes of their own. Each gets a standalone node or a cluster, by the number of brokers that it asks for.
STREAMS = Shape('streams', HERE / 'expected-streams.tsv', 'StreamsPatches', ('Excluded', 'Survivors'), HERE / 'classes-streams.tsv')
SHAPES = {shape.name: shape for shape in (STANDALONE, CLUSTER, STREAMS)}


def classes(shape: Shape) -> dict[str, list[str]]:
    """Reads each class name and its tags: `quick`, and the older release."""
    rows = [line.split('\t') for line in shape.classes.read_text().splitlines()]
    return {row[0]: row[1:] for row in rows}


def release(shape: Shape, name: str) -> str:
    """The release whose jars a class runs on."""
    return OLDER if OLDER in classes(shape)[name] else NEWER


def chosen(shape, names, quick):
    """Selects the classes to run by name or name suffix."""
    known = classes(shape)
    if not names:
        return [name for name, tags in known.items() if 'quick' in tags or not quick]
    found = []
    for name in names:
        some = [one for one in known if one == name or one.endswith('.' + name)]
        if not some:
            raise pytest.UsageError('no class named %s in %s' % (name, shape.classes.name))
        found += some
    return found


def expected(shape):
    """Reads the expected results."""
    rows = [line.split('\t') for line in shape.expected.read_text().splitlines()[1:]]
    return {Test(*row[:3]): Outcome(row[3], row[4]) for row in rows}


def keep(shape, listed):
    """Writes the expected results."""
    rows = ['\t'.join([*test, *outcome]) for test, outcome in sorted(listed.items())]
    shape.expected.write_text('\n'.join(['class\tmethod\tcase\toutcome\treason', *rows]) + '\n')


def selected(shape: Shape, name: str, lists: dict[Shape, dict[Test, Outcome]]) -> str | None:
    """A pattern for the start of the names of the class's methods that run on `shape`, or None if there are none."""
    if shape is STREAMS:
        return ''
    on = {one: sorted({test.method for test in listed if test.type == name}) for one, listed in lists.items()}
    if shape is CLUSTER:
        return '^(?=(%s)$)' % '|'.join(on[CLUSTER]) if on[CLUSTER] else None
    if on[CLUSTER] and not on[STANDALONE]:
        return None
    return '^(?!(%s)$)' % '|'.join(method for method in on[CLUSTER] if method not in on[STANDALONE])


def pattern(shape, name, lists, methods, unlisted):
    """A pattern for those of `methods` that the class runs on `shape`, or None if there are none."""
    start = '' if unlisted else selected(shape, name, lists)
    if start is None:
        return None
    whole = '%s.*(%s)' % (start, methods)
    # A class has nothing to run here if `methods` matches only what the other shape runs.
    matching = [test.method for tests in lists.values() for test in tests if test.type == name and re.search(methods, test.method)]
    return whole if not matching or any(re.search(whole, method) for method in matching) else None


def surprises(results, listed):
    """Yields a line for each result that the list does not have."""
    for test, outcome in sorted(results.items()):
        before = listed.get(test)
        if outcome.verdict == 'pass' and (before is None or before.verdict != 'pass'):
            yield 'passed, and not listed: %s %s' % (test.method, test.case)
        if outcome.verdict != 'pass' and before is None:
            yield 'failed, and not listed: %s %s: %s' % (test.method, test.case, outcome.reason[:300])


def record(shape, results):
    """Adds results to the list of a shape. A listed reason stays while its test does not pass."""
    listed = expected(shape)
    for test, outcome in results.items():
        reason = listed.get(test, outcome).reason or outcome.reason
        listed[test] = Outcome(outcome.verdict, '' if outcome.verdict == 'pass' else reason[:200])
    keep(shape, listed)
