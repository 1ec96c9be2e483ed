"""Delegation tokens (KIP-48, KIP-373). kafka-python has no schemas for these APIs, so the messages are coded here."""
import base64
import struct
import time

import kprobe as k
from _sec import MTLS, PLAINTEXT, SHORT, TLS, Link, Login, Scram, acl, context, only_acls, outcome, said, scram_user, wait
from fencepost_harness.wire import Reader, compact, compact_array
from scenario import Skip, scenario

CREATE, RENEW, EXPIRE, DESCRIBE = 38, 39, 40, 41
ERRORS = {61: 'AUTH_DISABLED', 62: 'NOT_FOUND', 63: 'OWNER_MISMATCH', 64: 'REQUEST_NOT_ALLOWED', 65: 'AUTHORIZATION_FAILED',
          66: 'EXPIRED', 67: 'INVALID_PRINCIPAL_TYPE'}
HOUR = 3_600_000


def principal(text):
    return b''.join(compact(part.encode()) for part in text.split(':')) if text else b'\0\0'


def principals(texts):
    return compact_array(texts, lambda text: principal(text) + b'\0')


class Response(Reader):
    def __init__(self, link, api, version, body):
        super().__init__(link.call_body(api, version, body + b'\0').rest())
        code = self.take('h')
        self.error = ERRORS.get(code) or k.error_name(code)

    def long(self):
        return self.take('q')

    def blob(self):
        return self.raw(self.length(True))

    def principal(self):
        return (self.blob() + b':' + self.blob()).decode()

    def structs(self, read):
        return self.array(lambda: (read(), self.tags())[0])

    def token(self):
        return dict(owner=self.principal(), requester=self.principal(), issued=self.long(), expiry=self.long(), end=self.long(),
                    id=self.blob().decode(), hmac=self.blob())


def create(link, owner=None, renewers=(), lifetime_ms=-1):
    a = Response(link, CREATE, 3, principal(owner) + principals(renewers) + struct.pack('>q', lifetime_ms))
    if a.error == 'AUTH_DISABLED':
        raise Skip('needs delegation.token.secret.key')
    token = dict(a.token(), error=a.error)
    assert a.error != 'NONE' or wait(lambda: described(link, token), bool)
    return token


def shape(t):
    times = [t['expiry'] - t['issued'], t['end'] - t['issued']] if t['issued'] > 0 else [t['issued'], t['expiry'], t['end']]
    return [t['error'], t['owner'], t['requester'], times, len(t['id']), len(t['hmac'])]


def change(link, api, token, period_ms):
    """The error, and the new expiry in hours from now."""
    a = Response(link, api, 2, compact(token['hmac']) + struct.pack('>q', period_ms))
    expiry = a.long()
    if a.error != 'NONE':
        return [a.error, expiry]
    wanted = None if api == EXPIRE and period_ms < 0 else expiry
    assert wait(lambda: described(link, token).get('expiry') == wanted, bool)
    return [a.error, '%d h' % round((expiry - time.time() * 1000) / HOUR)]


def describe(link, owners=None):
    a = Response(link, DESCRIBE, 3, principals(owners))
    return a.error, a.structs(lambda: dict(a.token(), renewers=a.structs(a.principal)))


def described(link, token, owners=None):
    return next((t for t in describe(link, owners)[1] if t['id'] == token['id']), {})


def log_in(link, token, mechanism='SCRAM-SHA-256', extensions=',tokenauth=true'):
    link.handshake(mechanism)
    steps = Scram(link, mechanism, token['id'], base64.b64encode(token['hmac']).decode(), extensions=extensions).run()
    return [said(step) for step in steps] + ['%d h' % round(steps[-1][3] / HOUR)]


def people(r):
    only_acls(r)
    return [Login(r, user).conn for user in ('alice', 'bob', 'root')]


@scenario('token-create', 'lifetimes, renewers, and CREATE_TOKENS on the user for a token of another owner')
def _(r):
    alice, _, _ = people(r)
    for lifetime_ms in (-1, 0, HOUR, 48 * HOUR, 2**63 - 1):
        r.note('lifetime %d' % lifetime_ms, shape(create(alice, lifetime_ms=lifetime_ms)))
    r.note('renewers', described(alice, create(alice, renewers=['User:z', 'User:a', 'User:z']))['renewers'])
    for owner in ('User:alice', 'Group:', 'User:bob'):
        r.note(owner, [shape(create(alice, owner)), shape(create(alice, owner, ['Group:g']))])
    for name in ('bob', 'User:bob'):
        only_acls(r, acl('user', name, 'CREATE_TOKENS'))
        r.note('right on ' + name, shape(create(alice, 'User:bob')))


@scenario('token-not-allowed', 'no token request without a login, or after a login by a token; a client certificate will do')
def _(r):
    token, delegated = create(people(r)[0]), Link(r)
    log_in(delegated, token)
    for label, link in (('plain', Link(r, PLAINTEXT)), ('TLS', Link(r, TLS, context())), ('token', delegated),
                        ('certificate', Link(r, MTLS, context('chief')))):
        r.note(label, [shape(create(link)), change(link, RENEW, token, -1), change(link, EXPIRE, token, -1), describe(link)[0]])


@scenario('token-renew-expire', 'who may change the expiry of a token, and how far')
def _(r):
    alice, bob, root = people(r)
    token = create(root, 'User:alice', ['User:bob'], 48 * HOUR)
    for name, api in (('renew', RENEW), ('expire', EXPIRE)):
        for who, link in (('owner', alice), ('renewer', bob), ('requester', root), ('other', Login(r, 'jürgen').conn)):
            r.note('%s by %s' % (name, who), change(link, api, token, 2 * HOUR))
        r.note(name + ' far', [change(alice, api, token, period) for period in (30 * HOUR, 2**63 - 1)])
        r.note(name + ' unknown', [change(alice, api, dict(hmac=hmac), 1) for hmac in (b'', token['hmac'][:-1], bytes(64))])
    r.note('renew by default', [change(alice, RENEW, token, period) for period in (0, -1)])
    r.note('renew to the end', change(alice, RENEW, create(alice, lifetime_ms=3 * HOUR), -1))
    r.note('remove twice', [change(bob, EXPIRE, token, -1) for _ in range(2)])


@scenario('token-expired', 'an expired token is listed until it is removed, and cannot be revived')
def _(r):
    alice, bob, _ = people(r)
    token = create(alice)
    r.note('expire', change(alice, EXPIRE, token, 0))
    time.sleep(0.01)
    link = Link(r)
    log_in(link, token)
    r.note('listed, served', [bool(described(alice, token)), link.serves()])
    for who, link in (('other', bob), ('owner', alice)):
        r.note(who, [change(link, RENEW, token, HOUR), change(link, EXPIRE, token, HOUR), change(link, EXPIRE, token, -1)])


@scenario('token-describe', 'owner, requester and renewers see a token; others by DESCRIBE on it or DESCRIBE_TOKENS on its owner')
def _(r):
    alice, bob, root = people(r)
    token = create(root, 'User:carol', ['User:bob'])
    r.note('as created', dict(described(bob, token), error='NONE') == dict(token, renewers=['User:bob']))
    for owners in ([], ['User:carol'], ['User:bob'], ['User:root'], ['User:alice'], ['Group:carol']):
        r.note('owners %s' % owners, [describe(bob, owners)[0], bool(described(bob, token, owners))])
    for label, right in (('token', acl('token', token['id'], 'DESCRIBE')), ('owner', acl('user', 'User:carol', 'DESCRIBE_TOKENS')),
                         ('requester', acl('user', 'User:root', 'DESCRIBE_TOKENS')), ('create', acl('user', 'User:carol', 'CREATE_TOKENS'))):
        only_acls(r, right)
        r.note('right: ' + label, described(alice, token).get('hmac') == token['hmac'])


@scenario('token-login', 'a token logs in as its owner until it expires; its removal leaves a session alone')
def _(r):
    alice, _, root = people(r)
    token, topic = create(root, 'User:alice'), r.topic()
    r.note('SHA-512', log_in(Link(r), token, 'SCRAM-SHA-512'))
    r.note('sessions of an hour', log_in(Link(r, SHORT), token))
    r.note('wrong HMAC', log_in(Link(r), dict(token, hmac=bytes(64))))
    r.note('without tokenauth', log_in(Link(r), token, extensions=''))
    p = Login(r, None)
    r.note('SHA-256', log_in(p.conn, token))
    r.note('without a right', p.list_offset(topic)[0])
    only_acls(r, acl('topic', topic, 'DESCRIBE'))
    change(alice, EXPIRE, token, -1)
    code = outcome(lambda: p.list_offset(topic)[0])
    r.note('with a right, after the removal', code)
    if code == 'NONE':
        r.note('again', log_in(p.conn, token))


@scenario('sasl-scram-nonce-repeated', 'librdkafka before 2.6.1 puts its nonce once more before the nonces of the final message')
def _(r):
    class Repeating(Scram):
        other_nonce = property(lambda self: self.nonce + self.fields['r'], lambda self, _: None)

    user, link = r.name('u'), Link(r)
    scram_user(r, user, 'pw')
    link.handshake('SCRAM-SHA-256')
    r.note('exchange', [said(step) for step in Repeating(link, 'SCRAM-SHA-256', user, 'pw').run()])
