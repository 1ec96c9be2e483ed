"""A running Kafka Streams application with group.protocol=streams counts exactly while the brokers take turns on one directory."""
import json

import pytest
from fencepost_harness.waiting import equal, until

from streams.membership import expulsions
from streams.stage import RECOVERY_S, Stage

GROUP = 'streams-interop'
THREADS = 2
# Input piles up while Kafka starts.
RATE = 8
# No timeout may expire while Kafka starts. It ends an application that commits a transaction which has timed out (KAFKA-20785).
PATIENT = ('--transaction-timeout-ms', 900_000, '--max-block-ms', 900_000)
SETTINGS = {'group.streams.num.standby.replicas': 1, 'group.streams.min.heartbeat.interval.ms': 1000, 'group.streams.heartbeat.interval.ms': 1000}


def settled(lab, stage):
    """Waits until the threads of the running instances share all tasks and commit. Returns the member of each task."""
    def members():
        stage.look()
        command = [lab.executable, 'group', 'tasks', GROUP, '--bootstrap-server', stage.broker.bootstrap, '-o', 'json']
        tasks = json.loads(lab.run(command))['data']['tasks']
        assert all(task['member_id'] and not task['moving_to'] for task in tasks), 'tasks are moving'
        equal(len({task['member_id'] for task in tasks}), THREADS * len(stage.instances))
        equal(any(task['standbys'] for task in tasks), len(stage.instances) > 1)
        return {task['task']: task['member_id'] for task in tasks}
    stage.progress()
    found = until('the assignment', members, RECOVERY_S)
    stage.progress()
    return found


@pytest.mark.only_ours
@pytest.mark.check('a Streams application through swaps')
def test_the_application_keeps_its_tasks_and_counts_exactly(lab, new_node):
    """No member is fenced and no task moves in a swap. Each broker carries out a rebalance from the other's records."""
    node = new_node(SETTINGS)
    node.take_over('fencepost')
    stage = Stage(lab, standbys=0, protocol='streams', broker=node, rate=RATE)

    def swap():
        before = settled(lab, stage)
        node.release(kill=lab.options.kill)
        node.take_over(node.other)
        # What was committed before the swap must not be mistaken for progress.
        stage.run_for(1)
        assert settled(lab, stage) == before, f'tasks have moved under {node.program}'

    stage.start('a', *PATIENT)
    stage.start('b', *PATIENT)
    swap()
    stage.stop('b')
    swap()
    stage.start('b', *PATIENT)
    settled(lab, stage)
    assert not expulsions(lab.folder.glob('[ab].log'))
    lab.note(stage.close())
