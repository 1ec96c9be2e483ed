"""The ACL APIs, and what an ACL means (StandardAuthorizer)."""
import os

import kprobe as k
from scenario import Skip, scenario
from _sec import (Login, Stage, acl, ask, create_acls, delete_acls, describe_acls, errors_in, only_acls, outcome, wait)


def seen(r, **wanted):
    return describe_acls(r.p, **wanted)


def settled(r, wanted):
    """Wait until the broker has as many ACLs as wanted, then all of them."""
    return wait(lambda: seen(r)[1], lambda a: len(a) == wanted)


# ------------------------------------------------------------ the APIs

@scenario('acl-create-describe', 'an ACL of every resource type, literal and prefixed, is described as it was made')
def _(r):
    only_acls(r)
    acls = [acl(kind, 'kafka-cluster' if kind == 'cluster' else r.name('x'), 'DESCRIBE', pattern=p)
            for kind in ('topic', 'group', 'cluster', 'txn', 'token', 'user') for p in ('literal', 'prefixed')]
    r.note('create', create_acls(r.p, acls))
    r.note('described', settled(r, len(acls)))


@scenario('acl-create-versions', 'CreateAcls, DescribeAcls and DeleteAcls in each version')
def _(r):
    for v in (1, 2, 3):
        only_acls(r)
        a = acl('topic', r.name('x'), 'READ', pattern='prefixed')
        r.note('create v%d' % v, create_acls(r.p, [a], version=v))
        settled(r, 1)
        r.note('describe', describe_acls(r.p, version=v))
        r.note('delete', delete_acls(r.p, dict(kind='topic', name=r.name('x')), version=v))


@scenario('acl-create-operations', 'every operation may stand on every resource type, also where nothing asks for it')
def _(r):
    only_acls(r)
    for op in ('ALL', 'READ', 'WRITE', 'CREATE', 'DELETE', 'ALTER', 'DESCRIBE', 'CLUSTER_ACTION', 'DESCRIBE_CONFIGS', 'ALTER_CONFIGS',
               'IDEMPOTENT_WRITE', 'CREATE_TOKENS', 'DESCRIBE_TOKENS', 'TWO_PHASE_COMMIT'):
        r.note(op, create_acls(r.p, [acl('topic', r.name('x'), op), acl('cluster', 'kafka-cluster', op), acl('txn', r.name('x'), op, permission='deny')]))
    only_acls(r)


@scenario('acl-create-again', 'an ACL that exists, or stands twice in a request, is NONE each time and made once')
def _(r):
    only_acls(r)
    a, b = acl('topic', r.name('x'), 'READ'), acl('topic', r.name('y'), 'READ')
    r.note('first', create_acls(r.p, [a]))
    r.note('again', create_acls(r.p, [a, b, b]))
    r.note('described', settled(r, 2))


INVALID = (
    ('kind any', dict(kind='any')), ('kind unknown', dict(kind='unknown')), ('kind 99', dict(kind=99)),
    ('pattern any', dict(pattern='any')), ('pattern match', dict(pattern='match')), ('pattern unknown', dict(pattern='unknown')),
    ('pattern 9', dict(pattern=9)), ('operation ANY', dict(operation='ANY')), ('operation UNKNOWN', dict(operation='UNKNOWN')),
    ('operation 99', dict(operation=99)), ('permission any', dict(permission='any')), ('permission unknown', dict(permission='unknown')),
    ('permission 9', dict(permission=9)), ('name empty', dict(name='')), ('cluster of another name', dict(kind='cluster', name='other')),
    ('cluster *', dict(kind='cluster', name='*')), ('principal without a colon', dict(who='alice', bare=True)),
    ('principal empty', dict(who='', bare=True)), ('host empty', dict(host='')), ('CIDR without a length', dict(host='10.0.0.0/')),
    ('CIDR of 33 bits', dict(host='10.0.0.0/33')), ('CIDR of a name', dict(host='localhost/8')), ('CIDR of -1', dict(host='10.0.0.0/-1')),
    ('CIDR of three parts', dict(host='10.0.0/8')), ('CIDR of 129 bits', dict(host='::1/129')))


@scenario('acl-create-invalid', 'ACLs that cannot be: INVALID_REQUEST, each by itself or the request as a whole')
def _(r):
    only_acls(r)
    for label, odd in INVALID:
        a = dict(dict(kind='topic', name='x', operation='READ', who='User:alice', permission='allow', pattern='literal', host='*'), **odd)
        row = (a['kind'], a['name'], a['pattern'], a['who'], a['host'], a['operation'], a['permission'])
        r.attempt(label, lambda: create_acls(r.p, [row]))
    r.note('made', seen(r))


@scenario('acl-create-unusual', 'ACLs that may be: odd principals, hosts that are names or networks, names no topic could have')
def _(r):
    only_acls(r)
    for label, a in (('principal of another type', acl('topic', 'x', 'READ', who='Group:g')), ('principal User:', acl('topic', 'x', 'READ', who='User:')),
                     ('two colons', acl('topic', 'x', 'READ', who='User:a:b')), ('lower case type', acl('topic', 'x', 'READ', who='user:alice')),
                     ('host a name', acl('topic', 'x', 'READ', host='localhost')), ('host a network', acl('topic', 'x', 'READ', host='10.1.2.3/8')),
                     ('host IPv6', acl('topic', 'x', 'READ', host='::1/128')), ('prefixed *', acl('topic', '*', 'READ', pattern='prefixed')),
                     ('prefixed cluster', acl('cluster', 'kafka-cluster', 'ALTER', pattern='prefixed')), ('blanks', acl('topic', 'a b/c', 'READ')),
                     ('long', acl('topic', 'n' * 300, 'READ'))):
        r.note(label, outcome(lambda: create_acls(r.p, [a])))
    r.note('made', [(a[1][:20], a[2], a[3], a[4]) for a in settled(r, 11)])


@scenario('acl-create-mixed', 'of a request with good and bad ACLs the good ones are made')
def _(r):
    only_acls(r)
    good, bad = acl('topic', r.name('good'), 'READ'), acl('topic', '', 'READ')
    r.note('answers', create_acls(r.p, [bad, good, acl('cluster', 'x', 'ALTER'), acl('group', r.name('good'), 'READ')]))
    r.note('made', settled(r, 2))
    r.note('none', create_acls(r.p, []))


@scenario('acl-create-principal-null', 'a host or principal that is null closes the connection')
def _(r):
    good = acl('topic', 'x', 'READ')
    for label, i in (('principal', 3), ('host', 4), ('name', 1)):
        row = list(good)
        row[i] = None
        try:
            r.attempt(label, lambda: create_acls(r.p, [tuple(row)]))
        except Exception as e:  # noqa: BLE001 - the schema may refuse to write it
            r.note(label, 'not sent' if not isinstance(e, ConnectionError) else 'closed')
    only_acls(r)


@scenario('acl-create-many', 'a thousand ACLs in one request')
def _(r):
    only_acls(r)
    errors = create_acls(r.p, [acl('topic', '%s-%04d' % (r.name('x'), i), 'READ') for i in range(1000)])
    r.note('errors', sorted(set(errors)))
    r.note('described', len(settled(r, 1000)))
    r.note('deleted', [(e, len(a)) for e, a in delete_acls(r.p, dict(kind='topic', who='alice'))])
    r.note('left', len(settled(r, 0)))


def furnish(r):
    """A dozen ACLs: literal, prefixed, wildcard, of two people."""
    only_acls(r, acl('topic', 'ab', 'READ'), acl('topic', 'ab', 'WRITE', permission='deny'), acl('topic', 'a', 'READ', pattern='prefixed'),
              acl('topic', 'ab', 'READ', pattern='prefixed', who='bob'), acl('topic', 'abc', 'READ', pattern='prefixed'), acl('topic', '*', 'DESCRIBE'),
              acl('topic', 'other', 'READ', host='10.0.0.1'), acl('group', 'ab', 'READ'), acl('group', '*', 'ALL', who='bob'),
              acl('cluster', 'kafka-cluster', 'ALTER', who='bob'), acl('txn', 'ab', 'WRITE'), acl('topic', '*', 'READ', pattern='prefixed'))


FILTERS = (
    ('everything', {}), ('topics', dict(kind='topic')), ('name, any pattern', dict(kind='topic', name='ab')),
    ('name, literal', dict(kind='topic', name='ab', pattern='literal')), ('name, prefixed', dict(kind='topic', name='ab', pattern='prefixed')),
    ('match', dict(kind='topic', name='ab', pattern='match')), ('match, no name', dict(kind='topic', pattern='match')),
    ('match of *', dict(kind='topic', name='*', pattern='match')), ('match of a', dict(kind='topic', name='a', pattern='match')),
    ('match, any type', dict(name='ab', pattern='match')), ('* literal', dict(kind='topic', name='*', pattern='literal')),
    ('* any', dict(kind='topic', name='*')), ('name empty', dict(kind='topic', name='')), ('all prefixed', dict(pattern='prefixed')),
    ('of bob', dict(who='bob')), ('of nobody', dict(who='carol')), ('of User:*', dict(who='User:*')), ('host *', dict(kind='topic', host='*')),
    ('host 10.0.0.1', dict(host='10.0.0.1')), ('READ', dict(kind='topic', operation='READ')), ('ALL is not any', dict(operation='ALL')),
    ('deny', dict(permission='deny')),
    ('all together', dict(kind='topic', name='ab', pattern='literal', who='alice', host='*', operation='WRITE', permission='deny')))


@scenario('acl-describe-filters', 'what each filter finds: null is anything, ANY is any pattern, MATCH is what would apply to the name')
def _(r):
    furnish(r)
    for label, f in FILTERS:
        error, acls = describe_acls(r.p, **f)
        r.note(label, [error] + [' '.join((a[0], a[2], a[1], a[3][5:], a[5])) for a in acls])


@scenario('acl-describe-invalid', 'filters that cannot be')
def _(r):
    furnish(r)
    for label, f in (('kind unknown', dict(kind='unknown')), ('kind 99', dict(kind=99)), ('pattern unknown', dict(pattern='unknown')),
                     ('pattern 9', dict(pattern=9)),
                     ('operation UNKNOWN', dict(operation='UNKNOWN')), ('operation 99', dict(operation=99)), ('permission unknown', dict(permission='unknown')),
                     ('host empty', dict(host=''))):
        r.attempt(label, lambda: [describe_acls(r.p, **f)[0], len(describe_acls(r.p, **f)[1])])


@scenario('acl-describe-grouped', 'DescribeAcls has one entry per resource and pattern, with its ACLs inside')
def _(r):
    only_acls(r, acl('topic', 'x', 'READ'), acl('topic', 'x', 'WRITE'), acl('topic', 'x', 'READ', who='bob'), acl('topic', 'x', 'READ', pattern='prefixed'))
    a = ask(r.p, 'DescribeAcls', 3, resource_type_filter=1, resource_name_filter=None, pattern_type_filter=1, principal_filter=None,
            host_filter=None, operation=1, permission_type=1)
    r.note('entries', sorted((x['resource_name'], x['pattern_type'], len(x['acls'])) for x in a['resources']))


@scenario('acl-delete-filters', 'DeleteAcls deletes what a filter finds and reports it; filters of one request overlap')
def _(r):
    furnish(r)
    r.note('match', delete_acls(r.p, dict(kind='topic', name='ab', pattern='match', who='alice')))
    settled(r, 8)
    r.note('left', [a[:4] for a in seen(r)[1]])
    r.note('overlapping', [(e, len(a)) for e, a in delete_acls(r.p, dict(kind='topic'), dict(kind='topic', name='abc'), dict(who='carol'))])
    r.note('left', [a[:4] for a in settled(r, 4)])
    r.note('again', delete_acls(r.p, dict(kind='topic')))
    r.note('everything', [(e, len(a)) for e, a in delete_acls(r.p, {})])
    r.note('left', settled(r, 0))
    r.note('no filter', delete_acls(r.p))


@scenario('acl-delete-invalid', 'filters that cannot be delete nothing, in themselves or in the whole request')
def _(r):
    furnish(r)
    for label, f in (('kind unknown', dict(kind='unknown')), ('kind 99', dict(kind=99)), ('pattern unknown', dict(pattern='unknown')),
                     ('pattern 9', dict(pattern=9)),
                     ('operation UNKNOWN', dict(operation='UNKNOWN')), ('permission unknown', dict(permission='unknown'))):
        r.attempt(label, lambda: delete_acls(r.p, f))
    r.note('left', len(seen(r)[1]))


@scenario('acl-delete-twice-in-request', 'the same ACL found by two filters is reported by both')
def _(r):
    only_acls(r, acl('topic', 'x', 'READ'))
    r.note('answer', delete_acls(r.p, dict(kind='topic', name='x'), dict(kind='topic', name='x')))
    r.note('left', settled(r, 0))


@scenario('acl-outlives-topic', 'an ACL needs no topic and outlives it')
def _(r):
    s = Stage(r)
    s.grant('topic DESCRIBE')
    r.note('before', s.u.list_offset(s.t)[0])
    r.note('delete', r.p.delete_topic(s.t))
    wait(lambda: r.p.list_offset(s.t)[0], lambda e: e == 'UNKNOWN_TOPIC_OR_PARTITION')
    r.note('gone', s.u.list_offset(s.t)[0])
    r.topic('t')
    r.note('a new topic of the name', s.u.list_offset(s.t)[0])


# ------------------------------------------------------------ who may what

def may(u, t, op):
    """Whether the user may do ``op`` on a topic, by a request that asks for just that."""
    if op == 'DESCRIBE':
        error = u.list_offset(t)[0]
    elif op == 'READ':
        error = u.fetch(t, max_wait_ms=0)['error']
    elif op == 'WRITE':
        error = u.produce(t, k.batch([b'x']))[0]
    elif op == 'DESCRIBE_CONFIGS':
        error = errors_in(ask(u, 'DescribeConfigs', 4, resources=[dict(resource_type=2, resource_name=t, configuration_keys=[])],
                              include_synonyms=False, include_documentation=False))[-1]
    elif op == 'ALTER_CONFIGS':
        error = errors_in(ask(u, 'IncrementalAlterConfigs', 1, validate_only=True, resources=[dict(resource_type=2, resource_name=t, configs=[
            dict(name='retention.ms', config_operation=0, value='86400000')])]))[-1]
    elif op == 'ALTER':
        error = errors_in(ask(u, 'CreatePartitions', 3, topics=[dict(name=t, count=2, assignments=None)], timeout_ms=5000, validate_only=True))[-1]
    return {'NONE': 'yes', 'TOPIC_AUTHORIZATION_FAILED': 'no'}.get(error, error)


OPS = ('DESCRIBE', 'READ', 'WRITE', 'ALTER', 'DESCRIBE_CONFIGS', 'ALTER_CONFIGS')


def rights(u, t, ops=OPS):
    return ' '.join(op for op in ops if may(u, t, op) == 'yes')


@scenario('acl-implied', 'READ, WRITE, DELETE and ALTER imply DESCRIBE, ALTER_CONFIGS implies DESCRIBE_CONFIGS, ALL is everything')
def _(r):
    s = Stage(r)
    for op in ('ALL', 'READ', 'WRITE', 'CREATE', 'DELETE', 'ALTER', 'DESCRIBE', 'CLUSTER_ACTION', 'DESCRIBE_CONFIGS', 'ALTER_CONFIGS', 'IDEMPOTENT_WRITE'):
        s.grant('topic ' + op)
        r.note(op, rights(s.u, s.t))


@scenario('acl-deny-implies-nothing', 'a denial takes its own operation alone; ALL takes everything')
def _(r):
    s = Stage(r)
    for op in ('READ', 'WRITE', 'DELETE', 'ALTER', 'DESCRIBE', 'DESCRIBE_CONFIGS', 'ALTER_CONFIGS', 'ALL'):
        s.grant('topic ALL + deny topic ' + op)
        r.note('deny ' + op, rights(s.u, s.t))


@scenario('acl-deny-over-allow', 'a denial that fits goes before any permission, whatever their patterns')
def _(r):
    s = Stage(r)
    patterns = dict(literal=dict(), prefixed=dict(pattern='prefixed'), wildcard=None, everybody=dict(who='User:*'))

    def rule(p, permission):
        return s.acl('topic:* READ' if p == 'wildcard' else 'topic READ', permission=permission, **(patterns[p] or {}))
    for allow in patterns:
        for deny in patterns:
            only_acls(r, rule(allow, 'allow'), rule(deny, 'deny'))
            r.note('allow %s, deny %s' % (allow, deny), may(s.u, s.t, 'READ'))


@scenario('acl-patterns', 'literal is the whole name, prefixed its beginning, literal * any; prefixed * is no wildcard')
def _(r):
    s = Stage(r)
    for label, name, pattern in (('whole', s.t, 'literal'), ('part', s.t[:-1], 'literal'), ('longer', s.t + 'x', 'literal'), ('case', s.t.upper(), 'literal'),
                                 ('*', '*', 'literal'), ('glob', s.t[:-1] + '*', 'literal'), ('prefix', s.t[:3], 'prefixed'),
                                 ('whole as prefix', s.t, 'prefixed'),
                                 ('longer prefix', s.t + 'x', 'prefixed'), ('prefix, case', s.t[:3].upper(), 'prefixed'), ('prefix *', '*', 'prefixed'),
                                 ('end', s.t[-4:], 'prefixed')):
        only_acls(r, acl('topic', name, 'READ', pattern=pattern))
        r.note(label, may(s.u, s.t, 'READ'))


@scenario('acl-patterns-nested', 'of several prefixes each counts, shorter and longer, also with unrelated names between them')
def _(r):
    s = Stage(r)
    between = [acl('topic', s.t[:n] + c, 'READ', who='bob', pattern=p) for n in (1, 3, 5) for c in '!~' for p in ('literal', 'prefixed')]
    for label, rules in (('short', [(1, 'allow')]), ('long', [(7, 'allow')]), ('short allow, long deny', [(1, 'allow'), (7, 'deny')]),
                         ('short deny, long allow', [(1, 'deny'), (7, 'allow')]), ('middle deny', [(1, 'allow'), (4, 'deny'), (7, 'allow')])):
        only_acls(r, *between, *(acl('topic', s.t[:n], 'READ', pattern='prefixed', permission=p) for n, p in rules))
        r.note(label, may(s.u, s.t, 'READ'))


@scenario('acl-principals', 'the principal fits as a whole, type and name; User:* is everybody, other stars are letters')
def _(r):
    s = Stage(r)
    for who in ('User:alice', 'User:*', 'User:bob', 'User:Alice', 'user:alice', 'Group:alice', 'User:al*', 'Group:*', 'User:alice ', '*:alice'):
        only_acls(r, acl('topic', s.t, 'READ', who=who))
        r.note(who, may(s.u, s.t, 'READ'))


@scenario('acl-hosts', 'the host fits as text of the address, as *, or as a network (KIP-1276, from metadata version 4.4-IV1); names do not')
def _(r):
    s = Stage(r)
    near, far = s.u, Login(r, source='127.0.0.2')
    for host in ('*', '127.0.0.1', '127.0.0.2', 'localhost', '127.0.0.0/8', '127.0.0.2/32', '127.0.0.1/31', '127.0.0.7/30', '10.0.0.0/8', '0.0.0.0/0',
                 '127.0.0.*',
                 '::ffff:127.0.0.1', '::/0'):
        only_acls(r, acl('topic', s.t, 'READ', host=host))
        r.note(host, [may(u, s.t, 'READ') for u in (near, far)])


@scenario('acl-hosts-denied', 'a denial for a host or network holds for it alone')
def _(r):
    s = Stage(r)
    near, far = s.u, Login(r, source='127.0.0.2')
    for host in ('127.0.0.1', '127.0.0.2/32', '127.0.0.0/8'):
        only_acls(r, acl('topic', s.t, 'READ'), acl('topic', s.t, 'READ', host=host, permission='deny'))
        r.note(host, [may(u, s.t, 'READ') for u in (near, far)])


@scenario('acl-super-user', 'a super user may do everything, in the face of any denial')
def _(r):
    s = Stage(r)
    root = Login(r, 'root')
    r.note('no ACL', rights(root, s.t))
    only_acls(r, acl('topic', '*', 'ALL', who='User:*', permission='deny'), acl('topic', s.t, 'ALL', who='root', permission='deny'),
              acl('cluster', 'kafka-cluster', 'ALL', who='User:*', permission='deny'))
    r.note('denied', rights(root, s.t))
    r.note('cluster', describe_acls(root)[0])
    r.note('alice', rights(s.u, s.t))


@scenario('acl-at-once', 'a change of the ACLs holds for connections that stand, from the next request on')
def _(r):
    s = Stage(r)
    for grants in ('', 'topic READ', 'topic READ + deny topic READ', 'topic READ', ''):
        s.grant(grants)
        r.note(grants or 'none', may(s.u, s.t, 'READ'))


@scenario('acl-kinds-apart', 'an ACL of one resource type says nothing about another of the same name')
def _(r):
    s = Stage(r)
    only_acls(r, *(acl(kind, s.t, 'ALL') for kind in ('group', 'txn', 'user', 'token')), acl('cluster', 'kafka-cluster', 'ALL'))
    r.note('topic', rights(s.u, s.t))


# ------------------------------------------------------------ allow.everyone.if.no.acl.found, on the second broker

class Second:
    """A run against the broker of SECURE_OPEN."""

    def __init__(self, r):
        if not os.environ.get('SECURE_OPEN'):
            raise Skip('needs SECURE_OPEN')
        host, _, port = os.environ['SECURE_OPEN'].rpartition(':')
        r.host, r.port, r.p = host, int(port), k.Probe(host, int(port))
        self.s = Stage(r)


@scenario('acl-everyone', 'allow.everyone.if.no.acl.found: what no ACL is about is free; one ACL of anybody closes it to the others')
def _(r):
    s = Second(r).s
    other = r.topic('other')
    r.note('no ACL', rights(s.u, s.t))
    for label, a in (("another's literal", acl('topic', s.t, 'READ', who='bob')),
                     ("another's prefix", acl('topic', s.t[:4], 'READ', who='bob', pattern='prefixed')),
                     ("another's wildcard", acl('topic', '*', 'READ', who='bob')),
                     ("another's denial", acl('topic', s.t, 'READ', who='bob', permission='deny')),
                     ('own READ', acl('topic', s.t, 'READ')), ('own denial of WRITE', acl('topic', s.t, 'WRITE', permission='deny')),
                     ('for another host', acl('topic', s.t, 'ALL', host='10.0.0.1')), ('of a group of the name', acl('group', s.t, 'READ', who='bob')),
                     ('of a longer name', acl('topic', s.t + 'x', 'READ', who='bob')), ('on the cluster', acl('cluster', 'kafka-cluster', 'ALTER', who='bob'))):
        only_acls(r, a)
        r.note(label, [rights(s.u, s.t), rights(s.u, other, ('DESCRIBE',))])
    only_acls(r)


@scenario('acl-everyone-cluster', 'allow.everyone.if.no.acl.found holds for the cluster too: without an ACL everybody administers it')
def _(r):
    s = Second(r).s
    assert r.p.find_coordinator(s.x)[0] == 'NONE'
    for label, acls in (('no ACL', ()), ('of bob', (acl('cluster', 'kafka-cluster', 'CREATE', who='bob'),)),
                        ('denied', (acl('cluster', 'kafka-cluster', 'IDEMPOTENT_WRITE', permission='deny'),)),
                        ('wildcard topic of bob', (acl('topic', '*', 'WRITE', who='bob'),)),
                        ('wildcard topic denied', (acl('topic', '*', 'WRITE', permission='deny'),))):
        only_acls(r, *acls)
        r.note(label, dict(describe=describe_acls(s.u)[0], pid=s.u.init_pid()[0], txn=s.u.init_pid(s.x)[0],
                           create=errors_in(ask(s.u, 'CreateTopics', 7, validate_only=True, timeout_ms=5000, topics=[dict(
                               name=r.name('new'), num_partitions=1, replication_factor=1, assignments=[], configs=[])]))))
    only_acls(r)
