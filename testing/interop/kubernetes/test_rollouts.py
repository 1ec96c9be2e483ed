"""A rolling update takes a pod only when the last one is back in sync, and a bad setting can always be taken back."""
import datetime
import itertools

import pytest
import yaml
from fencepost_harness.waiting import within

from .api import ready_since
from .manifests import BROKERS, CONTROLLERS, NODE, Cluster, SingleNode

BAD = {'name': 'KAFKA_LOG_RETENTION_HOURS', 'value': 'fortnight'}
PODS = {'broker': BROKERS, 'controller': CONTROLLERS}
ROLLOUT_S = 900


def mistype(installation, *sets):
    installation.sh(f'kubectl set env statefulset {" ".join(sets)} {BAD["name"]}={BAD["value"]}')


def test_cluster_roll_both(lab, cluster):
    """Both images contain the executable, so applying an upgraded manifest rolls both sets at once."""
    def seconds(text):
        return datetime.datetime.strptime(text, '%Y-%m-%dT%H:%M:%S%z').timestamp()

    def has_ended():
        for name, pod in cluster.pods().items():
            if pod['metadata']['uid'] != before[name]['metadata']['uid'] and ready_since(pod):
                first_ready.setdefault(name, seconds(ready_since(pod)))
        return len(first_ready) == len(before)
    before = cluster.pods()
    first_ready = {}
    with cluster.ledger(lab) as ledger:
        cluster.sh('kubectl rollout restart statefulset fencepost-broker fencepost-controller')
        cluster.until('the rollout', has_ended, ROLLOUT_S)
        cluster.await_whole()
    created = {name: seconds(pod['metadata']['creationTimestamp']) for name, pod in cluster.pods().items()}
    gaps = [created[later] - first_ready[earlier] for names in PODS.values() for later, earlier in itertools.pairwise(names)]
    lab.note(f'the next pod was replaced after {gaps} s')
    assert min(gaps) >= 0
    assert ledger.pause() < 10


def test_cluster_rollout_waits_for_a_broker_that_copies(lab, cluster):
    before = cluster.pods()
    pause_s = int(cluster.sh('kubectl get statefulset fencepost-broker -o jsonpath={.spec.minReadySeconds}') or 0)
    with cluster.ledger(lab) as ledger:
        with cluster.large_topic(2):
            cluster.sh(f'kubectl delete pvc data-{BROKERS[2]} --wait=false; kubectl rollout restart statefulset fencepost-broker')
            cluster.until('the first pod to go', lambda: cluster.gone(before))
            cluster.await_serving(BROKERS[2])
            assert not within(pause_s + 20, lambda: cluster.gone(before) != {BROKERS[2]}), 'the rollout has not waited'
            assert cluster.lag('large') > 0
            assert ledger.commits_within(60)
        cluster.await_ready(*BROKERS, after=before, limit_s=ROLLOUT_S)


def test_cluster_rollout_begun_while_a_broker_copies(lab, cluster):
    """A rollout waits only for the pods that it has replaced. So writes may pause here, but no record may be lost."""
    with cluster.ledger(lab):
        with cluster.large_topic(0):
            cluster.lose_volume(BROKERS[0])
            cluster.await_serving(BROKERS[0])
            before = cluster.pods()
            cluster.sh('kubectl rollout restart statefulset fencepost-broker')
            within(90, lambda: len(cluster.gone(before)) > 1)
            lab.note(f'replaced while broker 0 copied: {sorted(cluster.gone(before))}')
        cluster.await_ready(*BROKERS, after=before, limit_s=ROLLOUT_S)


def test_cluster_rollback_on_one_pod(lab, cluster):
    """The rollout of each set stops at its first pod, and the cluster goes on serving."""
    before = cluster.pods()
    first = {BROKERS[2], CONTROLLERS[2]}
    with cluster.ledger(lab) as ledger:
        mistype(cluster, 'fencepost-broker', 'fencepost-controller')
        for name in first:
            cluster.await_log(name, BAD['value'])
        assert not within(30, lambda: cluster.gone(before) != first)
        assert not cluster.evict(BROKERS[0], dry_run=True)
        assert not cluster.evict(CONTROLLERS[0], dry_run=True)
        assert ledger.commits_within(60)
        cluster.sh('kubectl rollout undo statefulset fencepost-broker fencepost-controller')
        cluster.await_whole()
    assert cluster.gone(before) == first


@pytest.mark.parametrize('kind', PODS)
def test_cluster_rollback_on_every(lab, cluster, kind):
    """The first corrected pod must become ready without the others, or the rollout never reaches them."""
    with cluster.ledger(lab):
        mistype(cluster, f'fencepost-{kind}')
        cluster.sh(f'kubectl delete pod {" ".join(PODS[kind][:2])}')
        for name in PODS[kind]:
            cluster.await_log(name, BAD['value'])
        cluster.sh(f'kubectl rollout undo statefulset fencepost-{kind}')
        cluster.await_whole()


@pytest.mark.parametrize(('kind', 'names'), [(Cluster, BROKERS + CONTROLLERS[1:]), (SingleNode, [NODE])], ids=['cluster', 'node'])
def test_rollback_at_a_first_start(lab, new_space, kind, names):
    """The first controller does not fail: it waits for the others, to learn whether the cluster is new."""
    installation = new_space(kind)
    objects = list(filter(None, yaml.safe_load_all(installation.manifest())))
    for it in objects:
        if it['kind'] == 'StatefulSet':
            it['spec']['template']['spec']['containers'][0]['env'].append(BAD)
    installation.apply(yaml.safe_dump_all(objects))
    for name in names:
        installation.await_log(name, BAD['value'])
    installation.apply()
    installation.await_whole()
    with installation.ledger(lab):
        assert installation.restarts() == 0


def test_node_corrected_setting(single):
    mistype(single, 'fencepost')
    single.await_log(NODE, BAD['value'])
    single.sh(f'kubectl set env statefulset fencepost {BAD["name"]}=168')
    single.await_whole(60)
