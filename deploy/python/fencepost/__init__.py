"""Runs `fencepost dev`, a Kafka-compatible broker for tests. With pytest, use the fixture `fencepost_broker`."""
import contextlib
import dataclasses
import importlib.metadata
import json
import os
import pathlib
import re
import selectors
import subprocess
from collections.abc import Iterator

__all__ = ['Broker', 'FencepostError', 'dev', 'executable']

_STOP_S = 30
# Such variables are meant for the user's own cluster and terminal. An advertised listener would send a test's records there.
_WITHHELD = re.compile('FENCEPOST_|KAFKA_(CFG_)?(ADVERTISED_LISTENERS|ZOOKEEPER_)')
_INHERITED = {'FENCEPOST_LOG', 'FENCEPOST_LOG_FORMAT', 'FENCEPOST_KAFKA', 'FENCEPOST_MIRROR', 'FENCEPOST_CACHE'}


class FencepostError(Exception):
    """The broker did not start, or a command failed."""


@dataclasses.dataclass(frozen=True)
class Broker:
    """`bootstrap` is the value for `bootstrap.servers`, and `admin` the URL of the console and the fault API."""

    bootstrap: str
    admin: str

    def run(self, *arguments: str, timeout_s: float = 60) -> str:
        """Runs a command against this broker, such as `run('fault', 'advance', '15m')`, and returns its stdout."""
        environment = _environment() | {'FENCEPOST_BROKERS': self.bootstrap, 'FENCEPOST_ADMIN': self.admin}
        done = subprocess.run([executable(), *arguments], env=environment, stdin=subprocess.DEVNULL, capture_output=True,
                              encoding='utf-8', errors='replace', timeout=timeout_s)
        if done.returncode:
            raise FencepostError(f'fencepost exited with status {done.returncode}: {done.stdout}{done.stderr}')
        return done.stdout


@contextlib.contextmanager
def dev(*options: str, timeout_s: float = 120) -> Iterator[Broker]:
    """A broker on free ports, with these options of `fencepost dev`. It logs to stderr, and ends with the block or this process."""
    command = [str(executable()), 'dev', '--port=0', '--exit-with-stdin', '--output=json', *options]
    with subprocess.Popen(command, env=_environment(), stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        try:
            yield _wait_until_ready(process, timeout_s)
        finally:
            process.terminate()
            try:
                process.wait(_STOP_S)
            finally:
                process.kill()


def executable() -> pathlib.Path:
    """The `fencepost` that came with this package. It need not be on the PATH."""
    recorded = [pathlib.Path(file.locate()) for file in importlib.metadata.files('fencepost') or [] if file.name == 'fencepost']
    # `pip install --target` moves it after recording its place.
    for path in [pathlib.Path(__file__).parents[1] / 'bin/fencepost', *recorded]:
        if path.is_file():
            return path.resolve()
    raise FencepostError('the executable is missing; install the wheel again')


def _environment() -> dict[str, str]:
    return {name: value for name, value in os.environ.items() if name in _INHERITED or not _WITHHELD.match(name)}


def _wait_until_ready(process: subprocess.Popen[bytes], timeout_s: float) -> Broker:
    assert process.stdout
    with selectors.DefaultSelector() as selector:
        selector.register(process.stdout, selectors.EVENT_READ)
        if not selector.select(timeout_s):
            raise FencepostError(f'fencepost dev was not ready within {timeout_s} s')
    try:
        ready = json.loads(process.stdout.readline())['data']
        return Broker(ready['bootstrap'], ready['admin'])
    except (ValueError, KeyError):
        raise FencepostError('fencepost dev did not start; its stderr says why') from None
