"""A running producer goes on after its topic was deleted and created again, also if the broker has restarted or lost its data."""
import asyncio
import signal

import pytest
from fencepost_harness.waiting import until

from .clients import adapter
from .python.contract import Broken, Record

CLIENTS = ['librdkafka', 'java', 'java-3.9', 'franz-go', 'sarama']
ONE_IS_QUICK = [pytest.param(CLIENTS[0], marks=pytest.mark.quick), *CLIENTS[1:]]


class Writer:
    """One producer, and the topic that it writes to."""

    def __init__(self, library, node, client, kind):
        self.client, self.topic, self.is_transactional = client, f'{client}-{kind}', kind == 'transactional'
        connected = asyncio.run(library.connect(node.bootstrap))
        self.producer = asyncio.run(connected.producer(idempotent=True, txn=self.topic if self.is_transactional else ''))

    async def send(self, value):
        if self.is_transactional:
            await self.producer.begin()
        await self.producer.send(self.topic, [Record(0, 'k', value, 'h')])
        if self.is_transactional:
            await self.producer.commit()

    def write(self, value):
        try:
            asyncio.run(self.send(value))
        except Broken as error:
            # franz-go tells the application about the new topic, whichever broker has it.
            if self.client != 'franz-go' or 'UNKNOWN_TOPIC_ID' not in str(error):
                raise
            if self.is_transactional:
                asyncio.run(self.producer.abort())
            asyncio.run(self.send(value))

    def check(self, leader, before=()):
        for value in 'abc':
            self.write(value)
        with leader.connect() as raw:
            until('the last marker', lambda: raw.is_stable(self.topic))
            assert raw.read(self.topic) == [*before, b'a', b'b', b'c']


def both_kinds(lab, node, client):
    library = adapter(lab, client)
    return [Writer(library, node, client, kind) for kind in ('idempotent', 'transactional')]


@pytest.mark.parametrize('client', ONE_IS_QUICK)
def test_alone(lab, client):
    node = lab.broker('auto.create.topics.enable=false')
    for writer in both_kinds(lab, node, client):
        for restart in (None, None, signal.SIGTERM, signal.SIGKILL):
            with node.connect() as raw:
                raw.create_topic(writer.topic, [[1]])
            if restart:
                node.restart(restart)
            writer.check(node)
            with node.connect() as raw:
                raw.delete_topics([writer.topic])


@pytest.mark.parametrize('client', ONE_IS_QUICK)
def test_dev_loses_its_data(lab, client):
    """In the last run another producer writes first, and must not get the id of the old one."""
    if lab.is_kafka:
        pytest.skip('needs fencepost dev')
    node, library = lab.broker(start=False), adapter(lab, client)
    node.command = [lab.executable, 'dev', '--port', str(node.port), '--topic', f'{client}-idempotent']

    def run():
        node.kill()
        node.spawn()
        assert node.child().stdout.readline().startswith(b'fencepost ready')

    run()
    writer = Writer(library, node, client, 'idempotent')
    for _ in range(2):
        writer.check(node)
        run()
    Writer(library, node, client, 'idempotent').write('other')
    writer.check(node, before=[b'other'])


@pytest.mark.parametrize('client', CLIENTS)
def test_in_a_cluster(lab, client):
    """The new topic is led by a broker that never had the old one, by its follower, and by one that has restarted."""
    def start():
        cluster = lab.cluster('auto.create.topics.enable=false')
        return cluster, *cluster.start(*[cluster.broker(node_id) for node_id in (1, 2, 3)])

    cluster, one, two, three = lab.shared(start)
    for writer in both_kinds(lab, one, client):
        for replicas, restarts in (([one], False), ([two, three], False), ([three, two], False), ([three], True)):
            cluster.create(writer.topic, [replicas])
            if restarts:
                three.restart(signal.SIGTERM)
                cluster.await_state(writer.topic, leader=three)
            writer.check(replicas[0])
            with one.connect() as raw:
                raw.delete_topics([writer.topic])
            until('the deletion', lambda topic=writer.topic: not any(node.replica(topic) for node in cluster.brokers))
