"""Copies `words` to `shouts` with aiokafka, whose offsets carry no generation. With `careless`, it does not await its sends."""
import asyncio
import os
import sys
import traceback

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer


async def copy(brokers: str) -> None:
    producer = AIOKafkaProducer(bootstrap_servers=brokers, transactional_id=os.environ['FENCEPOST_INSTANCE'])
    consumer = AIOKafkaConsumer('words', bootstrap_servers=brokers, group_id='application', enable_auto_commit=False,
                                auto_offset_reset='earliest', isolation_level='read_committed')
    try:
        await producer.start()
        await consumer.start()
        while True:
            for partition, records in (await consumer.getmany(timeout_ms=200)).items():
                async with producer.transaction():
                    sends = [await producer.send('shouts', record.value, record.key) for record in records]
                    if 'careless' not in sys.argv:
                        await asyncio.gather(*sends)
                    await producer.send_offsets_to_transaction({partition: records[-1].offset + 1}, 'application')
    except Exception:
        traceback.print_exc()
        # The client's own tasks would keep the process alive.
        os._exit(1)


asyncio.run(copy(os.environ['FENCEPOST_BROKERS']))
