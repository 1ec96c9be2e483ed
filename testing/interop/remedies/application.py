"""`application.py BOOTSTRAP NAME [KEY=VALUE...]`: a producer and a consumer that take one command on each line.

NAME is the transactional id, the topic and the group. Application.java does the same.
"""
import sys

from confluent_kafka import Consumer, Producer, TopicPartition


def consume(bootstrap: str, name: str) -> str:
    """Reads the group's next record, and commits the offset after it."""
    consumer = Consumer({'bootstrap.servers': bootstrap, 'group.id': name, 'enable.auto.commit': False, 'auto.offset.reset': 'earliest'})
    consumer.assign([TopicPartition(name, 0)])
    record = consumer.poll(60)
    assert record is not None and record.error() is None
    consumer.commit(message=record, asynchronous=False)
    consumer.close()
    return f'read {record.offset()}'


def main(bootstrap: str, name: str, *settings: str) -> None:
    producer = Producer({'bootstrap.servers': bootstrap, 'transactional.id': name, **dict(one.partition('=')[::2] for one in settings)})
    producer.init_transactions()
    for command in map(str.strip, sys.stdin):
        if command == 'begin':
            producer.begin_transaction()
        elif command == 'write':
            producer.produce(name, b'value', partition=0)
            producer.flush()
        elif command == 'commit':
            producer.commit_transaction()
        elif command == 'abort':
            producer.abort_transaction()
        print(consume(bootstrap, name) if command == 'consume' else 'done', flush=True)


if __name__ == '__main__':
    main(*sys.argv[1:])
