"""Makes a test of each scenario, and gives the verdict on the run. With `-n 4`, four lanes run side by side."""
import contextlib
import json
import math
import os
import pathlib

import pytest
import run
import scenario
from lane import HERE, Lane, entries, settings_apart
from verdict import FAILED, NOT_RUN, PASSED, Verdict

KNOWN_FAILURES = HERE / 'known-failures'
RESIDENT_MIB_MAX = 1024


def pytest_addoption(parser):
    group = parser.getgroup('conformance')
    group.addoption('--secure', action='store_true', help='run the secure suite')
    group.addoption('--name', action='append', default=[], dest='names', help='only this scenario; a trailing * matches a prefix')
    group.addoption('--keep', action='store_true', help='keep the data of the brokers')
    group.addoption('--accept', action='store_true', help='with --verdict, rewrite the list of known failures')
    group.addoption('--verdict', type=pathlib.Path, help='a file that gets the counts and the page as JSON')


def pytest_configure(config):
    run.load(HERE / ('scenarios_secure' if config.option.secure else 'scenarios'))
    if not run.choose(config.option.names):
        raise pytest.UsageError('no scenario of that name')
    if config.option.verdict and not hasattr(config, 'workerinput'):
        config.pluginmanager.register(Judge(config.option))


def pytest_generate_tests(metafunc):
    """A scenario always gets the same lane, and so the same predecessors."""
    if metafunc.definition.name == 'test_scenario':
        lanes = int(os.environ.get('PYTEST_XDIST_WORKER_COUNT', 1))
        numbered = sorted(enumerate(run.choose(metafunc.config.option.names)), key=lambda pair: settings_apart(pair[1]))
        metafunc.parametrize('name', [pytest.param(name, marks=pytest.mark.xdist_group(str(number % lanes))) for number, name in numbered])


@pytest.fixture(scope='session')
def lane(_lab, worker_id):
    with contextlib.closing(Lane(_lab.executable, _lab.root / f'lane-{worker_id}', _lab.options.keep)) as lane:
        if _lab.options.secure:
            lane.secure()
        yield lane


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item):
    """The attributes of a report travel from a lane to the judge."""
    report = yield
    report.found = getattr(item, 'found', None) if report.when == 'call' else None
    return report


class Judge:
    def __init__(self, options):
        self.options = options
        self.other_failures = []
        self.verdict = Verdict(dict.fromkeys(run.choose(options.names), NOT_RUN), entries(KNOWN_FAILURES),
                               wanted_percent=0 if options.names else float((HERE / 'threshold').read_text()),
                               resident_mib_max=math.inf if options.against == 'kafka' else RESIDENT_MIB_MAX)

    def pytest_collectreport(self, report):
        if report.failed:
            self.other_failures.append(f'{report.nodeid} failed')

    def pytest_runtest_logreport(self, report):
        if found := getattr(report, 'found', None):
            self.verdict.outcomes[found['name']] = PASSED if report.passed else found.get('trouble', FAILED)
            self.verdict.resident_mib = max(self.verdict.resident_mib, found.get('resident_mib', 0))
        elif report.failed:
            self.other_failures.append(f'{report.nodeid} failed')

    def pytest_terminal_summary(self, terminalreporter):
        verdict = self.verdict
        if self.options.accept and not self.options.names:
            verdict.known_failures = verdict.failures
            KNOWN_FAILURES.write_text(''.join(f'{name}\n' for name in verdict.failures))
        complaints = verdict.complaints() + self.other_failures
        mended = [f'{name} passes: take it off {KNOWN_FAILURES}' for name in verdict.known_failures if verdict.outcomes.get(name) == PASSED]
        for line in complaints + mended:
            terminalreporter.write_line(f'conformance: {line}')
        page = verdict.page(self.options.secure, {name: about for name, (_, about, _) in scenario.SCENARIOS.items()})
        self.options.verdict.write_text(json.dumps({'line': verdict.line(), 'passed': verdict.passed, 'failed': len(complaints), 'page': page}))
