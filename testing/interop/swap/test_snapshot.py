"""Checks that Kafka can start from a Fencepost metadata snapshot alone.

Fencepost creates and configures topics, deletes one, and writes snapshots. After shutdown the metadata log is deleted, leaving the
newest snapshot. Kafka must start from it, know each topic's name, id, partitions and settings, and serve the records.
"""
import time

import pytest
from confluent_kafka.admin import AdminClient, ConfigResource

import kprobe as k

TOPICS = 20
BYTES_BETWEEN = 2000
PATIENCE_S = 30


def snapshots(node):
    """Returns the snapshots by end offset. The bootstrap snapshot ends at 0."""
    files = (node.logs / '__cluster_metadata-0').glob('*.checkpoint')
    return {int(path.name.partition('-')[0]): path for path in files if not path.name.startswith('0' * 20)}


def fill(node):
    probe = node.probe()
    for number in range(TOPICS):
        settings = {'retention_ms': 100_000 + number, 'max_message_bytes': 50_000 + number}
        error = probe.create_topic('snapshot-%d' % number, 1 + number % 3, **settings)
        assert error == 'NONE', error
        assert probe.wait_topic('snapshot-%d' % number, 1 + number % 3)
        answer = probe.produce('snapshot-%d' % number, k.batch([b'%d' % number]))
        assert answer[:2] == ('NONE', 0), answer
    assert probe.create_topic('passing', 1) == 'NONE'
    admin = AdminClient({'bootstrap.servers': node.bootstrap})
    admin.delete_topics(['passing'])['passing'].result(PATIENCE_S)
    # Make more changes until a snapshot covers everything so far.
    before = max(snapshots(node), default=0)
    deadline, number = time.time() + PATIENCE_S, 0
    while len([end for end in snapshots(node) if end > before]) < 2:
        assert time.time() < deadline, 'no snapshot is written'
        assert probe.create_topic('later-%d' % number, 1) == 'NONE'
        number += 1


def seen(node):
    """Returns the topics with their ids, partitions and settings."""
    admin = AdminClient({'bootstrap.servers': node.bootstrap})
    names = ['snapshot-%d' % number for number in range(TOPICS)]
    topics = admin.list_topics(timeout=PATIENCE_S).topics
    assert 'passing' not in topics, 'a deleted topic is there'
    described = admin.describe_configs([ConfigResource(ConfigResource.Type.TOPIC, name) for name in names])
    found = {}
    for resource, answer in described.items():
        configs = answer.result(PATIENCE_S)
        # Fencepost creates a partition's directory on the first write.
        ids = {path.read_text() for path in node.logs.glob(resource.name + '-*/partition.metadata')}
        found[resource.name] = (len(topics[resource.name].partitions), ids,
                                [configs[name].value for name in ('retention.ms', 'max.message.bytes')])
    return found


def take_the_log_away(node):
    """Deletes the metadata log, keeping the newest snapshot and the quorum state."""
    newest = snapshots(node)[max(snapshots(node))]
    for path in (node.logs / '__cluster_metadata-0').iterdir():
        if path != newest and path.name not in ('quorum-state', 'partition.metadata'):
            path.unlink()


@pytest.mark.only_ours
@pytest.mark.check('Kafka on a snapshot')
def test_kafka_on_a_snapshot(new_node):
    node = new_node({'metadata.log.max.record.bytes.between.snapshots': BYTES_BETWEEN})
    node.take_over('fencepost')
    fill(node)
    before = seen(node)
    node.release()
    take_the_log_away(node)
    node.take_over('kafka')
    probe = node.probe()
    assert probe.wait_topic('snapshot-0', 1), 'Kafka does not show the topic'
    after = seen(node)
    assert after == before, 'Kafka found %s, not %s' % (after, before)
    for number in range(TOPICS):
        answer = probe.produce('snapshot-%d' % number, k.batch([b'again']))
        assert answer[:2] == ('NONE', 1), 'snapshot-%d: %s' % (number, answer)
    node.release()
    node.take_over('fencepost')
    assert node.probe().wait_topic('snapshot-0', 1), 'Fencepost does not show the topic'
    assert seen(node) == before, 'and Fencepost found %s, not %s' % (seen(node), before)
    node.release()
