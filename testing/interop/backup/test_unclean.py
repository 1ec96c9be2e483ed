"""The backup of a cluster in which an absent broker could win an unclean election."""
import pytest
from fencepost_harness.waiting import until

from .settings import AUTHORIZER

pytestmark = pytest.mark.only_ours

DOUBT = 'may have become a leader of notes in an unclean election'


def without_second_broker(lab, *settings, java=False):
    cluster = lab.cluster('unclean.leader.election.enable=true', *settings)
    first, second = cluster.start(cluster.broker(1, java=java), cluster.broker(2))
    cluster.create('notes', [[first, second]])
    second.stop()
    cluster.await_fenced(second)
    return cluster, first


@pytest.mark.parametrize('java', [False, True], ids=['fencepost', 'kafka'])
def test_a_point_needs_the_controllers(lab, store, java):
    cluster, broker = without_second_broker(lab, java=java)
    point = store.take(broker.bootstrap)
    cluster.controllers[0].kill()
    assert DOUBT in store.call('take', '-b', broker.bootstrap, '--patience', '1s', '--timeout', '10s', status=1).stderr
    assert store.points() == [point]
    cluster.controllers[0].start()
    assert store.take(broker.bootstrap) > point
    assert not any(one['doubtful'] for one in store.view('list'))


def test_a_user_who_may_not_describe_the_quorum_is_warned_and_gets_a_doubtful_point(lab, store):
    cluster, broker = without_second_broker(lab, AUTHORIZER[0], 'allow.everyone.if.no.acl.found=true')
    cluster.fencepost('acl create --principal User:ANONYMOUS --operation All --cluster --yes')
    assert DOUBT not in store.call('take', '-b', broker.bootstrap).stderr
    cluster.tool('acls', '--add --deny-principal User:ANONYMOUS --operation Describe --cluster')
    until('the warning', lambda: 'needs Describe on the cluster' in store.call('take', '-b', broker.bootstrap).stderr)
    sure, *_, doubtful = store.view('list')
    assert (sure['doubtful'], doubtful['doubtful']) == (False, True)
    for point in (sure, doubtful):
        warnings = store.view('restore', '--point', point['point'], '--data', lab.folder / f'restored-{point["point"]}')['warnings']
        assert any('doubtful' in warning for warning in warnings) == point['doubtful'], warnings
