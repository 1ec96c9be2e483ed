"""Settings that Apache Kafka 3.9 has stored, and lists of prefixes under Apache's controllers."""
import os
import re
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest
from fencepost_harness.cluster import REPLICATED
from fencepost_harness.programs import BEFORE_VERSION_2

pytestmark = pytest.mark.only_ours

NEVER = 'fencepost.transaction.never.expire.prefixes'
IGNORED = {
    '--topic orders': {'message.format.version': '2.8', 'message.downconversion.enable': 'false', 'message.timestamp.difference.max.ms': '5000',
                       'segment.bytes': '1000'},
    '--cluster': {'log.message.timestamp.difference.max.ms': '9000000', 'log.segment.bytes': '100000'},
    '--broker 1': {'log.message.downconversion.enable': 'false', 'max.connections.per.ip.overrides': 'localhost:1000'},
}


def run(lab, node, line, status=0):
    done = subprocess.run([lab.executable, *line.split()], env=os.environ | {'FENCEPOST_BROKERS': node.bootstrap}, cwd=lab.folder,
                          stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=120)
    assert status in (None, done.returncode), f'{line}: {done}'
    return done.stdout + done.stderr


def test_from_kafka_3(lab):
    lab.release(BEFORE_VERSION_2)
    old = lab.broker('log.cleaner.enable=false', name='kafka', kafka=True, start=False)
    old.options['env'] = os.environ | {'KAFKA_VERSION': BEFORE_VERSION_2}
    old.start()
    run(lab, old, 'topic create orders -c cleanup.policy=delete,delete')
    for whose, values in IGNORED.items():
        run(lab, old, f'config set {whose} ' + ' '.join(map('='.join, values.items())))
    # Kafka has no exempt transactions to warn of.
    warnings = re.findall('warning: (.*)', run(lab, old, f'config unset --cluster {NEVER}'))
    assert warnings == [f'the key {NEVER} selects no value that is set for all brokers']
    run(lab, old, 'backup take store')
    old.stop()
    restored = run(lab, old, 'backup restore store --data restored')
    # A backup has no settings of single brokers.
    for name, owners, reports in ('kafka/logs', list(IGNORED), []), ('restored', list(IGNORED)[:2], [restored]):
        node = lab.broker(name=name)
        reports += [run(lab, node, 'doctor', None), node.output()]
        for whose in owners:
            run(lab, node, f'config set {whose} compression.type=lz4')
            for key in IGNORED[whose]:
                assert all(f'ignores {key} of' in report for report in reports), key
                run(lab, node, f'config unset {whose} {key}')
        assert 'ignores' not in run(lab, node, 'doctor', None)
        node.stop()


def test_prefixes_in_a_cluster(lab):
    cluster = lab.cluster(*REPLICATED, f'{NEVER}=flink-')
    one, *_ = cluster.start(*map(cluster.broker, (1, 2, 3)))
    cluster.create('orders', [[one]])
    run(lab, one, 'produce orders prepared --transactional-id flink-1 --end open')
    assert 'flink-1' in run(lab, one, f'config set --cluster {NEVER}=billing-', 2)
    for change in f'--append {NEVER}=a', f'--append {NEVER}=b,c', f'--subtract {NEVER}=b':
        run(lab, one, f'config set --cluster {change}')
    assert 'flink-,a,c' in run(lab, one, f'config get {NEVER}')
    assert 'flink-1' in run(lab, one, f'config set --cluster --subtract {NEVER}=flink-', 2)
    plans = [run(lab, one, f'config set --broker {broker} {NEVER}= --dry-run') for broker in (1, 2, 3)]
    assert sorted(('are aborted' in plan, 'coordinator moves' in plan) for plan in plans) == [(False, True), (False, True), (True, False)]
    for broker in 1, 2, 3:
        assert 'flink-1' in run(lab, one, f'config set --broker {broker} {NEVER}=', 2)
    for number in range(6):
        with ThreadPoolExecutor() as pool:
            said = {it: pool.submit(run, lab, one, f'config set --cluster --append {NEVER}={it}', None) for it in (f'x{number}', f'y{number}')}
        stored = run(lab, one, f'config get {NEVER}')
        assert all(item in stored or re.search('shows another|has changed', output.result()) for item, output in said.items())
    run(lab, one, f'config set --broker 2 --append {NEVER}=own')
    assert 'broker 2 keeps its own' in run(lab, one, f'config set --cluster --append {NEVER}=hidden')


def test_an_exemption_does_not_end_unasked_while_a_coordinator_is_away(lab):
    cluster = lab.cluster('transaction.state.log.replication.factor=1', 'transaction.state.log.min.isr=1', f'{NEVER}=flink-')
    one, two = cluster.start(*map(cluster.broker, (1, 2)))
    cluster.create('orders', [[one]])
    run(lab, one, 'produce orders tea --transactional-id other')
    two.stop()
    assert 'not named' in run(lab, one, f'config set --cluster {NEVER}=billing-', 2)
    run(lab, one, f'config set --cluster --append {NEVER}=billing-')
