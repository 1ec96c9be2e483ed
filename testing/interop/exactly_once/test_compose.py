"""The services of the cluster's Compose file, run as local processes. Only their addresses and paths are replaced."""
import collections
import os
import re
import shlex

import pytest
import yaml
from fencepost_harness.cluster import STATE, Member
from fencepost_harness.paths import ROOT
from fencepost_harness.process import Node, new_port
from fencepost_harness.session import Producer
from fencepost_harness.waiting import until

SCRIPTS = {'kafka-storage.sh': 'kafka.tools.StorageTool', 'kafka-server-start.sh': 'kafka.Kafka'}


class Service(Member):
    """`ports` has the port on loopback for each service and port in its container."""

    def __init__(self, cluster, name, services, ports):
        self.definition = services[name]
        super().__init__(cluster, self.definition['environment']['KAFKA_NODE_ID'], name.startswith('controller'), name)
        published = {}
        for other, definition in services.items():
            for mapping in definition.get('ports', []):
                _, outside, inside = mapping.split(':')
                published[outside] = (other, inside)

        def local(address):
            host, port = address.groups()
            return f'127.0.0.1:{ports[published[port] if host == "localhost" else (host or name, port)]}'
        values = {key: re.sub(r'\$\{\w+:-(.*)}', r'\1', str(value)) for key, value in self.definition['environment'].items()}
        self.environment = {key: re.sub(r'(?<=[/@])([a-z0-9-]*):(\d+)', local, value) for key, value in values.items()}
        self.port = ports[name, '19093' if self.is_java else '9092']
        self.bootstrap = f'127.0.0.1:{self.port}'
        if self.is_java:
            *shell, script = self.definition['command']
            for file, main in SCRIPTS.items():
                script = script.replace(f'/opt/kafka/bin/{file}', shlex.join(self.kafka.java(main)))
            self.command = [*shell, script.replace('$$', '$')]
        else:
            self.environment['KAFKA_LOG_DIRS'] = self.settings['log.dirs'] = str(self.data)
            self.command = [cluster.executable, 'entrypoint', '--', 'serve']

    def spawn(self):
        Node.spawn(self, cwd=self.folder, env={'PATH': os.environ['PATH']} | self.environment)
        self.should_run = True


@pytest.mark.only_ours
def test_the_compose_file_commits_through_a_kill_and_a_restart(lab):
    services = yaml.safe_load((ROOT / 'deploy/compose.cluster.yaml').read_text())['services']
    cluster = lab.cluster(controllers=0)
    ports = collections.defaultdict(new_port)
    for name in services:
        service = Service(cluster, name, services, ports)
        (cluster.controllers if service.is_java else cluster.brokers).append(service)
    cluster.start(*cluster.controllers, *cluster.brokers)
    with cluster.entry().connect() as client:
        assert [client.feature(f'{name}.version') for name in ('share', 'streams', 'transaction')] == [2, 1, 2]
        until('an automatic topic', lambda: client.metadata(['orders'], create=True).topics[0].partitions)
    with Producer(cluster, 'shop') as producer:
        assert {len(state.replicas) for topic in ('orders', STATE) for state in cluster.entry().partitions(topic)} == {3}
        producer.write('orders', b'tea')
        cluster.node(cluster.entry().partitions('orders')[0].leader).kill()
        producer.end()
        cluster.await_stable('orders')
        for node in cluster.serving() + cluster.controllers:
            node.stop()
        cluster.start(*cluster.controllers, *cluster.brokers)
        assert producer.read('orders') == [b'tea']
