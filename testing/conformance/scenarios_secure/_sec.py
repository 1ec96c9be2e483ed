"""Verbs of the secure suite: SASL, TLS, ACLs and quotas against a broker with the settings of secure.properties.

`cargo xtask conformance --secure` runs it. By hand (PORT … PORT+16 must be free; openssl is needed once):

  python scenarios_secure/_sec.py prepare DIR PORT      certificates and DIR/settings, DIR/settings-open
  fencepost serve --config DIR/settings --data DIR/main &
  fencepost serve --config DIR/settings-open --data DIR/open &
  SECURE_OPEN=127.0.0.1:PORT+10 SECURE_DIR=DIR python run.py --secure --bootstrap 127.0.0.1:PORT

The second broker has allow.everyone.if.no.acl.found; without SECURE_OPEN its scenarios are skipped.

Listeners, by distance from PORT:
  0 PLAINTEXT  the broker's own; ANONYMOUS is a super user     1 CONTROLLER
  2 SASL       SASL_PLAINTEXT: PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER (unsecured tokens)
  3 SASLTLS    SASL_SSL: PLAIN (alice), SCRAM-SHA-512           4 MTLS   SSL, client certificate required, mapping rules
  5 SHORT      SASL_PLAINTEXT: PLAIN with connections.max.reauth.ms=2000, SCRAM-SHA-256 with an hour
  6 TLS        SSL, TLS 1.3 alone, client certificate requested, no rules
Users of PLAIN (test values): alice / alice-secret, bob / bob-secret, root / root-secret (super user), jürgen / pässwörd, and empty
with an empty password. SCRAM users are made by the scenarios. Certificates: see CERTS.

The restart scenarios need --restart-cmd as in the main suite. SECURE_DIR is asked for by the TLS scenarios alone.

Each scenario that uses ACLs deletes every ACL of the broker first: run the suite against a broker of its own, one run at a time.
"""
import base64
import hashlib
import hmac
import os
import pathlib
import socket
import ssl
import struct
import subprocess
import sys

HERE = pathlib.Path(__file__).resolve().parent
sys.path[:0] = [p for p in (str(HERE.parent),) if p not in sys.path]
sys.path += [p for p in (str(HERE.parent / 'scenarios'),) if p not in sys.path]

import kprobe as k  # noqa: E402
from scenario import Skip  # noqa: E402
from _ask import ask, errors_in, tidy, wait as poll, ZERO  # noqa: E402,F401
from fencepost_harness.client import build  # noqa: E402
from fencepost_harness.wire import Connection, frame  # noqa: E402

PLAINTEXT, SASL, SASLTLS, MTLS, SHORT, TLS = 0, 2, 3, 4, 5, 6
PASSWORDS = dict(alice='alice-secret', bob='bob-secret', root='root-secret', jürgen='pässwörd', empty='')

CERTS = {  # name: subject, who signs it (None: itself)
    'ca': ('/O=Fencepost Test/CN=Test CA', None),
    'other-ca': ('/O=Someone Else/CN=Other CA', None),
    'server': ('/O=Fencepost Test/CN=localhost', 'ca'),
    'chief': ('/O=Fencepost Test/OU=Ops/CN=chief', 'ca'),
    'user': ('/C=DE/O=Fencepost Test/OU=Users/CN=Carol Smith', 'ca'),
    'loud': ('/O=Fencepost Test/OU=Loud/CN=dave', 'ca'),
    'plain': ('/C=DE/ST=Berlin/L=Mitte/O=Fencepost, Test/OU=Rest/CN=erin+UID=e7', 'ca'),
    'mail': ('/O=Fencepost Test/OU=Rest/CN=frank/emailAddress=frank@example.test', 'ca'),
    'half': ('/O=Fencepost Test/CN=half', 'ca'),
    'stranger': ('/O=Fencepost Test/OU=Ops/CN=chief', 'other-ca'),
    'expired': ('/O=Fencepost Test/OU=Ops/CN=chief', 'ca'),
}


# ---------------------------------------------------------------- preparation

def prepare(folder, port):
    folder = pathlib.Path(folder).resolve()
    folder.mkdir(parents=True, exist_ok=True)

    def openssl(*args):
        subprocess.run(('openssl',) + args, cwd=folder, check=True, capture_output=True)
    for name, (subject, signer) in CERTS.items():
        key = ('-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:P-256', '-nodes', '-keyout', name + '.key')
        if signer is None:
            openssl('req', '-x509', '-days', '3650', *key, '-subj', subject, '-multivalue-rdn', '-out', name + '.crt')
            continue
        openssl('req', *key, '-subj', subject, '-multivalue-rdn', '-out', name + '.csr')
        (folder / 'ext').write_text('subjectAltName=DNS:localhost,IP:127.0.0.1\n')
        days = ('-days', '-1') if name == 'expired' else ('-days', '3650')
        openssl('x509', '-req', '-in', name + '.csr', '-CA', signer + '.crt', '-CAkey', signer + '.key', '-CAcreateserial',
                '-extfile', 'ext', *days, '-out', name + '.crt')
    read = {n: (folder / n).read_text() for n in ('server.key', 'server.crt', 'ca.crt')}
    (folder / 'server.pem').write_text(read['server.key'] + read['server.crt'])
    template = (HERE.parent / 'secure.properties').read_text()
    one_line = {'@KEY@': 'server.key', '@CHAIN@': 'server.crt', '@CA@': 'ca.crt'}
    for name, base in (('settings', port), ('settings-open', port + 10)):
        text = template.replace('@DIR@', str(folder))
        for n in range(7):
            text = text.replace('@PORT+%d@' % n, str(base + n))
        for mark, source in one_line.items():
            text = text.replace(mark, read[source].strip().replace('\n', '\\n'))
        lines = [line for line in text.splitlines() if line and not line.startswith('#')]
        if name == 'settings-open':
            lines += ['allow.everyone.if.no.acl.found=true', 'super.users=User:ANONYMOUS']
        (folder / name).write_text('\n'.join(lines) + '\n')


def certs():
    folder = os.environ.get('SECURE_DIR')
    if not folder:
        raise Skip('needs SECURE_DIR')
    return pathlib.Path(folder)


def wait(step, wanted, seconds=10):
    return poll(step, wanted, seconds, pause=0.005)


# ---------------------------------------------------------------- connections

REFUSED, SILENT, CLOSED = 'TLS_REFUSED', 'SILENT', 'CONNECTION_CLOSED'


def outcome(step):
    """What ``step()`` returns, or how the broker broke off."""
    try:
        return step()
    except ssl.SSLError:
        return REFUSED
    except ConnectionError:
        return CLOSED
    except socket.timeout:
        return SILENT


class Link(Connection):
    """A connection to a listener, ``offset`` ports from the first; TLS where a context is given."""

    def __init__(self, r, offset=SASL, tls=None, source=None, timeout_s=10, server_name='localhost', client_id='kprobe'):
        super().__init__(r.host, r.port + offset, timeout_s, client_id, tls, server_name, source)

    # ---- SASL, one step each

    def handshake(self, mechanism, version=1):
        a = tidy(self.call(build('SaslHandshake', version, mechanism=mechanism)).to_dict(json=False))
        return a['error_code'], sorted(a['mechanisms'])

    def token(self, data, version=2):
        """One SaslAuthenticate: (error, text, answered bytes, session lifetime)."""
        a = self.call(build('SaslAuthenticate', version, auth_bytes=data))
        return (k.error_name(a.error_code), a.error_message, bytes(a.auth_bytes or b''),
                getattr(a, 'session_lifetime_ms', None) if version else None)

    def plain(self, user, password=None, authzid='', version=2):
        password = PASSWORDS[user] if password is None else password
        return self.token(b'\0'.join(x.encode() for x in (authzid, user, password)), version)

    def bare(self, data):
        """A SASL token without a Kafka header, as after SaslHandshake 0; the answered bytes."""
        return self.raw(frame(data))

    def versions(self, version=3, name='kprobe'):
        """ApiVersions: its error code, which is at one place in every version."""
        self.send(k.ApiVersionsRequest[version](client_software_name=name, client_software_version='1')
                  if version >= 3 else k.ApiVersionsRequest[version]())
        return k.error_name(struct.unpack('>h', self.response()[4:6])[0])

    def serves(self):
        """Whether an ordinary request (ListOffsets of nothing) is answered."""
        return outcome(lambda: 'SERVED' if self.call(k.ListOffsetsRequest[5](replica_id=-1, isolation_level=0, topics=[])) else 0)


class Login(k.Probe):
    """A probe that speaks as somebody: over the SASL listener by PLAIN, unless told otherwise."""

    def __init__(self, r, user='alice', password=None, mechanism='PLAIN', offset=SASL, tls=None, source=None, client_id='kprobe'):
        self.host, self.port, self.timeout_s = r.host, r.port + offset, 30
        self.conn = Link(r, offset, tls, source, 30, client_id=client_id)
        if user is not None:
            assert self.conn.handshake(mechanism)[0] == 'NONE'
            last = (self.conn.plain(user, password) if mechanism == 'PLAIN' else
                    Scram(self.conn, mechanism, user, password).run()[-1])
            assert last[0] == 'NONE', last


def context(cert=None, trust='ca', versions=None):
    """A TLS context: our certificate, whose server certificates we trust, (lowest, highest) version."""
    folder = certs()
    ctx = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    ctx.load_verify_locations(str(folder / (trust + '.crt')))
    if cert:
        ctx.load_cert_chain(str(folder / (cert + '.crt')), str(folder / (cert + '.key')))
    if versions:
        ctx.minimum_version, ctx.maximum_version = versions
    return ctx


# ---------------------------------------------------------------- SCRAM (RFC 5802), every part of it to be spoilt

class Scram:
    """The client's side of an exchange. ``run`` gives the answers of both steps as (error, text, shape of the answer)."""

    def __init__(self, conn, mechanism, user, password, nonce='fencepostnonce', gs2='n,,', extensions='', binding=None,
                 proof=None, other_nonce=None, final_extra='', final=None, first=None, version=2):
        self.conn, self.mechanism, self.user, self.password, self.version = conn, mechanism, user, password, version
        self.nonce, self.gs2, self.extensions, self.other_nonce = nonce, gs2, extensions, other_nonce
        self.binding = gs2 if binding is None else binding
        self.proof, self.final_extra, self.final, self.first = proof, final_extra, final, first
        self.hash = 'sha256' if mechanism.endswith('256') else 'sha512'

    def mac(self, key, data):
        return hmac.new(key, data, self.hash).digest()

    def run(self):
        bare = 'n=%s,r=%s%s' % (self.user.replace('=', '=3D').replace(',', '=2C'), self.nonce, self.extensions)
        a = self.conn.token((self.gs2 + bare).encode() if self.first is None else self.first, self.version)
        if a[0] != 'NONE':
            return [a]
        server_first = a[2].decode()
        self.fields = fields = dict(f.split('=', 1) for f in server_first.split(','))
        steps = [('NONE', a[1], 'nonce extended %s, salt, i=%s' % (
            fields['r'].startswith(self.nonce) and len(fields['r']) > len(self.nonce), fields['i']), a[3])]
        salted = hashlib.pbkdf2_hmac(self.hash, self.password.encode(), base64.b64decode(fields['s']), int(fields['i']))
        client_key = self.mac(salted, b'Client Key')
        stored = hashlib.new(self.hash, client_key).digest()
        without = 'c=%s,r=%s%s' % (base64.b64encode(self.binding.encode()).decode(), self.other_nonce or fields['r'], self.final_extra)
        auth = ','.join((bare, server_first, without)).encode()
        proof = bytes(x ^ y for x, y in zip(client_key, self.mac(stored, auth), strict=True))
        proof = base64.b64encode(self.proof(proof) if self.proof else proof).decode()
        a = self.conn.token(('%s,p=%s' % (without, proof)).encode() if self.final is None else self.final, self.version)
        wanted = 'v=' + base64.b64encode(self.mac(self.mac(salted, b'Server Key'), auth)).decode()
        shape = '' if not a[2] else 'v right' if a[2].decode() == wanted else a[2].decode()
        return steps + [(a[0], a[1], shape, a[3])]


def said(step):
    """(error, whether there is a text, …) of a step: texts are a broker's own."""
    if not isinstance(step, tuple):
        return step
    return [step[0], 'text' if step[1] else 'no text', step[2]]


MECHANISMS = {'SCRAM-SHA-256': 1, 'SCRAM-SHA-512': 2}


def scram_user(r, user, password, mechanism='SCRAM-SHA-256', iterations=4096, salt=b'saltsaltsalt'):
    """Make or change a SCRAM user and wait until the broker knows it: the error."""
    hash_ = 'sha256' if mechanism.endswith('256') else 'sha512'
    salted = hashlib.pbkdf2_hmac(hash_, password.encode(), salt, iterations)
    a = ask(r.p, 'AlterUserScramCredentials', 0, deletions=[], upsertions=[dict(
        name=user, mechanism=MECHANISMS[mechanism], iterations=iterations, salt=salt, salted_password=salted)])
    error = a['results'][0]['error_code']
    if error == 'NONE':
        assert wait(lambda: (MECHANISMS[mechanism], iterations) in scram_known(r, user), bool)
    return error


def scram_gone(r, user, mechanism='SCRAM-SHA-256'):
    a = ask(r.p, 'AlterUserScramCredentials', 0, upsertions=[], deletions=[dict(name=user, mechanism=MECHANISMS[mechanism])])
    wait(lambda: [m for m, _ in scram_known(r, user)], lambda ms: MECHANISMS[mechanism] not in ms)
    return a['results'][0]['error_code']


def scram_known(r, user):
    a = ask(r.p, 'DescribeUserScramCredentials', 0, users=[dict(name=user)])
    return [(c['mechanism'], c['iterations']) for x in a['results'] for c in x['credential_infos'] or []]


# ---------------------------------------------------------------- ACLs

KINDS = dict(unknown=0, any=1, topic=2, group=3, cluster=4, txn=5, token=6, user=7)
PATTERNS = dict(unknown=0, any=1, match=2, literal=3, prefixed=4)
OPERATIONS = {n: i for i, n in enumerate((
    'UNKNOWN', 'ANY', 'ALL', 'READ', 'WRITE', 'CREATE', 'DELETE', 'ALTER', 'DESCRIBE', 'CLUSTER_ACTION', 'DESCRIBE_CONFIGS',
    'ALTER_CONFIGS', 'IDEMPOTENT_WRITE', 'CREATE_TOKENS', 'DESCRIBE_TOKENS', 'TWO_PHASE_COMMIT'))}
PERMISSIONS = dict(unknown=0, any=1, deny=2, allow=3)


def acl(kind, name, operation, who='alice', permission='allow', pattern='literal', host='*'):
    return (kind, name, pattern, who if ':' in who or not who else 'User:' + who, host, operation, permission)


def _name(table, value):
    return next((n for n, v in table.items() if v == value), value)


def create_acls(p, acls, version=3):
    """The error of each creation."""
    a = ask(p, 'CreateAcls', version, creations=[dict(
        resource_type=KINDS.get(t, t), resource_name=n, resource_pattern_type=PATTERNS.get(pt, pt), principal=who, host=h,
        operation=OPERATIONS.get(o, o), permission_type=PERMISSIONS.get(pm, pm)) for t, n, pt, who, h, o, pm in acls])
    return [x['error_code'] for x in a['results']]


def _filter(kind='any', name=None, pattern='any', who=None, host=None, operation='ANY', permission='any'):
    return dict(resource_type_filter=KINDS.get(kind, kind), resource_name_filter=name, pattern_type_filter=PATTERNS.get(pattern, pattern),
                principal_filter=who if not who or ':' in who else 'User:' + who, host_filter=host,
                operation=OPERATIONS.get(operation, operation), permission_type=PERMISSIONS.get(permission, permission))


def describe_acls(p, version=3, **wanted):
    """(error, sorted ACLs) that match a filter."""
    a = ask(p, 'DescribeAcls', version, **_filter(**wanted))
    return a['error_code'], sorted(
        (_name(KINDS, x['resource_type']), x['resource_name'], _name(PATTERNS, x['pattern_type']), y['principal'], y['host'],
         _name(OPERATIONS, y['operation']), _name(PERMISSIONS, y['permission_type'])) for x in a['resources'] for y in x['acls'])


def delete_acls(p, *filters, version=3):
    """For each filter: (error, sorted deleted ACLs)."""
    a = ask(p, 'DeleteAcls', version, filters=[_filter(**f) for f in filters])
    return [(x['error_code'], sorted(
        (_name(KINDS, y['resource_type']), y['resource_name'], _name(PATTERNS, y['pattern_type']), y['principal'], y['host'],
         _name(OPERATIONS, y['operation']), _name(PERMISSIONS, y['permission_type'])) for y in x['matching_acls']))
        for x in a['filter_results']]


def only_acls(r, *acls):
    """Make these the only ACLs of the broker and wait until it follows them (DescribeAcls asks the authorizer itself)."""
    have, want = describe_acls(r.p)[1], set(acls)
    gone = [dict(kind=a[0], name=a[1], pattern=a[2], who=a[3], host=a[4], operation=a[5], permission=a[6])
            for a in have if a not in want]
    if gone:
        delete_acls(r.p, *gone)
    if want - set(have):
        errors = create_acls(r.p, sorted(want - set(have)))
        assert set(errors) == {'NONE'}, errors
    assert wait(lambda: set(describe_acls(r.p)[1]), lambda seen: seen == want) == want


class Stage:
    """One scenario's resources and people: alice (SASL, no rights at first), root by the plain listener."""

    def __init__(self, r, topic=True):
        only_acls(r)
        self.r, self.root = r, r.p
        self.t, self.g, self.x, self.c = r.name('t'), r.name('g'), r.name('x'), 'kafka-cluster'
        if topic:
            r.topic('t')
        self.u = Login(r)

    def acl(self, grant, **kw):
        """'topic WRITE' and the like, of this scenario's own topic, group, transactional id or the cluster; 'topic:b WRITE' of another topic."""
        kind, operation = grant.split()
        kind, _, base = kind.partition(':')
        own = dict(topic=self.t, group=self.g, txn=self.x, cluster=self.c)
        name = base if base == '*' or base.startswith('__') else self.r.name(base) if base else own[kind]
        return acl(kind, name, operation, **kw)

    def grant(self, grants):
        """'topic WRITE + txn WRITE', or '' for none; a leading 'deny' denies."""
        only_acls(self.r, *(self.acl(g.replace('deny ', ''), permission='deny' if g.startswith('deny ') else 'allow')
                            for g in grants.split(' + ') if g))


if __name__ == '__main__':
    if len(sys.argv) != 4 or sys.argv[1] != 'prepare':
        sys.exit(__doc__)
    prepare(sys.argv[2], int(sys.argv[3]))
