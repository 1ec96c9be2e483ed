"""One broker as a child process: Fencepost, or Apache Kafka behind the same command line (kafka.sh)."""
import collections
import contextlib
import importlib
import os
import pathlib
import random
import re
import select
import signal
import socket
import subprocess
import time
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Any, TypeVar

from .waiting import WAIT_S, equal, until

if TYPE_CHECKING:
    from .client import Client

START_S = 180
STOP_S = 60
POLL_S = 0.02
# Below the ephemeral range, so that no client takes the port while the broker restarts.
PORTS = range(20_000, 32_000)

Path = str | pathlib.Path
AnyNode = TypeVar('AnyNode', bound='Node')
_taken_ports: set[int] = set()
# A broker that starts or restarts leaves its TCP port free. The UDP port of that number tells other test processes that it is taken.
_claims: collections.deque[socket.socket] = collections.deque()
CLAIMS_MAX = 128


def allowed_ports(usual: range) -> range:
    """FENCEPOST_TEST_PORTS=FIRST-LAST keeps a run apart from others on the machine."""
    first, _, last = os.environ.get('FENCEPOST_TEST_PORTS', '').partition('-')
    return range(int(first), int(last) + 1) if first else usual


def free_port() -> int:
    """An unused port."""
    for port in random.choices(allowed_ports(PORTS), k=100):
        with socket.socket() as one:
            try:
                one.bind(('127.0.0.1', port))
                return port
            except OSError:
                continue
    raise AssertionError('no free port')


def new_port() -> int:
    """An unused port that this function has not returned before, nor lately in another process."""
    for _ in range(1000):
        if (port := free_port()) not in _taken_ports and _claim(port):
            _taken_ports.add(port)
            return port
    raise AssertionError('no new port')


def _claim(port: int) -> bool:
    claim = socket.socket(type=socket.SOCK_DGRAM)
    try:
        claim.bind(('127.0.0.1', port))
    except OSError:
        claim.close()
        return False
    _claims.append(claim)
    if len(_claims) > CLAIMS_MAX:
        _claims.popleft().close()
    return True


class NotStarted(Exception):
    """The broker exited during startup, or startup timed out."""


class Node:
    """A broker that can be restarted on the same directory and port. As a context manager it kills the broker on exit.

    `settings` are `key=value` strings. The broker's stderr is appended to `log`, by default a file beside the directory.
    Every start passes `options` to Popen, and puts `launcher` before the command.
    """

    def __init__(self, executable: Path, data: Path, *settings: str, port: int | None = None, log: Path | None = None) -> None:
        self.host = '127.0.0.1'
        self.port = port or free_port()
        self.process: subprocess.Popen[bytes] | None = None
        self.options: dict[str, Any] = {}
        self.launcher: list[str] = []
        self.began = 0.0
        self.bootstrap = f'127.0.0.1:{self.port}'
        self.configure(executable, data, *settings, log=log)

    def __enter__(self: AnyNode) -> AnyNode:
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()

    def configure(self, executable: Path, data: Path, *settings: str, log: Path | None = None) -> None:
        """Sets what the next start runs."""
        self.data = pathlib.Path(data)
        self.log = pathlib.Path(log or f'{data}.log')
        self.command: list[Path] = [executable, 'serve', '--data', data, '--listen', self.bootstrap]
        self.command += [part for setting in settings for part in ('-X', setting)]

    def spawn(self, **options: Any) -> None:
        """Starts the process without waiting. The options are those of Popen."""
        options = self.options | options
        self.log.parent.mkdir(parents=True, exist_ok=True)
        with self.log.open('ab') as log:
            self.began = time.monotonic()
            options['stderr'] = options.get('stderr') or log
            self.process = subprocess.Popen([*self.launcher, *self.command], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, **options)

    def start(self) -> None:
        """Starts the broker, and waits until it is ready."""
        self.spawn()
        self.wait_for_ready_line()

    def restart(self, how: int = signal.SIGKILL) -> None:
        self.end(how)
        self.start()

    def child(self) -> subprocess.Popen[bytes]:
        assert self.process, 'the broker was never started'
        return self.process

    def wait_until(self, condition: Callable[[], object], limit_s: float = START_S, poll_s: float = POLL_S) -> float:
        """Polls a condition during startup. Returns the seconds since the process was started."""
        while not condition():
            if not self.alive():
                raise NotStarted(f'the broker exited with status {self.child().returncode}: {self.tail()}')
            if time.monotonic() > self.began + limit_s:
                raise NotStarted(f'the broker did not start within {limit_s} s: {self.tail()}')
            time.sleep(poll_s)
        return time.monotonic() - self.began

    def wait_for_port(self, limit_s: float = START_S, poll_s: float = POLL_S) -> float:
        """Waits until the port accepts a connection."""
        def accepts() -> bool:
            with socket.socket() as one:
                one.settimeout(1)
                return one.connect_ex((self.host, self.port)) == 0
        return self.wait_until(accepts, limit_s, poll_s)

    def wait_for_ready_line(self, limit_s: float = START_S) -> float:
        """Waits for the ready line and takes the address from it, because kafka.sh keeps the port of a directory's first start."""
        stdout = self.child().stdout
        assert stdout
        seconds = self.wait_until(lambda: select.select([stdout], [], [], POLL_S)[0], limit_s, 0)
        ready = re.match(r'fencepost ready (\S*:(\d+))', stdout.readline().decode())
        if not ready:
            raise NotStarted(f'the broker printed no ready line: {self.tail()}')
        self.bootstrap = ready[1]
        self.port = int(ready[2])
        return seconds

    def alive(self) -> bool:
        return self.process is not None and self.process.poll() is None

    def output(self) -> str:
        """The broker's log without color codes."""
        return re.sub(r'\x1b\[\d*m', '', self.log.read_text(errors='replace'))

    def tail(self) -> str:
        return '\n'.join(self.output().splitlines()[-25:])

    def connect(self, timeout_s: float = WAIT_S) -> 'Client':
        """A raw client on a new connection."""
        # It needs kafka-python, and testing/releases starts its brokers with a Python that has no packages.
        from .client import Client
        return Client(self.port, timeout_s)

    @contextlib.contextmanager
    def slow_syncs(self, seconds: float) -> Iterator[None]:
        """Within the block, each sync of the running process takes this much longer."""
        delay = f'inject=fsync,fdatasync:delay_enter={round(seconds * 1000)}ms'
        with subprocess.Popen(['strace', '-qqf', '-o', '/dev/null', '-p', str(self.child().pid), '-e', 'trace=fsync,fdatasync', '-e', delay]) as tracer:
            try:
                yield
            finally:
                tracer.terminate()

    def probe(self) -> Any:
        """The conformance suite's probe on a new connection. Unlike `connect`, it can send what no client would."""
        return importlib.import_module('kprobe').Probe('127.0.0.1', self.port)

    def set_level(self, level: int) -> None:
        """Raises or lowers `transaction.version`, and waits until the broker shows it."""
        with self.connect() as client:
            if client.feature('transaction.version') != level:
                client.set_feature('transaction.version', level)
            until('transaction.version', lambda: equal(client.feature('transaction.version'), level))

    def end(self, how: int = signal.SIGKILL, limit_s: float = STOP_S) -> int:
        """Sends a signal and returns the exit status. Raises subprocess.TimeoutExpired if the process does not exit in time."""
        self.child().send_signal(how)
        return self.child().wait(limit_s)

    def stop(self) -> None:
        """Shuts the broker down and checks its exit status. A JVM reports the signal even after a clean shutdown."""
        status = self.end(signal.SIGTERM)
        assert status in (0, 128 + signal.SIGTERM, -signal.SIGTERM), f'the broker exited with status {status}: {self.tail()}'

    def kill(self) -> None:
        """Kills the broker if it is running."""
        if self.alive():
            self.end()
