"""A user's tests. check.py runs them in a new virtual environment that has the wheel, with the checkout hidden."""
import importlib.metadata
import pathlib
import socket
import subprocess
import sys

import fencepost
import pytest
from confluent_kafka import Producer


@pytest.mark.fencepost('--topic', 'orders:3', '--transaction-version', 2)
def test_a_transaction_commits(fencepost_broker):
    producer = Producer({'bootstrap.servers': fencepost_broker.bootstrap, 'transactional.id': 'shop'})
    producer.init_transactions(30)
    for value, end in [('coffee', producer.abort_transaction), ('tea', producer.commit_transaction)]:
        producer.begin_transaction()
        producer.produce('orders', value, partition=2)
        producer.flush(30)
        end(30)
    fencepost_broker.run('fault', 'advance', '0s')
    assert fencepost_broker.run('consume', 'orders', '--exit') == 'tea\n'


def test_each_test_has_an_empty_broker(fencepost_broker):
    with pytest.raises(fencepost.FencepostError, match='orders'):
        fencepost_broker.run('topic', 'describe', 'orders')


@pytest.mark.parametrize(('name', 'value'), [
    ('FENCEPOST_SECURITY_PROTOCOL', 'SASL_SSL'), ('FENCEPOST_CONTEXT', 'production'), ('FENCEPOST_OUTPUT', 'json'),
    ('KAFKA_ZOOKEEPER_CONNECT', '127.0.0.1:1'), ('KAFKA_ADVERTISED_LISTENERS', 'PLAINTEXT://127.0.0.1:1')])
def test_the_users_client_settings_are_ignored(monkeypatch, name, value):
    monkeypatch.setenv(name, value)
    with fencepost.dev('--topic', 'orders:1') as broker:
        broker.run('produce', 'orders', 'tea')
        assert broker.run('consume', 'orders', '--exit') == 'tea\n'


def test_the_broker_ends_with_its_block():
    with fencepost.dev() as broker:
        assert importlib.metadata.version('fencepost') in broker.run('version')
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(broker.bootstrap.split(':'))


@pytest.mark.parametrize('option', ['--no-such-option', '-Xnum.partitions=many'])
def test_a_failed_start_is_explained(option, capfd):
    with pytest.raises(fencepost.FencepostError, match='did not start'), fencepost.dev(option):
        pass
    assert option[2:14] in capfd.readouterr().err


@pytest.mark.fencepost(topic='orders')
def test_a_keyword_in_the_mark_gets_a_warning(request):
    with pytest.warns(UserWarning, match='keywords topic'):
        request.getfixturevalue('fencepost_broker')


def test_verify_runs():
    options = ['--in=words', '--out=shouts', '--fault=kill-after:EndTxn']
    subprocess.run([f'{sys.prefix}/bin/fencepost', 'verify', *options, '--', sys.executable, 'shout.py'], check=True)


def test_it_is_marked_as_typed():
    assert pathlib.Path(fencepost.__file__).with_name('py.typed').exists()


def test_it_fits_both_c_libraries_and_has_its_license():
    wheel = importlib.metadata.distribution('fencepost')
    assert all(platform in wheel.read_text('WHEEL') for platform in ('manylinux', 'musllinux'))
    assert 'Apache License' in wheel.read_text('licenses/LICENSE')
