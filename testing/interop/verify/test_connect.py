"""`fencepost verify` tells a connector's work from its worker's housekeeping. The tests in `ecosystem` run the real programs."""
import json
import pathlib
import subprocess
import sys

import pytest

pytestmark = [pytest.mark.only_ours, pytest.mark.quick]
WORKER = pathlib.Path(__file__).parent / 'programs' / 'like_connect.py'


def verify(lab, fault, code, *traits):
    options = ['--in-command=cat >> "$FENCEPOST_RUN_DIR/lines"', '--out=lines', '--ignore-topic=history.*', f'--fault={fault}']
    command = [lab.executable, 'verify', '--strict', '-o=json', '--logs', lab.folder, *options, '--', sys.executable, '-B', WORKER, *traits]
    done = subprocess.run(command, stdout=subprocess.PIPE, text=True)
    assert done.returncode == code, done.stdout
    [run] = json.loads(done.stdout)['data']['runs']
    return run


def test_a_correct_source_passes_although_its_task_fails(lab):
    assert verify(lab, 'abortable-error:EndTxn', 0)['status'] == 'passed'


def test_a_source_without_transactions_duplicates(lab):
    run = verify(lab, 'kill-after:Produce', 1, 'at-least-once')
    assert run['finding'] == 'duplicate' and 'exactly.once.source.support=enabled' in run['likely_mistake'], run


def test_a_task_that_cannot_start_is_named(lab):
    assert verify(lab, 'kill-first', 5, 'broken')['reason'].endswith('even without faults: no such file')
