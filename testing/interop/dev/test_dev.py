"""Tests in Python that use `fencepost dev` and its fault points. The executable is $FENCEPOST, or `fencepost` on the PATH."""
import json
import os
import subprocess
import unittest
import urllib.request

import pytest
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

# For Fencepost's own test runner. A copy of this file does not need it.
pytestmark = [pytest.mark.only_ours, pytest.mark.check('dev from python'), pytest.mark.scenario('tests'), pytest.mark.usefixtures('dev_environment')]


class DevBroker:
    def __init__(self, *options):
        command = [os.environ.get('FENCEPOST', 'fencepost'), 'dev', '--port', '0', '--exit-with-stdin', '-o', 'json', *options]
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        ready = json.loads(self.process.stdout.readline())['data']
        self.bootstrap, self.admin = ready['bootstrap'], ready['admin']

    def call(self, method, path):
        with urllib.request.urlopen(urllib.request.Request(f'{self.admin}/v1/dev/{path}', method=method)) as response:
            return json.load(response)['data']

    def close(self):
        self.process.communicate()


class Orders(unittest.TestCase):
    def setUp(self):
        self.broker = DevBroker('--topic', 'orders:1')
        self.addCleanup(self.broker.close)

    def begin(self, value):
        """A producer whose open transaction holds one record."""
        producer = Producer({'bootstrap.servers': self.broker.bootstrap, 'transactional.id': value, 'log_level': 0})
        producer.init_transactions(30)
        producer.begin_transaction()
        producer.produce('orders', value)
        producer.flush(30)
        return producer

    def committed(self):
        """What a read_committed consumer sees, once the broker has finished what is under way."""
        self.broker.call('POST', 'advance?by=0s')
        consumer = Consumer({'bootstrap.servers': self.broker.bootstrap, 'group.id': 'test', 'enable.partition.eof': True, 'fetch.wait.max.ms': 10})
        consumer.assign([TopicPartition('orders', 0, 0)])
        values = []
        while not (record := consumer.poll(30)).error():
            values.append(record.value().decode())
        consumer.close()
        return values

    def test_a_slow_transaction_times_out(self):
        slow = self.begin('slow')
        self.begin('quick').commit_transaction()
        self.assertEqual(self.committed(), [])
        self.broker.call('POST', 'advance?by=15m')
        self.assertEqual(self.committed(), ['quick'])
        self.assertRaises(KafkaException, slow.commit_transaction)

    def test_a_failed_write_is_retried(self):
        producer = self.begin('paid')
        self.broker.call('POST', 'faults/fail-write?topic=__transaction_state')
        producer.commit_transaction()
        self.assertEqual(self.broker.call('GET', 'faults')['faults'], [])
        self.assertEqual(self.committed(), ['paid'])

    def test_a_hanging_transaction_stops_readers(self):
        self.begin('before').commit_transaction()
        self.broker.call('POST', 'hang?partition=orders/0')
        self.begin('after').commit_transaction()
        self.broker.call('POST', 'advance?by=1h')
        self.assertEqual(self.committed(), ['before'])
