"""The pytest plugin: options, tiers, and the fixture `lab`, which starts clusters and ends them."""
import contextlib
import fcntl
import os
import pathlib
import re
import shutil
import signal
from collections.abc import Callable, Generator, Iterator, Sequence
from typing import TypeVar, cast

import pytest

from .cluster import BRISK, Cluster
from .paths import CACHE, KAFKA
from .release import NEWEST, OLDEST, Release

T = TypeVar('T')

MARKERS = ('quick: also runs in the tier quick', 'measured: runs only in the tier measured, and may have time bounds',
           'only_ours: is left out with --against kafka', f'oldest: runs with Kafka {OLDEST}')
FAILED = pytest.StashKey[bool]()


def pytest_addoption(parser: pytest.Parser) -> None:
    group = parser.getgroup('fencepost')
    group.addoption('--fencepost', default=os.environ.get('FENCEPOST', 'fencepost'), help='the executable; by default $FENCEPOST, or the one on the PATH')
    group.addoption('--against', choices=('fencepost', 'kafka'), default='fencepost', help="with kafka, Java brokers take Fencepost's place")
    group.addoption('--kafka', default=NEWEST, help='the release of the controllers and Java brokers')
    group.addoption('--tier', choices=('quick', 'full', 'measured'), default='quick', help='which tests run, and how long')
    group.addoption('--seconds', type=int, help='how long the pipelines run under kills; by default 600 in the tier full, and for one kill in quick')
    group.addoption('--folder', type=pathlib.Path, default=CACHE / 'harness', help='for data and logs')
    group.addoption('--results', type=pathlib.Path, help='a file that gets the outcome and name of each test')


def pytest_configure(config: pytest.Config) -> None:
    for marker in MARKERS:
        config.addinivalue_line('markers', marker)


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Selects among the tests that use `lab`."""
    def is_wanted(item: pytest.Item) -> bool:
        marks = {mark.name for mark in item.iter_markers()}
        if 'lab' not in getattr(item, 'fixturenames', ()):
            return True
        if 'only_ours' in marks and config.option.against == 'kafka':
            return False
        return 'measured' not in marks if config.option.tier == 'full' else config.option.tier in marks
    config.hook.pytest_deselected(items=[item for item in items if not is_wanted(item)])
    items[:] = filter(is_wanted, items)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    lab = getattr(item, 'funcargs', {}).get('lab')
    if report.failed and lab:
        item.stash[FAILED] = True
        report.sections += [(str(node.log), node.tail()) for cluster in lab.clusters for node in cluster.brokers if node.process and not node.is_java]
    if report.when == 'teardown' and item.config.option.results:
        with item.config.option.results.open('a') as results:
            print('failed' if item.stash.get(FAILED, False) else 'passed', item.name, file=results)
    return report


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    for report in terminalreporter.getreports('passed') + terminalreporter.getreports('failed'):
        for _, note in report.user_properties:
            terminalreporter.write_line(f'{report.head_line}: {note}')


@contextlib.contextmanager
def installing() -> Iterator[None]:
    """Holds the lock that `cargo xtask` takes around Maven."""
    CACHE.mkdir(parents=True, exist_ok=True)
    with (CACHE / 'maven.lock').open('w') as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


class Lab:
    """The options, and the clusters of the current test. Only one cluster runs at a time."""

    def __init__(self, config: pytest.Config) -> None:
        self.tier: str = config.option.tier
        self.seconds: int | None = config.option.seconds
        self.executable = KAFKA if config.option.against == 'kafka' else _find(config.option.fencepost)
        self.clusters: list[Cluster] = []
        self._version: str = config.option.kafka
        self._root: pathlib.Path = config.option.folder.resolve()
        self._root.mkdir(parents=True, exist_ok=True)
        self._releases: dict[str, Release] = {}
        self._shared: dict[object, object] = {}

    def enter(self, test: pytest.Item) -> None:
        self._test = test
        self.folder = self._root / re.sub(r'\W+', '-', test.name).strip('-')
        shutil.rmtree(self.folder, ignore_errors=True)
        self.folder.mkdir()

    def has_failed(self) -> bool:
        return self._test.stash.get(FAILED, False)

    def note(self, text: str) -> None:
        """Adds a line to the summary of the run."""
        self._test.user_properties.append(('note', text))

    def release(self, version: str | None = None) -> Release:
        """Fetches a release on first use. By default it is the one for the current test."""
        version = version or (OLDEST if self._test.get_closest_marker('oldest') else self._version)
        if version not in self._releases:
            with installing():
                self._releases[version] = Release(version, self._root / f'tools-{version}.log')
        return self._releases[version]

    def cluster(self, *settings: str, brisk: bool = True, controllers: int = 1, format_options: Sequence[str] = ()) -> Cluster:
        """Ends the previous cluster and starts the controllers of a new one. With `brisk` off it has Kafka's default settings."""
        self.end_clusters()
        folder = self.folder / f'cluster-{len(list(self.folder.glob("cluster-*")))}'
        cluster = Cluster(self.release(), self.executable, folder, (BRISK if brisk else ()) + settings)
        self.clusters.append(cluster)
        if controllers:
            cluster.start_quorum(controllers, format_options=format_options)
        return cluster

    def shared(self, build: Callable[[], T]) -> T:
        """Calls `build`, unless its cluster is left from the previous test. A failure or another cluster ends the sharing."""
        key = (build.__qualname__, self.release().version)
        if key not in self._shared:
            self._shared = {key: build()}
        return cast(T, self._shared[key])

    def leave(self) -> None:
        if self.has_failed() or not self._shared:
            self.end_clusters()

    def end_clusters(self) -> None:
        self._shared = {}
        while self.clusters:
            cluster = self.clusters.pop()
            # The quick tier starts too few JVMs to repay the archive.
            for node in cluster.brokers:
                if self.tier != 'quick' and node.is_java and node.alive() and not node.is_paused and not node.production:
                    node.kafka.share_classes(node.child().pid)
            cluster.close()

    def close(self) -> None:
        self.end_clusters()
        for release in self._releases.values():
            release.close()


def _find(executable: str) -> pathlib.Path:
    found = shutil.which(executable)
    if not found:
        pytest.exit(f'{executable} is not an executable; name one with --fencepost or FENCEPOST', pytest.ExitCode.USAGE_ERROR)
    return pathlib.Path(found).resolve()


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
