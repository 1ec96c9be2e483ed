#!/usr/bin/env python3
"""Runs Apache Kafka's unmodified integration tests on a standalone node and on clusters, and compares the results with the expected lists.

  run.py --executable PATH --work DIR [--on standalone|cluster] [--quick] [--jobs N] [--first-port N] [--scratch DIR] [--methods REGEX]
         [--unlisted] [--write] [CLASS…]

The tests come from Kafka's published jars (pom.xml). The adapter in `java` replaces in-JVM brokers with processes: all of them with one
standalone node, or each with a broker under Kafka's controllers. Each class runs in its own JVM. CLASS is a name from `classes.tsv`, with or
without its package, and the default is all of them. Most classes mainly wait, so `--jobs` of them run at once. `--scratch` is where the
brokers keep their data.

A method runs on a cluster if `expected-cluster.tsv` lists it, and standalone unless only that file does. `--unlisted` runs it regardless.

Many tests are timing-sensitive, so an unexpected failure is retried in a new JVM. Exits with 1 if it fails again. Unexpected passes are
reported. `--write` updates the lists.
"""
import argparse
import collections
import concurrent.futures
import dataclasses
import os
import pathlib
import queue
import re
import shutil
import subprocess
import sys
import tempfile
import time

HERE = pathlib.Path(__file__).resolve().parent
CLASS_S = 1800
PORTS_PER_JOB = 100
# Reasons of listed failures for which the runner does not wait long.
HOPELESS = 'documented: no streams or share groups'
# One short test of each of Kafka's two kits. The classes that they load are archived, so that later JVMs start faster.
TRAINING = ['^(testSimpleProduceRequest|test(Async|Classic)AssignAndConsume)$',
            'kafka.server.ProduceRequestTest', 'org.apache.kafka.clients.consumer.PlaintextConsumerAssignTest']
# Verification is slow, and would need the jars of a Kerberos server that the SASL tests mention but do not use.
JAVA = ['-XX:+UseSerialGC', '-XX:TieredStopAtLevel=1', '-Xmx1300m', '-Djava.net.preferIPv4Stack=true', '-Dkafka.log.level=OFF',
        '-XX:+UnlockDiagnosticVMOptions', '-XX:-BytecodeVerificationRemote',
        '-Dlog4j2.configurationFile=%s' % (HERE.parent / 'kafka' / 'log4j2.properties')]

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


STANDALONE = Shape('standalone', HERE / 'expected.tsv', 'Patches', ('OneType', 'Excluded'))
CLUSTER = Shape('cluster', HERE / 'expected-cluster.tsv', 'ClusterPatches', ('OneType', 'Excluded', 'Crashes'))
SHAPES = {shape.name: shape for shape in (STANDALONE, CLUSTER)}


def classes():
    """Reads each class name and whether it is in the quick set."""
    rows = [line.split('\t') for line in (HERE / 'classes.tsv').read_text().splitlines()]
    return {row[0]: row[1:] == ['quick'] for row in rows}


def chosen(names, quick):
    """Selects the classes to run by name or name suffix."""
    known = classes()
    if not names:
        return [name for name, is_quick in known.items() if is_quick or not quick]
    found = []
    for name in names:
        some = [one for one in known if one == name or one.endswith('.' + name)]
        if not some:
            sys.exit('no class named %s in classes.tsv' % name)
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
    on = {one: sorted({test.method for test in listed if test.type == name}) for one, listed in lists.items()}
    if shape is CLUSTER:
        return '^(?=(%s)$)' % '|'.join(on[CLUSTER]) if on[CLUSTER] else None
    if on[CLUSTER] and not on[STANDALONE]:
        return None
    return '^(?!(%s)$)' % '|'.join(method for method in on[CLUSTER] if method not in on[STANDALONE])


def holds(mark, text):
    """Whether the file `mark` exists and holds `text`."""
    return mark.exists() and mark.read_text() == text


def prepare(arguments):
    """Fetches the jars and compiles the adapter, unless they are up to date."""
    work = arguments.work
    jars, built = work / 'jars', work / 'classes'
    pom, sources = (HERE / 'pom.xml').read_text(), sorted((HERE / 'java').rglob('*.java'))
    everything = pom + ''.join(file.read_text() for file in sources)
    if not holds(work / 'fetched', pom):
        shutil.rmtree(jars, ignore_errors=True)
        subprocess.run(['mvn', '-q', '-B', '-Dstyle.color=never', '-f', HERE / 'pom.xml', 'dependency:copy-dependencies', '-DincludeScope=runtime',
                        '-DoutputDirectory=%s' % jars], check=True)
        (work / 'fetched').write_text(pom)
    if holds(work / 'built', everything):
        return
    for folder in (built, *(work / name for name in SHAPES)):
        shutil.rmtree(folder, ignore_errors=True)
    subprocess.run(['javac', '-J-XX:TieredStopAtLevel=1', '-nowarn', '-proc:none', '-cp', jars / '*', '-d', built, *sources], check=True)
    (work / 'built').write_text(everything)


def assemble(arguments: argparse.Namespace, shape: Shape) -> None:
    """Makes the adapter's jar for a shape and archives the loaded classes, unless that is done."""
    work = arguments.work
    folder = work / shape.name
    if (folder / 'classes.jsa').exists():
        return
    content = folder / 'content'
    shutil.rmtree(folder, ignore_errors=True)
    # The adapter's class in Kafka's package shadows the one that starts a cluster.
    shutil.copytree(work / 'classes', content, ignore=shutil.ignore_patterns('kafka') if shape is CLUSTER else None)
    services = content / 'META-INF' / 'services'
    services.mkdir(parents=True)
    (services / 'org.junit.jupiter.api.extension.Extension').write_text(''.join('org.fencepost.apache.%s\n' % name for name in shape.extensions))
    subprocess.run(['java', *JAVA, '-cp', '%s:%s/*' % (work / 'classes', work / 'jars'), 'org.fencepost.apache.' + shape.patches, content], check=True)
    subprocess.run(['jar', 'cf', folder / 'adapter.jar', '-C', content, '.'], check=True)
    launch(arguments, shape, 'training', ['-XX:ArchiveClassesAtExit=%s' % (folder / 'classes.jsa')], TRAINING)


def launch(arguments, shape, title, options, selection):
    """Runs a JVM with ports of its own and returns each test's result. The output of the JVM and its brokers goes to `logs/SHAPE/TITLE`."""
    work, logs = arguments.work, arguments.work / 'logs' / shape.name / title
    shutil.rmtree(logs, ignore_errors=True)
    logs.mkdir(parents=True)
    out, port = logs / 'results.tsv', arguments.ports.get()
    with tempfile.TemporaryDirectory(dir=arguments.scratch) as scratch, open(logs / 'jvm.log', 'wb') as said:
        command = ['java', *JAVA, *options, '-Djava.io.tmpdir=%s' % scratch, '-Dfencepost.bin=%s' % arguments.executable, '-Dfencepost.logs=%s' % logs,
                   '-Dfencepost.ports.first=%d' % port, '-Dfencepost.ports.count=%d' % PORTS_PER_JOB,
                   '-cp', '%s:%s/*' % (work / shape.name / 'adapter.jar', work / 'jars'),
                   'org.fencepost.apache.Runner', out, logs / 'traces.log', *selection]
        # Some tests write files relative to the working directory.
        with subprocess.Popen(command, cwd=scratch, stdin=subprocess.DEVNULL, stdout=said, stderr=subprocess.STDOUT) as jvm:
            try:
                jvm.wait(CLASS_S)
            except subprocess.TimeoutExpired:
                print('%s: no end within %d s' % (title, CLASS_S), flush=True)
                jvm.terminate()  # its shutdown hooks end the brokers
    arguments.ports.put(port)
    return read(out) if out.exists() else {}


def read(path):
    """Parses the runner's output. A case is identified by its parameters, without timestamps, and a counter for duplicates."""
    found, seen = {}, collections.Counter()
    for line in path.read_text(errors='replace').splitlines():
        fields = line.split('\t')
        if len(fields) < 5:
            continue
        case = re.sub(r'^\[\d+\] ', '', re.sub(r'^.*?Type=Raft-\w+, ', '', fields[2]))
        case = re.sub(r',BrokerListenerName=.*', '', case).replace(fields[1] + '()', '')
        case = re.sub(r'(?<=Timestamp=)\d+', 'N', case)  # differs in each run
        seen[fields[0], fields[1], case] += 1
        number = seen[fields[0], fields[1], case]
        found[Test(fields[0], fields[1], case + (' #%d' % number if number > 1 else ''))] = Outcome(fields[3], fields[5] if len(fields) > 5 else '')
    return found


def examine(arguments, shape, name, methods, listed):
    """Runs a class and retries each unexpected failure. Returns the results, the tests that should pass, the retried methods and the seconds."""
    began = time.monotonic()
    own = {test: outcome for test, outcome in listed.items() if test.type == name and re.search(methods, test.method)}
    wanted = {test for test, outcome in own.items() if outcome.verdict == 'pass'}
    hopeless = {test.method for test, outcome in own.items() if outcome.reason.startswith(HOPELESS)} - {test.method for test in wanted}
    options = ['-XX:SharedArchiveFile=%s' % (arguments.work / shape.name / 'classes.jsa'), '-Dhopeless=%s' % ','.join(hopeless)]
    results = launch(arguments, shape, name, options, [methods, name])
    again = sorted({test.method for test in wanted if results.get(test, Outcome('', '')).verdict != 'pass'})
    if again:
        alone = launch(arguments, shape, name + '/again', options, ['^(%s)$' % '|'.join(again), name])
        results.update((test, outcome) for test, outcome in alone.items() if results.get(test, outcome).verdict != 'pass' or outcome.verdict == 'pass')
    return results, wanted, again, time.monotonic() - began


def report(name, examined, listed):
    """Prints how a class differs from `listed`, updates it, and returns whether all expected tests passed."""
    results, wanted, again, seconds = examined
    count = collections.Counter(outcome.verdict for outcome in results.values())
    print('%s: %d passed, %d failed, %d skipped; %d s' % (name, count['pass'], count['fail'], count['skip'], seconds))
    if again:
        print('  retried: %s' % ', '.join(again))
    missing = sorted(test for test in wanted if test not in results or results[test].verdict != 'pass')
    for test in missing:
        print('  listed, and not passed: %s %s: %s' % (test.method, test.case, results.get(test, Outcome('', 'not run')).reason[:300]))
    for test, outcome in sorted(results.items()):
        before = listed.get(test)
        if outcome.verdict == 'pass' and (before is None or before.verdict != 'pass'):
            print('  passed, and not listed: %s %s' % (test.method, test.case))
        if outcome.verdict != 'pass' and before is None:
            print('  failed, and not listed: %s %s: %s' % (test.method, test.case, outcome.reason[:300]))
    sys.stdout.flush()
    for test, outcome in results.items():
        reason = listed.get(test, outcome).reason or outcome.reason
        listed[test] = Outcome(outcome.verdict, '' if outcome.verdict == 'pass' else reason[:200])
    return bool(results) and not missing


def run_on(arguments: argparse.Namespace, shape: Shape) -> list[bool]:
    """Runs the chosen classes on a shape, and returns for each whether it gave the expected results."""
    lists = {one: expected(one) for one in SHAPES.values()}
    listed = lists[shape]
    starts = {name: '' if arguments.unlisted else selected(shape, name, lists) for name in chosen(arguments.classes, arguments.quick)}
    patterns = {name: '%s.*(%s)' % (start, arguments.methods) for name, start in starts.items() if start is not None}
    # A class has nothing to run here if `--methods` matches only what the other shape runs.
    for name, pattern in list(patterns.items()):
        matching = [test.method for tests in lists.values() for test in tests if test.type == name and re.search(arguments.methods, test.method)]
        if matching and not any(re.search(pattern, method) for method in matching):
            del patterns[name]
    if not patterns:
        return []
    assemble(arguments, shape)
    pool = concurrent.futures.ThreadPoolExecutor(arguments.jobs)
    try:
        runs = {pool.submit(examine, arguments, shape, name, pattern, dict(listed)): name for name, pattern in patterns.items()}
        good = [report('%s (%s)' % (runs[done], shape.name), done.result(), listed) for done in concurrent.futures.as_completed(runs)]
    finally:
        pool.shutdown(cancel_futures=True)
    if arguments.write:
        keep(shape, listed)
    return good


def main():
    """Reads the arguments and runs what they name."""
    parser = argparse.ArgumentParser()
    parser.add_argument('--executable', type=pathlib.Path, required=True)
    parser.add_argument('--work', type=pathlib.Path, required=True)
    parser.add_argument('--on', choices=SHAPES)
    parser.add_argument('--unlisted', action='store_true')
    parser.add_argument('--quick', action='store_true')
    parser.add_argument('--jobs', type=int, default=3)
    parser.add_argument('--first-port', type=int, default=26000)
    parser.add_argument('--scratch', type=pathlib.Path)
    parser.add_argument('--methods', default='.')
    parser.add_argument('--write', action='store_true')
    parser.add_argument('classes', nargs='*')
    arguments = parser.parse_args()
    arguments.work, arguments.executable = arguments.work.resolve(), arguments.executable.resolve()
    arguments.work.mkdir(parents=True, exist_ok=True)
    os.environ.pop('JAVA_TOOL_OPTIONS', None)
    arguments.scratch = (arguments.scratch or arguments.work).resolve()
    arguments.ports = queue.SimpleQueue()
    for job in range(arguments.jobs):
        arguments.ports.put(arguments.first_port + job * PORTS_PER_JOB)
    prepare(arguments)
    good = [one for shape in SHAPES.values() if arguments.on in (None, shape.name) for one in run_on(arguments, shape)]
    print('%d of %d classes as wanted' % (sum(good), len(good)))
    return 0 if good and all(good) else 1


if __name__ == '__main__':
    sys.exit(main())
