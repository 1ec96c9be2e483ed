"""A backup over TLS, with a login and the least rights."""
import os

import pytest
from secured import USER, Secured

from . import settings
from .drill import SOURCE, fencepost

pytestmark = pytest.mark.only_ours

JOBS = 'jobs'
CLUSTER_ACTION = '--operation ClusterAction --cluster'
READ_ALL = '--operation Read --topic *'
BRISK_SHARING = ('group.share.min.heartbeat.interval.ms=500', 'group.share.heartbeat.interval.ms=500')


def secured(lab, *rights):
    node = lab.adopt(Secured(lab.executable, lab.folder / 'source', *SOURCE, *BRISK_SHARING, settings.INHERITED))
    node.start()
    settings.set_up(lab, node.bootstrap)
    for right in rights:
        fencepost(lab, node.bootstrap, f'acl create --principal {USER} {right} --yes')
    return node


def login(node):
    return ['-b', node.address('SASLTLS'), '-F', node.java_properties('scram')]


def work(lab, node, count):
    return lab.run([lab.executable, 'consume', JOBS, '--share-group', 'workers', '-c', count, '-b', node.bootstrap, '--timeout', '90s']).split()


def test_settings_rights_users_and_share_groups_are_back(lab, store):
    source = secured(lab, CLUSTER_ACTION, READ_ALL)
    fencepost(lab, source.bootstrap, 'config set --group workers share.auto.offset.reset=earliest --yes')
    with source.connect() as client:
        client.create_topic(JOBS, [[1]])
        client.produce(JOBS, 0, b'done')
        assert work(lab, source, 1) == ['done']
        client.produce(JOBS, 0, b'waiting')
    source.set_level(1)
    lines = ('user list', 'cluster features', 'config get --group workers --changed', 'config get --cluster')
    before = settings.described(lab, source.bootstrap), [fencepost(lab, source.bootstrap, line) for line in lines]
    store.call('take', *login(source))
    source.kill()

    node = lab.adopt(Secured(lab.executable, lab.folder / 'restored', *BRISK_SHARING))
    store.restore(node.data, *(f'-X{setting}' for setting in node.settings()))
    # `start` would create the user again.
    node.spawn(env=os.environ | node.issuer.environment)
    node.wait_for_ready_line()
    assert (settings.described(lab, node.bootstrap), [fencepost(lab, node.bootstrap, line) for line in lines]) == before
    assert lab.run([lab.executable, 'consume', JOBS, '-e', *login(node)]).split() == ['done', 'waiting']
    assert work(lab, node, 1) == ['waiting']


@pytest.mark.parametrize('rights', [
    pytest.param([READ_ALL], id='no ClusterAction'),
    pytest.param([CLUSTER_ACTION], id='no topic'),
    pytest.param([CLUSTER_ACTION, '--operation Describe --topic *'], id='only Describe'),
    pytest.param([CLUSTER_ACTION, READ_ALL, '--operation All --topic orders --permission deny'], id='one topic hidden')])
def test_a_missing_right_gives_no_point(lab, store, rights):
    store.call('take', *login(secured(lab, *rights)), '--patience', '5s', status=4)
    assert not list(store.location.glob('points/*'))
