"""The ledger of the pipelines holds with other settings, on bad links, and through upgrades."""
import time

import pytest
from fencepost_harness.certificates import make_certificates
from fencepost_harness.cluster import REPLICATED
from fencepost_harness.release import NEWEST
from fencepost_harness.waiting import matches, until

from pipelines import Pipelines
from rig import proxy, three_brokers

PASSWORD = 'a-test-password'
SECURITY = 'org.apache.kafka.common.security'
# The level of metadata.version in Kafka 4.4.
NEWEST_METADATA = 33


def kill_each(cluster, pipelines, nodes):
    for node in nodes:
        node.kill()
        node.start()
        cluster.await_in_sync()
        pipelines.flow()


def active_controller(cluster):
    return cluster.node(int(until('the quorum', lambda: matches(cluster.tool('metadata-quorum', 'describe --status'), r'LeaderId:\s+(\d+)'))[1]))


def test_three_controllers(lab):
    """The active controller and a broker die together, once for each broker."""
    cluster = lab.cluster(*REPLICATED, controllers=3)
    brokers = cluster.start(*three_brokers(cluster, java=1))
    with Pipelines(lab, cluster) as pipelines:
        for broker in brokers:
            controller = active_controller(cluster)
            controller.kill()
            kill_each(cluster, pipelines, [broker])
            controller.start()


def test_tls_and_sasl_between_nodes(lab):
    """Brokers log in to each other with SCRAM and to the controller with PLAIN. Their sessions end every 5 s, and ACLs are enforced."""
    make_certificates(lab.folder, 'broker')
    login = f'username="node" password="{PASSWORD}"'
    cluster = lab.cluster(
        *REPLICATED, 'listener.security.protocol.map=CONTROLLER:SASL_SSL,INTERNAL:SASL_SSL,PLAINTEXT:PLAINTEXT', 'connections.max.reauth.ms=5000',
        'ssl.truststore.type=PEM', f'ssl.truststore.location={lab.folder}/ca.crt', 'ssl.keystore.type=PEM', f'ssl.keystore.location={lab.folder}/broker.pem',
        'sasl.enabled.mechanisms=SCRAM-SHA-512', 'sasl.mechanism.inter.broker.protocol=SCRAM-SHA-512',
        f'listener.name.internal.scram-sha-512.sasl.jaas.config={SECURITY}.scram.ScramLoginModule required {login};',
        'sasl.mechanism.controller.protocol=PLAIN', 'listener.name.controller.sasl.enabled.mechanisms=PLAIN',
        f'listener.name.controller.plain.sasl.jaas.config={SECURITY}.plain.PlainLoginModule required {login} user_node="{PASSWORD}";',
        'authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer', 'super.users=User:node;User:ANONYMOUS',
        format_options=[f'--add-scram=SCRAM-SHA-512=[name=node,password={PASSWORD}]'])
    brokers = cluster.start(*three_brokers(cluster, java=1))
    with Pipelines(lab, cluster) as pipelines:
        kill_each(cluster, pipelines, brokers)


@pytest.mark.only_ours
def test_fsync(lab):
    """Each broker is killed, and then all at once."""
    cluster = lab.cluster(*REPLICATED)
    brokers = cluster.start(*three_brokers(cluster, 'fencepost.durability=fsync'))
    with Pipelines(lab, cluster) as pipelines:
        kill_each(cluster, pipelines, brokers)
        for broker in brokers:
            broker.kill()
        cluster.start(*brokers)
        cluster.await_in_sync()


def test_cut_and_slow_links(lab):
    """The links into each broker are slow, then cut, then lose their responses. Each fault lasts until the ISRs have had time to shrink."""
    cluster = lab.cluster(*REPLICATED)
    brokers = cluster.start(*three_brokers(cluster, java=1, proxied=True))
    fault_s = 2 * int(brokers[0].settings['replica.lag.time.max.ms']) / 1000
    with Pipelines(lab, cluster) as pipelines:
        for link in map(proxy, brokers):
            link.delay(0.1)
            time.sleep(fault_s)
            pipelines.flow()
            link.cut()
            time.sleep(fault_s)
            link.mend()
            pipelines.flow()
            silence = link.hold(responses=True)
            time.sleep(fault_s)
            silence.drop()
            cluster.await_in_sync()
            pipelines.flow()


@pytest.mark.oldest
def test_rolling_upgrade_of_the_java_side(lab):
    """The controller and two Java brokers go from 4.1 to 4.4 beside one Fencepost broker, and then metadata.version follows."""
    cluster = lab.cluster(*REPLICATED)
    brokers = cluster.start(*three_brokers(cluster, java=2))
    with Pipelines(lab, cluster) as pipelines:
        for node in (*cluster.controllers, *brokers):
            if node.is_java:
                node.stop()
                node.kafka = lab.release(NEWEST)
                node.start()
                cluster.await_in_sync()
                pipelines.flow()
        cluster.set_feature('metadata.version', NEWEST_METADATA)
        pipelines.flow()
        assert not pipelines.fatal_errors()
        kill_each(cluster, pipelines, brokers[:1])


def test_transaction_version_from_0_to_2(lab):
    """A broker is killed at each level, so that a successor loads what the level before has written."""
    cluster = lab.cluster(*REPLICATED, format_options=['--feature', 'transaction.version=0'])
    brokers = cluster.start(*three_brokers(cluster, java=1))
    with Pipelines(lab, cluster) as pipelines:
        for level, victim in enumerate(brokers):
            cluster.set_feature('transaction.version', level)
            pipelines.flow()
            kill_each(cluster, pipelines, [victim])
        kill_each(cluster, pipelines, brokers[:2])
