"""The runbook's remedy for librdkafka's stall in send_offsets_to_transaction. Without it, these tests hang on Java brokers too."""
from confluent_kafka import Consumer, Producer, TopicPartition
from fencepost_harness.cluster import OFFSETS, STATE
from fencepost_harness.librdkafka import AGAINST_STALLS, against_stalls
from fencepost_harness.session import Session
from fencepost_harness.waiting import WAIT_S, background, until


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


def test_librdkafka_goes_on_after_restarts_of_its_only_broker(lab):
    """Without `metadata.recovery.strategy=none`, some of these producers stall at a restart."""
    node = lab.broker()
    member = Consumer({'group.id': 'teas', 'log_level': 0}).consumer_group_metadata()
    settings = {'bootstrap.servers': node.bootstrap, 'log_level': 0, 'reconnect.backoff.max.ms': 500, **against_stalls(node.bootstrap)}
    producers = [Producer({**settings, 'transactional.id': f'tea-{number}'}) for number in range(12)]

    def commit(producer, offset):
        if offset == 1:
            producer.init_transactions(WAIT_S)
        producer.begin_transaction()
        producer.produce('orders', b'tea', partition=0)
        producer.send_offsets_to_transaction([TopicPartition('orders', 0, offset)], member, WAIT_S)
        producer.commit_transaction(WAIT_S)

    for offset in range(1, 5):
        for done in [background(lambda producer=producer, offset=offset: commit(producer, offset)) for producer in producers]:
            done.result(WAIT_S)
        node.restart()
    with Session(node.bootstrap) as session:
        assert session.stable_offset('teas', 'orders') == 4
