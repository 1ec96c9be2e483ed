"""The ids of share and streams groups that Java has created stay taken while Fencepost coordinates, so that Java can load the log again."""
import pytest
from fencepost_harness import schema
from fencepost_harness.client import GROUP, error_name
from fencepost_harness.cluster import OFFSETS
from fencepost_harness.session import RETRIABLE, Session
from fencepost_harness.waiting import equal, until

REBALANCE_TIMEOUT_MS = 300_000


def heartbeat(client, api, version, group, **fields):
    """Joins a group with epoch 0, and returns the name of the error."""
    return schema.call(client.connection, api, version, group_id=group, member_id='AAAAAAAAAAAAAAAAAAAAAg', **fields)['error_code']


def join_share_group(client, group):
    return heartbeat(client, 'ShareGroupHeartbeat', 1, group, subscribed_topic_names=['absent'])


def join_streams_group(client, group):
    topology = {'subtopologies': [{'subtopology_id': '0', 'source_topics': ['absent']}]}
    return heartbeat(client, 'StreamsGroupHeartbeat', 0, group, rebalance_timeout_ms=REBALANCE_TIMEOUT_MS, topology=topology, active_tasks=[],
                     standby_tasks=[], warmup_tasks=[], process_id='process')


def join_consumer_group(client, group):
    return heartbeat(client, 'ConsumerGroupHeartbeat', 1, group, rebalance_timeout_ms=REBALANCE_TIMEOUT_MS, subscribed_topic_names=['absent'],
                     topic_partitions=[])


def join_classic_group(client, group):
    response = client.call('JoinGroup', 3, group_id=group, session_timeout_ms=30_000, rebalance_timeout_ms=1000, member_id='',
                           protocol_type='consumer', protocols=[{'name': 'range', 'metadata': b''}])
    return error_name(response.error_code)


def attempts(client, group):
    """The errors of the requests that would take the id, or delete the group."""
    deletion = error_name(client.call('DeleteGroups', 2, groups_names=[group]).results[0].error_code)
    errors = {'ConsumerGroupHeartbeat': join_consumer_group(client, group), 'JoinGroup': join_classic_group(client, group), 'DeleteGroups': deletion}
    assert not RETRIABLE & set(errors.values()), errors
    return errors


@pytest.mark.quick
def test_java_loads_its_share_and_streams_groups_after_our_turn(rig):
    cluster = rig.cluster
    cluster.place(OFFSETS, 2, rig.java, rig.a)
    topic = rig.topic([rig.a, rig.b])
    groups = {rig.group(2): 'share', rig.group(2): 'streams'}
    witness = rig.group(2)
    with rig.java.connect() as java, rig.a.connect() as ours, Session(cluster) as session:
        for group, join in zip(groups, (join_share_group, join_streams_group), strict=True):
            until(f'Java to create {group}', lambda: equal(join(java, group), 'NONE'))
        expected = {group: until("Java's refusals", lambda: attempts(java, group)) for group in groups}

        cluster.place(OFFSETS, 2, rig.a, rig.java)
        session.at_coordinator(witness, GROUP, lambda client: client.commit_offset(witness, topic, 1))
        found = {group: until('our refusals', lambda: attempts(ours, group)) for group in groups}
        session.at_coordinator(witness, GROUP, lambda client: client.commit_offset(witness, topic, 2))
        for group in groups:
            assert found[group].pop('DeleteGroups') != 'NONE'
            assert found[group].items() <= expected[group].items()

        cluster.place(OFFSETS, 2, rig.java, rig.a)
        assert session.stable_offset(witness, topic) == 2
        assert until('the list of groups', java.list_groups).items() >= groups.items()
