"""The commands of `fencepost backup` on one store."""
import json
import pathlib
import shutil
import subprocess
import time
from collections.abc import Sequence
from typing import Any

from fencepost_harness.bucket import environment
from fencepost_harness.lab import RUN_S, Lab
from fencepost_harness.process import Node
from fencepost_harness.waiting import until


class Store:
    """Each command gets `variables`, and has `launcher` before it."""

    def __init__(self, lab: Lab, location: str | pathlib.Path, launcher: Sequence[str] = (), **variables: str) -> None:
        self.lab = lab
        self.location = location
        self.launcher = launcher
        # A backup remembers its stores there, and would miss those of an earlier run.
        self.environment = environment(XDG_STATE_HOME=str(lab.folder / 'state'), **variables)
        self.writers: list[Node] = []

    def call(self, verb: str, *arguments: object, status: int = 0) -> subprocess.CompletedProcess[str]:
        done = subprocess.run(self.command(verb, *arguments), env=self.environment, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=RUN_S)
        assert done.returncode == status, f'{" ".join(done.args)} exited with {done.returncode}:\n{done.stdout}{done.stderr}'
        return done

    def view(self, verb: str, *arguments: object) -> Any:
        return json.loads(self.call(verb, *arguments, '-o', 'json').stdout)['data']

    def take(self, bootstrap: str, *arguments: object) -> int:
        return int(self.view('take', '-b', bootstrap, *arguments)['point'])

    def points(self, after_s: float = 0) -> list[int]:
        return [one['point'] for one in self.view('list') if one['time_ms'] > 1000 * after_s]

    def restore(self, data: pathlib.Path, *arguments: object) -> None:
        """Destroys the directory first."""
        shutil.rmtree(data, ignore_errors=True)
        self.call('restore', '--data', data, *arguments)

    def run(self, bootstrap: str, *arguments: object, every: str = '500ms') -> Node:
        """Starts `backup run`. It is a `Node`, so that a failure shows its log."""
        writer = self.lab.adopt(Node(self.lab.executable, self.lab.folder / f'writer-{len(self.writers)}'))
        writer.command = [*self.command('run', '-b', bootstrap, '--every', every, *arguments)]
        writer.spawn(env=self.environment)
        self.writers.append(writer)
        return writer

    def advance(self, count: int = 2) -> None:
        """Waits for this many new points. Of two, one was cut wholly after this call."""
        began_s = time.time()
        seen: set[int] = set()

        def has_advanced() -> bool:
            if not all(writer.alive() for writer in self.writers):
                raise RuntimeError('`backup run` has exited')
            seen.update(self.points(began_s))
            return len(seen) >= count
        until(f'{count} new points', has_advanced)

    def kill_writers(self) -> None:
        while self.writers:
            self.writers.pop().kill()

    def command(self, verb: str, *arguments: object) -> list[str]:
        return [*self.launcher, *map(str, (self.lab.executable, 'backup', verb, self.location, *arguments))]
