"""Brokers that share a directory as their store, under Apache Kafka's controllers."""
import json
import re
import shutil
import subprocess

import pytest
from fencepost_harness import tiering
from fencepost_harness.client import EARLIEST
from fencepost_harness.cluster import REPLICATED, STATE, ids
from fencepost_harness.process import Node, NotStarted
from fencepost_harness.session import create_internal_topics
from fencepost_harness.waiting import WAIT_S, equal, matches, until

from backup.store import Store
from machines.test_lost_controllers import recover
from one_command.machine import READY, Machine, addresses

from . import brokers, orders
from .orders import TOPIC

pytestmark = pytest.mark.only_ours

SWITCH, STORE = 'remote.log.storage.system.enable', 'fencepost.remote.log.store'
BY_RACK = 'replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector'
FETCHED = 'kafka_server_brokertopicmetrics_remotefetchbytes_total'


class History:
    """One producer's transactions in the topic. Each aborted one spans several segments."""

    def __init__(self, lab, node):
        self.lab = lab
        self.till = orders.Till(node)
        self.committed = []
        self.extend()

    def extend(self):
        paid, sent = orders.keys(f'paid-{len(self.committed)}', 50), orders.keys(f'sent-{len(self.committed)}', 250)
        self.till.commit(paid)
        self.till.abort(orders.VOID)
        self.till.commit(sent)
        self.committed += paid + sent

    def check(self, leader):
        """librdkafka and Java get exactly the committed records from offset 0."""
        with leader.connect() as client:
            until('the last marker', lambda: client.is_stable(TOPIC))
        assert orders.read(leader) == self.committed
        printed = self.lab.release().tool(
            'console-consumer', '--bootstrap-server', leader.bootstrap, '--topic', TOPIC, '--partition', 0, '--offset', 0, '--isolation-level',
            'read_committed', '--max-messages', len(self.committed), '--timeout-ms', WAIT_S * 1000, '--formatter-property', 'print.key=true',
            '--formatter-property', 'print.value=false')
        assert re.findall(r'(?m)^(?:paid|void|sent)-\S+', printed) == self.committed

    def check_remote(self, leader, *followers):
        """The same, once these replicas have only their last segment on the disk."""
        await_release(leader, *followers)
        self.check(leader)


def await_release(*nodes):
    for node in nodes:
        orders.await_release(node)


def add_broker(cluster, *settings):
    number = len(cluster.brokers) + 1
    return cluster.broker(number, *tiering.settings(cluster.folder / 'store'), f'broker.rack=rack-{number}', BY_RACK, *settings)


def run_release(node, version):
    """Replaces the executable in the broker's command."""
    node.launcher = ['sh', '-c', 'shift; exec "$0" "$@"', str(brokers.released(version))]


def start_cluster(lab):
    # An earlier test's producer would create the topic again.
    cluster = lab.cluster(*REPLICATED, f'{SWITCH}=true', 'auto.create.topics.enable=false')
    cluster.start(*(add_broker(cluster) for _ in range(3)))
    create_internal_topics(cluster)
    return cluster


@pytest.fixture
def cluster(lab):
    """Brokers 1 to 3, without the topic. Those that a test adds are retired after it."""
    cluster = lab.shared(lambda: start_cluster(lab))
    yield cluster
    if not lab.has_failed():
        with cluster.entry().connect() as client:
            client.delete_topics([TOPIC])
        until('the replicas to go', lambda: not any(node.replica(TOPIC) for node in cluster.serving()))
        # The next test would take these for its own, and then miss them.
        until('the objects to go', lambda: not uploads(cluster))
        for node in cluster.serving()[3:]:
            node.stop()
            cluster.fencepost(f'cluster unregister {node.id} --yes')


def fill(lab, cluster, *replicas):
    cluster.create(TOPIC, [replicas], *orders.TIERED)
    return History(lab, replicas[0])


def set_local_retention(cluster, size):
    cluster.fencepost(f'config set --topic {TOPIC} local.retention.bytes={size} --yes')


def uploads(cluster):
    return set((cluster.folder / 'store').glob('*-0/*'))


def plan(cluster, *replicas):
    path = cluster.folder / 'plan.json'
    path.write_text(json.dumps({'version': 1, 'partitions': [{'topic': TOPIC, 'partition': 0, 'replicas': ids(replicas)}]}))
    return path


def await_finding(cluster, pattern):
    # The exit code of doctor also depends on this machine.
    until('doctor', lambda: matches(cluster.fencepost('doctor', status=None), f'tiering.*{pattern}'))


def await_health(cluster):
    """Neither `doctor` nor an alert finds fault with tiering."""
    def is_healthy():
        assert 'tiering' not in (said := cluster.fencepost('doctor', status=None)), said
        gauges = {'store_available': 1, 'stalled_partitions': 0, 'damaged_segments': 0}
        return all(equal({name: node.metric(f'fencepost_remote_{name}') for name in gauges}, gauges) for node in cluster.serving() if STORE in node.settings)
    until('healthy tiering', is_healthy)


def test_a_replaced_disk_starts_from_the_store_and_then_leads(lab, cluster):
    a, b, c = cluster.brokers[:3]
    history = fill(lab, cluster, a, b, c)
    await_release(a, b, c)
    # No segment leaves a disk from now on, so what the new replica lacks it has never copied.
    set_local_retention(cluster, -1)
    history.till.begin(orders.VOID)
    c.kill()
    cluster.await_fenced(c)
    shutil.rmtree(c.data)
    c.format()
    c.start()
    cluster.await_in_sync()
    assert orders.local_start(c) == orders.local_start(a) > 0

    cluster.place(TOPIC, 0, c, a, b)
    history.till.producer.abort_transaction(WAIT_S)
    history.check(c)
    set_local_retention(cluster, 1)
    history.extend()
    history.check_remote(c, a, b)
    await_health(cluster)


def test_a_consumer_reads_remote_offsets_through_the_follower_in_its_rack(lab, cluster):
    a, b, c = cluster.brokers[:3]
    stored, history = uploads(cluster), fill(lab, cluster, a, b, c)
    await_release(a, b, c)
    before = c.metric(FETCHED)
    assert orders.read(a, rack=c.settings['broker.rack']) == history.committed
    assert c.metric(FETCHED) - before >= sum(path.stat().st_size for path in uploads(cluster) - stored if path.suffix != '.description') > 0
    history.check(a)


def test_a_move_and_a_drain_copy_only_the_local_tail(lab, cluster):
    a, b, c = cluster.brokers[:3]
    history = fill(lab, cluster, a, b, c)
    await_release(a, b, c)
    set_local_retention(cluster, -1)
    new, stored, local_start = *cluster.start(add_broker(cluster)), uploads(cluster), orders.local_start(a)

    cluster.fencepost(f'reassign run {plan(cluster, new, b, c)} --throttle 10MiB --yes')
    cluster.lead(TOPIC, 0, new)
    until('the old replica to go', lambda: not a.replica(TOPIC))
    assert orders.local_start(new) == local_start
    history.check(new)

    cluster.fencepost(f'reassign drain {new.id} --yes')
    until('the drained replica to go', lambda: not new.replica(TOPIC))
    cluster.place(TOPIC, 0, a, b, c)
    assert orders.local_start(a) == local_start and uploads(cluster) == stored
    set_local_retention(cluster, 1)
    history.extend()
    history.check_remote(a, b, c)
    await_health(cluster)


def test_untier_brings_all_segments_back_to_every_replica(lab, cluster):
    a, b, c = cluster.brokers[:3]
    history = fill(lab, cluster, a, b, c)
    history.check_remote(a, b, c)
    cluster.fencepost(f'topic untier {TOPIC} --yes')
    assert [orders.segments(node)[0].stem for node in (a, b, c)] == ['0' * 20] * 3
    assert cluster.compare(TOPIC) > len(history.committed + orders.VOID) * orders.VALUE_BYTES
    for folder in {path.parent for path in uploads(cluster)}:
        shutil.rmtree(folder)
    for order in (b, c, a), (c, a, b), (a, b, c):
        cluster.place(TOPIC, 0, *order)
        history.check(order[0])
    await_health(cluster)


def test_untier_works_beside_a_java_broker_with_the_lowest_id(lab, cluster):
    a, b, c = cluster.brokers[:3]
    fill(lab, cluster, a, b, c)
    await_release(a, b, c)
    cluster.broker(0, 'broker.rack=other', f'{SWITCH}=false', java=True).start()
    cluster.fencepost(f'topic untier {TOPIC} --yes')
    assert [orders.local_start(node) for node in (a, b, c)] == [0] * 3


def test_a_backup_of_both_tiers_is_restored_with_a_new_store(lab, cluster):
    a, b, c = cluster.brokers[:3]
    history, backups = fill(lab, cluster, a, b, c), Store(lab, lab.folder / 'backups')
    await_release(a, b, c)
    backups.take(cluster.bootstrap())
    stored, node = uploads(cluster), brokers.fencepost(lab, store=cluster.folder / 'store', start=False)
    settings = tiering.settings(brokers.store_of(lab))
    backups.restore(node.data, *(f'-X{setting}' for setting in settings))
    with pytest.raises(NotStarted, match=f'belongs to cluster "{cluster.id}"'):
        node.start()
    node.configure(lab.executable, node.data, *settings)
    node.start()
    history.check_remote(node)
    assert uploads(cluster) == stored


@pytest.mark.parametrize('kind', ['java', 'released', 'storeless'])
def test_a_broker_without_the_store_stops_the_uploads_and_gets_no_remote_partition(lab, cluster, kind):
    a, b, c = cluster.brokers[:3]
    other = cluster.broker(len(cluster.brokers) + 1, *tiering.PROMPT_RETENTION, f'{SWITCH}=false', 'broker.rack=other', java=kind == 'java')
    if kind == 'released':
        run_release(other, brokers.LAST_WITHOUT_TIERING)
    other.start()
    stored, history = uploads(cluster), fill(lab, cluster, a, b, other)
    await_finding(cluster, f'nothing is uploaded or deleted while broker {other.id} is a replica')
    cluster.place(TOPIC, 0, other, a, b)
    if kind == 'storeless':
        await_finding(cluster, f'its leader, broker {other.id}, lacks')
    history.extend()
    history.check(other)
    assert uploads(cluster) <= stored and cluster.compare(TOPIC)

    cluster.place(TOPIC, 0, a, b, c)
    await_release(a, b, c)
    await_health(cluster)
    move = plan(cluster, a, b, other)
    refused = subprocess.run([lab.executable, 'reassign', 'run', move, '--yes', '-b', a.bootstrap], capture_output=True, text=True, timeout=WAIT_S)
    assert refused.returncode == 4, refused
    matches(refused.stderr, f'only in the remote store, which broker {other.id} cannot read')
    cluster.await_state(TOPIC, replicas=[a, b, c])

    cluster.tool('reassign-partitions', '--execute --reassignment-json-file', move)
    await_finding(cluster, f'broker {other.id} cannot read the remote store.*cancel the move')
    history.extend()
    assert other.id not in a.partitions(TOPIC)[0].isr and a.offset(TOPIC, EARLIEST) == 0
    cluster.fencepost('reassign cancel --all --yes')
    cluster.await_in_sync(TOPIC)
    history.check_remote(a, b, c)
    await_health(cluster)


def test_a_cluster_with_remote_records_upgrades_one_broker_at_a_time(lab):
    """In each mix of releases, every broker leads once, uploads, and serves what the others have uploaded."""
    cluster = lab.cluster(*REPLICATED, f'{SWITCH}=true', 'fencepost.remote.log.delete.delay.ms=200')
    nodes = [add_broker(cluster) for _ in range(3)]
    launcher = nodes[0].launcher
    for node in nodes:
        run_release(node, brokers.FIRST_WITH_TIERING)
    cluster.start(*nodes)
    create_internal_topics(cluster)
    history = fill(lab, cluster, *nodes)
    history.check_remote(*nodes)
    for node in nodes:
        node.stop()
        node.launcher = launcher
        node.start()
        cluster.await_in_sync()
        for leader in nodes:
            cluster.place(TOPIC, 0, leader, *(other for other in nodes if other is not leader))
            history.extend()
            await_release(*nodes)
            assert orders.read(leader) == history.committed
    history.check(nodes[-1])
    await_health(cluster)
    with cluster.entry().connect() as client:
        client.delete_topics([TOPIC])
    until('the objects of both releases to go', lambda: not uploads(cluster))


def test_a_broker_with_another_directory_is_named_and_stops_the_uploads(lab, cluster):
    a, b = cluster.brokers[:2]
    [stray] = cluster.start(add_broker(cluster, f'{STORE}={brokers.store_of(lab)}'))
    stored, history = uploads(cluster), fill(lab, cluster, a, b, stray)
    await_finding(cluster, f'broker {stray.id} has not written to this remote store')
    cluster.place(TOPIC, 0, stray, a, b)
    history.extend()
    await_finding(cluster, f'broker {stray.id}: the remote store .* lacks cluster/id.*is the store of the other brokers')
    assert uploads(cluster) <= stored and not list(brokers.store_of(lab).glob('*-0/*')) and cluster.compare(TOPIC)

    stray.stop()
    stray.set(f'{STORE}={cluster.folder / "store"}')
    stray.start()
    cluster.lead(TOPIC, 0, stray)
    history.check_remote(stray, a, b)
    await_health(cluster)


def test_lost_controllers_are_rebuilt_with_the_tiered_topic(lab):
    cluster = start_cluster(lab)
    a, b, c = cluster.brokers
    history = fill(lab, cluster, a, b, c)
    await_release(a, b, c)
    stored = uploads(cluster)
    history.till.begin(orders.VOID)
    recover(cluster, lab.folder / 'recovery')
    cluster.await_in_sync(TOPIC, STATE)
    cluster.place(TOPIC, 0, b, c, a)
    history.till.producer.abort_transaction(WAIT_S)
    history.extend()
    history.check_remote(b, c, a)
    assert stored < uploads(cluster)
    await_health(cluster)


def at(address, data):
    """Stands for a broker that another command runs."""
    return Node('', data, port=int(address.rpartition(':')[2]))


def leader_of(node):
    with node.connect() as client:
        return client.partitions(TOPIC)[TOPIC][0].leader


def await_leader(nodes, after):
    """`nodes` are the brokers 1 to 3. Returns the one that leads in place of the broker `after`, once it knows that itself."""
    others = {number: node for number, node in enumerate(nodes, 1) if number != after}
    return until('a new leader', lambda: next((node for number, node in others.items() if leader_of(node) == number), None))


def test_a_node_with_a_tiered_topic_grows_into_a_cluster(lab):
    machine, (controller, *members) = Machine(lab, lab.folder), addresses(4)
    (lab.folder / 'node.properties').write_text('\n'.join([f'listeners=PLAINTEXT://{members[0]}', 'log.dirs=data', *tiering.settings('store')]))
    nodes = [at(address, lab.folder / name) for address, name in zip(members, ('data', 'data-broker-2', 'data-broker-3'), strict=True)]
    alone = machine.start('serve node.properties')
    alone.says(READY)
    orders.create(nodes[0], *orders.TIERED)
    history = History(lab, nodes[0])
    await_release(nodes[0])
    history.till.begin(orders.VOID)
    assert alone.stop() == 0

    grow = f'cluster grow -c node.properties --controllers {controller} --brokers {",".join(members)}'
    _, *running = (machine.start(one['command'].removeprefix('fencepost ')) for one in machine.view(grow)['commands'])
    for process in running:
        process.says(READY)
    until('the cluster', lambda: machine.view(grow)['done'])
    assert [orders.local_start(node) for node in nodes[1:]] == [orders.local_start(nodes[0])] * 2
    assert running[0].stop() == 0
    leader = await_leader(nodes, after=1)
    history.till.producer.abort_transaction(WAIT_S)
    history.extend()
    history.check_remote(leader, *nodes[1:])


def test_dev_with_three_nodes(lab):
    machine = Machine(lab, lab.folder)
    dev = machine.start('dev --nodes 3 --tiered --port 0 --data data')
    bootstrap, machine.variables['FENCEPOST_ADMIN'] = dev.says(READY).split()[2:]
    nodes = [at(address, lab.folder / f'data/broker-{index + 1}/data') for index, address in enumerate(bootstrap.split(','))]
    machine.run(f'topic create {TOPIC} -b {bootstrap} {" ".join(f"--config {config}" for config in orders.TIERED)}')
    history = History(lab, nodes[0])
    await_release(*nodes)
    first = leader_of(nodes[0])
    machine.run(f'fault kill {first}')
    history.check(await_leader(nodes, after=first))
    assert dev.stop() == 0
