"""SASL on the wire: handshake, PLAIN, SCRAM, OAUTHBEARER, sessions and what may come before, between and after."""
import base64
import json
import struct
import time

import kprobe as k
from scenario import scenario
from _ask import header
from fencepost_harness.wire import frame
from _sec import (PASSWORDS, SASL, SHORT, Link, Login, Scram, build, acl, errors_in, only_acls, outcome, said,
                  scram_gone, scram_user, tidy)


def opened(r, mechanism='PLAIN', version=1, offset=SASL):
    link = Link(r, offset)
    assert link.handshake(mechanism, version)[0] == 'NONE'
    return link


def timed(step):
    began = time.time()
    return step(), time.time() - began


def late(step):
    """The outcome, and whether it took as long as connection.failed.authentication.delay.ms (50)."""
    value, seconds = timed(lambda: outcome(step))
    return [value, 'after the delay' if seconds >= 0.048 else 'at once']


def end(link):
    """What a connection does that should be over."""
    return outcome(lambda: link.versions())


# ------------------------------------------------------------ handshake

for _v in (0, 1):
    @scenario('sasl-handshake-v%d' % _v, 'SaslHandshake v%d with an enabled mechanism: NONE and every enabled mechanism' % _v)
    def _(r, v=_v):
        for m in ('PLAIN', 'SCRAM-SHA-256', 'SCRAM-SHA-512', 'OAUTHBEARER'):
            r.note(m, Link(r).handshake(m, v))
        r.note('listener with two', Link(r, SHORT).handshake('PLAIN', v))


@scenario('sasl-handshake-disabled', 'a mechanism that is not enabled: UNSUPPORTED_SASL_MECHANISM and the enabled ones, after the delay, then closed')
def _(r):
    for m in ('GSSAPI', 'plain', 'SCRAM-SHA-1', '', 'SCRAM-SHA-256-PLUS'):
        for v in (0, 1):
            link = Link(r)
            r.note('%s v%d' % (m, v), late(lambda: link.handshake(m, v)))
            r.note('then', end(link))


@scenario('sasl-handshake-per-listener', 'what is enabled is a matter of the listener')
def _(r):
    link = Link(r, SHORT)
    r.note('SCRAM-SHA-512 on SHORT', outcome(lambda: link.handshake('SCRAM-SHA-512')))
    r.note('then', end(link))


@scenario('sasl-handshake-unknown-version', 'SaslHandshake 2 closes the connection')
def _(r):
    link = Link(r)
    body = struct.pack('>h', 5) + b'PLAIN'
    r.note('v2', late(lambda: link.raw(frame(header(17, 2) + body))))


@scenario('sasl-handshake-torn', 'SaslHandshake without a mechanism, or with bytes behind it')
def _(r):
    for label, body in (('empty', b''), ('null', b'\xff\xff'), ('short', b'\0\5PL'), ('trailing', b'\0\5PLAIN\0')):
        link = Link(r)
        answer = outcome(lambda: link.raw(frame(header(17, 1) + body)))
        r.note(label, answer if isinstance(answer, str) else k.error_name(struct.unpack('>h', answer[4:6])[0]))


@scenario('sasl-handshake-twice', 'a second SaslHandshake where a token is due: ILLEGAL_SASL_STATE in its own answer or close')
def _(r):
    for v in (1, 0):
        link = opened(r)
        r.note('handshake %d' % v, late(lambda: link.handshake('PLAIN', v)))
        r.note('then', end(link))


# ------------------------------------------------------------ before authentication

EARLY = (('Metadata', 8, dict(topics=[], allow_auto_topic_creation=False)), ('InitProducerId', 4, dict(transactional_id=None,
         transaction_timeout_ms=1000, producer_id=-1, producer_epoch=-1)), ('ListOffsets', 5, dict(replica_id=-1, topics=[])),
         ('FindCoordinator', 3, dict(key='g', key_type=0)), ('SaslAuthenticate', 2, dict(auth_bytes=b'\0alice\0alice-secret')),
         ('DescribeCluster', 0, {}), ('CreateTopics', 5, dict(topics=[], timeout_ms=1000)))


@scenario('sasl-early-request', 'before SaslHandshake only ApiVersions and SaslHandshake are served: all else closes without an answer')
def _(r):
    for api, v, fields in EARLY:
        link = Link(r)
        r.note(api, outcome(lambda: link.call(build(api, v, **fields))))


@scenario('sasl-early-request-after-versions', 'the same after ApiVersions')
def _(r):
    for api, v, fields in EARLY:
        link = Link(r)
        link.versions()
        r.note(api, outcome(lambda: link.call(build(api, v, **fields))))


@scenario('sasl-early-request-after-handshake', 'the same between SaslHandshake 1 and the token: ILLEGAL_SASL_STATE or close')
def _(r):
    for api, v, fields in EARLY:
        if api != 'SaslAuthenticate':
            link = opened(r)
            r.note(api, late(lambda: errors_in(tidy(link.call(build(api, v, **fields)).to_dict(json=False)))))
            r.note('then', end(link))
    link = opened(r)
    r.note('ApiVersions', late(lambda: link.versions()))


@scenario('sasl-api-versions-first', 'each version of ApiVersions may come before SaslHandshake')
def _(r):
    for v in range(5):
        link = Link(r)
        r.note('v%d' % v, [link.versions(v), link.handshake('PLAIN')[0], said(link.plain('alice')), link.versions(v)])


@scenario('sasl-api-versions-twice', 'a second ApiVersions before SaslHandshake closes the connection')
def _(r):
    link = Link(r)
    r.note('answers', [outcome(lambda: link.versions()) for _ in range(2)])


@scenario('sasl-api-versions-unsupported', 'ApiVersions of an unknown version is answered UNSUPPORTED_VERSION in v0 and may be tried again')
def _(r):
    link = Link(r)
    a = link.raw(frame(header(18, 99, True) + b'\0'))
    r.note('v99', k.error_name(struct.unpack('>h', a[4:6])[0]))
    r.note('again', link.versions(3))
    r.note('login', [link.handshake('PLAIN')[0], said(link.plain('alice'))])


@scenario('sasl-api-versions-invalid', 'ApiVersions with a bad software name is INVALID_REQUEST and may be tried again')
def _(r):
    link = Link(r)
    r.note('bad name', outcome(lambda: link.versions(3, 'no good!')))
    r.note('again', outcome(lambda: link.versions(3)))
    r.note('login', [link.handshake('PLAIN')[0], said(link.plain('alice'))])


@scenario('sasl-api-versions-same', 'the list of APIs is the same before and after authentication, and on every listener')
def _(r):
    def apis(link):
        a = link.call(k.ApiVersionsRequest[3](client_software_name='kprobe', client_software_version='1'))
        return {x.api_key: (x.min_version, x.max_version) for x in a.api_keys}
    link = Link(r)
    before = apis(link)
    link.handshake('PLAIN')
    link.plain('alice')
    r.note('same after', before == apis(link))
    r.note('same on the plain listener', before == r.p.api_versions())
    r.note('has', [n for n in (17, 36) if n in before])


@scenario('sasl-first-bytes', 'what is no Kafka request closes a SASL listener at once')
def _(r):
    for label, data in (('HTTP', b'GET / HTTP/1.1\r\n\r\n'), ('GSSAPI token', frame(b'\x60' + b'x' * 40)), ('empty frame', frame(b'')),
                        ('negative', b'\xff\xff\xff\xff'), ('half a header', frame(b'\0\x12\0'))):
        link = Link(r)
        r.note(label, outcome(lambda: link.raw(data)))


@scenario('sasl-receive-limit', 'before authentication a frame may have 524288 bytes (sasl.server.max.receive.size), not more')
def _(r):
    link = opened(r)
    r.note('within', said(outcome(lambda: link.token(b'\0alice\0' + b'x' * 524000))))
    for size in (524289, 100 << 20):
        link = Link(r)
        r.note('size field %d' % size, outcome(lambda: link.raw(struct.pack('>i', size))))


@scenario('sasl-early-many', 'sixty connections that stop after SaslHandshake do not keep others from logging in')
def _(r):
    idle = [opened(r) for _ in range(60)]
    r.note('login', said(opened(r).plain('alice')))
    for link in idle:
        link.close()


# ------------------------------------------------------------ PLAIN

@scenario('sasl-plain', 'PLAIN through each version of SaslAuthenticate: an empty token back, lifetime 0, then requests are served')
def _(r):
    for v in (0, 1, 2):
        link = opened(r)
        r.note('v%d' % v, link.plain('alice', version=v))
        r.note('then', link.serves())


@scenario('sasl-plain-v0-handshake', 'after SaslHandshake 0 tokens travel bare: success is an empty frame, failure a close without an answer')
def _(r):
    link = opened(r, version=0)
    r.note('right', link.bare(b'\0alice\0alice-secret'))
    r.note('then', link.serves())
    link = opened(r, version=0)
    r.note('wrong', late(lambda: link.bare(b'\0alice\0wrong')))
    link = opened(r, version=0)
    r.note('SaslAuthenticate after it', outcome(lambda: link.plain('alice')))


@scenario('sasl-plain-refused', 'wrong password, unknown user: SASL_AUTHENTICATION_FAILED with one and the same text, after the delay, then closed')
def _(r):
    texts = []
    for label, user, password in (('wrong password', 'alice', 'wrong'), ('unknown user', 'nobody', 'wrong'),
                                  ('case of the user', 'Alice', 'alice-secret'), ('case of the password', 'alice', 'Alice-Secret'),
                                  ("another's password", 'alice', 'bob-secret'), ('space behind', 'alice', 'alice-secret ')):
        link = opened(r)
        (answer, where) = late(lambda: link.plain(user, password))
        texts.append(answer[1])
        r.note(label, [said(answer), where])
        r.note('then', end(link))
    r.note('one text', len(set(texts)))
    r.note('names user or password', any(w in texts[0] for w in ('alice', 'nobody', 'wrong')))


@scenario('sasl-plain-authzid', 'the authorisation id of PLAIN may be empty or the user, nothing else')
def _(r):
    for authzid in ('alice', 'bob', 'Alice'):
        link = opened(r)
        r.note(authzid, said(link.plain('alice', authzid=authzid)))


@scenario('sasl-plain-malformed', 'PLAIN tokens that are none: SASL_AUTHENTICATION_FAILED, never a broken broker')
def _(r):
    for label, data in (('empty', b''), ('no zero', b'alice'), ('one zero', b'alice\0alice-secret'), ('three zeros', b'\0alice\0alice-secret\0'),
                        ('zeros alone', b'\0\0'), ('no user', b'\0\0alice-secret'), ('no password', b'\0alice\0'),
                        ('not UTF-8', b'\0al\xff\xfeice\0alice-secret'), ('newline', b'\0alice\0alice-secret\n')):
        link = opened(r)
        r.note(label, said(outcome(lambda: link.token(data))))


@scenario('sasl-plain-empty-password', 'an empty password never logs in, not even where the setting is empty')
def _(r):
    r.note('empty', said(opened(r).plain('empty')))
    r.note('other', said(opened(r).plain('empty', 'x')))


@scenario('sasl-plain-unicode', 'names and passwords are UTF-8')
def _(r):
    r.note('login', said(opened(r).plain('jürgen')))
    r.note('decomposed', said(opened(r).plain('ju\u0308rgen', PASSWORDS['jürgen'])))


@scenario('sasl-plain-principal', 'the principal of a login is User: and the name; every connection has its own')
def _(r):
    t = r.topic()
    only_acls(r, acl('topic', t, 'DESCRIBE', who='bob'))
    alice, bob = Login(r, 'alice'), Login(r, 'bob')
    for p in (alice, bob, alice):
        r.note('sees', p.list_offset(t)[0])


@scenario('sasl-plain-pipelined', 'ApiVersions, handshake, token and a request sent at once are answered in their order')
def _(r):
    link = Link(r)
    sent = [link.send(q) for q in (k.ApiVersionsRequest[3](client_software_name='kprobe', client_software_version='1'),
                                   build('SaslHandshake', 1, mechanism='PLAIN'),
                                   build('SaslAuthenticate', 2, auth_bytes=b'\0alice\0alice-secret'),
                                   build('ListOffsets', 5, replica_id=-1, topics=[]))]
    r.note('answers', [outcome(lambda: [k.error_name(getattr(link.receive(q), 'error_code', 0))]) for q in sent])


@scenario('sasl-plain-pipelined-refused', 'a request behind a refused token is not served')
def _(r):
    link = opened(r)
    sent = [link.send(q) for q in (build('SaslAuthenticate', 2, auth_bytes=b'\0alice\0wrong'),
                                   build('ListOffsets', 5, replica_id=-1, topics=[]))]
    r.note('answers', [outcome(lambda: [k.error_name(getattr(link.receive(q), 'error_code', 0))]) for q in sent])


@scenario('sasl-plain-byte-by-byte', 'a login that comes byte by byte succeeds')
def _(r):
    link = Link(r)
    for data in (header(17, 1) + b'\0\5PLAIN', header(36, 1) + struct.pack('>i', 19) + b'\0alice\0alice-secret'):
        data = frame(data)
        for i in range(len(data) - 1):
            link.socket.sendall(data[i:i + 1])
        r.note('error', k.error_name(struct.unpack('>h', link.raw(data[-1:])[4:6])[0]))
    r.note('then', link.serves())


# ------------------------------------------------------------ authenticated

@scenario('sasl-authenticate-when-done', 'a token on an authenticated connection without a handshake: ILLEGAL_SASL_STATE, and the connection lives')
def _(r):
    link = opened(r)
    link.plain('alice')
    for v in (0, 1, 2):
        r.note('v%d' % v, link.plain('alice', version=v)[0])
    r.note('then', link.serves())


def again(r, mechanism='PLAIN'):
    """A connection of alice whose session has an end, at the handshake of a second login."""
    link = opened(r, offset=SHORT)
    assert link.plain('alice')[0] == 'NONE'
    r.note('handshake', link.handshake(mechanism)[0])
    return link


@scenario('sasl-reauthenticate', 'KIP-368: the same user may log in again on a connection whose session has an end')
def _(r):
    link = again(r)
    r.note('token', said(link.plain('alice')))
    r.note('then', link.serves())


@scenario('sasl-reauthenticate-no-lifetime', 'where sessions have no end a second handshake is ILLEGAL_SASL_STATE, and the connection lives on')
def _(r):
    link = opened(r)
    link.plain('alice')
    r.note('handshake', late(lambda: link.handshake('PLAIN')))
    r.note('token', late(lambda: link.plain('alice')[0]))
    r.note('not enabled', link.handshake('GSSAPI')[0])
    r.note('then', link.serves())


@scenario('sasl-reauthenticate-twice-in-a-second', 'a handshake within a second of the last second login: ILLEGAL_SASL_STATE, and the connection lives on')
def _(r):
    link = again(r)
    r.note('first', link.plain('alice')[0])
    r.note('at once', link.handshake('PLAIN'))
    r.note('token', link.plain('alice')[0])
    r.note('then', link.serves())
    time.sleep(1.1)
    r.note('a second later', [link.handshake('PLAIN')[0], link.plain('alice')[0]])


@scenario('sasl-reauthenticate-other-user', 'the principal must not change: SASL_AUTHENTICATION_FAILED, then closed')
def _(r):
    link = again(r)
    r.note('bob', late(lambda: said(link.plain('bob'))))
    r.note('then', end(link))


@scenario('sasl-reauthenticate-wrong-password', 'a failed re-authentication closes the connection')
def _(r):
    link = again(r)
    r.note('wrong', late(lambda: said(link.plain('alice', 'wrong'))))
    r.note('then', end(link))


@scenario('sasl-reauthenticate-other-mechanism', 'the mechanism must not change: an enabled one fails behind its handshake, another at the handshake')
def _(r):
    user = r.name('u')
    scram_user(r, user, 'pw')
    link = again(r, 'SCRAM-SHA-256')
    r.note('token', late(lambda: [said(s) for s in Scram(link, 'SCRAM-SHA-256', user, 'pw').run()]))
    r.note('then', end(link))
    link = opened(r, offset=SHORT)
    link.plain('alice')
    r.note('one that is not enabled', late(lambda: link.handshake('GSSAPI')))
    r.note('then', end(link))


@scenario('sasl-reauthenticate-between', 'requests between the handshake and the token of a second login: ILLEGAL_SASL_STATE or close')
def _(r):
    link = again(r)
    r.note('FindCoordinator', late(lambda: k.error_name(link.call(build('FindCoordinator', 2, key='g', key_type=0)).error_code)))
    r.note('then', end(link))
    link = again(r)
    r.note('ApiVersions', late(lambda: link.versions()))


@scenario('sasl-reauthenticate-versions', 'ApiVersions on an authenticated connection is an ordinary request, before a second login too')
def _(r):
    link = opened(r, offset=SHORT)
    link.plain('alice')
    r.note('answers', [link.versions(), link.versions(), link.handshake('PLAIN')[0], link.plain('alice')[0], link.versions()])


@scenario('sasl-session-lifetime', 'the lifetime of a session is told with the last token: connections.max.reauth.ms of listener and mechanism, 0 for none')
def _(r):
    for v in (0, 1, 2):
        link = opened(r, offset=SHORT)
        r.note('PLAIN v%d' % v, link.plain('alice', version=v)[3])
    user = r.name('u')
    scram_user(r, user, 'pw')
    r.note('SCRAM', [s[3] for s in Scram(opened(r, 'SCRAM-SHA-256', offset=SHORT), 'SCRAM-SHA-256', user, 'pw').run()])
    r.note('refused', opened(r, offset=SHORT).plain('alice', 'wrong')[3])


@scenario('sasl-session-expired', 'a request after the end of the session closes the connection, also of clients that were never told (SaslAuthenticate 0)')
def _(r):
    links = [opened(r, offset=SHORT) for _ in range(4)]
    began = time.time()
    for link, v in zip(links, (2, 1, 0, 2), strict=True):
        assert link.plain('alice', version=v)[0] == 'NONE'
    time.sleep(1.2)
    r.note('within', [link.serves() for link in links])
    r.note('again', [links[3].handshake('PLAIN')[0], links[3].plain('alice')[0]])
    time.sleep(max(0, began + 2.4 - time.time()))
    r.note('v2', links[0].serves())
    r.note('v1', links[1].serves())
    r.note('v0', links[2].serves())
    r.note('authenticated again', links[3].serves())


@scenario('sasl-session-expired-login', 'a session that has ended may still be renewed: the handshake is taken')
def _(r):
    link = opened(r, offset=SHORT)
    link.plain('alice')
    time.sleep(2.2)
    r.note('handshake', outcome(lambda: link.handshake('PLAIN')[0]))
    r.note('token', outcome(lambda: said(link.plain('alice'))))
    r.note('then', link.serves())


# ------------------------------------------------------------ SCRAM

def exchange(r, mechanism, user, password, **spoilt):
    answer = outcome(lambda: Scram(opened(r, mechanism), mechanism, user, password, **spoilt).run())
    return answer if isinstance(answer, str) else [said(s) for s in answer]


for _m in ('SCRAM-SHA-256', 'SCRAM-SHA-512'):
    @scenario('sasl-%s' % _m.lower(), 'a whole exchange of %s with a user made a moment ago; the server proves itself' % _m)
    def _(r, m=_m):
        user = r.name('u')
        r.note('create', scram_user(r, user, 'pencil', m, iterations=5000))
        r.note('exchange', exchange(r, m, user, 'pencil'))
        r.note('wrong password', exchange(r, m, user, 'Pencil'))
        p = Login(r, user, 'pencil', m)
        r.note('then', p.conn.serves())


@scenario('sasl-scram-versions', 'SCRAM through each version of SaslAuthenticate, and bare after SaslHandshake 0')
def _(r):
    user, m = r.name('u'), 'SCRAM-SHA-256'
    scram_user(r, user, 'pw')
    for v in (0, 1, 2):
        r.note('v%d' % v, [said(s) for s in Scram(opened(r, m), m, user, 'pw', version=v).run()])
    link = opened(r, m, 0)
    link.token = lambda data, version: ('NONE', None, link.bare(data), None)
    r.note('bare', [said(s) for s in Scram(link, m, user, 'pw').run()])
    r.note('then', link.serves())


@scenario('sasl-scram-refused', 'an unknown user fails in the first step, a wrong password in the second, with one text; all after the delay')
def _(r):
    user, m = r.name('u'), 'SCRAM-SHA-256'
    scram_user(r, user, 'pw')
    texts = set()
    for label, who, password, mechanism in (('wrong password', user, 'no', m), ('unknown user', r.name('nobody'), 'pw', m),
                                            ('other mechanism', user, 'pw', 'SCRAM-SHA-512'), ('user of PLAIN', 'alice', 'alice-secret', m)):
        link = opened(r, mechanism)
        answer, where = late(lambda: Scram(link, mechanism, who, password).run())
        texts.add(answer[-1][1].replace('512', '256'))
        r.note(label, [[said(s) for s in answer], where])
        r.note('then', end(link))
    r.note('texts', len(texts))


@scenario('sasl-scram-spoilt-final', 'the last message of the client with one thing wrong: SASL_AUTHENTICATION_FAILED')
def _(r):
    user, m = r.name('u'), 'SCRAM-SHA-256'
    scram_user(r, user, 'pw')
    for label, spoilt in (('other nonce', dict(other_nonce='fencepostnonceX')), ('own nonce alone', dict(other_nonce='fencepostnonce')),
                          ('bit of the proof', dict(proof=lambda p: bytes([p[0] ^ 1]) + p[1:])), ('short proof', dict(proof=lambda p: p[:-1])),
                          ('long proof', dict(proof=lambda p: p + b'\0')), ('empty proof', dict(proof=lambda p: b'')),
                          ('empty', dict(final=b'')), ('garbage', dict(final=b'\xff\xfe,,=')), ('no proof', dict(final=b'c=biws,r=x'))):
        r.note(label, exchange(r, m, user, 'pw', **spoilt))


@scenario('sasl-scram-spoilt-first', 'the first message of the client with one thing wrong: SASL_AUTHENTICATION_FAILED')
def _(r):
    user, m = r.name('u'), 'SCRAM-SHA-256'
    scram_user(r, user, 'pw')
    for label, data in (('empty', b''), ('no header', 'n=%s,r=abc' % user), ('no nonce', 'n,,n=%s' % user), ('empty nonce', 'n,,n=%s,r=' % user),
                        ('no user', b'n,,r=abc'), ('empty user', b'n,,n=,r=abc'), ('other order', 'n,,r=abc,n=%s' % user),
                        ('not UTF-8', b'n,,n=\xff\xfe,r=abc'), ('comma in the nonce', 'n,,n=%s,r=a,b' % user), ('a final message', b'c=biws,r=abc,p=AAAA')):
        link = opened(r, m)
        answer = outcome(lambda: link.token(data if isinstance(data, bytes) else data.encode()))
        r.note(label, answer if isinstance(answer, str) else answer[0])


@scenario('sasl-scram-channel-binding', 'n and y are taken, p= is not; what is said last must be what was said first')
def _(r):
    user, m = r.name('u'), 'SCRAM-SHA-256'
    scram_user(r, user, 'pw')
    for label, spoilt in (('n', dict(gs2='n,,')), ('y', dict(gs2='y,,')), ('p', dict(gs2='p=tls-unique,,')), ('x', dict(gs2='x,,')),
                          ('n then y', dict(gs2='n,,', binding='y,,')), ('y then n', dict(gs2='y,,', binding='n,,')),
                          ('n then nothing', dict(binding='')), ('n then n and bytes', dict(binding='n,,xx'))):
        r.note(label, exchange(r, m, user, 'pw', **spoilt))


@scenario('sasl-scram-authzid', 'the authorisation id of SCRAM may be empty or the user, nothing else')
def _(r):
    user, m = r.name('u'), 'SCRAM-SHA-256'
    scram_user(r, user, 'pw')
    r.note('own', exchange(r, m, user, 'pw', gs2='n,a=%s,' % user))
    r.note('other', exchange(r, m, user, 'pw', gs2='n,a=alice,'))


@scenario('sasl-scram-extensions', 'unknown extensions are skipped, mandatory ones refused, tokenauth asks for a delegation token')
def _(r):
    user, m = r.name('u'), 'SCRAM-SHA-256'
    scram_user(r, user, 'pw')
    for label, spoilt in (('optional, first', dict(extensions=',x=1')), ('optional, final', dict(final_extra=',x=1')),
                          ('tokenauth', dict(extensions=',tokenauth=true')),
                          ('tokenauth=false', dict(extensions=',tokenauth=false')), ('tokenauth=1', dict(extensions=',tokenauth=1'))):
        r.note(label, exchange(r, m, user, 'pw', **spoilt))
    link = opened(r, m)
    r.note('mandatory', link.token(('n,,m=ext,n=%s,r=abc' % user).encode())[0])


@scenario('sasl-scram-user-names', 'comma and equals sign in a user name travel as =2C and =3D; other escapes are refused')
def _(r):
    m = 'SCRAM-SHA-256'
    for base in ('a,b', 'a=b', 'zoë', 'with space'):
        user = r.name(base)
        r.note(base, [scram_user(r, user, 'pw'), exchange(r, m, user, 'pw')[-1]])
    for escape in ('=2D', '=', '=2c'):
        link = opened(r, m)
        r.note('escape ' + escape, outcome(lambda: said(link.token(('n,,n=a%sb%s,r=abc' % (escape, r.suffix)).encode()))))


@scenario('sasl-scram-extra-message', 'a third message behind a complete exchange is ILLEGAL_SASL_STATE, and the connection lives')
def _(r):
    user, m = r.name('u'), 'SCRAM-SHA-256'
    scram_user(r, user, 'pw')
    link = opened(r, m)
    r.note('exchange', [said(s) for s in Scram(link, m, user, 'pw').run()])
    r.note('third', link.token(b'x')[0])
    r.note('then', link.serves())


@scenario('sasl-scram-nonces', 'two exchanges get two nonces, and the same salt')
def _(r):
    user, m = r.name('u'), 'SCRAM-SHA-512'
    scram_user(r, user, 'pw', m)
    seen = []
    for _ in range(2):
        s = Scram(opened(r, m), m, user, 'pw')
        s.run()
        seen.append(s.fields)
    r.note('nonces', len({f['r'] for f in seen}))
    r.note('salt', {f['s'] for f in seen} == {base64.b64encode(b'saltsaltsalt').decode()})


@scenario('sasl-scram-password-changed', 'a new password holds for the next login; a connection that stands is left alone')
def _(r):
    user, m = r.name('u'), 'SCRAM-SHA-256'
    scram_user(r, user, 'old', iterations=4096)
    p = Login(r, user, 'old', m, SHORT)
    scram_user(r, user, 'new', iterations=4097)
    r.note('old', exchange(r, m, user, 'old'))
    r.note('new', exchange(r, m, user, 'new'))
    r.note('connection', p.conn.serves())
    r.note('login again with the old', [p.conn.handshake(m)[0]] + [said(s) for s in Scram(p.conn, m, user, 'old').run()])
    r.note('then', end(p.conn))


@scenario('sasl-scram-user-deleted', 'a deleted user cannot log in; a connection that stands is left alone until it logs in again')
def _(r):
    user, m = r.name('u'), 'SCRAM-SHA-256'
    scram_user(r, user, 'pw')
    scram_user(r, user, 'pw', 'SCRAM-SHA-512')
    p = Login(r, user, 'pw', m, SHORT)
    r.note('delete', scram_gone(r, user))
    r.note('SCRAM-SHA-256', exchange(r, m, user, 'pw'))
    r.note('SCRAM-SHA-512', exchange(r, 'SCRAM-SHA-512', user, 'pw')[-1])
    served = p.conn.serves()
    r.note('connection', served)
    if served != 'SERVED':
        return
    r.note('login again', [p.conn.handshake(m)[0]] + [said(s) for s in Scram(p.conn, m, user, 'pw').run()])
    r.note('then', end(p.conn))


@scenario('sasl-scram-deleted-during-exchange', 'a user deleted between the two steps still completes the exchange')
def _(r):
    user, m = r.name('u'), 'SCRAM-SHA-256'
    scram_user(r, user, 'pw')
    link = opened(r, m)
    step = link.token

    def token(data, version):
        if data.startswith(b'c='):
            r.note('delete', scram_gone(r, user))
        return step(data, version)
    link.token = token
    r.note('exchange', [said(s) for s in Scram(link, m, user, 'pw').run()])


@scenario('sasl-scram-principal', 'mechanisms share principals: alice by SCRAM has the rights of alice by PLAIN')
def _(r):
    t, m = r.topic(), 'SCRAM-SHA-256'
    only_acls(r, acl('topic', t, 'DESCRIBE'))
    scram_user(r, 'alice', 'other')
    r.note('sees', Login(r, 'alice', 'other', m).list_offset(t)[0])
    r.note('PLAIN', said(opened(r).plain('alice')))
    scram_gone(r, 'alice')


# ------------------------------------------------------------ OAUTHBEARER, unsecured

def jwt(head=None, **claims):
    def part(x):
        return base64.urlsafe_b64encode(json.dumps(x).encode()).rstrip(b'=').decode()
    now = int(time.time())
    claims = {n: v for n, v in dict(dict(iat=now, exp=now + 3600, sub='alice'), **claims).items() if v is not None}
    return '%s.%s.' % (part(head or dict(alg='none')), part(claims))


def bearer(r, token, gs2='n,,', extensions='', refusal=b'\1', link=None):
    """The answers of an exchange; a refusal comes as JSON with error NONE first, and after one more byte as an error."""
    link = link or opened(r, 'OAUTHBEARER')

    def steps():
        a = link.token(('%s\1auth=Bearer %s%s\1\1' % (gs2, token, extensions)).encode())
        out = [[a[0], json.loads(a[2]) if a[2] else '', a[3] if not a[3] else 'lifetime']]
        if a[0] == 'NONE' and a[2]:
            out.append(said(link.token(refusal)))
        return out
    return outcome(steps)


@scenario('sasl-oauthbearer', 'an unsecured token logs in as its sub; its lifetime is the lifetime of the session')
def _(r):
    t = r.topic()
    only_acls(r, acl('topic', t, 'DESCRIBE', who='carol'))
    link = opened(r, 'OAUTHBEARER')
    r.note('carol', bearer(r, jwt(sub='carol'), link=link))
    r.note('then', link.serves())
    p = Login(r, None)
    p.conn = link
    r.note('sees', p.list_offset(t)[0])


@scenario('sasl-oauthbearer-refused', 'a bad token is answered with JSON (status invalid_token) and error NONE; the error comes after one more message')
def _(r):
    now = int(time.time())
    for label, token in (('expired', jwt(exp=now - 60)), ('not yet', jwt(iat=now + 600, exp=now + 1200)), ('no sub', jwt(sub=None)),
                         ('no exp', jwt(exp=None)), ('signed', jwt(head=dict(alg='HS256')))):
        r.note(label, bearer(r, token))


@scenario('sasl-oauthbearer-malformed', 'what is no OAUTHBEARER message is SASL_AUTHENTICATION_FAILED at once')
def _(r):
    for label, data in (('empty', b''), ('no token', b'n,,\1\1'), ('one end', b'n,,\1auth=Bearer abc\1'), ('basic', b'n,,\1auth=Basic abc\1\1'),
                        ('p=', b'p=x,,\1auth=Bearer abc\1\1'), ('not base64', b'n,,\1auth=Bearer !!\1\1'), ('one byte', b'\1')):
        link = opened(r, 'OAUTHBEARER')
        answer = outcome(lambda: link.token(data))
        r.note(label, answer if isinstance(answer, str) else answer[0])
    link = opened(r, 'OAUTHBEARER')
    r.note('authzid', bearer(r, jwt(), gs2='n,a=bob,', link=link))
    r.note('own authzid', bearer(r, jwt(), gs2='n,a=alice,'))
