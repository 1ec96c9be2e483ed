"""The pod of the Kubernetes manifest, run as a local process. Only the addresses that it binds and the path of its volume are replaced."""
import json
import re
import signal
import urllib.request

import pytest
import yaml
from fencepost_harness.client import BROKER_RESOURCE
from fencepost_harness.paths import ROOT
from fencepost_harness.process import Node, new_port
from fencepost_harness.waiting import WAIT_S, equal, until

SERVICE, STATEFUL_SET = yaml.safe_load_all((ROOT / 'deploy/kubernetes.yaml').read_text())
TEMPLATE = STATEFUL_SET['spec']['template']
[CONTAINER] = TEMPLATE['spec']['containers']
[MOUNT] = CONTAINER['volumeMounts']
PORTS = {port['name']: port['containerPort'] for port in CONTAINER['ports']}
IMAGE = dict(re.findall(r'^(USER|VOLUME|ENTRYPOINT) (.*)', (ROOT / 'deploy/Dockerfile').read_text(), re.MULTILINE))
FIELDS = {'metadata.name': f'{STATEFUL_SET["metadata"]["name"]}-0', 'metadata.namespace': 'shop'}


def variables():
    """As the kubelet makes them."""
    found = {}
    for entry in CONTAINER['env']:
        if 'valueFrom' in entry:
            found[entry['name']] = FIELDS[entry['valueFrom']['fieldRef']['fieldPath']]
        else:
            found[entry['name']] = re.sub(r'\$\((\w+)\)', lambda name: found[name[1]], entry['value'])
    return found


class Pod(Node):
    def __init__(self, lab):
        self.ports = {inside: new_port() for inside in PORTS.values()}
        self.volume = lab.folder / 'volume'
        super().__init__(lab.executable, self.volume, port=self.ports[PORTS['kafka']])
        (self.volume / 'lost+found').mkdir(parents=True)
        self.command = [lab.executable, *json.loads(IMAGE['ENTRYPOINT'])[1:], *CONTAINER['args']]

    def start(self):
        self.spawn(cwd='/', env={name: self.local(value) for name, value in variables().items()})
        for probe in ('startupProbe', 'readinessProbe', 'livenessProbe'):
            until(probe, lambda: not self.alive() or self.passes(CONTAINER[probe]['httpGet']))
            assert self.alive(), self.tail()

    def local(self, value):
        value = re.sub(r'(?:(?<=://)|^):(\d+)', lambda port: f'127.0.0.1:{self.ports[int(port[1])]}', value)
        return value.replace(MOUNT['mountPath'], str(self.volume))

    def passes(self, probe):
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with direct.open(f'http://127.0.0.1:{self.ports[PORTS[probe["port"]]]}{probe["path"]}', timeout=WAIT_S) as response:
            return json.load(response)['ok']


def test_the_manifest_agrees_with_itself_and_the_image():
    assert SERVICE['spec']['selector'] == STATEFUL_SET['spec']['selector']['matchLabels'] == TEMPLATE['metadata']['labels']
    assert SERVICE['metadata']['name'] == STATEFUL_SET['spec']['serviceName']
    assert {port['name']: port['port'] for port in SERVICE['spec']['ports']} == PORTS
    assert [claim['metadata']['name'] for claim in STATEFUL_SET['spec']['volumeClaimTemplates']] == [MOUNT['name']]
    assert MOUNT['mountPath'] == IMAGE['VOLUME']
    assert '{runAsUser}:{runAsGroup}'.format(**TEMPLATE['spec']['securityContext']) == IMAGE['USER']


@pytest.mark.quick
@pytest.mark.only_ours
def test_the_pod_passes_its_probes_and_keeps_a_commit(lab):
    grace_s = TEMPLATE['spec']['terminationGracePeriodSeconds']
    with Pod(lab) as pod:
        pod.start()
        with pod.connect() as client:
            [broker] = client.metadata([]).brokers
            assert (broker.host, broker.port) == (f'fencepost-0.{SERVICE["metadata"]["name"]}.shop.svc', PORTS['kafka'])
            resource = {'resource_type': BROKER_RESOURCE, 'resource_name': str(broker.node_id), 'configuration_keys': ['fencepost.shutdown.timeout.ms']}
            [shutdown_ms] = client.call('DescribeConfigs', 4, resources=[resource]).results[0].configs
            assert int(shutdown_ms.value) < grace_s * 1000
            client.create_topic('orders', [[broker.node_id]])
            who = until('a producer id', lambda: client.init_producer('shop', 2, 60_000))
            client.produce('orders', 0, b'tea', who, 0)
            client.end_txn(who, commit=True)
        assert pod.end(signal.SIGTERM) == 0, pod.tail()
        assert list(pod.volume.glob('*/orders-0'))

        pod.start()
        with pod.connect() as client:
            until('the commit', lambda: equal(client.read('orders'), [b'tea']))
