"""An idempotent librdkafka producer takes a new epoch after a gap in its sequences, and then repeats a batch that is already stored.

This is librdkafka's issue 4953. No broker can recognize the copy, because it has another epoch and another sequence.
"""
import confluent_kafka
import pytest
from fencepost_harness.client import outcome
from fencepost_harness.waiting import WAIT_S, until

VALUES = [b'acknowledged', b'stored', b'refused', b'after the gap']


def require_replicas(leader, topic, count, answer):
    """Sets the minimum of in-sync replicas, and waits until a write to the spare partition gets `answer`."""
    with leader.connect() as client:
        client.set_topic_config(topic, 'min.insync.replicas', str(count))
        until('the new minimum', lambda: outcome(lambda: client.produce(topic, 1, b'probe')) == answer)


def write_through_a_refusal(lab, leader, topic, in_flight):
    """A response is lost, and the leader refuses every retry but the last one in flight. Returns what the partition then holds."""
    proxy = lab.proxy(leader.port, advertise=True)
    producer = confluent_kafka.Producer({
        'bootstrap.servers': proxy.bootstrap, 'enable.idempotence': True, 'max.in.flight': in_flight, 'batch.num.messages': 1,
        'reconnect.backoff.max.ms': 200, 'metadata.recovery.strategy': 'none', 'log_level': 0})
    producer.produce(topic, VALUES[0], partition=0)
    assert producer.flush(WAIT_S) == 0

    response = proxy.hold('Produce', responses=True)
    producer.produce(topic, VALUES[1], partition=0)
    until('the batch to be stored', lambda: response.caught)
    require_replicas(leader, topic, 2, 'NOT_ENOUGH_REPLICAS')
    requests = []

    def is_last(frame):
        requests.append(frame)
        return VALUES[-1] in frame
    last = proxy.hold('Produce', when=is_last)
    refusals = proxy.watch('Produce')
    response.drop()
    until('the first retry', lambda: refusals)
    for value in VALUES[2:]:
        producer.produce(topic, value, partition=0)
    until('a gap, or several rounds of retries without one', lambda: len(refusals) == len(requests) - 1 if last.caught else len(refusals) > 10)
    require_replicas(leader, topic, 1, 'NONE')
    last.release()
    assert producer.flush(WAIT_S) == 0
    with leader.connect() as client:
        return client.read(topic)


@pytest.mark.newest
@pytest.mark.parametrize('java', [True, False])
def test_librdkafka_repeats_after_a_gap(lab, java):
    cluster = lab.cluster()
    leader, follower = cluster.start(cluster.broker(1, java=java), cluster.broker(2))
    for topic in ('five', 'one'):
        cluster.create(topic, [[leader, follower]] * 2)
    follower.stop()
    assert write_through_a_refusal(lab, leader, 'five', 5) == [*VALUES[:2], *VALUES[1:]]
    assert write_through_a_refusal(lab, leader, 'one', 1) == VALUES
    cluster.start(follower)
