import contextlib
import os
import pathlib
import shutil
import tempfile

import pytest
from fencepost_harness import programs
from fencepost_harness.enclosure import Enclosure, cannot_run, network_of
from fencepost_harness.release import NEWEST

from . import build
from .machine import INSTALL, Machine, prepare


@pytest.fixture(scope='session')
def built(_lab):
    """Whatever needs a download, because the tests have no route out."""
    if os.geteuid() != 0 or not shutil.which('apt-get'):
        cannot_run('they need root on Debian or Ubuntu')
    for program in ('podman', 'crun'):
        programs.debian(program)
    programs.debian('iproute2', pathlib.Path('/sbin/ip'))
    _lab.release(NEWEST)
    with tempfile.TemporaryDirectory() as folder:
        yield build.debian(), build.package(_lab.executable, pathlib.Path(folder))


@pytest.fixture
def new_machine(lab, built):
    """Boots a machine and installs the package. The test's clients are on the machines' network."""
    machines = []

    def start():
        machine = Machine(enclosure, pathlib.Path(folder, f'machine-{len(machines)}'), *built)
        machine.boot()
        machines.append(machine)
        machine.sh(f'{INSTALL}; fencepost health')
        return machine
    with tempfile.TemporaryDirectory() as folder, contextlib.closing(Enclosure('systemd')) as enclosure, network_of(enclosure.pid):
        prepare(enclosure)
        yield start
        if lab.has_failed():
            for machine in machines:
                print(machine.journal('-n 40'))


@pytest.fixture
def machine(new_machine):
    return new_machine()
