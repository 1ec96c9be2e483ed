"""Takes real clients past epoch exhaustion, with broker kills in between.

Only Fencepost can start new ids just below the highest epoch, with `fencepost.test.initial.producer.epoch`. Each
client, at each level of `transaction.version`, exhausts its epochs by commits and aborts, by new instances that fence an open
transaction, and by a timeout. One run also kills the broker repeatedly. Only the client that timed out may see an error, every
committed record must be visible once, and the producer id must change.
"""
import pytest
from fencepost_harness.ledger import Ledger

from turns import PARTITIONS, Java, Librdkafka, Trouble, check, send, transaction

FIRST_EPOCH, LAST_EPOCH = 32_760, 32_766
TRANSACTIONS, SHORT_MS, KILL_EVERY = 12, 5000, 3
CLIENTS = ('java', 'old java', 'librdkafka')


class Run:
    """One client, one level, one transactional id, one topic."""

    def __init__(self, lab, node, name, level, way):
        self.node, self.level, self.kind = node, level, name
        self.bootstrap = f'127.0.0.1:{node.port}'
        self.topic = f'{name}-{level}-{way}'.replace(' ', '-')
        self.probe, self.ledger = node.probe(), Ledger()
        node.set_level(level)
        if self.probe.create_topic(self.topic, PARTITIONS) != 'NONE' or not self.probe.wait_topic(self.topic, PARTITIONS):
            raise Trouble('no topic')
        if name == 'librdkafka':
            self.client = Librdkafka(name, self.bootstrap, self.topic, self.topic)
        else:
            self.client = Java(lab, name, self.bootstrap, self.topic, self.topic)

    def described(self):
        return self.probe.describe_txn(self.topic)

    def by_ends(self, kill):
        """Commits and aborts. Reopens the producer if EndTxn does not bump the epoch at this level."""
        self.client.open()
        first = self.described()['pid']
        for number in range(TRANSACTIONS):
            raises = self.level == 2 and self.kind == 'java'
            if number and not raises:
                self.client.open()
            between = self.kill if kill and number % KILL_EVERY == 1 else lambda: None
            transaction(self.ledger, self.client, commit=number % 3 != 2, between=between)
        self.rotated(first)

    def by_fencing(self, _):
        """Each new producer fences its predecessor's open transaction."""
        self.client.open()
        first = self.described()['pid']
        for number in range(TRANSACTIONS // 2):
            self.left_open(number)
            self.client.close()
            self.client.open()
        transaction(self.ledger, self.client)
        self.rotated(first)

    def by_timeout(self, _):
        """The transaction at the highest epoch times out."""
        self.client.open(SHORT_MS)
        first = self.described()['pid']
        while self.described()['epoch'] < LAST_EPOCH:
            self.client.open(SHORT_MS)
        self.left_open(0)
        aborted = self.probe.wait_txn(self.topic, ['CompleteAbort'])
        if aborted['state'] != 'CompleteAbort':
            raise Trouble(f'{self.topic}: no abort: {aborted}')
        try:
            self.client.commit()
        except Trouble:
            pass
        else:
            raise Trouble(f'{self.topic}: a commit of what has timed out')
        self.client.open()
        transaction(self.ledger, self.client)
        self.rotated(first)

    def left_open(self, number):
        self.client.begin()
        self.ledger.aborted.add(send(self.ledger, self.client, number % PARTITIONS))

    def rotated(self, first):
        now = self.described()
        if now['pid'] == first or now['epoch'] > TRANSACTIONS:
            raise Trouble(f'{self.topic}: no rotation: it was {first} and is {now}')

    def kill(self):
        self.node.restart()
        self.probe = self.node.probe()

    def end(self):
        self.client.end()
        check(self.ledger, self.probe, self.bootstrap, self.topic)


@pytest.mark.check('epochs')
@pytest.mark.only_ours
@pytest.mark.parametrize(('level', 'way', 'kill'), [(2, 'ends', False), (2, 'ends', True), (1, 'ends', True), (0, 'ends', False), (2, 'fencing', False),
                                                    (1, 'fencing', False), (2, 'timeout', False), (0, 'timeout', False)])
@pytest.mark.parametrize('client', CLIENTS)
def test_the_producer_id_changes_and_nothing_is_lost(lab, client, level, way, kill):
    node = lab.shared(lambda: lab.broker(f'fencepost.test.initial.producer.epoch={FIRST_EPOCH}'))
    run = Run(lab, node, client, level, f'{way}-with-kills' if kill else way)
    getattr(run, f'by_{way}')(kill)
    run.end()
