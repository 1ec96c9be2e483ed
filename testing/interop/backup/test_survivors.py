"""Producers that outlive the disaster, and find the restored node at the old address."""
import asyncio

import pytest
from confluent_kafka import KafkaException
from fencepost_harness.lab import RUN_S
from fencepost_harness.session import Producer
from fencepost_harness.waiting import background, matches, until
from matrix.clients import adapter
from matrix.python.contract import Broken, Record

from .drill import SOURCE

pytestmark = pytest.mark.only_ours

# Each producer's transaction is open at the point, is its first after the point, or follows one that the point lacks.
MOMENTS = ('open', 'next', 'later')
COMMITTED = 'it has committed'
# A timeout would show nothing.
REFUSAL = r'(?i)fenced|epoch|producer.?id'


async def send(producer, value):
    await producer.send('orders', [Record(0, 'key', value, 'header')])


async def begin(producer, value):
    await producer.begin()
    await send(producer, value)


async def commit(producer, value):
    await begin(producer, value)
    await producer.commit()


async def finish(producer):
    await send(producer, 'second half')
    await producer.commit()


async def try_again(producer):
    await producer.abort()
    await commit(producer, 'without a new start')


async def outcome(steps):
    try:
        await steps
    except (Broken, KafkaException) as error:
        print(error)
        return str(error)
    return COMMITTED


async def survive(store, node, library):
    client = await library.connect(node.bootstrap)
    await client.topic('orders', 1)
    producers = {moment: await client.producer(txn=moment) for moment in MOMENTS}
    for producer in producers.values():
        await commit(producer, 'before')
    await begin(producers['open'], 'first half')
    store.take(node.bootstrap)
    await commit(producers['later'], 'lost')
    for moment in ('next', 'later'):
        await begin(producers[moment], 'first half')

    node.kill()
    store.restore(node.data)
    node.start()
    for moment, producer in producers.items():
        matches(await outcome(finish(producer)), REFUSAL)
        assert await outcome(try_again(producer)) != COMMITTED, moment
        await commit(await client.producer(txn=moment), 'after')


@pytest.mark.parametrize('client', ['java', 'librdkafka', 'franz-go'])
def test_a_survivor_cannot_commit_half_a_transaction(lab, store, client):
    node = lab.broker(*SOURCE)
    library = adapter(lab, client)
    background(lambda: asyncio.run(survive(store, node, library))).result(RUN_S)
    with node.connect() as reader:
        until('the last marker', lambda: reader.is_stable('orders'))
        assert reader.read('orders') == [b'before'] * len(MOMENTS) + [b'after'] * len(MOMENTS)


def test_no_producer_id_is_given_out_twice(lab, store):
    def producer_id(name):
        with Producer(node.bootstrap, name) as producer:
            return producer.who.producer_id
    node = lab.broker(*SOURCE)
    given = [producer_id('known')]
    store.take(node.bootstrap)
    # A start takes a new block of ids, of which the point knows nothing.
    node.restart()
    given.append(producer_id('unknown'))
    for _ in range(2):
        node.kill()
        store.restore(node.data)
        node.start()
        given += [producer_id('known'), producer_id('unknown')]
    assert len(set(given)) == len(given), given
