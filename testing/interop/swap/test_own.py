#!/usr/bin/env python3
"""Checks that Kafka tolerates Fencepost's extensions to the disk formats.

  own.py --fencepost EXECUTABLE --data DIR

Fencepost writes `.window` files and, at `transaction.version` 0, stores the last epoch in a flexible record. After a restart it must
recognize a retry of the fifth newest batch and of InitProducerId. Kafka then starts on the directory, reads everything else and
recognizes neither. After Kafka's clean shutdown, Fencepost must have the same state as Kafka and ignore stale windows. Exits with 1
on failure.
"""
import argparse
import pathlib
import sys

HERE = pathlib.Path(__file__).resolve().parent
sys.path[:0] = [str(HERE), str(HERE.parent), str(HERE.parents[1] / 'conformance')]

import kprobe as k  # noqa: E402
from node import Node  # noqa: E402

TOPIC, ID = 'own', 'own'
BATCHES = 5


class Wrong(Exception):
    """A broker gave an unexpected response."""


def wanted(what, found, expected):
    if found != expected:
        raise Wrong('%s: %s, not %s' % (what, found, expected))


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
    if not probe.wait_topic(TOPIC, 1):
        raise Wrong('%s does not show the topic' % program)
    return probe


def go(node):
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
    if not windows(node):
        raise Wrong('no windows are beside the snapshots')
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


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('--fencepost', type=pathlib.Path, required=True)
    parser.add_argument('--data', type=pathlib.Path, required=True)
    options = parser.parse_args()
    with Node(options.data, options.fencepost) as node:
        try:
            go(node)
        except Wrong as error:
            print('own: %s' % error)
            sys.exit(1)
    print('own: Kafka leaves alone what is ours, and reads the rest')


if __name__ == '__main__':
    main()
