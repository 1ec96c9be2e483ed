"""Each remedy with librdkafka and with Java, on one node and in a cluster where coordinator and leader differ."""
import pathlib
import sys
import time

import pytest
from fencepost_harness.cluster import OFFSETS, STATE
from fencepost_harness.waiting import WAIT_S, equal, matches, until

HERE = pathlib.Path(__file__).parent
SETTINGS = {
    'fencepost.transaction.abort.on.disconnect.prefixes': 'app-,sink-',
    'fencepost.transaction.never.expire.prefixes': 'sink-',
    'fencepost.group.skip.markers.prefixes': 'lean-',
    'fencepost.transaction.allow.partial.commit.prefixes': 'half-',
}
# Far longer than a test waits.
LONG = 'transaction.timeout.ms=900000'


class Site:
    """The brokers, and one language's applications."""

    def __init__(self, lab, shape, language):
        def alone():
            node = lab.broker()
            with node.connect() as client:
                for setting in SETTINGS.items():
                    client.set_default(*setting)
            return None, node, node

        def cluster():
            cluster = lab.cluster()
            coordinator, leader, _ = cluster.start(*map(cluster.broker, (11, 12, 13)))
            for topic in (STATE, OFFSETS):
                cluster.create(topic, [[coordinator]] * 3, 'cleanup.policy=compact', 'min.insync.replicas=1')
            for setting in SETTINGS.items():
                cluster.set_default(*setting)
            return cluster, coordinator, leader

        self.lab, self.language = lab, language
        self.cluster, self.coordinator, self.leader = lab.shared(alone if shape == 'alone' else cluster)

    def fencepost(self, line):
        return self.lab.run([self.lab.executable, *line.split(), '-b', self.coordinator.bootstrap])

    def start(self, prefix, *settings):
        name = f'{prefix}-{self.language}'
        if self.cluster:
            self.cluster.create(name, [[self.leader]])
        else:
            self.fencepost(f'topic create {name}')
        command = [sys.executable, HERE / 'application.py']
        if self.language == 'java':
            command = self.lab.release().java('Application', classes=self.lab.release().compile(HERE))
        return self.lab.talker(name, [*command, self.coordinator.bootstrap, name, *settings])

    def await_state(self, name, state):
        with self.coordinator.connect() as client:
            until(state, lambda: equal(client.txn_state(name), state))

    def read(self, name):
        with self.leader.connect() as client:
            until('the markers', lambda: client.is_stable(name))
            return client.read(name)

    def outlast(self, span_ms):
        """Returns when the coordinator has timed out a transaction of this length that begins now."""
        with self.coordinator.connect() as client:
            who = client.init_producer('clock', 1, span_ms)
            until('the offsets topic', lambda: client.add_offsets(who, 'clock') is None)
        self.await_state('clock', 'CompleteAbort')


@pytest.fixture(scope='module', params=['alone', 'cluster'])
def shape(request):
    return request.param


@pytest.fixture(params=['python', 'java'])
def site(lab, shape, request):
    return Site(lab, shape, request.param)


def do(application, *commands):
    for command in commands:
        application.tell(command)
        reply = ''
        while not reply.startswith(('done', 'read')):
            reply = application.next_line(time.monotonic() + WAIT_S)
            assert reply is not None, f'{application.name} failed to {command}'
    return reply


def test_a_killed_producer_is_aborted(site):
    application = site.start('app-killed', LONG)
    do(application, 'begin', 'write', 'commit', 'begin', 'write')
    application.kill()
    killed = time.monotonic()
    assert site.read(application.name) == [b'value']
    site.lab.note(f'readers went on after {time.monotonic() - killed:.1f} s')
    matches(site.fencepost(f'txn history {application.name} -o json'), 'producer_gone')


def test_a_producer_that_closes_idle_connections_is_not(site):
    application = site.start('app-idle', LONG, 'connections.max.idle.ms=2000', 'client.id=idle')
    do(application, 'begin', 'write')
    # After about 15 s, librdkafka is left with connections that have never named its id.
    site.outlast(20_000)
    do(application, 'write', 'commit', 'begin', 'write')
    site.outlast(4_000)
    application.kill()
    assert site.read(application.name) == [b'value'] * 2


def test_a_prepared_transaction_waits_for_its_commit(site):
    application = site.start('sink-prepared', 'transaction.timeout.ms=4000')
    do(application, 'begin', 'write')
    application.kill()
    site.outlast(4_500)
    site.fencepost(f'txn commit {application.name} --yes')
    assert site.read(application.name) == [b'value']


def test_a_group_that_has_read_everything_has_no_lag(site):
    application = site.start('lean-group')
    for offset in (0, 2):
        assert do(application, 'begin', 'write', 'commit', 'consume') == f'read {offset}'
    arguments = '--bootstrap-server', site.coordinator.bootstrap, '--describe', '--group', application.name
    until('no lag', lambda: matches(site.lab.release().tool('consumer-groups', *arguments), r' 0 +4 +4 +0 '))
    do(application, 'begin', 'write', 'abort')
    until('no lag after an abort', lambda: matches(site.lab.release().tool('consumer-groups', *arguments), r' 0 +6 +6 +0 '))
    assert do(application, 'begin', 'write', 'commit', 'consume') == 'read 6'
