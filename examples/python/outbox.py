"""An outbox. `outbox.py place` stores the orders on stdin, and `outbox.py` sends their events to the topic `events`.

No event is lost. A crash can repeat one, so each has an id by which its readers drop repeats.
"""
import json
import os
import sys
import time

from confluent_kafka import KafkaError, KafkaException, Producer
from database import Database

BATCH_MAX = 500
POLL_S = 0.1


def place(database: Database, line: str) -> None:
    """The order and its event are stored together, or not at all. Placing an order again does nothing."""
    order = json.loads(line)
    with database.transaction():
        if database.execute('INSERT INTO orders VALUES (?, ?) ON CONFLICT DO NOTHING', order['id'], order['amount']).rowcount:
            database.execute('INSERT INTO outbox VALUES (?, ?, ?)', order['id'], order['key'], json.dumps(order))


def relay(database: Database) -> None:
    """Deletes an event only after the broker has acknowledged it. Any error ends the process, and a restart goes on."""
    producer = Producer({'bootstrap.servers': os.getenv('FENCEPOST_BROKERS', 'localhost:9092'), 'enable.idempotence': True})
    while True:
        rows = database.execute('SELECT id, account, event FROM outbox ORDER BY id LIMIT ?', BATCH_MAX).fetchall()
        if not rows:
            time.sleep(POLL_S)
            continue
        for _, account, event in rows:
            producer.produce('events', event, account, on_delivery=check)
        producer.flush()
        with database.transaction():
            for number, _, _ in rows:
                database.execute('DELETE FROM outbox WHERE id = ?', number)


def check(error: KafkaError | None, _message: object) -> None:
    if error is not None:
        raise KafkaException(error)


def main(arguments: list[str]) -> None:
    if arguments not in ([], ['place']):
        sys.exit(__doc__)
    database = Database()
    if arguments:
        for line in sys.stdin:
            place(database, line)
    else:
        relay(database)


if __name__ == '__main__':
    main(sys.argv[1:])
