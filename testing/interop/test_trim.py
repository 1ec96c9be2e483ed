"""`topic delete-records` by time keeps all that is not known to be older, on Fencepost and on Kafka."""
import json
import subprocess

import pytest
from fencepost_harness.waiting import WAIT_S


@pytest.mark.check('trim by time')
@pytest.mark.only_ours
@pytest.mark.parametrize('scenario', ['fencepost', 'kafka'])
def test_untimed_and_newer_records_stay(lab, scenario):
    node = lab.broker('log.retention.ms=-1', 'transaction.state.log.num.partitions=1', kafka=scenario == 'kafka')

    def run(line, text=''):
        return subprocess.check_output([lab.executable, *line.split(), '-b', node.bootstrap], input=text, text=True, timeout=WAIT_S)
    for topic, transactions, left in [('untimed', [[-1, -1]], [-1, -1]), ('mixed', [[1], [2, -1, 3]], [-1, 3]), ('unordered', [[1], [2], [9, 3]], [9, 3])]:
        run(f'topic create {topic}')
        for times in transactions:
            run(f'produce {topic} -i ndjson --transactional-id till', '\n'.join(json.dumps({'value': str(ms), 'timestamp_ms': ms}) for ms in times))
        run(f'wait lso {topic}')
        run(f'topic delete-records {topic} --before @5 --yes')
        assert list(map(int, run(f'consume {topic} -e').split())) == left
