"""Namespaces and cgroups of a test's own, with no route out, for programs that expect to own a machine: Kubernetes and systemd."""
import contextlib
import os
import pathlib
import subprocess
from collections.abc import Iterator
from typing import NoReturn
from unittest import mock

import pytest

ENCLOSE = pathlib.Path(__file__).resolve().with_name('enclose.sh')


def cannot_run(why: str) -> NoReturn:
    """Ends the whole run with one line. A skipped test would let a release pass unchecked."""
    pytest.exit(f'this machine cannot run these tests: {why}', pytest.ExitCode.USAGE_ERROR)


class Enclosure:
    """A command with the prefix `launcher` runs inside. All that runs there ends with `close`, or when this process exits."""

    def __init__(self, name: str) -> None:
        if os.geteuid() != 0:
            cannot_run('they need root, for namespaces and cgroups')
        # In a session of its own, the script outlives a kill of the test's process group, and removes the cgroups.
        self._holder = subprocess.Popen([ENCLOSE, name, 'bash', '-c', 'echo ready && read'], start_new_session=True,
                                        stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        assert self._holder.stdout
        if (line := self._holder.stdout.readline().strip()) != 'ready':
            self.close()
            cannot_run(f'they need namespaces and cgroups of their own: {line}')
        self.pid = _child(_child(self._holder.pid))
        self.launcher = launcher(self.pid)

    def close(self) -> None:
        if self._holder.returncode is None:
            self._holder.communicate()


def launcher(pid: int) -> list[str]:
    """The prefix of a command that runs in the enclosure whose first process this is."""
    return [str(ENCLOSE), '--join', str(pid)]


@contextlib.contextmanager
def network_of(pid: int, resolver: pathlib.Path | None = None) -> Iterator[None]:
    """Puts this thread, and the threads and programs that it starts, on an enclosure's network. `resolver` is their resolv.conf."""
    direct = {name: value for name, value in os.environ.items() if not name.lower().endswith('_proxy')}
    with contextlib.ExitStack() as undo:
        undo.enter_context(mock.patch.dict(os.environ, direct, clear=True))
        undo.enter_context(_returning('net'))
        with open(f'/proc/{pid}/ns/net') as network:
            os.setns(network)
        if resolver:
            undo.enter_context(_returning('mnt'))
            os.unshare(os.CLONE_NEWNS)
            subprocess.run(['mount', '--make-rprivate', '/'], check=True)
            subprocess.run(['mount', '--bind', resolver, '/etc/resolv.conf'], check=True)
        yield


@contextlib.contextmanager
def _returning(kind: str) -> Iterator[None]:
    """Returns this thread to its present namespace of that kind at the end."""
    directory = os.getcwd()
    with open(f'/proc/thread-self/ns/{kind}') as namespace:
        try:
            yield
        finally:
            # A thread cannot change its mount namespace while it shares its working directory with another.
            os.unshare(os.CLONE_FS)
            os.setns(namespace)
            os.chdir(directory)


def _child(pid: int) -> int:
    return int(subprocess.check_output(['pgrep', '--parent', str(pid)]))
