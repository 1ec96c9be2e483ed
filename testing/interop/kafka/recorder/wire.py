"""Requests and responses between Kafka and the Java clients, librdkafka, itself and the probe, under both transaction versions."""
import collections
import re
import struct
import time

import kprobe
from confluent_kafka import Consumer, Producer, TopicPartition
from fencepost_harness import schema
from fencepost_harness.waiting import until

from .formats import Json
from .recording import TIME_MS, Recording, Txn, ok, put

TRANSACTIONAL = {'InitProducerId', 'AddPartitionsToTxn', 'Produce', 'AddOffsetsToTxn', 'TxnOffsetCommit', 'EndTxn', 'DescribeProducers',
                 'DescribeTransactions', 'ListTransactions', 'WriteTxnMarkers'}
EXCHANGE_BYTES_MAX = 6000


def record(recording: Recording) -> None:
    node = recording.node(proxied=True)
    recorded = node.proxy.record()
    node.start()
    client = node.client
    node.topic('orders', 1)
    node.topic('out', 1)
    via = node.proxy.bootstrap
    steps: list[tuple[int, str]] = []

    def step(name: str) -> None:
        steps.append((len(recorded), name))

    def java(prefix: str, tv: int) -> None:
        drive = node.drive(via)
        step(f'{prefix}: Java transactional producer')
        drive.many("""
            producer {0} transactional.id={0} compression.type=lz4
            init {0}
            begin {0}
            send {0} out 0 {1} key value header=1
            send {0} out 0 {1} - second
            commit {0}
            begin {0}
            send {0} out 0 {1} key aborted
            abort {0}
            begin {0}
            send {0} out 0 {1} key processed
            offsets {0} group-{0} orders 0 1 metadata
            commit {0}""".format(prefix, TIME_MS))
        step(f'{prefix}: Java consumer, read_committed')
        drive.many("""
            consumer {0}c group.id=readers-{0} isolation.level=read_committed group.protocol={1}
            subscribe {0}c out
            joined {0}c
            poll {0}c 3
            commitsync {0}c
            poll {0}c 0
            close {0}c""".format(prefix, 'consumer' if tv == 2 else 'classic'))
        step(f'{prefix}: Java admin')
        drive('begin ' + prefix)
        drive(f'send {prefix} out 0 {TIME_MS} k open')
        drive('flush ' + prefix)
        drive('describetxn ' + prefix)
        drive('listtxn')
        state = drive('describeproducers out 0')
        found = [(m[1], m[2], m[3]) for m in re.finditer(
            r'producerId=(\d+), producerEpoch=(\d+),[^}]*?coordinatorEpoch=(?:OptionalInt\[?)?(-?\d+|\.empty)'
            r'[^}]*?currentTransactionStartOffset=OptionalLong\[', state)]
        assert found, state
        pid, epoch, coord = found[0]
        drive('listoffsets out 0 read_committed')
        step(f'{prefix}: Java admin aborts the transaction of a partition')
        drive(f'aborttxn out 0 {pid} {epoch} {coord if coord.isdigit() else 0}', may_fail=True)
        step(f'{prefix}: Java admin fences')
        drive('fence ' + prefix)

    java('tv2', 2)
    step('tv2: idempotent Java producer')
    drive = node.drives[-1]
    drive('producer idem compression.type=zstd')
    drive(f'send idem out 0 {TIME_MS} k v')
    drive('flush idem')
    step('tv2: librdkafka transactional producer')
    producer = Producer({'bootstrap.servers': via, 'transactional.id': 'rd', 'client.id': 'rdkafka', 'linger.ms': 20})
    producer.init_transactions(30)
    for commit in (True, False):
        producer.begin_transaction()
        producer.produce('out', b'from librdkafka', b'k', 0)
        consumer = Consumer({'bootstrap.servers': node.bootstrap, 'group.id': 'rd-group'})
        producer.send_offsets_to_transaction([TopicPartition('orders', 0, 2)], consumer.consumer_group_metadata(), 30)
        (producer.commit_transaction if commit else producer.abort_transaction)(30)
        consumer.close()
    producer.close()
    step('tv2: librdkafka consumer, read_committed')
    consumer = Consumer({'bootstrap.servers': via, 'group.id': 'rd-readers', 'client.id': 'rdkafka', 'auto.offset.reset': 'earliest',
                         'isolation.level': 'read_committed'})
    consumer.subscribe(['out'])
    seen, deadline = 0, time.time() + 20
    while seen < 4 and time.time() < deadline:
        m = consumer.poll(0.5)
        seen += bool(m and not m.error())
    consumer.close()
    # Transaction version 1: the same again.
    drive('feature transaction.version 1 SAFE_DOWNGRADE')
    until('the feature', lambda: client.features().get('transaction.version') == 1)
    java('tv1', 1)
    step('probe: Produce 11, WriteTxnMarkers 1 and 2')
    aborted, committed = Txn(node, 'probe', 1), Txn(node, 'probe-2', 1)
    client = node.client = kprobe.Probe(port=node.proxy.port)
    aborted.send('out', ['a'])
    ok(client.write_markers(aborted.pid, aborted.epoch, False, {'out': [0]}, version=1))
    committed.send('out', ['a'])
    ok(client.write_markers(committed.pid, committed.epoch + 1, True, {'out': [0]}, version=2, txn_version=2))
    time.sleep(0.3)
    node.stop()
    put(recording.out / 'frames.json', selection(recorded, steps))


def selection(recorded: list[tuple[int, bool, bytes]], steps: list[tuple[int, str]]) -> Json:
    """The first few exchanges of each step, API and version. `steps` has the number of frames before each step."""
    names = {message.key: message.name.removesuffix('Request') for message in schema.messages().values() if message.kind == 'request'}
    exchanges: list[Json] = []
    waiting: dict[tuple[int, bytes], Json] = {}
    for number, (connection, is_response, sized) in enumerate(recorded):
        frame = sized[4:]
        if is_response:
            waiting.pop((connection, frame[:4]), {})['response'] = frame.hex()
        elif begun := [name for first, name in steps if first <= number]:
            key, version, _, length = struct.unpack_from('>hhih', frame)
            exchanges.append({'step': begun[-1], 'api': names.get(key, f'Api{key}'), 'api_key': key, 'version': version,
                              'client_id': frame[10:10 + max(length, 0)].decode(), 'request': frame.hex()})
            waiting[connection, frame[4:8]] = exchanges[-1]
    frames: list[Json] = []
    by_api: dict[str, list[int]] = {}
    counts: collections.Counter[tuple[str, str]] = collections.Counter()
    for exchange in exchanges:
        if 'response' not in exchange:
            continue
        api = f'{exchange["api"]} v{exchange["version"]}'
        counts[exchange['step'], api] += 1
        limit = 4 if exchange['api'] == 'Fetch' else 6 if exchange['api'] in TRANSACTIONAL else 1
        if counts[exchange['step'], api] <= limit and len(exchange['request'] + exchange['response']) <= 2 * EXCHANGE_BYTES_MAX:
            by_api.setdefault(api, []).append(len(frames))
            frames.append({'n': len(frames), **exchange})
    return {'about': 'request and response without their length prefix, headers included', 'steps': [name for _, name in steps],
            'by_api': dict(sorted(by_api.items())), 'frames': frames}
