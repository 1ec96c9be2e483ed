"""Each application in `examples` writes every result once, through each kind of failure that its code handles."""
import collections
import contextlib
import signal
import socket
import subprocess
import sys

import pytest
from fencepost_harness.client import check
from fencepost_harness.paths import INTEROP, ROOT
from fencepost_harness.process import Node, new_port
from fencepost_harness.proxy import Proxy
from fencepost_harness.release import NEWEST
from fencepost_harness.waiting import WAIT_S, equal, until

EXAMPLES = ROOT / 'examples'
SOURCE = 'words'
TARGET = 'shouts'
GROUP = 'shout'
INSTANCE = 'one'
PARTITIONS = range(3)
RECORDS_PER_STEP = 12
TOPIC_RESOURCE = 2


def java(lab):
    release = lab.release(NEWEST)
    return release.java('Shout', classes=release.compile(EXAMPLES / 'java/src/main/java'))


def python(_lab):
    return [sys.executable, '-B', EXAMPLES / 'python/shout.py']


def go(lab):
    program = lab.folder / 'shout'
    subprocess.run(['go', '-C', EXAMPLES / 'go', 'build', '-mod=readonly', '-o', program], check=True)
    return [program]


class Scene:
    """One node, and an application that reaches it through a proxy."""

    def __init__(self, lab, command):
        self.command = command
        self.log = lab.folder / 'application.log'
        self.application = None
        self.expected = collections.Counter()
        self.proxy = Proxy(new_port(), new_port())
        self.node = Node(lab.executable, lab.folder / 'data', f'advertised.listeners=PLAINTEXT://127.0.0.1:{self.proxy.port}',
                         'group.initial.rebalance.delay.ms=0', port=self.proxy.target)

    def close(self):
        if self.application:
            self.application.kill()
            self.application.wait()
            print(self.log.read_text())
        self.proxy.close()
        self.node.kill()

    def start_node(self):
        self.node.spawn()
        self.node.wait_for_ready_line()

    def create_topics(self):
        with self.node.connect() as client:
            for topic in (SOURCE, TARGET):
                client.create_topic(topic, [[1] for _ in PARTITIONS])

    def start_application(self, port=None):
        with self.log.open('ab') as log:
            self.application = subprocess.Popen([*self.command, f'127.0.0.1:{port or self.proxy.port}', INSTANCE], stdout=log, stderr=log)

    def feed(self, step):
        with self.node.connect() as client:
            for number in range(RECORDS_PER_STEP):
                word = f'{step} é{number}'
                client.produce(SOURCE, number % len(PARTITIONS), word.encode())
                self.expected[word.upper().encode()] += 1

    def await_exact_output(self):
        """Once all input is committed and no transaction is open, the output is final."""
        with self.node.connect() as client:
            def is_done():
                if self.application.poll() is not None:
                    raise RuntimeError(f'the application exited with status {self.application.returncode}')
                for index in PARTITIONS:
                    equal(client.fetch_offset(GROUP, SOURCE, index, stable=True), client.list_offset(SOURCE, index))
                return all(client.is_stable(TARGET, index) for index in PARTITIONS)
            until('the last commit', is_done)
            assert collections.Counter(value for index in PARTITIONS for value in client.read(TARGET, index)) == self.expected

    def limit_batches(self, size):
        config = {'name': 'max.message.bytes', 'config_operation': 0, 'value': str(size)}
        resource = {'resource_type': TOPIC_RESOURCE, 'resource_name': TARGET, 'configs': [config]}
        with self.node.connect() as client:
            check(client.call('IncrementalAlterConfigs', 1, resources=[resource]).responses[0].error_code)

    def end_sessions(self):
        """Saves the wait for the session of a killed application to time out."""
        with self.node.connect() as client:
            [group] = client.call('DescribeGroups', 4, groups=[GROUP]).groups
            check(group.error_code)
            for member in group.members:
                client.call('LeaveGroup', 2, group_id=GROUP, member_id=member.member_id)
        return True


def lose_the_response_to_a_commit(scene):
    response = scene.proxy.hold('EndTxn', responses=True)
    scene.feed('unanswered')
    until('the response', lambda: response.caught)
    response.drop()


def refuse_the_output_for_a_while(scene):
    aborts = scene.log.read_text().count('aborting')
    scene.limit_batches(1)
    scene.feed('refused')
    until('an abort', lambda: scene.log.read_text().count('aborting') > aborts)
    scene.limit_batches(1 << 20)


def kill_both_before_a_commit(scene):
    commit = scene.proxy.hold('EndTxn')
    scene.feed('killed')
    until('the commit', lambda: commit.caught)
    scene.application.kill()
    scene.application.wait()
    scene.node.kill()
    commit.drop()
    scene.start_node()
    with scene.node.connect() as client:
        assert not all(client.is_stable(TARGET, index) for index in PARTITIONS), 'the kill must leave records to abort'
    until('the group', scene.end_sessions)
    scene.start_application()


def fence_the_application(scene):
    with scene.node.connect() as client:
        until('a new epoch', lambda: client.init_producer(f'{GROUP}-{INSTANCE}', 2, 60_000))
    scene.feed('fenced')
    assert scene.application.wait(WAIT_S) == 1
    scene.start_application()


@pytest.mark.only_ours
@pytest.mark.parametrize('language', [java, pytest.param(python, marks=pytest.mark.quick), pytest.param(go, marks=pytest.mark.quick)])
def test_every_result_is_written_once(lab, language):
    with contextlib.closing(Scene(lab, language(lab))) as scene:
        scene.start_node()
        scene.create_topics()
        with scene.node.connect() as client:
            client.produce(SOURCE, 0, None)
            scene.expected[None] += 1
        scene.feed('first')
        scene.start_application()
        scene.await_exact_output()
        for failure in (lose_the_response_to_a_commit, kill_both_before_a_commit, refuse_the_output_for_a_while, fence_the_application):
            failure(scene)
            scene.await_exact_output()
        scene.application.terminate()
        # A JVM reports the signal even after a clean shutdown.
        assert scene.application.wait(WAIT_S) == (128 + signal.SIGTERM if language is java else 0)


@pytest.mark.only_ours
@pytest.mark.parametrize('language', [java, python, go])
def test_an_application_that_starts_first_waits_for_its_broker(lab, language):
    with contextlib.closing(Scene(lab, language(lab))) as scene:
        scene.start_node()
        scene.create_topics()
        scene.feed('first')
        scene.node.kill()
        # The proxy would accept the connection that the node refuses.
        scene.start_application(scene.proxy.target)
        with pytest.raises(subprocess.TimeoutExpired):
            scene.application.wait(3)
        scene.start_node()
        scene.await_exact_output()


@pytest.mark.only_ours
def test_a_stop_before_the_first_broker_answers_is_no_failure_in_go(lab):
    with contextlib.closing(Scene(lab, go(lab))) as scene, socket.create_server(('127.0.0.1', 0)) as silent:
        silent.settimeout(WAIT_S)
        scene.start_application(silent.getsockname()[1])
        with silent.accept()[0]:
            scene.application.send_signal(signal.SIGTERM)
            assert scene.application.wait(WAIT_S) == 0


def test_the_examples_name_the_clients_that_are_tested():
    assert f'<version>{NEWEST}</version>' in (EXAMPLES / 'java/pom.xml').read_text()
    assert (EXAMPLES / 'python/requirements.txt').read_text() in (INTEROP / 'matrix/python/requirements.txt').read_text()
