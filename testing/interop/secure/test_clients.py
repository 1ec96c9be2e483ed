"""Runs an exactly-once pipeline with clients of the matrix against a secured broker.

The client has only the rights that docs/security.md lists. A super user on another listener prepares the input and checks the output.
"""
import asyncio
import base64
import os
import re
import signal
import time
from unittest import mock

import pytest
from fencepost_harness import schema
from fencepost_harness.paths import KAFKA, ROOT

from matrix.clients import adapter
from matrix.python import confluent_client, remote, scenarios
from matrix.python.contract import PATIENCE_S, Broken, ensure, expired
from secured import PASSWORD, SESSION_S, USER, Secured, log_in

GUIDE = ROOT / 'docs/security.md'
KINDS = {'Topic': 'topic', 'Group': 'group', 'TransactionalId': 'txn'}
# What the scenarios append to their scope for each name in the guide.
SUFFIXES = {'orders': '-in', 'invoices': '-out', 'billing': '-group', 'billing-1': ''}
# How the clients word the three authorization errors. kafkajs hides the error code of FindCoordinator, on Kafka too.
# It also asks for a producer id without its transactional id first, which takes WRITE on some topic.
REFUSALS = {
    'topic': r'topic.?authorization|not authorized to access (this )?topic|KafkaJSProtocolError: Cluster authorization',
    'group': r'group.?authorization|not authorized to access (this )?group|KafkaJSGroupCoordinatorNotFound',
    'txn': r'transactional.?id.?authorization|KafkaJSGroupCoordinatorNotFound',
}
PARTITIONS, ROUND = 2, 100


def least_rights(scope):
    rows = re.findall(r'^\| (Topic|Group|TransactionalId) \| `(.*?)` \| (\w+) \|', GUIDE.read_text(), re.M)
    ensure(rows, 'no least rights in the guide')
    return [(KINDS[kind], scope + SUFFIXES[name], operation.upper()) for kind, name, operation in rows]


async def pipeline(node, root, client, scope):
    """The least rights suffice: one worker aborts, and the next copies every record once."""
    node.grant(least_rights(scope))
    root.etl = client.etl
    await scenarios.offsets(root, scope)
    return 'every record once'


async def refused(node, root, client, prefix):
    """Each right is necessary. Without it the client reports the matching error, and nothing is committed."""
    for missing in range(count := len(least_rights(prefix))):
        signal.alarm(PATIENCE_S)
        scope = f'{prefix}-{missing}'
        rights = least_rights(scope)
        kind, name, operation = rights.pop(missing)
        node.grant(rights)
        await scenarios.create(root, PARTITIONS, scope + '-in', scope + '-out')
        await scenarios.send(root, scope + '-in', scenarios.made(root, 'v', 4, PARTITIONS))
        try:
            await scenarios.etl_life(client, scope, 1, True)
        except Exception as error:  # Each client has its own classes.
            if not re.search(REFUSALS[kind], f'{error!r} {error}', re.I):
                raise Broken(f'without {operation} on {name}: {error!r}') from error
        else:
            raise Broken(f'the pipeline works without {operation} on {name}')
        written = [node.p.hw(scope + '-out', partition) for partition in range(PARTITIONS)]
        offsets = await root.committed(scope + '-group', scope + '-in', PARTITIONS)
        ensure(not any(written) and not offsets, (written, offsets))
    return f'refused without each of {count} rights'


async def sessions(node, root, client, scope):
    """An idempotent producer and the pipeline behind it work without a pause while their sessions run out."""
    # The log also has the logins of earlier tests.
    earlier = len(node.output())
    source, target, sent, copied = scope + '-in', scope + '-out', [], 0
    node.grant([*least_rights(scope), ('topic', source, 'WRITE')])
    await scenarios.create(root, PARTITIONS, source, target)
    feeder, etl = await client.producer(idempotent=True), await client.etl(scope + '-group', source, scope)
    deadline = time.monotonic() + 2.5 * SESSION_S
    while time.monotonic() < deadline:
        sent += scenarios.made(root, f'{len(sent)}-', ROUND, PARTITIONS)
        await feeder.send(source, sent[-ROUND:])
        while copied < len(sent):
            copied += await etl.step(target, True)
    await feeder.close()
    await etl.close()
    await scenarios.seal(root, target, PARTITIONS)
    await scenarios.holds(root, target, PARTITIONS, True, sent)
    if KAFKA.samefile(node.command[0]):
        return f'{len(sent)} records once'
    first, renewed = (len(re.findall(f'login_accepted.*"SHORT".*renewed={flag}', node.output()[earlier:])) for flag in ('false', 'true'))
    # aiokafka cannot re-authenticate. It is cut off and connects again.
    ensure(renewed or type(client).__module__.endswith('aiokafka_client'), 'no re-authentication in the audit log')
    return f'{len(sent)} records once, with {first} logins and {renewed} re-authentications'


# Name: listener, kind of login, check.
CHECKS = {
    'scram': ('SASLTLS', 'scram', pipeline),
    'mtls': ('MTLS', 'mtls', pipeline),
    'jwt': ('SASLTLS', 'jwt', pipeline),
    'token': ('SASLTLS', 'token', pipeline),
    'scram-refused': ('SASLTLS', 'scram', refused),
    'mtls-refused': ('MTLS', 'mtls', refused),
    'sessions': ('SHORT', 'scram', sessions),
}
COMMON = ('scram', 'mtls', 'scram-refused', 'mtls-refused', 'sessions')
# A client of the matrix, and its checks.
CLIENTS = {'java': (*COMMON, 'jwt', 'token'), 'librdkafka': COMMON, 'franz-go': COMMON, 'sarama': COMMON, 'kafkajs': COMMON, 'aiokafka': COMMON}
QUICK = {'librdkafka': ('scram', 'mtls', 'scram-refused'), 'franz-go': ('mtls', 'sessions')}


def delegation_token(node):
    """The id and password of a new token of the user."""
    token = schema.call(log_in(node.ports['SASLTLS'], node.ca), 'CreateDelegationToken', 2, renewers=[], max_lifetime_ms=-1)
    ensure(token['error_code'] == 'NONE', token)
    return token['token_id'], base64.b64encode(token['hmac']).decode()


def environment(node, login):
    """The variables that contract.py describes."""
    properties = node.java_properties(login, *(delegation_token(node) if login == 'token' else ()))
    own = {'scram': {'MATRIX_USER': USER, 'MATRIX_PASSWORD': PASSWORD}, 'mtls': {'MATRIX_KEYSTORE': node.keystore}, 'jwt': node.issuer.environment}
    return {'MATRIX_CA': node.ca, 'MATRIX_PROPERTIES': properties, **own.get(login, {})}


async def run(node, driver, name, scope):
    listener, login, check = CHECKS[name]
    root = await confluent_client.connect(node.bootstrap)
    with mock.patch.dict(os.environ, environment(node, login)):
        client = await driver.connect(node.address(listener))
    try:
        return await check(node, root, client, scope)
    finally:
        await client.close()
        if isinstance(driver, remote.Process):
            driver.kill()


@pytest.fixture
def node(lab):
    """The broker that all clients share. Each test has its own topics, and replaces the ACLs."""
    def start():
        secured = lab.adopt(Secured(lab.executable, lab.folder / 'broker'))
        secured.start()
        return secured
    return lab.shared(start)


@pytest.mark.check('secure {client}')
@pytest.mark.parametrize('client, scenario', [
    pytest.param(client, name, marks=[pytest.mark.quick] if name in QUICK.get(client, ()) else []) for client, names in CLIENTS.items() for name in names])
def test_client(lab, node, client, scenario):
    driver = adapter(lab, client)
    signal.signal(signal.SIGALRM, expired)
    signal.alarm(PATIENCE_S)
    try:
        result = asyncio.run(run(node, driver, scenario, f'{client}-{scenario}'))
    finally:
        signal.alarm(0)
    lab.note(f'{driver.NAME} {driver.version()}: {scenario}: {result}')
