"""Whether a node can be stopped: the probes, `cluster can-stop`, and the metrics behind the alerts."""
import http.client
import subprocess

import pytest
from fencepost_harness.waiting import WAIT_S, until

pytestmark = [pytest.mark.only_ours, pytest.mark.newest]
THROTTLED = 'follower.replication.throttled.replicas'


def passes(broker, path='/insyncz'):
    connection = http.client.HTTPConnection(broker.settings['fencepost.metrics.listener'], timeout=WAIT_S)
    connection.request('GET', path)
    return connection.getresponse().status == 200


@pytest.mark.quick
def test_stopping_brokers(lab):
    cluster = lab.cluster()
    one, two, three = cluster.start(*map(cluster.broker, (1, 2, 3)))
    cluster.create('large', [[one, two]], f'{THROTTLED}=*')
    until('all probes', lambda: all(map(passes, cluster.brokers)))
    cluster.fencepost('cluster can-stop 1')
    cluster.fencepost('cluster can-stop 9', 4)
    cluster.fencepost('cluster unregister 3 --yes', 4)
    for node in two, three:
        cluster.fencepost(f'config set --broker {node.id} follower.replication.throttled.rate=1000')

    # A broker that copies is ready, but not in sync.
    two.stop()
    cluster.await_fenced(two)
    cluster.fencepost('cluster unregister 2 --yes', 4)
    cluster.fencepost('bench produce large --yes -s 10000 -n 3000 -d 60s')
    two.start()
    until('readiness', lambda: passes(two, '/readyz'))
    assert (passes(one), passes(two)) == (True, False)
    assert 'broker 2 is not in sync' in cluster.fencepost('cluster can-stop 1', 1)
    cluster.fencepost('cluster can-stop 2')

    # Neither a replica that is being added nor a partition without a leader holds up a rollout.
    with one.connect() as client:
        client.reassign('large', 0, [1, 2, 3])
    until('the move to begin', lambda: three.replica('large'))
    assert passes(three)
    one.stop()
    cluster.await_state('large', leader=None)
    assert passes(two)
    one.start()
    until('the wait for the leader', lambda: not passes(two))
    cluster.fencepost(f'config unset --topic large {THROTTLED}')
    cluster.await_in_sync()
    assert passes(two)

    cluster.place('large', 0, one, two)
    three.stop()
    one.await_metric('kafka_controller_kafkacontroller_fencedbrokercount', lambda count: count == 1)
    cluster.fencepost('cluster unregister 3', 2)
    cluster.fencepost('cluster unregister 3 --yes')
    one.await_metric('kafka_controller_kafkacontroller_fencedbrokercount', lambda count: count == 0)


@pytest.mark.leaves_no_replicas('it writes no record')
def test_stopping_controllers(lab):
    cluster = lab.cluster(controllers=3)
    # Without a quorum, a controller counts as ready if one with a lower address is down.
    first, second, third = sorted(cluster.controllers, key=lambda node: node.port)
    broker, follower = cluster.start(cluster.broker(1), cluster.broker(2))
    cluster.create('orders', [[broker, follower]])

    def is_ready(node):
        return subprocess.run([lab.executable, 'controller', '--ready', '-c', node.properties], timeout=WAIT_S).returncode == 0
    until('three voters', lambda: all(map(is_ready, cluster.controllers)))
    cluster.fencepost(f'cluster can-stop {first.id}')
    broker.await_metric('fencepost_quorum_lagging_voters', lambda count: count == 0)

    third.end()
    assert not is_ready(third)
    until('two voters', lambda: is_ready(first) and is_ready(second))
    assert f'controller {third.id}' in cluster.fencepost(f'cluster can-stop {first.id}', 1)
    cluster.fencepost(f'cluster can-stop {third.id}')
    broker.await_metric('fencepost_quorum_lagging_voters', lambda count: count == 1)

    second.end()
    until('the loss of the quorum', lambda: not is_ready(first))
    broker.await_metric('fencepost_quorum_lagging_voters', lambda count: count == -1)
    until('a leader that serves without the quorum', lambda: passes(broker, '/readyz') and not passes(broker))
    assert 'no controller responds' in cluster.fencepost('cluster can-stop 1 --timeout 5s', 1)
    cluster.start(second, third)
    until('three voters', lambda: all(map(is_ready, cluster.controllers)))


@pytest.mark.quick
def test_a_setting_waits_for_its_broker(lab):
    """A script removes a throttle as soon as the broker's process runs. A killed broker is still listed, and a stopped one is not."""
    cluster = lab.cluster()
    one, two = cluster.start(*map(cluster.broker, (1, 2)))
    cluster.create('t', [[one, two]])
    cluster.fencepost('produce t a')
    for rate, ending in (1000, two.kill), (2000, two.stop):
        ending()
        line = f'config set --broker 2 follower.replication.throttled.rate={rate} --timeout {WAIT_S}s -b {one.bootstrap}'
        with subprocess.Popen([cluster.executable, *line.split()], stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True) as command:
            assert 'waiting for broker 2' in command.stderr.readline()
            two.start()
            assert command.wait(WAIT_S) == 0, command.stderr.read()
        until('the new rate', lambda rate=rate: str(rate) in cluster.fencepost('config get --broker 2 --changed', None))
    cluster.fencepost('config unset --broker 9 log.roll.ms --timeout 1s', 3)
