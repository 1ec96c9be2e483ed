"""A thousand readers at different remote offsets, some of which never take their responses, on a mock of S3 that also hangs."""
import contextlib
import functools
import pathlib
import random
import resource
import socket
import threading
import time

import pytest
from confluent_kafka import Producer
from fencepost_harness.bucket import NAME, Bucket, environment
from fencepost_harness.client import Client, error_name
from fencepost_harness.disk import MIB
from fencepost_harness.waiting import WAIT_S, background, equal, matches, until
from kafka.record.memory_records import MemoryRecords

from . import brokers, orders
from .orders import TOPIC
from .test_damage import RETRIABLE

pytestmark = pytest.mark.only_ours

READERS = 1000
DEAF = 100
RECORD_BYTES = 50_000
RECORDS = 10_000
# The default of `fencepost.remote.log.read.memory.bytes` is 64 MiB. The readers' blocks have 500 MB.
PEAK_BYTES_MAX = 200 * MIB
FETCH_BYTES = (1, 200_000, MIB)
# So many responses of a deaf reader do not fit into the buffers of its connection.
DEAF_FETCHES = 8
HOT = 'hot'


def value(offset):
    return b'%10d' % offset * (RECORD_BYTES // 10)


def fill(node):
    orders.create(node, 'remote.storage.enable=true', 'local.retention.bytes=1', f'segment.bytes={16 * MIB}')
    producer = Producer({'bootstrap.servers': node.bootstrap, 'enable.idempotence': True, 'batch.size': RECORD_BYTES, 'log_level': 0})
    for offset in range(RECORDS):
        producer.produce(TOPIC, value(offset))
        if offset % 500 == 499:
            assert producer.flush(WAIT_S) == 0
    orders.await_release(node)


def fetch(offset, bytes_max):
    wanted = {'topic': TOPIC, 'partitions': [{'partition': 0, 'fetch_offset': offset, 'partition_max_bytes': bytes_max}]}
    return {'replica_id': -1, 'max_wait_ms': 5000, 'min_bytes': 1, 'max_bytes': bytes_max, 'isolation_level': 1, 'topics': [wanted]}


def read_at(client, offset, bytes_max):
    """Asks until it gets records, as a consumer would."""
    while True:
        result = client.call('Fetch', 11, **fetch(offset, bytes_max)).responses[0].partitions[0]
        assert error_name(result.error_code) in ('NONE', RETRIABLE)
        if records := [(one.offset, one.value) for batch in MemoryRecords(bytes(result.records or b'')) for one in batch]:
            assert records == [(at, value(at)) for at in range(offset, offset + len(records))]
            return


def ask_and_never_read(client, offsets):
    client.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
    client.socket.sendall(b''.join(Client.frame('Fetch', 11, **fetch(offset, MIB)) for offset in offsets))


def await_all(readings):
    """A run may be slow, but some reader must finish in each `WAIT_S`. Returns the seconds."""
    began = time.monotonic()
    while left := [one for one in readings if not one.done()]:
        until(f'one of {len(left)} readers', lambda: any(one.done() for one in left))
    for one in readings:
        one.result()
    return time.monotonic() - began


def peak_bytes(node):
    return 1024 * int(matches(pathlib.Path(f'/proc/{node.child().pid}/status').read_text(), r'VmHWM:\s+(\d+)')[1])


def test_a_thousand_readers_all_progress_in_bounded_memory_and_hold_up_nobody(lab):
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    chance, responds = random.Random(lab.seed), threading.Event()
    with Bucket() as bucket, contextlib.ExitStack() as stack:
        stack.callback(responds.set)
        node = brokers.fencepost(lab, store=f's3://{NAME}/shop', start=False)
        node.options = {'env': environment(**bucket.variables())}
        node.start()
        fill(node)
        orders.create(node, *orders.TIERED, topic=HOT)
        # The peak is then that of the readers, and not of the uploads.
        node.stop()
        node.start()
        remote = range(orders.local_start(node))
        clients = [stack.enter_context(node.connect()) for _ in range(READERS)]

        def begin_reading():
            offsets = chance.sample(remote, READERS - DEAF)
            return [background(functools.partial(read_at, client, offset, chance.choice(FETCH_BYTES)))
                    for client, offset in zip(clients[DEAF:], offsets, strict=True)]
        for client in clients[:DEAF]:
            ask_and_never_read(client, chance.sample(remote, DEAF_FETCHES))
        first_s = await_all(begin_reading())

        # This stops the mock's only thread.
        bucket.trouble = lambda _: responds.wait() and None
        readings = begin_reading()
        till, written = orders.Till(node), []
        for number in range(5):
            written += (more := orders.keys(f'round-{number}', 60))
            till.commit(more, HOT)
            until('the local records', lambda: equal(orders.read(node, topic=HOT), written))
        with node.connect() as client:
            assert client.produce(TOPIC, 0, value(RECORDS)) == RECORDS
            assert client.read(TOPIC, offset=RECORDS - 1) == [value(RECORDS - 1), value(RECORDS)]
        assert sum(not one.done() for one in readings) > READERS // 2
        responds.set()
        second_s = await_all(readings)

        peak = peak_bytes(node)
        lab.note(f'peak {peak / MIB:.0f} MiB; all readers were served in {first_s:.0f} s, and in {second_s:.0f} s after the hang')
        assert peak < PEAK_BYTES_MAX
        node.kill()
