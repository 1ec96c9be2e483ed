"""Sinks and outboxes on the tables of examples/python/schema.sql. The argument names the kind; test_databases.py says which are wrong."""
import contextlib
import fcntl
import http.server
import json
import os
import sys
import threading
import time
from collections.abc import Iterator

import outbox
import sink
from confluent_kafka import Consumer, Message, Producer
from database import Database

KIND = sys.argv[1]
BROKERS = os.environ['FENCEPOST_BROKERS']


def store_apart(database: Database, message: Message) -> None:
    order = json.loads(message.value() or b'')
    steps = [(sink.ADD, order['key'], order['amount']), (sink.ADVANCE, message.partition(), (message.offset() or 0) + 1)]
    for statement, *values in steps if KIND == 'data-first' else steps[::-1]:
        database.execute(statement, *values)


def consume_in_batches(database: Database) -> None:
    """Commits its offsets to Kafka, after the database."""
    def is_new(order: dict[str, object]) -> bool:
        return KIND == 'no-deduplication' or bool(database.execute('INSERT INTO orders VALUES (?, 0) ON CONFLICT DO NOTHING', order['id']).rowcount)

    consumer = Consumer({'bootstrap.servers': BROKERS, 'group.id': 'sink', 'enable.auto.commit': KIND == 'auto-commit', 'auto.offset.reset': 'earliest'})
    consumer.subscribe(['orders'])
    while True:
        orders = [json.loads(message.value() or b'') for message in consumer.consume(100, 0.2) if not message.error()]
        if not orders:
            continue
        if KIND == 'auto-commit':
            time.sleep(1)
        if KIND == 'ids-apart':
            with database.transaction():
                orders = list(filter(is_new, orders))
        with database.transaction():
            for order in orders if KIND == 'ids-apart' else filter(is_new, orders):
                database.execute(sink.ADD, order['key'], order['amount'])
        if KIND != 'auto-commit':
            consumer.commit(asynchronous=False)


def relay(database: Database) -> None:
    """Either deletes before it sends, or sends while it holds the database's lock."""
    producer = Producer({'bootstrap.servers': BROKERS, 'enable.idempotence': True})
    while True:
        time.sleep(outbox.POLL_S)
        with database.transaction():
            events = [event for event, in database.execute('DELETE FROM outbox RETURNING event').fetchall()]
            if KIND != 'marks-first':
                send(producer, events)
        if KIND == 'marks-first':
            send(producer, events)


def send(producer: Producer, events: list[str]) -> None:
    for event in events:
        producer.produce('events', event, on_delivery=None if KIND == 'careless' else outbox.check)
    producer.flush(1 if KIND == 'careless' else -1)


class WithoutTransactions(Database):
    @contextlib.contextmanager
    def transaction(self) -> Iterator[None]:
        yield


class Shop(http.server.BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        database = WithoutTransactions() if KIND == 'dual-write' else Database()
        for line in self.rfile.read(int(self.headers['Content-Length'])).decode().splitlines():
            outbox.place(database, line)
        self.send_response(204)
        self.end_headers()


if KIND in ('data-first', 'offset-first'):
    sink.store = store_apart
    sink.main()
elif KIND in ('marks-first', 'locking', 'careless'):
    relay(Database())
elif KIND in ('web', 'late-web', 'dual-write'):
    address = ('127.0.0.1', int(os.environ['FENCEPOST_PORT']))
    server = threading.Timer(4 if KIND == 'late-web' else 0, lambda: http.server.ThreadingHTTPServer(address, Shop).serve_forever())
    server.daemon = True
    server.start()
    outbox.relay(Database())
elif KIND == 'leader':
    fcntl.flock(os.open(os.environ['FENCEPOST_RUN_DIR'], os.O_RDONLY), fcntl.LOCK_EX)
    outbox.relay(Database())
elif KIND == 'overwriting':
    sink.ADD = sink.ADD.replace('balances.total + ', '')
    sink.main()
else:
    consume_in_batches(Database())
