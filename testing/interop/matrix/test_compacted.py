"""Every client reads a log that Fencepost has compacted: from Fencepost, from Kafka on the same directory, and from a Java replica."""
import asyncio
import resource
import signal

import pytest
from fencepost_harness.waiting import equal, until
from swap.node import Node

from .clients import CLIENTS, adapter
from .python import contract

READERS = [name for name in CLIENTS if name != 'console']
SEGMENT = 'segment.bytes=1048576'
# Two of them do not fit a segment.
LARGE = 'x' * 600_000


def write(lab, node, topic, *lines, idempotent=False):
    """One producer writes `key:value` lines."""
    path = lab.folder / 'lines'
    path.write_text(''.join(f'{line}\n' for line in lines))
    options = [] if idempotent else ['--no-idempotence']
    with path.open() as source:
        lab.run([lab.executable, 'produce', topic, '-b', node.bootstrap, '-K', ':', '--batch-bytes', 100_000, *options], stdin=source)


def compact(lab, node, topic):
    """Ends the topic with the newest record of the key `k`, and waits for the cleaner."""
    write(lab, node, topic, f'k:{LARGE}', f'active:{LARGE}', f'last:{contract.END}')
    lab.run([lab.executable, 'config', 'set', '-t', topic, 'cleanup.policy=compact', '--yes', '-b', node.bootstrap])
    until('the cleaner', lambda: any('was compacted' in line and f'{topic}-0' in line for line in node.output().splitlines()))


def check(lab, client, node, keys_by_topic):
    library = adapter(lab, client)

    async def read(topic):
        connected = await library.connect(node.bootstrap)
        try:
            return [record.key for record in (await connected.read(topic, 1, True))[0]]
        finally:
            await connected.close()

    previous = signal.signal(signal.SIGALRM, contract.expired)
    signal.alarm(contract.PATIENCE_S)
    try:
        for topic, keys in keys_by_topic.items():
            assert asyncio.run(read(topic)) == [*keys, 'k', 'active'], topic
    finally:
        signal.alarm(0)
        signal.signal(signal.SIGALRM, previous)


@pytest.fixture(autouse=True)
def _our_cleaner(lab):
    if lab.is_kafka:
        pytest.skip("needs Fencepost's cleaner")


KEYS = {'segments': ['a', 'b'], 'producer': ['a'], 'producers': ['a']}


def standalone(lab):
    """Whole segments go, and the ends of others. The last batches of live producers stay, emptied: one, or many in a row."""
    node = lab.adopt(Node(lab.folder / 'node', lab.executable))
    node.take_over('fencepost')
    for topic in KEYS:
        with node.connect() as raw:
            raw.create_topic(topic, [[1]], SEGMENT)
        write(lab, node, topic, 'a:1')
    write(lab, node, 'segments', *[f'k:{LARGE}'] * 14, 'b:1', f'k:{LARGE}')
    for topic in ['producer'] + ['producers'] * 14:
        write(lab, node, topic, f'k:{LARGE}', idempotent=True)
    for topic in KEYS:
        compact(lab, node, topic)
    return node


@pytest.mark.parametrize('client', READERS)
def test_from_fencepost(lab, client):
    check(lab, client, lab.shared(lambda: standalone(lab)), KEYS)


@pytest.mark.parametrize('client', READERS)
def test_from_kafka(lab, client):
    def start():
        node = standalone(lab)
        node.release()
        node.take_over('kafka')
        with node.connect() as raw:
            until('the leaders', lambda: all(raw.list_offset(topic) for topic in KEYS))
        return node

    # kafka-go panics on the emptied batches of two live producers in a row. Kafka's cleaner must keep them too.
    topics = {topic: keys for topic, keys in KEYS.items() if (client, topic) != ('kafka-go', 'producers')}
    check(lab, client, lab.shared(start), topics)


@pytest.mark.parametrize('client', READERS)
def test_from_a_java_replica(lab, client):
    """Compaction has removed all records of two leader epochs."""
    def start():
        cluster = lab.cluster('log.cleaner.backoff.ms=200')
        one, two, java = cluster.start(cluster.broker(1), cluster.broker(2), cluster.broker(3, 'log.cleaner.enable=false', java=True))
        cluster.create('epochs', [[one, two]], SEGMENT)
        for replicas, line in (([one, two], 'a:1'), ([two, one], f'k:{LARGE}'), ([one, two], f'k:{LARGE}')):
            cluster.place('epochs', 0, *replicas)
            write(lab, one, 'epochs', line)
        compact(lab, one, 'epochs')
        cluster.place('epochs', 0, java)
        until('the move', lambda: not two.replica('epochs'))
        # A follower asks a Java leader too where its epochs begin.
        cluster.place('epochs', 0, java, two)
        until('the copy', lambda: equal(two.log_end('epochs'), java.log_end('epochs')))
        return java

    check(lab, client, lab.shared(start), {'epochs': ['a']})


def test_more_segments_than_file_handles(lab):
    """A segment that was replaced and unlinked holds no handle for the rest of the pass."""
    node = lab.broker('log.cleaner.backoff.ms=200', 'log.segment.delete.delay.ms=0', 'fencepost.durability=page-cache', start=False)
    node.options['preexec_fn'] = lambda: resource.setrlimit(resource.RLIMIT_NOFILE, (160, 160))
    node.start()
    with node.connect() as raw:
        raw.create_topic('many', [[1]], SEGMENT)
    keys = [str(number) for number in range(200)]
    write(lab, node, 'many', *[line for key in keys for line in (f'k:{LARGE}', f'{key}:1')])
    compact(lab, node, 'many')
    assert 'Too many open files' not in node.output()
    check(lab, 'librdkafka', node, {'many': keys})
