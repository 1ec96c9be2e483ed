"""Adds each record of the topic `orders` to a balance in a database, exactly once. Any error ends it, and a restart goes on."""
import json
import os
import sys

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaException, Message, TopicPartition
from database import Database

# It changes no row if the record has been counted, as when this process has lost the partition and does not know it yet.
ADVANCE = '''INSERT INTO offsets VALUES (?, ?)
             ON CONFLICT (part) DO UPDATE SET next_offset = excluded.next_offset WHERE offsets.next_offset < excluded.next_offset'''
ADD = 'INSERT INTO balances VALUES (?, ?) ON CONFLICT (account) DO UPDATE SET total = balances.total + excluded.total'


def main() -> None:
    database = Database()

    def resume(consumer: Consumer, partitions: list[TopicPartition]) -> None:
        stored = dict(database.execute('SELECT part, next_offset FROM offsets').fetchall())
        consumer.assign([TopicPartition(it.topic, it.partition, stored.get(it.partition, OFFSET_BEGINNING)) for it in partitions])

    consumer = Consumer({
        'bootstrap.servers': os.getenv('FENCEPOST_BROKERS', 'localhost:9092'),
        'group.id': 'sink',
        'isolation.level': 'read_committed',
        'enable.auto.commit': False,
        'auto.offset.reset': 'earliest',
        'session.timeout.ms': 10_000,
    })
    consumer.subscribe(['orders'], on_assign=resume)
    while True:
        message = consumer.poll(1)
        if message is None:
            continue
        if (error := message.error()) is None:
            store(database, message)
        elif error.fatal():
            raise KafkaException(error)
        else:
            print(error, file=sys.stderr)


def store(database: Database, message: Message) -> None:
    """The offset and the balance change together, or not at all."""
    order = json.loads(message.value() or b'')
    with database.transaction():
        if database.execute(ADVANCE, message.partition(), (message.offset() or 0) + 1).rowcount:
            database.execute(ADD, order['key'], order['amount'])


if __name__ == '__main__':
    main()
