"""Changes to a release of the Helm chart that is running, by the steps of docs/kubernetes.md."""
from .chart import CHART, ROLLOUT_S, Release

SMALL = {'offsets.topic.num.partitions': 3, 'transaction.state.log.num.partitions': 3}
OTHER_USER = {'runAsUser': 1_000_680_000, 'runAsGroup': 0, 'fsGroup': 1_000_680_000}
UPGRADE = f'helm upgrade fencepost {CHART} --reuse-values'
NODES = "-l 'app.kubernetes.io/name in (fencepost-broker, fencepost-controller)'"


def await_records(release, topic, expected):
    line = f'kubectl exec {release.brokers[0]} -- fencepost consume {topic} --exit -f %s'
    release.space.until(f'{expected} in {topic}', lambda: release.space.run(line).stdout == expected, 120)


def min_isr(release):
    [found] = release.ask('config get min.insync.replicas')['configs']
    return found['value']


def await_jobs(space):
    space.sh('kubectl wait jobs --all --for condition=Complete --timeout 5m', limit_s=ROLLOUT_S)


def test_a_rendered_cluster_is_applied_twice_and_repaired(space):
    release = Release(space, cluster={'enabled': True}, settings=SMALL, podSecurityContext=OTHER_USER)
    release.apply()
    release.await_ready()
    await_jobs(space)
    identity, before = release.secret('identity'), release.nodes()
    release.apply()
    release.apply(networkPolicy={'enabled': True})
    await_jobs(space)
    assert release.secret('identity') == identity and not space.gone(before)

    # Broker 0 has the last replica of one topic, and one of three of the other.
    release.command('topic create alone --replica-assignment 0 -c min.insync.replicas=1')
    release.command('topic create copied --replica-assignment 0:1:2')
    for topic in ('alone', 'copied'):
        for value in ('one', 'two', 'six'):
            release.command(f'produce {topic} {value}')
        space.sh(f'kubectl exec -i fencepost-broker-0 -- dd of=/var/lib/kafka/data/log/{topic}-0/{0:020}.log bs=1 seek=138 conv=notrunc', 'X')
    space.sh('kubectl create configmap fencepost-hold --from-literal fencepost-broker-0=; kubectl delete pod fencepost-broker-0')
    held = 'kubectl exec fencepost-broker-0 -c prepare --'
    space.until('the held pod', lambda: space.run(f'{held} true').returncode == 0)
    assert 'wrong checksum' in space.sh(f'{held} fencepost repair alone/0 --keep intact --yes')
    space.sh('kubectl delete configmap fencepost-hold')
    release.await_ready()
    await_records(release, 'alone', 'onesix')
    space.until('broker 0 to lead', lambda: space.run('kubectl exec fencepost-broker-0 -- fencepost leader elect --all')
                and release.ask('topic describe copied')['partitions'][0]['leader'] == 0, 120)
    await_records(release, 'copied', 'onetwosix')

    space.sh('kubectl delete secret fencepost-identity; kubectl delete jobs --all')
    release.apply()
    space.until('the refusal', lambda: 'has lost the id' in space.run('kubectl logs -l app.kubernetes.io/name=fencepost-setup').stdout)
    assert space.run('kubectl get secret fencepost-identity').returncode


def restart_all(release):
    release.space.sh(f'kubectl delete pod {NODES}')
    release.await_ready()


def roll_back(release):
    """The rollback comes while the upgrade's rollout is at its first pods."""
    space = release.space
    space.sh(f"{UPGRADE} --set 'settings.min\\.insync\\.replicas=1'", limit_s=ROLLOUT_S)
    assert min_isr(release) == '1'
    space.sh('helm rollback fencepost --wait --timeout 19m', limit_s=ROLLOUT_S)
    release.await_ready()
    assert min_isr(release) == '2'


def replace_identity(release):
    space = release.space
    first = release.secret('identity')
    space.patch('secret fencepost-identity', {'data': {'node.pem': None}})
    space.sh(f'{UPGRADE} --timeout 5m', limit_s=ROLLOUT_S)
    restart_all(release)
    second = release.secret('identity')
    assert second['cluster-id'] == first['cluster-id'] and second['node.crt'] != first['node.crt']

    space.sh('kubectl delete secret fencepost-identity')
    assert 'fencepost-identity is missing' in release.refusal()
    cluster_id = space.sh('kubectl exec fencepost-broker-0 -- sed -n s/^cluster.id=//p /var/lib/kafka/data/log/meta.properties').strip()
    assert cluster_id == first['cluster-id']
    release.install(cluster={'enabled': True, 'id': cluster_id})
    restart_all(release)
    release.values['cluster'] = {'enabled': True}


def resize(release):
    def raise_brokers():
        release.install(cluster={'enabled': True, 'brokers': 4})
        space.await_ready('fencepost-broker-3')
    space = release.space
    raise_brokers()
    space.sh('kubectl exec -i fencepost-broker-0 -- fencepost reassign run - --yes', release.command('reassign plan'))
    assert [bool(broker['replicas']) for broker in release.ask('cluster replicas')['brokers']] == [True] * 4
    assert 'cluster.brokers is below' in release.refusal(cluster={'enabled': True})

    # A rollback makes none of the chart's checks.
    space.sh('helm rollback fencepost', limit_s=ROLLOUT_S)
    space.until('the broker to stop', lambda: 'fencepost-broker-3' not in space.pods())
    raise_brokers()

    release.command('reassign drain 3 --yes')
    space.sh('kubectl scale statefulset fencepost-broker --replicas 3')
    space.until('the broker to stop', lambda: 'fencepost-broker-3' not in space.pods())
    release.command('cluster unregister 3 --yes')
    space.sh('kubectl delete pvc data-fencepost-broker-3')
    release.install(cluster={'enabled': True})
    assert len(release.ask('cluster describe')['brokers']) == 3

    # Since `kubectl scale`, Helm is not the only owner of the number.
    assert 'conflict' in release.refusal(cluster={'enabled': True, 'brokers': 4})
    space.sh(f'{UPGRADE} --set cluster.brokers=4 --force-conflicts', limit_s=ROLLOUT_S)
    space.await_ready('fencepost-broker-3')


def test_a_cluster_stays_exact_through_a_rollback_a_new_identity_and_resizing(lab, space):
    release = Release(space, cluster={'enabled': True}, settings=SMALL)
    release.install()
    with release.ledger() as ledger:
        roll_back(release)
        replace_identity(release)
        resize(release)
    lab.note(str(ledger))


def test_a_node_takes_a_new_volume_size_and_survives_the_loss_of_its_identity(space):
    """The claim keeps its size, because the tests' volumes cannot grow."""
    release = Release(space, 'fencepost')
    release.install()
    release.command('topic create orders')
    release.command('produce orders tea')
    before = release.nodes()
    space.sh('kubectl delete statefulset fencepost --cascade=orphan')
    release.install(storage={'size': '30Gi'})
    assert 'Forbidden' in space.run('helm rollback fencepost').stderr
    assert not space.gone(before)
    space.sh('kubectl delete secret fencepost-identity')
    release.install()
    space.replace('fencepost-0')
    await_records(release, 'orders', 'tea')

    # OpenShift does this to a release that has had the user 1000.
    release.install(podSecurityContext=OTHER_USER)
    release.command('produce orders pot')
    await_records(release, 'orders', 'teapot')
