"""Each scenario gets the recorded responses. It is given all that it needs, so one that skips itself fails."""
import pytest
import run
import scenario
from lane import DYING_S, HERE, Trouble, settings_apart


def test_scenario(name, lane, request):
    options = request.config.option
    found = request.node.found = {'name': name}
    golden, better = (HERE / (folder + '_secure' * options.secure) for folder in ('golden', 'better'))
    try:
        notes = lane.play(scenario.SCENARIOS[name][0], settings_apart(name))
        found['resident_mib'] = lane.resident_mib()
        if difference := run.difference(name, notes, golden, None if options.against == 'kafka' else better):
            lane.check_broker(DYING_S)
            pytest.fail(difference, pytrace=False)
    except Trouble as trouble:
        found['trouble'] = str(trouble)
        raise
