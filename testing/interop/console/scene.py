"""A shop whose transactions are in every state that the console shows. It works on Fencepost and on Apache Kafka."""
import collections
import json
import subprocess
import time

import kprobe as k

# Without verification, a batch that the coordinator does not know about hangs.
SETTINGS = ['transaction.partition.verification.enable=false', 'fencepost.hanging.transactions=report',
            'transaction.abort.timed.out.transaction.cleanup.interval.ms=100',
            'offsets.topic.num.partitions=2', 'transaction.state.log.num.partitions=2']
HOSTILE = '<img src=x onerror=alert(1)>"\x1b[2J'


def ok(*errors):
    assert set(errors) == {'NONE'}, errors


class Producer:
    """A transactional producer of transaction version 1."""

    def __init__(self, node, name, timeout_ms=900_000):
        self.name, self.probe, self.sequences = name, node.probe(), collections.Counter()
        self.probe.conn.client_id = name.split('-')[0] + '-service'
        self.probe.find_coordinator(name)
        error, pid, epoch = self.probe.init_pid(name, timeout_ms)
        ok(error)
        self.who = name, int(pid), epoch

    def write(self, topic, partition, count=1, is_announced=True):
        if is_announced:
            ok(*self.probe.add_partitions(*self.who, {topic: [partition]}).values())
        first = self.sequences[topic, partition]
        numbers = [4000 + 100 * self.who[1] + first + n for n in range(count)]
        values = [json.dumps({'total': n * 37 % 190, 'currency': 'EUR'}).encode() for n in numbers]
        records = k.batch(values, *self.who[1:], first, transactional=True, keys=[b'order-%d' % n for n in numbers])
        ok(self.probe.produce(topic, records, partition, txn_id=self.name)[0])
        self.sequences[topic, partition] += count
        return self

    def stage(self, group, offsets):
        self.probe.find_coordinator(group, 0)
        ok(self.probe.add_offsets(*self.who, group), *self.probe.txn_offset_commit(self.name, group, *self.who[1:], offsets).values())
        return self

    def end(self, commit=True):
        ok(self.probe.end_txn(*self.who, commit)[0])
        self.probe.wait_txn(self.name, ['CompleteCommit', 'CompleteAbort'])


def build(node, pause_s=0.1):
    """`importer-7` hangs in orders/0, and `payments-2` is alive in payments/1."""
    probe = node.probe()
    for topic, partitions in [('orders', 12), ('payments', 6), ('shipments', 6)]:
        ok(probe.create_topic(topic, partitions))
        assert probe.wait_topic(topic, partitions)
    first, second, zombie = (Producer(node, name) for name in ('checkout-1', 'checkout-2', 'returns-1'))

    def trade(commit=True):
        first.write('orders', 0, 3)
        second.write('orders', 0, 2)
        time.sleep(pause_s)
        first.end()
        second.write('orders', 0, 3).end(commit)

    zombie.write('orders', 0, 2)
    trade()
    Producer(node, 'returns-1').write('orders', 0, 4).end()
    assert zombie.probe.end_txn(*zombie.who, True)[0] == 'PRODUCER_FENCED'
    Producer(node, 'reports-1', 1000).write('orders', 0, 2)
    trade(commit=False)
    probe.wait_txn('reports-1', ['CompleteAbort'])
    trade()
    stuck_at = probe.hw('orders')
    Producer(node, 'importer-7').write('orders', 0, 3, is_announced=False)
    trade()
    trade()
    first.write('orders', 1, 5).stage('billing', {('orders', 0): stuck_at, ('orders', 1): 5, ('payments', 1): 0}).end()
    first.stage('search-indexer', {('orders', 0): stuck_at}).stage('tracking', {('shipments', 3): 0}).end()
    Producer(node, 'payments-2').write('payments', 1, 140)
    time.sleep(pause_s)
    Producer(node, 'shipping-4', 600_000).write('shipments', 3, 12).stage('tracking', {('shipments', 2): 0})
    Producer(node, HOSTILE).write('orders', 2).end()


def write_returns(fencepost, node):
    """The second record of returns/0 has headers, and JSON that is too long for a list."""
    # The records have fixed dates, for which retention would delete them at its first check.
    ok(node.probe().create_topic('returns', 1, retention_ms=-1))
    assert node.probe().wait_topic('returns', 1)
    items = [{'sku': f'TEA-{n}', 'quantity': n, 'price': 4.5 + n} for n in (1, 2, 3)]
    value = {'order': 4711, 'reason': 'The parcel arrived damaged', 'comment': HOSTILE, 'refunded': False, 'courier': None, 'items': items}
    headers = ['-H', 'content-type=application/json', '-H', 'traceparent=00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01']
    for hour, arguments in [(11, ['earlier']), (13, [json.dumps(value), '-k', 'order-4711', *headers])]:
        subprocess.run([fencepost, 'produce', 'returns/0', *arguments, '--timestamp', f'2026-03-01T{hour}:00:00Z', '-b', node.bootstrap], check=True)
