#!/usr/bin/env python3
"""Swaps Fencepost and Apache Kafka on one directory while clients keep running.

  swap.py --fencepost EXECUTABLE [--swaps N] [--data DIR] [--kill] [--seed N] [--seconds S]

Fencepost starts on an empty directory. N times, the running broker is shut down (or killed, with --kill) and the other starts on the
same directory and port. The clients are:

- held: raw transactions of both protocol versions, open across every swap. Partitions, producers, transactions and offsets must look
  the same afterwards, a resent batch must be recognized, and the transaction must continue to a commit or abort. A third one is
  fenced instead.
- load: librdkafka producers that commit and abort continuously and have a transaction open at each swap.
- steady: a raw idempotent producer of numbered records that keeps its id.
- pipeline: a consumer group that copies `steady` transactionally.

Finally every topic is read from both brokers. Exactly the committed records must appear, once and in order, the copy must equal its
source, and the group's offsets must be at the end. Kafka's dump tool must accept Fencepost's files. Prints a line per swap and a
summary. Exits with 1 on failure.
"""
import argparse
import pathlib
import random
import sys
import tempfile
import time

HERE = pathlib.Path(__file__).resolve().parent
sys.path[:0] = [str(HERE), str(HERE.parents[1] / 'conformance')]

import clients  # noqa: E402
import held  # noqa: E402
from node import Node  # noqa: E402
from verify import Failure, check_files, verify  # noqa: E402

TOPICS = {'held': 2, 'load': 3, 'steady': 2, 'copy': 2}
# Small segments, so that every swap finds several of them.
SEGMENT_BYTES = 100_000


def turns(options, node, random_):
    """Swaps brokers under load and returns how long each swap took."""
    node.take_over('fencepost')
    probe = node.probe()
    for topic, partitions in TOPICS.items():
        error = probe.create_topic(topic, partitions, internal_segment_bytes=SEGMENT_BYTES, index_interval_bytes=1000)
        assert error == 'NONE', (topic, error)
        assert probe.wait_topic(topic, partitions), topic
    load = clients.Clients(node.bootstrap, random_)
    transactions = held.Held(random_)
    load.start()
    figures = []
    try:
        for swap in range(options.swaps):
            time.sleep(options.seconds)
            load.check()
            transactions.open(node.probe(), swap)
            load.hold(node.probe())
            before, counts = transactions.view(node.probe()), load.counts()
            stopped = node.release(kill=options.kill)
            started = node.take_over(node.other)
            answered = transactions.until_view(node, before)
            load.gate.open()
            transactions.go_on(node.probe(), swap)
            figures.append((stopped, started, answered))
            print('swap %d: %s %s in %.1f s, %s started in %.1f s and answers after %.1f s; %s; %s' % (
                swap + 1, node.other, 'killed' if options.kill else 'stopped', stopped, node.program, started, answered, transactions.said, counts),
                flush=True)
    except BaseException:
        load.abandon()
        raise
    load.finish()
    return load, transactions, figures


def run(options):
    random_ = random.Random(options.seed)
    began = time.time()
    with tempfile.TemporaryDirectory() as scratch, Node(pathlib.Path(options.data or scratch), options.fencepost) as node:
        load, transactions, figures = turns(options, node, random_)
        told = verify(node, load, transactions)
        node.release()
        if node.program == 'kafka':
            node.take_over('fencepost')
            again = verify(node, load, transactions)
            node.release()
        else:
            node.take_over('kafka')
            again = verify(node, load, transactions)
            node.release()
            # The final check must see files left by Fencepost.
            node.take_over('fencepost')
            node.release()
        if told != again:
            raise Failure('%s and %s do not read the same' % (node.program, node.other))
        files = check_files(node)
    longest = ['%.1f' % max(column) for column in zip(*figures, strict=False)]
    return '%d swaps: %s; %s; %d files read by Kafka\'s tool; the longest stop %s s, start %s s, first answers %s s; %d s' % (
        options.swaps, load.summary(), transactions.summary(), files, *longest, time.time() - began)


def main():
    options = argparse.ArgumentParser()
    options.add_argument('--fencepost', required=True, type=pathlib.Path)
    options.add_argument('--swaps', type=int, default=20)
    options.add_argument('--data', type=pathlib.Path, help='an empty or missing directory, kept afterwards')
    options.add_argument('--kill', action='store_true', help='end with SIGKILL instead of SIGTERM')
    options.add_argument('--seed', type=int, default=1)
    options.add_argument('--seconds', type=float, default=2.0, help='load between two swaps')
    options = options.parse_args()
    try:
        print('OK swap: ' + run(options))
    except (Failure, AssertionError) as e:
        print('FAIL swap (--seed %d): %s' % (options.seed, e))
        return 1
    return 0


if __name__ == '__main__':
    sys.exit(main())
