"""The power fails during uploads, local releases and remote deletions: on the disk of the log, or on that of the store."""
import contextlib
import dataclasses
import itertools
import random
import re

import pytest
from fencepost_harness import tiering
from fencepost_harness.client import EARLIEST, TRANSACTION
from fencepost_harness.disk import Disk, killed_before
from fencepost_harness.waiting import WAIT_S, background, equal, until

from . import brokers, orders
from .orders import TOPIC

pytestmark = pytest.mark.only_ours

# It gets the same transactions, and loses its oldest records to DeleteRecords.
PURGED = 'purged'
TOPICS = (TOPIC, PURGED)
# A segment rolls when its index is full, after about ten records.
CONFIGS = ('remote.storage.enable=true', 'local.retention.bytes=1', 'segment.index.bytes=120')
LIST = 'fencepost.remote-segments'
DELAY = 'fencepost.remote.log.delete.delay.ms'
TIMEOUT_MS = 600_000
OPEN_MAX = 3
STEPS = 40


def record(key):
    return f'{key} {orders.value(key)}'.encode()


def is_finished(path):
    """An object is written as NAME#1. A cut can bring that name back, as a second link that takes no room."""
    final = path.with_name(path.name.partition('#')[0])
    return final.with_suffix('.description').exists() and final.exists() and final.samefile(path)


@dataclasses.dataclass
class Transaction:
    """`offsets` has the acknowledged keys of each topic. `is_committed` is None if the commit got no response."""

    name: str
    who: object = None
    is_committed: bool | None = False
    offsets: dict = dataclasses.field(default_factory=lambda: {topic: {} for topic in TOPICS})


class Books:
    """Writes overlapping transactions, and knows what a reader must see. `settled` has the keys and offsets that no later cut may change."""

    def __init__(self, node, chance):
        self.node, self.chance = node, chance
        self.numbers = itertools.count()
        self.recent, self.open = [], []
        self.settled = {topic: {} for topic in TOPICS}

    def write(self, steps=STEPS):
        with self.node.connect() as client:
            for _ in range(steps):
                if not self.open or (len(self.open) < OPEN_MAX and self.chance.random() < 0.3):
                    self.begin(client)
                    self.add(client, self.open[-1])
                else:
                    self.add(client, self.chance.choice(self.open))
                if self.chance.random() < 0.25:
                    self.end(client, self.open[0])

    def write_and_end_all(self):
        self.write()
        with self.node.connect() as client:
            while self.open:
                self.end(client, self.open[0])

    def begin(self, client):
        # Each has its own producer. Under `page-cache`, a producer's next commit could stand in for a lost abort, also without tiering.
        transaction = Transaction(f'till-{next(self.numbers)}')
        transaction.who = client.init_producer(transaction.name, 2, TIMEOUT_MS)
        self.recent.append(transaction)
        self.open.append(transaction)

    def add(self, client, transaction):
        key = f'sale-{next(self.numbers)}'
        for topic, offsets in transaction.offsets.items():
            offsets[key] = client.produce(topic, 0, record(key), transaction.who, len(offsets))

    def end(self, client, transaction):
        commits = self.chance.random() < 0.6
        transaction.is_committed = None if commits else False
        client.end_txn(transaction.who, commits)
        transaction.is_committed = commits
        self.open.remove(transaction)

    def read(self, topic):
        """The log start, and the keys from there on."""
        with self.node.connect() as client:
            start = client.list_offset(topic, which=EARLIEST)
            values = background(lambda: client.read(topic, offset=start)).result(WAIT_S)
        keys = [value.partition(b' ')[0].decode() for value in values]
        assert values == list(map(record, keys))
        return start, keys

    def abort_open(self):
        self.open = []
        with self.node.connect() as client:
            for transaction in self.recent:
                until('an epoch', lambda: client.init_producer(transaction.name, 2, TIMEOUT_MS))

    def settle(self, safe_ends=None):
        """Checks both topics. With `safe_ends`, only the offsets below those must have survived."""
        with self.node.connect() as client:
            until('the markers', lambda: all(map(client.is_stable, TOPICS)))
        found = {topic: self.read(topic) for topic in TOPICS}
        for transaction, topic in itertools.product(self.recent, TOPICS):
            is_committed = transaction.is_committed
            if is_committed is None:
                # Only `page-cache` may end it differently in the two topics.
                is_committed = not transaction.offsets[topic].keys().isdisjoint(found[topic if safe_ends else TOPIC][1])
            for key, offset in transaction.offsets[topic].items() if is_committed else ():
                if not safe_ends or offset < safe_ends[topic] or key in found[topic][1]:
                    self.settled[topic][key] = offset
        self.recent = []
        for topic, (start, keys) in found.items():
            settled = self.settled[topic]
            assert keys == sorted((key for key in settled if settled[key] >= start), key=settled.get), topic
        assert found[TOPIC][0] == 0


class Rig:
    """Each `during_` method has the broker killed in place of one system call of that work."""

    def __init__(self, lab, victim, kind, durability):
        self.lab, self.chance, self.disk = lab, random.Random(f'{lab.seed} {victim} {kind} {durability}'), Disk(lab, kind)
        self.store = self.disk.data if victim == 'store' else brokers.store_of(lab)
        self.may_lose = victim == 'log' and durability == 'page-cache'
        self.node = self.disk.host(lab.broker(*tiering.settings(self.store), f'fencepost.durability={durability}',
                                              name='disk/data' if victim == 'log' else 'broker', start=False))
        self.node.start()
        for topic in TOPICS:
            orders.create(self.node, *CONFIGS, topic=topic)
        with self.node.connect() as client:
            until('a coordinator', lambda: client.find_coordinator('till', TRANSACTION) >= 0)
            until('an epoch', lambda: client.init_producer('till', 2, TIMEOUT_MS))
            ids = {one.name: one.topic_id.hex for one in client.call('Metadata', 12, topics=[{'name': topic} for topic in TOPICS]).topics}
        self.folders = {topic: self.store / f'{ids[topic]}-0' for topic in TOPICS}
        self.books, self.purged = Books(self.node, self.chance), 0
        self.books.write_and_end_all()
        self.await_releases()

    def objects(self, topic, pattern='*'):
        """Each with the end offset of its segment."""
        return {path: int(path.name.split('-')[1]) for path in sorted(self.folders[topic].glob(pattern))}

    def remote_end(self, topic):
        return max(self.objects(topic, '*.description').values(), default=0)

    def await_releases(self):
        until('the closed segments to leave the disk', lambda: all(len(orders.segments(self.node, topic)) == 1 for topic in TOPICS))

    def set_local_retention(self, limit):
        with self.node.connect() as client:
            client.set_topic_config(TOPIC, 'local.retention.bytes', limit)

    def set_delay(self, ms):
        with self.node.connect() as client:
            client.set_default(DELAY, ms)

    def during_upload(self, calls, *paths):
        with killed_before(self.lab, self.node, calls, *paths), contextlib.suppress(OSError):
            self.books.write_and_end_all()
            # The kill finds transactions open.
            self.books.write()

    def during_release(self, suffix):
        self.set_local_retention('-1')
        self.books.write_and_end_all()
        self.books.write(5)
        segment = self.chance.choice(orders.segments(self.node)[:2])
        with killed_before(self.lab, self.node, 'rename.*|unlink.*', segment.with_suffix(suffix)), contextlib.suppress(OSError):
            self.set_local_retention('1')

    def during_deletion(self, pattern):
        self.books.write_and_end_all()
        self.await_releases()
        self.books.write(5)
        start = self.remote_end(PURGED) - 3
        doomed = [path for path, end in self.objects(PURGED, pattern).items() if end <= start]
        with self.node.connect() as client:
            client.delete_records(PURGED, 0, start)
        self.purged = start
        with killed_before(self.lab, self.node, 'unlink.*', self.chance.choice(doomed[1:])), contextlib.suppress(OSError):
            self.set_delay('100')

    def cut_power(self):
        # An upload first syncs its segment and the decisions of its transactions, so those survive even under `page-cache`.
        safe_ends = {topic: self.remote_end(topic) for topic in TOPICS} if self.may_lose else None
        self.disk.write_back_some(self.chance)
        self.disk.cut_power(reboots=True)
        logged = self.node.output()
        self.node.start()
        self.books.abort_open()
        if self.may_lose:
            for topic in TOPICS:
                self.decide_unproven(topic, logged)
        self.books.settle(safe_ends)
        assert self.may_lose or self.books.read(PURGED)[0] == self.purged
        self.set_local_retention('1')
        self.set_delay(None)
        if self.may_lose:
            self.disk.sync()

    def decide_unproven(self, topic, logged):
        """Nothing proves the outcome if the coordinator has lost a transaction, or after DeleteRecords. The operator then asks the application."""
        pattern, done = rf'txn\.hanging_unproven.* topic="{topic}".*"may_be_committed" first_offset=(\d+)', set()

        def is_stable():
            for offset in set(re.findall(pattern, self.node.output().removeprefix(logged))) - done:
                own = [it for it in self.books.recent if int(offset) in it.offsets[topic].values()]
                verb = 'commit' if all(it.is_committed for it in own) else 'abort'
                self.lab.run([self.lab.executable, 'txn', verb, f'{topic}/0', '--start-offset', offset, '--force', '--yes', '-b', self.node.bootstrap])
                done.add(offset)
            with self.node.connect() as client:
                return client.is_stable(topic)
        until(f'the markers of {topic}', is_stable)

    def leftovers(self):
        """The objects that have expired, and those of unfinished uploads."""
        start = self.books.read(PURGED)[0]
        expired = [path for path, end in self.objects(PURGED).items() if end <= start]
        return expired + [path for topic in TOPICS for path in self.objects(topic) if not is_finished(path)]


MOMENTS = {
    'naming an object': lambda rig: rig.during_upload('link.*'),
    'removing a segment': lambda rig: rig.during_release('.log'),
    'deleting a description': lambda rig: rig.during_deletion('*.description'),
    'noting an upload': lambda rig: rig.during_upload('pwrite.*', rig.node.data / f'{TOPIC}-0' / LIST),
    'removing an index': lambda rig: rig.during_release('.index'),
    'deleting records': lambda rig: rig.during_deletion('*.0000'),
    'syncing an object': lambda rig: rig.during_upload('f(data)?sync', rig.folders[TOPIC]),
    'syncing the list': lambda rig: rig.during_upload('f(data)?sync', rig.node.data / f'{TOPIC}-0' / LIST),
}


@pytest.mark.parametrize('kind', ['ext4', 'xfs'])
@pytest.mark.parametrize(('victim', 'durability'), [('log', 'fsync'), ('log', 'page-cache'), ('store', 'fsync'), ('store', 'page-cache')])
def test_a_reader_from_offset_0_gets_exactly_the_commits_after_power_cuts(lab, victim, kind, durability):
    rig = Rig(lab, victim, kind, durability)
    for name, moment in itertools.islice(itertools.cycle(MOMENTS.items()), lab.rounds(len(MOMENTS))):
        print(f'the power fails before {name}')
        moment(rig)
        rig.cut_power()

    rig.books.write_and_end_all()
    rig.await_releases()
    rig.set_delay('100')
    until('the store to be swept', lambda: equal(rig.leftovers(), []))
    # No block is in memory after this.
    rig.node.restart()
    rig.books.settle()
    assert 'remote.damaged' not in rig.node.output()
    lab.note(f'{len(rig.books.settled[TOPIC])} committed records, {len(rig.objects(TOPIC, "*.description"))} remote segments')
