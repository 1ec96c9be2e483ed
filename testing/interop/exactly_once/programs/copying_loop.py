"""A read-process-write loop with librdkafka. pipelines.py describes the command line."""
import itertools
import sys
import threading
from collections.abc import Callable

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Message, Producer, TopicPartition
from fencepost_harness.librdkafka import against_stalls

ABORT_EVERY = 5
BATCH_MAX = 100
POLL_S = 0.2
CALL_S = 60


def retrying(action: Callable[[float], object]) -> None:
    while True:
        try:
            action(CALL_S)
            return
        except KafkaException as failure:
            if not failure.args[0].retriable() or failure.args[0].code() == KafkaError._TIMED_OUT:
                raise


class Loop:
    def __init__(self, bootstrap: str, source: str, name: str) -> None:
        self.name = name
        self.batch: list[Message] = []
        self.producer = Producer({'bootstrap.servers': bootstrap, 'transactional.id': name, **against_stalls(bootstrap)})
        self.consumer = Consumer({'bootstrap.servers': bootstrap, 'group.id': name, 'enable.auto.commit': False, 'auto.offset.reset': 'earliest'})
        # After a rebalance the consumer starts again from the committed offsets.
        self.consumer.subscribe([source], on_revoke=lambda *_: self.batch.clear())

    def run(self, stopping: threading.Event) -> None:
        retrying(self.producer.init_transactions)
        numbers = itertools.count(1)
        while not stopping.is_set():
            self.poll()
            if self.batch and not self.copy(commit=next(numbers) % ABORT_EVERY != 0):
                retrying(self.producer.abort_transaction)
                self.rewind()

    def poll(self) -> None:
        self.batch.clear()
        while len(self.batch) < BATCH_MAX and (message := self.consumer.poll(0 if self.batch else POLL_S)) is not None:
            error = message.error()
            if not error:
                self.batch.append(message)
            elif error.fatal():
                raise KafkaException(error)

    def copy(self, commit: bool) -> bool:
        """Returns whether the transaction has committed."""
        self.producer.begin_transaction()
        offsets = {}
        for message in self.batch:
            topic = message.topic()
            partition = message.partition()
            offset = message.offset()
            assert topic and partition is not None and offset is not None
            offsets[partition] = TopicPartition(topic, partition, offset + 1)
            try:
                self.producer.produce(self.name, message.value(), message.key(), partition)
            except KafkaException as failure:
                # An earlier record has failed. If that was fatal, the abort says so.
                print(failure, file=sys.stderr)
                return False
        try:
            retrying(lambda limit_s: self.producer.send_offsets_to_transaction(list(offsets.values()), self.consumer.consumer_group_metadata(), limit_s))
            retrying(self.producer.commit_transaction if commit else self.producer.flush)
            return commit
        except KafkaException as failure:
            if not failure.args[0].txn_requires_abort():
                raise
            return False

    def rewind(self) -> None:
        """Goes back to the first record of the batch in each partition."""
        firsts = {message.partition(): message for message in reversed(self.batch)}
        for message in firsts.values():
            self.consumer.seek(TopicPartition(message.topic() or '', message.partition() or 0, message.offset() or OFFSET_BEGINNING))


def main() -> None:
    stopping = threading.Event()

    def await_end_of_input() -> None:
        sys.stdin.read()
        stopping.set()
    threading.Thread(target=await_end_of_input, daemon=True).start()
    while not stopping.is_set():
        loop = Loop(*sys.argv[1:])
        try:
            loop.run(stopping)
        except KafkaException as failure:
            print(failure, flush=True)
        loop.consumer.close()


if __name__ == '__main__':
    main()
