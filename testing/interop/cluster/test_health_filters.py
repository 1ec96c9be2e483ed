"""The health filters of `fencepost topics --describe` print what Kafka's tool prints on the same cluster."""
import itertools
import json
import re

import pytest
from fencepost_harness.waiting import equal, until

pytestmark = pytest.mark.only_ours
UNDER_REPLICATED, UNAVAILABLE, UNDER_MIN, AT_MIN = FILTERS = [
    f'--{name}-partitions' for name in ('under-replicated', 'unavailable', 'under-min-isr', 'at-min-isr')]
LINES = [
    '', *FILTERS, *map(' '.join, itertools.combinations(FILTERS, 2)), ' '.join(FILTERS),
    f'{UNDER_REPLICATED} --topic loans', f'{UNDER_MIN} --topic l.*,scans', f'{UNDER_REPLICATED} --exclude-internal',
    f'{UNAVAILABLE} --topic absent --if-exists', f'{UNDER_REPLICATED} --partition-size-limit-per-response 2',
    '--topics-with-overrides', '--topics-with-overrides --exclude-internal --topic .*s',
]
ERROR = 'Error while executing topic command : '


def compare(cluster):
    for line in LINES:
        until(line, lambda: equal(cluster.fencepost(f'topics --describe {line}'), cluster.tool('topics', f'--describe {line}')))


def selected(cluster):
    """The topics of each filter, so that the comparison is known not to be one of two empty outputs."""
    return [' '.join(sorted(set(re.findall(r'Topic: (\w+)', cluster.fencepost(f'topics --describe {it} --exclude-internal'))))) for it in FILTERS]


def eligible(cluster, topic):
    """The two lists of partition 0, on which `topic describe` and Kafka's tool must agree."""
    ours = json.loads(cluster.fencepost(f'topic describe {topic} -o json --timeout 2s', status=None))['data']['partitions'][0]
    theirs = re.search('\tElr: (.*)\tLastKnownElr: (.*)', cluster.tool('topics', f'--describe --topic {topic}')).groups()
    equal(tuple(','.join(map(str, ours[field])) for field in ('eligible_leader_replicas', 'last_known_elr')), theirs)
    return theirs


def during_a_move(cluster, first, second, third):
    """The new replica cannot reach the leader, so the move does not end."""
    first.proxy.cut()
    cluster.fencepost('produce moving one')
    plan = cluster.json_file([{'topic': 'moving', 'partition': 0, 'replicas': [second.id, third.id]}])
    cluster.fencepost(f'reassign --execute --reassignment-json-file {plan} --disallow-replication-factor-change', status=4)
    cluster.fencepost(f'reassign --execute --reassignment-json-file {plan} --throttle 1000000')
    cluster.await_state('moving', replicas=[second, third, first], isr=[first])
    compare(cluster)
    assert cluster.fencepost(f'topics --describe {UNDER_REPLICATED} --topic moving') == ''
    assert '\tAdding Replicas: 2,3\tRemoving Replicas: 1\t' in cluster.fencepost(f'topics --describe {AT_MIN} --topic moving')
    cluster.fencepost(f'reassign --cancel --reassignment-json-file {plan} --preserve-throttles --yes')
    cluster.await_state('moving', replicas=[first])
    assert 'throttled.replicas' in cluster.fencepost('configs --describe --topic moving')


@pytest.mark.newest
@pytest.mark.leaves_no_replicas('it ends with one broker')
def test_health_filters(lab, monkeypatch):
    monkeypatch.setenv('XDG_STATE_HOME', str(lab.folder))
    cluster = lab.cluster()
    first, second, third = cluster.start(cluster.broker(1, proxied=True), cluster.broker(2), cluster.broker(3))
    cluster.create('loans', [[second, third]], 'min.insync.replicas=2', 'retention.ms=86400000')
    cluster.create('books', [[third, second, first], [second, third, first]], 'min.insync.replicas=2')
    cluster.create('scans', [[third]])
    cluster.create('moving', [[first]])
    cluster.fencepost('group seek readers books --to earliest --yes')
    cluster.await_in_sync()
    until('a healthy cluster', lambda: equal(selected(cluster), ['', '', '', 'loans moving scans']))
    compare(cluster)
    replicas = json.loads(cluster.fencepost('log-dirs --describe --broker-list 1,3 -o json'))['data']['replicas']
    assert {it['broker_id'] for it in replicas} == {1, 3}
    during_a_move(cluster, first, second, third)

    third.stop()
    until('a stopped broker', lambda: equal(selected(cluster), ['books loans scans', 'scans', 'loans scans', 'books moving']))
    compare(cluster)
    assert eligible(cluster, 'loans') == ('3', '')
    assert re.search(r' ELR +LAST-KNOWN-ELR\n.* 3 +-\n', cluster.fencepost('topic describe loans'))

    second.kill()
    until('a dead leader', lambda: equal(selected(cluster), ['books loans scans', 'loans scans', 'books loans scans', 'moving']))
    compare(cluster)
    assert eligible(cluster, 'loans')[1] == '2'

    assert cluster.tool('topics', f'--describe {UNAVAILABLE} --topic absent', ok=False).startswith(ERROR)
    assert cluster.fencepost(f'topics --describe {UNAVAILABLE} --topic absent', status=1).startswith(ERROR)
    cluster.tool('topics', f'--describe {UNAVAILABLE} --topics-with-overrides', ok=False)
    assert cluster.fencepost(f'topics --describe {UNAVAILABLE} --topics-with-overrides', status=1) == ''

    # Without a controller, no ISR shrinks, so a partition looks healthy whatever has happened.
    cluster.controllers[0].kill()
    brief = lab.folder / 'brief.properties'
    brief.write_text('request.timeout.ms=3000\ndefault.api.timeout.ms=3000\n')
    line = f'--describe {UNDER_REPLICATED} --topic moving --command-config {brief}'
    assert cluster.tool('topics', line, ok=False).startswith(ERROR)
    assert cluster.fencepost(f'topics {line}', status=None).startswith(ERROR)
