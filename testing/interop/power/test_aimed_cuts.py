"""The power fails at moments that random cuts seldom hit."""
import contextlib
import time

import confluent_kafka
import pytest
from fencepost_harness.client import EARLIEST, TRANSACTION
from fencepost_harness.disk import Disk, killed_before
from fencepost_harness.waiting import WAIT_S, equal, until

from .test_application import create

pytestmark = [pytest.mark.only_ours, pytest.mark.scenario('aimed'), pytest.mark.parametrize('kind', ['ext4', 'xfs'])]

HOUR_MS = 3_600_000


def start(lab, kind, *settings):
    disk = Disk(lab, kind)
    node = disk.host(lab.broker('offsets.topic.num.partitions=1', 'transaction.state.log.num.partitions=1', *settings, name='disk/data', start=False))
    node.start()
    return disk, node


def new_instance(client):
    until('a coordinator', lambda: client.find_coordinator('till', TRANSACTION) >= 0)
    return until('an epoch', lambda: client.init_producer('till', 2, 600_000))


@pytest.mark.check('a cut during a commit on {kind}')
def test_delete_records_elsewhere_does_not_tear_a_transaction(lab, kind):
    disk, node = start(lab, kind, 'log.flush.offset.checkpoint.interval.ms=200')
    # A compacted log that starts above zero and was never cleaned must not pass for the work of another broker.
    create(node, 'other', 1, 'cleanup.policy=compact,delete', f'segment.ms={HOUR_MS}', f'min.compaction.lag.ms={24 * HOUR_MS}')
    producer = confluent_kafka.Producer({'bootstrap.servers': node.bootstrap, 'log_level': 0})
    for age_ms in (3 * HOUR_MS, 3 * HOUR_MS, 0):
        producer.produce('other', 'value', 'key', timestamp=int(time.time() * 1000) - age_ms)
        assert producer.flush(WAIT_S) == 0
    with node.connect() as client:
        client.delete_records('other', 0, 2)
        # A round of checkpoints has ended once the next one has begun.
        for topic in ('tick', 'money'):
            create(node, topic, 2)
            for partition in (0, 1):
                client.produce(topic, partition, b'opening')
            until('a checkpoint', lambda: topic in (disk.data / 'recovery-point-offset-checkpoint').read_text())
        who = new_instance(client)
        client.produce('money', 0, b'debit', who, 0)
        client.produce('money', 1, b'credit', who, 0)
        with killed_before(lab, node, 'pwrite.*', disk.data / 'fencepost.journal'), pytest.raises(OSError):
            client.end_txn(who, True)
    disk.sync(*disk.data.glob('money-0/*.log'))
    disk.cut_power()

    node.start()
    with node.connect() as client:
        new_instance(client)
        until('the markers', lambda: client.is_stable('money', 0) and client.is_stable('money', 1))
        assert client.read('money', 0) + client.read('money', 1) in ([b'opening', b'opening'], [b'opening', b'debit', b'opening', b'credit'])


@pytest.mark.check('a cut during retention on {kind}')
@pytest.mark.parametrize(('calls', 'file'), [('f(data)?sync', f'{2:020}.snapshot'), ('unlink.*', f'{0:020}.log')], ids=['snapshot', 'segment'])
def test_retention_does_not_reopen_a_transaction(lab, kind, calls, file):
    disk, node = start(lab, kind, 'log.retention.check.interval.ms=200', 'log.segment.delete.delay.ms=0')
    create(node, 'orders', 1)
    with node.connect() as client:
        who = new_instance(client)
        client.produce('orders', 0, b'old', who, 0)
    # This leaves a snapshot in which the transaction is open.
    node.stop()
    node.start()
    directory = disk.data / 'orders-0'
    with node.connect() as client:
        client.end_txn(who, True)
        until('the commit', lambda: equal(client.read('orders'), [b'old']))
        with killed_before(lab, node, calls, *(directory / (file + suffix) for suffix in ('', '.tmp', '.deleted'))), contextlib.suppress(OSError):
            client.set_topic_config('orders', 'retention.ms', '1')
    disk.sync(directory)
    disk.cut_power()

    node.start()
    with node.connect() as client:
        until('retention', lambda: equal(client.list_offset('orders', 0, EARLIEST), 2))
        client.set_topic_config('orders', 'retention.ms', '-1')
        client.produce('orders', 0, b'new')
        assert client.read('orders', offset=2) == [b'new']
