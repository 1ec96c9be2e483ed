"""The runner notices what goes wrong."""
import contextlib
import signal

import pytest
import run
from lane import Lane, Trouble
from verdict import FAILED, NOT_RUN, PASSED, Verdict


def test_a_hang_and_a_dead_broker_are_named_and_the_next_scenario_runs(_lab):
    def hang(_):
        with contextlib.suppress(Exception):
            signal.raise_signal(signal.SIGALRM)

    with contextlib.closing(Lane(_lab.executable, _lab.root / 'trouble')) as lane:
        for function, trouble in ((hang, 'hung'), (lambda _: lane._node.kill(), 'killed the broker')):
            with pytest.raises(Trouble, match=trouble):
                lane.play(function)
            assert lane.play(lambda r: r.note('created', r.p.create_topic('same'))) == [['created', 'NONE']]


def test_other_and_missing_answers_are_differences(tmp_path):
    (tmp_path / 'a.json').write_text('[["error", "NONE"]]')
    assert not run.difference('a', [('error', 'NONE')], tmp_path, None)
    assert '+error: "FENCED"' in run.difference('a', [('error', 'FENCED')], tmp_path, None)
    assert run.difference('b', [], tmp_path, None)


def test_the_list_excuses_only_a_plain_failure():
    def complaints(outcome=FAILED, name='a-2', known=('a-2', 'b-1'), percent=50, mib=1):
        return Verdict({'a-1': PASSED, name: outcome}, list(known), percent, 1, mib).complaints()
    assert complaints() == []
    for change in ({'known': ()}, {'outcome': 'hung'}, {'outcome': NOT_RUN}, {'name': 'b-1'}, {'percent': 51}, {'mib': 2}):
        assert len(complaints(**change)) == 1, change


def test_the_page_names_each_failure():
    page = Verdict({'a-1': PASSED, 'a-2': 'hung'}, [], 0, 1).page(False, {'a-2': 'about it'})
    assert '**1 of 2 scenarios pass (50.0%).**' in page and '| a | 1 | 2 |' in page and page.endswith('\n\n- `a-2` (hung): about it\n')
