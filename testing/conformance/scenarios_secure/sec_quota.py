"""Client quotas as clients see them, and limits on connections. Times are noted only as none or some."""
import time

import kprobe as k
from scenario import scenario
from _sec import (Link, Login, Stage, acl, ask, context, errors_in, only_acls, outcome, scram_user, wait, PLAINTEXT, SASL, TLS)

USER, CLIENT = 'user', 'client-id'


def alter(r, entity, **ops):
    """Set (None: remove) quotas of an entity, {type: name, None for the default}, and wait until they are known."""
    a = ask(r.p, 'AlterClientQuotas', 1, validate_only=False, entries=[dict(
        entity=[dict(entity_type=t, entity_name=n) for t, n in entity.items()],
        ops=[dict(key=n, value=v or 0.0, remove=v is None) for n, v in ops.items()])])
    wanted = {n: v for n, v in ops.items() if v is not None}
    wait(lambda: described(r, entity), lambda d: all(d.get(n) == v for n, v in wanted.items()) and not [
        n for n, v in ops.items() if v is None and n in d])
    return errors_in(a)


def described(r, entity):
    a = ask(r.p, 'DescribeClientQuotas', 1, strict=True, components=[
        dict(entity_type=t, match_type=1 if n is None else 0, match=n) for t, n in entity.items()])
    return {v['key']: v['value'] for e in a['entries'] or [] for v in e['values']}


class Quotas:
    """Quotas that go when the scenario ends."""

    def __init__(self, r):
        self.r, self.made = r, []

    def __enter__(self):
        return self

    def set(self, entity, **ops):
        self.made.append((entity, ops))
        return alter(self.r, entity, **ops)

    def __exit__(self, *_):
        for entity, ops in self.made:
            alter(self.r, entity, **{n: None for n in ops})


def some(ms):
    return 'throttled' if ms > 0 else 'not throttled'


def produce(u, t, size=5000, acks=-1, version=9):
    P = k.ProduceRequest
    part = P.TopicProduceData.PartitionProduceData(index=0, records=k.batch([b'x' * size]))
    a = u.conn.call(P[version](transactional_id=None, acks=acks, timeout_ms=5000, topic_data=[P.TopicProduceData(name=t, partition_data=[part])]))
    return [k.error_name(a.responses[0].partition_responses[0].error_code), some(a.throttle_time_ms)]


def fetch(u, t):
    F = k.FetchRequest
    part = F.FetchTopic.FetchPartition(partition=0, current_leader_epoch=-1, fetch_offset=0, last_fetched_epoch=-1, log_start_offset=-1,
                                       partition_max_bytes=1 << 20)
    a = u.conn.call(F[11](replica_id=-1, max_wait_ms=0, min_bytes=0, max_bytes=1 << 20, isolation_level=0, session_id=0, session_epoch=-1,
                          topics=[F.FetchTopic(topic=t, partitions=[part])], forgotten_topics_data=[], rack_id=''))
    p = a.responses[0].partitions if a.responses else []
    return [k.error_name(a.error_code), some(a.throttle_time_ms), sum(len(x.records or b'') > 0 for x in p)]


def login(s, client='kprobe'):
    """A user of this scenario alone: what a quota has measured outlives the quota."""
    if not hasattr(s, 'who'):
        s.who = s.r.name('alice')
        scram_user(s.r, s.who, 'pw')
        only_acls(s.r, *(acl('topic', s.t, op, who=s.who) for op in ('READ', 'WRITE')), acl('cluster', 'kafka-cluster', 'CREATE', who=s.who))
    return Login(s.r, s.who, 'pw', 'SCRAM-SHA-256', client_id=client)


@scenario('quota-none', 'without a quota throttle_time_ms is 0')
def _(r):
    s = Stage(r)
    u = login(s)
    r.note('produce', [produce(u, s.t) for _ in range(3)])
    r.note('fetch', fetch(u, s.t))


@scenario('quota-produce', 'producer_byte_rate: what is too much is written and answered at once with a throttle time; then the connection is silent')
def _(r):
    s = Stage(r)
    u, v = login(s), login(s)
    with Quotas(r) as q:
        r.note('set', q.set({USER: s.who}, producer_byte_rate=100.0))
        began = time.time()
        r.note('produce', produce(u, s.t))
        r.note('answered at once', time.time() - began < 1)
        r.note('written', r.p.hw(s.t))
        u.conn.socket.settimeout(0.5)
        r.note('next request', outcome(lambda: u.list_offset(s.t)))
        r.note('another connection, another request', v.list_offset(s.t))
        r.note('another connection, produce', produce(v, s.t))
    r.note('removed', described(r, {USER: s.who}))


@scenario('quota-produce-acks-0', 'producer_byte_rate with acks 0: nothing is answered, the connection is silent all the same')
def _(r):
    s = Stage(r)
    u = login(s)
    with Quotas(r) as q:
        q.set({USER: s.who}, producer_byte_rate=100.0)
        P = k.ProduceRequest
        part = P.TopicProduceData.PartitionProduceData(index=0, records=k.batch([b'x' * 5000]))
        u.conn.send(P[9](transactional_id=None, acks=0, timeout_ms=5000, topic_data=[P.TopicProduceData(name=s.t, partition_data=[part])]))
        r.note('written', wait(lambda: r.p.hw(s.t), lambda n: n == 1))
        u.conn.socket.settimeout(0.5)
        r.note('next request', outcome(lambda: u.list_offset(s.t)))


@scenario('quota-fetch', 'consumer_byte_rate: an answer that would be too much comes at once without records, with a throttle time')
def _(r):
    s = Stage(r)
    r.p.produce(s.t, k.batch([b'x' * 20000]))
    u = login(s)
    with Quotas(r) as q:
        q.set({USER: s.who}, consumer_byte_rate=100.0)
        began = time.time()
        r.note('fetch', fetch(u, s.t))
        r.note('answered at once', time.time() - began < 1)
        u.conn.socket.settimeout(0.5)
        r.note('next request', outcome(lambda: u.list_offset(s.t)))
    r.note('without the quota', fetch(login(s), s.t))


@scenario('quota-request-percentage', 'request_percentage: any request of the client counts, the throttle time is a second at most')
def _(r):
    s = Stage(r)
    u = login(s)
    with Quotas(r) as q:
        q.set({USER: s.who}, request_percentage=0.001)
        L = k.ListOffsetsRequest
        part = L.ListOffsetsTopic.ListOffsetsPartition(partition_index=0, current_leader_epoch=-1, timestamp=-1)
        times = []
        for _ in range(3):
            times.append(u.conn.call(L[5](replica_id=-1, isolation_level=0, topics=[L.ListOffsetsTopic(name=s.t, partitions=[part])])).throttle_time_ms)
        r.note('some throttle time', max(times) > 0)
        r.note('at most a second', max(times) <= 1000)


@scenario('quota-precedence', 'the quota of user and client id goes before that of the user, that before the default user, that before the client id')
def _(r):
    s = Stage(r)
    client = r.name('app')
    login(s)
    LOW, HIGH = 100.0, 1e9
    steps = (('client id', {CLIENT: client}, LOW), ('default user', {USER: None}, HIGH), ('user', {USER: s.who}, LOW),
             ('user and default client id', {USER: s.who, CLIENT: None}, HIGH), ('user and client id', {USER: s.who, CLIENT: client}, LOW))
    with Quotas(r) as q:
        for label, entity, rate in steps:
            q.set(entity, producer_byte_rate=rate)
            r.note('+ %s %s' % (label, 'low' if rate == LOW else 'high'), produce(login(s, client=client), s.t)[1])


@scenario('quota-others-unharmed', 'the quota of a user is no matter of another user')
def _(r):
    s = Stage(r)
    u = login(s)
    with Quotas(r) as q:
        q.set({USER: s.who}, producer_byte_rate=100.0)
        r.note('alice', produce(u, s.t))
        r.note('root', produce(Login(r, 'root'), s.t))
        r.note('ANONYMOUS', produce(r.p, s.t))


@scenario('quota-describe', 'quotas are described by entity; the default is an entity without a name')
def _(r):
    u, c = r.name('u'), r.name('c')
    with Quotas(r) as q:
        for entity in ({USER: u}, {CLIENT: c}, {USER: u, CLIENT: c}, {USER: u, CLIENT: None}):
            r.note('set', q.set(entity, producer_byte_rate=1000.0, consumer_byte_rate=2000.0, request_percentage=50.0))
            r.note('described', described(r, entity))
        a = ask(r.p, 'DescribeClientQuotas', 1, strict=False, components=[dict(entity_type=USER, match_type=0, match=u)])
        r.note('user, not strict', sorted(sorted([x['entity_type'], x['entity_name'] or 'default'] for x in e['entity']) for e in a['entries']))
        a = ask(r.p, 'DescribeClientQuotas', 1, strict=True,
                components=[dict(entity_type=USER, match_type=2, match=None), dict(entity_type=CLIENT, match_type=2, match=None)])
        r.note('user and client, any', len([e for e in a['entries'] if any(x['entity_name'] == u for x in e['entity'])]))


@scenario('quota-controller-mutations', 'controller_mutation_rate: CreateTopics 6 and later refuse with THROTTLING_QUOTA_EXCEEDED, 5 does it and throttles')
def _(r):
    s = Stage(r)
    login(s)
    with Quotas(r) as q:
        q.set({USER: s.who}, controller_mutation_rate=0.01)

        def create(version, base, partitions=20):
            u = login(s)
            C = k.CreateTopicsRequest
            t = C.CreatableTopic(name=r.name(base), num_partitions=partitions, replication_factor=1, assignments=[], configs=[])
            a = u.conn.call(C[version](topics=[t], timeout_ms=5000, validate_only=False))
            return [k.error_name(a.topics[0].error_code), some(a.throttle_time_ms)]
        r.note('v6, first', create(6, 'a'))
        r.note('v6, next', create(6, 'b', 1))
        r.note('v5, next', create(5, 'c', 1))


@scenario('quota-validate-only', 'AlterClientQuotas with validate_only changes nothing; a byte rate is a whole number, other rates need not be')
def _(r):
    u = r.name('u')
    for key in ('producer_byte_rate', 'consumer_byte_rate', 'request_percentage', 'controller_mutation_rate'):
        a = ask(r.p, 'AlterClientQuotas', 1, validate_only=True, entries=[dict(entity=[dict(entity_type=USER, entity_name=u)],
                                                                             ops=[dict(key=key, value=20.5, remove=False)])])
        r.note(key + ' 20.5', errors_in(a))
    a = ask(r.p, 'AlterClientQuotas', 1, validate_only=True, entries=[dict(entity=[dict(entity_type=USER, entity_name=u)],
                                                                         ops=[dict(key='producer_byte_rate', value=1.0, remove=False)])])
    r.note('answer', errors_in(a))
    r.note('described', described(r, {USER: u}))


# ------------------------------------------------------------ connections

def configure(r, name, value):
    """A setting for all brokers (None: back to what it was)."""
    a = ask(r.p, 'IncrementalAlterConfigs', 1, validate_only=False, resources=[dict(resource_type=4, resource_name='', configs=[
        dict(name=name, config_operation=0 if value is not None else 1, value=value)])])
    return errors_in(a)


def alive(link):
    return outcome(lambda: link.versions())


@scenario('limit-connections-per-address', 'max.connections.per.ip.overrides: a connection above the limit of its address is closed at once, on any listener')
def _(r):
    def attempt(offset=PLAINTEXT, source='127.0.0.3', tls=None):
        try:
            link = Link(r, offset, source=source, tls=tls)
        except OSError:
            return None, 'CONNECTION_CLOSED'
        return link, alive(link)

    def probe():
        links = [attempt(source='127.0.0.3') for _ in range(3)]
        for link, _ in links:
            if link:
                link.close()
        return [a for _, a in links]
    try:
        r.note('set', configure(r, 'max.connections.per.ip.overrides', '127.0.0.3:2'))
        wait(probe, lambda a: a[2] != 'NONE', 5)
        wait(lambda: attempt(), lambda a: a[1] == 'NONE' and (a[0].close() or True), 5)
        time.sleep(0.2)
        links = [attempt() for _ in range(2)]
        r.note('two', [a for _, a in links])
        r.note('third', attempt()[1])
        r.note('third, TLS', attempt(TLS, tls=context())[1] != 'NONE')
        r.note('another address', attempt(source='127.0.0.5')[1])
        r.note('the two still live', [alive(link) for link, _ in links])
        links[0][0].close()
        r.note('after one has gone', wait(attempt, lambda a: a[1] == 'NONE', 5)[1])
    finally:
        configure(r, 'max.connections.per.ip.overrides', None)


@scenario('limit-failed-logins-counted', 'refused logins do not use up the connections of an address for ever')
def _(r):
    for _ in range(30):
        link = Link(r, SASL)
        link.handshake('PLAIN')
        link.send(k.ApiVersionsRequest[0]())
        link.close()
    u = Login(r)
    r.note('then', u.conn.serves())
