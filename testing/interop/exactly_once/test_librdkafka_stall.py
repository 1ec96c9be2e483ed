"""The runbook's remedy for librdkafka's stall in send_offsets_to_transaction. Without it, this test hangs on Java brokers too."""
from confluent_kafka import Consumer, Producer, TopicPartition
from fencepost_harness.cluster import OFFSETS, STATE
from fencepost_harness.session import Session
from fencepost_harness.waiting import WAIT_S, background, until

from programs.copying_loop import AGAINST_STALLS


def test_librdkafka_finds_the_next_group_coordinator(rig):
    """The broker that stops has nothing but the group, and the producer has seen it leave the metadata before it needs it again."""
    cluster = rig.cluster
    cluster.place(OFFSETS, 0, rig.a, rig.b, rig.c)
    cluster.place(STATE, 0, rig.b, rig.c, rig.a)
    topic = rig.topic([rig.b, rig.c])
    group = rig.group(0)
    member = Consumer({'group.id': group, 'log_level': 0}).consumer_group_metadata()
    producer = Producer({'bootstrap.servers': cluster.bootstrap(), 'transactional.id': rig.transactional_id(0), 'log_level': 0, **AGAINST_STALLS})

    def commit(offset):
        producer.begin_transaction()
        producer.produce(topic, b'tea')
        producer.send_offsets_to_transaction([TopicPartition(topic, 0, offset)], member, WAIT_S)
        producer.commit_transaction(WAIT_S)
    producer.init_transactions(WAIT_S)
    commit(1)

    rig.a.stop()
    cluster.await_fenced(rig.a)
    until('the producer to miss the broker', lambda: rig.a.id not in producer.list_topics(topic, WAIT_S).brokers)
    # The call would ignore its own timeout.
    background(lambda: commit(2)).result(WAIT_S)
    with Session(cluster) as session:
        assert session.stable_offset(group, topic) == 2
