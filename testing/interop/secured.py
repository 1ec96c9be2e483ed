"""A broker with TLS, logins and ACLs, for Fencepost and Apache Kafka alike. Keys and certificates are made for each broker."""
import base64
import json
import os
import pathlib
import ssl
import time
import types

import _sec as sec
from fencepost_harness import certificates
from fencepost_harness.certificates import openssl
from fencepost_harness.process import Node, new_port

# The one client. It has the same principal by password, certificate and JWT.
USER, PASSWORD, MECHANISM = 'pipeline', 'a-test-password', 'SCRAM-SHA-512'
ISSUER, AUDIENCE = 'https://login.example.com', 'kafka'
# PLAINTEXT is for setting a test up: its anonymous principal is a super user. Sessions on SHORT last SESSION_S.
LISTENERS = {'PLAINTEXT': 'PLAINTEXT', 'CONTROLLER': 'PLAINTEXT', 'SASLTLS': 'SASL_SSL', 'SHORT': 'SASL_SSL', 'MTLS': 'SSL', 'SASL': 'SASL_PLAINTEXT'}
SESSION_S = 3
CLASSES = 'org.apache.kafka.common.security'
SCRAM_MODULE, OAUTH_MODULE = f'{CLASSES}.scram.ScramLoginModule required', f'{CLASSES}.oauthbearer.OAuthBearerLoginModule required'


def make_certificates(folder):
    """Writes ca.crt, and a PEM keystore each for the broker and the user."""
    certificates.make_certificates(folder, 'broker', USER)


def base64url(data):
    return base64.urlsafe_b64encode(data).decode().rstrip('=')


class Issuer:
    """An identity provider: an RSA key, its key set at `url`, and a token for the user."""

    def __init__(self, folder: pathlib.Path) -> None:
        openssl(folder, 'genrsa -out issuer.key 2048')
        modulus = bytes.fromhex(openssl(folder, 'rsa -in issuer.key -noout -modulus').decode().split('=')[1])
        key = {'kty': 'RSA', 'kid': 'test', 'use': 'sig', 'alg': 'RS256', 'n': base64url(modulus), 'e': 'AQAB'}
        (folder / 'jwks.json').write_text(json.dumps({'keys': [key]}))
        claims = {'sub': USER, 'iss': ISSUER, 'aud': AUDIENCE, 'iat': int(time.time()), 'exp': int(time.time()) + 3600}
        signed = '.'.join(base64url(json.dumps(part).encode()) for part in ({'alg': 'RS256', 'kid': 'test'}, claims))
        self.token = signed + '.' + base64url(openssl(folder, 'dgst -sha256 -sign issuer.key', signed.encode()))
        (folder / 'token.jwt').write_text(self.token)
        self.url, self.token_url = f'file:{folder}/jwks.json', f'file:{folder}/token.jwt'
        # Kafka's broker and client open only the URLs that they were started with.
        self.environment = {'JAVA_TOOL_OPTIONS': f'-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={self.url},{self.token_url}'}


def free_ports(count: int) -> list[int]:
    return [new_port() for _ in range(count)]


def connect(port, tls=None, source=None):
    """A raw connection that can speak SASL."""
    return sec.Link(types.SimpleNamespace(host='127.0.0.1', port=port), 0, tls, source, timeout_s=30)


def log_in(port, ca):
    """A connection of the user, over TLS and SCRAM."""
    link = connect(port, ssl.create_default_context(cafile=ca))
    link.handshake(MECHANISM)
    error, message, signature, _ = sec.Scram(link, MECHANISM, USER, PASSWORD).run()[-1]
    if (error, signature) != ('NONE', 'v right'):
        raise PermissionError(f'{error}: {message}')
    return link


class Secured(Node):
    """Keeps its data, log and keys in `folder`. After `start` the user exists and has no rights."""

    def __init__(self, executable, folder, *settings, authorizer=True):
        self.folder = pathlib.Path(folder).resolve()
        self.folder.mkdir(parents=True)
        make_certificates(self.folder)
        self.ca, self.keystore, self.issuer = f'{self.folder}/ca.crt', f'{self.folder}/{USER}.pem', Issuer(self.folder)
        self.ports, self.p = dict(zip(LISTENERS, free_ports(len(LISTENERS)), strict=True)), None
        if authorizer:
            settings += ('authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer', 'super.users=User:ANONYMOUS')
        super().__init__(executable, self.folder / 'data', *self.settings(), *settings, port=self.ports['PLAINTEXT'])

    def settings(self):
        yield 'listeners=' + ','.join(f'{name}://{self.address(name)}' for name in LISTENERS)
        yield 'advertised.listeners=' + ','.join(f'{name}://{self.address(name)}' for name in LISTENERS if name != 'CONTROLLER')
        yield 'listener.security.protocol.map=' + ','.join(map(':'.join, LISTENERS.items()))
        yield from ('controller.listener.names=CONTROLLER', 'inter.broker.listener.name=PLAINTEXT', 'group.initial.rebalance.delay.ms=0',
                    'ssl.keystore.type=PEM', f'ssl.keystore.location={self.folder}/broker.pem', 'ssl.truststore.type=PEM', f'ssl.truststore.location={self.ca}',
                    'listener.name.mtls.ssl.client.auth=required', 'ssl.principal.mapping.rules=RULE:^CN=(.*)$/$1/',
                    f'sasl.enabled.mechanisms={MECHANISM},PLAIN,OAUTHBEARER', 'delegation.token.secret.key=a-test-key',
                    f'sasl.oauthbearer.jwks.endpoint.url={self.issuer.url}', f'sasl.oauthbearer.expected.issuer={ISSUER}',
                    f'sasl.oauthbearer.expected.audience={AUDIENCE}', f'listener.name.short.scram-sha-512.connections.max.reauth.ms={SESSION_S * 1000}')
        for name in ('sasltls', 'short', 'sasl'):
            yield f'listener.name.{name}.scram-sha-512.sasl.jaas.config={SCRAM_MODULE};'
            yield f'listener.name.{name}.plain.sasl.jaas.config={CLASSES}.plain.PlainLoginModule required user_{USER}="{PASSWORD}";'
            yield f'listener.name.{name}.oauthbearer.sasl.jaas.config={OAUTH_MODULE};'
            yield f'listener.name.{name}.oauthbearer.sasl.server.callback.handler.class={CLASSES}.oauthbearer.OAuthBearerValidatorCallbackHandler'

    def address(self, listener):
        return f'127.0.0.1:{self.ports[listener]}'

    def start(self, **options):
        self.spawn(env=os.environ | self.issuer.environment, **options)
        self.wait_for_port()
        # The functions of `sec` use this connection.
        self.p = self.probe()
        assert sec.scram_user(self, USER, PASSWORD, MECHANISM) == 'NONE'

    def grant(self, rights):
        """Makes these the only ACLs: (resource type, name, operation) for the user."""
        sec.only_acls(self, *(sec.acl(*right, who=USER) for right in rights))

    def java_properties(self, login, user=USER, password=PASSWORD):
        """Writes a Java client's settings for a kind of login, and returns the file's path."""
        sasl, scram = 'security.protocol=SASL_SSL', f'sasl.jaas.config={SCRAM_MODULE} username="{user}" password="{password}"'
        lines = {
            'plaintext': [],
            'mtls': ['security.protocol=SSL', 'ssl.keystore.type=PEM', f'ssl.keystore.location={self.keystore}'],
            'scram': [sasl, f'sasl.mechanism={MECHANISM}', f'{scram};'],
            'token': [sasl, f'sasl.mechanism={MECHANISM}', f'{scram} tokenauth="true";'],
            'jwt': [sasl, 'sasl.mechanism=OAUTHBEARER', f'sasl.jaas.config={OAUTH_MODULE};', f'sasl.oauthbearer.token.endpoint.url={self.issuer.token_url}',
                    f'sasl.login.callback.handler.class={CLASSES}.oauthbearer.OAuthBearerLoginCallbackHandler'],
        }[login]
        path = self.folder / f'{login}-{user}.properties'
        path.write_text('\n'.join(['ssl.truststore.type=PEM', f'ssl.truststore.location={self.ca}', *lines]))
        return str(path)
