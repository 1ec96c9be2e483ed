"""The Java producer's commit overtakes the second of two records, on Fencepost and on Apache Kafka.

This is a fault of the client, which docs/guarantees.md describes. If a new client passes without `flush()`, change that page.
"""
import pytest
from fencepost_harness import programs
from fencepost_harness.release import NEWEST
from fencepost_harness.waiting import WAIT_S, until

OUTCOMES = {
    False: ('committed with a record unsent', [b'first']),
    True: ('committed with both records sent', [b'first', b'second']),
}


@pytest.mark.check('overtaking commit on {scenario}')
@pytest.mark.parametrize('scenario', ['fencepost', 'kafka'])
def test_only_a_flush_keeps_the_transaction_whole(lab, scenario):
    node = lab.broker(kafka=scenario == 'kafka')
    with node.connect() as client:
        for version in (NEWEST, programs.BEFORE_VERSION_2):
            for flush, outcome in OUTCOMES.items():
                topic = f'java-{version}-flush-{flush}'
                client.create_topic(topic, [[1]])
                command = [*programs.java(version=version), 'overtaking-commit', '--bootstrap', node.bootstrap, '--topic', topic, '--flush', flush]
                said = lab.run(command, 2 * WAIT_S).strip()
                until('the markers', lambda: client.is_stable(topic))
                assert (said, client.read(topic)) == outcome, topic
                assert client.list_offset(topic) == 5, 'the log must have three records and two markers'
