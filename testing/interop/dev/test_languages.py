"""Runs the tests in Java and Go that use `fencepost dev` and its fault points. Those in Python are in test_dev.py."""
import pytest
from fencepost_harness import programs
from fencepost_harness.paths import INTEROP

pytestmark = [pytest.mark.only_ours, pytest.mark.scenario('tests'), pytest.mark.usefixtures('dev_environment')]


@pytest.mark.check('dev from java')
def test_java(lab):
    lab.run([*programs.java(), 'dev-faults'])


@pytest.mark.check('dev from go')
def test_go(lab):
    lab.run(['go', 'test', '-count=1'], cwd=INTEROP / 'matrix/go/dev')
