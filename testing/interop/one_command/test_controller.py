"""`fencepost controller`, alone and as one of three."""
import pathlib
import shutil
import signal

import pytest
from fencepost_harness.release import OLDEST
from fencepost_harness.waiting import equal, matches, until

from .machine import READY, STARTED, addresses, commit, expect

pytestmark = pytest.mark.only_ours
ONE_REPLICA = '-X offsets.topic.replication.factor=1 -X transaction.state.log.replication.factor=1'
JAAS = 'KafkaServer { org.apache.kafka.common.security.plain.PlainLoginModule required username="node" password="tea" user_node="tea"; };'


def join(machine, controller, more=''):
    """Starts a broker with the settings that the controller prints."""
    controller.says('controller.quorum.bootstrap.servers=')
    told = ' '.join(f'-X {line}' for line in controller.log.read_text().splitlines() if line.startswith('  ') and len(line.split()) == 1)
    [address] = addresses(1)
    machine.start(f'serve {told} -X node.id=1 --listen {address} {ONE_REPLICA} {more}').says(READY)
    return address


def test_one_from_an_installation(lab, machine):
    (machine.home / 'kafka').mkdir()
    (machine.home / 'kafka/libs').symlink_to(pathlib.Path(lab.release(OLDEST).jars).parent)
    command = f'controller --kafka kafka --listen {addresses(1)[0]} -X fencepost.bootstrap.scram=SCRAM-SHA-512=[name=ann,password=secret]'
    controller = machine.start(command)
    broker = join(machine, controller)
    commit({'bootstrap.servers': broker}, 'tea')
    assert 'ann' in machine.run(f'user list -b {broker}').stdout
    assert 'another process' in machine.run(command, 1).stderr
    assert 'cannot listen' in machine.run(f'{command} --data other', 1).stderr
    before = machine.voters(f'-b {broker}')
    assert controller.stop() == 128 + signal.SIGTERM
    assert 'belongs to the cluster' in machine.run(f'{command} --cluster-id other', 1).stderr
    again = machine.start(f'{command} --from recovery')
    again.says(STARTED)
    assert 'move the directory aside' in again.says('--from has no effect')
    until('the same voter', lambda: equal(machine.voters(f'-b {broker}'), before))
    assert not machine.mirror.served


def test_the_first_of_three_loses_its_disk(machine):
    """With SASL over TLS and an authorizer. It must neither found a second quorum nor return as the same voter."""
    lines = 'listener.security.protocol.map=CONTROLLER:SASL_SSL,PLAINTEXT:PLAINTEXT', 'listener.name.controller.ssl.client.auth=required', \
        'sasl.enabled.mechanisms=PLAIN', 'sasl.mechanism.controller.protocol=PLAIN', 'super.users=User:node;User:ANONYMOUS'
    (machine.home / 'secure.properties').write_text(machine.secure()[0] + '\n'.join(lines))
    (machine.home / 'jaas.conf').write_text(JAAS)
    machine.variables['KAFKA_OPTS'] = '-Djava.security.auth.login.config=jaas.conf'
    quorum = addresses(3)
    commands = [f'controller -c secure.properties -t shop --data c{n} --listen {quorum[n]} --controllers {",".join(quorum)}' for n in range(3)]
    controllers = [machine.start(command) for command in commands]
    controllers[0].says('for a new quorum')
    broker = join(machine, controllers[0], '-c secure.properties')

    def all_vote():
        on_disk = {1001 + n: matches((machine.home / f'c{n}/meta.properties').read_text(), '^directory.id=(.*)')[1] for n in range(3)}
        return equal(machine.voters(f'-b {broker}'), on_disk) and on_disk
    before = until('three voters', all_vote)
    commit({'bootstrap.servers': broker}, 'tea')
    machine.run(f'cluster api-versions -b {quorum[0]} --timeout 2s', 3)

    for controller in controllers:
        controller.kill()
    shutil.rmtree(machine.home / 'c0')
    first = machine.start(commands[0])
    first.says('Waiting for the other controllers')
    assert not (machine.home / 'c0/meta.properties').exists()
    # Alone, it elects nobody, and goes on naming the last leader.
    machine.start(commands[1]).says(STARTED)
    third = machine.start(commands[2])
    first.says('to join the others')
    assert until('the new voter', all_vote)[1001] != before[1001]

    [fourth] = addresses(1)
    newcomer = f'controller -c secure.properties --data c3 --listen {fourth} --controllers {",".join(quorum)},{fourth}'
    assert 'another cluster' in machine.run(f'{newcomer} -t other', 4).stderr
    third.kill()
    machine.run(f'topic create later -b {broker} --timeout 90s')
    expect({'bootstrap.servers': broker}, 'tea')


def test_doctor_leaves_an_unset_replication_factor_to_the_controller(machine):
    minimum = '-X min.insync.replicas=2'
    broker = join(machine, machine.start(f'controller --listen {addresses(1)[0]} {minimum}'), minimum)
    found = machine.run(f'doctor -b {broker} -o csv').stdout
    assert 'exceeds transaction.state.log.replication.factor' in found and 'exceeds default.replication.factor' not in found


def test_a_second_joins_one_that_ran_alone(machine):
    new, old = addresses(2)
    broker = join(machine, machine.start(f'controller -t shop --listen {old}'))
    command = f'controller -t shop --data new --listen {new} --controllers {old},{new}'
    assert f'the controller at {old} has the id 1001' in machine.run(command, 4).stderr
    machine.start(f'{command} -X node.id=1002')
    until('both voters', lambda: equal(sorted(machine.voters(f'-b {broker}')), [1001, 1002]))


def test_the_only_one_moves_to_another_port(machine):
    old, new = addresses(2)
    controller = machine.start(f'controller --listen {old}')
    controller.says(STARTED)
    controller.kill()
    machine.run(f'topic create orders -b {join(machine, machine.start(f"controller --listen {new}"))}')
