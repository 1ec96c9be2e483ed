#!/usr/bin/env python3
"""Runs an exactly-once pipeline with one client of the matrix against a secured broker.

  clients.py EXECUTABLE DIR CHECK,... module NAME | process COMMAND...

The client has only the rights that docs/security.md lists. A super user on another listener prepares the input and checks the output.
"""
import asyncio
import base64
import os
import pathlib
import re
import signal
import sys
import time
from unittest import mock

INTEROP = pathlib.Path(__file__).resolve().parents[1]
sys.path[:0] = [str(INTEROP / 'matrix/python'), str(INTEROP)]

import confluent_client  # noqa: E402
import main as matrix  # noqa: E402
import remote  # noqa: E402
import scenarios  # noqa: E402
from contract import PATIENCE_S, Broken, ensure  # noqa: E402
from hostile import wire  # noqa: E402
from process import KAFKA  # noqa: E402
from secured import PASSWORD, SESSION_S, USER, Secured, log_in  # noqa: E402

GUIDE = INTEROP.parents[1] / 'docs/security.md'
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
    first, renewed = (len(re.findall(f'login_accepted.*"SHORT".*renewed={flag}', node.output())) for flag in ('false', 'true'))
    # aiokafka cannot re-authenticate. It is cut off and connects again.
    ensure(renewed or type(client).__module__ == 'aiokafka_client', 'no re-authentication in the audit log')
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


def delegation_token(node):
    """The id and password of a new token of the user."""
    client = wire.Client(node.port)
    client.close()
    client.socket = log_in(node.ports['SASLTLS'], node.ca).sock
    token = client.call('CreateDelegationToken', 2, {'renewers': [], 'max_lifetime_ms': -1})
    ensure(token['error_code'] == 0, token)
    return token['token_id'], base64.b64encode(token['hmac']).decode()


def environment(node, login):
    """The variables that contract.py describes."""
    properties = node.java_properties(login, *(delegation_token(node) if login == 'token' else ()))
    own = {'scram': {'MATRIX_USER': USER, 'MATRIX_PASSWORD': PASSWORD}, 'mtls': {'MATRIX_KEYSTORE': node.keystore}, 'jwt': node.issuer.environment}
    return {'MATRIX_CA': node.ca, 'MATRIX_PROPERTIES': properties, **own.get(login, {})}


async def run(node, adapter, name):
    listener, login, check = CHECKS[name]
    root = await confluent_client.connect(node.bootstrap)
    with mock.patch.dict(os.environ, environment(node, login)):
        client = await adapter.connect(node.address(listener))
    try:
        return await check(node, root, client, name)
    finally:
        await client.close()
        if isinstance(adapter, remote.Process):
            adapter.kill()


def main():
    executable, folder, names, *rest = sys.argv[1:]
    adapter, failed = matrix.load(*rest), False
    signal.signal(signal.SIGALRM, matrix.expired)
    with Secured(executable, folder) as node:
        node.start()
        # The clients log every refusal.
        os.dup2(os.open(node.folder / 'client.log', os.O_WRONLY | os.O_CREAT, 0o600), sys.stderr.fileno())
        for name in names.split(','):
            signal.alarm(PATIENCE_S)
            try:
                result = asyncio.run(run(node, adapter, name))
            except Exception as error:  # Any error of the client is a result.
                result, failed = f'FAILED: {error!r}; see {node.folder}', True
            signal.alarm(0)
            print(f'{adapter.NAME} {adapter.version()}: {name}: {result}', flush=True)
    return failed


if __name__ == '__main__':
    sys.exit(main())
