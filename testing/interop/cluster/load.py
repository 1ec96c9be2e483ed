"""Load from real clients: Load.java on a topic, with a judge of its history, and a pipeline."""
import collections

from fencepost_harness.waiting import until

from python import eos

# The producer never gives up, so that every record has a known outcome.
SETTINGS = {'acks': 'all', 'enable.idempotence': True, 'delivery.timeout.ms': 600_000, 'max.block.ms': 600_000, 'enable.metrics.push': False}


class Load:
    """Load on an empty topic for the length of a `with` block, whose end fails if a record is lost, duplicated or reordered.

    With the setting `transactional.id` the producer uses transactions and aborts every third.
    """

    def __init__(self, cluster, topic, rate=30, size=100, settings=None):
        self.cluster, self.topic, self.history = cluster, topic, None
        settings = SETTINGS | {'bootstrap.servers': ','.join(node.bootstrap for node in cluster.serving())} | (settings or {})
        self.plan = {'partitions': len(cluster.entry().partitions(topic)), 'rate': rate, 'size': size, 'settings': settings}

    def __enter__(self):
        self.cluster.kafka.call('start', self.topic, plan=self.plan)
        self.flows()
        return self

    def __exit__(self, failure, *_):
        if not failure:
            self.flows()
            self.history = self.cluster.kafka.call('finish', self.topic)
            found = faults(self.history, self.plan['partitions'])
            assert not found, f'{self.topic}: {found}'

    def __str__(self):
        return f'{len(self.history["reread"]):,} records, 0 lost, 0 duplicates'

    def flows(self):
        """Waits until the consumer has seen, in each partition, a record that was sent after this call."""
        sent, _ = self.cluster.kafka.call('progress', self.topic)
        until(f'records to flow through {self.topic}', lambda: self.cluster.serving() and self.cluster.kafka.call('progress', self.topic)[1] > sent)


def faults(history, partitions):
    """What is wrong with a history: the count and first examples for each kind of fault."""
    kept = {number: record for number, record in enumerate(history['sent']) if not record['aborted']}
    expected = {(number, number % partitions, record['offset']) for number, record in kept.items()}
    found = {'failed': [record['error'] for record in kept.values() if record['error']]}
    for reader in ('followed', 'reread'):
        seen = [tuple(record[:3]) for record in history[reader]]
        by_partition = sorted(seen, key=lambda record: record[1])
        found[f'{reader}: lost'] = sorted(expected - set(seen))
        found[f'{reader}: unexpected'] = sorted(set(seen) - expected)
        found[f'{reader}: duplicated'] = [number for number, count in collections.Counter(record[0] for record in seen).items() if count > 1]
        found[f'{reader}: reordered'] = [b for a, b in zip(by_partition, by_partition[1:], strict=False) if a[1] == b[1] and a[0] > b[0]]
    return {kind: (len(examples), examples[:3]) for kind, examples in found.items() if examples}


def pipeline(bootstrap):
    """A consume-transform-produce loop with librdkafka, which uses the first version of the transaction protocol."""
    eos.run('confluent', bootstrap, records=60)
