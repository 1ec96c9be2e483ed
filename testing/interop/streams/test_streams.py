"""Kafka Streams under `exactly_once_v2`, with its instances and the broker killed, and exact counts.

The application counts words (one repartition topic and changelog), joins two topics over a window (two of each), and counts the pairs
per window (one more of each). Every update is emitted, so each count must run 1, 2, 3, … and each pair must appear exactly once.
"""
import statistics
import time

import pytest
from fencepost_harness.release import NEWEST

import alarms
from matrix import page

from .stage import Stage

PLAIN_S = 10
PROTOCOL = 'group.protocol=streams'


def plain(stage, _rounds):
    stage.run_for(PLAIN_S)


def application_killed(stage, rounds):
    """In every second round the instance also loses its disk. It then restores its stores from the changelogs and gets a new
    transactional id, so only the timeout ends its old transaction."""
    for number in range(rounds):
        stage.run_a_while()
        killed_at = time.monotonic()
        stage.kill('a')
        if number % 2:
            stage.wipe('a')
        stage.start('a')
        stage.recovered('killed, its disk lost' if number % 2 else 'killed', killed_at)


def broker_killed(stage, rounds):
    for _ in range(rounds):
        stage.run_a_while()
        killed_at = time.monotonic()
        stage.broker.restart()
        stage.recovered('broker killed', killed_at)


def both_killed(stage, rounds):
    """Kills the application and the broker together, then kills the broker again while the application is recovering."""
    for _ in range(rounds):
        stage.run_a_while()
        killed_at = time.monotonic()
        stage.broker.end()
        stage.kill('a')
        stage.wipe('a')
        stage.broker.start()
        stage.start('a')
        stage.run_for(stage.random.uniform(0, 12))
        stage.broker.restart()
        stage.recovered('both killed, the disk lost, the broker killed again', killed_at)


def standby(stage, rounds):
    """Two instances are standbys for each other. After the second joins, they are killed and restarted in turn."""
    joined_at = time.monotonic()
    stage.start('b')
    stage.until('b', 'state RUNNING')
    stage.recovered('second instance joined', joined_at)
    for number in range(rounds):
        name = 'b' if number % 2 else 'a'
        stage.run_a_while()
        killed_at = time.monotonic()
        stage.kill(name)
        stage.recovered('one of two killed', killed_at)
        back_at = time.monotonic()
        stage.start(name)
        stage.until(name, 'state RUNNING')
        stage.recovered('it came back', back_at)


SCENARIOS = {'plain': plain, 'application killed': application_killed, 'broker killed': broker_killed, 'both killed': both_killed, 'standby': standby,
             PROTOCOL: plain}


def matrix_lines(passed):
    """The application uses every capability of the matrix. Its own group protocol (KIP-1071) stands for KIP-848."""
    failed = [f'streams {scenario}' for scenario, has_passed in passed.items() if not has_passed]
    outcome = ('fail', ', '.join(failed)) if failed else ('pass', 'exactly_once_v2, exact counts in every scenario')
    return [page.Line('Kafka Streams', NEWEST, capability, *outcome) for capability in page.CAPABILITIES]


@pytest.fixture(scope='module')
def passed(pytestconfig):
    """Whether each scenario has passed. A run of all scenarios is kept for the client matrix."""
    outcomes = {}
    yield outcomes
    if len(outcomes) == len(SCENARIOS):
        page.keep(pytestconfig.option.against, 'streams', matrix_lines(outcomes))


@pytest.mark.check('streams {scenario}')
@pytest.mark.parametrize('scenario', SCENARIOS)
def test_the_counts_are_exact(lab, scenario, passed):
    passed[scenario] = False
    stage = Stage(lab, standbys=int(scenario == 'standby'), protocol='streams' if scenario == PROTOCOL else 'classic')
    stage.start('a')
    stage.progress()
    first_s = time.monotonic() - stage.began
    SCENARIOS[scenario](stage, lab.rounds(10))
    # A killed instance's open transaction is rightly reported. Anything else is a false warning.
    silenced = [] if SCENARIOS[scenario] is plain else ['--silence', 'producer-gone']
    if lab.options.against != 'kafka':
        lab.run([lab.executable, 'txn', 'advise', *silenced, '-b', stage.broker.bootstrap])
    said = stage.close()
    times = stage.recoveries_s or [0]
    warnings = sum(' WARN' in line or 'ERROR' in line for line in stage.broker.output().splitlines())
    lab.note(f'{said}; first output after {first_s:.1f} s; {len(stage.recoveries_s)} recoveries, mean {statistics.mean(times):.2f} s, '
             f'longest {max(times):.2f} s; {warnings} warnings of the broker')
    passed[scenario] = True


@pytest.mark.check('streams in the matrix')
def test_a_failed_scenario_fails_every_capability_that_is_used():
    for outcomes, result, detail in (({'plain': True}, 'pass', 'exact counts'), ({'plain': True, 'standby': False}, 'fail', 'streams standby')):
        lines = matrix_lines(outcomes)
        assert {line.capability: line.result for line in lines} == dict.fromkeys(page.CAPABILITIES, result)
        assert detail in lines[0].detail


test_no_false_alarm = alarms.none_was_raised
