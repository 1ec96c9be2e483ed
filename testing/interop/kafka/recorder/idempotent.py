"""Six partitions without transactions: every codec, both timestamp types, rolls, sequences that wrap, and expired producers."""
import kprobe
from confluent_kafka import Producer

from .formats import Json
from .recording import KEEP, TIME_MS, Recording, ok, put_partitions

CODECS = ('none', 'gzip', 'snappy', 'lz4', 'zstd')
# Only a flush sends a batch, so that a busy machine does not split it.
LINGER_MS = 20_000


def record(recording: Recording) -> None:
    node = recording.node()
    node.start()
    small: Json = dict(internal_segment_bytes=1500, index_interval_bytes=300, **KEEP)
    node.topic('codecs', 1, **small)
    node.topic('appendtime', 1, message_timestamp_type='LogAppendTime', **small)
    node.topic('recompressed', 1, compression_type='zstd', **KEEP)
    node.topic('bytime', 1, segment_ms=1000, index_interval_bytes=0, **KEEP)
    node.topic('plain', 1, **KEEP)
    drive, clock = node.drive(), TIME_MS
    for round_ in range(2):
        for codec in CODECS:
            name = 'java-' + codec
            if round_ == 0:
                drive(f'producer {name} compression.type={codec} enable.idempotence=true linger.ms={LINGER_MS}')
            for topic in ('codecs', 'appendtime', 'recompressed'):
                for i in range(5):
                    clock += 7
                    key, value = ('-' if i == 1 else f'k{i}'), ('-' if i == 2 else codec * 12)
                    headers = ['', ' a=1', ' a=1 a=2 empty= null=-', '', ' h=x'][i]
                    drive(f'send {name} {topic} 0 {clock - (20 if i == 3 else 0)} {key} {value}{headers}')
                drive('flush ' + name)
    for codec in CODECS:
        producer = Producer({'bootstrap.servers': node.bootstrap, 'enable.idempotence': True, 'linger.ms': LINGER_MS,
                             'compression.type': codec, 'client.id': 'librdkafka'})
        for topic in ('codecs', 'appendtime'):
            for i in range(4):
                clock += 5
                producer.produce(topic, b'librdkafka ' * 9, b'r%d' % i, 0, timestamp=clock, headers=[('c', codec.encode()), ('n', None)])
            assert producer.flush(20) == 0
        producer.close()
    for i in range(8):
        ok(node.client.produce('bytime', kprobe.batch([b'at %d' % i], timestamp=TIME_MS + 400 * i)))
    client = node.client
    # A producer without idempotence, one that starts at a sequence near the end, one that raises its epoch, a retry.
    ok(client.produce('plain', kprobe.batch([b'no id'], timestamp=TIME_MS)))
    _, pid, epoch = client.init_pid()
    ok(client.produce('plain', kprobe.batch([b'a', b'b', b'c', b'd'], pid, epoch, 2147483646, timestamp=TIME_MS + 1)))
    ok(client.produce('plain', kprobe.batch([b'e'], pid, epoch, 2, timestamp=TIME_MS + 2)))
    _, pid, epoch = client.init_pid()
    for seq in range(7):
        ok(client.produce('plain', kprobe.batch([b's%d' % seq], pid, epoch, seq, timestamp=TIME_MS + 3 + seq)))
    assert client.produce('plain', kprobe.batch([b's6'], pid, epoch, 6, timestamp=TIME_MS + 9)) == ('NONE', 12, 0)
    ok(client.produce('plain', kprobe.batch([b'epoch 3'], pid, epoch + 3, 0, timestamp=TIME_MS + 11)))
    # Old times: after a restart these producers have expired.
    node.topic('expired', 1, **KEEP)
    for i in range(3):
        ok(client.produce('expired', kprobe.batch([b'of 2023'], pid, 0, i, timestamp=1700000000000 + i)))
    node.restart_cleanly()  # A restart raises the leader epoch.
    ok(node.client.produce('plain', kprobe.batch([b'next leader epoch'], pid, epoch + 3, 1, timestamp=TIME_MS + 12)))
    ok(node.client.produce('codecs', kprobe.batch([b'next leader epoch'], timestamp=clock + 1)))
    views = {}
    for topic in ('codecs', 'appendtime', 'recompressed', 'bytime', 'plain', 'expired'):
        views[topic + '-0'] = dict(node.view(topic), offset_for_time={
            str(t): node.client.list_offset(topic, t)[1] for t in (0, TIME_MS, TIME_MS + 100, TIME_MS + 700, TIME_MS + 1600, 2 * TIME_MS)},
            max_timestamp=node.client.list_offset(topic, kprobe.MAX_TIMESTAMP, version=7)[1])
    node.stop()
    put_partitions(recording, node, views)
