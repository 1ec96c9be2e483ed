"""Share groups in a directory that another program has written: Apache Kafka, or a release without them."""
import tarfile

import pytest
from fencepost_harness import schema
from fencepost_harness.paths import ROOT
from fencepost_harness.share import SHARE_STATE

from swap.node import Node

from .turns import JOBS, LETTERS, SETTINGS, TAKES_LETTERS, Turns

pytestmark = pytest.mark.only_ours

LAST_WITHOUT = ROOT / 'testing/releases/0.6.0'
ALONE = ('share.coordinator.state.topic.replication.factor=1', 'share.coordinator.state.topic.min.isr=1')


def begin(node):
    with node.connect() as client:
        replicas = [[client.metadata().brokers[0].node_id]]
        client.create_topic(JOBS, replicas)
        client.create_topic(LETTERS, replicas, TAKES_LETTERS)
    return Turns(node, lambda _: node)


@pytest.mark.check('share groups through swaps')
def test_both_brokers_take_turns(lab):
    """Each broker finds the directory once after a clean stop and once after a kill."""
    lab.kafka()
    node = lab.adopt(Node(lab.folder, lab.executable, [setting.split('=') for setting in SETTINGS + ALONE]))
    node.take_over('fencepost')
    turns = begin(node)
    turns.take()
    for swap in range(lab.options.swaps or 4):
        node.release(kill=swap % 4 >= 2)
        node.take_over(node.other)
        turns.take()


@pytest.mark.check('share groups in an older directory')
@pytest.mark.parametrize('ending', ['clean', 'killed'])
def test_an_existing_directory_gets_them_when_the_feature_is_raised(lab, ending):
    with tarfile.open(LAST_WITHOUT / f'{ending}.tar.xz') as archive:
        archive.extractall(lab.folder, filter='data')
    # The directory has ACLs, and a broker without an authorizer refuses to start on it.
    authorizer = 'authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer', 'super.users=User:ANONYMOUS'
    node = lab.broker(*SETTINGS, *authorizer, name='data')
    node.restart()
    with node.connect() as client:
        assert client.feature('share.version') == 0
        refused = schema.call(client.connection, 'ShareGroupHeartbeat', 1, group_id='workers', member_id='a', subscribed_topic_names=[JOBS])
        assert refused['error_code'] == 'UNSUPPORTED_VERSION'
        assert SHARE_STATE not in client.partitions()
        client.set_feature('share.version', 2)
    turns = begin(node)
    turns.take()
    node.restart()
    turns.take()
