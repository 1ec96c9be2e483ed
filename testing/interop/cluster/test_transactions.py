"""Transactions whose coordinator and partition leaders are on different brokers."""
import itertools
import subprocess

import pytest
from fencepost_harness.cluster import OFFSETS, STATE
from fencepost_harness.waiting import WAIT_S, equal, matches, until

import kprobe as k

from .load import Load, pipeline

# As many as the settings of the cluster give.
PARTITIONS = 3
# More than three blocks.
IDS_PER_BROKER = 3400


def same_producers(cluster, topic):
    """Every replica has the same producer state, and no transaction is open."""
    for index, state in enumerate(cluster.entry().partitions(topic)):
        def same():
            first, *others = (cluster.node(one).ask('describe_producers', topic, index) for one in state.replicas)
            return equal(others, [first] * len(others)) and equal({producer[-1] for producer in first[1]}, {-1})
        until(f'equal producers of {topic}-{index}', same)


@pytest.mark.quick
@pytest.mark.quick_on_oldest
def test_java_coordinator(lab, shared):
    """A Java coordinator commits and aborts on partitions that Fencepost leads and follows, while the leaders change."""
    cluster, java, ours, other = shared()
    cluster.create(STATE, [[java]] * PARTITIONS, 'cleanup.policy=compact')
    until('FindCoordinator', lambda: equal(ours.ask('find_coordinator', 'mixed'), ('NONE', java.id)))
    assignment = [[ours, other, java], [java, ours, other]]
    cluster.create('transacted', assignment, 'min.insync.replicas=2')
    with Load(cluster, 'transacted', rate=100, settings={'transactional.id': 'mixed'}) as load:
        until('an aborted transaction', lambda: ours.ask('fetch', 'transacted', isolation=k.READ_COMMITTED)['aborted'])
        cluster.reassign('transacted', assignment[::-1])
        cluster.elect('transacted', java, 0)
        cluster.elect('transacted', ours, 1)
    same_producers(cluster, 'transacted')
    cluster.shows('transactions', 'list', rf'^mixed\s+{java.id}\s.*Complete')
    lab.note(str(load))


@pytest.mark.newest
@pytest.mark.only_ours
@pytest.mark.leaves_no_replicas('it has one broker')
def test_tools_without_controllers(lab):
    """The tools blame the controllers, and `doctor` still checks the transactions."""
    cluster = lab.cluster()
    [broker] = cluster.start(cluster.broker(11))
    for controller in cluster.controllers:
        controller.kill()

    def run(*words):
        return subprocess.run([cluster.executable, *words, '-b', broker.bootstrap, '--timeout=3s', '-o', 'csv'], capture_output=True, text=True, timeout=WAIT_S)
    report = run('doctor').stdout
    assert 'hanging,ok' in report and 'partitions,ok' in report, report
    matches(report, 'clock,warning,.*to the controllers')
    quorum = run('cluster', 'quorum')
    assert quorum.returncode == 3 and 'to the controllers' in quorum.stderr, quorum
    broker.kill()


def test_coordinators(lab):
    """With fencepost.cluster.coordinators=false Fencepost refuses to coordinate. By default it takes turns with a Java broker."""
    cluster = lab.cluster('fencepost.cluster.coordinators=false')
    java, ours, other = cluster.start(cluster.broker(1, java=True), cluster.broker(11), cluster.broker(12))
    for topic in (STATE, OFFSETS):
        cluster.create(topic, [[ours, java, other]] * PARTITIONS, 'cleanup.policy=compact', 'min.insync.replicas=2')
    if not ours.is_java:
        until('a refusal', lambda: equal(ours.ask('init_pid_once', 'refused')[0], 'COORDINATOR_NOT_AVAILABLE'))
        equal(k.error_name(ours.ask(k.HeartbeatRequest[2](group_id='refused', generation_id=1, member_id='one')).error_code), 'COORDINATOR_NOT_AVAILABLE')
        until('a warning', lambda: matches(ours.output(), 'fencepost.cluster.coordinators'))
        matches(cluster.fencepost('doctor -o csv', status=1), f'coordinators,failed,"broker {ours.id} .* leads {2 * PARTITIONS} ')
    ours.stop()
    if not ours.is_java:
        until('a broker that is down to count', lambda: 'settings,failed' not in cluster.fencepost('doctor -o csv', status=5))
    pipeline(other.bootstrap)
    other.stop()
    for node in (ours, other):
        del node.settings['fencepost.cluster.coordinators']
    cluster.start(ours, other)

    def coordinate():
        for topic in (STATE, OFFSETS):
            cluster.await_in_sync(topic)
            for index in range(PARTITIONS):
                cluster.elect(topic, ours, index)

    def offsets():
        rows = [line.split() for line in cluster.tool('consumer-groups', '--describe --all-groups').splitlines()]
        return sorted(row[:4] for row in rows if len(row) > 3 and row[3].isdigit())
    committed = until('the offsets that Java wrote', offsets)
    coordinate()
    until('Fencepost to load them', lambda: equal(offsets(), committed))
    pipeline(ours.bootstrap)
    committed = offsets()
    cluster.create('transacted', [[java, ours, other], [ours, other, java], [other, java, ours]], 'min.insync.replicas=2')
    with Load(cluster, 'transacted', settings={'transactional.id': 'turns'}) as load:
        ours.kill()
        cluster.await_state(STATE, leader=java)
        load.flows()
        ours.start()
        until('Java to load the offsets that Fencepost wrote', lambda: equal(offsets(), committed))
        coordinate()
    same_producers(cluster, 'transacted')
    lab.note(str(load))


def test_owed_markers(lab):
    """A coordinator resigns after half of its markers. The other implementation finishes, in both protocol versions."""
    cluster = lab.cluster('transaction.state.log.num.partitions=1')
    java, ours, far = cluster.start(cluster.broker(1, java=True), cluster.broker(11), cluster.broker(12, proxied=True))
    cluster.create(STATE, [[ours, java]], 'cleanup.policy=compact', 'min.insync.replicas=2')
    leaders, producer_ids, end = [java, ours, far], set(), 0
    cluster.create('owed', [[node] for node in leaders])
    for first, successor in ((ours, java), (java, ours)):
        decided = {}
        far.proxy.cut()
        for is_version_2, commit in itertools.product((False, True), repeat=2):
            name = f'{first.id}-{is_version_2}-{commit}'
            _, pid, epoch = first.ask('init_pid', name)
            # Fencepost stores the previous epoch in a tag of its own, which Java must skip.
            _, pid, epoch = first.ask('init_pid', name, pid=pid, epoch=epoch)
            if not is_version_2:
                first.ask('add_partitions', name, pid, epoch, {'owed': list(range(len(leaders)))})
            for index, node in enumerate(leaders):
                records = k.batch([name.encode()], pid, epoch, 0, transactional=True)
                equal(node.ask('produce', 'owed', records, index, txn_id=name, version=12 if is_version_2 else 9)[0], 'NONE')
            equal(first.ask('end_txn', name, pid, epoch, commit, version=5 if is_version_2 else 3)[0], 'NONE')
            decided[name] = 'Commit' if commit else 'Abort'
            producer_ids.add(pid)
        cluster.reassign(STATE, [[successor, first]])
        cluster.elect(STATE, successor)

        def await_all(phase):
            for name, result in decided.items():
                until(f'{name} in {phase}', lambda: equal(successor.ask('describe_txn', name)['state'], phase + result))
        await_all('Prepare')
        equal(far.ask('lso', 'owed', 2), end)
        far.proxy.mend()
        await_all('Complete')
        for index, node in enumerate(leaders):
            end = node.offset('owed', partition=index)
            equal(node.ask('lso', 'owed', index), end)
            equal(len(node.ask('fetch', 'owed', partition=index, isolation=k.READ_COMMITTED)['aborted']), len(producer_ids) // 2)
    probes, expected = [node.probe() for node in leaders], len(producer_ids) + len(leaders) * IDS_PER_BROKER
    producer_ids.update(probe.init_pid()[1] for _ in range(IDS_PER_BROKER) for probe in probes)
    equal(len(producer_ids), expected)
    lab.note(f'8 transactions finished by a successor, {expected} distinct producer ids')
