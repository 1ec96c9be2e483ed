"""Apache Kafka opens a restored directory, and `cluster grow` accepts one. No `serve` has touched it before."""
import pytest
from fencepost_harness.cluster import REPLICATED
from fencepost_harness.waiting import until
from one_command.machine import READY, Machine, addresses
from swap.node import Node

from .drill import LONG_HOLDS, Drill, fencepost

pytestmark = pytest.mark.only_ours


@pytest.fixture(params=['node', 'cluster'])
def drill(request, lab, store):
    """After the disaster. None of the cluster's brokers had the id of the restored node."""
    brokers = ()
    if request.param == 'cluster':
        cluster = lab.cluster(*REPLICATED, LONG_HOLDS)
        brokers = cluster.start(*(cluster.broker(number) for number in (2, 3, 4)))
    drill = Drill(lab, store, *brokers)
    drill.applications.await_cleaning()
    drill.take()
    drill.destroy()
    return drill


def test_kafka_opens_the_directory(lab, store, drill):
    lab.kafka()
    node = lab.adopt(Node(lab.folder / 'kafka', lab.executable))
    store.call('restore', '--config', node.folder / 'server.properties')
    node.take_over('kafka')
    drill.resume(node.bootstrap)


def test_the_directory_grows_into_a_cluster(lab, store, drill):
    machine = Machine(lab, lab.folder)
    controller, *brokers = addresses(4)
    config = lab.folder / 'node.properties'
    config.write_text(f'listeners=PLAINTEXT://{brokers[0]}\nlog.dirs={lab.folder}/grown\n')
    store.call('restore', '--config', config)
    grow = f'cluster grow -c {config} --controllers {controller} --brokers {",".join(brokers)}'
    nodes = [machine.start(one['command'].removeprefix('fencepost ')) for one in machine.view(grow)['commands']]
    for node in nodes[1:]:
        node.says(READY)
    until('the cluster', lambda: machine.view(grow)['done'])
    assert fencepost(lab, brokers[0], 'topic describe counts')['summary']['replication_factor'] == 3
    drill.resume(','.join(brokers))
