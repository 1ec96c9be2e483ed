"""`fencepost verify` judges sinks and outboxes by their effect, on SQLite and on PostgreSQL."""
import json
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import tempfile

import pytest
from fencepost_harness import programs
from fencepost_harness.paths import ROOT
from fencepost_harness.process import new_port
from fencepost_harness.waiting import until

pytestmark = pytest.mark.only_ours
EXAMPLES = ROOT / 'examples/python'
VARIANT = f'python {pathlib.Path(__file__).parent}/programs/with_database.py'
POSTGRESQL = '17.6'
POST = 'curl -fsS --noproxy 127.0.0.1 --data-binary @- "http://127.0.0.1:$FENCEPOST_PORT"'
# The commands of the page: the sink and the outbox on SQLite, and then on PostgreSQL.
COMMANDS = re.findall(r'^fencepost verify (?:.*\\\n)+.*', (ROOT / 'examples/README.md').read_text(), re.MULTILINE)


def start_postgresql(lab):
    """Returns its URL. It refuses to run as root, and another user may be unable to enter the build directory."""
    folder = pathlib.Path(tempfile.mkdtemp())
    lab.defer(lambda: shutil.rmtree(folder))
    tools, port = programs.conda('postgresql', POSTGRESQL), new_port()
    unprivileged = ['unshare', '--map-user=65534'] if os.geteuid() == 0 else []
    lab.run([*unprivileged, tools / 'initdb', '--no-sync', '--auth=trust', '--encoding=UTF8', '--username=shop', folder])
    server = lab.spawn([*unprivileged, tools / 'postgres', '-D', folder, '-h', '127.0.0.1', '-p', port, '-k', folder])
    lab.defer(lambda: (server.send_signal(signal.SIGQUIT), server.wait()))
    url = f'postgresql://shop@127.0.0.1:{port}/postgres'
    until('PostgreSQL', lambda: subprocess.run([tools / 'pg_isready', '-q', '-d', url]).returncode == 0)
    return url


def verify(lab, database, shape, options='', kind=None, code=0, edit=lambda command: command):
    # The manual's commands call the executable `fencepost`, and the given file may have another name.
    links = pathlib.Path(tempfile.mkdtemp(dir=lab.folder))
    (links / 'fencepost').symlink_to(lab.executable)
    path = [links, pathlib.Path(sys.executable).parent, os.environ['PATH']]
    variables = {'PYTHONPATH': str(EXAMPLES), 'PYTHONDONTWRITEBYTECODE': '1', 'DATABASE_URL': ''}
    if database == 'postgresql':
        variables['DATABASE_URL'] = start_postgresql(lab)
        path.insert(2, programs.conda('postgresql', POSTGRESQL))
    else:
        programs.debian('sqlite3')
    [command] = [it for it in COMMANDS if it.endswith(f'{shape}.py') and ('psql' in it) == (database == 'postgresql')]
    before, application = edit(command).rsplit(' -- ', 1)
    line = f'{before} -o json --logs {lab.folder} {options} -- {f"{VARIANT} {kind}" if kind else application}'
    done = subprocess.run(line, shell=True, cwd=EXAMPLES, env=os.environ | variables | {'PATH': ':'.join(map(str, path))}, stdout=subprocess.PIPE, text=True)
    assert done.returncode == code, done.stdout
    return json.loads(done.stdout)['data']['runs']


def check_passed(runs):
    assert {run['status'] for run in runs} == {'passed'}, [run for run in runs if run['status'] != 'passed']
    assert {'kill-while-working', 'zombie', 'broker-crash'} <= {run['fault'] for run in runs}


@pytest.mark.parametrize('database', ['sqlite', 'postgresql'])
@pytest.mark.parametrize('shape', ['sink', 'outbox'])
def test_an_example_passes(lab, database, shape):
    for _ in range(lab.rounds(1)):
        check_passed(verify(lab, database, shape))


@pytest.mark.parametrize('shape, kind', [('sink', 'deduplicating'), ('outbox', 'locking')])
def test_another_right_application_passes(lab, shape, kind):
    check_passed(verify(lab, 'sqlite', shape, kind=kind))


def placing(by):
    return lambda command: command.replace('python outbox.py place', by)


def test_input_over_http_passes(lab):
    check_passed(verify(lab, 'sqlite', 'outbox', kind='web', edit=placing(POST)))


def test_a_script_waits_for_a_web_server_that_starts_late(lab):
    (lab.folder / 'post').write_text(POST)
    verify(lab, 'sqlite', 'outbox', '--fault kill-before:Produce', 'late-web', edit=placing(f'sh {lab.folder}/post'))


@pytest.mark.parametrize('shape, kind, fault, code', [
    ('outbox', 'web', 'kill-during-input', 0),
    ('outbox', 'dual-write', 'kill-during-input', 1),
    ('outbox', None, 'refused-write', 0),
    ('outbox', 'careless', 'refused-write', 1),
    ('outbox', 'careless', 'kill-after-delay', 1),
    ('outbox', 'leader', 'zombie', 0),
    ('sink', 'auto-commit', 'kill-after-delay', 1),
])
def test_one_fault_decides(lab, shape, kind, fault, code):
    place = f'{POST} --retry 30 --retry-delay 1 --retry-all-errors' if fault == 'kill-during-input' else 'python outbox.py place'
    [run] = verify(lab, 'sqlite', shape, f'--fault {fault} --stall-timeout 20s', kind, code, placing(place))
    assert bool(run['missing']) == bool(code) and run['finding'] != 'stall', run


def test_a_topic_that_the_command_fills_meets_the_faults(lab):
    options = '--in-command "fencepost produce orders" --fault kill-before:OffsetCommit --stall-timeout 20s'
    [run] = verify(lab, 'sqlite', 'sink', options, 'no-deduplication', code=1)
    assert 'Deduplicate' in run['likely_mistake'], run


def test_rows_that_are_overwritten_leave_the_test_incomplete(lab):
    [run] = verify(lab, 'sqlite', 'sink', '--fault kill-after:Fetch', 'overwriting', code=5)
    assert 'later records overwrite it' in run['caveat'], run


@pytest.mark.parametrize('database', ['sqlite', 'postgresql'])
@pytest.mark.parametrize('shape, kind, fault, words', [
    ('sink', 'no-deduplication', 'kill-before:OffsetCommit', 'Deduplicate'),
    ('sink', 'data-first', 'kill-while-working', 'apart from the data'),
    ('sink', 'offset-first', 'kill-while-working', 'apart from the data'),
    ('sink', 'ids-apart', 'kill-while-working', 'same database transaction'),
    ('outbox', 'marks-first', 'kill-before:Produce', 'marked as sent'),
])
def test_a_mistake_shows_in_its_effect(lab, database, shape, kind, fault, words):
    for _ in range(lab.rounds(1)):
        [run] = verify(lab, database, shape, f'--fault {fault} --stall-timeout 20s', kind, code=1)
        assert run['missing'] and words in run['likely_mistake'], run


@pytest.mark.quick
def test_only_the_kill_after_the_database_fails_a_sink_without_deduplication(lab):
    runs = verify(lab, 'sqlite', 'sink', '--fault kill-before:OffsetCommit,kill-after:Fetch --jobs 1', 'no-deduplication', code=1)
    assert [run['status'] for run in runs] == ['failed', 'passed']


def test_a_database_that_keeps_the_rows_of_an_earlier_run_cannot_be_judged(lab):
    def keeping(command):
        return command.replace('$FENCEPOST_RUN_DIR', str(lab.folder)).replace('schema.sql', 'schema.sql || true') \
            .replace(' -- ', f' -- env FENCEPOST_RUN_DIR={lab.folder} ')
    [run] = verify(lab, 'sqlite', 'sink', code=5, edit=keeping)
    assert 'did not change' in run['reason'] and '--setup' in run['hint']


@pytest.mark.parametrize('ending, words', [('exit 3', 'exited with code 3'), ('sleep 600', 'did not end')])
def test_an_output_command_that_fails_cannot_judge(lab, ending, words):
    failing = f'balance" -cmd ".timeout 60000"; {ending}'
    [run] = verify(lab, 'sqlite', 'sink', '--stall-timeout 15s', code=5, edit=lambda command: command.replace('balances"', failing))
    assert run['reason'].startswith(f'--out-command {words}') and 'no such table' in ''.join(run['log']), run
