"""What servers of S3 do to a broker, played by the mock."""
import itertools
import subprocess

import pytest
from fencepost_harness.bucket import NAME, Bucket, environment, error
from fencepost_harness.metrics import metric
from fencepost_harness.waiting import WAIT_S, background, until

from . import brokers, orders
from .orders import COMMITTED, TOPIC

pytestmark = pytest.mark.only_ours


@pytest.fixture
def bucket():
    with Bucket() as bucket:
        yield bucket


def start(lab, bucket):
    node = brokers.fencepost(lab, store=f's3://{NAME}/shop', start=False)
    node.options = {'env': environment(**bucket.variables())}
    node.start()
    return node


def uploads(bucket):
    return {key for key in bucket.objects() if not key.startswith('shop/cluster/')}


def await_finding(lab, node, words):
    def doctor():
        return subprocess.run([lab.executable, 'doctor', '-b', node.bootstrap, '-o', 'ndjson'], stdout=subprocess.PIPE, text=True, timeout=WAIT_S).stdout
    until(f'doctor to say {words}', lambda: words in doctor())


@pytest.mark.parametrize(('status', 'code'), [(400, 'RequestTimeout'), (409, 'ConditionalRequestConflict')])
def test_a_failed_write_costs_no_other_object(lab, bucket, status, code):
    count = itertools.count()
    bucket.trouble = lambda request: error(status, code) if request.kind == 'PUT' and next(count) % 2 else None
    node = start(lab, bucket)
    orders.fill(node)
    assert orders.read(node) == COMMITTED
    assert not [it for it in bucket.requests if it.kind in ('DELETE', 'POST') and '/cluster/' not in it.key]


def test_a_server_needs_neither_conditional_writes_nor_bulk_deletions(lab, bucket):
    bucket.has_conditional_writes = False
    bucket.trouble = lambda request: error(501, 'NotImplemented') if request.kind == 'POST' else None
    node = start(lab, bucket)
    orders.fill(node)
    assert orders.read(node) == COMMITTED
    with node.connect() as client:
        client.delete_topics([TOPIC])
    until('the objects to go', lambda: not uploads(bucket))


def test_throttled_reads_are_no_damage(lab, bucket):
    node = start(lab, bucket)
    orders.fill(node)
    bucket.trouble = lambda request: error(503, 'SlowDown') if request.kind == 'GET' and '/cluster/' not in request.key else None
    reading = background(lambda: orders.read(node))
    until('the outage', lambda: 'remote.unavailable' in node.output())
    assert metric(brokers.metrics_of(node), 'fencepost_remote_damaged_segments') == 0
    bucket.trouble = lambda _: None
    assert reading.result(WAIT_S) == COMMITTED and 'remote.damaged' not in node.output()


def test_a_missing_name_that_is_refused_points_to_the_right_to_list(lab, bucket):
    bucket.trouble = lambda request: error(403, 'AccessDenied') if request.kind == 'GET' and request.key not in bucket.objects() else None
    await_finding(lab, start(lab, bucket), 's3:ListBucket')


def test_the_folder_of_no_topic_is_named(lab, bucket):
    folder = f'{7:032x}-0'
    bucket.replace({f'shop/{folder}/{0:020}-{9:020}-{1:013}-{1:016x}.0000': b'12345'})
    node = start(lab, bucket)
    await_finding(lab, node, f'5 bytes in the remote store belong to no tiered topic; to remove them, delete the folder {folder}/')
    assert metric(brokers.metrics_of(node), 'fencepost_remote_stray_bytes') == 5
