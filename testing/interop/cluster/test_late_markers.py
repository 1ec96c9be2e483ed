"""A marker of transaction version 1 that its coordinator has given up on arrives during the producer's next transaction."""
import pytest
from fencepost_harness.cluster import STATE
from fencepost_harness.session import Producer, key_in
from fencepost_harness.waiting import WAIT_S, equal, until


def read_after_a_late_abort(cluster, coordinator, partition, leader):
    """Returns what a consumer gets of three transactions, of which the second is aborted."""
    topic = f'from-{coordinator.id}-to-{leader.id}'
    cluster.create(topic, [[leader, coordinator]])
    with Producer(cluster, key_in(cluster, STATE, partition, topic), version=1) as producer:
        producer.write(topic, b'first')
        producer.end()
        producer.await_state('CompleteCommit')
        markers = leader.proxy.hold('WriteTxnMarkers', when=lambda _: not markers.caught)
        producer.write(topic, b'aborted')
        producer.end(commit=False)
        producer.await_state('CompleteAbort')
        producer.write(topic, b'next')
        responses = leader.proxy.watch('WriteTxnMarkers')
        markers.release()
        assert markers.delivered.wait(WAIT_S)
        until('the response to the late marker', lambda: equal(len(responses), 1))
        producer.end()
        producer.await_state('CompleteCommit')
        leader.proxy.mend()
        return producer.read(topic)


@pytest.mark.only_ours
def test_late_markers(lab):
    """Fencepost refuses the marker of either coordinator. A Java leader loses the record of the next transaction."""
    cluster = lab.cluster('request.timeout.ms=3000')
    java, java_leader, ours, our_leader = cluster.start(
        cluster.broker(1, java=True), cluster.broker(2, java=True, proxied=True), cluster.broker(11), cluster.broker(12, proxied=True))
    cluster.create(STATE, [[java], [ours], [ours]], 'cleanup.policy=compact')
    assert read_after_a_late_abort(cluster, java, 0, java_leader) == [b'first']
    assert read_after_a_late_abort(cluster, java, 0, our_leader) == [b'first', b'next']
    assert read_after_a_late_abort(cluster, ours, 1, our_leader) == [b'first', b'next']
