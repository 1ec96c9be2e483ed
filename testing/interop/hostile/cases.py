"""Attacks and heavy workloads, all bounded by the constants below.

Each case takes a port, and in some cases the process. It returns the resources it holds open and a short note.
"""
import gzip
import signal
import socket
import time

from fencepost_harness import schema
from fencepost_harness.records import batch, raw_batch, record
from fencepost_harness.wire import SIZE, Connection, frame, read_exactly

# A Fetch returns at most 57.7 MB. As in Kafka, it waits on a smaller log and returns immediately on a larger one.
PIECE, WAITED_MB, FILLED_MB = 900_000, 54, 60
PARKED, UNREAD, PINNED, PINNED_BYTES = 50, 40, 20, 20_000_000
PRODUCERS, REPEATS = 500, 20_000
# Code that is quadratic in the pending members would take half a minute.
JOINS, JOIN_CONNECTIONS, JOINS_MAX_S = 30_000, 50, 10
PARTITIONS, CONNECTIONS, NONSENSE = 400, 1_500, 3_000
BOMBS, BOMB_PARTITIONS, BOMB_BYTES = 4, 4, 100_000_000
READERS = 10
PATIENCE_S = 60
CLIENT_ID = 'hostile'


class Hurt(Exception):
    """The attack harmed the broker."""


def connect(port, timeout_s=PATIENCE_S):
    return Connection('127.0.0.1', port, timeout_s, CLIENT_ID)


def simple(value, *producer):
    return batch([value], *producer, leader_epoch=0)


def create(client, topic, partitions=1):
    schema.call(client, 'CreateTopics', 7, timeout_ms=60_000, topics=[{'name': topic, 'num_partitions': partitions, 'replication_factor': 1}])


def produce(client, topic, records, partition=0, acks=-1):
    """The name of the error."""
    topics = [{'name': topic, 'partition_data': [{'index': partition, 'records': records}]}]
    return schema.call(client, 'Produce', 9, acks=acks, timeout_ms=30_000, topic_data=topics)['responses'][0]['partition_responses'][0]['error_code']


def whole_log(max_wait_ms=500, min_bytes=1):
    """The fields of a Fetch of the topic that `filled` writes."""
    return {'max_wait_ms': max_wait_ms, 'min_bytes': min_bytes, 'max_bytes': 57_671_680,
            'topics': [{'topic': 'large', 'partitions': [{'partition_max_bytes': 1 << 30}]}]}


def created(port, topic, partitions=1):
    client = connect(port)
    create(client, topic, partitions)
    for partition in (0, partitions - 1):
        for _ in range(200):
            if produce(client, topic, simple(b'x'), partition=partition) == 'NONE':
                break
            time.sleep(0.05)
    return client


def filled(port, megabytes=FILLED_MB, topic='large'):
    client, records = created(port, topic), simple(bytes(PIECE))
    for _ in range(megabytes * 1_000_000 // PIECE):
        produce(client, topic, records)
    return client


def parked(port):
    """B6: fetches with an unreachable min_bytes wait on a large log while it and other partitions are written."""
    client = filled(port, WAITED_MB)
    held = [connect(port) for _ in range(PARKED)]
    for one in held:
        schema.send(one, 'Fetch', 11, **whole_log(max_wait_ms=30_000, min_bytes=2**31 - 1))
    time.sleep(1)
    times = []
    for _ in range(5):
        begin = time.monotonic()
        produce(client, 'large', simple(b'x'))
        times.append(1000 * (time.monotonic() - begin))
    time.sleep(1)
    return held, f'{PARKED} fetches; a produce under them took up to {max(times):.0f} ms'


def asked(port, name, version, value):
    """Sends a request and reads only the size of the response."""
    client, request, begin = connect(port), schema.request_frame(name, version, CLIENT_ID, **value), time.monotonic()
    client.socket.sendall(request)
    size, = SIZE.unpack(read_exactly(client.socket, SIZE.size))
    return [client], f'{len(request) // 1000} kB asked for {size // 1000} kB, in {1000 * (time.monotonic() - begin):.0f} ms'


def describe_producers(port):
    """B7: repeats a partition that has many producers."""
    client = created(port, 'producers')
    for at in range(PRODUCERS):
        produce(client, 'producers', simple(b'x', at, 0, 0), acks=1)
    return asked(port, 'DescribeProducers', 0, {'topics': [{'name': 'producers', 'partition_indexes': [0] * REPEATS}]})


def describe_transactions(port):
    """B7: repeats a transaction that has many partitions."""
    client, wide = created(port, 'wide', PARTITIONS), 'v3_and_below_'
    for _ in range(200):
        got = schema.call(client, 'InitProducerId', 4, transactional_id='described', transaction_timeout_ms=600_000)
        if got['error_code'] == 'NONE':
            break
        schema.call(client, 'FindCoordinator', 4, key_type=1, coordinator_keys=['described'])
        time.sleep(0.05)
    schema.call(client, 'AddPartitionsToTxn', 3, **{
        f'{wide}transactional_id': 'described', f'{wide}producer_id': got['producer_id'], f'{wide}producer_epoch': got['producer_epoch'],
        f'{wide}topics': [{'name': 'wide', 'partitions': list(range(PARTITIONS))}]})
    return asked(port, 'DescribeTransactions', 0, {'transactional_ids': ['described'] * 77_500})


def coordinated(port, group):
    client = connect(port)
    for _ in range(200):
        got = schema.call(client, 'FindCoordinator', 4, key_type=0, coordinator_keys=[group])
        if got['coordinators'][0]['error_code'] == 'NONE':
            return client
        time.sleep(0.05)
    raise Hurt(f'no coordinator of {group}')


def offset_fetch(port):
    """B7: repeats one group in OffsetFetch."""
    created(port, 'committed', PARTITIONS)
    client = coordinated(port, 'offsets')
    offsets = [{'partition_index': at, 'committed_offset': 1, 'committed_leader_epoch': -1, 'committed_metadata': 'm' * 1000} for at in range(PARTITIONS)]
    schema.call(client, 'OffsetCommit', 7, group_id='offsets', topics=[{'name': 'committed', 'partitions': offsets}])
    return asked(port, 'OffsetFetch', 8, {'groups': [{'group_id': 'offsets', 'topics': None}] * 700})


def consumer_group_describe(port):
    """B7: repeats a group that has long subscriptions."""
    client = coordinated(port, 'described-848')
    schema.call(client, 'ConsumerGroupHeartbeat', 1, group_id='described-848', member_id='m1', member_epoch=0, rebalance_timeout_ms=60_000,
                subscribed_topic_names=['t' * 200 + str(at) for at in range(4_000)], topic_partitions=[])
    return asked(port, 'ConsumerGroupDescribe', 0, {'group_ids': ['described-848'] * 350})


def joins(port):
    """B11: members get an id and never rejoin."""
    coordinated(port, 'pending')
    value = {'group_id': 'pending', 'session_timeout_ms': 300_000, 'rebalance_timeout_ms': 60_000, 'member_id': '',
             'protocol_type': 'consumer', 'protocols': [{'name': 'range', 'metadata': b'0123456789'}]}
    held = [connect(port) for _ in range(JOIN_CONNECTIONS)]
    begin = time.monotonic()
    for _ in range(JOINS // JOIN_CONNECTIONS):
        for one in held:
            schema.send(one, 'JoinGroup', 5, **value)
        for one in held:
            schema.receive(one, 'JoinGroup', 5)
        if time.monotonic() - begin > JOINS_MAX_S:
            raise Hurt(f'{JOINS} joins take longer than {JOINS_MAX_S} s')
    return held, f'{JOINS} in {time.monotonic() - begin:.1f} s'


def handles(port):
    """B12: more partitions, then more connections, than file handles. Existing clients must keep working."""
    created(port, 'many', PARTITIONS)
    client = connect(port)
    codes = {produce(client, 'many', simple(b'x'), partition=at) for at in range(PARTITIONS)}
    if codes != {'NONE'}:
        raise Hurt(f'produces to {PARTITIONS} partitions were answered {sorted(codes)}')
    held = [client]
    for _ in range(CONNECTIONS):
        one = socket.socket()
        one.settimeout(5)
        try:
            one.connect(('127.0.0.1', port))
        except OSError:
            one.close()
            break
        held.append(one)
    time.sleep(1)
    codes = {produce(client, 'many', simple(b'x'), partition=at) for at in range(0, PARTITIONS, 10)}
    if codes != {'NONE'}:
        raise Hurt(f'under {CONNECTIONS} connections produces were answered {sorted(codes)}')
    return held, f'{PARTITIONS} partitions, {len(held) - 1} connections'


def nonsense(port):
    """B13: many connections send garbage while the broker's stderr is blocked."""
    client = created(port, 'logged')
    for _ in range(NONSENSE):
        with socket.socket() as one:
            one.settimeout(5)
            try:
                one.connect(('127.0.0.1', port))
                one.sendall(frame(b'\x7f\xff' + b'A' * 60))
                one.recv(1)
            except ConnectionError:
                pass
    if (code := produce(client, 'logged', simple(b'x'))) != 'NONE':
        raise Hurt(f'a produce was answered {code}')
    return [client], f'{NONSENSE} connections'


def signals(port, process, names):
    """B14: signals that must not stop the broker."""
    client = created(port, 'signalled')
    for name in names:
        process.send_signal(getattr(signal, name))
        time.sleep(0.3)
        if process.poll() is not None:
            raise Hurt(f'{name} ended the process: {process.poll()}')
        if (code := produce(client, 'signalled', simple(b'x'))) != 'NONE':
            raise Hurt(f'after {name} a produce was answered {code}')
    return [client], ', '.join(names)


def unread(port):
    """B8: clients fetch the whole log and never read the response."""
    filled(port)
    held = [socket.socket() for _ in range(UNREAD)]
    for one in held:
        # The receive window is only this small if it is set before the connection opens.
        one.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        one.settimeout(PATIENCE_S)
        one.connect(('127.0.0.1', port))
    for one in held:
        one.sendall(schema.request_frame('Fetch', 11, CLIENT_ID, **whole_log()))
    time.sleep(4)
    return held, f'{UNREAD} fetches of 55 MB'


def pinned(port):
    """B9: ten-byte members, each in a frame with a 20 MB unknown tag. Measured two seconds after the last."""
    held = []
    for at in range(PINNED):
        held.append(one := coordinated(port, f'pinned-{at}'))
        value = {'group_id': f'pinned-{at}', 'session_timeout_ms': 300_000, 'rebalance_timeout_ms': 60_000, 'member_id': '',
                 'protocol_type': 'consumer', 'protocols': [{'name': 'range', 'metadata': b'0123456789'}]}
        value['member_id'] = schema.call(one, 'JoinGroup', 6, **value)['member_id']
        schema.call(one, 'JoinGroup', 6, unknown_tags={99: bytes(PINNED_BYTES)}, **value)
    time.sleep(2)
    return held, f'{PINNED} members in frames of 20 MB'


def bombs(port):
    """B10: small batches that decompress to a large size."""
    client = created(port, 'bombs', BOMB_PARTITIONS)
    client.close()
    small = gzip.compress(record(bytes(BOMB_BYTES)), 6)
    records, held = raw_batch(small, 0, 1, attributes=1, leader_epoch=0), []
    for _ in range(BOMBS):
        held.append(one := connect(port))
        partitions = [{'index': at, 'records': records} for at in range(BOMB_PARTITIONS)]
        schema.send(one, 'Produce', 9, acks=-1, timeout_ms=30_000, topic_data=[{'name': 'bombs', 'partition_data': partitions}])
    begin = time.monotonic()
    codes = set()
    for one in held:
        codes |= {got['error_code'] for got in schema.receive(one, 'Produce', 9)['responses'][0]['partition_responses']}
    return held, f'{BOMBS} requests of {BOMB_PARTITIONS * len(small) // 1000} kB answered {sorted(codes)}, {time.monotonic() - begin:.1f} s'


def comes_back(port):
    """B15: a series of large responses, fully read. Memory is measured two seconds after the last connection."""
    filled(port)
    for _ in range(READERS):
        client = connect(port)
        schema.send(client, 'Fetch', 11, **whole_log())
        client.response()
        client.close()
    time.sleep(2)
    return [], f'{READERS} answers of 55 MB'
