"""SeaweedFS as the store, on loopback and with static keys."""
import random
import signal

import pytest
from fencepost_harness.bucket import environment
from fencepost_harness.metrics import metric
from fencepost_harness.waiting import WAIT_S, background, until

from backup import test_s3 as s3

from . import brokers, orders
from .orders import COMMITTED, TOPIC

pytestmark = pytest.mark.only_ours

server = s3.server


@pytest.fixture
def node(lab, server):
    s3.start_seaweedfs(server)
    # With this delay, a wrong deletion would happen during the test.
    node = brokers.fencepost(lab, 'fencepost.remote.log.delete.delay.ms=1000', store=f's3://{s3.BUCKET}/shop', start=False)
    node.options = {'env': environment(AWS_ENDPOINT_URL=f'http://{server.bootstrap}', AWS_ACCESS_KEY_ID=s3.KEY, AWS_SECRET_ACCESS_KEY=s3.SECRET,
                                       AWS_REGION='us-east-1', AWS_ALLOW_HTTP='true')}
    node.start()
    return node


@pytest.mark.parametrize('outage', ['killed', 'frozen'])
def test_an_outage_delays_only_the_readers_of_the_store(lab, server, node, outage):
    orders.fill(node)
    later, local_start = orders.keys('later', 300), orders.local_start(node)
    server.child().send_signal(signal.SIGKILL if outage == 'killed' else signal.SIGSTOP)
    node.restart()
    assert metric(brokers.metrics_of(node), 'fencepost_remote_store_available') == 0
    reading = background(lambda: orders.read(node))
    with node.connect() as client:
        end = client.list_offset(TOPIC)
    orders.Till(node).commit(later)
    assert orders.read(node, offset=end) == later
    assert (orders.log_start(node), orders.local_start(node), reading.done()) == (0, local_start, False)

    if outage == 'killed':
        server.spawn()
    else:
        server.child().send_signal(signal.SIGCONT)
    assert reading.result(WAIT_S) == COMMITTED + later
    orders.await_release(node)
    until('the outage to end', lambda: metric(brokers.metrics_of(node), 'fencepost_remote_store_available') == 1)
    assert orders.read(node) == COMMITTED + later


def test_kills_of_the_broker_and_of_the_store_during_uploads(lab, server, node):
    orders.fill(node)
    committed, chance = list(COMMITTED), random.Random(lab.seed)
    for number in range(lab.rounds(8)):
        till, local_start = orders.Till(node), orders.local_start(node)
        written = orders.keys(f'round-{number}', chance.randrange(400, 800))
        till.abort(orders.keys('void', chance.randrange(1, 150)))
        till.commit(written)
        committed += written
        # The later segments are now on their way.
        until('an upload', lambda: orders.local_start(node) > local_start)
        if number % 4 == 3:
            server.kill()
            server.spawn()
        node.restart()
    orders.await_release(node)
    assert orders.read(node) == committed


def test_the_bucket_is_listed_to_mend_the_list_and_to_delete(node):
    def deletions():
        return metric(brokers.metrics_of(node), 'kafka_server_brokertopicmetrics_remotedeleterequests_total')

    orders.fill(node)
    node.kill()
    (node.data / f'{TOPIC}-0' / 'fencepost.remote-segments').unlink()
    node.start()
    assert orders.read(node) == COMMITTED
    assert not deletions()
    with node.connect() as client:
        client.delete_records(TOPIC, 0, orders.local_start(node))
    until('expired segments to leave the bucket', deletions)
