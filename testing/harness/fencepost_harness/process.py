"""The launcher that every Python script uses to run a broker: Fencepost, or Apache Kafka behind the same command line (kafka.sh)."""
import pathlib
import random
import re
import select
import signal
import socket
import subprocess
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / 'conformance'))

import kprobe as k  # noqa: E402
from kprobe import UpdateFeaturesRequest  # noqa: E402

KAFKA = pathlib.Path(__file__).resolve().parent / 'kafka.sh'
START_S, STOP_S, POLL_S = 180, 60, 0.02
# Below the ephemeral range, so that no client takes the port while the broker restarts.
PORTS = range(20_000, 32_000)


def free_port():
    """An unused port."""
    for port in random.sample(PORTS, 100):
        with socket.socket() as one:
            try:
                one.bind(('127.0.0.1', port))
                return port
            except OSError:
                continue
    raise AssertionError('no free port')


class NotStarted(Exception):
    """The broker exited during startup, or startup timed out."""


class Node:
    """A broker that can be restarted on the same directory and port. As a context manager it kills the broker on exit.

    `settings` are `key=value` strings. The broker's stderr is appended to `log`, by default a file beside the directory.
    """

    def __init__(self, executable, data, *settings, port=None, log=None):
        self.port, self.process, self.began = port or free_port(), None, None
        self.bootstrap = f'127.0.0.1:{self.port}'
        self.configure(executable, data, *settings, log=log)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.kill()

    def configure(self, executable, data, *settings, log=None):
        """Sets what the next start runs."""
        self.log = pathlib.Path(log or f'{data}.log')
        self.command = [executable, 'serve', '--data', data, '--listen', self.bootstrap]
        self.command += [part for setting in settings for part in ('-X', setting)]

    def start(self, **options):
        """Starts the broker and returns a client as soon as the port is open."""
        self.spawn(**options)
        self.wait_for_port()
        return self.probe()

    def spawn(self, stderr=None, **options):
        """Starts the process without waiting. The options are those of Popen."""
        self.log.parent.mkdir(parents=True, exist_ok=True)
        with self.log.open('ab') as log:
            self.began = time.monotonic()
            self.process = subprocess.Popen(self.command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=stderr or log, **options)

    def wait_until(self, condition, limit_s=START_S, poll_s=POLL_S):
        """Polls a condition during startup. Returns the seconds since the process was started."""
        while not condition():
            if not self.alive():
                raise NotStarted(f'the broker exited with status {self.process.returncode}: {self.tail()}')
            if time.monotonic() > self.began + limit_s:
                raise NotStarted(f'the broker did not start within {limit_s} s: {self.tail()}')
            time.sleep(poll_s)
        return time.monotonic() - self.began

    def wait_for_port(self, limit_s=START_S, poll_s=POLL_S):
        """Waits until the port accepts a connection."""
        def accepts():
            with socket.socket() as one:
                one.settimeout(1)
                return one.connect_ex(('127.0.0.1', self.port)) == 0
        return self.wait_until(accepts, limit_s, poll_s)

    def wait_for_ready_line(self, limit_s=START_S):
        """Waits for the ready line and takes the address from it, because kafka.sh keeps the port of a directory's first start."""
        seconds = self.wait_until(lambda: select.select([self.process.stdout], [], [], POLL_S)[0], limit_s, 0)
        ready = re.match(r'fencepost ready (.*:(\d+))', self.process.stdout.readline().decode())
        if not ready:
            raise NotStarted(f'the broker printed no ready line: {self.tail()}')
        self.bootstrap, self.port = ready[1], int(ready[2])
        return seconds

    def alive(self):
        return self.process is not None and self.process.poll() is None

    def output(self):
        """The broker's log without color codes."""
        return re.sub(r'\x1b\[\d*m', '', self.log.read_text(errors='replace'))

    def tail(self):
        return '\n'.join(self.output().splitlines()[-25:])

    def probe(self):
        """A raw client on a new connection."""
        return k.Probe('127.0.0.1', self.port)

    def set_level(self, level):
        """Raises or lowers `transaction.version`, and waits until the broker shows it."""
        probe, deadline = self.probe(), time.monotonic() + START_S
        now = probe.features().get('transaction.version', 0)
        if now != level:
            update = UpdateFeaturesRequest.FeatureUpdateKey(feature='transaction.version', max_version_level=level,
                                                            upgrade_type=1 if level > now else 2)
            probe.conn.call(UpdateFeaturesRequest[2](timeout_ms=30000, feature_updates=[update], validate_only=False))
        while (shown := probe.features().get('transaction.version', 0)) != level:
            if time.monotonic() > deadline:
                raise AssertionError(f'transaction.version is {shown}, not {level}')
            time.sleep(POLL_S)

    def end(self, how=signal.SIGKILL, limit_s=STOP_S):
        """Sends a signal and returns the exit status. Raises subprocess.TimeoutExpired if the process does not exit in time."""
        self.process.send_signal(how)
        return self.process.wait(limit_s)

    def stop(self):
        """Shuts the broker down and checks its exit status. A JVM reports the signal even after a clean shutdown."""
        status = self.end(signal.SIGTERM)
        assert status in (0, 128 + signal.SIGTERM, -signal.SIGTERM), f'the broker exited with status {status}: {self.tail()}'

    def kill(self):
        """Kills the broker if it is running."""
        if self.alive():
            self.end()
