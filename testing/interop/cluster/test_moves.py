"""Leaderships and whole topics move between Java and Fencepost brokers under load."""
import collections
import time

from harness import equal, until
from load import Load

MOVES = 50
# Shuffled anew whenever it is used up.
KINDS = ['election'] * 6 + ['kill'] * 3 + ['stop']


def moves(run):
    """Random leadership moves between Java and Fencepost, by election, clean stop and kill -9."""
    cluster = run.cluster()
    brokers = cluster.start(cluster.broker(1, java=True), cluster.broker(11), cluster.broker(12, 'fencepost.durability=fsync'))
    java, *ours = brokers
    assignment = [brokers[n:] + brokers[:n] for n in range(3)]
    cluster.create('moves', assignment, 'min.insync.replicas=2', 'segment.ms=5000')
    kinds, done = [], collections.Counter()
    with Load(cluster, 'moves', rate=200) as load:
        for _ in range(run.options.rounds or MOVES):
            kinds = kinds or run.random.sample(KINDS, len(KINDS))
            kind, index = kinds.pop(), run.random.randrange(len(assignment))
            old = cluster.node(cluster.entry().partitions('moves')[index].leader)
            new = run.random.choice(ours) if old is java else java
            assignment[index] = sorted(assignment[index], key=lambda node: node is not new)
            cluster.reassign('moves', assignment)
            time.sleep(run.random.random() / 4)
            if kind != 'election':
                getattr(old, kind)()
                old.start()
            cluster.elect('moves', new, index)
            load.flows()
            cluster.await_in_sync('moves')
            done[f'{kind} from {"Java" if old is java else "Fencepost"}'] += 1
    return f'{done.total()} moves ({", ".join(f"{count} by {what}" for what, count in sorted(done.items()))}); {load}'


def migration(run):
    """Topics move from three Java brokers to three Fencepost brokers and back. The side that was left is shut down."""
    cluster = run.cluster()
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
    return f'{plain}; compressed: {compressed}'
