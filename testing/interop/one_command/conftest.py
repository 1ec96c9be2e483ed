import pathlib
import tempfile

import pytest

from .machine import Machine


@pytest.fixture
def machine(lab):
    home = tempfile.TemporaryDirectory(prefix='one-command-')
    lab.defer(home.cleanup)
    return Machine(lab, pathlib.Path(home.name))
