import sys

import pytest
from fencepost_harness.paths import INTEROP

from .store import Store

# For the applications of pipelines.py. That folder is no package.
sys.path.append(str(INTEROP / 'exactly_once'))


@pytest.fixture
def store(lab):
    return Store(lab, lab.folder / 'store')
