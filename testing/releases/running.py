"""A broker of any release as a process on the loopback address, and a command line that talks to it."""

import json
import signal
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "harness"))

from fencepost_harness.process import Node, NotStarted, new_port  # noqa: E402
from fencepost_harness.waiting import POLL_S, within  # noqa: E402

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
    if not within(PATIENCE_S, holds, POLL_S):
        raise Broken(f"this never happens: {what}")


def compare(expected: dict[str, Any], found: dict[str, Any]) -> None:
    wrong = [f"{name}:\n  expected {value}\n  found    {found.get(name)}" for name, value in expected.items() if found.get(name) != value]
    if wrong:
        raise Broken("\n".join(wrong))


def only(row: dict[str, Any], fields: str) -> dict[str, Any]:
    return {field: row[field] for field in fields.split()}


def free_address() -> str:
    return f"127.0.0.1:{new_port()}"


class Broker(Node):
    # The binary whose commands talk to the broker. The oldest release has none of its own.
    client: Path

    def call(self, line: str, *more: str) -> Any:
        """The `data` of a command's JSON. `line` is split at blanks."""
        return json.loads(run(self.client, *line.split(), *more, "-b", self.bootstrap, "-o", "json"))["data"]

    def raw(self, api: str, to: str, **request: Any) -> Any:
        """The response to one request. The command fails if it has an error code."""
        return json.loads(run(self.client, "raw", api, json.dumps(request), "--to", to, "-b", self.bootstrap))

    def stop(self) -> None:
        if self.end(signal.SIGTERM, PATIENCE_S) != 0:
            raise Broken(f"the broker does not stop cleanly:\n{self.output()}")


@contextmanager
def started(binary: Path, client: Path, command: Sequence[str], settings: Mapping[str, str], cwd: Path | None = None) -> Iterator[Broker]:
    """Runs `serve` or `dev` until the block ends. Relative paths in the command and the settings begin at `cwd`."""
    options = [word for key, value in settings.items() for word in ("-X", f"{key}={value}")]
    any_port = ["--port", "0"] if command[0] == "dev" else ["--listen", "127.0.0.1:0"]
    with tempfile.NamedTemporaryFile() as log, Broker(binary, "data", log=log.name) as broker:
        broker.client = client
        broker.command = [binary, *command, *any_port, *options]
        broker.spawn(cwd=cwd, env={})
        try:
            broker.wait_for_ready_line()
        except NotStarted as error:
            raise Broken(str(error)) from None
        yield broker
