"""Keeps one Kubernetes running until it is interrupted, for test runs with --kept FOLDER. With a command, runs that on its network instead."""
import argparse
import contextlib
import pathlib
import signal
import subprocess
import sys

import pytest

from .installation import VERSIONS
from .system import Kubernetes, running

parser = argparse.ArgumentParser(prog='python -m kubernetes', description=__doc__)
parser.add_argument('--version', choices=VERSIONS, default=VERSIONS[0])
parser.add_argument('--pools', type=int, default=1, help='how many pools of four nodes it has')
parser.add_argument('folder', type=pathlib.Path, help='a new folder for its files')
parser.add_argument('command', nargs=argparse.REMAINDER)
options = parser.parse_args()
folder = options.folder.resolve()

if options.command:
    with Kubernetes(folder).reached():
        sys.exit(subprocess.run(options.command).returncode)
signal.signal(signal.SIGTERM, signal.default_int_handler)
try:
    with contextlib.suppress(KeyboardInterrupt), running(folder, options.version, options.pools):
        print(f'Kubernetes {options.version} is ready for --kept={folder}', flush=True)
        signal.pause()
except pytest.exit.Exception as refusal:
    sys.exit(refusal.msg)
