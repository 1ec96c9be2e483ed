"""Kafka's admin tools against Fencepost brokers, a secured cluster, and the start script."""
import json
import os
import subprocess

import pytest
from fencepost_harness.paths import ROOT
from fencepost_harness.process import START_S, new_port
from fencepost_harness.waiting import WAIT_S, equal, matches, until

from secured import CLASSES, MECHANISM, PASSWORD, SCRAM_MODULE, USER, make_certificates

from .load import Load, pipeline


@pytest.mark.quick
def test_admin_tools(lab, shared):
    """Kafka's admin tools work in a cluster that has only Fencepost brokers."""
    cluster, _, ours, other = shared(java=False)
    cluster.shows('metadata-quorum', 'describe --status', rf'LeaderId:\s+{cluster.controllers[0].id}')
    cluster.shows('cluster', 'cluster-id', cluster.id)
    cluster.shows('features', 'describe', r'metadata.version.*FinalizedVersionLevel: ' + lab.release().version[:3])
    for node in (ours, other):
        cluster.shows('metadata-quorum', 'describe --replication', rf'^{node.id}\s+\S+\s+\d+\s+0\s.*Observer')
        cluster.shows('cluster', 'list-endpoints --include-fenced-brokers', rf'^{node.id}\s.*\s{node.port}\s.*\sunfenced')
        cluster.shows('broker-api-versions', '', rf'{node.bootstrap} \(id: {node.id} ')

    cluster.tool('topics', '--create --topic placed --partitions 2 --replication-factor 2')
    matches(cluster.tool('topics', '--create --topic placed', ok=False), 'already exists')
    cluster.await_in_sync('placed')
    cluster.tool('topics', '--alter --topic placed --partitions 3')
    cluster.shows('topics', '--describe --topic placed', r'Partition: 2\s+Leader: \d+\s+Replicas: \d+,\d+\s+Isr: \d+,\d+')
    until('an automatic topic', lambda: ours.metadata(['automatic'], create=True).topics[0].partitions)

    cluster.create('tools', [[ours]])
    equal(ours.write('tools', bytes(2000)), 'NONE')
    equal(other.write('tools', b'elsewhere'), 'NOT_LEADER_OR_FOLLOWER')
    cluster.reassign('tools', [[other, ours]])
    cluster.elect('tools', other)
    cluster.shows('reassign-partitions', '--list', 'No partition reassignments')
    described = json.loads(matches(cluster.tool('log-dirs', '--describe --topic-list tools'), r'^\{.*')[0])
    sizes = {broker['broker']: broker['logDirs'][0]['partitions'][0]['size'] for broker in described['brokers']}
    equal(sizes, dict.fromkeys((ours.id, other.id), cluster.compare('tools')))

    for entity, key in (('--topic tools', 'max.message.bytes'), (f'--broker {other.id}', 'message.max.bytes'), ('--broker-defaults', 'message.max.bytes')):
        cluster.tool('configs', f'--alter {entity} --add-config {key}=1000')
        cluster.shows('configs', f'--describe {entity}', f'{key}=1000')
        until(f'{key} of {entity}', lambda: equal(other.write('tools', bytes(2000)), 'MESSAGE_TOO_LARGE'))
        cluster.tool('configs', f'--alter {entity} --delete-config {key}')
        until(f'the default of {key}', lambda: equal(other.write('tools', bytes(2000)), 'NONE'))
    for config, shown in (('producer_byte_rate=4096', 'producer_byte_rate=4096'), (f'{MECHANISM}=[password={PASSWORD}]', f'{MECHANISM}=iterations')):
        cluster.tool('configs', f'--alter --user {USER} --add-config {config}')
        cluster.shows('configs', f'--describe --user {USER}', shown)


def test_secured(lab):
    """Brokers and controllers use SASL_SSL among themselves, and a client's ACLs apply to forwarded requests and to data."""
    make_certificates(lab.folder)
    trust = {'ssl.truststore.type': 'PEM', 'ssl.truststore.location': f'{lab.folder}/ca.crt'}
    login = f'username="node" password="{PASSWORD}"'
    # The harness itself is the anonymous user on PLAINTEXT. The client under test uses INTERNAL.
    cluster = lab.cluster(
        'listener.security.protocol.map=CONTROLLER:SASL_SSL,INTERNAL:SASL_SSL,PLAINTEXT:PLAINTEXT', *map('='.join, trust.items()),
        'ssl.keystore.type=PEM', f'ssl.keystore.location={lab.folder}/broker.pem', f'sasl.enabled.mechanisms={MECHANISM}',
        f'sasl.mechanism.inter.broker.protocol={MECHANISM}', f'listener.name.internal.scram-sha-512.sasl.jaas.config={SCRAM_MODULE} {login};',
        'sasl.mechanism.controller.protocol=PLAIN', 'listener.name.controller.sasl.enabled.mechanisms=PLAIN', 'connections.max.reauth.ms=5000',
        f'listener.name.controller.plain.sasl.jaas.config={CLASSES}.plain.PlainLoginModule required {login} user_node="{PASSWORD}";',
        'authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer', 'super.users=User:node;User:ANONYMOUS',
        format_options=[f'--add-scram={MECHANISM}=[name={name},password={PASSWORD}]' for name in ('node', USER)])
    ours, other = cluster.start(cluster.broker(11), cluster.broker(12))
    client = trust | {'bootstrap.servers': ours.internal, 'security.protocol': 'SASL_SSL', 'sasl.mechanism': MECHANISM,
                      'sasl.jaas.config': f'{SCRAM_MODULE} username="{USER}" password="{PASSWORD}";'}
    properties = lab.folder / 'client.properties'
    properties.write_text('\n'.join(map('='.join, client.items())))

    def create(topic, ok):
        return lab.release().tool('topics', '--bootstrap-server', ours.internal, '--command-config', properties, '--create', '--topic', topic, ok=ok)
    matches(create('own-new', ok=False), 'Authorization failed')
    cluster.tool('acls', f'--add --allow-principal User:{USER} --operation All --topic own- --resource-pattern-type prefixed')
    cluster.shows('acls', '--list', f'User:{USER}')
    create('own-new', ok=True)
    matches(create('foreign', ok=False), 'Authorization failed')
    cluster.create('foreign', [[ours]])
    matches(lab.release().tool('producer-perf-test', '--producer.config', properties, *'--topic foreign --num-records 1 --record-size 1 --throughput 1'.split(),
                           ok=None), 'TopicAuthorizationException')
    equal(ours.offset('foreign'), 0)

    java, = cluster.start(cluster.broker(1, java=True))
    cluster.create('own-data', [[ours, java, other], [java, other, ours]], 'min.insync.replicas=2')
    with Load(cluster, 'own-data', settings=client) as load:
        other.stop()
        other.start()
        cluster.await_in_sync('own-data')
    lab.note(str(load))


@pytest.mark.newest
@pytest.mark.leaves_no_replicas('the script stops its own cluster')
def test_script(lab):
    """testing/cluster.sh starts a cluster that runs an exactly-once pipeline, and stops it."""
    lab.end_clusters()
    port = new_port()

    def call(verb):
        environment = os.environ | {'FENCEPOST': str(lab.executable), 'PORT': str(port), 'KAFKA_VERSION': lab.release().version}
        return subprocess.check_output([ROOT / 'testing/cluster.sh', verb, lab.folder], env=environment, text=True, timeout=START_S + WAIT_S)
    try:
        bootstrap = matches(call('start'), r'127\S+$')[0]
        equal(lab.release().tool('metadata-quorum', '--bootstrap-server', bootstrap, 'describe', '--replication').count('Observer'), 3)
        pipeline(bootstrap)
    finally:
        call('stop')
    equal(len(list(lab.folder.glob('broker-*/data/.kafka_cleanshutdown'))), 3)


@pytest.mark.only_ours
def test_brokers_that_start_with_one_seed_wait_for_each_other(lab):
    seed = lab.folder / 'seed.yaml'
    seed.write_text('topics:\n' + ''.join(f'- {{name: t{at}, partitions: 2, replication_factor: 3, records: [{{value: tea}}]}}\n' for at in range(20)))
    cluster = lab.cluster()
    first, *others = brokers = [cluster.broker(node_id, formatted=False) for node_id in (1, 2, 3)]
    for broker in brokers:
        broker.set(f'cluster.id={cluster.id}')
        broker.launcher = ['env', f'FENCEPOST_SEED_FILE={seed}']
    first.spawn()
    first.wait_until(lambda: 'the seed waits' in first.output())
    probe = f'health -b {first.bootstrap} --admin {first.settings["fencepost.metrics.listener"]}'
    assert subprocess.run([lab.executable, *probe.split()], capture_output=True, check=False).returncode == 1
    cluster.start(*others)
    for broker in brokers:
        broker.wait_until(lambda broker=broker: 'the seed is applied' in broker.output())
    assert cluster.fencepost(f'consume {" ".join(f"t{at}" for at in range(20))} -e').split() == ['tea'] * 20


def test_the_admin_listener_tells_health_that_a_leader_refuses_writes(lab):
    cluster = lab.cluster()
    leader, follower = cluster.start(cluster.broker(1), cluster.broker(2))
    with leader.connect() as client:
        client.create_topic('strict', [[1, 2]], 'min.insync.replicas=2')
        until('a write', lambda: client.produce('strict', 0, b'tea') >= 0)

    def health():
        return subprocess.run([lab.executable, 'health', '--admin', leader.settings['fencepost.metrics.listener']], capture_output=True, text=True, check=False)
    until('health', lambda: health().returncode == 0)
    follower.stop()
    until('the refusal', lambda: 'some partitions refuse writes' in health().stderr)
    cluster.start(follower)
    until('health again', lambda: health().returncode == 0)
