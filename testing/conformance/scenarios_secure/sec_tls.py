"""TLS: what the handshake demands, and which principal a certificate is."""
import socket
import ssl
import struct

import kprobe as k
from scenario import scenario
from _ask import header
from fencepost_harness.wire import frame
from _sec import (MTLS, SASL, SASLTLS, TLS, Link, Login, Scram, acl, ask, context, only_acls, outcome, said, scram_user)

TLS12, TLS13 = ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3


def hello(r, offset, **how):
    """TLS handshake and one ApiVersions (which is when a TLS 1.3 client learns that its certificate was refused)."""
    return outcome(lambda: Link(r, offset, context(**how)).versions())


def refused(answer):
    return 'refused' if answer in ('TLS_REFUSED', 'CONNECTION_CLOSED') else answer


def who(r, link, *names):
    """Which of the names a connection is: each may see a topic of its own."""
    topics = {r.name('who%d' % i): n for i, n in enumerate(names)}
    for t in topics:
        assert r.p.create_topic(t) == 'NONE' and r.p.wait_topic(t)
    only_acls(r, *(acl('topic', t, 'DESCRIBE', who='User:' + n) for t, n in topics.items()))
    p = Login.__new__(Login)
    p.conn = link
    seen = [t['name'] for t in ask(p, 'Metadata', 9, topics=None, allow_auto_topic_creation=False)['topics']]
    return [topics[t] for t in sorted(seen) if t in topics]


@scenario('tls-versions', 'TLS 1.2 and 1.3 by default, 1.3 alone where ssl.enabled.protocols says so')
def _(r):
    for label, offset, cert in (('MTLS', MTLS, 'chief'), ('TLS', TLS, None)):
        for v in (TLS12, TLS13):
            r.note('%s %s' % (label, v.name), refused(hello(r, offset, cert=cert, versions=(v, v))))


@scenario('tls-plain-bytes', 'a Kafka request in the clear on a TLS port: closed, with at most a TLS alert')
def _(r):
    for offset in (TLS, MTLS, SASLTLS):
        with socket.create_connection((r.host, r.port + offset), timeout=5) as s:
            s.sendall(frame(header(18, 0)))
            data = b''
            try:
                while len(data) < 100:
                    part = s.recv(100)
                    if not part:
                        break
                    data += part
            except ConnectionError:
                pass
            r.note('answer', 'closed' if data[:1] in (b'', b'\x15') else data)
    r.note('still serves', hello(r, TLS))


@scenario('tls-on-plain-port', 'a TLS handshake on a port without TLS: closed')
def _(r):
    for offset in (0, SASL):
        r.note('port %d' % offset, refused(outcome(lambda: Link(r, offset, context()))))


@scenario('tls-server-certificate', 'the server shows the certificate of its PEM file, or of its setting, for localhost and 127.0.0.1')
def _(r):
    for offset, cert in ((TLS, None), (MTLS, 'chief'), (SASLTLS, None)):
        link = Link(r, offset, context(cert))
        shown = link.socket.getpeercert()
        r.note('subject', [x for part in shown['subject'] for x in part])
        r.note('names', shown['subjectAltName'])
    r.note('by address', outcome(lambda: Link(r, TLS, context(), server_name='127.0.0.1').versions()))
    r.note('other authority', refused(hello(r, TLS, trust='other-ca')))


@scenario('tls-client-certificate-required', 'ssl.client.auth=required: no certificate, a stranger\'s or an expired one is refused in the handshake')
def _(r):
    for cert in ('chief', None, 'stranger', 'expired'):
        for v in (TLS12, TLS13):
            r.note('%s %s' % (cert, v.name), refused(hello(r, MTLS, cert=cert, versions=(v, v))))


@scenario('tls-client-certificate-requested', 'ssl.client.auth=requested: none is fine, one that is not trusted is refused')
def _(r):
    for cert in ('chief', None, 'stranger', 'expired'):
        r.note(str(cert), refused(hello(r, TLS, cert=cert)))


@scenario('tls-sasl-client-certificate', 'a SASL_SSL listener asks for no certificate; the principal comes from SASL')
def _(r):
    link = Link(r, SASLTLS, context('chief'))
    link.handshake('PLAIN')
    r.note('login', said(link.plain('alice')))
    r.note('principal', who(r, link, 'alice', 'ops-chief', 'CN=chief,OU=Ops,O=Fencepost Test'))


PRINCIPALS = {
    'chief': ('RULE with a capture: CN and OU of a certificate become a short name; a super user by that name',
              ('ops-chief', 'CN=chief,OU=Ops,O=Fencepost Test')),
    'user': ('a rule ending in /L makes the name lower case, blanks stay', ('carol smith', 'Carol Smith', 'CN=Carol Smith,OU=Users,O=Fencepost Test,C=DE')),
    'loud': ('a rule ending in /U makes the whole result upper case', ('DAVE@LOUD', 'dave@loud', 'DAVE@loud')),
    'plain': ('DEFAULT: the subject as RFC 2253 text, most specific first, comma escaped, a set of two joined by +',
              ('CN=erin+UID=e7,OU=Rest,O=Fencepost\\, Test,L=Mitte,ST=Berlin,C=DE', 'UID=e7+CN=erin,OU=Rest,O=Fencepost\\, Test,L=Mitte,ST=Berlin,C=DE',
               'CN=erin+0.9.2342.19200300.100.1.1=#0c026537,OU=Rest,O=Fencepost\\, Test,L=Mitte,ST=Berlin,C=DE',
               '0.9.2342.19200300.100.1.1=#0c026537+CN=erin,OU=Rest,O=Fencepost\\, Test,L=Mitte,ST=Berlin,C=DE')),
    'mail': ('DEFAULT: an attribute without a name in RFC 2253 is its number and the bytes of its value',
             ('1.2.840.113549.1.9.1=#%s,CN=frank,OU=Rest,O=Fencepost Test' % (b'\x16\x12frank@example.test'.hex()),
              'emailAddress=frank@example.test,CN=frank,OU=Rest,O=Fencepost Test',
              'EMAILADDRESS=frank@example.test,CN=frank,OU=Rest,O=Fencepost Test')),
    'half': ('a rule must match the whole subject, not a part', ('CN=half,O=Fencepost Test', 'never', 'never,O=Fencepost Test')),
}

for _cert, (_about, _names) in PRINCIPALS.items():
    @scenario('tls-principal-' + _cert, _about)
    def _(r, cert=_cert, names=_names):
        names = tuple(dict.fromkeys(names))
        link = Link(r, MTLS, context(cert))
        seen = who(r, link, *names)
        r.note('all' if len(seen) == len(names) else 'principal', seen)


@scenario('tls-principal-without-rules', 'without rules the principal is the subject itself')
def _(r):
    r.note('chief', who(r, Link(r, TLS, context('chief')), 'ops-chief', 'chief', 'CN=chief,OU=Ops,O=Fencepost Test'))


@scenario('tls-principal-none', 'a client without a certificate is ANONYMOUS')
def _(r):
    t = r.topic()
    only_acls(r)
    p = Login(r, None, offset=TLS, tls=context())
    r.note('super user, as ANONYMOUS is one', p.list_offset(t)[0])


@scenario('tls-sasl-plain', 'PLAIN inside TLS; users are those of the listener')
def _(r):
    for user in ('alice', 'bob'):
        link = Link(r, SASLTLS, context())
        r.note('mechanisms', link.handshake('PLAIN'))
        r.note(user, said(link.plain(user)))


@scenario('tls-sasl-scram', 'SCRAM inside TLS: the same exchange; channel binding is not offered')
def _(r):
    user, m = r.name('u'), 'SCRAM-SHA-512'
    scram_user(r, user, 'pw', m)
    link = Link(r, SASLTLS, context())
    r.note('PLUS', outcome(lambda: Link(r, SASLTLS, context()).handshake('SCRAM-SHA-512-PLUS')))
    r.note('handshake', link.handshake(m))
    r.note('exchange', [said(s) for s in Scram(link, m, user, 'pw').run()])
    r.note('then', link.serves())


@scenario('tls-sasl-early-request', 'inside TLS the order of SASL holds: a request before the login closes')
def _(r):
    link = Link(r, SASLTLS, context())
    r.note('ListOffsets', refused(outcome(lambda: link.serves())))
    link = Link(r, SASLTLS, context())
    r.note('ApiVersions', link.versions())


@scenario('tls-large-answer', 'frames larger than a TLS record travel whole, both ways')
def _(r):
    t = r.topic()
    only_acls(r)
    p = Login(r, None, offset=MTLS, tls=context('chief'))
    r.note('produce', p.produce(t, k.batch([b'x' * 300000]))[:2])
    r.note('fetch', [len(v) for b in p.fetch(t)['batches'] for _, v in b['records']])


@scenario('tls-metadata-addresses', 'Metadata and DescribeCluster name the address of the listener that was asked')
def _(r):
    for label, p in (('MTLS', Login(r, None, offset=MTLS, tls=context('chief'))), ('SASL', Login(r)), ('PLAINTEXT', r.p)):
        a = ask(p, 'Metadata', 9, topics=[], allow_auto_topic_creation=False)
        d = ask(p, 'DescribeCluster', 0)
        r.note(label, [[b['port'] - r.port for b in x['brokers']] for x in (a, d)])


@scenario('tls-hello-torn', 'a handshake that stops half-way keeps nobody out')
def _(r):
    held = [socket.create_connection((r.host, r.port + TLS), timeout=5) for _ in range(30)]
    for s in held:
        s.sendall(b'\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03' + b'x' * 20)
    r.note('others', hello(r, TLS))
    for s in held:
        s.close()


@scenario('tls-close-notify-missing', 'a client that goes without a TLS goodbye harms nobody')
def _(r):
    for _ in range(5):
        link = Link(r, TLS, context())
        link.versions()
        raw = socket.socket(fileno=link.socket.detach())
        raw.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack('ii', 1, 0))
        raw.close()
    r.note('others', hello(r, TLS))
