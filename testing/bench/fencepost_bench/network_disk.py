"""One Fencepost node on an ext4 of its own, whose syncs take as long as those of a network disk."""
import contextlib
import dataclasses
import os
import pathlib
import shutil
import subprocess
from collections.abc import Callable

import pytest
from fencepost_harness.disk import MIB, Disk
from fencepost_harness.process import Node, new_port

from . import limits
from .brokers import Brokers

SYNC_DELAY_US = 1000
IMAGE_BYTES = 2048 * MIB
MEASURED_SYNCS_S = 0.3


@dataclasses.dataclass
class Owner:
    """What a `Disk` needs in place of a test."""

    folder: pathlib.Path
    stack: contextlib.ExitStack

    def defer(self, action: Callable[[], object]) -> None:
        self.stack.callback(action)

    def has_failed(self) -> bool:
        return False


class OnNetworkDisk(Brokers):
    """strace delays and records the syncs, and lets all other calls pass. The node and its disk end with `stack`."""

    def __init__(self, executable: pathlib.Path, folder: pathlib.Path, stack: contextlib.ExitStack, *settings: str) -> None:
        folder.mkdir(parents=True)
        try:
            self.disk = Disk(Owner(folder, stack), 'ext4', IMAGE_BYTES, image_bytes=IMAGE_BYTES)
        except pytest.fail.Exception as failure:
            raise OSError(failure.msg) from None
        self._trace = folder / 'syncs.txt'
        node = stack.enter_context(Node(executable, self.disk.data, *settings, port=new_port(), log=f'{folder}.log'))
        # Without setpriv, the broker would outlive a kill of strace.
        # strace stops a new thread at every call until that has made a traced one, so the first call of each thread is traced too.
        node.launcher = [*self.disk.launcher, 'strace', '-qqfy', '--seccomp-bpf', f'--output={self._trace}', '--trace=fsync,fdatasync,set_robust_list',
                         f'--inject=fsync,fdatasync:delay_exit={SYNC_DELAY_US}', 'setpriv', '--pdeathsig=KILL']
        node.start()
        super().__init__([node], folder)
        self._pid = int(subprocess.check_output(['pgrep', '--parent', str(node.child().pid)]))

    @property
    def pids(self) -> list[int]:
        return [self._pid]

    def sync_s(self) -> float:
        """The time of the cheapest durable write to its disk, with the delay."""
        path = self.disk.data / 'limit'
        try:
            return limits.sync_s(path, MEASURED_SYNCS_S) + SYNC_DELAY_US / 1e6
        finally:
            path.unlink(missing_ok=True)

    def journal_syncs(self) -> int:
        return self._trace.read_text().count('/fencepost.journal>')


def obstacle() -> str:
    """Why this machine can have no such node, or nothing."""
    return '' if os.geteuid() == 0 and shutil.which('strace') else 'a network disk needs root, a loop device and strace'
