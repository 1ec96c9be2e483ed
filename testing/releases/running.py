"""A broker of any release as a process on the loopback address, and a command line that talks to it."""

import json
import signal
import socket
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

PATIENCE_S = 120


class Broken(Exception):
    """A promise does not hold, or the binary did not do what it was asked."""


def run(binary: Path, *arguments: str) -> str:
    """The stdout of a command that must succeed. It sees none of the user's variables."""
    done = subprocess.run([binary, *arguments], env={}, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=PATIENCE_S)
    if done.returncode != 0:
        raise Broken(f"`fencepost {' '.join(arguments)}` exits with {done.returncode}:\n{done.stdout}{done.stderr}")
    return done.stdout


def until(what: str, holds: Callable[[], bool]) -> None:
    end = time.monotonic() + PATIENCE_S
    while not holds():
        if time.monotonic() > end:
            raise Broken(f"this never happens: {what}")
        time.sleep(0.05)


def compare(expected: dict[str, Any], found: dict[str, Any]) -> None:
    wrong = [f"{name}:\n  expected {value}\n  found    {found.get(name)}" for name, value in expected.items() if found.get(name) != value]
    if wrong:
        raise Broken("\n".join(wrong))


def only(row: dict[str, Any], fields: str) -> dict[str, Any]:
    return {field: row[field] for field in fields.split()}


def free_address() -> str:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return f"127.0.0.1:{probe.getsockname()[1]}"


@dataclass
class Broker:
    process: subprocess.Popen[str]
    address: str
    # The binary whose commands talk to the broker. The oldest release has none of its own.
    client: Path
    log: Path

    def call(self, line: str, *more: str) -> Any:
        """The `data` of a command's JSON. `line` is split at blanks."""
        return json.loads(run(self.client, *line.split(), *more, "-b", self.address, "-o", "json"))["data"]

    def raw(self, api: str, to: str, **request: Any) -> Any:
        """The response to one request. The command fails if it has an error code."""
        return json.loads(run(self.client, "raw", api, json.dumps(request), "--to", to, "-b", self.address))

    def stop(self) -> None:
        self.process.send_signal(signal.SIGTERM)
        if self.process.wait(PATIENCE_S) != 0:
            raise Broken(f"the broker does not stop cleanly:\n{self.log.read_text()}")

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()


@contextmanager
def started(binary: Path, client: Path, command: Sequence[str], settings: Mapping[str, str], cwd: Path | None = None) -> Iterator[Broker]:
    """Runs `serve` or `dev` until the block ends. Relative paths in the command and the settings begin at `cwd`."""
    options = [word for key, value in settings.items() for word in ("-X", f"{key}={value}")]
    any_port = ["--port", "0"] if command[0] == "dev" else ["--listen", "127.0.0.1:0"]
    line = [str(binary), *command, *any_port, *options]
    with (
        tempfile.NamedTemporaryFile() as log,
        subprocess.Popen(line, cwd=cwd, env={}, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=log.file, text=True) as process,
    ):
        try:
            assert process.stdout
            ready = process.stdout.readline().split()
            if ready[:2] != ["fencepost", "ready"]:
                raise Broken(f"the broker does not start: {ready}\n{Path(log.name).read_text()}")
            yield Broker(process, ready[2], client, Path(log.name))
        finally:
            process.kill()
