"""Leaderships and whole topics move between Java and Fencepost brokers under load."""
import collections
import random
import time

from fencepost_harness.waiting import equal, until

from .load import Load

MOVES = 50
# Shuffled anew whenever it is used up.
KINDS = ['election'] * 6 + ['kill'] * 3 + ['stop']


def test_moves(lab):
    """Random leadership moves between Java and Fencepost, by election, clean stop and kill -9."""
    cluster = lab.cluster()
    brokers = cluster.start(cluster.broker(1, java=True), cluster.broker(11), cluster.broker(12, 'fencepost.durability=fsync'))
    java, *ours = brokers
    assignment = [brokers[n:] + brokers[:n] for n in range(3)]
    cluster.create('moves', assignment, 'min.insync.replicas=2', 'segment.ms=5000')
    chance = random.Random(lab.seed)
    kinds, done = [], collections.Counter()
    with Load(cluster, 'moves', rate=200) as load:
        for _ in range(lab.rounds(MOVES)):
            kinds = kinds or chance.sample(KINDS, len(KINDS))
            kind, index = kinds.pop(), chance.randrange(len(assignment))
            old = cluster.node(cluster.entry().partitions('moves')[index].leader)
            new = chance.choice(ours) if old is java else java
            assignment[index] = sorted(assignment[index], key=lambda node: node is not new)
            cluster.reassign('moves', assignment)
            time.sleep(chance.random() / 4)
            if kind != 'election':
                getattr(old, kind)()
                old.start()
            cluster.elect('moves', new, index)
            load.flows()
            cluster.await_in_sync('moves')
            done[f'{kind} from {"Java" if old is java else "Fencepost"}'] += 1
    lab.note(f'{done.total()} moves ({", ".join(f"{count} by {what}" for what, count in sorted(done.items()))}); {load}')


def test_migration(lab):
    """Topics move from three Java brokers to three Fencepost brokers and back. The side that was left is shut down."""
    cluster = lab.cluster()
    java, ours = [cluster.broker(n, java=True) for n in (1, 2, 3)], [cluster.broker(n) for n in (11, 12, 13)]
    topics = ('plain', 'compressed')

    def spread(brokers):
        return [brokers[n:] + brokers[:n] for n in range(3)]
    cluster.start(*java, *ours)
    for topic in topics:
        cluster.create(topic, spread(java), 'min.insync.replicas=2')
    with Load(cluster, 'plain', rate=100, size=1000) as plain, Load(cluster, 'compressed', settings={'compression.type': 'zstd'}) as compressed:
        for source, target in ((java, ours), (ours, java)):
            cluster.start(*target)
            for topic in topics:
                cluster.reassign(topic, spread(target), '--throttle=5000000')
            for node in source:
                until('the old replicas to go', lambda: equal([node.replica(topic, index) for topic in topics for index in range(3)], [None] * 6))
                node.stop()
            plain.flows()
            compressed.flows()
            cluster.compare()
    lab.note(f'{plain}; compressed: {compressed}')
