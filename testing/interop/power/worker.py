"""The copier of the history test, whose transactions also write to a compacted and to a short-lived topic. Worker.java does the same."""
import functools
import random
import sys

from confluent_kafka import Producer
from history import clients

COMPACTED, EXPIRING = 'compacted', 'expiring'
KEYS = 20


def write_state(history: clients.History, producer: Producer, txn: str) -> None:
    history.send(producer, COMPACTED, random.choice(clients.PARTITIONS), txn, key=str(random.randrange(KEYS)), txn=txn)
    history.send(producer, EXPIRING, random.choice(clients.PARTITIONS), txn, txn=txn)


if __name__ == '__main__':
    clients.ROLES['copy'] = functools.partial(clients.copy, also=write_state)
    clients.main(*sys.argv[1:])
