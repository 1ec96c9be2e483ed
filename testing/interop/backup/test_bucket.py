"""What Amazon S3 and the way to it do to a store, in a mock that counts the requests."""
import contextlib
import pathlib
import random
import re
import time

import pytest
from confluent_kafka import Producer
from fencepost_harness.aging import aged, head_of, without
from fencepost_harness.bucket import NAME, Break, Bucket, Response, error
from fencepost_harness.disk import MIB
from fencepost_harness.metrics import metric
from fencepost_harness.process import new_port
from fencepost_harness.pseudo_terminal import on_terminal
from fencepost_harness.waiting import WAIT_S, matches, until

from .logs import client_settings
from .store import Store

pytestmark = pytest.mark.only_ours

PREFIX = 'shop'
AGE = 'fencepost_backup_point_age_seconds'
# The age of a lost store counts from 1970.
LOST_S = 1e9
LOST = 'the store has had points, and is now empty'
LARGE = MIB // 2
# The fields of an entry that these releases do not write.
AFTER_0_10 = ('was_told_keep', 'owner', 'is_damaged')
AFTER_0_9 = (*AFTER_0_10, 'keep_ms', 'began_ms', 'was_compacted', 'passes', 'supplement')


class Shop:
    """A source that knows the values of its topics."""

    def __init__(self, lab):
        self.lab = lab
        self.node = lab.broker(name='source')
        self.bootstrap = self.node.bootstrap
        self.values = {}
        self.restored = lab.broker(name='restored', start=False)
        self._chance = random.Random(lab.seed)
        self._producer = Producer(client_settings(self.bootstrap) | {'enable.idempotence': True})

    def write(self, topic='orders', count=1, size=100):
        """Returns the last value."""
        if topic not in self.values:
            with self.node.connect() as client:
                client.create_topic(topic, [[1]])
        values = self.values.setdefault(topic, [])
        for _ in range(count):
            values.append(self._chance.randbytes(size))
            self._producer.produce(topic, values[-1])
        assert self._producer.flush(WAIT_S) == 0
        return values[-1]

    def check_restored(self, *topics):
        """The restored node must have exactly these topics, by default all, and exactly their records."""
        with self.restored:
            self.restored.start()
            with self.restored.connect() as client:
                assert {name for name in client.partitions() if not name.startswith('__')} == set(topics or self.values)
                for topic in topics or self.values:
                    is_exact = client.read(topic) == self.values[topic]
                    assert is_exact and client.list_offset(topic) == len(self.values[topic]), f'{topic} differs from the source'


@pytest.fixture
def bucket():
    with Bucket() as bucket:
        yield bucket


@pytest.fixture
def store(lab, bucket):
    return Store(lab, f's3://{NAME}/{PREFIX}', **bucket.variables())


@pytest.fixture
def shop(lab):
    return Shop(lab)


def log_bytes(data):
    size = 0
    for path in data.rglob('*.log'):
        with contextlib.suppress(FileNotFoundError):
            size += path.stat().st_size
    return size


def test_a_bucket_with_object_lock_needs_no_setting(bucket, store, shop):
    bucket.is_locked = True
    for _ in range(2):
        shop.write()
        store.take(shop.bootstrap, '--patience', '5s')
    store.restore(shop.restored.data)
    shop.check_restored()


def test_archived_objects_are_reported_and_copied_anew(bucket, store, shop):
    value = shop.write(count=2, size=LARGE)
    old = store.take(shop.bootstrap, '--keep', '7d')
    (key,) = bucket.archived = bucket.holding(value)
    shop.write()
    warnings = store.call('take', '-b', shop.bootstrap, '--keep', '7d').stderr
    assert key.removeprefix(f'{PREFIX}/') in warnings
    store.restore(shop.restored.data)
    shop.check_restored()
    refusal = store.call('restore', '--data', shop.lab.folder / 'old', '--point', old, status=1).stderr
    assert 'orders' in refusal


def test_a_download_that_stalls_is_repeated(bucket, store, shop):
    value = shop.write(count=2, size=LARGE)
    store.take(shop.bootstrap)
    (key,) = bucket.holding(value)
    stalls = [Break.STALL]
    bucket.trouble = lambda request: stalls.pop() if stalls and request == ('GET', key) else None
    store.restore(shop.restored.data)
    assert not stalls
    shop.check_restored()


def test_a_listing_may_pass_over_many_delete_markers(bucket, store, shop):
    shop.write()
    store.take(shop.bootstrap)
    bucket.listing_s = 35

    def hasten(request):
        if request.kind == 'LIST':
            bucket.listing_s = 0
    bucket.trouble, first = hasten, len(bucket.requests)
    store.restore(shop.restored.data)
    listings = [it for it in bucket.requests[first:] if it.kind == 'LIST']
    first = len(bucket.requests)
    store.restore(shop.lab.folder / 'again')
    assert listings == [it for it in bucket.requests[first:] if it.kind == 'LIST']


@pytest.mark.parametrize('kind', ['PUT', 'GET', 'LIST'])
def test_a_request_that_the_server_times_out_is_repeated(bucket, store, shop, kind):
    shop.write()
    seen = set()
    bucket.trouble = lambda request: error(400, 'RequestTimeout') if request.kind == kind and not (request in seen or seen.add(request)) else None
    store.take(shop.bootstrap, '--patience', '30s')
    seen.clear()
    store.restore(shop.restored.data)
    shop.check_restored()


def test_a_listing_that_breaks_off_is_repeated(bucket, store, shop):
    shop.write()
    store.take(shop.bootstrap)
    cuts = [Break.CUT]
    bucket.trouble = lambda request: cuts.pop() if cuts and request.kind == 'LIST' else None
    store.restore(shop.restored.data)
    assert not cuts
    shop.check_restored()


@pytest.mark.parametrize(('kind', 'right', 'status'), [
    ('LIST', 's3:ListBucket', 1), ('PUT', 's3:PutObject', 1), ('GET', 's3:GetObject', 1), ('DELETE', 's3:DeleteObject', 0),
])
def test_the_first_command_names_a_missing_right(bucket, store, shop, kind, right, status):
    shop.write()
    bucket.trouble = lambda request: error(403, 'AccessDenied') if request.kind == kind else None
    assert right in store.call('take', '-b', shop.bootstrap, '--keep', '7d', status=status).stderr


@pytest.mark.parametrize('code', ['QuotaExceeded', 'SignatureDoesNotMatch'])
def test_a_refusal_with_another_cause_names_no_right(bucket, store, shop, code):
    shop.write()
    bucket.trouble = lambda request: error(403, code) if request.kind == 'PUT' else None
    refusal = store.call('take', '-b', shop.bootstrap, status=1).stderr
    assert code in refusal and 's3:PutObject' not in refusal


@pytest.mark.parametrize(('points', 'is_paused'), [(30, False), (100, True)])
def test_a_store_of_0_10_shows_by_its_age_whether_its_last_writer_has_pruned(bucket, store, shop, points, is_paused):
    """A writer of that release passes the store's time on, also if it has no --keep itself. Two minutes are 24 points."""
    shop.write()
    store.take(shop.bootstrap, '--keep', '2min')
    bucket.replace(aged(without(bucket.objects(), PREFIX, *AFTER_0_10), PREFIX, points))
    warnings = store.call('take', '-b', shop.bootstrap, '--keep', '2min').stderr
    assert ('--yes' in warnings, len(store.points()) > points) == (is_paused, is_paused)


@pytest.mark.quick
@pytest.mark.parametrize('fields', [AFTER_0_9, AFTER_0_10], ids=['0.9', '0.10'])
def test_a_store_of_an_earlier_release_goes_on_without_a_new_copy(lab, bucket, store, shop, fields):
    """Its one pack has a plain log, a compacted one, and a record that the source deletes."""
    def on_source(line):
        lab.run([lab.executable, *line.split(), '--yes', '-b', shop.bootstrap])
    values = [shop.write(topic, size=LARGE) for topic in ('orders', 'prices')]
    on_source('config set --topic prices cleanup.policy=compact')
    shop.write('scratch')
    store.take(shop.bootstrap, '--keep', '7d')
    bucket.replace(without(bucket.objects(), PREFIX, *fields))
    on_source('topic delete scratch')
    for _ in range(2):
        store.take(shop.bootstrap, '--keep', '7d')
    assert [len(bucket.holding(value)) for value in values] == [1, 1]
    store.restore(shop.restored.data)
    shop.check_restored('orders', 'prices')


@pytest.mark.parametrize('end', ['refused', 'killed'])
def test_an_interrupted_restore_downloads_only_the_rest(lab, bucket, store, shop, end):
    """The records fill six packs or more, and the first attempt does not get the last."""
    whole_bytes = 96 * MIB
    value = shop.write(count=whole_bytes // LARGE, size=LARGE)
    point = store.take(shop.bootstrap)
    (last,) = bucket.holding(value)
    data = shop.restored.data
    trouble = error(400, 'ExpiredToken') if end == 'refused' else Break.STALL
    bucket.trouble = lambda request: trouble if request.key == last else None
    if end == 'refused':
        assert 'ExpiredToken' in store.call('restore', '--data', data, status=1).stderr
    else:
        restore = lab.spawn(store.command('restore', '--data', data), env=store.environment)
        until('most of the records', lambda: log_bytes(data) > 0.75 * whole_bytes)
        restore.kill()
        assert restore.wait(WAIT_S) < 0

    bucket.trouble, bucket.downloaded_bytes = lambda _: None, 0
    store.call('restore', '--data', data, '--point', point)
    lab.note(f'the second attempt has read {bucket.downloaded_bytes / whole_bytes:.0%}')
    assert bucket.downloaded_bytes < whole_bytes / 2
    shop.check_restored()


def test_a_restore_of_one_topic_reads_little_else(lab, bucket, store, shop):
    """Each pack has records of both topics."""
    for _ in range(3):
        shop.write('clicks', 8, LARGE)
        shop.write('orders', 10)
        store.take(shop.bootstrap)
    assert bucket.holding(shop.values['orders'][-1]) <= bucket.holding(shop.values['clicks'][-1])
    bucket.downloaded_bytes = 0
    restored = store.view('restore', '--data', shop.restored.data, '--topic', 'orders')
    lab.note(f'it has read {bucket.downloaded_bytes:,} bytes')
    assert bucket.downloaded_bytes < LARGE
    assert restored['left_out_topics'] == ['clicks']
    shop.check_restored('orders')


def test_an_emptied_store_is_reported_also_after_a_restart(bucket, store, shop):
    metrics = f'127.0.0.1:{new_port()}'

    def run():
        for writer in store.writers:
            writer.kill()
        return store.run(shop.bootstrap, '--keep', '7d', '--metrics', metrics)

    def reports_the_loss(writer):
        shop.write()
        until('the message', lambda: LOST in writer.output())
        assert not store.points(), 'the backup has begun anew'
        assert metric(metrics, AGE) > LOST_S
        assert writer.alive()
    shop.write()
    writer = run()
    until('a healthy metric', lambda: metric(metrics, AGE) < LOST_S)
    bucket.replace({})
    reports_the_loss(writer)
    reports_the_loss(writer := run())

    # The message says how to begin anew.
    pathlib.Path(matches(writer.output(), r'remove (\S+), and start the backup again')[1]).unlink()
    run()
    until('a healthy metric', lambda: metric(metrics, AGE) < LOST_S)
    store.restore(shop.restored.data)
    shop.check_restored()


@pytest.mark.parametrize('is_idle', [False, True])
def test_a_new_machine_deletes_nothing_while_no_entry_is_listed(lab, bucket, store, shop, is_idle):
    """The store is pruned far beyond its first entry. If the source is idle, no object has the number of a listed one either."""
    shop.write(size=LARGE)
    for _ in range(132 if is_idle else 1):
        store.take(shop.bootstrap)
    if not is_idle:
        bucket.replace(aged(bucket.objects(), PREFIX, 140))
    before = {key: content for key, content in bucket.objects().items() if not f'{PREFIX}/points/' < key < f'{PREFIX}/points/{129:012}'}
    bucket.replace(before)
    store.environment['XDG_STATE_HOME'] = str(lab.folder / 'new-machine')
    bucket.trouble = lambda request: Response(200, b'<ListBucketResult/>') if request.kind == 'LIST' and 'points' in request.key else None
    for _ in range(2):
        store.call('take', '-b', shop.bootstrap, '--keep', '1ms', '--yes', status=1)
    assert before.keys() <= bucket.objects().keys()
    assert is_idle or f'{PREFIX}/points/{1:012}' not in bucket.objects()


def test_the_metric_shows_a_lost_full_entry_from_the_start(bucket, store, shop):
    """At this rate, the new copy outlasts the test."""
    for _ in range(2):
        shop.write(count=2, size=LARGE)
        store.take(shop.bootstrap)
    bucket.replace({key: content for key, content in bucket.objects().items() if key != f'{PREFIX}/points/{1:012}'})
    metrics = f'127.0.0.1:{new_port()}'
    writer = store.run(shop.bootstrap, '--metrics', metrics, '--repair-rate', '1KiB')
    until('the warning', lambda: 'all logs are copied anew' in writer.output())
    assert metric(metrics, AGE) > LOST_S


def test_a_second_run_stands_by_cheaply_and_reports_the_age_of_the_store(lab, bucket, store, shop):
    """A listing of the whole store has 20 pages."""
    shop.write()
    store.take(shop.bootstrap)
    bucket.replace(aged(bucket.objects(), PREFIX, 10_000))
    bucket.latency_s = 0.03
    cuts_s = []
    bucket.on_upload = lambda key, content: re.fullmatch(rf'{PREFIX}/points/\d+', key) and cuts_s.append(head_of(content)['time_ms'] / 1000)

    def advance(count):
        wanted = len(cuts_s) + count
        until(f'{count} new points', lambda: shop.write() and len(cuts_s) >= wanted)
    first = store.run(shop.bootstrap, every='2s')
    advance(2)
    metrics = f'127.0.0.1:{new_port()}'
    second = store.run(shop.bootstrap, '--metrics', metrics, every='2s')
    until('the metric', lambda: metric(metrics, AGE) < LOST_S)
    advance(3)

    points = 6
    bucket.requests.clear()
    advance(points)
    listings, uploads = (sum(request.kind == kind for request in bucket.requests) for kind in ('LIST', 'PUT'))
    lab.note(f'{listings} listings and {uploads} uploads for {points} points')
    assert listings < 6 * points
    cut_s = cuts_s[-1]
    until('an age that is no greater than that of the last point', lambda: shop.write() and time.time() - cut_s >= metric(metrics, AGE))
    assert first.alive() and second.alive()

    first.kill()
    advance(2)
    shop.write()
    written_s = time.time()
    until('a point with all records', lambda: time.time() - written_s > metric(metrics, AGE))
    store.restore(shop.restored.data)
    shop.check_restored()


def test_list_shows_the_last_points_on_a_terminal_and_all_to_a_pipe(bucket, store, shop):
    shop.write()
    store.take(shop.bootstrap)
    bucket.replace(aged(bucket.objects(), PREFIX, 300))

    def numbers(table):
        return [int(number) for number in re.findall(r'^\s*(\d+)\s', table, re.MULTILINE)]
    bucket.requests.clear()
    shown = on_terminal(store.command('list'), store.environment)
    assert numbers(shown) == list(range(281, 301))
    assert '--all' in shown
    assert len(bucket.requests) < 100
    assert numbers(store.call('list').stdout) == numbers(on_terminal(store.command('list', '--all'), store.environment)) == list(range(1, 301))
