"""What five clients do after a refused write, and what the broker makes of it, on one node and in a cluster."""
import json
import subprocess
import sys
import time

import pytest
from fencepost_harness import programs
from fencepost_harness.paths import CACHE, INTEROP
from fencepost_harness.waiting import WAIT_S, matches, until

from .test_remedies import HERE, Site

CLIENTS = ['java', 'librdkafka', 'franz-go', 'sarama', 'aiokafka']
# The others refuse to commit by themselves.
CARELESS = ['franz-go', 'aiokafka']
SMALL = 'max.message.bytes=1000'


class Application:
    """One transaction on a topic of two partitions that take only small batches."""

    def __init__(self, site, prefix, steps):
        self.site, self.name = site, f'{prefix}-{site.language}'
        if site.cluster:
            site.cluster.create(self.name, [[site.leader]] * 2, SMALL, 'min.insync.replicas=1')
        else:
            site.fencepost(f'topic create {self.name} --partitions 2 -c {SMALL}')
        command = [sys.executable, HERE / 'careless.py']
        if site.language == 'java':
            command = site.lab.release().java('Careless', classes=site.lab.release().compile(HERE))
        elif site.language in ('franz-go', 'sarama'):
            command = [programs.go(INTEROP / 'matrix/go/careless', CACHE / 'matrix/go/careless')]
        self.talker = site.lab.talker(self.name, [*command, site.language, site.coordinator.bootstrap, self.name, *steps.split()])

    def says(self):
        while (line := self.talker.next_line(time.monotonic() + WAIT_S)) is not None:
            if line.startswith('= '):
                print(line)
                return line[2:]
        raise AssertionError(f'{self.name} has ended')

    def visible(self, partition, leader=None):
        with (leader or self.site.leader).connect() as client:
            until('the markers', lambda: client.is_stable(self.name, partition))
            return [len(value) for value in client.read(self.name, partition)]

    def findings(self):
        done = subprocess.run([self.site.lab.executable, 'txn', 'advise', '-o', 'json', '-b', self.site.coordinator.bootstrap], capture_output=True)
        return [it['name'] for it in json.loads(done.stdout)['data']['findings'] if it['transactional_id'] == self.name and it['level'] != 'note']


@pytest.fixture(scope='module', params=['alone', 'cluster'])
def shape(request):
    return request.param


@pytest.mark.parametrize('library', CLIENTS)
def test_an_allowed_half_is_named(lab, shape, library):
    application, commits = Application(Site(lab, shape, library), 'half', '0:5 flush 1:2000'), library in CARELESS
    assert (application.says() == 'committed') == commits
    assert application.visible(0) == [5] * commits
    assert application.findings() == ['partial-commit'] * commits
    assert ('partial-commit' in application.site.fencepost(f'txn history {application.name}')) == commits


@pytest.mark.parametrize('library', CLIENTS)
@pytest.mark.parametrize('more', ['', '1:7'])
def test_half_a_transaction_is_refused(lab, shape, library, more):
    """franz-go gives the refused sequence to its next record, and aiokafka skips it."""
    application = Application(Site(lab, shape, library), f'whole-{len(more)}', f'0:5 flush 1:2000 flush {more}')
    matches(application.says(), '^failed')
    assert application.visible(0) + application.visible(1) == []
    assert application.findings() == ['partial-commit'] * (library in CARELESS)


@pytest.mark.parametrize('library', CLIENTS)
def test_a_batch_is_split_or_nothing_is_committed(lab, shape, library):
    application, splits = Application(Site(lab, shape, library), 'whole-split', '0:5 flush 1:400 1:401 1:402 1:403'), library == 'java'
    assert (application.says() == 'committed') == splits
    assert application.visible(0) + application.visible(1) == [5, 400, 401, 402, 403] * splits
    assert application.findings() == ['partial-commit'] * (library in CARELESS)


@pytest.mark.parametrize('library', CLIENTS)
def test_a_retry_at_a_new_leader_is_no_refusal(lab, library):
    site = Site(lab, 'cluster', library)
    application = Application(site, 'whole-moved', '0:5 flush wait 0:6 0:7')
    assert application.says() == 'waiting'
    site.cluster.place(application.name, 0, site.coordinator, site.leader)
    application.talker.tell()
    assert application.says() == 'committed'
    assert application.visible(0, site.coordinator) == [5, 6, 7]
    assert application.findings() == []


def test_franz_go_is_aborted_when_killed_but_not_when_idle(lab, shape):
    site = Site(lab, shape, 'franz-go')
    idle = Application(site, 'app-idle', '0:5 flush wait')
    assert idle.says() == 'waiting'
    killed = Application(site, 'app-killed', '0:5 flush wait')
    assert killed.says() == 'waiting'
    killed.talker.kill()
    assert killed.visible(0) == []
    # Every 30 s it closes the connections that have been idle for that long.
    site.outlast(65_000)
    assert idle.findings() == []
    idle.talker.tell()
    assert idle.says() == 'committed'
