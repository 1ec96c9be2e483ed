"""Runs each suite and parses its output into pass, fail or skip per test."""
import concurrent.futures
import os
import re
import signal
import subprocess

from fencepost_harness.paths import CACHE, KAFKA

from . import brokers, sources
from .toxiproxy import Toxiproxy

# Time limits for franz-go's whole parallel run and for a single test.
FRANZ_GO_S, ONE_S = 2400, 900
SARAMA_S, LIBRDKAFKA_S = 2400, 1200
# The number of parallel librdkafka test processes.
JOBS = 4
GO_RESULT = re.compile(r'^\s*--- (PASS|FAIL|SKIP): (\S+) \(', re.M)
GO_WORDS = {'PASS': 'pass', 'FAIL': 'fail', 'SKIP': 'skip'}
COLOUR = re.compile(r'\x1b\[[0-9;]*m')
# The result line of librdkafka's test runner.
C_RESULT = re.compile(r'= Test (\d{4}_\w+) (PASSED|FAILED|SKIPPED) |^\| *(\d{4}_\w+) +\| +(\w+) \|', re.M)
C_WORDS = {'PASSED': 'pass', 'SKIPPED': 'skip'}


def output(command, folder, log, limit, **environment):
    """Runs a command in its own process group and returns its output. Kills the group at the time limit."""
    with open(log, 'wb') as out:
        process = subprocess.Popen(command, cwd=folder, stdin=subprocess.DEVNULL, stdout=out, stderr=subprocess.STDOUT,
                                   env=dict(os.environ, **environment), start_new_session=True)
        try:
            process.wait(limit)
        except subprocess.TimeoutExpired:
            os.killpg(process.pid, signal.SIGKILL)
            process.wait()
    return log.read_text(errors='replace')


def go_results(names, said):
    """Parses `go test -v` output. An expected test without a result counts as failed."""
    results = dict.fromkeys(names, 'fail')
    results.update((name, GO_WORDS[word]) for word, name in GO_RESULT.findall(said))
    return results


class Suite:
    """What the suites have in common."""

    def __init__(self, lab):
        self.lab = lab
        self.scratch = lab.folder
        self.folder = self.fetch(CACHE / 'suites/sources')

    def log(self, name):
        """A file for the output of one process."""
        return self.scratch / (re.sub(r'\W', '_', name) + '.log')


class FranzGo(Suite):
    """franz-go's kgo tests that use a broker. They run in parallel in one process."""

    name, version = 'franz-go', sources.FRANZ_GO
    fetch = staticmethod(sources.franz_go)
    # The settings that franz-go uses for its own runs against Kafka.
    settings = {'group_share_delivery_count_limit': '10', 'share_coordinator_state_topic_num_partitions': '5'}

    def known(self):
        """Finds the tests that use a broker by the helpers they call."""
        return sources.go_tests(self.folder / 'pkg/kgo', '*_test.go', r'\b(newTestClient|adm|testClientOpts|tmpTopic\w*)\(')

    def run(self, only):
        """Runs the whole suite."""
        names = [n for n in self.known() if not only or n in {o.split('/')[0] for o in only}]
        return self.process(names, 'all', FRANZ_GO_S)

    def alone(self, names):
        """Runs each test alone. A subtest runs with its parent."""
        results = {}
        for name in sorted({n.split('/')[0] for n in names}):
            results.update(self.process([name], name, ONE_S))
        return results

    def process(self, names, log, limit):
        """One process on a new broker."""
        with brokers.one(self.lab, **self.settings) as port:
            return self.process_on('127.0.0.1:%d' % port, 1, names, log, limit)

    def process_on(self, seeds: str, replicas: int, names: list[str], log: str, limit: int) -> dict[str, str]:
        """One process on running brokers."""
        said = output([str(self.folder / 'suite.test'), '-test.v', '-test.timeout=%ds' % limit, '-test.run=^(%s)$' % '|'.join(names)],
                      self.folder / 'pkg/kgo', self.log(log), limit, KGO_SEEDS=seeds, KGO_TEST_RF=str(replicas),
                      KGO_TEST_STABLE_FETCH='true', KGO_LOG_LEVEL='none')
        return go_results(names, said)


class FranzGoCluster(FranzGo):
    """The same tests on three brokers, with three replicas of every topic."""

    def process(self, names: list[str], log: str, limit: int) -> dict[str, str]:
        """One process on a new cluster."""
        with brokers.three(self.lab, **self.settings) as seeds:
            return self.process_on(seeds, brokers.BROKERS, names, log, limit)


class Sarama(Suite):
    """sarama's functional tests, run sequentially in one process. Tests lost to a panic are rerun separately."""

    name, version = 'sarama', sources.SARAMA
    fetch = staticmethod(sources.sarama)
    # The broker ports are fixed in the tests. The proxy's HTTP address comes from the environment.
    first, http = 29091, 29090
    # The newest version that these tests know.
    kafka = '4.3.1'

    def known(self):
        """Lists the tests in the functional test files."""
        return sources.go_tests(self.folder, 'functional_*_test.go')

    def run(self, only):
        """Runs the whole suite."""
        names = sorted(n for n in self.known() if not only or n in only)
        results = self.processes(['|'.join(names)], SARAMA_S)
        unheard = [n for n in names if n not in results]
        return dict(results, **self.alone(unheard)) if unheard else results

    def alone(self, names):
        """Runs each test alone. A subtest runs with its parent."""
        names = sorted({n.split('/')[0] for n in names})
        return dict(dict.fromkeys(names, 'fail'), **self.processes(names, ONE_S))

    def processes(self, patterns, limit):
        """Runs the processes sequentially on a fresh broker."""
        results = {}
        advertised = 'PLAINTEXT://127.0.0.1:%d' % self.first
        with brokers.one(self.lab, advertised_listeners=advertised, auto_create_topics_enable='false') as port:
            with Toxiproxy(self.http, self.first, port):
                for pattern in patterns:
                    command = [str(self.folder / 'suite.test'), '-test.v', '-test.timeout=%ds' % limit, '-test.run=^(%s)$' % pattern]
                    log = self.log('all' if '|' in pattern else pattern)
                    results.update(go_results([], output(command, self.folder, log, limit, DEBUG='true', KAFKA_VERSION=self.kafka,
                                                         TOXIPROXY_ADDR='http://127.0.0.1:%d' % self.http)))
        return results


class Librdkafka(Suite):
    """librdkafka's tests in full mode (no `-Q`), with one process per test number and several in parallel."""

    name, version = 'librdkafka', 'librdkafka 2.15.1 of ' + sources.LIBRDKAFKA
    fetch = staticmethod(sources.librdkafka)
    # The broker setting for each test scenario. All scenarios assume an initial rebalance delay.
    scenarios = {'default': 'true', 'noautocreate': 'false'}
    # These tests create ACLs. They get a broker of their own, with an authorizer.
    with_acls = {'0081', '0109', '0115', '0119'}
    authorizer = {'authorizer_class_name': 'org.apache.kafka.metadata.authorizer.StandardAuthorizer', 'allow_everyone_if_no_acl_found': 'true'}

    def tests(self):
        """Lists the non-manual tests with their scenarios."""
        told = {}
        for entry in re.split(r'^    _TEST\(', (self.folder / 'tests/test.c').read_text(), flags=re.M)[1:]:
            if 'TEST_F_MANUAL' not in entry:
                scenario = re.search(r'\.scenario = "([\w,]+)"', entry)
                told[re.match(r'\w+', entry).group(0)] = (scenario.group(1) if scenario else 'default').split(',')
        return told

    def known(self):
        """Only the runner knows the names. Failed tests are retried regardless."""
        return []

    def run(self, only):
        """Runs the whole suite, with a separate broker per scenario."""
        return self.pass_over({n[:4] for n in only or self.tests()}, JOBS)

    def alone(self, names):
        """Runs each test alone."""
        return self.pass_over({n[:4] for n in names}, 1)

    def pass_over(self, numbers, jobs):
        """Runs the given test numbers once in each of their scenarios."""
        return self.on_brokers(numbers - self.with_acls, jobs) | self.on_brokers(numbers & self.with_acls, 1, **self.authorizer)

    def on_brokers(self, numbers, jobs, **settings):
        """Starts one broker per scenario with these settings."""
        results = {}
        for scenario, create in self.scenarios.items():
            mine = sorted(numbers & {name[:4] for name, where in self.tests().items() if scenario in where})
            if not mine:
                continue
            with brokers.one(self.lab, auto_create_topics_enable=create, num_partitions='4', group_initial_rebalance_delay_ms='3000', **settings) as port:
                environment = self.environment(scenario, port)
                with concurrent.futures.ThreadPoolExecutor(jobs) as pool:
                    for part in pool.map(lambda n, e=environment, s=scenario: self.process(n, s, e), mine):
                        results.update(part)
        return results

    def environment(self, scenario, port):
        """Provides the broker address and a directory of wrappers for Kafka's tools."""
        tools = self.scratch / 'kafka' / 'bin'
        tools.mkdir(parents=True, exist_ok=True)
        for tool in ('topics', 'acls'):
            (tools / ('kafka-%s.sh' % tool)).write_text('#!/bin/sh\nexec "%s" tool %s "$@"\n' % (KAFKA, tool))
        (tools / 'kafka-run-class.sh').write_text('#!/bin/sh\nexec java -cp "$CLASSPATH:%s" "$@"\n' % sources.kafka_jars())
        for script in tools.iterdir():
            script.chmod(0o755)
        conf = self.scratch / ('%s.conf' % scenario)
        conf.write_text('bootstrap.servers=127.0.0.1:%d\ntest.timeout.multiplier=3\n' % port)
        return {'RDKAFKA_TEST_CONF': str(conf), 'KAFKA_PATH': str(tools.parent), 'BROKERS': '127.0.0.1:%d' % port,
                'TEST_KAFKA_VERSION': '4.4.0', 'LD_LIBRARY_PATH': '../src:../src-cpp'}

    def process(self, number, scenario, environment):
        """Runs the tests of one number. No result counts as a failure."""
        command = ['./test-runner', '-p1', '-s', scenario]
        said = output(command, self.folder / 'tests', self.log('%s.%s' % (number, scenario)), LIBRDKAFKA_S, TESTS=number, **environment)
        names = [name for name, where in self.tests().items() if name.startswith(number) and scenario in where]
        results = dict.fromkeys(names, 'fail')
        for found in C_RESULT.findall(COLOUR.sub('', said)):
            name, word = found[:2] if found[0] else found[2:]
            if name in results:
                results[name] = C_WORDS.get(word, 'fail')
        return results
