"""`fencepost cluster grow`, with exactly the commands that it prints."""
import os
import shutil

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from fencepost_harness.waiting import WAIT_S, equal, until

from .machine import READY, STARTED, addresses, begin, commit, expect, options

pytestmark = pytest.mark.only_ours


def start(machine, commands):
    return [machine.start(one['command'].removeprefix('fencepost ')) for one in commands]


def files(folder):
    return {path: (path.stat().st_size, path.stat().st_mtime_ns) for path in folder.rglob('*') if path.is_file()}


def test_a_secured_node_grows_with_an_open_transaction(machine):
    controllers, brokers = addresses(3), addresses(3)
    lines, client = machine.secure()
    client['bootstrap.servers'] = ','.join(brokers)
    (machine.home / 'node.properties').write_text(
        f'{lines}listeners=SSL://{brokers[0]}\nlog.dirs=data\noffsets.topic.num.partitions=3\ntransaction.state.log.num.partitions=3')
    node = machine.start('serve node.properties')
    node.says(READY)
    machine.run(f'topic create orders {options(client)}')
    machine.run(f'config set --topic orders retention.ms=123456789 {options(client)}')
    commit(client, 'tea')
    producer, consumer = begin(client, 'milk'), Consumer(client | {'group.id': 'shop', 'log_level': 0})
    producer.send_offsets_to_transaction([TopicPartition('orders', 0, 1)], consumer.consumer_group_metadata(), WAIT_S)
    filler = Producer(client | {'log_level': 0})
    for _ in range(20):
        filler.produce('large', os.urandom(500_000))
    assert filler.flush(WAIT_S) == 0

    grow = f'cluster grow -c node.properties --controllers {",".join(controllers)} --brokers {",".join(brokers)}'
    assert 'the node is secured' in machine.run(grow, 2).stderr
    grow += ' -X listener.security.protocol.map=SSL:SSL,CONTROLLER:SSL'
    assert 'in a data directory' in machine.run(f'{grow} --out data', 2).stderr
    assert machine.view(f'{grow} --dry-run')['dry_run'] and not (machine.home / 'cluster').exists()
    assert 'stop the node' in machine.view(grow)['advice']
    node.kill()
    before = files(machine.home / 'data')
    commands = machine.view(grow)['commands']
    assert machine.view(grow)['commands'] == commands and files(machine.home / 'data') == before

    nodes = start(machine, commands[:-1])
    nodes[3].says(READY)
    until('all but one', lambda: equal(machine.view(grow)['commands'], commands[-1:]))
    start(machine, commands[-1:])[0].says(READY)
    planned = until('the last step', lambda: machine.view(f'{grow} --dry-run').get('requests'))
    assert [request['api'] for request in planned] == ['AlterPartitionReassignments', 'IncrementalAlterConfigs', 'UpdateFeatures']

    def setting(topic, key):
        return machine.view(f'config get --topic {topic} {key} {options(client)}')['configs'][0]['value']
    slow = machine.start(f'{grow} --throttle 10KiB')
    until('a move', lambda: machine.view(f'reassign status large {options(client)}')['moves'])
    slow.kill()
    assert setting('large', 'min.insync.replicas') == '1'
    assert machine.view(f'{grow} --throttle 1GiB')['done']
    until('nothing left to do', lambda: equal(machine.view(f'{grow} --dry-run')['requests'], []))
    assert machine.view(grow)['done']
    topics = filler.list_topics(timeout=WAIT_S).topics
    assert sorted(topics) == ['__consumer_offsets', '__transaction_state', 'large', 'orders']
    for name, topic in topics.items():
        assert all(sorted(partition.isrs) == [1, 2, 3] for partition in topic.partitions.values())
        assert setting(name, 'min.insync.replicas') == '2' and not setting(name, 'leader.replication.throttled.replicas')
    assert setting('orders', 'retention.ms') == '123456789'

    nodes[0].kill()
    nodes[3].kill()
    producer.commit_transaction(WAIT_S)
    commit(client, 'sugar')
    expect(client, 'tea', 'milk', 'sugar')
    assert consumer.committed([TopicPartition('orders', 0)], WAIT_S)[0].offset == 1
    consumer.close()


def test_a_node_that_ran_again_needs_new_controllers(machine):
    """The controllers have fenced the node meanwhile, which also raises its leader epochs."""
    controller, *brokers = addresses(4)
    client = {'bootstrap.servers': brokers[0]}
    grow = f'cluster grow --controllers {controller} --brokers {",".join(brokers)}'
    machine.run('format --feature kraft.version=0')

    def run_alone(command):
        node = machine.start(f'serve --listen {brokers[0]}')
        node.says(READY)
        machine.run(f'{command} {options(client)}')
        node.kill()
    run_alone('topic create orders')
    commands = machine.view(grow)['commands']
    outdated = start(machine, [commands[0], commands[2]])
    outdated[1].says(READY)
    until('the fence', lambda: equal([it['broker_id'] for it in machine.view(f'cluster describe -b {brokers[1]}')['brokers']], [2]))
    run_alone('config set --topic orders retention.ms=123456789')
    assert 'the controllers do not know' in start(machine, commands[1:2])[0].says('fencepost')

    assert 'empty their data directories' in machine.run(grow).stderr
    for node in outdated:
        node.kill()
    for folder in machine.home.glob('fencepost-data-*'):
        shutil.rmtree(folder)
    for node, line in zip(start(machine, commands), [STARTED, READY, READY, READY], strict=True):
        node.says(line)
    until('the cluster', lambda: machine.view(grow)['done'])
    assert '123456789' in machine.run(f'config get --topic orders retention.ms {options(client)}').stdout
    commit(client, 'tea')
    expect(client, 'tea')
