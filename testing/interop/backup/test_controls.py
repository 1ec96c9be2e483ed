"""The judge tells a good copy of the files from a bad one."""
import shutil
import subprocess

import pytest

from .drill import SOURCE, Drill

pytestmark = pytest.mark.only_ours


@pytest.fixture
def drill(lab, store):
    """The source has no journal. One that spans the whole copy would bring logs this small back to one instant."""
    return Drill(lab, store, lab.broker(*SOURCE, 'fencepost.durability=page-cache'))


def start_copy(drill):
    drill.restored.start()
    drill.end_transactions(drill.restored.bootstrap)
    return drill.restored.bootstrap


def test_a_stopped_copy_passes(drill):
    [source] = drill.source
    drill.applications.await_cleaning()
    drill.note_confirmed()
    source.stop()
    shutil.copytree(source.data, drill.restored.data)
    source.start()
    drill.destroy()
    drill.resume(start_copy(drill))


def test_a_live_copy_fails(drill):
    """The pause stands for the time that `cp -r` spends on large logs.

    Each half is copied between transactions. An open one could hang in the copy for ever, and hide the records that the judge must find.
    """
    [source] = drill.source
    files = set(source.data.iterdir())
    late = {path for path in files if path.name.startswith(('debits-', 'counted-'))}
    drill.restored.data.mkdir()
    for paths in (files - late, late):
        drill.applications.kill()
        drill.end_transactions(source.bootstrap)
        # It may complain of files that vanish.
        subprocess.run(['cp', '-r', *sorted(paths), drill.restored.data], check=False)
        drill.applications.start(source.bootstrap)
    drill.destroy()
    assert drill.faults(start_copy(drill)).keys() >= {'torn transfers', 'counted: too many', 'counts: missing'}
