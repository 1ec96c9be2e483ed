"""Attacks on TLS and logins, all bounded by the constants below.

Each case takes the secured broker, and returns the connections it holds open and a short note. The attacker has its own loopback address.
"""
import collections
import concurrent.futures
import contextlib
import select
import socket
import ssl
import struct
import subprocess
import time

from fencepost_harness import schema
from fencepost_harness.wire import frame
from secured import MECHANISM, PASSWORD, USER, Secured, connect, log_in, sec

from .cases import CLIENT_ID, Hurt

ATTACKER = '127.0.0.2'
HELD, HANDSHAKES, PASSWORDS, RENEGOTIATIONS, AT_ONCE = 2_000, 3_000, 10_000, 20, 250
# Just below sasl.server.max.receive.size.
LARGE = 520_000
# The default of fencepost.login.timeout.ms, and some slack.
CUT_OFF_S = 10 + 5
NEWCOMER_MAX_MS = 1_500
REFUSED = 'SASL_AUTHENTICATION_FAILED'


class Target(Secured):
    """A broker on which the user may write the bystander's topic."""

    def start(self):
        super().start()
        self.grant([('topic', 'neighbour', 'ALL')])

    def context(self):
        return ssl.create_default_context(cafile=self.ca)

    def open(self, listener, tls=None, mechanism=None):
        """A connection of the attacker, after the SASL handshake if a mechanism is given."""
        link = connect(self.ports[listener], tls, ATTACKER)
        if mechanism:
            link.handshake(mechanism)
        return link


def newcomer(node):
    """Checks that an honest client can still log in."""
    began = time.monotonic()
    log_in(node.ports['SASLTLS'], node.ca).close()
    took_ms = 1000 * (time.monotonic() - began)
    if took_ms > NEWCOMER_MAX_MS:
        raise Hurt(f'a login took {took_ms:.0f} ms')
    return f'a new login took {took_ms:.0f} ms'


def attack(case, node):
    """Runs a case. A new client must get in while its connections are held, and the broker must then close them."""
    held, note = case(node)
    note += '; ' + newcomer(node)
    deadline = time.monotonic() + CUT_OFF_S
    for link in held:
        drained(link, deadline)
    if any(text in node.output() for text in ('panicked', PASSWORD, node.issuer.token[-40:-10])):
        raise Hurt('the log holds a panic or a secret')
    return [], note


def drained(link, deadline):
    """Returns what the broker sends until it closes the connection."""
    data = b''
    link.socket.settimeout(max(0.01, deadline - time.monotonic()))
    try:
        with contextlib.closing(link), contextlib.suppress(ConnectionError, ssl.SSLError):
            while piece := link.socket.recv(4096):
                data += piece
    except TimeoutError:
        raise Hurt('a connection without a login stays open') from None
    return data


def push(link, data):
    """Sends as much as the socket takes at once. The broker may have closed it."""
    link.socket.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, LARGE)
    link.socket.setblocking(False)
    with contextlib.suppress(BlockingIOError, ConnectionError):
        link.socket.sendall(data)
    return link


def expect(step, inputs, *allowed, threads=AT_ONCE):
    """Runs `step` on all inputs in parallel, and checks that each outcome is an allowed one."""
    with concurrent.futures.ThreadPoolExecutor(threads) as pool:
        seen = collections.Counter(pool.map(lambda one: sec.outcome(lambda: step(one)), inputs))
    if set(seen) - set(allowed):
        raise Hurt(f'expected {allowed}, got {dict(seen)}')


def client_hello(node):
    outgoing = ssl.MemoryBIO()
    with contextlib.suppress(ssl.SSLWantReadError):
        node.context().wrap_bio(ssl.MemoryBIO(), outgoing, server_hostname='localhost').do_handshake()
    return outgoing.read()


def slow_handshakes(node):
    """S1: hellos arrive one byte per second. Progress must not extend the deadline."""
    hello, held = client_hello(node), [node.open('SASLTLS') for _ in range(HELD)]
    note = newcomer(node)
    for at in range(CUT_OFF_S):
        for link in held:
            push(link, hello[at:at + 1])
        time.sleep(1)
    for link in held:
        drained(link, 0)
    return [], f'{HELD} hellos at a byte per second, all cut off (meanwhile {note})'


def large_hellos(node):
    """S1: most of a hello of 64 kB, which the TLS library has to buffer."""
    message = b'\x01\x00\xff\x00' + bytes(63_996)
    records = b''.join(b'\x16\x03\x01' + struct.pack('>H', 16_000) + message[at:at + 16_000] for at in range(0, len(message), 16_000))
    return [push(node.open('SASLTLS'), records) for _ in range(HELD)], f'{HELD} unfinished hellos of 64 kB'


def handshake_flood(node):
    """S2: one recorded hello, replayed in bursts. The broker computes a key exchange and a signature for each, and the attacker nothing."""
    hello, began = client_hello(node), time.monotonic()
    for _ in range(HANDSHAKES // AT_ONCE):
        burst = [node.open('SASLTLS') for _ in range(AT_ONCE)]
        for link in burst:
            link.socket.sendall(hello)
        for link in burst:
            with contextlib.closing(link):
                if link.socket.recv(1) != b'\x16':
                    raise Hurt('a hello got no handshake record')
    return [], f'{HANDSHAKES} handshakes in {time.monotonic() - began:.1f} s'


def renegotiation(node):
    """S3: TLS 1.2 clients ask for a second handshake."""
    command = ['openssl', 's_client', '-tls1_2', '-msg', '-connect', node.address('SASLTLS'), '-CAfile', node.ca]
    for _ in range(RENEGOTIATIONS):
        with subprocess.Popen(['timeout', '5', *command], stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as client:
            print('R', file=client.stdin, flush=True)
            output = client.stdout.read()
        hellos = output.count(', ClientHello\n'), output.count(', ServerHello\n')
        if hellos != (2, 1):
            raise Hurt(f'hellos of client and broker: {hellos}')
    return [], f'{RENEGOTIATIONS} renegotiations refused'


def wrong_passwords(node):
    """S4: guesses by PLAIN and by SCRAM. A made-up proof costs the attacker nothing."""
    def guess(number):
        with contextlib.closing(node.open('SASL', mechanism='PLAIN' if number % 2 else MECHANISM)) as link:
            if number % 2:
                return link.plain(USER, f'{PASSWORD}{number}')[0]
            nonce = link.token(f'n,,n={USER},r={number}'.encode())[2].split(b',')[0]
            return link.token(b'c=biws,%s,p=%085dA==' % (nonce, number))[0]
    began = time.monotonic()
    expect(guess, range(PASSWORDS), REFUSED)
    return [], f'{PASSWORDS} refused in {time.monotonic() - began:.0f} s, {node.log.stat().st_size // 1000} kB of log'


def giant_scram(node):
    """S5: a credential and a login that ask for 2^31 - 1 iterations, then first messages with a giant nonce, name or list of extensions."""
    credential = dict(name='giant', mechanism=2, iterations=2**31 - 1, salt=b'salt', salted_password=bytes(64))
    error = sec.ask(node.p, 'AlterUserScramCredentials', 0, deletions=[], upsertions=[credential])['results'][0]['error_code']
    held = [node.open('SASL', mechanism=MECHANISM)]
    if error != 'UNACCEPTABLE_CREDENTIAL' or b'i=2147483647' in held[0].token(f'n,,n={USER},r=x,i=2147483647'.encode())[2]:
        raise Hurt('a giant iteration count was accepted')
    for first in (f'n={USER},r=' + 'x' * LARGE, f'n={"x" * LARGE},r=x', f'n={USER},r=x' + ',a=b' * (LARGE // 4)):
        request = schema.request_frame('SaslAuthenticate', 2, CLIENT_ID, auth_bytes=f'n,,{first}'.encode())
        held += [push(node.open('SASL', mechanism=MECHANISM), request) for _ in range(AT_ONCE)]
    return held, f'{3 * AT_ONCE} first messages of {LARGE // 1000} kB'


def truncated_tokens(node):
    """S6: every prefix and suffix of a valid JWT, and one whose header is deeply nested."""
    def log_in_with(token):
        with contextlib.closing(node.open('SASL', mechanism='OAUTHBEARER')) as link:
            error, _, challenge, _ = link.token(f'n,,\x01auth=Bearer {token}\x01\x01'.encode())
            return link.token(b'\x01')[0] if challenge else error
    token = node.issuer.token
    # W1tb is the base64 of three opening brackets.
    broken = [part for at in range(1, len(token)) for part in (token[:at], token[at:])] + ['W1tb' * 2_000 + token]
    expect(log_in_with, [token], 'NONE')
    expect(log_in_with, broken, REFUSED)
    return [], f'{len(broken)} tokens refused'


def alpn(node):
    """S7: hellos that offer other application protocols, up to 50 kB of them. None may be selected."""
    def selected(context):
        with contextlib.closing(node.open('SASLTLS', context)) as link:
            return link.socket.selected_alpn_protocol() or link.versions()
    for protocols, refusals in ((['h2', 'http/1.1'], ()), (['acme-tls/1'], ()), ([f'{n:0250}' for n in range(200)], (sec.REFUSED, sec.CLOSED))):
        context = node.context()
        context.set_alpn_protocols(protocols)
        expect(selected, [context] * 100, 'NONE', *refusals, threads=10)
    return [], '300 hellos, no protocol selected'


def wrong_protocol(node):
    """S8: TLS on plaintext ports, and Kafka and HTTP on TLS ports. Each gets at most an alert and is closed at once."""
    def is_dropped(attempt):
        listener, data = attempt
        return drained(push(node.open(listener), data), time.monotonic() + 5)[:1] in (b'', b'\x15')
    hello, request = client_hello(node), schema.request_frame('ApiVersions', 0, CLIENT_ID)
    attempts = [('PLAINTEXT', hello), ('SASL', hello), ('SASLTLS', request), ('MTLS', b'GET / HTTP/1.1\r\n\r\n')] * AT_ONCE
    expect(is_dropped, attempts, True, threads=10)
    return [], f'{len(attempts)} connections closed'


def half_open(node):
    """S9: logins over TLS that stop after the first step of SCRAM."""
    context, held = node.context(), []
    for _ in range(HELD):
        held.append(node.open('SASLTLS', context, MECHANISM))
        held[-1].token(f'n,,n={USER},r=nonce'.encode())
    # On a slow machine the first ones reach their deadline before the last have begun.
    closed = select.poll()
    for link in held:
        closed.register(link.socket, select.POLLRDHUP)
    return held, f'{HELD} logins, {HELD - len(closed.poll(0))} of them open at once'


def half_sent(node):
    """S9: logins that send all but the last byte of a frame near the limit."""
    unfinished = frame(bytes(LARGE))[:-1]
    return [push(node.open('SASL', mechanism='PLAIN'), unfinished) for _ in range(HELD)], f'{HELD} unfinished frames of {LARGE // 1000} kB'
