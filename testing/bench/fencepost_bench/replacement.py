"""The part of tiered.py that replaces the disk of one of three brokers: first without tiering, and then with the same topics tiered."""
import contextlib
import itertools
import os
import pathlib
import shutil
import time
from typing import NamedTuple

from confluent_kafka import Producer
from fencepost_harness import paths, tiering
from fencepost_harness.cluster import Cluster, Member
from fencepost_harness.release import Release
from fencepost_harness.waiting import WAIT_S, equal, until

MB = 1_000_000
TOPICS = [f'replaced-{number}' for number in range(5)]
# Each of the two other brokers leads one partition of each topic.
PLACES = list(itertools.product(TOPICS, range(2)))
SEGMENTS_PER_PARTITION = 100
# Kafka's smallest segment has 1 MiB.
SEGMENT_MB_MIN = 2
# What a batch adds to the value of its only record.
FRAMING_BYTES = 72
# The default session of 9 s, and the time that the controller takes to notice its end.
SESSION_S = 11
COPY_S = 1800
# A replacement must not lose Kafka's list of uploads.
METADATA_TOPIC = [f'rlmm.config.remote.log.metadata.topic.{it}' for it in ('replication.factor=3', 'min.isr=2')]


class Seconds(NamedTuple):
    """From the start of the new process to full ISRs."""

    plain: float
    tiered: float


def segment_mb(total_mb: int) -> int:
    return max(total_mb // len(PLACES) // SEGMENTS_PER_PARTITION, SEGMENT_MB_MIN)


def local_mb(total_mb: int) -> int:
    """Tiering leaves one full segment of each partition on the disk."""
    return segment_mb(total_mb) * len(PLACES)


def megabytes_on(node: Member) -> int:
    return round(sum(path.stat().st_size for topic in TOPICS for path in node.data.glob(f'{topic}-*/*.log')) / MB)


def fill(cluster: Cluster, total_mb: int) -> None:
    """Each batch has one record, and exactly 1 MB."""
    producer = Producer({'bootstrap.servers': cluster.entry().bootstrap, 'enable.idempotence': True, 'linger.ms': 0, 'batch.num.messages': 1,
                         'message.max.bytes': 2 * MB, 'log_level': 0})
    value = os.urandom(MB - FRAMING_BYTES)
    for topic, index in itertools.islice(itertools.cycle(PLACES), total_mb):
        producer.produce(topic, value, partition=index)
        while len(producer) > 4 * len(PLACES):
            producer.poll(WAIT_S)
    assert producer.flush(WAIT_S) == 0, 'the producer stands still'


def tier(cluster: Cluster, topic: str) -> None:
    with cluster.entry().connect() as client:
        client.set_topic_config(topic, 'remote.storage.enable', 'true')
        client.set_topic_config(topic, 'local.retention.bytes', '1')
    replicas = [replica for node in cluster.brokers for replica in node.data.glob(f'{topic}-*')]
    until(f'the closed segments of {topic} to leave the disks', lambda: all(len(list(it.glob('*.log*'))) == 1 for it in replicas), COPY_S)


def take_out(cluster: Cluster, victim: Member) -> None:
    """Returns when the session of the old process is over. A fence does not show that, because Fencepost's brokers ask for one earlier."""
    victim.kill()
    over_at = time.monotonic() + SESSION_S
    shutil.rmtree(victim.data)
    victim.format()
    cluster.await_fenced(victim)
    for topic, index in PLACES:
        cluster.await_state(topic, index, isr=[cluster.brokers[index]])
    time.sleep(max(0, over_at - time.monotonic()))


def rejoin_s(cluster: Cluster, victim: Member, expected_mb: int) -> float:
    os.sync()
    with cluster.entry().connect() as witness:
        victim.spawn()
        seconds = victim.wait_until(lambda: all(victim.id in it.isr for states in witness.partitions(*TOPICS).values() for it in states), COPY_S, 0.05)
    equal(megabytes_on(victim), expected_mb)
    print(f'bench: {cluster.folder.name} has copied {expected_mb:,} MB in {seconds:.1f} s', flush=True)
    return seconds


def remove_data(cluster: Cluster, store: pathlib.Path) -> None:
    for path in (store, *(node.data for node in cluster.brokers)):
        shutil.rmtree(path, ignore_errors=True)


def measure(kafka: Release, executable: pathlib.Path, folder: pathlib.Path, total_mb: int) -> Seconds:
    """Needs a little more than twice `total_mb` of disk. It leaves only the logs."""
    store = folder / 'store'
    with contextlib.ExitStack() as stack:
        cluster = Cluster(kafka, executable, folder, ['remote.log.storage.system.enable=true'])
        stack.callback(remove_data, cluster, store)
        stack.callback(cluster.close)
        cluster.start_quorum(1)
        is_kafka = executable == paths.KAFKA
        settings = [*tiering.kafkas_settings(store), *METADATA_TOPIC] if is_kafka else [*tiering.settings(store), 'fencepost.durability=page-cache']
        *leaders, victim = nodes = [cluster.broker(number, *settings) for number in (1, 2, 3)]
        for node in nodes:
            node.production = True
        cluster.start(*nodes)
        for topic in TOPICS:
            cluster.create(topic, [[leader, victim] for leader in leaders], f'segment.bytes={segment_mb(total_mb) * MB}')
        if is_kafka:
            cluster.await_in_sync('__remote_log_metadata')
        # What the first disk held would make no difference, so it is not filled.
        take_out(cluster, victim)
        fill(cluster, total_mb)
        plain_s = rejoin_s(cluster, victim, total_mb)
        # One at a time, so that the store grows no faster than the disks shrink.
        for topic in TOPICS:
            tier(cluster, topic)
        equal(megabytes_on(victim), local_mb(total_mb))
        take_out(cluster, victim)
        # The short interval is only there to speed the uploads up.
        del victim.settings['remote.log.manager.task.interval.ms']
        return Seconds(plain_s, rejoin_s(cluster, victim, local_mb(total_mb)))
