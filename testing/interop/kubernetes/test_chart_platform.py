"""The Helm chart among the tools of a platform: a parent chart, a quota, Prometheus, and the releases of an older chart."""
import json
import re

import pytest
import yaml
from fencepost_harness import programs
from fencepost_harness.process import new_port
from fencepost_harness.waiting import equal, until

from . import api
from .chart import CHART, ROLLOUT_S, Release, create_claim, first_chart, parent_chart
from .space import PATIENCE_S

BACKUP = {'store': 'pvc://backups/first'}
WAIT = '--wait --timeout 19m'


def secret(name, entries):
    return json.dumps({'apiVersion': 'v1', 'kind': 'Secret', 'metadata': {'name': name}, 'stringData': entries})


def users(release):
    return {row['user'] for row in release.ask('user list')}


def test_a_parent_chart_brings_the_secrets_under_a_quota_with_another_user(space):
    release = Release(space, 'bus')
    host = release.host('bus-0')
    objects = [secret('passwords', {'admin': ' tea '}), secret('site', {'rack': 'left', 'partitions': '7'})]
    for name in ('inner', 'outer'):
        release.issue(name)
        objects.append(secret(name, {file: (space.home / file).read_text() for file in ('ca.crt', 'tls.crt', 'tls.key')}))
    create_claim(space, 'backups')
    space.sh('kubectl create quota team --hard limits.cpu=4,limits.memory=4Gi; kubectl wait quota/team --for jsonpath={.status.hard} --timeout 3m')
    limited = {'resources': {'limits': {'cpu': 1, 'memory': '512Mi'}}}
    values = release.values | limited | {
        'fullnameOverride': 'bus', 'backup': BACKUP | limited | {'options': ['--metrics=127.0.0.1:9405']},
        'auth': {'enabled': True, 'existingSecret': 'passwords'},
        'tls': {'secret': 'inner', 'externalSecret': 'outer'}, 'external': {'type': 'ClusterIP', 'addresses': [f'{host}:9094']},
        'podSecurityContext': {'runAsUser': 1_000_680_000, 'runAsGroup': None, 'fsGroup': 1_000_680_000},
        'env': [{'name': 'PARTITIONS', 'valueFrom': {'secretKeyRef': {'name': 'site', 'key': 'partitions'}}}],
        'extraVolumes': [{'name': 'site', 'secret': {'secretName': 'site'}}], 'extraVolumeMounts': [{'name': 'site', 'mountPath': '/etc/fencepost/site'}],
        'settings': {'num.partitions': '${env:PARTITIONS}', 'broker.rack': '${dir:/etc/fencepost/site:rack}', 'fencepost.admin.listener': 'https://:9644'}}
    install = 'helm upgrade --install shop {} -f - '.format(parent_chart(space.home / 'parent', '\n---\n'.join(objects)))
    refused = space.run(install + '--set fencepost.settings.num.io.threads=0 2>&1', json.dumps({'fencepost': values}))
    assert refused.returncode and 'num.io.threads' in refused.stdout
    space.sh(install + WAIT, json.dumps({'fencepost': values}), ROLLOUT_S)
    assert 'has a recent point' in space.sh('helm test shop --logs')
    assert space.sh('kubectl exec bus-0 -- id -u').strip() == '1000680000'
    assert [release.ask(f'config get {key}')['configs'][0]['value'] for key in ('num.partitions', 'broker.rack')] == ['7', 'left']
    assert [release.subjects(port) for port in (9092, 9094)] == [{'inner'}, {'outer'}]
    space.sh(f"curl --fail --noproxy '*' --cacert ~/ca.crt --user 'admin: tea ' https://{host}:9644/")
    assert space.run('kubectl get secret bus-users').returncode


def test_only_the_charts_own_users_are_deleted(space):
    def listing(*names, **passwords):
        space.sh('kubectl delete secret own --ignore-not-found; kubectl create -f -', secret('own', dict.fromkeys(['admin', *names], 'tea') | passwords))
        return {'enabled': True, 'existingSecret': 'own', 'users': names}
    release = Release(space, auth=listing('ann', 'bob'))
    release.install()
    for user in ('ann', 'other'):
        release.command(f'user set {user} --password coffee --yes')
    assert 'for: broken' in release.refusal(auth=listing('broken', 'bob', 'eve', broken='tea\n'))
    assert users(release) == {'admin', 'bob', 'eve', 'other'}
    assert 'the name cannot change' in release.refusal(nameOverride='bus')
    release.apply(auth=listing('eve'))
    space.until('the deletion', lambda: users(release) == {'admin', 'eve', 'other'})


def test_the_job_of_a_failed_upgrade_deletes_no_later_user(space):
    release = Release(space, auth={'enabled': True, 'users': ['ann']})
    release.install()
    assert space.run(f'helm upgrade fencepost {CHART} --reuse-values --set auth.existingSecret=late --timeout 45s').returncode
    release.install(auth={'enabled': True, 'users': ['ann', 'eve']})
    space.sh('kubectl create -f -', secret('late', dict.fromkeys(['admin', 'ann'], 'tea')))
    space.until('the old Job', lambda: 'has other users' in space.run('kubectl logs -l app.kubernetes.io/name=fencepost-configure').stdout)
    assert users(release) == {'admin', 'ann', 'eve'}


def test_a_refused_restore_does_not_make_helm_delete_the_next_volume(space):
    release = Release(space)
    assert 'restore.options' in release.refusal(restore={'store': 'pvc://backups/old', 'options': ['--at=noon']})
    for hours in (1, 2):
        release.install(settings={'log.retention.hours': hours})
        claim = api.call(f'{space.path}/persistentvolumeclaims/data-fencepost-0')['metadata']
        assert 'deletionTimestamp' not in claim and claim['annotations']['helm.sh/resource-policy'] == 'keep'


def test_an_hourly_backup_holds_up_no_upgrade(space):
    create_claim(space, 'backups')
    Release(space, backup=BACKUP | {'options': ['--every=1h']}).install()
    space.sh(f'helm upgrade fencepost {CHART} --reuse-values --set backup.keep=8d --wait --timeout 4m', limit_s=ROLLOUT_S)
    assert 'has a recent point' in space.sh('helm test fencepost --logs')


@pytest.fixture(scope='module')
def prometheus_program():
    """Debian's build cannot discover pods."""
    return programs.conda('prometheus', '2.34.0') / 'prometheus'


def monitor(lab, program, release):
    """Runs Prometheus with the release's PodMonitor and rules, in place of its operator. Returns a function for queries."""
    def relabelings(entries):
        return [{re.sub('([A-Z])', r'_\1', key).lower(): value for key, value in entry.items()} for entry in entries]

    def query(expression):
        with api.DIRECT.open(f'http://{address}/api/v1/query', f'query={expression}'.encode(), PATIENCE_S) as response:
            return [row['metric'] for row in json.load(response)['data']['result']]
    rendered = release.space.sh(f'helm template fencepost {CHART} -f - --set metrics.operator=true -s templates/metrics.yaml', json.dumps(release.values))
    pods, rules = (part['spec'] for part in yaml.safe_load_all(rendered))
    [endpoint] = pods['podMetricsEndpoints']
    usual = [{'action': 'keep', 'source_labels': ['__meta_kubernetes_pod_container_port_name'], 'regex': endpoint['port']}]
    usual += [{'source_labels': [f'__meta_kubernetes_{source}'], 'target_label': label}
              for label, source in {'namespace': 'namespace', 'pod': 'pod_name', 'container': 'pod_container_name'}.items()]
    discovery = {'role': 'pod', 'api_server': 'http://127.0.0.1:8001', 'namespaces': {'names': [release.space.name]},
                 'selectors': [{'role': 'pod', 'label': ','.join(map('='.join, pods['selector']['matchLabels'].items()))}]}
    scrape = {'job_name': 'pods', 'kubernetes_sd_configs': [discovery], 'relabel_configs': usual + relabelings(endpoint['relabelings']),
              'metric_relabel_configs': relabelings(endpoint['metricRelabelings'])}
    config = {'global': {'scrape_interval': '5s', 'evaluation_interval': '5s'}, 'rule_files': ['rules.json'], 'scrape_configs': [scrape]}
    (lab.folder / 'prometheus.yml').write_text(json.dumps(config))
    (lab.folder / 'rules.json').write_text(re.sub(r'"for": "\w+"', '"for": "10s"', json.dumps(rules)))
    address = f'127.0.0.1:{new_port()}'
    lab.spawn([program, '--log.level=error', f'--web.listen-address={address}'], cwd=lab.folder)
    return query


def test_a_backup_that_cannot_run_is_noticed(lab, prometheus_program, space):
    def await_alerts(*names):
        until('the alerts', lambda: equal({row['alertname'] for row in query('ALERTS{alertstate="firing"}')}, set(names)), PATIENCE_S)
    release = Release(space, backup=BACKUP, metrics={'enabled': True})
    for option in ('--exlude=scratch', '--every=0s'):
        assert option.split('=')[0] in release.refusal(backup=BACKUP | {'options': [option]})
    assert 'restore.options' in release.refusal(restore={'store': 'pvc://backups/old', 'options': ["--at=it's noon"]})
    query = monitor(lab, prometheus_program, release)
    await_alerts('FencepostBrokerDown', 'FencepostBackupStale')

    # Without its claim, the backup's pod is not scheduled.
    upgrade = f'helm upgrade --install fencepost {CHART} -f -'
    space.sh(upgrade, json.dumps(release.values))
    await_alerts('FencepostBackupStale')
    create_claim(space, 'backups')
    release.install()
    assert 'has a recent point' in space.sh('helm test fencepost --logs')
    await_alerts()
    space.sh('kubectl exec deploy/fencepost-backup -- wget -q -O - http://[::1]:9404/metrics')
    strimzi = f'namespace="{space.name}",strimzi_io_cluster="fencepost",strimzi_io_name="fencepost-kafka",kubernetes_pod_name=~"fencepost-.*"'
    for selector in (f'up{{{strimzi}}}', f'kafka_server_replicamanager_leadercount{{{strimzi}}}', f'process_open_fds{{{strimzi},container="kafka"}}'):
        assert [row['kubernetes_pod_name'] for row in query(selector)] == ['fencepost-0']

    # The store has a recent point, but of the node before.
    space.sh('helm uninstall fencepost --wait --cascade foreground; kubectl delete pvc/data-fencepost-0 secret/fencepost-identity')
    space.sh(upgrade, json.dumps(release.values))
    release.await_ready()
    assert 'fencepost-backup' in space.run(f'{upgrade} --wait --timeout 1m', json.dumps(release.values)).stderr
    assert space.run('helm test fencepost').returncode
    assert 'has no recent point' in space.sh('kubectl logs -l app.kubernetes.io/name=fencepost-test')
    await_alerts('FencepostBackupStale')


def test_a_cluster_of_the_first_chart_is_upgraded_and_grows(lab, space):
    def advertised():
        # Nothing listens at the changed address, so the command also reports a failure.
        described = space.run(f'fencepost cluster describe -b {addresses[0]} {release.options("admin")} -o json --timeout 10s').stdout
        return sorted('{host}:{port}'.format(**broker) for broker in json.loads(described)['data']['brokers'])
    create_claim(space, 'backups')
    release = Release(space, cluster={'enabled': True}, tls={'secret': 'tls'}, auth={'enabled': True, 'users': ['ann', 'bob']}, backup=BACKUP,
                      settings={'offsets.topic.num.partitions': 3, 'transaction.state.log.num.partitions': 3})
    addresses = [f'{release.host(f"fencepost-broker-{number}")}:9094' for number in range(4)]
    release.values['external'] = {'type': 'ClusterIP', 'addresses': addresses[:3]}
    release.issue('first')
    space.sh(f'helm install fencepost {first_chart(space.home)} -f - {WAIT}', json.dumps(release.values), ROLLOUT_S)
    secrets = [release.secret('users'), release.secret('identity')]
    with release.ledger() as ledger:
        space.sh(f'helm upgrade fencepost {CHART} --reuse-values --set auth.users={{ann}},podLabels=null {WAIT}', limit_s=ROLLOUT_S)
        assert users(release) == {'admin', 'ann'}
        before = release.nodes()
        release.install(cluster={'enabled': True, 'brokers': 4}, external={'type': 'ClusterIP', 'addresses': addresses})
        assert not space.gone(before) and advertised() == addresses
        assert 'has a recent point' in space.sh('helm test fencepost --logs')
    lab.note(str(ledger))
    assert [release.secret('users'), release.secret('identity')] == secrets
    addresses[3] = addresses[3].replace(':9094', ':9095')
    space.sh(f'helm upgrade fencepost {CHART} -f -', json.dumps(release.values), ROLLOUT_S)
    until('the new address', lambda: equal(advertised(), addresses), PATIENCE_S)


def test_the_first_steps_give_a_cluster_on_one_node(space):
    node = api.call(f'/api/v1/nodes?labelSelector=pool={space.kubernetes.pool}')['items'][0]['metadata']['name']
    api.call(space.path, 'PATCH', {'metadata': {'annotations': {'scheduler.alpha.kubernetes.io/node-selector': f'kubernetes.io/hostname={node}'}}})
    release = Release(space, cluster={'enabled': True})
    assert 'is committed' in release.follow('Try a cluster')
    assert [pod['spec']['nodeName'] for pod in release.nodes().values()] == [node] * 6
