"""The time and the memory that a command takes."""
import contextlib
import os
import subprocess
import time
from collections.abc import Mapping
from typing import IO, NamedTuple

from . import machine

POLL_S = 0.01


class Cost(NamedTuple):
    seconds: float
    peak_mib: float


def cost(*command: object, environment: Mapping[str, str] | None = None, output: IO[str] | None = None) -> Cost:
    """Polls the peak, because the one that `wait4` reports includes this process's memory from before the `exec`."""
    began = time.monotonic()
    peak_mib = 0.0
    with subprocess.Popen(list(map(str, command)), env=environment, stdin=subprocess.DEVNULL, stdout=output or subprocess.DEVNULL) as process:
        try:
            while process.poll() is None:
                with contextlib.suppress(AssertionError, OSError):
                    peak_mib = machine.memory_mib([process.pid], 'VmHWM')
                time.sleep(POLL_S)
        finally:
            process.kill()
    assert process.returncode == 0, f'{command} exited with status {process.returncode}'
    return Cost(time.monotonic() - began, peak_mib)


def cost_after_sync(*command: object) -> Cost:
    """Earlier writes do not count against it."""
    os.sync()
    return cost(*command)
