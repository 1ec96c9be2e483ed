"""Repeatedly stops or kills the broker while a producer has five requests in flight."""
import signal

import pytest
from fencepost_harness import programs
from fencepost_harness.lab import RUN_S

import alarms

SIGNALS = {'stopped': signal.SIGTERM, 'killed': signal.SIGKILL}
# For one restart and the pause after it.
ROUND_S = 30


@pytest.mark.check('bounce {scenario}')
@pytest.mark.parametrize('scenario', ['plain-stopped', 'plain-killed', 'transactional-stopped', 'transactional-killed'])
def test_nothing_is_lost_or_duplicated(lab, scenario):
    """The program checks the records. Against Fencepost it must also have seen no errors."""
    kind, how = scenario.split('-')
    rounds = lab.rounds(20)
    node = alarms.broker(lab)
    command = [*programs.java(frugal=False), 'bounce', '--bootstrap', node.bootstrap, '--kind', kind, '--rounds', rounds, '--seed', lab.seed]
    said = lab.serve(command, {'restart': lambda: node.restart(SIGNALS[how])}, RUN_S + ROUND_S * rounds)
    lab.note(f'{rounds} times: {said}')
    assert lab.is_kafka or 'errors {}' in said


test_no_false_alarm = alarms.none_was_raised
