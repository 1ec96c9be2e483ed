"""`fencepost verify` passes correct applications on real clients, and names the mistakes of others."""
import json
import pathlib
import shlex
import subprocess
import sys
from xml.etree import ElementTree

import pytest
from fencepost_harness import programs
from fencepost_harness.paths import ROOT
from fencepost_harness.release import FRUGAL, NEWEST

pytestmark = pytest.mark.only_ours
PROGRAMS = pathlib.Path(__file__).parent / 'programs'
EXAMPLES = ROOT / 'examples'
# Each mistake with a fault that exposes it, the effect, and words of the diagnosis.
MISTAKES = {
    'commit-before': ('kill-before:EndTxn', 'loss', 'before the transaction'),
    'commit-after': ('kill-after:EndTxn', 'duplicate', 'after the transaction'),
    'auto-commit': ('kill-after:EndTxn', 'duplicate', 'auto-commit'),
    'no-rewind': ('abortable-error:TxnOffsetCommit', 'loss', 'no rewind'),
    'read-uncommitted': ('aborted-input', 'aborted-read', 'read_uncommitted'),
    'memory': ('kill-after:EndTxn', 'wrong-result', 'only in memory'),
}
RARER_MISTAKES = {
    'auto-commit-too': ('kill-after-delay', 'loss', 'auto-commit'),
    'latest': ('kill-first', 'loss', 'auto.offset.reset'),
    'no-rewind': ('abort-first', 'loss', 'no offset is committed yet'),
    'off-by-one': ('kill-after:EndTxn', 'duplicate', 'offset after it'),
    'assign random-id': ('zombie', 'duplicate', 'does not fence'),
    'batching keeps-revoked': ('rebalance', 'duplicate', 'rebalance listener'),
    'no-idle-limit': ('broker-restart', 'stall', 'connections.max.idle.ms'),
}


def python(_lab, traits):
    return [sys.executable, '-B', PROGRAMS / 'application.py', *traits.split()]


def java(lab, arguments, main='Application', folder=PROGRAMS):
    jars = programs.maven('streams')
    return ['java', *FRUGAL, '-cp', f'{jars}:{lab.release(NEWEST).compile(folder, jars)}', main, *arguments.split()]


def report(command, code):
    done = subprocess.run(command, stdout=subprocess.PIPE, text=True)
    assert done.returncode == code, done.stdout
    return json.loads(done.stdout)['data']['runs']


def verify(lab, application, *options, code=0):
    return report([lab.executable, 'verify', '--in=words', '--out=shouts', '-o=json', '--logs', lab.folder, *options, '--', *application], code)


def missed(runs):
    return {run['fault'] for run in runs if run['status'] != 'passed'}


def check_mistake(lab, application, fault, finding, words):
    [run] = verify(lab, application, '--fault', fault, code=1)
    assert run['finding'] == finding and words in run['likely_mistake'], run


@pytest.mark.parametrize('language', [python, java])
@pytest.mark.parametrize('mistake', MISTAKES)
def test_a_common_mistake_is_named(lab, language, mistake):
    check_mistake(lab, language(lab, mistake), *MISTAKES[mistake])


@pytest.mark.parametrize('mistake', RARER_MISTAKES)
def test_a_rarer_mistake_is_named(lab, mistake):
    check_mistake(lab, python(lab, mistake), *RARER_MISTAKES[mistake])


def test_a_failure_is_in_the_junit_file_and_can_be_repeated(lab):
    runs = verify(lab, python(lab, 'memory'), '--junit', lab.folder / 'junit.xml', code=1)
    failed = [run for run in runs if run['status'] == 'failed']
    cases = ElementTree.parse(lab.folder / 'junit.xml').findall('.//testcase[failure]')
    assert [case.get('name') for case in cases] == [run['fault'] for run in failed]
    assert missed(report(shlex.split(failed[0]['repeat']), 1)) == {failed[0]['fault']}


@pytest.mark.quick
def test_only_the_fault_that_meets_the_mistake_fails(lab):
    runs = verify(lab, python(lab, 'read-uncommitted'), '--fault=aborted-input,kill-before:EndTxn', '--jobs=1', code=1)
    assert [run['status'] for run in runs] == ['failed', 'passed']


def test_a_pipeline_without_transactions_duplicates(lab):
    pipeline = ['sh', '-c', '"$0" consume words --from-beginning | "$0" produce shouts', lab.executable]
    check_mistake(lab, pipeline, 'kill-after:Produce', 'duplicate', 'outside a transaction')


def test_the_python_example_passes(lab):
    assert not missed(verify(lab, [sys.executable, '-B', EXAMPLES / 'python/shout.py'], '--strict'))


def test_the_java_example_passes(lab):
    assert not missed(verify(lab, java(lab, '', 'Shout', EXAMPLES / 'java/src/main/java')))


def test_the_go_example_passes(lab):
    assert not missed(verify(lab, [programs.go(EXAMPLES / 'go', lab.folder / 'shout')]))


@pytest.mark.parametrize('protocol', ['classic', 'streams'])
def test_kafka_streams_passes(lab, protocol):
    assert not missed(verify(lab, java(lab, f'group.protocol={protocol}', 'WordCount'), '--compare=last', '--strict'))


def test_kafka_streams_is_told_its_own_setting(lab):
    application = java(lab, 'processing.guarantee=at_least_once commit.interval.ms=100 statestore.cache.max.bytes=0', 'WordCount')
    [run] = verify(lab, application, '--compare=last', '--fault=kill-before:OffsetCommit', code=1)
    assert 'processing.guarantee' in run['likely_mistake'], run


@pytest.mark.parametrize('traits', ['fan-out assign', 'batching random-id long-session', 'new-protocol'])
def test_an_unusual_application_passes_in_a_wrapper(lab, traits):
    runs = verify(lab, ['sh', '-c', 'setsid "$@" | cat', 'wrapper', *python(lab, traits)])
    assert missed(runs) == ({'rebalance', 'zombie-in-group'} if 'assign' in traits else set())


def test_output_with_a_clock_needs_the_suggested_comparison(lab):
    [run] = verify(lab, python(lab, 'clock'), code=5)
    assert '`--compare field:id`' in run['hint']
    records = lab.folder / 'records.txt'
    records.write_text(''.join(f'k{number}={{"id":{number}}}\n' for number in range(12)))
    options = ['--compare=field:id', '--records', records, '-K', '=', '--fault=aborted-input,kill-after:EndTxn']
    assert missed(verify(lab, python(lab, 'clock read-uncommitted'), *options, code=1)) == {'aborted-input'}


def test_aborted_input_shows_in_the_last_values(lab):
    records = lab.folder / 'records.ndjson'
    records.write_text(''.join(json.dumps({'key': f'k{number % 3}', 'value': str(number)}) + '\n' for number in range(12)))
    [run] = verify(lab, python(lab, 'read-uncommitted'), '--compare=last', '--records', records, '--fault=aborted-input', code=1)
    assert run['finding'] == 'aborted-read'


def test_no_output_cannot_be_judged(lab):
    [run] = verify(lab, python(lab, 'silent'), code=5)
    assert 'no output' in run['reason']


def test_a_timeout_that_did_not_happen_has_not_passed(lab):
    exempt = '-Xfencepost.transaction.never.expire.prefixes=*'
    assert missed(verify(lab, python(lab, ''), '--fault=timeout', '--fault=kill-after:EndTxn', exempt)) == {'timeout'}
