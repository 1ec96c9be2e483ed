"""The rights that the requests of share groups need."""
from _sec import Login, Stage, errors_in
from _share import ACCEPT, Queue, brief, state_key
from scenario import scenario


def with_rights(stage, queue, grants, step):
    """Notes a step that alice takes with each set of rights."""
    stage.t = queue.topic
    for grant in grants:
        stage.grant(grant)
        stage.r.p = stage.u
        queue.note(grant or 'nothing', step())
        stage.r.p = stage.root


@scenario('authz-share-members', 'ShareGroupHeartbeat and ShareGroupDescribe')
def _(r):
    s, q = Stage(r, topic=False), Queue(r, start=None)
    q.join()
    with_rights(s, q, ('', 'group DESCRIBE + topic DESCRIBE', 'group READ', 'group READ + topic DESCRIBE'),
                lambda: [q.heartbeat('a', 0)['error_code'], q.heartbeat('a', 3)['error_code'], q.describe(include_authorized_operations=True)])


@scenario('authz-share-fetch', 'ShareFetch and ShareAcknowledge, also in a session that is open')
def _(r):
    s, q = Stage(r, topic=False), Queue(r)
    q.produce(1, 1)
    a = q.consumer()
    a.connection = Login(r).conn
    with_rights(s, q, ('', 'group DESCRIBE + topic READ', 'group READ + topic DESCRIBE', 'group READ + topic READ'), lambda: brief(a.fetch(max_records=1)))
    with_rights(s, q, ('topic READ', 'group READ'),
                lambda: [brief(a.fetch(partitions=())), brief(a.fetch((0, 0, ACCEPT))), brief(a.acknowledge((0, 0, ACCEPT)))])
    q.note('stored', q.stored())


@scenario('authz-share-offsets', 'describing, altering and deleting the offsets of a share group')
def _(r):
    s, q = Stage(r, topic=False), Queue(r)
    grants = ('', 'group DESCRIBE', 'group READ + topic DESCRIBE', 'group READ + topic READ', 'group DELETE + topic DESCRIBE', 'group DELETE + topic READ')
    with_rights(s, q, grants, lambda: [q.offsets(), q.offsets({q.topic: [0]}), q.alter({0: 0}), q.delete_offsets(q.topic)])


@scenario('authz-share-state', 'the share coordinator serves only brokers')
def _(r):
    s, q = Stage(r, topic=False), Queue(r, start=None)
    apis = ('InitializeShareGroupState', 'ReadShareGroupState', 'WriteShareGroupState', 'ReadShareGroupStateSummary', 'DeleteShareGroupState')
    with_rights(s, q, ('group ALL + topic ALL', 'cluster CLUSTER_ACTION'),
                lambda: [q.find(state_key(q.group, q.id)), *(errors_in(q.state(api)) for api in apis)])
