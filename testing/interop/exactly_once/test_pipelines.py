"""Kafka Streams and the loops of three clients stay exact while brokers are restarted and killed."""
import itertools
import time

import pytest
from fencepost_harness.cluster import REPLICATED

from pipelines import KEYS, NAMES, PARTITIONS, STREAMS, Pipelines, faults
from rig import three_brokers

KILL_EVERY_S = 15
SECONDS = {'quick': 0, 'full': 600}


@pytest.mark.parametrize('java', [pytest.param(0, id='plain', marks=pytest.mark.quick), pytest.param(1, id='mixed')])
def test_exact_through_a_rolling_restart_and_kills(lab, java):
    """With default settings. The mixed cluster has one Java broker and two of Fencepost."""
    cluster = lab.cluster(*REPLICATED, brisk=False)
    brokers = cluster.start(*three_brokers(cluster, java=java))
    seconds = SECONDS[lab.tier] if lab.seconds is None else lab.seconds
    with Pipelines(lab, cluster) as pipelines:
        for broker in brokers:
            broker.stop()
            broker.start()
            cluster.await_in_sync()
        pipelines.flow()
        assert not pipelines.fatal_errors()

        began = time.monotonic()
        kills = max(1, seconds // KILL_EVERY_S)
        for number, victim in zip(range(kills), itertools.cycle(brokers)):
            time.sleep(max(0, began + number * KILL_EVERY_S - time.monotonic()))
            victim.kill()
            victim.start()
            # Kafka promises nothing if the next replica fails before this one is back. On a slow machine the next kill is late.
            cluster.await_in_sync()
        lab.note(f'{kills} kills in {time.monotonic() - began:.0f} s')


def test_the_ledger_finds_each_kind_of_fault():
    count = 2 * KEYS * PARTITIONS
    exact = {(name, index): [str(number) for number in range(index, count, PARTITIONS)] for name in NAMES for index in range(PARTITIONS)}
    exact |= {(STREAMS, index): [f'{n} {n // KEYS + 1}' for n in range(count) if n % KEYS % PARTITIONS == index] for index in range(PARTITIONS)}
    assert faults(exact, count) == {}
    copied = exact['java', 0]
    wrong = {'lost': copied[1:], 'duplicated': [copied[0], *copied], 'unexpected': [*copied, str(count)], 'reordered': copied[::-1]}
    for kind, values in wrong.items():
        assert list(faults(exact | {('java', 0): values}, count)) == [f'java: {kind}']
    assert list(faults(exact | {(STREAMS, 0): ['0 2', *exact[STREAMS, 0][1:]]}, count)) == ['streams: miscounted']
