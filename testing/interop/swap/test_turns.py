"""Swaps Fencepost and Apache Kafka on one directory while clients keep running.

Fencepost starts on an empty directory. At each swap, the running broker is shut down (or killed, with --kill) and the other starts on
the same directory and port. The clients are:

- held: raw transactions of both protocol versions, open across every swap. Partitions, producers, transactions and offsets must look
  the same afterwards, a resent batch must be recognized, and the transaction must continue to a commit or abort. A third one is
  fenced instead.
- load: librdkafka producers that commit and abort continuously and have a transaction open at each swap.
- steady: a raw idempotent producer of numbered records that keeps its id.
- pipeline: a consumer group that copies `steady` transactionally.

Finally every topic is read from both brokers. Exactly the committed records must appear, once and in order, the copy must equal its
source, and the group's offsets must be at the end. Kafka's dump tool must accept Fencepost's files.
"""
import random
import time

import pytest

from . import clients, held
from .verify import check_files, verify

SWAPS = 20
# How long the load runs between two swaps.
TURN_S = 2
TOPICS = {'held': 2, 'load': 3, 'steady': 2, 'copy': 2}
# Small segments, so that every swap finds several of them.
SEGMENT_BYTES = 100_000


def pytest_generate_tests(metafunc):
    options = metafunc.config.option
    metafunc.parametrize('swaps, seed', [(options.swaps or SWAPS, options.seed)])


def turns(node, swaps, random_, kill):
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
        for swap in range(swaps):
            time.sleep(TURN_S)
            load.check()
            transactions.open(node.probe(), swap)
            load.hold(node.probe())
            before, counts = transactions.view(node.probe()), load.counts()
            stopped = node.release(kill=kill)
            started = node.take_over(node.other)
            answered = transactions.until_view(node, before)
            load.gate.open()
            transactions.go_on(node.probe(), swap)
            figures.append((stopped, started, answered))
            print('swap %d: %s %s in %.1f s, %s started in %.1f s and answers after %.1f s; %s; %s' % (
                swap + 1, node.other, 'killed' if kill else 'stopped', stopped, node.program, started, answered, transactions.said, counts),
                flush=True)
    except BaseException:
        load.abandon()
        raise
    load.finish()
    return load, transactions, figures


@pytest.mark.only_ours
@pytest.mark.check('swap ({swaps} times, --seed {seed})')
def test_turns(lab, new_node, swaps, seed):
    node = new_node()
    load, transactions, figures = turns(node, swaps, random.Random(seed), lab.options.kill)
    told = verify(node, load, transactions)
    node.release()
    node.take_over(node.other)
    assert verify(node, load, transactions) == told, '%s and %s do not read the same' % (node.program, node.other)
    node.release()
    if node.program == 'kafka':
        # The final check must see files left by Fencepost.
        node.take_over('fencepost')
        node.release()
    files = check_files(node)
    longest = ['%.1f' % max(column) for column in zip(*figures, strict=False)]
    lab.note('%s; %s; %d files read by Kafka\'s tool; the longest stop %s s, start %s s, first answers %s s' % (
        load.summary(), transactions.summary(), files, *longest))
