"""The pods of the Kubernetes manifest for a cluster, run as local processes. Only addresses and paths are replaced."""
import json
import re
import urllib.request

import pytest
import yaml
from fencepost_harness.paths import ROOT
from fencepost_harness.waiting import WAIT_S, equal, until

from .machine import READY, STARTED, addresses, commit, expect

OBJECTS = {(it['kind'], it['metadata']['name']): it for it in yaml.safe_load_all((ROOT / 'deploy/kubernetes.cluster.yaml').read_text())}
CONTROLLERS, BROKERS = 'fencepost-controller', 'fencepost-broker'
IMAGES = {name: dict(re.findall(r'^(USER|VOLUME|ENTRYPOINT) (.*)', (ROOT / 'deploy' / file).read_text(), re.MULTILINE))
          for name, file in [('fencepost', 'Dockerfile'), ('fencepost-controller', 'Dockerfile.controller')]}


def container(name):
    return OBJECTS['StatefulSet', name]['spec']['template']['spec']['containers'][0]


def host(name, index):
    return f'{name}-{index}.{name}.shop.svc'


def variables(name, index):
    """As the kubelet makes them."""
    fields = {'metadata.name': f'{name}-{index}', 'metadata.namespace': 'shop', "metadata.labels['apps.kubernetes.io/pod-index']": str(index)}
    [source] = container(name)['envFrom']
    found = dict(OBJECTS['ConfigMap', source['configMapRef']['name']]['data'])
    for entry in container(name)['env']:
        if 'valueFrom' in entry:
            found[entry['name']] = fields[entry['valueFrom']['fieldRef']['fieldPath']]
        else:
            found[entry['name']] = re.sub(r'\$\((\w+)\)', lambda used: found[used[1]], entry['value'])
    return found


@pytest.mark.parametrize('name', [CONTROLLERS, BROKERS])
def test_the_manifest_agrees_with_itself_and_the_images(name):
    service, pods, budget = (OBJECTS[kind, name]['spec'] for kind in ('Service', 'StatefulSet', 'PodDisruptionBudget'))
    image, mount = IMAGES[container(name)['image']], container(name)['volumeMounts'][0]
    assert service['selector'] == pods['selector']['matchLabels'] == budget['selector']['matchLabels'] == pods['template']['metadata']['labels']
    assert (pods['serviceName'], pods['podManagementPolicy'], service['publishNotReadyAddresses']) == (name, 'Parallel', True)
    assert {port['name']: port['port'] for port in service['ports']} == {port['name']: port['containerPort'] for port in container(name)['ports']}
    assert (mount['name'], mount['mountPath']) == (pods['volumeClaimTemplates'][0]['metadata']['name'], image['VOLUME'])
    assert '{runAsUser}:{runAsGroup}'.format(**pods['template']['spec']['securityContext']) == image['USER']
    settings = variables(name, 0)
    assert all(isinstance(value, str) for value in settings.values())
    assert pods['replicas'] - budget['maxUnavailable'] >= int(settings['KAFKA_MIN_INSYNC_REPLICAS']) > pods['replicas'] / 2
    assert settings['KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS'].split(', ') == [f'{host(CONTROLLERS, index)}:9093' for index in range(3)]


@pytest.mark.only_ours
def test_the_pods_serve_within_their_disruption_budgets(machine):
    places = [(name, index) for name in (CONTROLLERS, BROKERS) for index in range(3)]
    inside = [f'{host(*place)}:{port["containerPort"]}' for place in places for port in container(place[0])['ports']]
    local = dict(zip(inside, addresses(len(inside)), strict=True))

    def start(name, index):
        image, volume = IMAGES[container(name)['image']], machine.home / f'{name}-{index}'
        (volume / 'lost+found').mkdir(parents=True, exist_ok=True)

        def localized(value):
            value = re.sub(r'(?:(?<=://)|^)(?=:\d)', host(name, index), value)
            return re.sub(r'[\w.-]+:\d+', lambda address: local[address[0]], value).replace(image['VOLUME'], str(volume))
        words = ' '.join(json.loads(image['ENTRYPOINT'])[1:] + container(name)['args'])
        return machine.start(words, FENCEPOST_KAFKA=str(machine.mirror.jars), **{key: localized(it) for key, it in variables(name, index).items()})

    def await_ready(name, index):
        pods[name, index].says(READY if name == BROKERS else STARTED)
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        for probe in ('startupProbe', 'readinessProbe', 'livenessProbe') if name == BROKERS else ():
            url = f'http://{local[f"{host(name, index)}:9644"]}{container(name)[probe]["httpGet"]["path"]}'
            until(probe, lambda: json.load(direct.open(url, timeout=WAIT_S))['ok'])

    pods = {place: start(*place) for place in places}
    for place in places:
        await_ready(*place)
    bootstrap = ','.join(local[f'{host(BROKERS, index)}:9092'] for index in range(3))
    client = {'bootstrap.servers': bootstrap}
    until('three voters', lambda: equal(sorted(machine.voters(f'-b {bootstrap}')), [1001, 1002, 1003]))
    commit(client, 'tea')
    expect(client, 'tea')
    assert machine.view(f'cluster replicate --dry-run -b {bootstrap}')['requests'] == []
    drained = [(CONTROLLERS, 0), (BROKERS, 0)]
    assert [pods[place].stop() for place in drained] == [143, 0]
    commit(client, 'milk')
    for place in drained:
        pods[place] = start(*place)
        await_ready(*place)
    expect(client, 'tea', 'milk')
