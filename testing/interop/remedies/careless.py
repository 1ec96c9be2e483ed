"""`careless.py CLIENT BOOTSTRAP NAME STEP...`: commits one transaction without looking at the results of its writes.

NAME is the transactional id and the topic. A step is `PARTITION:BYTES`, `flush`, or `wait` for a line on stdin.
Careless.java and matrix/go/careless do the same.
"""
import asyncio
import contextlib
import sys

from aiokafka import AIOKafkaProducer
from aiokafka.errors import KafkaError
from confluent_kafka import KafkaException, Producer

# Long enough for the records between two flushes to share a batch.
LINGER_MS = 1000


def wait() -> None:
    print('= waiting', flush=True)
    input()


def with_librdkafka(bootstrap: str, name: str, *steps: str) -> str:
    producer = Producer({'bootstrap.servers': bootstrap, 'transactional.id': name, 'linger.ms': LINGER_MS})
    producer.init_transactions()
    producer.begin_transaction()
    try:
        for step in steps:
            if step == 'flush':
                producer.flush()
            elif step == 'wait':
                wait()
            else:
                partition, length = map(int, step.split(':'))
                producer.produce(name, bytes(length), partition=partition)
        producer.commit_transaction()
    except KafkaException as error:
        producer.abort_transaction()
        return f'failed: {error}'
    return 'committed'


async def with_aiokafka(bootstrap: str, name: str, *steps: str) -> str:
    producer = AIOKafkaProducer(bootstrap_servers=bootstrap, transactional_id=name, linger_ms=LINGER_MS)
    await producer.start()
    try:
        async with producer.transaction():
            for step in steps:
                if step == 'flush':
                    await producer.flush()
                elif step == 'wait':
                    await asyncio.to_thread(wait)
                else:
                    partition, length = map(int, step.split(':'))
                    await producer.send(name, bytes(length), partition=partition)
    except KafkaError as error:
        return f'failed: {error!r}'
    finally:
        with contextlib.suppress(KafkaError):
            await producer.stop()
    return 'committed'


if __name__ == '__main__':
    print('=', asyncio.run(with_aiokafka(*sys.argv[2:])) if sys.argv[1] == 'aiokafka' else with_librdkafka(*sys.argv[2:]), flush=True)
