"""Following the metadata log, registration, and the refusals at startup."""
import json
import re
import shutil

import pytest
from fencepost_harness import replicas
from fencepost_harness.cluster import new_uuid
from fencepost_harness.waiting import equal, matches, until

from .load import Load
from .quorum import METADATA, await_observer, quorum_status, refused, snapshot_end

BROKER_STATE = 'kafka_server_kafkaserver_brokerstate'


def image(node, offset):
    """The records of a snapshot past `offset`, as Kafka's decoder prints them."""
    until(f'a snapshot of node {node.id}', lambda: snapshot_end(node)[0] > offset)
    output = node.cluster.kafka.tool('dump-log', '--cluster-metadata-decoder', '--files', shutil.copy(snapshot_end(node)[1], node.folder))

    def ordered(fields):
        return {key: sorted(value, key=str) if key in ('features', 'endPoints') else value for key, value in fields.items()}
    return {json.dumps(json.loads(payload, object_hook=ordered)) for payload in re.findall(r'payload: (.*)', output)}


def test_observer(lab):
    """A broker starts behind a snapshot, follows three controllers through a kill, and ends with the controller's image."""
    cluster = lab.cluster('metadata.log.max.snapshot.interval.ms=3000', controllers=3)
    first, = cluster.start(cluster.broker(11))
    cluster.create('early', [[first]], 'retention.ms=123456789')
    cluster.tool('configs', '--alter --user someone --add-config producer_byte_rate=4096')
    created = quorum_status(cluster, 'HighWatermark')
    until('snapshots of the controllers', lambda: all(snapshot_end(node)[0] > created for node in cluster.controllers))
    late, = cluster.start(cluster.broker(12))
    start = next(replicas.batches(late.replica(METADATA)))[0]
    assert start > created, f'the log of the late broker starts at {start}, so it fetched no snapshot'
    cluster.reassign('early', [[first, late]])
    await_observer(cluster, late)

    with Load(cluster, 'early') as load:
        old = cluster.node(quorum_status(cluster, 'LeaderId'))
        old.kill()
        active = cluster.node(quorum_status(cluster, 'LeaderId'))
        cluster.create('later', [[late, first]])
        for node in (first, late):
            await_observer(cluster, node)
    end = quorum_status(cluster, 'HighWatermark')
    until('equal metadata logs', lambda: replicas.compare([node.replica(METADATA) for node in (active, first, late)], start, end))
    expected = image(active, end)
    matches('\n'.join(expected), 'TOPIC_RECORD.*later')
    for node in (first, late):
        equal(image(node, end) ^ expected, set())
    lab.note(f'images equal in {len(expected)} records; {load}')


@pytest.mark.leaves_no_replicas('it writes no record')
def test_refusals(lab, shared):
    """A broker with a wrong cluster id or a duplicate node id exits and says why. The cluster tool unregisters a broker."""
    cluster, _, ours, _ = shared()
    impatient = 'initial.broker.registration.timeout.ms=5000'
    # Only a Java broker waits for that timeout when its cluster id is wrong.
    stranger = cluster.broker(13, *([impatient] if ours.is_java else []), formatted=False)
    stranger.format(cluster_id=new_uuid())
    notes = [refused(stranger, r'another cluster|cluster.id'), refused(cluster.broker(ours.id, impatient, name='twin'), rf'node.id.{ours.id}')]
    cluster.shows('cluster', 'list-endpoints --include-fenced-brokers', rf'^{ours.id}\s.*\s{ours.port}\s.*\sunfenced')

    guest, = cluster.start(cluster.broker(14))
    guest.stop()
    cluster.shows('cluster', 'list-endpoints --include-fenced-brokers', rf'^{guest.id}\s.*\sfenced')
    cluster.tool('cluster', f'unregister --id {guest.id}')
    until('the registration to go', lambda: str(guest.port) not in cluster.tool('cluster', 'list-endpoints --include-fenced-brokers'))
    lab.note('; '.join(notes))


@pytest.mark.newest
@pytest.mark.only_ours
@pytest.mark.leaves_no_replicas('it has one broker')
def test_failed_shutdown(lab):
    """A fatal error during a controlled shutdown is reported, and sets the exit code."""
    cluster = lab.cluster('broker.session.timeout.ms=60000', 'replica.high.watermark.checkpoint.interval.ms=500')
    ours, = cluster.start(cluster.broker(11))
    cluster.create('doomed', [[ours]])
    equal(ours.write('doomed', b'value'), 'NONE')
    equal(ours.metric(BROKER_STATE), 3)
    cluster.controllers[0].pause()
    ours.process.terminate()
    ours.await_metric(BROKER_STATE, lambda state: state == 6)
    ours.data.rename(ours.folder / 'unmounted')
    equal(ours.exit_status(), 1)
    lab.note(matches(ours.output().strip().splitlines()[-1], 'the log directory failed')[0])


def upgrade(cluster, level, ok=True):
    return cluster.kafka.tool('features', '--bootstrap-controller', cluster.controllers[0].bootstrap, 'upgrade', f'--feature=metadata.version={level}', ok=ok)


def test_static_voters(lab):
    """With controller.quorum.voters: metadata.version 20 is refused, 21 replicates both ways, and the level rises under load."""
    cluster = lab.cluster(controllers=0)
    cluster.start_quorum(1, static=True, format_options=['--release-version', '3.8-IV0'])
    ours = cluster.broker(11)
    note = 'Java accepts level 20' if ours.is_java else refused(ours, 'metadata.version')
    upgrade(cluster, 21)
    java, _ = cluster.start(cluster.broker(1, java=True), ours)
    await_observer(cluster, ours)
    cluster.create('static', [[java, ours], [ours, java]], 'min.insync.replicas=2')
    with Load(cluster, 'static') as load:
        for level in (23, 25, 27):
            upgrade(cluster, level)
            until(f'level {level}', lambda: all(equal(node.ask('features')['metadata.version'], level) for node in (java, ours)))
            load.flows()
    lab.note(f'{note}; {load}')


@pytest.mark.newest
@pytest.mark.leaves_no_replicas('it writes no record')
def test_future_version(lab):
    """A registered broker blocks a metadata.version beyond its claim, and cannot join a cluster that has one."""
    # The controller's first unreleased level stands in for a future release.
    cluster = lab.cluster('unstable.feature.versions.enable=true', format_options=['--release-version', lab.release().version[:3]])
    ours, = cluster.start(cluster.broker(11, 'unstable.feature.versions.enable=false', 'initial.broker.registration.timeout.ms=20000'))
    level = ours.ask('features')['metadata.version'] + 1
    matches(cluster.tool('features', f'upgrade --feature metadata.version={level}', ok=False), f'Broker {ours.id} only supports')
    ours.stop()
    matches(upgrade(cluster, level, ok=False), f'Broker {ours.id} only supports')
    java, = cluster.start(cluster.broker(1, java=True))
    cluster.tool('cluster', f'unregister --id {ours.id}', via=java)
    upgrade(cluster, level)
    lab.note(refused(ours, f'metadata.version {level} is above', expected=1))
