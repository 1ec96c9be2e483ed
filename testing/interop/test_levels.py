"""Raises and lowers transaction.version while old and new clients run.

The level goes 2, 1, 0, 1, 2, through Kafka's features tool and UpdateFeatures. A version 2 Java client, an older one and librdkafka
take turns on one transactional id, and one of them has a transaction open at each change. Raw clients of both protocols run
transactions throughout.

Exactly the committed records must be visible, no transaction may stay open, and no client may see an error. A run against Kafka omits
the raw version 2 client, whose transactions Apache Kafka 4.4 cannot write at level 0 (coordinator trap 21).
"""
import random
import threading

import kprobe as k
import pytest
from fencepost_harness.ledger import Ledger
from kprobe import UpdateFeaturesRequest

from tools import Tools
from turns import PARTITIONS, Java, Librdkafka, Trouble, check, transaction

LEVELS = (1, 0, 1, 2)


class Raw(threading.Thread):
    """Runs back-to-back transactions on its own connection until stopped."""

    def __init__(self, address, topic, ledger, version):
        super().__init__(daemon=True)
        self.name, self.probe, self.topic, self.ledger, self.version = f'raw-{version}', k.Probe(*address), topic, ledger, version
        self.stopping, self.trouble, self.done, self.next = threading.Event(), None, 0, {}

    def told(self, what, error):
        if error != 'NONE':
            raise Trouble(f'{self.name}: {what}: {error}')

    def begin(self):
        pass

    def send(self, partition, value):
        if self.version < 2:
            answers = self.probe.add_partitions(self.name, self.pid, self.epoch, {self.topic: [partition]})
            self.told('add', answers[self.topic, partition])
        records = k.batch([value.encode()], self.pid, self.epoch, self.next.get(partition, 0), transactional=True)
        version = 12 if self.version >= 2 else 9
        retried = ('CONCURRENT_TRANSACTIONS', 'NOT_ENOUGH_REPLICAS')
        while (error := self.probe.produce(self.topic, records, partition, txn_id=self.name, version=version)[0]) in retried:
            pass
        self.told('produce', error)
        self.next[partition] = self.next.get(partition, 0) + 1

    def end(self, commit):
        version = 5 if self.version >= 2 else 3
        error, pid, epoch = self.probe.end_txn(self.name, self.pid, self.epoch, commit, version=version)
        self.told('end', error)
        if self.version >= 2:
            self.pid, self.epoch, self.next = pid, epoch, {}
        self.done += 1

    def commit(self):
        self.end(True)

    def abort(self):
        self.end(False)

    def run(self):
        try:
            error, self.pid, self.epoch = self.probe.init_pid(self.name)
            self.told('init', error)
            while not self.stopping.is_set():
                transaction(self.ledger, self, commit=random.random() < 0.8)
        except Exception as e:  # noqa: BLE001 - whatever it is, the run has failed
            self.trouble = e


class Changes:
    """The two ways to change the level."""

    def __init__(self, tools, probe):
        self.tools, self.probe = tools, probe

    def by_tool(self, level):
        command = 'upgrade' if level > self.probe.features().get('transaction.version', 0) else 'downgrade'
        self.tools.run('features', command, '--feature', f'transaction.version={level}', said=[r'was (up|down)graded to %d' % level])

    def by_request(self, level):
        kind = 1 if level > self.probe.features().get('transaction.version', 0) else 2
        update = UpdateFeaturesRequest.FeatureUpdateKey(feature='transaction.version', max_version_level=level, upgrade_type=kind)
        told = self.probe.conn.call(UpdateFeaturesRequest[2](timeout_ms=30000, feature_updates=[update], validate_only=False))
        if told.error_code:
            raise Trouble(f'UpdateFeatures: {k.error_name(told.error_code)}')


def in_turns(clients, ledger, level):
    """Each client takes over the id and must use the protocol that its version and the level imply."""
    for client in clients:
        client.open()
        for commit in (True, False, True):
            transaction(ledger, client, commit)
        if isinstance(client, Java):
            produce, end_txn = client.versions()
            is_version_2 = client.name == 'java' and level == 2
            if (produce >= 12, end_txn >= 5) != (is_version_2, is_version_2):
                raise Trouble(f'{client.name} sent Produce {produce} and EndTxn {end_txn} at level {level}')


@pytest.mark.check('levels')
def test_clients_survive_changes_of_the_level(lab):
    node = lab.broker()
    address = '127.0.0.1', node.port
    probe, topic, ledger = k.Probe(*address), 'levels', Ledger()
    if probe.create_topic(topic, PARTITIONS) != 'NONE' or not probe.wait_topic(topic, PARTITIONS):
        raise Trouble('no topic')
    probe.find_coordinator('shared')
    clients = [Java(lab, 'java', node.bootstrap, topic, 'shared'),
               Java(lab, 'old java', node.bootstrap, topic, 'shared'),
               Librdkafka('librdkafka', node.bootstrap, topic, 'shared')]
    loads = [Raw(address, topic, ledger, version) for version in ((1, ) if lab.is_kafka else (1, 2))]
    for load in loads:
        load.start()
    changes, holder = Changes(Tools(lab, node), probe), 0
    in_turns(clients, ledger, 2)
    for change in (changes.by_tool, changes.by_request):
        for level in LEVELS:
            client = clients[holder % len(clients)]
            holder += 1
            client.open()
            transaction(ledger, client, between=lambda level=level, change=change: change(level))
            transaction(ledger, client)
            if probe.features().get('transaction.version', 0) != level:
                raise Trouble(f'the level is {probe.features()}')
            if isinstance(client, Java):
                client.versions()
            in_turns(clients, ledger, level)
    for load in loads:
        load.stopping.set()
        load.join(30)
        if load.trouble or load.is_alive():
            raise Trouble(f'{load.name}: {load.trouble!r} after {load.done} transactions')
    for client in clients:
        client.end()
    check(ledger, probe, node.bootstrap, topic)
    lab.note(f'{len(ledger.acknowledged)} confirmed records visible once over {2 * len(LEVELS)} changes, {sum(load.done for load in loads)} raw transactions')
