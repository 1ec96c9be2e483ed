"""`fencepost verify` says what a pass has not seen, names what keeps it from judging, and takes ports, joins and dumps."""
import json
import pathlib
import subprocess
import sys

import pytest
from fencepost_harness import programs
from fencepost_harness.process import new_port

pytestmark = pytest.mark.only_ours
PROGRAMS = pathlib.Path(__file__).parent / 'programs'
PYTHON = f'{sys.executable} -B {PROGRAMS}/application.py'
AIOKAFKA = f'{sys.executable} -B {PROGRAMS}/on_aiokafka.py'
KILL = '--fault=kill-after:EndTxn'


def verify(lab, application, options, code, topics='--in=words --out=shouts'):
    command = [lab.executable, 'verify', *topics.split(), '-o=json', '--logs=.', *options.split(), '--', 'sh', '-c', application]
    done = subprocess.run(command, cwd=lab.folder, stdout=subprocess.PIPE, text=True)
    assert done.returncode == code, done.stdout
    return json.loads(done.stdout)['data']


def save(lab, name, objects, indent=None):
    (lab.folder / name).write_text(''.join(json.dumps(it, indent=indent) + '\n' for it in objects))


def test_a_fixed_web_port_makes_the_test_incomplete(lab):
    wrong, options = f'{PYTHON} assign random-id web', f'{KILL},zombie --jobs=1'
    for strict in ['', '--strict']:
        report = verify(lab, f'FENCEPOST_PORT={new_port()} {wrong}', f'{options} {strict}', 5)
        [gap] = report['gaps']
        assert (report['verdict'], report['coverage']) == ('passed', 'incomplete')
        assert 'FENCEPOST_PORT' in gap['hint'] and 'Address already in use' in ''.join(gap['log']), gap
    assert verify(lab, wrong, options, 1)['runs'][1]['finding'] == 'duplicate'


@pytest.mark.parametrize('traits, options, reasons', [
    ('audit', '--out=adit', ['adit stayed empty', 'audit, which no option names']),
    ('audit', '--topic=audit', []),
    ('memory', '--compare=key', ['ignores the values']),
    ('', '--compare=last', ['ignores the earlier values']),
    ('clock framed', '--compare=field:id', []),
])
def test_a_pass_names_its_gaps(lab, traits, options, reasons):
    gaps = verify(lab, f'{PYTHON} {traits}', f'--strict {KILL} {options}', 5 if reasons else 0)['gaps']
    assert all(words in gap['reason'] for words, gap in zip(reasons, gaps, strict=True)), gaps


def test_the_last_values_of_a_count_are_enough(lab):
    assert verify(lab, f'{PYTHON} memory', '--strict --compare=last --fault=aborted-input', 0)['not_compared']


@pytest.mark.parametrize('application, words', [
    (f'{PYTHON} greets', 'writes to its input'),
    (f'sleep 600; {PYTHON}', 'raise --stall-timeout'),
    (f'{PYTHON} assign one-partition', '--partitions 1'),
    (f'{PYTHON} random-group batch-job', 'fixed group.id'),
    (f'{PYTHON} silent', '12 s of event time'),
], ids=['own-input', 'slow-start', 'one-partition', 'changing-group', 'window'])
def test_the_cause_is_named_when_it_cannot_judge(lab, application, words):
    [run] = verify(lab, application, f'{KILL} --stall-timeout=15s', 5)['runs']
    assert words in run['reason'] + run['hint'], run


@pytest.mark.parametrize('traits, fault, words', [
    ('careless', 'abortable-error:Produce', 'refused and not repeated'),
    ('', 'zombie-in-group', 'for each input partition'),
])
def test_the_mistakes_of_aiokafka_are_named(lab, traits, fault, words):
    [run] = verify(lab, f'{AIOKAFKA} {traits}', f'--fault={fault}', 1)['runs']
    assert words in run['likely_mistake'], run


def test_a_commit_without_a_record_that_is_too_large_is_named(lab):
    save(lab, 'records', ['a', 'b', 'c' * 2000])
    (lab.folder / 'setup').write_text(f'{lab.executable} config set --topic shouts max.message.bytes=1000')
    (lab.folder / 'setup').chmod(0o755)
    [gap] = verify(lab, f'{AIOKAFKA} careless', f'--strict {KILL} --partitions=1 --records=records --setup=./setup', 5)['gaps']
    assert 'refused and not repeated' in gap['reason'], gap


def test_a_fixed_address_meets_the_same_faults(lab):
    port = new_port()
    fixed, options = f'FENCEPOST_BROKERS=localhost:{port} {PYTHON}', f'--strict --port={port} {KILL},zombie,broker-restart'
    assert {run['status'] for run in verify(lab, fixed, options, 0)['runs']} == {'passed'}
    assert [run['finding'] for run in verify(lab, f'{fixed} assign random-id', options, 1)['runs']] == [None, 'duplicate', None]


def test_a_dump_by_partition_shows_lost_state(lab):
    save(lab, 'dump', [{'partition': shop, 'key': str(shop), 'value': '1'} for shop in range(6) for _ in range(3)])
    verify(lab, f'{PYTHON} memory', '--partitions=6 --records=dump --fault=kill-before:Produce', 1)


@pytest.mark.parametrize('record', [{'sale': 1}, {'topic': 'words', 'value': '1', 'timestamp': 1790000000000, 'partition': 0, 'offset': 0}], ids=['jq', 'rpk'])
def test_an_indented_object_is_one_record(lab, record):
    save(lab, 'indented', [record] * 4, indent=2)
    report = verify(lab, PYTHON, f'{KILL} --records=indented', 0)
    assert (report['input_records'], report['output_records']) == (4, 4)


@pytest.mark.parametrize('inputs', ['--in=words,names --records=both', '--in=words=words --in=names=names'])
def test_each_side_of_a_join_gets_its_own_records(lab, inputs):
    records = [{'topic': topic, 'key': 'k', 'value': json.dumps(topic)} for topic in ('words', 'names') for _ in range(3)]
    for name, part in [('both', records), ('words', records[:3]), ('names', records[3:])]:
        save(lab, name, part)
    report = verify(lab, f'{PYTHON} join', f'--strict {KILL}', 0, f'{inputs} --out=shouts')
    assert (report['input_records'], report['output_records']) == (6, 6)


def test_a_spring_boot_service_with_a_web_port_passes(lab):
    """The options of docs/verify.md. A static member needs an id for each instance too."""
    service = ' '.join(f"'{word}'" for word in programs.java('fencepost.spring.Copy', 'frameworks/spring'))
    options = ('--server.port=$FENCEPOST_PORT --spring.kafka.bootstrap-servers=$FENCEPOST_BROKERS '
               '--spring.kafka.producer.transaction-id-prefix=copy-$FENCEPOST_INSTANCE- '
               '--spring.kafka.consumer.properties.group.instance.id=$FENCEPOST_INSTANCE')
    runs = verify(lab, f'{service} {options}', f'--strict {KILL},zombie,zombie-in-group,rebalance', 0, '--in=input --out=output')['runs']
    assert {run['status'] for run in runs} == {'passed'}
    assert (lab.folder / 'rebalance.log').read_text().count('Tomcat started') == 2
