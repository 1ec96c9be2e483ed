"""What a test gets as the fixture `lab`: it starts brokers, clusters, proxies and programs, and ends them after the test."""
import argparse
import contextlib
import pathlib
import re
import shutil
import subprocess
import time
from collections.abc import Callable, Mapping, Sequence
from typing import Any, TypeVar, cast

import pytest

from .cluster import BRISK, Cluster
from .paths import KAFKA
from .process import AnyNode, Node, new_port
from .programs import locked
from .proxy import Proxy
from .release import NEWEST, OLDEST, Release
from .talker import Talker

T = TypeVar('T')

FAILED = pytest.StashKey[bool]()
# New groups start at once, as in Kafka's own quick start.
NO_DELAY = 'group.initial.rebalance.delay.ms=0'
# This limit only ends a program that hangs.
RUN_S = 600


class Lab:
    """The options, and what the current test has started. Only one cluster runs at a time."""

    cluster_class = Cluster

    def __init__(self, config: pytest.Config) -> None:
        self.options: argparse.Namespace = config.option
        self.tier: str = config.option.tier
        self.seconds: int | None = config.option.seconds
        self.seed: int = config.option.seed
        self.is_kafka: bool = config.option.against == 'kafka'
        self.clusters: list[Cluster] = []
        self.nodes: list[Node] = []
        self.root: pathlib.Path = config.option.folder.resolve()
        self.root.mkdir(parents=True, exist_ok=True)
        self._releases: dict[str, Release] = {}
        self._shared: dict[object, object] = {}
        self._started = contextlib.ExitStack()
        self._started_for_sharing = contextlib.ExitStack()

    @property
    def executable(self) -> pathlib.Path:
        """The broker under test: Fencepost, or with --against kafka the script that has its command line."""
        return self.kafka() if self.is_kafka else _find(self.options.fencepost)

    def kafka(self) -> pathlib.Path:
        """The path of kafka.sh, with its jars fetched."""
        self.release(NEWEST)
        return KAFKA

    def rounds(self, default: int) -> int:
        return default if self.options.rounds is None else int(self.options.rounds)

    def enter(self, test: pytest.Item) -> None:
        self._test = test
        self.folder = self.root / re.sub(r'\W+', '-', test.name).strip('-')
        shutil.rmtree(self.folder, ignore_errors=True)
        self.folder.mkdir()

    def has_failed(self) -> bool:
        return self._test.stash.get(FAILED, False)

    def note(self, text: str) -> None:
        """Adds a line to the summary of the run."""
        self._test.user_properties.append(('note', text.strip()))

    def release(self, version: str | None = None) -> Release:
        """Fetches a release on first use. By default it is the one for the current test."""
        version = version or self._version()
        if version not in self._releases:
            with locked('maven'):
                self._releases[version] = Release(version, self.root / f'tools-{version}.log')
        return self._releases[version]

    def _version(self) -> str:
        if mark := self._test.get_closest_marker('kafka'):
            return str(mark.args[0])
        if len(self.options.kafka) > 1:
            pytest.exit('only the tests of the folder cluster take several --kafka', pytest.ExitCode.USAGE_ERROR)
        return OLDEST if self._test.get_closest_marker('oldest') else (self.options.kafka or [NEWEST])[0]

    def broker(self, *settings: str, name: str = 'broker', kafka: bool = False, port: int | None = None, start: bool = True) -> Node:
        """A standalone broker with its data in `folder / name`: the one under test, or Apache Kafka if `kafka`."""
        node = self.adopt(Node(self.kafka() if kafka else self.executable, self.folder / name, NO_DELAY, *settings, port=port or new_port()))
        if start:
            node.start()
        return node

    def proxied_broker(self, *settings: str, name: str = 'broker') -> tuple[Node, Proxy]:
        """A standalone broker that advertises a proxy, so that clients which start at the proxy stay on it."""
        proxy = self.proxy(new_port())
        return self.broker(f'advertised.listeners=PLAINTEXT://{proxy.bootstrap}', *settings, name=name, port=proxy.target), proxy

    def adopt(self, node: AnyNode) -> AnyNode:
        """Takes charge of a node that the test has made itself: it is killed at the end, and a failure shows its log."""
        self.nodes.append(node)
        self.defer(lambda: self.nodes.remove(node))
        self.defer(node.kill)
        return node

    def proxy(self, target: int, advertise: bool = False) -> Proxy:
        """A proxy on a new port."""
        proxy = Proxy(new_port(), target, advertise)
        self.defer(proxy.close)
        return proxy

    def spawn(self, command: Sequence[object], **options: Any) -> subprocess.Popen[str]:
        """Starts a program, which is killed at the end. The options are those of Popen."""
        options.setdefault('stdin', subprocess.DEVNULL)
        process = subprocess.Popen(list(map(str, command)), text=True, **options)
        self.defer(process.wait)
        self.defer(process.kill)
        return process

    def run(self, command: Sequence[object], limit_s: float = RUN_S, **options: Any) -> str:
        """Runs a program that must succeed. Prints and returns its standard output."""
        process = self.spawn(command, stdout=subprocess.PIPE, **options)
        try:
            output = process.communicate(timeout=limit_s)[0]
        except subprocess.TimeoutExpired as late:
            raise AssertionError(f'{command[0]} did not end within {limit_s} s:\n{(late.stdout or b"").decode(errors="replace")}') from None
        print(output, end='')
        assert process.returncode == 0, f'{command[0]} exited with status {process.returncode}:\n' + '\n'.join(output.splitlines()[-25:])
        return output

    def talker(self, name: str, command: Sequence[object], **options: Any) -> Talker:
        """Starts a program that is driven line by line. Its stderr is appended to `NAME.log`."""
        with (self.folder / f'{name}.log').open('a') as log:
            return Talker(name, self.spawn(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, **options))

    def serve(self, command: Sequence[object], verbs: Mapping[str, Callable[..., object]], limit_s: float = RUN_S) -> str:
        """Like `run`, for a program that asks for things. A line that starts with one of the `verbs` calls it with the other words, and gets its result."""
        deadline = time.monotonic() + limit_s
        program = Talker(str(command[0]), self.spawn(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        output = ''
        while (line := program.next_line(deadline)) is not None:
            verb, *words = line.split(' ')
            if verb in verbs:
                result = verbs[verb](*words)
                program.tell('' if result is None else result)
            else:
                print(line)
                output += line + '\n'
        assert program.process.wait(limit_s) == 0, output
        return output

    def defer(self, action: Callable[[], object]) -> None:
        """Calls `action` at the end. The last one deferred is the first one called."""
        self._started.callback(action)

    def cluster(self, *settings: str, brisk: bool = True, controllers: int = 1, format_options: Sequence[str] = ()) -> Cluster:
        """Ends the previous cluster and starts the controllers of a new one. With `brisk` off it has Kafka's default settings."""
        self.end_clusters()
        folder = self.folder / f'cluster-{len(list(self.folder.glob("cluster-*")))}'
        cluster = self.cluster_class(self.release(), self.executable, folder, (BRISK if brisk else ()) + settings)
        self.clusters.append(cluster)
        if controllers:
            cluster.start_quorum(controllers, format_options=format_options)
        return cluster

    def shared(self, build: Callable[[], T]) -> T:
        """Calls `build`, unless what it started is left from the previous test. A failure, another `build` or another cluster ends the sharing."""
        key = (build.__qualname__, self._version())
        if key not in self._shared:
            self._started_for_sharing.close()
            of_test = self._started.pop_all()
            try:
                self._shared = {key: build()}
            finally:
                self._started_for_sharing = self._started
                self._started = of_test
        return cast(T, self._shared[key])

    def leave(self) -> None:
        self._started.close()
        if self.has_failed() or not self._shared:
            self.end_clusters()

    def end_clusters(self) -> None:
        self._shared = {}
        self._started_for_sharing.close()
        while self.clusters:
            cluster = self.clusters.pop()
            # The quick tier starts too few JVMs to repay the archive.
            for node in cluster.brokers:
                if self.tier != 'quick' and node.is_java and node.alive() and not node.is_paused and not node.production:
                    node.kafka.share_classes(node.child().pid)
            cluster.close()

    def close(self) -> None:
        self._started.close()
        self.end_clusters()
        for release in self._releases.values():
            release.close()


def _find(executable: str) -> pathlib.Path:
    found = shutil.which(executable)
    if not found:
        pytest.exit(f'{executable} is not an executable; name one with --fencepost or FENCEPOST', pytest.ExitCode.USAGE_ERROR)
    return pathlib.Path(found).resolve()
