"""A coordinator that has been replaced without knowing it gives no fatal error and no old offset. Kafka 4.4 does both."""
import pytest
from fencepost_harness.client import GROUP, outcome
from fencepost_harness.cluster import OFFSETS, STATE
from fencepost_harness.session import RETRIABLE, Producer
from fencepost_harness.waiting import WAIT_S


@pytest.mark.quick
@pytest.mark.only_ours
def test_a_deposed_coordinator_does_not_respond_from_memory(rig):
    cluster = rig.cluster
    for name in (STATE, OFFSETS):
        cluster.place(name, 1, rig.a, rig.b, rig.c)
    topic = rig.topic([rig.c, rig.b])
    group = rig.group(1)
    producers = [Producer(cluster, rig.transactional_id(1), version) for version in (1, 2)]
    producers[0].at_coordinator(group, GROUP, lambda client: client.commit_offset(group, topic, 1))
    stale = [rig.a.connect() for _ in range(3)]
    for client in stale:
        assert client.fetch_offset(group, topic, stable=True) == 1

    rig.a.pause()
    for name in (STATE, OFFSETS):
        cluster.await_state(name, 1, leader=rig.b)
    with rig.b.connect() as successor:
        for producer in producers:
            producer.forget_routes()
            producer.write(topic, producer.id.encode())
        producers[0].at_coordinator(group, GROUP, lambda client: client.commit_offset(group, topic, 2))
        assert successor.fetch_offset(group, topic, stable=True) == 2
    # The requests wait in the sockets, so that the broker finds them before it hears from the controller.
    responses = [stale[0].begin(lambda client: outcome(lambda: client.end_txn(producers[0].who, True))),
                 stale[1].begin(lambda client: outcome(lambda: client.end_txn(producers[1].who, True))),
                 stale[2].begin(lambda client: outcome(lambda: client.fetch_offset(group, topic, stable=True)))]
    rig.a.resume()
    errors = [response.result(WAIT_S) for response in responses]
    assert set(errors) <= RETRIABLE, f'EndTxn of versions 1 and 2, and OffsetFetch: {errors}'

    for producer in producers:
        producer.end()
    cluster.await_stable(topic)
    assert producers[0].read(topic) == [producer.id.encode() for producer in producers]
