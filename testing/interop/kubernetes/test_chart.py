"""The Helm chart in a real Kubernetes."""
import json
import time

import pytest
from fencepost_harness.metrics import metric
from fencepost_harness.waiting import background, until

from .chart import Release, create_claim

SECURED = {'tls': {'secret': 'tls'}, 'auth': {'enabled': True, 'users': ['billing']}}
BACKUP = {'store': 'pvc://backups/first'}


def await_backup(space, name='fencepost', folder='first'):
    """Waits for a point that has everything so far."""
    def has_point():
        done = space.run(f'kubectl exec deploy/{name}-backup -- fencepost backup list /store/{folder} -o json')
        return done.returncode == 0 and any(point['time_ms'] > now_ms for point in json.loads(done.stdout)['data'])
    now_ms = time.time() * 1000
    until('the backup', lambda: space.sh(f'kubectl exec deploy/{name}-backup -- fencepost topic create mark-{now_ms:.0f} --if-not-exists'))
    space.until('a new point', has_point)


def setting(release, key):
    [found] = release.ask(f'config get {key}')['configs']
    return found['value']


@pytest.mark.quick
def test_a_node_takes_any_text_and_refuses_mistakes(space):
    text = 'a\\b $(POD_NAME) $$ "grüß" #\nlisteners=x'
    release = Release(space, 'fencepost', settings={'broker.rack': text, 'log.retention.ms': 259_200_000_000})
    assert 'num.partitions' in release.refusal(settings={'num.partitions': 0})
    assert not release.nodes()
    release.install()
    assert 'is committed' in space.sh('helm test fencepost --logs')
    assert [setting(release, key) for key in release.values['settings']] == [text, '259200000000']
    assert 'cluster.enabled cannot change' in release.refusal(cluster={'enabled': True})
    assert 'storage cannot change' in release.refusal(storage={'size': '30Gi'})
    assert 'tls.crt' in release.refusal(tls={'secret': 'missing'})
    assert 'restore.store needs a new release' in release.refusal(restore=BACKUP)


def test_passwords_survive_rendering_and_reinstalling(space):
    def lists(options):
        return space.run(f'fencepost topic list -b {release.bootstrap} --timeout 10s {options}').returncode == 0

    def await_jobs(outcome):
        space.until('the Jobs', lambda: outcome in (phases := {pod['status']['phase'] for name, pod in space.pods().items() if '-setup-' in name})
                    and phases <= {'Succeeded', 'Failed'})
    release = Release(space, **SECURED)
    release.issue('first')
    release.apply()
    release.await_ready()
    secrets = [release.secret('users'), release.secret('identity')]
    space.until('the users', lambda: lists(release.options('billing')))
    assert not lists('') and not lists(f'-X ssl.ca.location={space.home}/ca.crt')
    with space.forwarded('fencepost-0', 9092) as port:
        space.on_laptop(f'fencepost topic create orders -b localhost:{port} {release.options("admin")}')
        space.on_laptop(f'fencepost produce orders tea --transactional-id till -b localhost:{port} {release.options("admin")}')
    before = release.nodes()
    release.apply()
    release.apply(networkPolicy={'enabled': True})
    await_jobs('Succeeded')

    # Nothing holds the pods back here but the Secret.
    release.apply(cluster={'enabled': True})
    await_jobs('Failed')
    space.until('the refusal', lambda: 'cluster-id' in str(space.pods()['fencepost-broker-0']['status']))
    assert not space.gone(before)
    assert 'fencepost:9091' in space.sh('kubectl get configmap fencepost-client -o yaml')
    space.sh('kubectl delete jobs,statefulsets,pods,services,pdb,networkpolicies --all --now; kubectl delete configmap fencepost-{client,user-list}')

    release.install()
    space.sh('helm uninstall fencepost --wait')
    release.install(auth={'enabled': True})
    assert [release.secret('users'), release.secret('identity')] == secrets
    assert lists(release.options('admin')) and not lists(release.options('billing'))
    assert release.command('consume orders --exit -f %s') == 'tea'


def test_a_node_is_repaired_and_restored(space):
    create_claim(space, 'backups')
    release = Release(space, backup=BACKUP | {'options': ['--exclude=mark-*']})
    release.install()
    release.command('topic create orders')
    for value in ('one', 'two', 'six'):
        release.command(f'produce orders {value}')
    await_backup(space)
    assert not json.loads(space.sh('kubectl exec deploy/fencepost-backup -- fencepost backup list /store/first --topic "mark-*" -o json'))['data']
    space.sh('kubectl delete deploy fencepost-backup --cascade=foreground')
    space.sh('kubectl exec -i fencepost-0 -- dd of=/var/lib/kafka/data/log/orders-0/00000000000000000000.log bs=1 seek=138 conv=notrunc', 'X')
    assert 'wrong checksum' in release.follow('Repair a log')
    release.await_ready()
    space.until('the repaired log', lambda: space.run('kubectl exec fencepost-0 -- fencepost consume orders --exit -f %s').stdout == 'onesix')

    # A restore that fails must not leave a node that starts empty.
    space.sh('helm uninstall fencepost --wait; kubectl delete pvc/data-fencepost-0 secret/fencepost-identity')
    release.values['backup'] = {}
    release.apply(restore={'store': 'pvc://backups/mistyped'})
    space.until('the failure', lambda: any(pod['status']['phase'] == 'Failed' for pod in space.pods().values()))
    space.sh('kubectl delete jobs --all --cascade=foreground')
    release.apply()
    space.until('the refusal', lambda: 'has not finished' in space.run('kubectl logs fencepost-0 -c prepare').stdout)
    release.apply(restore=BACKUP)
    space.sh('kubectl wait job -l app.kubernetes.io/name=fencepost-restore --for condition=Complete --timeout 5m')
    release.apply()
    release.await_ready()
    space.until('the restored log', lambda: space.run('kubectl exec fencepost-0 -- fencepost consume orders --exit -f %s').stdout == 'onetwosix')


def secured_cluster(space):
    create_claim(space, 'backups')
    release = Release(space, **SECURED, cluster={'enabled': True, 'zones': True}, backup=BACKUP, networkPolicy={'enabled': True},
                      metrics={'enabled': True}, settings={'num.partitions': 2, 'offsets.topic.num.partitions': 5, 'transaction.state.log.num.partitions': 5})
    release.issue('first', 'fencepost-2-broker')
    release.install()
    release.command('acl create --principal billing --operation all --pattern prefixed --topic ledger --group ledger --transactional-id ledger')
    return release


def renew(release):
    before = release.nodes()
    release.issue('second', 'fencepost-2-broker')
    release.space.until('the new certificate', lambda: release.subjects() == {'second'})
    assert not release.space.gone(before)


def replace_nodes(release, nodes):
    """Each node loses its volumes, and only the disruption budgets set the pace."""
    def volumes():
        return set(space.sh('kubectl get pvc -l app.kubernetes.io/name -o jsonpath={..volumeName}').split())
    space = release.space
    before = release.nodes()
    old = volumes()
    for node in sorted({pod['spec']['nodeName'] for pod in before.values()}):
        claims = [f'data-{name}' for name, pod in release.nodes().items() if pod['spec'].get('nodeName') == node]
        space.sh(f'kubectl delete pvc {" ".join(claims)} --wait=false')
        nodes.drain(node)
        nodes.uncordon(node)
    release.await_ready(after=before)
    assert len(volumes() - old) == 6


def lose_node(release, nodes, ledger):
    node = release.space.node_of(release.brokers[1])
    with nodes.dead(node):
        assert ledger.commits_within(180), ledger
        nodes.write_off(node)
        release.space.until('the pods to leave', lambda: all(pod['spec'].get('nodeName') != node for pod in release.nodes().values()))
    release.await_ready()


def upgrade(release):
    """It begins while the first broker is down, and must wait for that one."""
    space = release.space
    space.sh(f'kubectl create configmap fencepost-hold --from-literal {release.brokers[0]}=; kubectl delete pod {release.brokers[0]}')
    space.until('the held pod', lambda: release.brokers[0] in space.pods())
    before = release.nodes()
    upgrading = background(lambda: release.install(**release.images(f'{space.tag}-next')))
    space.until('the delay', lambda: release.brokers[0] in space.run('kubectl logs -l app.kubernetes.io/name=fencepost-setup').stdout)
    assert not space.gone(before)
    space.sh('kubectl delete configmap fencepost-hold')
    upgrading.result()
    release.await_ready(after=before)


def restore(release, ledger):
    space = release.space
    await_backup(space)
    # The claims have this label, and the backup's store has not.
    space.sh('kubectl scale statefulsets --all --replicas 0; kubectl delete pvc -l app.kubernetes.io/name')
    release.follow('Restore a backup')
    assert 'backups/second' in (space.home / 'values.yaml').read_text()
    restored = Release(space, 'fencepost-2', **release.values)
    assert restored.secret('identity')['cluster-id'] != release.secret('identity')['cluster-id']
    assert len({broker['replicas'] for broker in restored.ask('cluster replicas')['brokers']}) == 1
    assert setting(restored, 'min.insync.replicas') == '2'
    ledger.settings['bootstrap.servers'] = restored.bootstrap
    ledger.check()
    with restored.ledger('billing'):
        await_backup(space, 'fencepost-2', 'second')
    assert 'has a recent point' in space.sh('helm test fencepost-2 --logs')


@pytest.mark.quick
def test_a_secured_cluster_has_what_its_values_ask_for(space):
    release = secured_cluster(space)
    assert 'is committed' in space.sh('helm test fencepost --logs')
    assert len({broker['rack'] for broker in release.ask('cluster describe')['brokers']}) == 3
    assert [setting(release, key) for key in ('fencepost.durability', 'min.insync.replicas')] == ['fsync', '2']
    release.command('topic create orders')
    assert [len(partition['replicas']) for partition in release.ask('topic describe orders')['partitions']] == [3, 3]
    release.follow('Connect a client')
    space.until('the new right', lambda: 'orders' in space.sh(f'cd; fencepost topic list -b {release.bootstrap} --command-config billing.properties'))
    assert 'AUTHORIZATION_FAILED' in space.run(f'fencepost topic create other -b {release.bootstrap} {release.options("billing")} 2>&1').stdout
    assert 'cluster.id cannot change' in release.refusal(cluster={'enabled': True, 'zones': True, 'id': 'other'})
    with release.ledger('billing'):
        renew(release)
        await_backup(space)
    scraped = {name: pod['status']['podIP'] for name, pod in space.pods().items() if 'prometheus.io/port' in pod['metadata'].get('annotations', {})}
    assert len(scraped) == 4
    for name, address in scraped.items():
        assert metric(f'{address}:9404', 'fencepost_backup_point_age_seconds' if 'backup' in name else 'fencepost_txn_max_timeout_seconds') is not None


def test_a_secured_cluster_stays_exact_and_is_restored(lab, space, nodes):
    release = secured_cluster(space)
    with release.ledger('billing') as ledger:
        renew(release)
        replace_nodes(release, nodes)
        lose_node(release, nodes, ledger)
        upgrade(release)
    lab.note(str(ledger))
    restore(release, ledger)


def test_a_cluster_is_rebuilt_and_reinstalled(lab, space):
    release = Release(space, cluster={'enabled': True}, settings={'metric.reporters': 'com.example.Absent'})
    release.install()
    assert 'setup cannot change' in release.refusal(setup=False, cluster={'enabled': True, 'id': release.secret('identity')['cluster-id']})
    with release.ledger() as ledger:
        space.sh('kubectl delete pvc data-fencepost-controller-{0,1} --wait=false; kubectl delete pod fencepost-controller-{0,1}')
        release.follow('Rebuild the controllers')
        release.await_ready()
    lab.note(str(ledger))

    space.sh('helm uninstall fencepost --wait --cascade foreground')
    addresses = [f'{release.host(pod)}:9094' for pod in release.brokers]
    release.install(auth={'enabled': True}, external={'addresses': addresses, 'type': 'ClusterIP'}, settings={'min.insync.replicas': 3})
    assert setting(release, 'min.insync.replicas') == '3'
    described = space.sh(f'fencepost cluster describe -b {addresses[0]} {release.options("admin")} -o json')
    assert sorted('{host}:{port}'.format(**broker) for broker in json.loads(described)['data']['brokers']) == addresses
    ledger.settings |= release.login('admin') | {'bootstrap.servers': addresses[0]}
    ledger.check()
