"""A broker on which scenarios run one after the other. One that hangs or kills it does not fail those that follow."""
import contextlib
import importlib
import os
import pathlib
import random
import re
import shutil
import signal
import socket
import subprocess
from collections.abc import Callable, Iterator

import scenario
from fencepost_harness.process import Node, allowed_ports, new_port

HERE = pathlib.Path(__file__).resolve().parent
# The slowest scenarios exhaust an epoch with 32,767 requests, which takes minutes for a debug build on a busy machine.
SCENARIO_S = 360
# A broker that dies closes its sockets a moment before its process is gone.
DYING_S = 0.3
# Settings that would disturb other scenarios, by the prefix of those that need them.
APART = {'timeout-id-': ('transactional.id.expiration.ms=3000', 'transaction.remove.expired.transaction.cleanup.interval.ms=200')}
# Below the ephemeral ports and those of the harness.
SECURE_PORTS = range(12_000, 20_000)
# The secure scenarios find the listeners of both brokers by their distance from the first port.
PORTS_IN_A_ROW = 20


class Trouble(Exception):
    """A scenario has hung or killed the broker."""


class _Late(BaseException):
    """Passes through the handlers of a scenario."""


def entries(path: pathlib.Path) -> list[str]:
    return [line for line in path.read_text().splitlines() if line.strip() and not line.startswith('#')]


def settings_apart(name: str) -> tuple[str, ...]:
    return next((settings for prefix, settings in APART.items() if name.startswith(prefix)), ())


class Lane:
    def __init__(self, executable: pathlib.Path, folder: pathlib.Path, keeps_data: bool = False) -> None:
        self.executable = executable
        self.folder = folder
        self.keeps_data = keeps_data
        self._started: list[Node] = []
        self._node: Node | None = None
        self._settings: tuple[str, ...] = ()
        self._config: pathlib.Path | None = None
        shutil.rmtree(folder, ignore_errors=True)

    def close(self) -> None:
        for node in self._started:
            node.kill()
            if not self.keeps_data:
                shutil.rmtree(node.data, ignore_errors=True)

    def secure(self) -> None:
        """Makes the certificates of the secure suite, and starts its second broker."""
        prepared = self.folder / 'prepared'
        importlib.import_module('_sec').prepare(prepared, _first_free_port())
        os.environ.update(SECURE_DIR=str(prepared), SECURE_OPEN=self._start(prepared / 'settings-open').bootstrap)
        self._config = prepared / 'settings'

    def play(self, function: Callable[[scenario.Run], object], settings: tuple[str, ...] = ()) -> list[object]:
        """Returns the scenario's notes."""
        node = self._broker(settings)
        try:
            with _time_limit():
                run = scenario.Run(node.host, node.port, lambda kill: node.restart(signal.SIGKILL if kill else signal.SIGTERM))
                function(run)
        except _Late as late:
            # It may have left locks or open transactions behind.
            node.kill()
            raise Trouble('hung') from late
        except Exception:
            self.check_broker(DYING_S)
            raise
        self.check_broker(0)
        return list(run.notes)

    def check_broker(self, wait_s: float) -> None:
        assert self._node
        with contextlib.suppress(subprocess.TimeoutExpired):
            self._node.child().wait(wait_s)
            print(self._node.tail())
            raise Trouble('killed the broker')

    def resident_mib(self) -> int:
        if not self._node or not self._node.alive():
            return 0
        found = re.search(r'VmRSS:\s+(\d+)', pathlib.Path(f'/proc/{self._node.child().pid}/status').read_text())
        return int(found[1]) // 1024 if found else 0

    def _broker(self, settings: tuple[str, ...]) -> Node:
        if self._node and settings != self._settings:
            self._node.kill()
        if not self._node or not self._node.alive():
            self._settings = settings
            self._node = self._start(self._config)
        return self._node

    def _start(self, config: pathlib.Path | None) -> Node:
        node = Node(self.executable, self.folder / f'broker-{len(self._started)}', *entries(HERE / 'settings'), *self._settings, port=new_port())
        if config:
            node.command = [self.executable, 'serve', '--data', node.data, '--config', config]
        self._started.append(node)
        node.start()
        return node


@contextlib.contextmanager
def _time_limit() -> Iterator[None]:
    def interrupt(*_: object) -> None:
        raise _Late
    signal.signal(signal.SIGALRM, interrupt)
    # It repeats, because the clean-up of a scenario can hang too.
    signal.setitimer(signal.ITIMER_REAL, SCENARIO_S, 1)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)


def _first_free_port() -> int:
    for first in random.choices(allowed_ports(SECURE_PORTS)[:-PORTS_IN_A_ROW:PORTS_IN_A_ROW], k=100):
        with contextlib.suppress(OSError):
            for port in range(first, first + PORTS_IN_A_ROW):
                socket.create_server(('127.0.0.1', port)).close()
            return first
    raise AssertionError('no free ports')
