"""`txn advise` tells a framework that sends its offsets in its transactions from one that does not."""
import json
import subprocess

import pytest
from fencepost_harness import programs
from fencepost_harness.paths import CACHE
from fencepost_harness.release import FRUGAL, NEWEST
from fencepost_harness.waiting import equal, until

from .stage import RECOVERY_S, Stage

pytestmark = pytest.mark.only_ours


def view(stage, *words):
    done = subprocess.run([stage.lab.executable, *words, '-b', stage.bootstrap, '-o', 'json'], capture_output=True, text=True)
    assert done.stdout, done.stderr
    return json.loads(done.stdout)['data']


def warnings(stage):
    return [(it['name'], it['group_id']) for it in view(stage, 'txn', 'advise')['findings'] if it['level'] != 'note']


@pytest.mark.check('advice for Quarkus')
def test_two_instances_of_quarkus_get_no_warning(lab):
    programs.maven('frameworks/quarkus')
    stage, jar = Stage(lab), CACHE / f'frameworks/quarkus-{NEWEST}/quarkus-app/quarkus-run.jar'
    for number in range(2):
        stage.start(lambda number=number: ['java', *FRUGAL, f'-Dinstance={number}', f'-Dkafka.bootstrap.servers={stage.bootstrap}', '-jar', jar])
    until('both members', lambda: equal([(len(it['members']), it['state']) for it in view(stage, 'group', 'list')['groups']], [(2, 'Stable')]), RECOVERY_S)
    for _ in range(4):
        stage.feed(stage.produce)
        stage.check_output()
        assert warnings(stage) == []


@pytest.mark.check('advice for Camel')
def test_a_slow_route_of_camel_commits_outside_its_transactions(lab):
    """It starts on a backlog, and each batch takes 15 s."""
    stage = Stage(lab)
    stage.feed(stage.produce)
    stage.start(lambda: [*programs.java('fencepost.camel.Copy', 'frameworks/camel'), stage.bootstrap])
    stage.check_output()
    until('the finding', lambda: equal(warnings(stage), [('offsets-outside-transaction', 'route')]))
