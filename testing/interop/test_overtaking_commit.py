"""The Java producer's commit or abort overtakes the second of two records, on Fencepost and on Apache Kafka.

This is a fault of the client, which docs/guarantees.md describes. If a new client passes without `flush()`, change that page.
"""
import pytest
from fencepost_harness import programs
from fencepost_harness.release import NEWEST
from fencepost_harness.waiting import WAIT_S, until

# By the first transaction's end and whether it flushes. The next transaction writes `third`, and has the other outcome.
OUTCOMES = {
    ('commit', False): ('ended with a record unsent', [b'first']),
    ('commit', True): ('ended with both records sent', [b'first', b'second']),
    ('abort', False): ('ended with a record unsent', [b'second', b'third']),
    ('abort', True): ('ended with both records sent', [b'third']),
}


@pytest.mark.check('overtaking commit on {scenario}')
@pytest.mark.parametrize('scenario', ['fencepost', 'kafka'])
def test_only_a_flush_keeps_the_transaction_whole(lab, scenario):
    node = lab.broker(kafka=scenario == 'kafka')
    with node.connect() as client:
        for version in (NEWEST, programs.BEFORE_VERSION_2):
            for (end, flush), outcome in OUTCOMES.items():
                topic = f'java-{version}-{end}-flush-{flush}'
                client.create_topic(topic, [[1]])
                command = [*programs.java(version=version), 'overtaking-commit', '--bootstrap', node.bootstrap, '--topic', topic, '--flush', flush,
                           '--end', end]
                said = lab.run(command, 2 * WAIT_S).strip()
                until('the markers', lambda: client.is_stable(topic))
                assert (said, client.read(topic)) == outcome, topic
                assert client.list_offset(topic) == 5, 'the log must have three records and two markers'
