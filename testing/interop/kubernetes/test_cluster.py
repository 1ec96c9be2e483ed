"""deploy/kubernetes.cluster.yaml in everyday operation, and after faults that ask no disruption budget."""
from .manifests import BROKERS, CONTROLLERS, FIRST_CONTROLLER_ID


def test_cluster_start(lab, cluster):
    """This test comes first, so its cluster is new."""
    with cluster.ledger(lab):
        cluster.sh(f'kubectl exec {BROKERS[0]} -- fencepost doctor -b fencepost-broker:9092')
    assert cluster.restarts() == 0
    assert cluster.ask('replicate --dry-run')['requests'] == []
    for name in BROKERS + CONTROLLERS:
        cluster.until(f'the budget to let {name} go', lambda: cluster.evict(name, dry_run=True), 60)


def test_cluster_delete(lab, cluster):
    with cluster.ledger(lab):
        cluster.replace(BROKERS[0])
        cluster.await_whole()
    assert 'this broker is intact' in cluster.sh(f'kubectl logs {BROKERS[0]}')


def test_cluster_kill(lab, cluster):
    with cluster.ledger(lab):
        cluster.kill(BROKERS[1])
    assert 'resumed=true' in cluster.sh(f'kubectl logs {BROKERS[1]}')


def test_cluster_new_addresses(lab, cluster):
    """All pods are down at once."""
    def addresses():
        return {pod['status']['podIP'] for pod in cluster.pods().values()}
    with cluster.ledger(lab):
        before = addresses()
        cluster.replace(*BROKERS, *CONTROLLERS)
        assert not before & addresses()
        cluster.await_whole()
    lab.note(f'{cluster.restarts()} restarts')


def test_cluster_all_killed_at_once(lab, cluster):
    with cluster.ledger(lab):
        cluster.kill(*BROKERS, *CONTROLLERS)
        cluster.await_whole()


def test_cluster_lost_volumes(lab, cluster):
    """A broker and a controller lose theirs, as when a node with local disks is lost."""
    with cluster.ledger(lab):
        before = cluster.directories()
        cluster.lose_volume(BROKERS[0])
        cluster.lose_volume(CONTROLLERS[0])
        cluster.await_whole()
        assert len(cluster.directories() - before) == 1


def test_cluster_can_stop(cluster):
    def answers(*ids):
        return [cluster.run(f'fencepost cluster can-stop {it}').returncode for it in ids]
    first, second, third = range(FIRST_CONTROLLER_ID, FIRST_CONTROLLER_ID + 3)
    cluster.sh('fencepost topic create guarded -p 1; fencepost produce guarded tea')
    assert answers(0, 1, 2, first, second, third) == [0] * 6

    cluster.sh('kubectl scale statefulset --all --replicas 2')
    cluster.until('two pods to end', lambda: len(cluster.pods()) == 4)
    cluster.until('the refusals', lambda: answers(0, 1, first, second) == [1] * 4, 60)
    assert 'broker 2' in cluster.run('fencepost cluster can-stop 0').stderr
    assert f'controller {third}' in cluster.run(f'fencepost cluster can-stop {first}').stderr
    assert cluster.run('fencepost cluster unregister 2 --yes').returncode != 0, 'a broker with replicas was unregistered'

    cluster.sh('kubectl scale statefulset --all --replicas 3')
    cluster.await_whole()
    assert answers(0, 1, 2, first, second, third) == [0] * 6


def test_cluster_scale_leaves_no_trace(lab, cluster):
    with cluster.ledger(lab):
        cluster.sh('kubectl scale statefulset fencepost-broker --replicas 4')
        cluster.await_ready('fencepost-broker-3')
        cluster.sh('fencepost reassign plan --to 0,1,2,3 > ~/plan.json; fencepost reassign run ~/plan.json --yes')
        assert cluster.ask('replicas')['brokers'][3]['replicas'] > 0
        cluster.sh(f'kubectl exec {BROKERS[0]} -- fencepost reassign drain 3 --throttle 50MiB --yes')
        assert cluster.run('fencepost cluster unregister 3 --yes').returncode != 0, 'a running broker was unregistered'
        cluster.sh('fencepost cluster can-stop 3')
        cluster.sh('kubectl scale statefulset fencepost-broker --replicas 3; kubectl delete pvc data-fencepost-broker-3')
        assert 'broker 3' in cluster.run('fencepost doctor').stdout
        cluster.sh('fencepost cluster unregister 3 --yes')
    assert 'broker 3' not in cluster.sh('fencepost doctor')


def test_cluster_dead_node(lab, cluster, nodes):
    before = cluster.pods()
    # Three brokers and three controllers on four nodes share at least two of them.
    name = min(set(map(cluster.node_of, BROKERS)) & set(map(cluster.node_of, CONTROLLERS)))
    with cluster.ledger(lab) as ledger, nodes.dead(name):
        assert ledger.commits_within(120)
        nodes.write_off(name)
        cluster.until('its pods to move', lambda: len(cluster.gone(before)) == 2)
        cluster.await_whole()
