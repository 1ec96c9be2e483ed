"""KAFKA-17754: requests below transaction version 2 that arrive during the next transaction.

A proxy holds one request. The client closes the connection, retries on a new one and begins its next transaction. Then the first
copy arrives. Each schedule reports the response and whether it did harm, by ending the wrong transaction or adding a record or
offset to it.
"""
import time
import uuid

import kprobe as k
import pytest
from fencepost_harness.waiting import until

import alarms

PRODUCE, ADD, END, OFFSETS = 'Produce', 'AddPartitionsToTxn', 'EndTxn', 'TxnOffsetCommit'
SCHEDULES = []


class Failure(Exception):
    """A step failed unexpectedly."""


def schedule(step):
    SCHEDULES.append(step)
    return step


def hold_next(proxy, api):
    """Holds one request. Its retry passes."""
    held = proxy.hold(api, when=lambda _: not held.caught)
    return held


class Client:
    """A producer that uses the API versions of Kafka 3.x on one connection at a time."""

    def __init__(self, proxy, direct, produce_version):
        self.proxy, self.direct, self.produce_version = proxy, direct, produce_version
        self.name = self.topic = f'delayed-{uuid.uuid4().hex[:8]}'
        self.group = f'group-{self.name}'
        if direct.create_topic(self.topic, 2) != 'NONE' or not direct.wait_topic(self.topic, 2):
            raise Failure('no topic')
        self.probe = self.connection()
        done('coordinator', self.probe.find_coordinator(self.name)[0])
        done('coordinator', self.direct.find_coordinator(self.group, k.GROUP)[0])
        error, self.pid, self.epoch = self.probe.init_pid(self.name)
        done('InitProducerId', error)

    def connection(self):
        return k.Probe('127.0.0.1', self.proxy.port)

    def give_up(self):
        """Abandons the connection and its in-flight requests, and opens a new one."""
        left, self.probe = self.probe, self.connection()
        return left

    def add(self, partition):
        added = self.probe.add_partitions(self.name, self.pid, self.epoch, {self.topic: [partition]})
        done('AddPartitionsToTxn', *added.values())

    def add_group(self):
        done('AddOffsetsToTxn', self.probe.add_offsets(self.name, self.pid, self.epoch, self.group))

    def batch(self, sequence, value):
        return k.batch([value], self.pid, self.epoch, sequence, transactional=True)

    def produce(self, partition, sequence, value):
        records = self.batch(sequence, value)
        done('Produce', self.probe.produce(self.topic, records, partition, txn_id=self.name, version=self.produce_version)[0])

    def commit_offset(self, offset):
        told = self.probe.txn_offset_commit(self.name, self.group, self.pid, self.epoch, {(self.topic, 0): offset})
        done('TxnOffsetCommit', *told.values())

    def end(self, commit):
        return self.probe.end_txn(self.name, self.pid, self.epoch, commit)[0]

    def ends(self, commit):
        done('EndTxn', self.end(commit))
        self.direct.wait_txn(self.name, ['CompleteCommit', 'CompleteAbort'])

    def delayed(self, api, ask):
        """Has the proxy hold the request that `ask` sends, then reconnects. Returns a function that releases it and returns the
        response."""
        held, verb = hold_next(self.proxy, api), self.probe
        verb.conn.receive = lambda request: (_ for _ in ()).throw(Sent(request))
        try:
            ask()
        except Sent as sent:
            request = sent.args[0]
        del verb.conn.receive
        until(f'{api} to be held', lambda: held.caught)
        left = self.give_up()

        def arrives():
            held.release()
            return left.conn.receive(request)
        return arrives

    def committed(self, partition=0):
        """Values that a read_committed reader sees."""
        self.direct.wait_lso(self.topic, self.direct.hw(self.topic, partition), partition)
        seen = self.direct.fetch(self.topic, 0, partition, isolation=k.READ_COMMITTED)
        gone = {(pid, first) for pid, first in seen['aborted']}
        values, aborting = [], False
        for batch in seen['batches']:
            if batch['control']:
                aborting = False
                continue
            aborting = aborting or any(first == batch['base'] for _, first in gone)
            if not aborting:
                values += [value.decode() for _, value in batch['records']]
        return values


class Sent(Exception):
    """The request was sent, and the caller does not wait for the response."""


def done(what, *errors):
    if set(errors) != {'NONE'}:
        raise Failure(f'{what}: {errors}')


def late_end(c, commit):
    """Delivers a delayed EndTxn during a transaction that has written records, and returns the response."""
    c.add(0)
    c.produce(0, 0, b'first')
    late = c.delayed(END, lambda: c.end(commit))
    c.ends(commit)
    c.add(0)
    c.produce(0, 1, b'second')
    return k.error_name(late().error_code)


@schedule
def commit(c):
    """a commit, during a transaction that should abort"""
    told = late_end(c, commit=True)
    end = c.end(False)
    return told, f'the abort is answered {end}', c.committed() != ['first']


@schedule
def abort(c):
    """an abort, during a transaction that should commit"""
    told = late_end(c, commit=False)
    end = c.end(True)
    return told, f'the commit is answered {end}', c.committed() != ['second']


@schedule
def torn(c):
    """a commit, between two records of a transaction that should abort"""
    told = late_end(c, commit=True)
    c.direct.wait_txn(c.name, ['CompleteCommit', 'Ongoing'])
    c.add(1)
    c.produce(1, 0, b'third')
    end = c.end(False)
    return told, f'the abort is answered {end}', c.committed(0) + c.committed(1) != ['first']


def late_batch(c):
    c.add(0)
    late = c.delayed(PRODUCE, lambda: c.produce(0, 0, b'late'))
    c.ends(False)
    return lambda: k.error_name(late().responses[0].partition_responses[0].error_code)


@schedule
def batch_before_add(c):
    """a batch of an aborted transaction, before the next one has added the partition"""
    late = late_batch(c)
    c.add(1)
    c.produce(1, 0, b'right')
    told = late()
    c.ends(True)
    return told, 'the verification knows', c.committed() != []


@schedule
def batch_after_add(c):
    """a batch of an aborted transaction, after the next one has added the partition"""
    late = late_batch(c)
    c.add(0)
    told = late()
    c.ends(True)
    return told, 'the sequence fits', c.committed() != []


@schedule
def batch_in_open(c):
    """the second of two in-flight batches, after the next transaction's first batch"""
    c.add(0)
    late = c.delayed(PRODUCE, lambda: c.produce(0, 1, b'late'))
    c.ends(False)
    c.add(0)
    c.produce(0, 0, b'right')
    told = k.error_name(late().responses[0].partition_responses[0].error_code)
    c.ends(True)
    return told, 'the sequence fits', c.committed() != ['right']


@schedule
def offsets(c):
    """offsets of an aborted transaction, after those of the next one"""
    c.add_group()
    late = c.delayed(OFFSETS, lambda: c.commit_offset(10))
    c.ends(False)
    c.add_group()
    c.commit_offset(20)
    told = k.error_name(late().topics[0].partitions[0].error_code)
    c.ends(True)
    offset = c.direct.offset_fetch(c.group, {c.topic: [0]})[(c.topic, 0)][1]
    return told, f'the group goes on at {offset}', offset != 20


@schedule
def add(c):
    """an add, after its transaction has ended"""
    late = c.delayed(ADD, lambda: c.add(0))
    c.add(0)
    c.ends(True)
    told = k.error_name(late().results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code)
    state = c.direct.describe_txn(c.name)['state']
    return told, f'the transaction is {state}', state == 'Ongoing'


def librdkafka(proxy, direct):
    """the first schedule with confluent-kafka (librdkafka), which times out after a second"""
    import confluent_kafka
    name = f'delayed-{uuid.uuid4().hex[:8]}'
    if direct.create_topic(name, 1) != 'NONE' or not direct.wait_topic(name):
        raise Failure('no topic')
    producer = confluent_kafka.Producer({
        'bootstrap.servers': proxy.bootstrap, 'transactional.id': name, 'transaction.timeout.ms': 60000,
        'socket.timeout.ms': 1000, 'log_level': 0})
    producer.init_transactions(30)
    producer.begin_transaction()
    producer.produce(name, b'first', partition=0)
    producer.flush(30)
    held = hold_next(proxy, END)
    producer.commit_transaction(30)
    if not held.caught:
        raise Failure('no EndTxn was kept back')
    producer.begin_transaction()
    producer.produce(name, b'second', partition=0)
    producer.flush(30)
    responses = proxy.watch(END)
    held.release()
    until('the response to the late EndTxn', lambda: responses)
    try:
        producer.abort_transaction(30)
        end = 'as wanted'
    except confluent_kafka.KafkaException as error:
        end = error.args[0].name()
    direct.wait_txn(name, ['CompleteCommit', 'CompleteAbort'])
    reader = confluent_kafka.Consumer({
        'bootstrap.servers': f'{direct.host}:{direct.port}', 'group.id': name, 'auto.offset.reset': 'earliest', 'log_level': 0})
    reader.assign([confluent_kafka.TopicPartition(name, 0, 0)])
    values, deadline = [], time.monotonic() + 5
    while time.monotonic() < deadline:
        message = reader.poll(0.5)
        if message is not None and message.error() is None:
            values.append(message.value())
    reader.close()
    return 'an answer that nobody hears', f'the abort ends: {end}', values != [b'first']


def judge(lab, step, kafka_is_harmed=True):
    node = lab.shared(lambda: alarms.broker(lab))
    told, besides, harm = step(lab.proxy(node.port, advertise=True), node.probe())
    assert harm == (lab.is_kafka and kafka_is_harmed), f'answered {told}, {besides}'


@pytest.mark.check('delayed requests')
@pytest.mark.parametrize('produce_version', [9, 11])
@pytest.mark.parametrize('step', SCHEDULES)
def test_a_late_request_harms_only_kafka(lab, step, produce_version):
    judge(lab, lambda proxy, direct: step(Client(proxy, direct, produce_version)), kafka_is_harmed=step is not batch_before_add)


@pytest.mark.check('delayed requests')
def test_a_late_commit_of_librdkafka_harms_only_kafka(lab):
    judge(lab, librdkafka)


@pytest.mark.check('delayed requests')
def test_a_late_duplicate_locks_its_producer_out_only_on_kafka(lab):
    def step(proxy, direct):
        client = Client(proxy, direct, 9)

        def send(sequence):
            return client.probe.produce(client.topic, client.batch(sequence, b'x'), 0, txn_id=client.name, version=9)[0]
        client.add(0)
        release = client.delayed(PRODUCE, lambda: send(0))
        done('Produce', send(0))
        client.ends(True)
        release()
        client.add(0)
        told = send(1)
        assert told in ('NONE', 'OUT_OF_ORDER_SEQUENCE_NUMBER')
        return told, 'to the next batch', told != 'NONE'
    judge(lab, step)


test_no_false_alarm = alarms.none_was_raised
