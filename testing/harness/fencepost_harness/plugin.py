"""The pytest plugin: the options, which tests they select, the names of checks, and the fixture `lab`."""
import contextlib
import os
import pathlib
import signal
from collections.abc import Generator, Iterator
from typing import Any

import pytest

from .lab import FAILED, Lab
from .paths import CACHE
from .release import NEWEST, OLDEST

MARKERS = ('quick: also runs in the tier quick', 'measured: runs only in the tier measured, and may have time bounds',
           'only_ours: is left out with --against kafka', f'oldest: runs with Kafka {OLDEST}', 'kafka(version): runs with this release',
           'check(name): counts under this name, in which {PARAMETER} or {OPTION} is replaced; tests with one name are one check',
           'scenario(*names): --scenario selects it by these names, as it does by a parameter named scenario',
           'client(*names): --client selects it by these names, as it does by a parameter named client')
SKIPPED = pytest.StashKey[bool]()


def pytest_addoption(parser: pytest.Parser) -> None:
    group = parser.getgroup('fencepost')
    group.addoption('--fencepost', default=os.environ.get('FENCEPOST', 'fencepost'), help='the executable; by default $FENCEPOST, or the one on the PATH')
    group.addoption('--against', choices=('fencepost', 'kafka'), default='fencepost', help="with kafka, Java brokers take Fencepost's place")
    group.addoption('--kafka', action='append', default=[], help=f'the release of the controllers and Java brokers; by default {NEWEST}')
    group.addoption('--tier', choices=('quick', 'full', 'measured'), default='quick', help='which tests run, and how long')
    group.addoption('--all', action='store_true', help='run the tests of every tier')
    group.addoption('--scenario', help='only these scenarios, separated by commas, whatever their tier')
    group.addoption('--client', action='append', default=[], dest='clients', help='only this client, whatever its tier')
    group.addoption('--class', action='append', default=[], dest='classes', help="only this class of Apache Kafka's tests")
    group.addoption('--methods', help="only the methods of Apache Kafka's tests that match this regular expression")
    group.addoption('--rounds', type=int, help='how often a test repeats its fault; each has its own default')
    group.addoption('--seconds', type=int, help='how long the pipelines run under kills; by default 600 in the tier full, and for one kill in quick')
    group.addoption('--round-trip-ms', type=float, default=0, help='between all hosts and clients of the part machines')
    group.addoption('--swaps', type=int, help='how often the brokers take turns on one directory')
    group.addoption('--partitions', type=int, help='how many partitions the search for hanging transactions covers')
    group.addoption('--seed', type=int, default=1, help='of the random choices')
    group.addoption('--record', action='store_true', help='write output and measurements into the pages of the manual')
    group.addoption('--folder', type=pathlib.Path, default=CACHE / 'harness', help='for data and logs')
    group.addoption('--results', type=pathlib.Path, help='a file that gets the outcome and check of each test, and the notes')


def pytest_configure(config: pytest.Config) -> None:
    for marker in MARKERS:
        config.addinivalue_line('markers', marker)
    # Python programs that a test starts import what the test can.
    if folders := config.getini('pythonpath'):
        inherited = [os.path.abspath(folder) for folder in os.environ.get('PYTHONPATH', '').split(os.pathsep) if folder]
        os.environ['PYTHONPATH'] = os.pathsep.join([*inherited, *map(str, folders)])


def _parameters(item: pytest.Item) -> dict[str, Any]:
    return dict(item.callspec.params) if hasattr(item, 'callspec') else {}


def _names(item: pytest.Item, kind: str) -> set[str]:
    """The names by which --scenario or --client selects a test."""
    parameter = _parameters(item).get(kind)
    return {name for mark in item.iter_markers(kind) for name in mark.args} | ({parameter} if isinstance(parameter, str) else set())


def _check(item: pytest.Item) -> str:
    mark = item.get_closest_marker('check')
    return str(mark.args[0].format(**vars(item.config.option) | _parameters(item))) if mark else item.name


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Selects among the tests that use `lab`."""
    chosen = {'scenario': set(config.option.scenario.split(',') if config.option.scenario else ()), 'client': set(config.option.clients)}
    for kind, names in chosen.items():
        known = {name for item in items for name in _names(item, kind)}
        if known and names - known:
            raise pytest.UsageError(f'no {kind} named {", ".join(sorted(names - known))}; there are {", ".join(sorted(known))}')

    def is_wanted(item: pytest.Item) -> bool:
        marks = {mark.name for mark in item.iter_markers()}
        if 'lab' not in getattr(item, 'fixturenames', ()):
            return True
        if 'only_ours' in marks and config.option.against == 'kafka':
            return False
        if matches := [names & _names(item, kind) for kind, names in chosen.items() if names and _names(item, kind)]:
            return all(matches)
        return bool(config.option.all) or ('measured' not in marks if config.option.tier == 'full' else config.option.tier in marks)
    config.hook.pytest_deselected(items=[item for item in items if not is_wanted(item)])
    items[:] = filter(is_wanted, items)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    if report.skipped:
        item.stash[SKIPPED] = True
    if report.failed:
        item.stash[FAILED] = True
        if lab := getattr(item, 'funcargs', {}).get('lab'):
            members = [node for cluster in lab.clusters for node in cluster.brokers if not node.is_java]
            report.sections += [(str(node.log), node.tail()) for node in lab.nodes + members if node.process]
    if report.when == 'teardown' and item.config.option.results:
        with item.config.option.results.open('a') as results:
            print('failed' if FAILED in item.stash else 'skipped' if SKIPPED in item.stash else 'passed', _check(item), file=results)
            results.writelines(f'note {_check(item)}: {line}\n' for _, note in item.user_properties for line in str(note).splitlines())
    return report


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    if config.option.results:
        return
    for report in terminalreporter.getreports('passed') + terminalreporter.getreports('failed'):
        for _, note in report.user_properties:
            terminalreporter.write_line(f'{report.head_line}: {note}')


@pytest.fixture(scope='session')
def _lab(pytestconfig: pytest.Config) -> Iterator[Lab]:
    # SIGTERM then ends the nodes, as an interrupt does.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with contextlib.closing(Lab(pytestconfig)) as lab:
        yield lab


@pytest.fixture
def lab(_lab: Lab, request: pytest.FixtureRequest) -> Iterator[Lab]:
    _lab.enter(request.node)
    yield _lab
    _lab.leave()
