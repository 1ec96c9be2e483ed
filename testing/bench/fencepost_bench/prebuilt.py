"""The client that sends prebuilt requests."""
import json
import pathlib
import subprocess

from fencepost_harness.waiting import WAIT_S

from .brokers import ClientFailed
from .results import Sample

ERROR_LINES = 3


def load(executable: pathlib.Path, bootstrap: str, *arguments: object, limit_s: float = WAIT_S) -> Sample:
    """Runs `fencepost bench load`."""
    command = [str(executable), 'bench', 'load', '--yes', '--output=json', f'--brokers={bootstrap}', '--timeout=1m', *map(str, arguments)]
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=limit_s)
    if done.returncode:
        raise ClientFailed(' '.join(done.stderr.splitlines()[:ERROR_LINES]))
    return {name: value for name, value in json.loads(done.stdout)['data'].items() if value is not None}
