"""An exactly-once application stays exact through power cuts and full disks, while retention and compaction go on. The history checker judges it."""
import collections
import itertools
import pathlib
import sys
import time

import confluent_kafka
import pytest
from fencepost_harness.client import EARLIEST
from fencepost_harness.cluster import REPLICATED
from fencepost_harness.disk import MIB, Disk, killed_before
from fencepost_harness.session import create_internal_topics
from fencepost_harness.waiting import WAIT_S, equal, until
from history import clients
from history.clients import GROUP, INPUT, OUTPUT, PARTITIONS
from history.test_history import RECOVERY_S, Run, judge

from . import worker
from .worker import COMPACTED, EXPIRING

pytestmark = pytest.mark.only_ours

RETENTION_MS = 2000
BULK = 'bulk'
TOPICS = {INPUT: ['segment.ms=1000'], OUTPUT: ['segment.ms=10000'], EXPIRING: ['segment.ms=500', f'retention.ms={RETENTION_MS}'],
          COMPACTED: ['segment.ms=500', 'cleanup.policy=compact,delete', 'min.cleanable.dirty.ratio=0.01']}
# Every chore runs between two faults. The coordinators' logs roll, so they are compacted too.
BUSY = ('log.retention.check.interval.ms=300', 'log.segment.delete.delay.ms=100', 'log.cleaner.backoff.ms=300', 'log.roll.ms=2000',
        'log.flush.offset.checkpoint.interval.ms=700', 'offsets.topic.num.partitions=2', 'transaction.state.log.num.partitions=2')
# A cut at a random time seldom falls between two steps of a chore, so most come just before one of these calls.
MOMENTS = (None, None, 'fdatasync', 'fsync', 'pwrite.*', 'rename.*', 'unlink.*')
REMEDIES = ('retention', 'DeleteRecords', 'DeleteTopics')


class Application(Run):
    topics = tuple(TOPICS)

    def __init__(self, lab, libraries, nodes, leader):
        """`libraries` has the client of each group's worker."""
        self.libraries, self.groups = libraries, tuple(libraries)
        super().__init__(lab, nodes, leader)
        self.await_new_commits()

    def command(self, role, *arguments):
        if role == 'copy' and self.libraries[arguments[0]] == 'java':
            release = self.lab.release()
            return release.java('Worker', classes=release.compile(pathlib.Path(__file__).parent))
        return [sys.executable, '-B', worker.__file__, role]

    def await_new_commits(self):
        for copier in self.workers.values():
            while copier.has_more() and copier.next_line(0):
                pass
        self.await_commits()

    def observe(self):
        """Notes the ends, which no fault may move back."""
        for place in clients.starts(self.topics):
            self.end(*place)

    def purge_input(self):
        """Deletes consumed input, as Kafka Streams does in its repartition topics. The other partition stays whole, for the checker."""
        with self.nodes[0].connect() as client:
            if (consumed := client.fetch_offset(GROUP, INPUT)) > 0:
                self.history.add('delete_records', partition=f'{INPUT}-0', before=consumed)
                client.delete_records(INPUT, 0, consumed)
        return consumed

    def log_start(self, topic, index):
        with self.leader(topic, index).connect() as client:
            return client.list_offset(topic, index, EARLIEST)

    def starts(self):
        """Tells the checker what retention has removed, unless a record was too young for that."""
        starts = {place: self.log_start(*place) for place in clients.starts(self.topics)}
        old_us, entries = clients.now_us() - RETENTION_MS * 1000, self.entries('copy-*')
        for index in PARTITIONS:
            own = [entry for entry in entries if entry.get('partition') == f'{EXPIRING}-{index}']
            young = {entry['value'] for entry in own if entry['op'] == 'send' and entry['at_us'] > old_us}
            kept = [entry['offset'] for entry in own if entry['value'] in young and entry.get('offset') is not None]
            self.history.add('delete_records', partition=f'{EXPIRING}-{index}', before=min([starts[EXPIRING, index], *kept]))
        return starts

    def end_retention(self):
        """Keeps the logs still for the last read."""
        with self.nodes[0].connect() as client:
            client.set_topic_config(EXPIRING, 'retention.ms', '-1')

    def is_compacted(self):
        """Each commit writes one record there."""
        commits = sum(entry['op'] == 'end' and entry['outcome'] == 'confirmed' for entry in self.entries('copy-*'))
        records = 0
        for index in PARTITIONS:
            with self.leader(COMPACTED, index).connect() as client:
                records += len(client.read(COMPACTED, index))
        # The markers of the last commit may be on their way.
        return records < commits - 1

    def check(self, *checker_options):
        until('retention', lambda: all(self.log_start(EXPIRING, index) for index in PARTITIONS))
        until('compaction', self.is_compacted)
        self.end_retention()
        self.await_new_commits()
        self.finish()
        verdict = judge(self.lab, *checker_options, *self.lab.folder.glob('*.jsonl'))
        assert verdict.returncode == 0, verdict.stdout
        entries = self.entries()
        ends = collections.Counter(entry['outcome'] for entry in entries if entry['op'] == 'end')
        assert ends['confirmed'] and ends['failed']
        self.lab.note(f'{verdict.stdout.strip()}; {ends["confirmed"]} commits, {ends["failed"]} aborts')


def alone(lab, kind, client, *settings):
    disk = Disk(lab, kind)
    node = disk.host(lab.broker(*BUSY, *settings, name='disk/data', start=False))
    node.start()
    for topic, configs in TOPICS.items():
        create(node, topic, len(PARTITIONS), *configs)
    return disk, node, Application(lab, {GROUP: client}, [node], lambda *_: node)


def create(node, topic, partitions, *configs):
    with node.connect() as client:
        client.create_topic(topic, [[client.metadata().brokers[0].node_id]] * partitions, *configs)


def cut_power(disk, node, chance):
    node.kill()
    disk.write_back_some(chance)
    disk.cut_power()


def fill(node, topic):
    """Writes ever smaller records, each size until the broker refuses it."""
    producer = confluent_kafka.Producer(clients.SETTINGS | {'bootstrap.servers': node.bootstrap, 'retries': 0, 'linger.ms': 0})
    for size in (900_000, 50_000, 2000):
        errors = []
        for _ in range(2000):
            producer.produce(topic, bytes(size), partition=0, on_delivery=lambda error, _: error and errors.append(error))
            assert producer.flush(WAIT_S) == 0
            if errors:
                break
        else:
            pytest.fail('the disk does not fill up')


def write(node, topic, total_bytes):
    producer = confluent_kafka.Producer(clients.SETTINGS | {'bootstrap.servers': node.bootstrap, 'enable.idempotence': True})
    errors = []
    for _ in range(total_bytes // 900_000):
        producer.produce(topic, bytes(900_000), partition=0, on_delivery=lambda error, _: error and errors.append(error))
        assert producer.flush(WAIT_S) == 0 and not errors, errors


def make_room(disk, node, topic, remedy):
    with node.connect() as client:
        if remedy == 'retention':
            client.set_topic_config(topic, 'retention.ms', '1')
        elif remedy == 'DeleteRecords':
            client.delete_records(topic, 0, client.list_offset(topic))
        else:
            client.delete_topics([topic])
    until(f'{remedy} to free space', lambda: disk.free_bytes() > 24 * MIB)


@pytest.mark.check('power cuts on {kind}')
@pytest.mark.scenario('cuts')
@pytest.mark.parametrize('client', ['librdkafka', 'java'])
@pytest.mark.parametrize('kind', ['ext4', 'xfs'])
def test_power_cuts(lab, kind, client):
    disk, node, run = alone(lab, kind, client)
    chance = run.random
    for _ in range(lab.rounds(40)):
        purged = run.purge_input()
        run.observe()
        time.sleep(chance.uniform(0, 1.5))
        if calls := chance.choice(MOMENTS):
            with killed_before(lab, node, calls, nth=chance.randint(1, 4)):
                pass
        cut_power(disk, node, chance)
        if chance.random() < 0.25:
            # The power fails again during recovery.
            node.spawn()
            time.sleep(chance.uniform(0, 0.2))
            cut_power(disk, node, chance)
        if chance.random() < 0.3:
            # A worker that survives repeats its commit, which would mend a torn transaction. Its successor aborts instead.
            run.workers[GROUP].kill()
        node.start()
        run.observe()
        assert run.log_start(INPUT, 0) >= purged
        run.await_new_commits()
    run.check()


@pytest.mark.check('power cuts on {kind} lose records with page-cache')
@pytest.mark.scenario('control')
@pytest.mark.parametrize('kind', ['ext4', 'xfs'])
def test_the_checker_sees_what_page_cache_loses(lab, kind):
    disk, node, run = alone(lab, kind, 'librdkafka', 'fencepost.durability=page-cache', 'log.roll.ms=3600000')
    run.end_retention()
    disk.sync()
    for _ in range(3):
        run.await_new_commits()
    for process in (node, run.feeder, run.follower, run.workers[GROUP]):
        process.kill()
    disk.cut_power()
    node.start()
    with node.connect() as client:
        until('the end of the last transaction', lambda: client.init_producer(GROUP, 1, clients.TIMEOUT_MS))
    # A log that has lost its end may have a gap there, and a reader only gets past that with the next record.
    producer = confluent_kafka.Producer(clients.SETTINGS | {'bootstrap.servers': node.bootstrap, 'enable.idempotence': True})
    for topic, index in clients.starts(run.topics):
        run.history.send(producer, topic, index, 'last', key='last')
    assert producer.flush(WAIT_S) == 0
    run.history.add('peace', within_ms=RECOVERY_S * 1000)
    reader = run.reader()
    assert run.read_everything(reader) == reader.positions
    verdict = judge(lab, *lab.folder.glob('*.jsonl'))
    assert verdict.returncode == 1 and 'is missing in the end' in verdict.stdout, verdict.stdout
    lab.note(verdict.stdout.splitlines()[-1])


@pytest.mark.check('full {kind}')
@pytest.mark.scenario('full')
@pytest.mark.parametrize(('kind', 'client'), [('ext4', 'librdkafka'), ('xfs', 'java'), ('tmpfs', 'librdkafka')])
def test_a_full_disk(lab, kind, client):
    disk, node, run = alone(lab, kind, client)
    faults = run.random.sample(['none', 'stop', 'crash'], 3)
    # Three rounds have each remedy and each fault, and nine have each pair.
    for number, remedy in zip(range(min(lab.rounds(9), 9)), itertools.cycle(REMEDIES)):
        topic, fault = f'{BULK}-{number}', faults[(number + number // 3) % 3]
        print(f'{fault}, then {remedy}')
        create(node, topic, 1, 'segment.ms=3600000')
        create(node, f'open-{number}', 1)
        with node.connect() as raw:
            who = raw.init_producer('open', 2, 600_000)
            raw.produce(f'open-{number}', 0, b'tea', who, 0)
        fill(node, topic)
        # The other topics' retention has freed a little meanwhile.
        disk.add_ballast()
        run.observe()
        if fault == 'stop':
            node.stop()
        elif fault == 'crash' and kind == 'tmpfs':
            node.kill()
        elif fault == 'crash':
            cut_power(disk, node, run.random)
        if fault != 'none':
            node.start()
        run.observe()
        with node.connect() as raw:
            until('a commit on the full disk', lambda: raw.end_txn(who, True))
            until('a read on the full disk', lambda: equal(raw.read(f'open-{number}'), [b'tea']))
        make_room(disk, node, topic, remedy)
        run.await_new_commits()
        disk.remove_ballast()

    # Another program fills the disk, and gives the space back.
    create(node, BULK, 1)
    disk.add_ballast()
    fill(node, BULK)
    run.observe()
    disk.remove_ballast()
    run.await_new_commits()
    run.check()


@pytest.mark.check('full disk of a {role}')
@pytest.mark.scenario('cluster')
@pytest.mark.parametrize(('role', 'kind'), [('leader', 'ext4'), ('follower', 'xfs')])
def test_a_full_disk_in_a_cluster(lab, role, kind):
    disk = Disk(lab, kind)
    # Later, the space of the previous topic may still be on its way back.
    capacity = disk.free_bytes()
    cluster = lab.cluster(*REPLICATED, *BUSY)
    small, b, c = cluster.start(disk.host(cluster.broker(1, f'log.dirs={disk.data}')), cluster.broker(2), cluster.broker(3))
    replicas = [small, b, c] if role == 'leader' else [b, c, small]
    create_internal_topics(cluster)
    for topic, configs in TOPICS.items():
        cluster.create(topic, [replicas] * len(PARTITIONS), *configs)
    run = Application(lab, {GROUP: 'librdkafka'}, [b, c, small], lambda topic, index: cluster.node(b.partitions(topic)[index].leader))
    restarts_before = run.random.choice(REMEDIES)
    for remedy in REMEDIES:
        topic = f'{BULK}-{remedy}'
        cluster.create(topic, [replicas], 'segment.ms=3600000')
        # More than fits, whoever leads meanwhile.
        write(b, topic, capacity + 40 * MIB)
        cluster.await_state(topic, isr=[b, c])
        run.await_new_commits()
        if remedy == restarts_before:
            small.stop()
            small.start()
        make_room(disk, run.leader(topic, 0), topic, remedy)
        cluster.await_in_sync()
        run.await_new_commits()
    run.check()
    assert cluster.compare(INPUT, OUTPUT)
