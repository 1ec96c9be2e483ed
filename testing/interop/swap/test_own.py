"""Checks that Kafka tolerates Fencepost's extensions to the disk formats.

Fencepost writes `.window` files and, at `transaction.version` 0, stores the last epoch in a flexible record. After a restart it must
recognize a retry of the fifth newest batch and of InitProducerId. Kafka then starts on the directory, reads everything else and
recognizes neither. After Kafka's clean shutdown, Fencepost must have the same state as Kafka and ignore stale windows.
"""
import pathlib

import pytest

import kprobe as k

TOPIC, ID = 'own', 'own'
BATCHES = 5


def wanted(what, found, expected):
    assert found == expected, what


class Producer:
    """An idempotent producer that has sent batches of one record."""

    def __init__(self, probe):
        error, self.id, self.epoch = probe.init_pid()
        wanted('an idempotent producer', error, 'NONE')

    def send(self, probe, sequence):
        """Returns the error and the base offset."""
        batch = k.batch([b'%d' % sequence], self.id, self.epoch, sequence)
        return probe.produce(TOPIC, batch)[:2]


def windows(node):
    return sorted(str(path.relative_to(node.logs)) for path in node.logs.glob('*/*.window'))


def restart(node, program):
    node.release()
    node.take_over(program)
    probe = node.probe()
    assert probe.wait_topic(TOPIC, 1), '%s does not show the topic' % program
    return probe


@pytest.mark.only_ours
@pytest.mark.check('what Kafka does not know')
def test_what_kafka_does_not_know(new_node):
    node = new_node()
    node.take_over('fencepost')
    probe = node.probe()
    wanted('the topic', probe.create_topic(TOPIC, 1), 'NONE')
    node.set_level(0)
    producer = Producer(probe)
    for sequence in range(BATCHES):
        wanted('batch %d' % sequence, producer.send(probe, sequence), ('NONE', sequence))
    _, pid, first = probe.init_pid(ID)
    wanted('a bump', probe.init_pid(ID, pid=pid, epoch=first), ('NONE', pid, first + 1))

    probe = restart(node, 'fencepost')
    assert windows(node), 'no windows are beside the snapshots'
    for sequence in range(BATCHES):
        wanted('batch %d again' % sequence, producer.send(probe, sequence), ('NONE', sequence))
    wanted('a retry', probe.init_pid(ID, pid=pid, epoch=first), ('NONE', pid, first + 1))

    probe = restart(node, 'kafka')
    wanted('Kafka, the newest batch again', producer.send(probe, BATCHES - 1), ('NONE', BATCHES - 1))
    wanted('Kafka, an older batch', producer.send(probe, 1), ('OUT_OF_ORDER_SEQUENCE_NUMBER', -1))
    wanted('Kafka, the next batch', producer.send(probe, BATCHES), ('NONE', BATCHES))
    wanted('Kafka, a retry', probe.init_pid(ID, pid=pid, epoch=first)[0], 'PRODUCER_FENCED')
    wanted('Kafka, the current pair', probe.init_pid(ID, pid=pid, epoch=first + 1), ('NONE', pid, first + 2))

    probe = restart(node, 'fencepost')
    wanted('afterwards, the newest batch', producer.send(probe, BATCHES), ('NONE', BATCHES))
    wanted('afterwards, the next batch', producer.send(probe, BATCHES + 1), ('NONE', BATCHES + 1))
    wanted('afterwards, the current pair', probe.init_pid(ID, pid=pid, epoch=first + 2), ('NONE', pid, first + 3))
    node.release()
    snapshots = {path.with_suffix('').name for path in node.logs.glob(TOPIC + '-0/*.snapshot')}
    stray = [name for name in windows(node) if name.startswith(TOPIC) and pathlib.Path(name).stem not in snapshots]
    wanted('windows without a snapshot', stray, [])
