"""Stores on real S3 servers, on loopback and with static keys."""
import pytest
from fencepost_harness.bucket import environment
from fencepost_harness.metrics import metric
from fencepost_harness.process import Node, new_port
from fencepost_harness.programs import conda
from fencepost_harness.seaweedfs import BUCKET, KEY, SECRET
from fencepost_harness.seaweedfs import start as start_seaweedfs
from fencepost_harness.waiting import until
from pipelines import java_program

from .drill import Drill
from .store import Store

pytestmark = pytest.mark.only_ours

AGE = 'fencepost_backup_point_age_seconds'
OUTAGE_S = 10


@pytest.fixture
def server(lab):
    """The test gives it its command."""
    node = lab.adopt(Node(lab.executable, lab.folder / 's3', port=new_port()))
    node.data.mkdir()
    node.options = {'cwd': node.data, 'env': environment(HOME=str(lab.folder))}
    return node


@pytest.fixture
def store(lab, server):
    return Store(lab, f's3://{BUCKET}/shop', AWS_ENDPOINT_URL=f'http://{server.bootstrap}', AWS_ACCESS_KEY_ID=KEY, AWS_SECRET_ACCESS_KEY=SECRET,
                 AWS_REGION='us-east-1', AWS_ALLOW_HTTP='true')


def test_run_outlives_an_outage_of_s3(lab, server, store):
    start_seaweedfs(server)
    drill = Drill(lab, store)
    first = drill.take()
    metrics = f'127.0.0.1:{new_port()}'
    writer = store.run(drill.bootstrap, '--metrics', metrics, '--keep', '5s')
    drill.advance()

    before = writer.output()
    server.kill()
    until('the age to show the outage', lambda: metric(metrics, AGE) > OUTAGE_S)
    until('the reason in the log', lambda: server.bootstrap in writer.output().removeprefix(before))
    store.kill_writers()
    store.run(drill.bootstrap, '--metrics', metrics, '--keep', '5s')
    # A restart must not clear the alert.
    assert until('the metric', lambda: metric(metrics, AGE)) > 2 * OUTAGE_S
    drill.applications.flow()
    server.spawn()
    server.wait_for_port()
    drill.advance()
    until('the age to fall', lambda: metric(metrics, AGE) < OUTAGE_S)
    until('pruning', lambda: first not in store.points())
    drill.destroy()
    drill.recover()


def test_a_pipeline_is_restored_after_kills_of_the_store_and_of_both_writers(lab, server, store):
    start_seaweedfs(server)
    drill = Drill(lab, store, programs={'java': java_program(lab, 'CopyingLoop')})
    first = drill.take()
    options = (drill.bootstrap, '--keep', '5s')
    for _ in range(2):
        store.run(*options)
    for victims in ([0], [server], [0, server], [0, 0]):
        drill.advance()
        for victim in victims:
            (server if victim is server else store.writers.pop(victim)).kill()
        drill.applications.flow()
        while len(store.writers) < 2:
            store.run(*options)
        if server in victims:
            server.spawn()
            server.wait_for_port()
    drill.advance()
    assert first not in store.points(), 'nothing was pruned'
    drill.destroy()
    drill.recover()


def test_a_store_without_conditional_writes_is_refused(lab, server, store):
    (server.data / BUCKET).mkdir()
    server.command = [conda('rclone', '1.73.3') / 'rclone', 'serve', 's3', '--addr', server.bootstrap, '--auth-key', f'{KEY},{SECRET}', server.data]
    server.spawn()
    server.wait_for_port()
    source = lab.broker()
    for verb in ('take', 'run'):
        assert 'conditional' in store.call(verb, '-b', source.bootstrap, status=1).stderr
    assert not list(server.data.glob('**/points/*'))
