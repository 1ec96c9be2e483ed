"""The backup of a standalone node."""
import sys

import pytest
from pipelines import PROGRAMS, go_program, java_program

from .drill import Drill

pytestmark = pytest.mark.only_ours


@pytest.mark.quick
def test_applications_resume_exactly_after_a_restore(lab, store):
    drill = Drill(lab, store)
    drill.take()
    store.run(drill.bootstrap)
    drill.applications.await_cleaning()
    drill.advance()
    drill.destroy()
    drill.recover()


def test_streams_and_three_clients_resume_exactly(lab, store):
    drill = Drill(lab, store, programs={'streams': java_program(lab, 'CountingStream'), 'java': java_program(lab, 'CopyingLoop'),
                                        'librdkafka': [sys.executable, '-B', PROGRAMS / 'copying_loop.py'], 'franz-go': go_program()})
    store.run(drill.bootstrap)
    drill.applications.await_cleaning()
    drill.advance(10)
    drill.destroy()
    drill.recover(older=lab.rounds(6))


def test_run_outlives_a_kill_of_its_source(lab, store):
    drill = Drill(lab, store)
    store.run(drill.bootstrap)
    drill.advance()
    drill.source[0].restart()
    drill.advance()
    drill.destroy()
    drill.recover()
