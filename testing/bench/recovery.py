#!/usr/bin/env python3
"""Times crash recovery of a large log on Fencepost and Apache Kafka.

  recovery.py --fencepost BINARY [--directory DIR] [--gib N] [--records N] [--rounds N]

Fencepost creates a one-partition topic and stops. The log is then replaced with --gib GiB of idempotent batches from 20 producers,
each of --records 1,000-byte records, in 1 GiB segments. The indexes are empty, the recovery point is 0, there is no clean-shutdown
marker, and the last batch is torn. Each broker starts on a copy. The time runs from launch to the first fetch that returns offset 0,
and the log end offset must then be correct. Prints JSON. Needs disk space for twice the log.
"""
import argparse
import json
import pathlib
import shutil
import struct
import subprocess
import sys
import tempfile
import time

HERE = pathlib.Path(__file__).resolve().parent
sys.path[:0] = [str(HERE.parent / 'conformance'), str(HERE.parent / 'interop' / 'swap')]

import kprobe as k  # noqa: E402
from aiokafka.record.util import calc_crc32c  # noqa: E402
from node import Node  # noqa: E402

TOPIC, PRODUCERS, RECORD_BYTES = 'large', 20, 1000
SEGMENT_BYTES = 1 << 30
RECOVERED_S = 1800
# Byte positions in a batch: checksum, start of the checksummed part, producer id, base sequence.
CRC_AT, SUMMED_AT, PRODUCER_AT, SEQUENCE_AT = 17, 21, 43, 53


def numbered(template, number, records):
    """Builds batch `number`. Producers alternate, each with its own sequence."""
    batch = bytearray(template)
    producer, turn = number % PRODUCERS, number // PRODUCERS
    struct.pack_into('>q', batch, 0, number * records)
    struct.pack_into('>q', batch, PRODUCER_AT, 1000 + producer)
    struct.pack_into('>i', batch, SEQUENCE_AT, turn * records)
    struct.pack_into('>I', batch, CRC_AT, calc_crc32c(bytes(batch[SUMMED_AT:])))
    return batch


def write(partition, size, records):
    """Fills the partition directory and returns the log end offset expected after recovery."""
    for path in partition.iterdir():
        if path.suffix in ('.log', '.index', '.timeindex', '.txnindex', '.snapshot'):
            path.unlink()
    template = k.batch([bytes([97 + n % 26]) * RECORD_BYTES for n in range(records)], 1000, 0, 0, leader_epoch=0)
    count, number = size // len(template), 0
    while number < count:
        stem = partition / ('%020d' % (number * records))
        with open(str(stem) + '.log', 'wb', buffering=1 << 22) as log:
            while number < count and log.tell() + len(template) <= SEGMENT_BYTES:
                batch = numbered(template, number, records)
                number += 1
                log.write(batch if number < count else batch[:len(batch) // 2])
        for suffix in '.index', '.timeindex':
            pathlib.Path(str(stem) + suffix).touch()
    return (count - 1) * records


def make(folder, fencepost, size, records):
    """Builds the directory that both brokers start from. Returns it and its log end offset."""
    with Node(folder, fencepost) as node:
        node.take_over('fencepost')
        probe = node.probe()
        assert probe.create_topic(TOPIC, 1, retention_ms=-1) == 'NONE'
        assert probe.wait_topic(TOPIC, 1)
        # The first record creates the directory.
        assert probe.produce(TOPIC, k.batch([b'first']))[0] == 'NONE'
        node.release()
        (node.logs / '.kafka_cleanshutdown').unlink()
        checkpoint = node.logs / 'recovery-point-offset-checkpoint'
        lines = ['%s 0' % line.rpartition(' ')[0] if line.startswith(TOPIC + ' ') else line for line in checkpoint.read_text().split('\n')]
        checkpoint.write_text('\n'.join(lines))
        end = write(node.logs / (TOPIC + '-0'), size, records)
    subprocess.run(['sync', '-f', str(folder)], check=True)
    return node.logs, end


def seconds(folder, fencepost, logs, program, end):
    """Returns the seconds from launching the broker on a copy to the first successful fetch."""
    with Node(folder, fencepost) as node:
        shutil.copytree(logs, node.logs)
        subprocess.run(['sync', '-f', str(folder)], check=True)
        node.choose(program)
        node.spawn()
        took = node.wait_until(lambda: answers(node), RECOVERED_S, poll_s=0.005)
        found = node.probe().hw(TOPIC)
        assert found == end, '%s recovered to offset %d, not %d' % (program, found, end)
    shutil.rmtree(folder)
    return round(took, 2)


def answers(node):
    try:
        probe = k.Probe(port=node.port, timeout_s=RECOVERED_S)
        try:
            fetched = probe.fetch(TOPIC)
        finally:
            probe.conn.close()
    except (OSError, k.Closed):
        return False
    return fetched['error'] == 'NONE' and bool(fetched['batches'])


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('--fencepost', required=True, type=pathlib.Path, help='the executable, built in release mode')
    parser.add_argument('--directory', type=pathlib.Path, help='where to work; a temporary one is made in it')
    parser.add_argument('--gib', type=float, default=10)
    parser.add_argument('--records', type=int, default=16, help='records of a batch')
    parser.add_argument('--rounds', type=int, default=1)
    options = parser.parse_args()
    took = {'kafka': [], 'fencepost': []}
    with tempfile.TemporaryDirectory(dir=options.directory) as scratch:
        began = time.monotonic()
        logs, end = make(pathlib.Path(scratch) / 'made', options.fencepost, int(options.gib * (1 << 30)), options.records)
        made = round(time.monotonic() - began, 1)
        for number in range(options.rounds):
            for program in took:
                took[program].append(seconds(pathlib.Path(scratch) / ('%s-%d' % (program, number)), options.fencepost, logs, program, end))
    print(json.dumps({'gib': options.gib, 'records_of_a_batch': options.records, 'records': end, 'made_s': made, 'kafka_s': took['kafka'],
                      'fencepost_s': took['fencepost'], 'ratio': round(min(took['fencepost']) / min(took['kafka']), 2)}))


if __name__ == '__main__':
    main()
