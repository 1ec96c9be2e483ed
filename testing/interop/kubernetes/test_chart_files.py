"""What can be checked of the Helm chart without Kubernetes."""
import json
import re
import runpy
import subprocess

import pytest
import yaml
from fencepost_harness import programs
from fencepost_harness.paths import ROOT

from .chart import CHART, PAGE

GENERATOR = runpy.run_path(str(CHART.parent / 'generate.py'))
EXAMPLE = yaml.safe_load(re.search(r'(?s)```yaml\n(.*?)```', PAGE.read_text())[1])
EVERYTHING = EXAMPLE | {'metrics': {'enabled': True, 'operator': True}, 'external': {'addresses': ['a:1', 'b:1', 'c:1']},
                        'env': [{'name': 'KAFKA_HEAP_OPTS', 'value': '-Xmx1g'}], 'nodeSelector': {'a': 'b'}, 'podAnnotations': {'a': 'b'}}


def helm(*arguments, values=None):
    program = programs.conda('kubernetes-helm', GENERATOR['HELM_VERSION']) / 'helm'
    return subprocess.run([program, *arguments, CHART, '--values=-'], input=json.dumps(values or {}), capture_output=True, text=True)


def render(values, *options):
    done = helm('template', 'shop', *options, values=values)
    assert done.returncode == 0, done.stderr
    return {(part['kind'], part['metadata']['name']): part for part in yaml.safe_load_all(done.stdout) if part}


def variables(objects, role):
    [container] = objects['StatefulSet', f'shop-fencepost-{role}']['spec']['template']['spec']['containers']
    return {entry['name']: entry.get('value') for entry in container['env']}


def test_the_generated_files_are_current():
    outdated = [str(path) for path, text in GENERATOR['files']() if path.read_text() != text]
    assert not outdated, 'run target/xtask/python/bin/python deploy/helm/generate.py'


def test_the_chart_knows_each_documented_setting():
    section = (ROOT / 'docs/configuration.md').read_text().split('\n## ')[1]
    documented = set(re.findall(r'(?m)^\| `([\w.]+)`', section))
    assert documented and documented <= set(yaml.safe_load((CHART / 'files/keys.yaml').read_text()))


@pytest.mark.parametrize('values', [{}, EVERYTHING, EXAMPLE | {'restore': {'store': 'pvc://backups/old'}}], ids=['default', 'everything', 'restore'])
def test_the_chart_passes_the_lint_and_renders_alike_twice(values):
    done = helm('lint', '--strict', values=values)
    assert done.returncode == 0, done.stdout
    objects = render(values)
    assert objects == render(values)
    assert all(part['spec']['publishNotReadyAddresses'] for (kind, _), part in objects.items() if kind == 'Service')


def test_the_alerts_are_ours():
    assert render(EVERYTHING)['PrometheusRule', 'shop-fencepost']['spec'] == yaml.safe_load((ROOT / 'deploy/prometheus/alerts.yml').read_text())


def test_an_empty_list_of_peers_admits_nobody():
    policy = render({'networkPolicy': {'enabled': True, 'clients': [], 'monitoring': []}})['NetworkPolicy', 'shop-fencepost']['spec']
    assert policy['ingress'] == [{'from': [{'podSelector': policy['podSelector']}]}]


def test_a_removed_minimum_returns_to_two():
    [job] = [part for (_, name), part in render({'cluster': {'enabled': True}}).items() if '-configure-' in name]
    assert 'min.insync.replicas=2' in str(job['spec']) and 'post-rollback' in job['metadata']['annotations']['helm.sh/hook']


def test_settings_reach_the_nodes_that_apply_them():
    settings = {'log.retention.bytes': 10**15, 'log.cleaner.min.cleanable.ratio': 0.25, 'delete.topic.enable': False, 'super.users': 'User:ann',
                'listener.name.client.scram-sha-512.connections.max.reauth.ms': 0}
    objects = render(EXAMPLE | {'settings': settings}, '--set=settings.num.partitions=6')
    shared = {'KAFKA_LOG_RETENTION_BYTES': '1000000000000000', 'KAFKA_LOG_CLEANER_MIN_CLEANABLE_RATIO': '0.25', 'KAFKA_DELETE_TOPIC_ENABLE': 'false',
              'KAFKA_NUM_PARTITIONS': '6', 'KAFKA_SUPER_USERS': 'User:CN=fencepost-node;User:admin;User:ann'}
    for role, own in [('broker', '0'), ('controller', None)]:
        assert shared.items() <= variables(objects, role).items()
        assert variables(objects, role).get('KAFKA_LISTENER_NAME_CLIENT_SCRAM___SHA___512_CONNECTIONS_MAX_REAUTH_MS') == own


@pytest.mark.parametrize(('values', 'named'), [
    ({'tls': {'secretName': 'a'}}, 'secretName'),
    ({'auth': {'enabled': 'false'}}, 'auth/enabled'),
    ({'auth': {'users': ['ann']}}, 'auth.users'),
    ({'auth': {'enabled': True, 'users': ['a b']}}, 'auth/users'),
    ({'auth': {'enabled': True}, 'setup': False}, 'auth.enabled'),
    ({'cluster': {'brokers': 5}}, 'cluster.brokers'),
    ({'storage': {'size': '20GB'}}, 'storage/size'),
    ({'backup': {'store': '/backups'}}, 'backup/store'),
    ({'networkPolicy': {'clients': []}}, 'networkPolicy.enabled'),
    ({'external': {'addresses': ['a:1']}}, 'auth.enabled'),
    (EXAMPLE | {'external': {'addresses': ['a:1']}}, 'external.addresses'),
    (EXAMPLE | {'restore': {'store': EXAMPLE['backup']['store'] + '/'}}, 'backup.store'),
    ({'env': [{'name': 'KAFKA_LISTENERS', 'value': ''}]}, 'KAFKA_LISTENERS'),
    ({'settings': {'sasl.enabled.mechanisms': 'PLAIN'}}, 'auth.enabled'),
    ({'settings': {'listener.name.client.ssl.client.auth': 'required'}}, 'tls.secret'),
    *((EXAMPLE | {'settings': {key: value}}, key) for key, value in {
        'log.retention.hours': 'week', 'log.retension.ms': 1, 'log.retention.ms': 2**63 - 1, 'min.insync.replicas': 4, 'log.dirs': '/tmp',
        'authorizer.class.name': '', 'ssl.client.auth': 'required', 'listener.name.sasl_ssl.ssl.client.auth': 'required',
        'listener.name.internal.ssl.client.auth': 'none'}.items()),
])
def test_a_wrong_value_fails_with_its_name(values, named):
    done = helm('template', values=values)
    assert done.returncode and named in done.stderr, done.stderr


def test_the_controllers_probe_matches_the_words_of_the_command():
    words = re.search(r"case \$said in \*'(.+?)'", (CHART / 'templates/controllers.yaml').read_text())[1]
    assert f'Ok("{words}' in (ROOT / 'crates/fencepost/src/controller/readiness.rs').read_text()
