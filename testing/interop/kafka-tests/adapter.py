"""Builds the adapter in `java`, and runs classes of Kafka's published test jars (pom.xml) behind it, each in its own JVM.

The adapter replaces in-JVM brokers with processes: all of them with one standalone node, or each with a broker under Kafka's controllers.
"""
import collections
import os
import pathlib
import queue
import re
import shutil
import subprocess
import tempfile

from fencepost_harness.paths import CACHE
from fencepost_harness.process import allowed_ports
from fencepost_harness.programs import locked

from expectations import HERE, NEWER, OLDER, SHAPES, STANDALONE, STREAMS, Outcome, Shape, Test, release

WORK = CACHE / 'kafka-tests'
PORTS = range(26000, 28000)
# Streams' tests are a part of their own, which the nightly run may start beside the other.
STREAMS_PORTS = range(28000, 30000)
CLASS_S = 3600
PORTS_PER_JOB = 100
# It compares the list of all topics, and a standalone node has `__transaction_state` from the start. So its one broker joins a controller.
JOINING = 'org.apache.kafka.tools.ResetIntegrationWithSslTest'
# One short test of each of Kafka's two kits. The classes that they load are archived, so that later JVMs start faster.
TRAINING = {
    NEWER: ['^(testHeaderlessRequest|testClassicFencingOnCommit)$',
            'kafka.server.EdgeCaseRequestTest', 'org.apache.kafka.tiered.storage.integration.TransactionsTest'],
    OLDER: ['^(testSimpleProduceRequest|test(Async|Classic)AssignAndConsume)$',
            'kafka.server.ProduceRequestTest', 'org.apache.kafka.clients.consumer.PlaintextConsumerAssignTest'],
}
STREAMS_TRAINING = ['^(shouldWorkWithUncleanShutdownWipeOutStateStore|shouldEmitSameRecordAfterFailover)$',
                    'org.apache.kafka.streams.integration.EOSUncleanShutdownIntegrationTest',
                    'org.apache.kafka.streams.integration.EmitOnChangeIntegrationTest']
# Verification is slow, and would need the jars of a Kerberos server that the SASL tests mention but do not use.
JAVA = ['-XX:+UseSerialGC', '-XX:TieredStopAtLevel=1', '-Xmx1300m', '-Djava.net.preferIPv4Stack=true', '-Dkafka.log.level=OFF',
        '-XX:+UnlockDiagnosticVMOptions', '-XX:-BytecodeVerificationRemote',
        '-Dlog4j2.configurationFile=%s' % (HERE.parent / 'kafka' / 'log4j2.properties')]
# Streams gives each of its tests ten minutes.
STREAMS_JAVA = ['-Dpatience=600', '-Dlog4j2.configurationFile=%s' % (HERE / 'log4j2-streams.properties')]


def holds(mark, text):
    """Whether the file `mark` exists and holds `text`."""
    return mark.exists() and mark.read_text() == text


def sources(version: str) -> list[pathlib.Path]:
    """The adapter's Java files for the jars of a release."""
    others = [HERE / 'java' / 'release' / other for other in (NEWER, OLDER) if other != version]
    return [file for file in sorted((HERE / 'java').rglob('*.java')) if not any(map(file.is_relative_to, others))]


def prepare(version: str) -> None:
    """Fetches the jars of a release and compiles the adapter for them, unless they are up to date."""
    work = WORK / version
    work.mkdir(parents=True, exist_ok=True)
    jars, built = work / 'jars', work / 'classes'
    pom, files = (HERE / 'pom.xml').read_text(), sources(version)
    everything = pom + ''.join(file.read_text() for file in files)
    if not holds(work / 'fetched', pom):
        shutil.rmtree(jars, ignore_errors=True)
        with locked('maven'):
            subprocess.run(['mvn', '-q', '-B', '-Dstyle.color=never', '-f', HERE / 'pom.xml', '-Dkafka.version=%s' % version, 'dependency:copy-dependencies',
                            '-DincludeScope=runtime', '-DoutputDirectory=%s' % jars], check=True)
        (work / 'fetched').write_text(pom)
    if holds(work / 'built', everything):
        return
    for folder in (built, *(work / name for name in SHAPES)):
        shutil.rmtree(folder, ignore_errors=True)
    subprocess.run(['javac', '-J-XX:TieredStopAtLevel=1', '-nowarn', '-proc:none', '-cp', jars / '*', '-d', built, *files], check=True)
    (work / 'built').write_text(everything)


class Adapter:
    """Runs classes against one executable, from up to `jobs` threads at once."""

    def __init__(self, executable, logs, jobs, is_kafka):
        self.executable = executable
        self.is_kafka = is_kafka
        self.logs = logs
        self.jobs = jobs
        self.environment = {name: value for name, value in os.environ.items() if name != 'JAVA_TOOL_OPTIONS'}
        self.slots = queue.SimpleQueue()
        for job in range(jobs):
            self.slots.put(job)

    def assemble(self, shape: Shape, version: str) -> None:
        """Makes the adapter's jar for a shape and archives the loaded classes, unless that is done."""
        work = WORK / version
        folder = work / shape.name
        if (folder / 'classes.jsa').exists():
            return
        content = folder / 'content'
        shutil.rmtree(folder, ignore_errors=True)
        # The adapter's class in Kafka's package shadows the one that starts a cluster.
        shutil.copytree(work / 'classes', content, ignore=None if shape is STANDALONE else shutil.ignore_patterns('kafka'))
        services = content / 'META-INF' / 'services'
        services.mkdir(parents=True)
        (services / 'org.junit.jupiter.api.extension.Extension').write_text(''.join('org.fencepost.apache.%s\n' % name for name in shape.extensions))
        subprocess.run(['java', *JAVA, '-cp', '%s:%s/*' % (work / 'classes', work / 'jars'), 'org.fencepost.apache.' + shape.patches, content],
                       env=self.environment, check=True)
        subprocess.run(['jar', 'cf', folder / 'adapter.jar', '-C', content, '.'], check=True)
        training = STREAMS_TRAINING if shape is STREAMS else TRAINING[version]
        self.launch(shape, version, 'training-' + version, ['-XX:ArchiveClassesAtExit=%s' % (folder / 'classes.jsa')], training)

    def launch(self, shape, version, title, options, selection):
        """Runs a JVM with ports of its own and returns each test's result. The output of the JVM and its brokers goes to SHAPE/TITLE below `logs`."""
        logs = self.logs / shape.name / title
        shutil.rmtree(logs, ignore_errors=True)
        logs.mkdir(parents=True)
        out = logs / 'results.tsv'
        slot = self.slots.get()
        ports = allowed_ports(STREAMS_PORTS if shape is STREAMS else PORTS)
        count = min(PORTS_PER_JOB, len(ports) // self.jobs)
        if shape is STREAMS:
            options = [*STREAMS_JAVA, *options]
        with tempfile.TemporaryDirectory(dir=self.logs) as scratch, open(logs / 'jvm.log', 'wb') as said:
            command = ['java', *JAVA, *options, '-Djava.io.tmpdir=%s' % scratch, '-Dfencepost.bin=%s' % self.executable, '-Dfencepost.logs=%s' % logs,
                       '-Dfencepost.kafka=%s' % self.is_kafka, '-Dfencepost.ports.first=%d' % ports[slot * count], '-Dfencepost.ports.count=%d' % count,
                       '-cp', '%s:%s/*' % (WORK / version / shape.name / 'adapter.jar', WORK / version / 'jars'),
                       'org.fencepost.apache.Runner', out, logs / 'traces.log', *selection]
            # Some tests write files relative to the working directory.
            with subprocess.Popen(command, cwd=scratch, env=self.environment, stdin=subprocess.DEVNULL, stdout=said, stderr=subprocess.STDOUT) as jvm:
                try:
                    jvm.wait(CLASS_S)
                except subprocess.TimeoutExpired:
                    print('%s: no end within %d s' % (title, CLASS_S), flush=True)
                    jvm.terminate()  # its shutdown hooks end the brokers
        self.slots.put(slot)
        return read(out) if out.exists() else {}

    def examine(self, shape, name, methods, listed):
        """Runs a class and retries each unexpected failure. Returns the results, the tests that should pass, and the retried methods."""
        own = {test: outcome for test, outcome in listed.items() if test.type == name and re.search(methods, test.method)}
        wanted = {test for test, outcome in own.items() if outcome.verdict == 'pass'}
        version = release(shape, name)
        options = ['-XX:SharedArchiveFile=%s' % (WORK / version / shape.name / 'classes.jsa'), '-Dfencepost.joins=%s' % (name == JOINING)]
        results = self.launch(shape, version, name, options, [methods, name])
        # A broker refuses to start in a cluster whose format is too old.
        refused = {test for test, outcome in own.items() if outcome.reason.startswith('needs an older format') and test in results and
                   'fencepost exited with 4]' in results[test].reason and 'fencepost did not start' in results[test].reason}
        crashes = [f'{test.method}: {outcome.reason[:300]}' for test, outcome in results.items()
                   if 'fencepost exited with' in outcome.reason and test not in refused]
        assert not crashes, f'no retry excuses a crash: {crashes}'
        again = sorted({test.method for test in wanted if results.get(test, Outcome('', '')).verdict != 'pass'})
        if again:
            alone = self.launch(shape, version, name + '/again', options, ['^(%s)$' % '|'.join(again), name])
            results.update((test, outcome) for test, outcome in alone.items() if results.get(test, outcome).verdict != 'pass' or outcome.verdict == 'pass')
        return results, wanted, again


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
