"""The disruption budgets refuse an eviction that would harm the cluster, and the probes behind them hold up nothing else."""
import json

import pytest
from fencepost_harness.waiting import within

from .manifests import BROKERS, CONTROLLERS, FIRST_CONTROLLER_ID, LARGE_RECORDS

# Several periods of a readiness probe.
WATCH_S = 20


def test_cluster_drain(lab, cluster, nodes):
    with cluster.ledger(lab):
        nodes.drain(cluster.node_of(BROKERS[0]))
        cluster.await_whole()


def test_cluster_evict_while_one_copies(cluster, nodes):
    with cluster.large_topic(2):
        cluster.lose_volume(BROKERS[2])
        cluster.await_serving(BROKERS[2])
        # With three nodes, an evicted broker has nowhere to go until its node is back.
        nodes.cordon()
        assert not within(WATCH_S, lambda: cluster.evict(BROKERS[1])), f'broker 1 was evicted while broker 2 lacked {cluster.lag("large")} records'
        assert cluster.lag('large') > 0
        assert cluster.run('fencepost cluster can-stop 1').returncode == 1
        # Readers skip an aborted record, so their count stays the same.
        cluster.sh('fencepost produce large tea --transactional-id evictions --end abort')
        nodes.uncordon()
    cluster.until('the budget to let broker 1 go', lambda: cluster.evict(BROKERS[1], dry_run=True), 60)


@pytest.mark.quick
def test_cluster_replace_broker_nodes(lab, cluster):
    """Nodes with local disks are replaced one by one, each as soon as the disruption budget allows it."""
    with cluster.ledger(lab), cluster.large_topic(0, 1, 2):
        for number, name in enumerate(BROKERS):
            before = cluster.pods()
            cluster.lose_volume(name, by_eviction=True)
            cluster.await_serving(name)
            assert name in cluster.gone(before)
            following = BROKERS[(number + 1) % 3]
            assert not within(WATCH_S, lambda: cluster.evict(following, dry_run=True)), f'{following} may go while {name} copies'
            assert cluster.count('large') == LARGE_RECORDS
            cluster.sh(f'fencepost config unset --broker {number} follower.replication.throttled.rate --yes')


@pytest.mark.quick
def test_cluster_replace_controller_nodes(lab, cluster):
    """Nodes with local disks are replaced one by one, each as soon as the disruption budget allows it. The leader is the last."""
    with cluster.ledger(lab):
        old = cluster.directories()
        before = cluster.pods()
        leader = next(it['node_id'] for it in cluster.ask('quorum') if it['role'] == 'leader') - FIRST_CONTROLLER_ID
        for name in CONTROLLERS[leader + 1:] + CONTROLLERS[:leader + 1]:
            cluster.lose_volume(name, by_eviction=True)
        cluster.await_ready(*CONTROLLERS, after=before)
        cluster.await_whole(90)
        assert not cluster.directories() & old


def test_cluster_voter_stays_ready_through_an_election(cluster):
    """Until Kubernetes has counted again, it lets a pod that has just turned unready be evicted, even if the budget is used up."""
    cluster.signal('STOP', *CONTROLLERS[1:])
    has_turned_unready = within(WATCH_S, lambda: not cluster.are_ready(CONTROLLERS[0]))
    verdict = cluster.run(f'kubectl exec {CONTROLLERS[0]} -- fencepost controller --ready')
    cluster.signal('CONT', *CONTROLLERS[1:])
    assert 'no controller leads' in verdict.stderr
    assert not has_turned_unready


def test_cluster_partition_offline_because_of_another_broker(cluster):
    """Broker 0 is ready, although it cannot catch up on a partition whose only in-sync replica is away."""
    def run_only(start, count):
        cluster.patch('statefulset fencepost-broker', {'spec': {'ordinals': {'start': start}, 'replicas': count}})
        cluster.until('these brokers', lambda: cluster.pods().keys() & BROKERS == set(BROKERS[start:start + count]))
    cluster.sh('fencepost topic create pair --replica-assignment 2:0 -c min.insync.replicas=1')
    run_only(1, 2)
    cluster.sh('fencepost produce pair tea')
    run_only(1, 1)
    run_only(0, 2)
    cluster.await_ready(*BROKERS[:2])
    assert not within(WATCH_S, lambda: not cluster.are_ready(*BROKERS[:2]))
    assert {it['topic'] for it in cluster.ask('replicas')['lagging'] if it['leader'] is None} == {'pair'}
    run_only(0, 3)
    cluster.await_whole()
    assert cluster.count('pair') == 1
    cluster.sh('fencepost topic delete pair --yes')


def test_cluster_long_reassignment(lab, cluster):
    """A replica that is being added keeps its broker neither from staying ready nor from becoming ready again, so a rollout ends."""
    cluster.sh('fencepost topic create moving --replica-assignment 0:1 -c min.insync.replicas=1')
    cluster.fill('moving')
    plan = {'version': 1, 'partitions': [{'topic': 'moving', 'partition': 0, 'replicas': [0, 1, 2]}]}
    with cluster.ledger(lab):
        cluster.sh('fencepost reassign run - --throttle 20000 --no-wait --yes', json.dumps(plan))
        assert not within(WATCH_S, lambda: not cluster.are_ready(*BROKERS))
        for name in (BROKERS[2], BROKERS[0]):
            before = cluster.pods()
            cluster.until(f'the eviction of {name}', lambda: cluster.evict(name), 60)
            cluster.await_ready(*BROKERS)
            assert cluster.gone(before) == {name}
        before = cluster.pods()
        cluster.sh('kubectl rollout restart statefulset fencepost-broker')
        cluster.await_ready(*BROKERS, after=before, limit_s=600)
        assert 'moving' in cluster.sh('fencepost reassign status')
    cluster.sh('fencepost reassign cancel --all --yes')
    assert cluster.count('moving') == LARGE_RECORDS
    cluster.sh('fencepost topic delete moving --yes')
