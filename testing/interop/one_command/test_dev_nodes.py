"""`fencepost dev --nodes`."""
import pathlib
import urllib.request

import pytest
from fencepost_harness.waiting import WAIT_S, until

from .machine import READY, begin, commit, expect, options

pytestmark = pytest.mark.only_ours
SEED = '''
topics: [{name: orders, records: [{value: seeded}]}]
users: {ann: secret}
acls: ["ann:all:topic:orders", "ann:all:transactional-id:*", "ann:all:group:*"]
'''
LOGIN = {'security.protocol': 'SASL_PLAINTEXT', 'sasl.mechanism': 'SCRAM-SHA-512', 'sasl.username': 'ann', 'sasl.password': 'secret'}


def start(machine, words):
    dev = machine.start(f'dev --port 0 {words}')
    bootstrap, machine.variables['FENCEPOST_ADMIN'] = dev.says(READY).split()[2:]
    return dev, {'bootstrap.servers': bootstrap}


def pids(machine):
    return {node['node_id']: node['pid'] for node in machine.view('fault nodes')}


def is_gone(pid):
    """A zombie has no command line."""
    path = pathlib.Path(f'/proc/{pid}/cmdline')
    return not path.exists() or not path.read_bytes()


@pytest.mark.quick
def test_a_transaction_survives_a_kill_and_no_process_survives_dev(machine):
    dev, client = start(machine, '--nodes 3 --topic orders')
    producer = begin(client, 'tea')
    partition = producer.list_topics('orders', WAIT_S).topics['orders'].partitions[0]
    assert sorted(partition.isrs) == [1, 2, 3]
    before = pids(machine)
    assert '-Xmx128m' in pathlib.Path(f'/proc/{before[1001]}/cmdline').read_text()
    machine.run(f'fault kill {partition.leader}')
    assert is_gone(before[partition.leader])
    assert machine.view('fault list')['faults'] == [f'killed node={partition.leader}']
    machine.run('health', 1)
    producer.commit_transaction(WAIT_S)
    machine.run(f'fault restart {partition.leader}')
    machine.run('health')
    expect(client, 'tea')
    assert 'without --nodes' in machine.run('fault advance 1m', 2).stderr
    assert 'the nodes are 1,2,3,1001' in machine.run('fault kill 1 4', 2).stderr
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(machine.variables['FENCEPOST_ADMIN'], timeout=WAIT_S) as console:
        assert b'<html' in console.read()

    running = pids(machine).values()
    assert all(running)
    dev.kill()
    until('the end of all nodes', lambda: all(map(is_gone, running)))
    # The next start removes what the killed one has left, and after its failure also its own folder.
    assert list(machine.home.glob('fencepost-dev-*'))
    assert 'num.partitions' in machine.run('dev --nodes 3 --port 0 -X num.partitions=none', 1).stderr
    assert not list(machine.home.glob('fencepost-dev-*'))


def test_a_secured_cluster_keeps_its_data(machine):
    (machine.home / 'seed.yaml').write_text(SEED)
    words = '--nodes 3 --data kept --seed seed.yaml --transaction-version 1 --start-epoch 500'
    dev, client = start(machine, words)
    commit(client | LOGIN, 'tea')
    assert 'AUTHORIZATION_FAILED' in machine.run(f'topic create other {options(client | LOGIN)}', 4).stderr
    assert '500' in machine.run(f'txn describe tea {options(client | LOGIN)}').stdout.split()
    levels = {feature['name']: feature['finalized_level'] for feature in machine.view(f'cluster features {options(client | LOGIN)}')}
    assert levels['transaction.version'] == 1
    assert 'another `fencepost dev`' in machine.run(f'dev --port 0 {words}', 1).stderr
    machine.run('fault stop 1')
    machine.run('fault kill 2 3 1001')
    assert machine.view('fault clear')['faults'] == []
    commit(client | LOGIN, 'milk')
    running = pids(machine).values()
    assert dev.stop() == 0
    assert all(map(is_gone, running))
    assert len(list(machine.home.glob('kept/broker-*/data/.kafka_cleanshutdown'))) == 3

    assert 'give --nodes 3' in machine.run('dev --port 0 --nodes 2 --data kept', 1).stderr
    assert 'add --nodes' in machine.run('dev --port 0 --data kept', 2).stderr
    start(machine, words)[0].kill()
    expect(start(machine, words)[1] | LOGIN, 'seeded', 'tea', 'milk')


@pytest.mark.quick
def test_what_does_not_fit_is_refused(machine):
    assert '--as-version' in machine.run('dev --nodes 3 --port 0 --as-version 3.9', 2).stderr
    assert 'node.id cannot be set' in machine.run('dev --nodes 3 --port 0', 2, KAFKA_NODE_ID='7').stderr
    start(machine, '--data single')
    assert '--nodes 3' in machine.run('fault kill 1', 2).stderr
    assert 'single node' in machine.run('dev --nodes 3 --port 0 --data single', 1).stderr
