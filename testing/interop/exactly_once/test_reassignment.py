"""`fencepost reassign`, `leader elect` and `cluster replicas` in a mixed cluster, under Apache Kafka's controller."""
import json
import subprocess

import pytest
from fencepost_harness.cluster import OFFSETS, STATE, ids
from fencepost_harness.session import Producer, Steady
from fencepost_harness.waiting import WAIT_S, equal, until

from rig import proxy

pytestmark = pytest.mark.only_ours


def run(rig, line, status=0, via=None):
    """Unless told otherwise, the commands ask the Java broker."""
    done = subprocess.run([rig.cluster.executable, *line.split(), '-b', (via or rig.java).bootstrap], capture_output=True, text=True, timeout=WAIT_S)
    assert done.returncode == status, done
    return done


def data(rig, line, via=None):
    return json.loads(run(rig, f'{line} -o json', via=via).stdout)['data']


def throttles(rig, *topics):
    """The throttles of these topics, of one Fencepost broker and of the Java broker."""
    resources = [*(f'--topic {topic}' for topic in topics), f'--broker {rig.a.id}', f'--broker {rig.java.id}']
    found = (data(rig, f'config get {resource} --changed')['configs'] for resource in resources)
    return [{it['name'].replace('.replication.throttled', ''): it['value'] for it in configs if 'throttled' in it['name']} for configs in found]


def plan(lab, rig, line):
    path = lab.folder / f'plan-{len(list(lab.folder.glob("plan-*")))}.json'
    path.write_text(run(rig, f'reassign plan {line}').stdout)
    return path


def fill(rig, topic):
    """Commits one record, and leaves a transaction with another one open."""
    producer = Producer(rig.cluster, rig.transactional_id(0))
    producer.write(topic, b'committed')
    producer.end()
    producer.write(topic, b'open')
    return producer


@pytest.mark.quick
def test_a_transaction_stays_open_while_its_partition_moves(lab, rig):
    cluster = rig.cluster
    topic = rig.topic([rig.a, rig.b])
    with fill(rig, topic) as producer:
        moving = plan(lab, rig, f'{topic} --drain {rig.a.id} --to {rig.java.id}')
        assert json.loads(moving.read_text())['partitions'] == [{'topic': topic, 'partition': 0, 'replicas': ids([rig.b, rig.java])}]
        assert 'confirmation' in run(rig, f'reassign run {moving}', status=2).stderr

        # While nobody can fetch from the leader, the move cannot end.
        fetches = proxy(rig.a).hold('Fetch')
        run(rig, f'reassign run {moving} --throttle 1GiB --no-wait --yes')
        lists = {'leader.replicas': '0:1,0:2', 'follower.replicas': '0:4'}
        rates = {'leader.rate': str(1 << 30), 'follower.rate': str(1 << 30)}
        until('the throttle', lambda: equal(throttles(rig, topic), [lists, rates, rates]))
        [move] = data(rig, 'reassign status')['moves']
        # The controller puts the new replicas first, and forgets the earlier order.
        assert (move['from'], move['to']) == (ids([rig.b, rig.a]), ids([rig.b, rig.java]))
        assert move['copied_bytes'] == 0 < move['size_bytes']
        behind = {'topic': topic, 'partition': 0, 'broker_id': rig.java.id, 'leader': rig.a.id, 'state': 'behind', 'lag': 3}
        until('the lag', lambda: equal([it for it in data(rig, 'cluster replicas')['lagging'] if it['topic'] == topic], [behind]))
        assert 'REASSIGNMENT_IN_PROGRESS' in run(rig, f'reassign run {plan(lab, rig, f"{topic} -r 3")} --yes', status=4).stderr

        assert data(rig, f'reassign cancel {topic} --yes')[0]['result'] == 'cancelled, stays on 2,1'
        cluster.await_state(topic, replicas=[rig.b, rig.a])
        until('the end of the throttle', lambda: equal(throttles(rig, topic), [{}, {}, {}]))

        fetches.release()
        assert data(rig, f'reassign run {moving} --throttle 1GiB --yes', via=rig.a)[0]['result'] == 'moved from 2,1 to 2,4'
        until('the end of the throttle', lambda: equal(throttles(rig, topic), [{}, {}, {}]))
        producer.end()
        until('the commit', lambda: equal(producer.read(topic), [b'committed', b'open']))

    cluster.place(topic, 0, rig.java, rig.b, elect=False)
    assert [it['result'] for it in data(rig, f'leader elect {topic}')] == ['elected']
    cluster.await_state(topic, leader=rig.java)


def test_plans_and_throttles_pass_between_both_tools(lab, rig):
    cluster = rig.cluster
    topic = rig.topic([rig.a, rig.b], [rig.b, rig.a])
    ours = plan(lab, rig, topic)
    cluster.tool('reassign-partitions', f'--execute --reassignment-json-file {ours} --throttle 1000000000')
    until('the throttle', lambda: all(throttles(rig, topic)))
    run(rig, 'reassign wait --all')
    until('the end of the throttle', lambda: equal(throttles(rig, topic), [{}, {}, {}]))
    until('a replica on each broker', lambda: equal(sorted(one for it in rig.java.partitions(topic) for one in it.replicas), [1, 2, 3, 4]))

    topics = lab.folder / 'topics.json'
    topics.write_text(json.dumps({'version': 1, 'topics': [{'topic': topic}]}))
    theirs = lab.folder / 'theirs.json'
    theirs.write_text(cluster.tool('reassign-partitions', f'--generate --topics-to-move-json-file {topics} --broker-list 3,4').split()[-1])
    run(rig, f'reassign run {theirs} --throttle 1GiB --no-wait --yes')
    until('the moves', lambda: equal(cluster.tool('reassign-partitions', f'--verify --reassignment-json-file {theirs}').count('is completed'), 2))
    until('the end of the throttle', lambda: equal(throttles(rig, topic), [{}, {}, {}]))


def test_a_run_outlives_an_interruption_and_notices_a_cancellation(lab, rig):
    first, second = rig.topic([rig.a, rig.b]), rig.topic([rig.a, rig.b])
    fetches = proxy(rig.a).hold('Fetch')
    plans = [plan(lab, rig, f'{topic} --drain {rig.b.id} --to {rig.c.id}') for topic in (first, second)]
    assert 'the moves go on' in run(rig, f'reassign run {plans[0]} --throttle 1GiB --timeout 5s --yes', status=1).stderr

    line = [rig.cluster.executable, 'reassign', 'run', plans[1], '--throttle', '1GiB', '--yes', '-b', rig.java.bootstrap]
    with subprocess.Popen(line, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as waiting:
        try:
            until('the second move', lambda: data(rig, f'reassign status {second}')['moves'])
            run(rig, f'reassign cancel {second} --yes')
            _, errors = waiting.communicate(timeout=WAIT_S)
        finally:
            waiting.kill()
    assert waiting.returncode == 1 and f'{second}/0 did not arrive' in errors
    assert [bool(it) for it in throttles(rig, first, second)] == [True, False, True, True]

    fetches.release()
    run(rig, f'reassign run {plans[0]} --yes')
    rig.cluster.await_state(first, replicas=[rig.a, rig.c])
    until('the end of the throttle', lambda: equal(throttles(rig, first), [{}, {}, {}]))


def test_a_drain_empties_a_broker_under_load(lab, rig):
    cluster = rig.cluster
    topic = rig.topic([rig.c, rig.a], [rig.a, rig.b])
    undo = lab.folder / 'undo.json'
    before = {name: [it.replicas for it in rig.java.partitions(name)] for name in (topic, STATE, OFFSETS)}
    with Steady(cluster, topic, transactional_id=rig.transactional_id(0)) as load:
        load.advance()
        run(rig, f'reassign drain {rig.c.id} --throttle 100MiB --rollback {undo} --yes')
        load.advance()
    assert {it['broker_id']: it['replicas'] for it in data(rig, 'cluster replicas')['brokers']}[rig.c.id] == 0
    assert rig.java.partitions(topic)[1].replicas == before[topic][1]
    until('empty disks', lambda: equal(data(rig, f'log-dir replicas --broker {rig.c.id}')['replicas'], []))
    assert 'needs 3 brokers' in run(rig, f'reassign drain {rig.b.id} {rig.c.id} --yes', status=1).stderr

    run(rig, f'reassign run {undo} --yes')
    assert {name: [it.replicas for it in rig.java.partitions(name)] for name in before} == before
    run(rig, 'leader elect --all')
    until('the preferred leaders', lambda: equal(data(rig, 'cluster replicas')['not_preferred'], 0))


def test_an_unclean_election_needs_a_confirmation(rig):
    cluster = rig.cluster
    cluster.create('unclean', [[rig.a, rig.b]], 'min.insync.replicas=1')
    rig.b.stop()
    cluster.await_state('unclean', isr=[rig.a])
    rig.a.stop()
    rig.b.start()
    cluster.await_state('unclean', leader=None)
    view = data(rig, 'cluster replicas')
    assert [it['state'] for it in view['lagging'] if it['topic'] == 'unclean'] == ['broker_down', 'behind']
    assert [it['live'] for it in view['brokers']] == [False, True, True, True]

    assert 'PREFERRED_LEADER_NOT_AVAILABLE' in run(rig, 'leader elect unclean', status=4).stderr
    assert 'unclean/0' in run(rig, 'leader elect --all --unclean', status=2).stderr
    assert rig.java.partitions('unclean')[0].leader == -1
    assert [it['result'] for it in data(rig, 'leader elect unclean --unclean --yes')] == ['elected']
    cluster.await_state('unclean', leader=rig.b)


def test_quotas_are_those_of_kafkas_tool(rig):
    entity = '--entity-type users --entity-name alice --entity-type clients --entity-default'
    run(rig, 'quota set --user alice --default-client-id producer_byte_rate=1MiB')
    until('our quota', lambda: 'producer_byte_rate=1048576' in rig.cluster.tool('configs', f'--describe {entity}'))
    rig.cluster.tool('configs', f'--alter {entity} --add-config request_percentage=25')
    until('both quotas', lambda: equal([it['limit'] for it in data(rig, 'quota list')], ['1MiB/s', '25%']))
    run(rig, 'quota delete --user alice --default-client-id --all --yes')
    until('no quota', lambda: equal(data(rig, 'quota list'), []))
