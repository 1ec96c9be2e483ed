"""Brokers with fsync lose their power while acknowledged records are only in their journals."""
import time

import pytest
from fencepost_harness.cluster import REPLICATED
from fencepost_harness.disk import Disk
from fencepost_harness.session import create_internal_topics
from fencepost_harness.waiting import equal, until
from history.clients import GROUP, INPUT, OUTPUT, PARTITIONS

from .test_application import BUSY, TOPICS, Application

pytestmark = pytest.mark.only_ours

FSYNC = 'fencepost.durability=fsync'


def on_disk(cluster, node_id, disk):
    return disk.host(cluster.broker(node_id, f'log.dirs={disk.data}'))


@pytest.mark.check('power cuts in a cluster')
@pytest.mark.scenario('cluster')
def test_power_cuts_in_a_cluster(lab):
    disks = {node_id: Disk(lab, kind, name=f'disk-{node_id}') for node_id, kind in enumerate(['ext4', 'xfs', 'ext4'], 1)}
    cluster = lab.cluster(*REPLICATED, *BUSY, FSYNC)
    nodes = list(cluster.start(*(on_disk(cluster, node_id, disk) for node_id, disk in disks.items())))
    create_internal_topics(cluster)
    for topic, configs in TOPICS.items():
        cluster.create(topic, [nodes[index:] + nodes[:index] for index in PARTITIONS], *configs)
    run = Application(lab, {GROUP: 'librdkafka'}, nodes, lambda topic, index: cluster.node(nodes[0].partitions(topic)[index].leader))
    for number in range(lab.rounds(12)):
        run.observe()
        time.sleep(run.random.uniform(0, 1.5))
        victims = run.random.sample(nodes, (3, 1, 3, 2)[number % 4])
        for node in victims:
            node.kill()
        for node in victims:
            disks[node.id].write_back_some(run.random)
            disks[node.id].cut_power(reboots=True)
        cluster.start(*victims)
        cluster.await_in_sync()
        run.await_new_commits()
    run.check()
    assert cluster.compare(INPUT, OUTPUT)
    for node in nodes:
        log = node.log.read_text()
        assert 'replayed the journal' in log and 'is damaged' not in log


@pytest.mark.check('Kafka between a power cut and our next start')
@pytest.mark.scenario('cluster')
def test_a_replay_leaves_alone_what_kafka_has_loaded(lab):
    disk = Disk(lab, 'ext4', free_bytes=200 << 20)
    cluster = lab.cluster(FSYNC)
    cut, other = cluster.start(on_disk(cluster, 1, disk), cluster.broker(2))
    cluster.create('t', [[other, cut]])
    values = [b'%d' % number for number in range(20)]
    with other.connect() as client:
        for value in values:
            client.produce('t', 0, value)
        cut.kill()
        disk.cut_power(reboots=True)
        assert cut.log_end('t') < len(values) and list(disk.data.glob('t-0/fencepost.journal-token-*'))
        # Kafka then puts the missing records in a segment of their own.
        client.set_topic_config('t', 'segment.ms', '1')
    cut.is_java = True
    cut.spawn()
    assert cut.exit_status() != 0 and 'journal.needs.fencepost' in cut.output()
    # Data formats 5 to 8 have no such marker.
    next(disk.data.glob('journal.needs.fencepost*')).rmdir()
    for is_java in (True, False):
        cluster.await_fenced(cut)
        cut.is_java = is_java
        cut.start()
        cluster.await_in_sync('t')
        assert not list(disk.data.glob('t-0/fencepost.journal-token-*'))
        if is_java:
            cut.kill()
    assert 'its journal token is gone' in cut.log.read_text()
    assert cluster.compare('t')
    cluster.place('t', 0, cut, other)
    with cut.connect() as client:
        until('all records', lambda: equal(client.read('t'), values))
