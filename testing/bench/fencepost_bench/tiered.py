"""Measures tiered storage, beside Apache Kafka with its LocalTieredStorage. `cargo xtask bench tiered` runs it."""
import argparse
import contextlib
import os
import pathlib
import re
import shutil
import signal
import statistics
import tempfile
import time
from collections.abc import Callable, Iterator

from confluent_kafka import Consumer, Producer, TopicPartition
from fencepost_harness import pages, paths, seaweedfs, tiering
from fencepost_harness.bucket import environment
from fencepost_harness.process import Node, new_port
from fencepost_harness.release import NEWEST, Release
from fencepost_harness.waiting import WAIT_S, until

from . import replacement
from .markdown import SECTIONS_PAGE, number, paragraph, table
from .slow_http import SlowHttp

MB = 1_000_000
# With records of this size, Python does not limit a client.
VALUE = os.urandom(100_000)
RECORDS_PER_MB = MB // len(VALUE)
TIERED = ('remote.storage.enable=true', 'local.retention.bytes=1')
PAGE_CACHE = 'fencepost.durability=page-cache'
SEGMENTS_PER_TOPIC = 50
REQUEST_MS = 30
PACED_MB_S = 50
UPLOAD_S = 1800
MEMORY = '/dev/shm'

# Each row has its label, Fencepost's figure and Kafka's.
Rows = list[tuple[str, float, float | None]]


@contextlib.contextmanager
def serving(options: argparse.Namespace, folder: pathlib.Path, *settings: str, store: pathlib.Path | None = None) -> Iterator[Node]:
    """A broker with a directory as its store. Its files go when it ends, because a row writes gigabytes."""
    store = store or folder / 'store'
    if folder.name == 'kafka':
        node = Node(paths.KAFKA, folder / 'data', *tiering.kafkas_settings(store))
    else:
        node = Node(options.executable, folder / 'data', *tiering.settings(store), *settings)
    with node:
        node.start()
        yield node
    shutil.rmtree(folder)


def create(node: Node, topic: str, *configs: str) -> None:
    with node.connect() as client:
        [broker] = until('the broker to register', lambda: client.metadata([]).brokers)
        client.create_topic(topic, [[broker.node_id]], *configs)


def segment_size(options: argparse.Namespace) -> str:
    return f'segment.bytes={max(options.mb * MB // SEGMENTS_PER_TOPIC, 1 << 20)}'


def await_uploads(node: Node, topic: str) -> None:
    until('the closed segments to leave the disk', lambda: len(list(node.data.glob(f'**/{topic}-0/*.log'))) <= 1, UPLOAD_S)


def fill(options: argparse.Namespace, node: Node) -> int:
    """Writes transactions of 1 MB to the store, and returns the number of committed records."""
    create(node, 'replay', *TIERED, segment_size(options))
    producer = Producer({'bootstrap.servers': node.bootstrap, 'transactional.id': 'replay', 'log_level': 0})
    producer.init_transactions(WAIT_S)
    producer.list_topics('replay', WAIT_S)
    outcomes = [count % 10 != 5 for count in range(options.mb)]
    for commits in outcomes:
        producer.begin_transaction()
        for _ in range(RECORDS_PER_MB):
            producer.produce('replay', VALUE)
        producer.flush(WAIT_S)
        (producer.commit_transaction if commits else producer.abort_transaction)(WAIT_S)
    await_uploads(node, 'replay')
    return sum(outcomes) * RECORDS_PER_MB


def read_s(node: Node, records: int) -> float:
    settings = {'bootstrap.servers': node.bootstrap, 'group.id': 'replay', 'enable.auto.commit': False, 'fetch.queue.backoff.ms': 1, 'log_level': 0}
    with contextlib.closing(Consumer(settings)) as consumer:
        consumer.list_topics('replay', WAIT_S)
        began = time.monotonic()
        consumer.assign([TopicPartition('replay', 0, 0)])
        for _ in range(records):
            record = consumer.poll(WAIT_S)
            assert record is not None and not record.error(), 'the reader stands still'
        return time.monotonic() - began


def replay(options: argparse.Namespace) -> Rows:
    with serving(options, options.scratch / 'kafka') as kafka, serving(options, options.scratch / 'fencepost', PAGE_CACHE) as fencepost:
        records, _ = fill(options, kafka), fill(options, fencepost)
        # The first round warms both brokers up.
        rounds = [[read_s(node, records) for node in (fencepost, kafka)] for _ in range(options.rounds + 1)][1:]
    ours, theirs = (options.mb / statistics.median(seconds) for seconds in zip(*rounds, strict=True))
    return [('Replay from a directory, MB/s', ours, theirs)]


def distant(options: argparse.Namespace) -> Rows:
    folder, port = options.scratch / 'distant', new_port()
    server = Node(options.executable, folder / 's3', port=new_port())
    server.data.mkdir(parents=True)
    server.options = {'cwd': server.data, 'env': environment(HOME=str(folder))}
    node = Node(options.executable, folder / 'data', *tiering.settings(f's3://{seaweedfs.BUCKET}/bench'), PAGE_CACHE)
    node.options = {'env': environment(**seaweedfs.variables(port))}
    with server, contextlib.closing(SlowHttp(port, server.port)) as proxy, node:
        seaweedfs.start(server, volume_mb=max(64, options.mb // 4))
        node.start()
        records = fill(options, node)
        proxy.delay_s = REQUEST_MS / 1000
        rate = options.mb / statistics.median(read_s(node, records) for _ in range(options.rounds))
    shutil.rmtree(folder)
    return [(f'Replay from SeaweedFS, with {REQUEST_MS} ms for each request, MB/s', rate, None)]


def produce(node: Node, topic: str, count: int, value: bytes, interval_s: float = 0) -> list[float]:
    """The seconds of each write. The next one begins when it is acknowledged, but at most one in each interval."""
    producer = Producer({'bootstrap.servers': node.bootstrap, 'enable.idempotence': True, 'linger.ms': 0, 'log_level': 0})
    producer.list_topics(topic, WAIT_S)
    seconds = []
    for _ in range(count + 1):
        began = time.monotonic()
        producer.produce(topic, value)
        assert producer.flush(WAIT_S) == 0, 'the producer stands still'
        seconds.append(time.monotonic() - began)
        if seconds[-1] < interval_s:
            time.sleep(interval_s - seconds[-1])
    # The first one waits for the producer id.
    return seconds[1:]


def producer_figures(options: argparse.Namespace, node: Node) -> dict[str, float]:
    """Both topics keep one segment on the disk."""
    figures: dict[str, list[float]] = {}
    create(node, 'plain', 'retention.bytes=1', segment_size(options))
    create(node, 'tiered', *TIERED, segment_size(options))
    records = options.mb * RECORDS_PER_MB // 10
    produce(node, 'plain', records, VALUE)
    for topic, label in [('plain', 'without tiering'), ('tiered', 'during uploads')] * options.rounds:
        for is_paced in False, True:
            seconds = produce(node, topic, records, VALUE, len(VALUE) / MB / PACED_MB_S * is_paced)
            if is_paced:
                figures.setdefault(f'99th percentile at {PACED_MB_S} MB/s {label}, ms', []).append(1000 * statistics.quantiles(seconds, n=100)[-1])
            else:
                figures.setdefault(f'highest rate {label}, MB/s', []).append(len(seconds) * len(VALUE) / MB / sum(seconds))
            await_uploads(node, topic)
    return {label: statistics.median(figures[label]) for label in sorted(figures, key=lambda label: label.startswith('99'))}


def producer(options: argparse.Namespace) -> Rows:
    figures = []
    for name, settings in ('kafka', ()), ('cached', (PAGE_CACHE,)), ('synced', ()):
        # A real store does not share the disk of the log.
        folder = options.scratch / name
        with tempfile.TemporaryDirectory(dir=MEMORY) as memory, serving(options, folder, *settings, store=pathlib.Path(memory, 'store')) as node:
            figures.append(producer_figures(options, node))
    theirs, cached, synced = figures
    return [*((f'Producer: {label}', cached[label], theirs[label]) for label in cached), *((f'With `fsync`: {label}', synced[label], None) for label in synced)]


def restart(options: argparse.Namespace, node: Node) -> tuple[float, float]:
    """The seconds of a start, and the MiB that it needs."""
    seconds = []
    for _ in range(options.rounds):
        node.restart(signal.SIGTERM)
        seconds.append(time.monotonic() - node.began)
    [kib] = re.findall(r'VmHWM:\s*(\d+)', pathlib.Path(f'/proc/{node.child().pid}/status').read_text())
    return statistics.median(seconds), int(kib) / 1024


def segments(options: argparse.Namespace) -> Rows:
    # On a disk, the syncs of so many uploads take an hour.
    with tempfile.TemporaryDirectory(dir=MEMORY) as memory, serving(options, pathlib.Path(memory, 'segments'), PAGE_CACHE) as node:
        # A segment takes one batch.
        create(node, 'many', *TIERED, 'internal.segment.bytes=200')
        _, mib_without = restart(options, node)
        for done in range(0, options.segments, 1000):
            produce(node, 'many', min(1000, options.segments - done), VALUE[:100])
            await_uploads(node, 'many')
        seconds, mib = restart(options, node)
    return [(f'Start with {options.segments:,} remote segments, s', seconds, None), ('Peak memory after that start, MiB', mib, None),
            ('The same without remote segments, MiB', mib_without, None)]


def replaced(options: argparse.Namespace) -> Rows:
    options.scratch.mkdir(parents=True, exist_ok=True)
    with contextlib.closing(Release(NEWEST, options.scratch / 'java.log')) as kafka:
        ours, theirs = (replacement.measure(kafka, executable, options.scratch / f'{name}-cluster', options.replaced_mb)
                        for name, executable in (('fencepost', options.executable), ('kafka', paths.KAFKA)))
    label = f'Full ISRs after a disk with {options.replaced_mb / 1000:g} GB is replaced'
    return [(f'{label}, tiered with {replacement.local_mb(options.replaced_mb)} MB local, s', ours.tiered, theirs.tiered),
            (f'{label}, without tiering, s', ours.plain, theirs.plain)]


def text(options: argparse.Namespace, rows: Rows) -> str:
    return '\n\n'.join([
        '## Tiered storage',
        paragraph(f'`cargo xtask bench tiered` measures this section, beside Apache Kafka {NEWEST} with its `LocalTieredStorage`. The broker, its '
                  f'store and librdkafka share one machine: {options.machine}. Each figure is the median of {options.rounds} rounds.'),
        table(['Figure', 'Fencepost', 'Kafka'], [[label, number(ours), number(theirs)] for label, ours, theirs in rows]),
        paragraph(f'A replay reads one partition of {options.mb / 1000:g} GB with `read_committed`. Its transactions have 1 MB, and one in ten is '
                  'aborted. The directory is in the page cache. The producer waits for each record of 100 kB, '
                  'and its store is in memory, as if on another device. '
                  'The starts read from memory too. Neither broker syncs its log, except where a row says so. Only Fencepost syncs its uploads.'),
        paragraph('A disk is replaced once for each row, in an idle cluster of three brokers that share a directory as their store. That broker follows all '
                  f'{len(replacement.PLACES)} partitions, which have two replicas so that they fit on the machine, and segments of '
                  f'{replacement.segment_mb(options.replaced_mb)} MB. The clock starts with the new process, after the session of the old one is over, so it '
                  'includes the start of Kafka\'s JVM. The topics are first measured without tiering, and then tiered.'),
    ])


def main() -> None:
    parts: dict[str, Callable[[argparse.Namespace], Rows]] = {part.__name__: part for part in (replay, distant, producer, segments, replaced)}
    parser = argparse.ArgumentParser(description=__doc__)
    for path in ('--executable', '--scratch'):
        parser.add_argument(path, type=lambda given: pathlib.Path(given).resolve(), required=True)
    parser.add_argument('--machine', required=True, help='its description, for the page')
    parser.add_argument('--rounds', type=int, default=3)
    parser.add_argument('--quick', action='store_true', help='one small round, which only prints')
    parser.add_argument('--only', action='append', choices=parts, help='only prints')
    parser.add_argument('--mb', type=int, default=5000, help='the size of a replay')
    parser.add_argument('--segments', type=int, default=100_000)
    parser.add_argument('--replaced-mb', type=int, default=20_000, help='the size of the replaced broker, in whole thousands')
    options = parser.parse_args()
    if options.quick:
        options.mb, options.segments, options.replaced_mb, options.rounds = 200, 2000, 400, 1
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    rows: Rows = []
    for name in options.only or parts:
        print(f'bench: {name}', flush=True)
        rows += parts[name](options)
    print(f'\n{text(options, rows)}')
    if not options.quick and not options.only:
        pages.write_section(paths.ROOT / SECTIONS_PAGE, 'tiered', text(options, rows))
        print(f'\nbench: {SECTIONS_PAGE} is written')


if __name__ == '__main__':
    main()
