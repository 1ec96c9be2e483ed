"""Which rights each API asks for, and how it says no: alice with one set of rights after the other.

Resources of a scenario: topic (t, exists), group (g), txn (x), cluster; 'topic:other' is another name. '' is no right at all.
"""
import uuid

import kprobe as k
from scenario import scenario
from _ask import id_kind
from _groups import Groups
from fencepost_harness.wire import read_exactly
from _sec import (Login, Stage, ZERO, acl, ask, create_acls, delete_acls, describe_acls, errors_in, only_acls, scram_user,
                  wait, MECHANISMS)


def authz(name, about, grants, step, setup=None):
    """For each set of rights note ``step(stage)``. ``setup(stage)`` runs before any, as a super user."""
    @scenario('authz-' + name, about)
    def _(r):
        s = Stage(r)
        if setup:
            setup(s)
        for g in grants:
            s.grant(g)
            r.note(g or 'nothing', step(s))


def api(name, about, grants, request, version, fields, setup=None):
    """Note the error codes of one request, in order of appearance."""
    authz(name, about, grants, lambda s: errors_in(ask(s.u, request, version, **fields(s))), setup)


def topic_id(p, name):
    return ask(p, 'Metadata', 12, topics=[dict(name=name, topic_id=ZERO)], allow_auto_topic_creation=False)['topics'][0]['topic_id']


def learn(s):
    s.id = topic_id(s.root, s.t)


def other(s):
    s.r.topic('other')
    s.other = s.r.name('other')


# ------------------------------------------------------------ produce and fetch

authz('produce', 'Produce: WRITE on the topic',
      ('', 'topic READ', 'topic DESCRIBE', 'cluster IDEMPOTENT_WRITE', 'topic WRITE', 'topic WRITE + deny topic WRITE'),
      lambda s: s.u.produce(s.t, k.batch([b'x'])))


def by_id(s):
    P = k.ProduceRequest
    part = P.TopicProduceData.PartitionProduceData(index=0, records=k.batch([b'x']))
    a = s.u.conn.call(P[13](transactional_id=None, acks=-1, timeout_ms=5000, topic_data=[P.TopicProduceData(topic_id=s.id, partition_data=[part])]))
    return [(k.error_name(p.error_code), p.base_offset) for t in a.responses for p in t.partition_responses]


authz('produce-by-id', 'Produce 13 by topic id: the same right, and the same error', ('', 'topic WRITE'), by_id, learn)
authz('produce-unknown-topic', 'Produce to a topic that does not exist: unauthorised comes before unknown', ('', 'topic:none READ', 'topic:none WRITE'),
      lambda s: s.u.produce(s.r.name('none'), k.batch([b'x']))[0])


def produce_both(s):
    P = k.ProduceRequest
    D = P.TopicProduceData
    a = s.u.conn.call(P[9](transactional_id=None, acks=-1, timeout_ms=5000, topic_data=[
        D(name=n, partition_data=[D.PartitionProduceData(index=0, records=k.batch([b'x']))]) for n in (s.t, s.other)]))
    return {t.name: [(k.error_name(p.error_code), p.base_offset) for p in t.partition_responses] for t in a.responses}


authz('produce-mixed', 'Produce to two topics: each has its own answer, what is allowed is written', ('', 'topic WRITE', 'topic:other WRITE', 'topic:* WRITE'),
      produce_both, other)


@scenario('authz-produce-acks-0', 'Produce with acks 0 without a right closes the connection, as every error does')
def _(r):
    s = Stage(r)
    P = k.ProduceRequest
    part = P.TopicProduceData.PartitionProduceData(index=0, records=k.batch([b'x']))
    s.u.conn.send(P[9](transactional_id=None, acks=0, timeout_ms=5000, topic_data=[P.TopicProduceData(name=s.t, partition_data=[part])]))
    try:
        read_exactly(s.u.conn.socket, 4)
    except ConnectionError:
        r.note('then', 'CONNECTION_CLOSED')
    r.note('written', r.p.hw(s.t))


def idempotent(s):
    error, pid, epoch = s.u.init_pid()
    return [error, s.u.produce(s.t, k.batch([b'x'], s.pid, 0, s.seq()))[0]]


def idempotent_setup(s):
    s.pid = s.root.init_pid()[1]
    s.seq = lambda: s.root.hw(s.t)


authz('idempotent', 'a producer id needs IDEMPOTENT_WRITE on the cluster or WRITE on any topic; writing with it needs WRITE on the topic alone',
      ('', 'topic DESCRIBE', 'cluster IDEMPOTENT_WRITE', 'topic WRITE', 'topic:elsewhere WRITE', 'topic:elsewhere ALL', 'cluster ALL', 'cluster WRITE',
       'txn WRITE'),
      idempotent, idempotent_setup)


@scenario('authz-idempotent-any-topic', 'WRITE on any topic: which denials take it away')
def _(r):
    s = Stage(r)
    w = dict(kind='topic', operation='WRITE')
    for label, rows in (
            ('literal', [('ab', 'literal', 'allow')]), ('prefixed', [('ab', 'prefixed', 'allow')]), ('wildcard', [('*', 'literal', 'allow')]),
            ('literal, itself denied', [('ab', 'literal', 'allow'), ('ab', 'literal', 'deny')]),
            ('literal, prefix denied', [('ab', 'literal', 'allow'), ('a', 'prefixed', 'deny')]),
            ('literal, longer prefix denied', [('ab', 'literal', 'allow'), ('abc', 'prefixed', 'deny')]),
            ('prefixed, literal denied', [('ab', 'prefixed', 'allow'), ('ab', 'literal', 'deny')]),
            ('prefixed, prefix denied', [('ab', 'prefixed', 'allow'), ('a', 'prefixed', 'deny')]),
            ('prefixed, longer prefix denied', [('ab', 'prefixed', 'allow'), ('abc', 'prefixed', 'deny')]),
            ('two, one denied', [('ab', 'literal', 'allow'), ('cd', 'literal', 'allow'), ('ab', 'literal', 'deny')]),
            ('wildcard, prefix denied', [('*', 'literal', 'allow'), ('a', 'prefixed', 'deny')]),
            ('wildcard denied', [('ab', 'literal', 'allow'), ('*', 'literal', 'deny')])):
        only_acls(r, *(acl(w['kind'], n, w['operation'], pattern=p, permission=pm) for n, p, pm in rows))
        r.note(label, s.u.init_pid()[0])
    only_acls(r, acl('topic', 'ab', 'WRITE', who='User:*'))
    r.note('of everybody', s.u.init_pid()[0])
    only_acls(r, acl('topic', 'ab', 'WRITE', host='10.0.0.1'))
    r.note('from elsewhere', s.u.init_pid()[0])
    only_acls(r, acl('topic', 'ab', 'WRITE'), acl('cluster', 'kafka-cluster', 'IDEMPOTENT_WRITE', permission='deny'))
    r.note('denied on the cluster', s.u.init_pid()[0])


authz('fetch', 'Fetch: READ on the topic; without it no word about offsets', ('', 'topic DESCRIBE', 'topic WRITE', 'topic READ'),
      lambda s: {n: v for n, v in s.u.fetch(s.t, max_wait_ms=0).items() if n != 'batches'}, lambda s: s.root.produce(s.t, k.batch([b'x'])))


def fetch_by_id(s):
    F = k.FetchRequest

    def one(id_):
        part = F.FetchTopic.FetchPartition(partition=0, current_leader_epoch=-1, fetch_offset=0, last_fetched_epoch=-1, log_start_offset=-1,
                                           partition_max_bytes=1000)
        a = s.u.conn.call(F[13](replica_id=-1, max_wait_ms=0, min_bytes=0, max_bytes=1000, isolation_level=0, session_id=0, session_epoch=-1,
                                topics=[F.FetchTopic(topic_id=id_, partitions=[part])], forgotten_topics_data=[], rack_id=''))
        return [k.error_name(a.error_code)] + [k.error_name(p.error_code) for t in a.responses for p in t.partitions]
    return dict(known=one(s.id), unknown=one(uuid.UUID(int=12345)))


authz('fetch-by-id', 'Fetch 13 by topic id: the same right; an unknown id is UNKNOWN_TOPIC_ID for everybody', ('', 'topic DESCRIBE', 'topic READ'), fetch_by_id,
      learn)
authz('fetch-unknown-topic', 'Fetch of a topic that does not exist: unauthorised comes before unknown', ('', 'topic:none READ'),
      lambda s: s.u.fetch(s.r.name('none'), max_wait_ms=0)['error'])


def follower(s):
    F = k.FetchRequest
    part = F.FetchTopic.FetchPartition(partition=0, current_leader_epoch=-1, fetch_offset=0, last_fetched_epoch=-1, log_start_offset=-1,
                                       partition_max_bytes=1000)
    a = s.u.conn.call(F[11](replica_id=7, max_wait_ms=0, min_bytes=0, max_bytes=1000, isolation_level=0, session_id=0, session_epoch=-1,
                            topics=[F.FetchTopic(topic=s.t, partitions=[part])], forgotten_topics_data=[], rack_id=''))
    return [k.error_name(a.error_code)] + [k.error_name(p.error_code) for t in a.responses for p in t.partitions]


authz('fetch-as-follower', 'Fetch with a replica id: CLUSTER_ACTION, READ on the topic does not do', ('', 'topic READ', 'topic ALL', 'cluster CLUSTER_ACTION'),
      follower)


@scenario('authz-fetch-session', 'a right taken away inside a fetch session shows in the next answer')
def _(r):
    s = Stage(r)
    F = k.FetchRequest

    def ask_session(id_, epoch, topics):
        a = s.u.conn.call(F[11](replica_id=-1, max_wait_ms=0, min_bytes=0, max_bytes=1000, isolation_level=0, session_id=id_, session_epoch=epoch,
                                topics=[F.FetchTopic(topic=t, partitions=[F.FetchTopic.FetchPartition(
                                    partition=0, current_leader_epoch=-1, fetch_offset=0, last_fetched_epoch=-1, log_start_offset=-1,
                                    partition_max_bytes=1000)]) for t in topics], forgotten_topics_data=[], rack_id=''))
        return a.session_id, [k.error_name(a.error_code)] + [k.error_name(p.error_code) for t in a.responses for p in t.partitions]
    s.grant('topic READ')
    session, answer = ask_session(0, 0, [s.t])
    r.note('begin', answer)
    r.note('next', ask_session(session, 1, [])[1])
    s.grant('')
    r.note('without the right', ask_session(session, 2, [])[1])
    s.grant('topic READ')
    r.note('with it again', ask_session(session, 3, [])[1])


authz('list-offsets', 'ListOffsets: DESCRIBE on the topic', ('', 'topic CREATE', 'topic DESCRIBE', 'topic READ', 'topic DESCRIBE + deny topic DESCRIBE'),
      lambda s: s.u.list_offset(s.t))
api('leader-epoch', 'OffsetForLeaderEpoch: DESCRIBE on the topic, or CLUSTER_ACTION', ('', 'topic DESCRIBE', 'cluster CLUSTER_ACTION'), 'OffsetForLeaderEpoch',
    4,
    lambda s: dict(replica_id=-1, topics=[dict(topic=s.t, partitions=[dict(partition=0, current_leader_epoch=-1, leader_epoch=0)])]))
api('delete-records', 'DeleteRecords: DELETE on the topic', ('', 'topic WRITE', 'topic DELETE'), 'DeleteRecords', 2,
    lambda s: dict(topics=[dict(name=s.t, partitions=[dict(partition_index=0, offset=0)])], timeout_ms=5000))

# ------------------------------------------------------------ metadata


def metadata(s, names, version=12, create=False):
    topics = None if names is None else [dict(name=n, topic_id=ZERO) if isinstance(n, str) else dict(name=None, topic_id=n) for n in names]
    a = ask(s.u, 'Metadata', version, topics=topics, allow_auto_topic_creation=create)
    return sorted([x['error_code'], x['name'] or 'no name', id_kind(x['topic_id']), len(x['partitions'])] for x in a['topics'])


authz('metadata', 'Metadata by name: DESCRIBE; without it no id and no partitions, the same for a topic that does not exist',
      ('', 'topic CREATE', 'topic DESCRIBE', 'topic:none DESCRIBE', 'topic DESCRIBE + topic:none DESCRIBE', 'cluster DESCRIBE'),
      lambda s: metadata(s, [s.t, s.r.name('none')]))
authz('metadata-all', 'Metadata of all topics leaves out what may not be described',
      ('', 'topic DESCRIBE', 'topic:* DESCRIBE + deny topic:other DESCRIBE', 'topic:* READ', 'cluster DESCRIBE'),
      lambda s: [m for m in metadata(s, None) if m[1] in (s.t, s.other)], other)
authz('metadata-by-id', 'Metadata by id without DESCRIBE: TOPIC_AUTHORIZATION_FAILED with the id and no name, so that it exists is told',
      ('', 'topic DESCRIBE'),
      lambda s: metadata(s, [s.id]), learn)


@scenario('authz-metadata-create', 'automatic creation: DESCRIBE on the topic, and CREATE on it or on the cluster')
def _(r):
    s = Stage(r, topic=False)
    for i, g in enumerate(('', 'topic:new%d DESCRIBE', 'topic:new%d CREATE', 'topic:new%d CREATE + topic:new%d DESCRIBE',
                           'topic:new%d DESCRIBE + cluster CREATE')):
        s.grant(g.replace('%d', str(i)))
        r.note(g.replace('%d', '') or 'nothing', [m[0] for m in metadata(s, [r.name('new%d' % i)], create=True)])
        made = wait(lambda: r.p.list_offset(r.name('new%d' % i))[0], lambda e: e != 'UNKNOWN_TOPIC_OR_PARTITION', 3 if i > 2 else 0.3)
        r.note('made', made not in ('UNKNOWN_TOPIC_OR_PARTITION',))


api('describe-topic-partitions', 'DescribeTopicPartitions: DESCRIBE on the topic, unknown topics look the same',
    ('', 'topic DESCRIBE', 'topic DESCRIBE + topic:none DESCRIBE'),
    'DescribeTopicPartitions', 0, lambda s: dict(topics=[dict(name=s.t), dict(name=s.r.name('none'))], response_partition_limit=100, cursor=None))


def bits(value):
    """Operations by number; None where they were not asked for (-2147483648)."""
    return value if value is None or isinstance(value, list) else int(value)


authz('operations-topic', 'the authorised operations of a topic in Metadata 8, as operation numbers', (
    'topic DESCRIBE', 'topic READ', 'topic WRITE', 'topic ALL', 'topic ALL + deny topic WRITE', 'topic:* DESCRIBE + topic ALTER_CONFIGS'),
    lambda s: bits(ask(s.u, 'Metadata', 8, topics=[dict(name=s.t)], allow_auto_topic_creation=False, include_cluster_authorized_operations=False,
                       include_topic_authorized_operations=True)['topics'][0]['authorized_operations']))
authz('operations-cluster', 'the authorised operations of the cluster in DescribeCluster and Metadata 8: 0 without DESCRIBE',
      ('', 'cluster DESCRIBE', 'cluster ALTER', 'cluster CREATE', 'cluster CREATE + cluster DESCRIBE', 'cluster ALL',
       'cluster ALL + deny cluster CLUSTER_ACTION'),
      lambda s: [bits(ask(s.u, 'DescribeCluster', 1, include_cluster_authorized_operations=True, endpoint_type=1)['authorized_operations']),
                 bits(ask(s.u, 'Metadata', 8, topics=[], allow_auto_topic_creation=False, include_cluster_authorized_operations=True,
                          include_topic_authorized_operations=False)['authorized_operations'])])
authz('operations-group', 'the authorised operations of a group in DescribeGroups',
      ('group DESCRIBE', 'group READ', 'group ALL', 'group DELETE + deny group READ'),
      lambda s: [bits(g['authorized_operations']) for g in ask(s.u, 'DescribeGroups', 5, groups=[s.g], include_authorized_operations=True)['groups']],
      lambda s: s.root.find_coordinator(s.g, k.GROUP))
authz('operations-not-asked', 'operations that were not asked for are -2147483648', ('topic ALL + group ALL + cluster ALL',),
      lambda s: [bits(ask(s.u, 'DescribeCluster', 0, include_cluster_authorized_operations=False)['authorized_operations']),
                 bits(ask(s.u, 'Metadata', 8, topics=[dict(name=s.t)], allow_auto_topic_creation=False, include_cluster_authorized_operations=False,
                          include_topic_authorized_operations=False)['topics'][0]['authorized_operations'])])
authz('describe-cluster', 'DescribeCluster 0 needs no right; only the controllers\' own list does (endpoint type 2 is not for brokers)',
      ('', 'cluster DESCRIBE'),
      lambda s: [len(ask(s.u, 'DescribeCluster', 0)['brokers']), errors_in(ask(s.u, 'DescribeCluster', 1, endpoint_type=2))])

# ------------------------------------------------------------ topics

_NEW = dict(num_partitions=1, replication_factor=1, assignments=[], configs=[])


def created(s, *names, **how):
    a = ask(s.u, 'CreateTopics', 7, topics=[dict(_NEW, name=n, **how) for n in names], timeout_ms=5000, validate_only=True)
    return sorted([x['name'], x['error_code'], x['topic_config_error_code'], x['num_partitions'], 'configs' if x['configs'] else 'no configs']
                  for x in a['topics'])


authz('create-topics', 'CreateTopics: CREATE on the cluster or on each topic; the answer tells configs with DESCRIBE_CONFIGS alone',
      ('', 'topic:new CREATE', 'cluster CREATE', 'topic:new CREATE + topic:new DESCRIBE_CONFIGS', 'cluster ALTER'),
      lambda s: created(s, s.r.name('new'), s.r.name('more')))
authz('create-topics-existing', 'CreateTopics of a topic that exists: unauthorised comes first; with the right TOPIC_ALREADY_EXISTS',
      ('', 'topic DESCRIBE', 'topic CREATE'),
      lambda s: created(s, s.t))
authz('create-topics-configs', 'CreateTopics with configs needs no ALTER_CONFIGS', ('topic:new CREATE',),
      lambda s: created(s, s.r.name('new'), configs=[dict(name='retention.ms', value='86400000')]))


def deleted(s):
    a = ask(s.u, 'DeleteTopics', 6, topics=[dict(name=s.r.name('none'), topic_id=ZERO), dict(name=s.t, topic_id=ZERO)], timeout_ms=5000)
    return sorted([x['name'] or 'no name', x['error_code']] for x in a['responses'])


authz('delete-topics', 'DeleteTopics by name: DELETE; whether a topic exists is told to those with DESCRIBE',
      ('', 'topic DESCRIBE', 'topic:none DESCRIBE', 'topic ALTER', 'topic:none DELETE + topic DESCRIBE', 'topic DELETE'), deleted)
authz('delete-topics-by-id', 'DeleteTopics by id: without DESCRIBE not even the name is told', ('', 'topic DESCRIBE', 'topic DELETE'),
      lambda s: [[x['name'] or 'no name', x['error_code'], id_kind(x['topic_id'])] for x in ask(
          s.u, 'DeleteTopics', 6, topics=[dict(name=None, topic_id=s.id)], timeout_ms=5000)['responses']], learn)
authz('delete-topics-cluster', 'DELETE on the cluster deletes any topic', ('cluster DELETE',), deleted)
api('create-partitions', 'CreatePartitions: ALTER on the topic', ('', 'topic CREATE', 'cluster ALTER', 'topic ALTER'), 'CreatePartitions', 3,
    lambda s: dict(topics=[dict(name=s.t, count=3, assignments=None)], timeout_ms=5000, validate_only=True))

# ------------------------------------------------------------ configs


def config_errors(request, version, kind, whose, **config):
    def fields(s):
        resource = dict(resource_type=kind, resource_name=whose(s))
        if request == 'DescribeConfigs':
            return dict(resources=[dict(resource, configuration_keys=[])], include_synonyms=False, include_documentation=False)
        return dict(resources=[dict(resource, configs=[dict(config)])], validate_only=True)
    return request, version, fields


_RETENTION = dict(name='retention.ms', value='86400000')
api('describe-configs-topic', 'DescribeConfigs of a topic: DESCRIBE_CONFIGS on it',
    ('', 'topic DESCRIBE', 'cluster DESCRIBE_CONFIGS', 'topic ALTER_CONFIGS', 'topic DESCRIBE_CONFIGS'),
    *config_errors('DescribeConfigs', 4, 2, lambda s: s.t))
api('describe-configs-broker', 'DescribeConfigs of a broker: DESCRIBE_CONFIGS on the cluster',
    ('', 'topic DESCRIBE_CONFIGS', 'cluster DESCRIBE', 'cluster DESCRIBE_CONFIGS'),
    *config_errors('DescribeConfigs', 4, 4, lambda s: ''))
api('describe-configs-group', 'DescribeConfigs of a group: DESCRIBE_CONFIGS on it', ('', 'group DESCRIBE', 'group DESCRIBE_CONFIGS'),
    *config_errors('DescribeConfigs', 4, 32, lambda s: s.g))
api('describe-configs-unknown-topic', 'DescribeConfigs of a topic that does not exist: unauthorised comes first', ('', 'topic:none DESCRIBE_CONFIGS'),
    *config_errors('DescribeConfigs', 4, 2, lambda s: s.r.name('none')))
api('alter-configs-topic', 'AlterConfigs of a topic: ALTER_CONFIGS on it', ('', 'topic ALTER', 'topic ALTER_CONFIGS'),
    *config_errors('AlterConfigs', 2, 2, lambda s: s.t, **_RETENTION))
api('incremental-alter-configs-topic', 'IncrementalAlterConfigs of a topic: ALTER_CONFIGS on it',
    ('', 'topic ALTER', 'cluster ALTER_CONFIGS', 'topic ALTER_CONFIGS'),
    *config_errors('IncrementalAlterConfigs', 1, 2, lambda s: s.t, config_operation=0, **_RETENTION))
api('incremental-alter-configs-broker', 'IncrementalAlterConfigs of the brokers: ALTER_CONFIGS on the cluster', ('', 'cluster ALTER', 'cluster ALTER_CONFIGS'),
    *config_errors('IncrementalAlterConfigs', 1, 4, lambda s: '', name='log.cleaner.threads', config_operation=0, value='1'))
api('incremental-alter-configs-group', 'IncrementalAlterConfigs of a group: ALTER_CONFIGS on it', ('', 'group READ', 'group ALTER_CONFIGS'),
    *config_errors('IncrementalAlterConfigs', 1, 32, lambda s: s.g, name='consumer.session.timeout.ms', config_operation=0, value='50000'))

# ------------------------------------------------------------ groups


def coordinate(s):
    for key, kind in ((s.g, k.GROUP), (s.x, k.TRANSACTION)):
        assert s.root.find_coordinator(key, kind)[0] == 'NONE'


authz('find-coordinator', 'FindCoordinator: DESCRIBE on the group or transactional id', ('', 'group DESCRIBE', 'group READ', 'txn DESCRIBE', 'txn WRITE'),
      lambda s: [errors_in(ask(s.u, 'FindCoordinator', 2, key=key, key_type=kind))[0] for key, kind in ((s.g, 0), (s.x, 1))], coordinate)
api('find-coordinator-batch', 'FindCoordinator 4 with several keys: each has its own error', ('', 'group DESCRIBE'), 'FindCoordinator', 4,
    lambda s: dict(key_type=0, coordinator_keys=[s.g, s.r.name('another')]), coordinate)
api('join-group', 'JoinGroup: READ on the group', ('', 'group DESCRIBE', 'group READ'), 'JoinGroup', 5,
    lambda s: dict(group_id=s.g, session_timeout_ms=10000, rebalance_timeout_ms=10000, member_id='', group_instance_id=None, protocol_type='consumer',
                   protocols=[dict(name='range', metadata=b'')]), coordinate)
api('sync-group', 'SyncGroup: READ on the group', ('', 'group READ'), 'SyncGroup', 3,
    lambda s: dict(group_id=s.g, generation_id=1, member_id='m', group_instance_id=None, assignments=[]), coordinate)
api('heartbeat', 'Heartbeat: READ on the group', ('', 'group READ'), 'Heartbeat', 3,
    lambda s: dict(group_id=s.g, generation_id=1, member_id='m', group_instance_id=None), coordinate)
api('leave-group', 'LeaveGroup: READ on the group', ('', 'group READ'), 'LeaveGroup', 3,
    lambda s: dict(group_id=s.g, members=[dict(member_id='m', group_instance_id=None)]), coordinate)


def commit(s):
    def topic(n):
        return dict(name=n, partitions=[dict(partition_index=0, committed_offset=1, committed_leader_epoch=-1, committed_metadata='')])
    a = ask(s.u, 'OffsetCommit', 7, group_id=s.g, generation_id_or_member_epoch=-1, member_id='', group_instance_id=None,
            topics=[topic(n) for n in (s.t, s.other)])
    return {t['name']: p['error_code'] for t in a['topics'] for p in t['partitions']}


def groups_setup(s):
    coordinate(s)
    other(s)


authz('offset-commit', 'OffsetCommit: READ on the group, else 30 everywhere; READ on each topic, else 29 there; the rest is committed',
      ('', 'topic READ', 'group READ', 'group READ + topic READ', 'group READ + topic DESCRIBE + topic:other WRITE', 'group READ + topic:* READ'), commit,
      groups_setup)


def committed(s):
    groups_setup(s)
    s.grant('group READ + topic:* READ')
    commit(s)


authz('offset-fetch', 'OffsetFetch 7: DESCRIBE on the group, else 30 at the top; DESCRIBE on each topic, else 29 there',
      ('', 'topic DESCRIBE', 'group DESCRIBE', 'group DESCRIBE + topic DESCRIBE', 'group READ + topic:* READ'),
      lambda s: [(lambda a: [a['error_code'], {t['name']: [p['error_code'], p['committed_offset']] for t in a['topics'] for p in t['partitions']}])(
          ask(s.u, 'OffsetFetch', 7, group_id=s.g, require_stable=False, topics=[dict(name=n, partition_indexes=[0]) for n in (s.t, s.other)]))], committed)
authz('offset-fetch-all', 'OffsetFetch of all topics leaves out what may not be described',
      ('group DESCRIBE', 'group DESCRIBE + topic DESCRIBE', 'group DESCRIBE + topic:* DESCRIBE'),
      lambda s: sorted(t['name'] for t in ask(s.u, 'OffsetFetch', 7, group_id=s.g, require_stable=False, topics=None)['topics']), committed)
authz('offset-fetch-batch', 'OffsetFetch 8 with two groups: each has its own error', ('', 'group DESCRIBE', 'group DESCRIBE + topic DESCRIBE'),
      lambda s: [[g['group_id'], g['error_code'], {t['name']: p['error_code'] for t in g['topics'] for p in t['partitions']}] for g in ask(
          s.u, 'OffsetFetch', 8, require_stable=False, groups=[dict(group_id=g, topics=[dict(name=s.t, partition_indexes=[0])])
                                                              for g in (s.g, s.r.name('another'))])['groups']], committed)
authz('describe-groups', 'DescribeGroups: DESCRIBE on each group', ('', 'group DESCRIBE', 'group READ', 'cluster DESCRIBE'),
      lambda s: [[g['group_id'], g['error_code'], g['group_state']] for g in ask(s.u, 'DescribeGroups', 5, groups=[s.g, s.r.name('another')])['groups']],
      committed)
authz('list-groups', 'ListGroups: all with DESCRIBE on the cluster, else those with DESCRIBE on themselves; never an error',
      ('', 'group DESCRIBE', 'group READ', 'cluster DESCRIBE', 'cluster DESCRIBE + deny group DESCRIBE'),
      lambda s: (lambda a: [a['error_code'], [g['group_id'] for g in a['groups'] if g['group_id'] == s.g]])(ask(s.u, 'ListGroups', 4, states_filter=[])),
      committed)
authz('delete-groups', 'DeleteGroups: DELETE on each group', ('', 'group READ', 'group:another DELETE', 'group DELETE'),
      lambda s: sorted([g['group_id'], g['error_code']] for g in ask(s.u, 'DeleteGroups', 2, groups_names=[s.g, s.r.name('another')])['results']), committed)
authz('offset-delete', 'OffsetDelete: DELETE on the group, else 30 at the top; READ on each topic, else 29 there',
      ('', 'group READ + topic READ', 'group DELETE', 'group DELETE + topic READ'),
      lambda s: (lambda a: [a['error_code'], sorted([t['name'], p['error_code']] for t in a['topics'] for p in t['partitions'])])(ask(
          s.u, 'OffsetDelete', 0, group_id=s.g, topics=[dict(name=n, partitions=[dict(partition_index=0)]) for n in (s.t, s.other)])), committed)


def heartbeat848(s):
    return Groups(s.r).heartbeat848(s.g, member=str(uuid.uuid4()), topics=[s.t], rebalance_ms=30000, owned={}, conn=s.u.conn)['error']


authz('consumer-group-heartbeat', 'ConsumerGroupHeartbeat: READ on the group, DESCRIBE on each topic subscribed by name',
      ('', 'group DESCRIBE', 'group READ', 'group READ + topic DESCRIBE'), heartbeat848, coordinate)

# ------------------------------------------------------------ transactions


def begun(s):
    coordinate(s)
    other(s)
    s.pid, s.epoch = s.r.begin(s.x)


authz('init-producer-id', 'InitProducerId with a transactional id: WRITE on it; rights on topics or the cluster do not do',
      ('', 'txn DESCRIBE', 'topic WRITE', 'cluster IDEMPOTENT_WRITE', 'txn WRITE', 'txn ALL + deny txn WRITE'), lambda s: s.u.init_pid(s.x)[0], coordinate)


def add(s, parts, version=3):
    return s.u.add_partitions(s.x, s.pid, s.epoch, parts, version)


authz('add-partitions', 'AddPartitionsToTxn 3: WRITE on the transactional id, else 53 everywhere; WRITE on each topic, else 29 there and 55 at the others',
      ('', 'topic WRITE', 'txn WRITE', 'txn WRITE + topic WRITE', 'txn WRITE + topic READ', 'txn WRITE + topic:* WRITE'),
      lambda s: add(s, {s.t: [0], s.other: [0]}), begun)
authz('add-partitions-unknown', 'AddPartitionsToTxn with an unauthorised, an unknown and a good partition: 29, 3 and 55', ('txn WRITE + topic WRITE',),
      lambda s: add(s, {s.t: [0, 9], s.other: [0], s.r.name('none'): [0]}), begun)
authz('add-partitions-internal', 'internal topics count as unauthorised, even with every right', ('txn WRITE + topic:* ALL',),
      lambda s: add(s, {s.t: [0], '__consumer_offsets': [0]}), begun)


def verify(s, version=4):
    try:
        return s.u.add_partitions_batch([(s.x, s.pid, s.epoch, True, {s.t: [0]})], version)
    except ConnectionError:
        s.u = Login(s.r)
        return 'CONNECTION_CLOSED'


authz('add-partitions-batch', 'AddPartitionsToTxn 4 and later is for brokers: CLUSTER_ACTION, rights on topic and id are not asked for',
      ('', 'txn WRITE + topic WRITE', 'cluster ALTER', 'cluster CLUSTER_ACTION'), lambda s: [verify(s, v) for v in (4, 5)], begun)
authz('add-offsets', 'AddOffsetsToTxn: WRITE on the transactional id (53), then READ on the group (30)',
      ('', 'group READ', 'txn WRITE', 'txn WRITE + group DESCRIBE', 'txn WRITE + group READ'),
      lambda s: s.u.add_offsets(s.x, s.pid, s.epoch, s.g), begun)
authz('txn-offset-commit', 'TxnOffsetCommit: WRITE on the transactional id (53), READ on the group (30), READ on each topic (29, there alone)',
      ('', 'txn WRITE', 'group READ + topic READ', 'txn WRITE + group READ', 'txn WRITE + group READ + topic READ', 'txn WRITE + group READ + topic:* READ'),
      lambda s: s.u.txn_offset_commit(s.x, s.g, s.pid, s.epoch, {(s.t, 0): 1, (s.other, 0): 2}),
      lambda s: (begun(s), s.root.add_offsets(s.x, s.pid, s.epoch, s.g)))
authz('end-txn', 'EndTxn: WRITE on the transactional id; no right on the topics is asked for', ('', 'txn DESCRIBE', 'topic WRITE', 'txn WRITE'),
      lambda s: s.u.end_txn(s.x, s.pid, s.epoch, True)[0], lambda s: (begun(s), s.root.add_partitions(s.x, s.pid, s.epoch, {s.t: [0]})))


def txn_produce(s, version=9):
    return s.u.produce(s.t, k.batch([b'x'], s.pid, s.epoch, s.root.hw(s.t), transactional=True), txn_id=s.x, version=version)[0]


authz('produce-transactional', 'a transactional Produce: WRITE on the transactional id, else 53 for the whole request; then WRITE on the topic (29)',
      ('', 'topic WRITE', 'txn WRITE', 'txn DESCRIBE + topic WRITE', 'txn WRITE + topic WRITE'), txn_produce,
      lambda s: (begun(s), s.root.add_partitions(s.x, s.pid, s.epoch, {s.t: [0]})))
authz('produce-transactional-tv2', 'Produce 12, which adds the partition itself, asks for the same rights',
      ('', 'topic WRITE', 'txn WRITE', 'txn WRITE + topic WRITE'),
      lambda s: txn_produce(s, 12), begun)
authz('produce-transactional-id-null', 'a transactional batch without a transactional id: 53 for everybody',
      ('txn ALL + topic ALL', 'txn:* ALL + topic:* ALL + cluster ALL'), lambda s: s.u.produce(s.t, k.batch([b'x'], s.pid, s.epoch, 0, transactional=True))[0],
      begun)
authz('write-markers', 'WriteTxnMarkers: ALTER or CLUSTER_ACTION on the cluster, else 31 for each partition; rights on topics do not do',
      ('', 'topic ALL + txn ALL', 'cluster DESCRIBE', 'cluster ALTER', 'cluster CLUSTER_ACTION'),
      lambda s: s.u.write_markers(s.pid, s.epoch + s.root.hw(s.t), True, {s.t: [0], s.other: [0]}, 0, 1), begun)
authz('transactions-first', 'rights are checked before ids, epochs, states and topics', ('', 'txn WRITE + group READ'),
      lambda s: [s.u.end_txn(s.x, 999999, 9, True)[0], s.u.add_offsets(s.x, 999999, 9, s.g),
                 sorted(set(s.u.add_partitions(s.x, 999999, 9, {s.r.name('none'): [7]}, retry=False).values())),
                 sorted(set(s.u.txn_offset_commit(s.x, s.g, 999999, 9, {(s.r.name('none'), 0): 1}).values())), s.u.init_pid(s.x, timeout_ms=-1)[0]], begun)
authz('describe-producers', 'DescribeProducers: READ on the topic; unauthorised comes before unknown',
      ('', 'topic DESCRIBE', 'topic WRITE', 'topic READ', 'topic:none READ'),
      lambda s: [s.u.describe_producers(n)[0] for n in (s.t, s.r.name('none'))])
def described(s):
    d = s.u.describe_txn(s.x)
    return d if d['error'] == 'NONE' else dict(d, pid=int(d['pid']))


authz('describe-transactions', 'DescribeTransactions: DESCRIBE on the transactional id; only topics with DESCRIBE are listed',
      ('', 'txn DESCRIBE', 'txn WRITE', 'txn DESCRIBE + topic DESCRIBE', 'txn DESCRIBE + topic:* DESCRIBE', 'cluster DESCRIBE'), described,
      lambda s: (begun(s), s.root.add_partitions(s.x, s.pid, s.epoch, {s.t: [0], s.other: [0]})))
authz('describe-transactions-unknown', 'DescribeTransactions of an id that does not exist: unauthorised comes first', ('', 'txn DESCRIBE'),
      lambda s: s.u.describe_txn(s.x)['error'], coordinate)
authz('list-transactions', 'ListTransactions leaves out ids without DESCRIBE; never an error',
      ('', 'txn DESCRIBE', 'txn WRITE', 'cluster DESCRIBE', 'txn:* DESCRIBE'),
      lambda s: (lambda a: [a[0], [t for t in a[1] if t[0] == s.x]])(s.u.list_txns()), begun)

# ------------------------------------------------------------ rights that change inside a transaction

def opened(s):
    """alice has a transaction open with one record in t: (pid, epoch)."""
    coordinate(s)
    s.grant('txn WRITE + topic WRITE + group READ')
    error, pid, epoch = s.u.init_pid(s.x)
    s.r.note('begin', [error, s.u.add_partitions(s.x, pid, epoch, {s.t: [0]}),
                       s.u.produce(s.t, k.batch([b'x'], pid, epoch, 0, transactional=True), txn_id=s.x)[0]])
    return pid, epoch


@scenario('authz-txn-topic-right-lost', 'WRITE on the topic lost inside a transaction: no more data, but EndTxn still commits what is there')
def _(r):
    s = Stage(r)
    pid, epoch = opened(s)
    s.grant('txn WRITE')
    r.note('produce', s.u.produce(s.t, k.batch([b'y'], pid, epoch, 1, transactional=True), txn_id=s.x)[0])
    r.note('commit', s.u.end_txn(s.x, pid, epoch, True)[0])
    r.note('stable', r.p.wait_lso(s.t, 2))
    r.note('read', [v for b in r.p.fetch(s.t, isolation=k.READ_COMMITTED)['batches'] if not b['control'] for _, v in b['records']])


@scenario('authz-txn-id-right-lost', 'WRITE on the transactional id lost inside a transaction: it stays open until somebody with the right ends it')
def _(r):
    s = Stage(r)
    pid, epoch = opened(s)
    s.grant('topic WRITE')
    r.note('produce', s.u.produce(s.t, k.batch([b'y'], pid, epoch, 1, transactional=True), txn_id=s.x)[0])
    r.note('produce as plain data', s.u.produce(s.t, k.batch([b'y'], pid, epoch, 1))[0])
    for commit in (True, False):
        r.note('end', s.u.end_txn(s.x, pid, epoch, commit)[0])
    r.note('state', r.p.describe_txn(s.x)['state'])
    r.note('stable', r.p.lso(s.t))
    error, pid2, epoch2 = r.p.init_pid(s.x)
    r.note('super user begins anew', [error, pid2 == pid, epoch2 > epoch])
    r.note('stable', r.p.wait_lso(s.t, 2))
    r.note('read', [v for b in r.p.fetch(s.t, isolation=k.READ_COMMITTED)['batches'] if not b['control'] for _, v in b['records']
                    if (b['pid'], b['base']) not in r.p.fetch(s.t, isolation=k.READ_COMMITTED)['aborted']])


@scenario('authz-txn-other-principal', 'a transactional id belongs to whoever has the right: another principal fences and ends')
def _(r):
    s = Stage(r)
    pid, epoch = opened(s)
    bob = Login(r, 'bob')
    only_acls(r, *(acl(kind, name, 'WRITE', who=who) for kind, name in (('txn', s.x), ('topic', s.t)) for who in ('alice', 'bob')))
    r.note('bob writes', bob.produce(s.t, k.batch([b'y'], pid, epoch, 1, transactional=True), txn_id=s.x)[0])
    r.note('bob commits', bob.end_txn(s.x, pid, epoch, True)[0])
    r.note('stable', r.p.wait_lso(s.t, 3))
    error, pid2, epoch2 = bob.init_pid(s.x)
    r.note('bob begins', [error, pid2 == pid, epoch2 - epoch])
    r.note('alice', s.u.end_txn(s.x, pid, epoch, False)[0])


@scenario('authz-txn-offsets-right-lost', 'READ on the group lost inside a transaction: the pending offsets are committed by EndTxn all the same')
def _(r):
    s = Stage(r)
    pid, epoch = opened(s)
    s.grant('txn WRITE + group READ + topic READ')
    r.note('offsets', [s.u.add_offsets(s.x, pid, epoch, s.g), s.u.txn_offset_commit(s.x, s.g, pid, epoch, {(s.t, 0): 5})])
    s.grant('txn WRITE')
    r.note('more', s.u.txn_offset_commit(s.x, s.g, pid, epoch, {(s.t, 0): 6}))
    r.note('commit', s.u.end_txn(s.x, pid, epoch, True)[0])
    r.note('committed', wait(lambda: r.p.offset_fetch(s.g, {s.t: [0]}), lambda o: o[(s.t, 0)][1] == 5))


@scenario('authz-txn-borrowed-id', "a batch of a foreign open transaction under one's own transactional id: only the first batch of a transaction is verified")
def _(r):
    s = Stage(r)
    coordinate(s)
    pid, epoch = r.begin(s.x, s.t)
    s.grant('txn:own WRITE + topic WRITE')
    own = r.name('own')

    def write(sequence, txn):
        return s.u.produce(s.t, k.batch([b'y'], pid, epoch, sequence, transactional=True), txn_id=txn)[0]
    r.note('under the foreign id', write(0, s.x))
    r.note('first, under the own id', write(0, own))
    r.note('by its owner', r.p.produce(s.t, k.batch([b'x'], pid, epoch, 0, transactional=True), txn_id=s.x)[0])
    r.note('next, under the own id', write(1, own))
    r.note('end under the own id', s.u.end_txn(own, pid, epoch, True)[0])
    r.note('stable', r.p.lso(s.t))


authz('internal-topics', 'internal topics obey ACLs as others do for reading; writing to them needs more than a right',
      ('', 'topic:__transaction_state READ', 'topic:* ALL'),
      lambda s: [[e, internal] for e, internal in [(t['error_code'], t['is_internal']) for t in ask(
          s.u, 'Metadata', 9, topics=[dict(name='__transaction_state')], allow_auto_topic_creation=False)['topics']]] + [
          s.u.fetch('__transaction_state', max_wait_ms=0)['error'], s.u.produce('__transaction_state', k.batch([b'x']))[0]], coordinate)

# ------------------------------------------------------------ the cluster

authz('acls', 'DescribeAcls: DESCRIBE on the cluster; CreateAcls and DeleteAcls: ALTER; else 31',
      ('', 'cluster DESCRIBE', 'cluster ALTER', 'cluster ALL', 'topic ALL'),
      lambda s: [describe_acls(s.u)[0], create_acls(s.u, [acl('topic', s.r.name('y'), 'READ', who='bob')] * 2),
                 [e for e, _ in delete_acls(s.u, dict(kind='topic', name=s.r.name('y')), dict(kind='group', name=s.r.name('y')))]])
api('describe-quotas', 'DescribeClientQuotas: DESCRIBE_CONFIGS on the cluster', ('', 'cluster DESCRIBE', 'cluster DESCRIBE_CONFIGS'), 'DescribeClientQuotas', 1,
    lambda s: dict(components=[], strict=False))
api('alter-quotas', 'AlterClientQuotas: ALTER_CONFIGS on the cluster', ('', 'cluster ALTER', 'cluster ALTER_CONFIGS'), 'AlterClientQuotas', 1,
    lambda s: dict(entries=[dict(entity=[dict(entity_type='user', entity_name=s.r.name('u'))], ops=[dict(key='producer_byte_rate', value=1e6, remove=False)])],
                   validate_only=True))
api('describe-scram', 'DescribeUserScramCredentials: DESCRIBE on the cluster', ('', 'cluster DESCRIBE', 'cluster ALTER'), 'DescribeUserScramCredentials', 0,
    lambda s: dict(users=[dict(name=s.r.name('nobody'))]))
api('alter-scram', 'AlterUserScramCredentials: ALTER on the cluster', ('', 'cluster ALTER_CONFIGS', 'cluster ALTER'), 'AlterUserScramCredentials', 0,
    lambda s: dict(deletions=[dict(name=s.r.name('nobody'), mechanism=MECHANISMS['SCRAM-SHA-256'])], upsertions=[]))
api('log-dirs', 'DescribeLogDirs: DESCRIBE on the cluster, else 31 at the top', ('', 'cluster DESCRIBE'), 'DescribeLogDirs', 4, lambda s: dict(topics=[]))
api('alter-log-dirs', 'AlterReplicaLogDirs: ALTER on the cluster', ('', 'topic ALTER', 'cluster ALTER'), 'AlterReplicaLogDirs', 2,
    lambda s: dict(dirs=[dict(path='/nowhere', topics=[dict(name=s.t, partitions=[0])])]))
api('elect-leaders', 'ElectLeaders: ALTER on the cluster', ('', 'topic ALTER', 'cluster ALTER'), 'ElectLeaders', 2,
    lambda s: dict(election_type=0, topic_partitions=[dict(topic=s.t, partitions=[0])], timeout_ms=5000))
api('alter-reassignments', 'AlterPartitionReassignments: ALTER on the cluster', ('', 'topic ALTER', 'cluster ALTER'), 'AlterPartitionReassignments', 0,
    lambda s: dict(timeout_ms=5000, topics=[dict(name=s.t, partitions=[dict(partition_index=0, replicas=None)])]))
api('list-reassignments', 'ListPartitionReassignments: DESCRIBE on the cluster', ('', 'topic DESCRIBE', 'cluster DESCRIBE'), 'ListPartitionReassignments', 0,
    lambda s: dict(timeout_ms=5000, topics=None))
api('describe-quorum', 'DescribeQuorum: DESCRIBE on the cluster', ('', 'cluster DESCRIBE'), 'DescribeQuorum', 1,
    lambda s: dict(topics=[dict(topic_name='__cluster_metadata', partitions=[dict(partition_index=0)])]))
api('update-features', 'UpdateFeatures: ALTER on the cluster', ('', 'cluster ALTER_CONFIGS', 'cluster ALTER'), 'UpdateFeatures', 1,
    lambda s: dict(timeout_ms=5000, feature_updates=[dict(feature='no.such.feature', max_version_level=1, upgrade_type=1)], validate_only=True))
api('list-config-resources', 'ListConfigResources: DESCRIBE_CONFIGS on the cluster', ('', 'cluster DESCRIBE', 'cluster DESCRIBE_CONFIGS'),
    'ListConfigResources', 1,
    lambda s: dict(resource_types=[]))


@scenario('authz-sensitive-configs', 'DescribeConfigs of a broker names secrets as sensitive and gives no value, to nobody')
def _(r):
    node = ask(r.p, 'DescribeCluster', 0)['brokers'][0]['broker_id']
    keys = ['ssl.keystore.key', 'ssl.keystore.password', 'ssl.key.password', 'ssl.truststore.password', 'sasl.jaas.config', 'super.users', 'ssl.keystore.type',
            'listener.name.sasl.plain.sasl.jaas.config', 'listener.name.tls.ssl.keystore.key', 'listener.name.sasltls.ssl.keystore.location']
    a = ask(r.p, 'DescribeConfigs', 4, resources=[dict(resource_type=4, resource_name=str(node), configuration_keys=keys)], include_synonyms=False,
            include_documentation=False)
    r.note('configs',
           sorted([c['name'], 'sensitive' if c['is_sensitive'] else 'open', 'value' if c['value'] else 'no value'] for c in a['results'][0]['configs']))


for _kill in (True, False):
    @scenario('authz-restart-' + ('killed' if _kill else 'stopped'), 'ACLs, SCRAM users and quotas outlive a restart', needs=('restart',))
    def _(r, kill=_kill):
        s = Stage(r)
        user = r.name('u')
        scram_user(r, user, 'pw')
        only_acls(r, acl('topic', s.t, 'READ', who=user), acl('topic', s.t, 'WRITE', who=user, permission='deny', pattern='prefixed'))
        r.note('quota', errors_in(ask(r.p, 'AlterClientQuotas', 1, validate_only=False, entries=[dict(
            entity=[dict(entity_type='user', entity_name=user)], ops=[dict(key='producer_byte_rate', value=1e6, remove=False)])])))
        r.restart(kill)
        assert r.p.wait_topic(s.t)
        r.note('acls', describe_acls(r.p))
        u = Login(r, user, 'pw', 'SCRAM-SHA-256')
        r.note('fetch', u.fetch(s.t, max_wait_ms=0)['error'])
        r.note('produce', u.produce(s.t, k.batch([b'x']))[0])
        a = ask(r.p, 'DescribeClientQuotas', 1, strict=True, components=[dict(entity_type='user', match_type=0, match=user)])
        r.note('quotas', [(v['key'], v['value']) for e in a['entries'] for v in e['values']])
