"""A Flink job copies a topic. After a kill it resumes from its newest checkpoint, and commits the transactions that are prepared in it."""
import pytest
from fencepost_harness import programs

from .stage import Stage


@pytest.mark.check('flink')
def test_a_job_is_exact_through_kills(lab):
    stage = Stage(lab)

    def command():
        complete = [file.parent for file in lab.folder.glob('checkpoints/*/chk-*/_metadata')]
        newest = sorted(complete, key=lambda folder: int(folder.name.removeprefix('chk-')))[-1:]
        java, *rest = programs.java('fencepost.flink.Copy', 'frameworks/flink')
        return [java, f'-Djava.io.tmpdir={lab.folder}', *rest, stage.bootstrap, *(path.as_uri() for path in [lab.folder / 'checkpoints', *newest])]
    stage.start(command)
    stage.run_through_kills(stage.produce)
