"""The controller's unit, and a cluster that is set up by the manual's steps."""
import pytest
from fencepost_harness.ledger import LedgerWriter
from fencepost_harness.release import FRUGAL
from fencepost_harness.waiting import until
from one_command.mirror import Mirror

from .machine import CONTROLLER, INSTALL

pytestmark = pytest.mark.only_ours
HOSTS = ['127.0.0.11', '127.0.0.12', '127.0.0.13']
CLUSTER = {'CLUSTER_ID': 'shop', 'CONTROLLERS': ','.join(f'{host}:9093' for host in HOSTS)}
BROKERS = ','.join(f'{host}:9092' for host in HOSTS)
JVM_S = 300


def await_controller(machine):
    until('the controller', lambda: 'Kafka Server started' in machine.log(CONTROLLER), JVM_S)


@pytest.mark.quick
def test_one_controller(lab, machine):
    """It runs with the packaged settings, in its sandbox, and only on its disk."""
    data = f'/var/lib/{CONTROLLER}'
    machine.follow('Prepare a new machine')
    machine.sh(f'''printf '%s\\n' FENCEPOST_MIRROR={Mirror(lab).url} 'FENCEPOST_CONTROLLER_OPTIONS=--cluster-id shop' > /etc/default/{CONTROLLER}
        mkdir /srv/disk {data}; mount --bind /srv/disk {data}; systemctl enable --now {CONTROLLER}''')
    await_controller(machine)
    machine.sh(f'grep -P "Seccomp:\\t2" /proc/{machine.show("MainPID", CONTROLLER)}/status; systemctl stop {CONTROLLER}')
    assert machine.show('Result', CONTROLLER) == 'success'
    machine.boot()
    machine.refusal('not mounted', CONTROLLER)
    assert machine.sh(f'ls -A {data}') == ''
    machine.sh(f'mount --bind /srv/disk {data}')
    await_controller(machine)
    machine.follow('Join a cluster as a service', NODE_ID=4, HOST='127.0.0.1', CLUSTER_ID='shop', CONTROLLERS='127.0.0.1:9093')
    machine.sh('fencepost topic create orders --replication-factor 1; fencepost produce orders tea; apt-get purge -qy fencepost')
    assert not machine.works('pgrep -u fencepost')
    assert 'Failed' not in machine.journal('-u fencepost')


def await_whole(machine):
    """Every node may be stopped only when all voters and replicas have caught up."""
    until('the whole cluster', lambda: machine.sh(f'for id in {{1..3}} {{1001..1003}}; do fencepost cluster can-stop $id -b {BROKERS}; done; echo ok'), JVM_S)


def test_three_machines(lab, new_machine):
    """Each has a controller and a broker. One is upgraded, and another boots without its disks and gets new ones."""
    mirror = Mirror(lab)
    new_disks = 'for data in /var/lib/fencepost{,-controller}; do mkdir -p $data; mount --bind $(mktemp -dp /srv) $data; done'
    machines = []
    for host in HOSTS:
        machine = new_machine()
        machines.append(machine)
        machine.follow('Prepare a new machine')
        machine.sh(f'''printf '%s\\n' FENCEPOST_MIRROR={mirror.url} 'KAFKA_JVM_PERFORMANCE_OPTS={" ".join(FRUGAL)}' > /etc/default/{CONTROLLER}
            echo KAFKA_FENCEPOST_ADMIN_LISTENER={host}:9644 > /etc/default/fencepost''')
    first, second, third = machines
    third.sh(new_disks)
    for host, machine in zip(HOSTS, machines, strict=True):
        machine.follow('Run a controller as a service', HOST=host, **CLUSTER)
    for index, machine in enumerate(machines):
        await_controller(machine)
        machine.follow('Join a cluster as a service', HOST=HOSTS[index], NODE_ID=index + 1, **CLUSTER)
    with LedgerWriter(BROKERS) as ledger:
        await_whole(first)
        before = second.show('MainPID', CONTROLLER)
        second.sh(f'{INSTALL} --reinstall')
        assert second.show('MainPID', CONTROLLER) != before
        await_controller(second)
        await_whole(first)
        third.boot()
        third.refusal('not mounted')
        third.refusal('not mounted', CONTROLLER)
        assert ledger.commits_within(90)
        third.sh(new_disks)
        await_controller(third)
        await_whole(first)
        first.boot()
    lab.note(str(ledger))
    assert ' WARN ' in second.journal(f'-u {CONTROLLER} -p warning..warning')
