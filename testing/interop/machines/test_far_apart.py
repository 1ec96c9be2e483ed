"""A long round trip is no fault: a busy cluster with default timeouts keeps its leaders, ISRs and brokers."""
import json
import re
import shutil
import subprocess

import pytest
from fencepost_harness.cluster import Member
from fencepost_harness.disk import MIB
from fencepost_harness.lab import Lab
from fencepost_harness.machines import Machines
from fencepost_harness.session import create_internal_topics
from fencepost_harness.waiting import WAIT_S, background, until

pytestmark = pytest.mark.only_ours

ROUND_TRIP_MS = 100
# The load lasts three times as long as a follower may lag.
SECONDS = 90
# The topics, and the options of `fencepost bench load` for each.
LOADS = {'transactions': '--mode=txn --clients=12', 'bulk': '--clients=12 --batch=90 --size=10000 --rate=30'}
# Retention must keep up with the bulk load, because the disks are small.
PROMPT_RETENTION = ('log.initial.task.delay.ms=0', 'log.retention.check.interval.ms=500', 'log.segment.delete.delay.ms=100',
                    f'log.segment.bytes={4 * MIB}', f'log.retention.bytes={8 * MIB}')
# Every new leader, epoch or ISR, and every fence, is one of these records of the metadata log.
MOVES = re.compile(r'"type":"(?:PARTITION_CHANGE|BROKER_REGISTRATION_CHANGE|REGISTER_BROKER|FENCE_BROKER)_RECORD".*')
ALARMS = ('broker.peer_fenced', 'broker.handover', 'broker.deposed', 'broker.impaired', 'replica.slow', 'txn.hanging_detected', 'txn.hanging_unproven')


def moves(controller: Member) -> list[str]:
    """Unlike a poll of the metadata, the log also shows a change that was undone at once."""
    copies = [shutil.copy(path, controller.folder) for path in sorted(controller.data.glob('__cluster_metadata-0/*.log'))]
    return MOVES.findall(controller.kafka.tool('dump-log', '--cluster-metadata-decoder', '--files', ','.join(copies)))


@pytest.mark.check('a healthy cluster with a long round trip moves nothing')
@pytest.mark.scenario('far-apart')
def test_a_long_round_trip_moves_nothing(lab: Lab) -> None:
    cluster = Machines(lab, *PROMPT_RETENTION, 'fencepost.cluster.handover=true', timeouts=(), round_trip_ms=ROUND_TRIP_MS)
    # The JVM of the tools is on this network, where it is of no use to the next test.
    lab.defer(cluster.kafka.close)
    nodes = cluster.brokers
    create_internal_topics(cluster)
    for topic in LOADS:
        cluster.create(topic, [nodes[index:] + nodes[:index] for index in range(len(nodes))])
    cluster.await_in_sync()
    properties = lab.folder / 'client.properties'
    properties.write_text('\n'.join(['security.protocol=SSL', *cluster.trust]))
    controller = until('a quorum', cluster.active_controller)
    before = moves(controller)
    assert before, 'the dump lacks even the registrations, so it would show no move'
    seconds = min(lab.seconds or SECONDS, SECONDS)

    def load(topic: str) -> dict[str, float]:
        command = [str(cluster.executable), 'bench', 'load', topic, *LOADS[topic].split(), f'--duration={seconds}s', '--yes', '--output=json',
                   '--timeout=1m', f'--brokers={cluster.bootstrap()}', f'--command-config={properties}']
        return dict(json.loads(subprocess.check_output(command, stdin=subprocess.DEVNULL, timeout=seconds + WAIT_S))['data'])
    writing = background(lambda: load('bulk'))
    try:
        transactions = load('transactions')
    finally:
        bulk = writing.result()
    assert transactions['operations'] and bulk['operations']
    lab.note(f'{transactions["operations"]} transactions with a median of {transactions["p50_us"] / 1000:.0f} ms, '
             f'beside {bulk["megabytes_per_second"]:.1f} MB/s')

    cluster.await_stable(*LOADS)
    cluster.fencepost(f'txn hanging --command-config {properties}')
    assert moves(controller) == before
    assert not [line for node in nodes for alarm in ALARMS for line in node.events(alarm)]
