"""Turns Avro orders into Avro invoices, which have the current time. With the argument `apart`, it commits its offsets after the transaction."""
import json
import os
import sys
import time

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from fencepost_harness.librdkafka import against_stalls

INVOICE = {'type': 'record', 'name': 'Invoice',
           'fields': [{'name': 'order', 'type': 'long'}, {'name': 'größe', 'type': 'string'}, {'name': 'at', 'type': 'long'}]}


def main(is_apart: bool) -> None:
    brokers, registry = os.environ['FENCEPOST_BROKERS'], SchemaRegistryClient({'url': os.environ['FENCEPOST_SCHEMA_REGISTRY_URL']})
    read, write = AvroDeserializer(registry), AvroSerializer(registry, json.dumps(INVOICE))
    producer = Producer({'bootstrap.servers': brokers, 'transactional.id': os.environ['FENCEPOST_INSTANCE'], **against_stalls(brokers)})
    producer.init_transactions()
    consumer = Consumer({'bootstrap.servers': brokers, 'group.id': 'invoicer', 'enable.auto.commit': False, 'auto.offset.reset': 'earliest'})
    consumer.subscribe(['orders'])
    while True:
        if not (batch := [it for it in consumer.consume(100, 0.05) if not it.error()]):
            continue
        producer.begin_transaction()
        for message in batch:
            order = read(message.value(), SerializationContext('orders', MessageField.VALUE))
            assert isinstance(order, dict)
            invoice = {'order': order['id'], 'größe': order['size'], 'at': time.time_ns()}
            producer.produce('invoices', write(invoice, SerializationContext('invoices', MessageField.VALUE)), message.key())
        ends = {it.partition() or 0: (it.offset() or 0) + 1 for it in batch}
        offsets = [TopicPartition('orders', partition, offset) for partition, offset in ends.items()]
        if not is_apart:
            producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata())
        producer.commit_transaction()
        if is_apart:
            consumer.commit(offsets=offsets, asynchronous=False)


main('apart' in sys.argv)
