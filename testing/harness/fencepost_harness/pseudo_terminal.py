"""Runs a program as a person would."""
import contextlib
import os
import subprocess
from collections.abc import Mapping, Sequence

from .lab import RUN_S
from .waiting import WAIT_S, background


def on_terminal(command: Sequence[str], environment: Mapping[str, str]) -> str:
    """What a program that must succeed writes to a terminal, without colors."""
    ours, theirs = os.openpty()

    def read() -> str:
        shown = bytearray()
        # Linux reports the end as an error.
        with open(ours, 'rb', buffering=0) as screen, contextlib.suppress(OSError):
            while part := screen.read(1 << 16):
                shown += part
        return shown.decode().replace('\r\n', '\n')
    reading = background(read)
    try:
        done = subprocess.run(command, env={**environment, 'NO_COLOR': '1'}, stdin=subprocess.DEVNULL, stdout=theirs, stderr=theirs, timeout=RUN_S)
    finally:
        os.close(theirs)
    assert done.returncode == 0, f'{" ".join(command)} exited with {done.returncode}:\n{reading.result(WAIT_S)}'
    return reading.result(WAIT_S)
