"""librdkafka aborts while a stored batch awaits its retry, and gives its sequence to the next transaction."""
import uuid

import confluent_kafka
import pytest
from fencepost_harness.waiting import until

import alarms


def send(producer, topic, values):
    producer.begin_transaction()
    for value in values:
        producer.produce(topic, value, partition=0)


def abort_after_a_lost_response(producer, proxy, topic):
    held = proxy.hold('Produce', responses=True)
    send(producer, topic, [b'aborted'])
    until('the batch to be stored', lambda: held.caught)
    proxy.cut()
    held.drop()
    with pytest.raises(confluent_kafka.KafkaException):
        producer.list_topics(timeout=1)
    with pytest.raises(confluent_kafka.KafkaException):
        producer.abort_transaction(1)
    proxy.mend()
    producer.abort_transaction(60)


def commit(producer, topic, values):
    """Repeats the transaction as an application would. Returns the errors on the way."""
    errors = []
    for _ in range(2):
        send(producer, topic, values)
        try:
            producer.commit_transaction(60)
            break
        except confluent_kafka.KafkaException as error:
            errors.append(error.args[0].name())
            if not error.args[0].txn_requires_abort():
                break
            producer.abort_transaction(60)
    return errors


def committed(port, topic):
    reader = confluent_kafka.Consumer({'bootstrap.servers': f'127.0.0.1:{port}', 'group.id': topic, 'enable.partition.eof': True})
    reader.assign([confluent_kafka.TopicPartition(topic, 0, 0)])
    values = []
    while not (message := reader.poll(60)).error():
        values.append(message.value())
    reader.close()
    return values


@pytest.mark.quick
@pytest.mark.check('reused sequences')
@pytest.mark.parametrize(('values', 'of_kafka'), [([b'a'], []), ([b'a', b'b'], ['OUT_OF_ORDER_SEQUENCE_NUMBER']),
                                                  ([b'%d' % n for n in range(6)], ['OUT_OF_ORDER_SEQUENCE_NUMBER'])])
def test_the_next_commit_lacks_its_records_only_on_kafka(lab, values, of_kafka):
    node = lab.shared(lambda: alarms.broker(lab))
    proxy, direct, topic = lab.proxy(node.port, advertise=True), node.probe(), f'reused-{uuid.uuid4().hex[:8]}'
    assert direct.create_topic(topic, 1) == 'NONE'
    assert direct.wait_topic(topic)
    producer = confluent_kafka.Producer({
        'bootstrap.servers': proxy.bootstrap, 'transactional.id': topic, 'linger.ms': 200, 'batch.num.messages': 2, 'reconnect.backoff.max.ms': 200,
        'log_level': 0})
    producer.init_transactions(60)
    assert commit(producer, topic, [b'first']) == []
    abort_after_a_lost_response(producer, proxy, topic)
    errors = commit(producer, topic, values)
    direct.wait_txn(topic, ['CompleteCommit', 'Ongoing'])
    expected = (of_kafka, [b'first']) if lab.is_kafka else (['UNKNOWN_PRODUCER_ID'], [b'first', *values])
    assert (errors, committed(node.port, topic)) == expected
