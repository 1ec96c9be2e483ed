"""The broker that does nothing, whose rates are published as limits. `cargo xtask bench counts` runs these tests."""
import contextlib
import os
import socket
import struct
from unittest import mock

import pytest
from fencepost_bench import null_broker
from fencepost_harness import schema, wire


@contextlib.contextmanager
def connected(store):
    """Yields a client, the listening socket that stands for the real broker, and the port of the one that does nothing."""
    with socket.create_server((null_broker.HOST, 0)) as real, null_broker.listening(real.getsockname()[1], store) as address:
        port = int(address.rpartition(':')[2])
        with wire.Connection(null_broker.HOST, port) as client:
            yield client, real, port


@pytest.mark.parametrize(('version', 'topic'), [(9, {'name': 'orders'}), (12, {'name': 'orders'}), (13, {'topic_id': bytes(range(16))})])
def test_every_partition_of_a_produce_is_acknowledged(version, topic):
    partitions = [{'index': 7, 'records': bytes(100_000)}, {'index': 2, 'records': b''}]
    with connected(null_broker.nowhere) as (client, _, _):
        response = schema.call(client, 'Produce', version, transactional_id='shop', acks=-1, topic_data=[topic | {'partition_data': partitions}] * 2)
    found = [(topic.items() <= it.items(), one['index'], one['error_code']) for it in response['responses'] for one in it['partition_responses']]
    assert found == [(True, 7, 'NONE'), (True, 2, 'NONE')] * 2


def test_a_commit_keeps_the_producers_id_and_epoch():
    with connected(null_broker.nowhere) as (client, _, _):
        response = schema.call(client, 'EndTxn', 5, transactional_id='shop', producer_id=41, producer_epoch=3, committed=True)
    assert (response['error_code'], response['producer_id'], response['producer_epoch']) == ('NONE', 41, 3)


def test_other_requests_go_to_the_real_broker_whose_address_is_replaced():
    with connected(null_broker.nowhere) as (client, real, port):
        request = schema.request_frame('Metadata', 12, 'client')
        client.socket.sendall(request)
        with real.accept()[0] as broker:
            assert wire.read_frame(broker) == request
            broker.sendall(wire.frame(b'127.0.0.1' + struct.pack('>i', real.getsockname()[1])))
            assert wire.read_frame(client.socket) == wire.frame(b'127.0.0.1' + struct.pack('>i', port))


def test_requests_that_have_come_share_a_sync_and_a_later_one_gets_its_own(tmp_path):
    with null_broker.syncing(tmp_path / 'ring') as store, mock.patch.object(os, 'fdatasync') as sync:
        for wait in [store(b'one'), store(b'two')]:
            wait()
            assert sync.call_count == 1
        store(b'three')()
        assert sync.call_count == 2
