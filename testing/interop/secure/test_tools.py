"""Runs kafka-acls, kafka-configs for users and kafka-delegation-tokens over SASL_SSL."""
import re
import time

import pytest

from secured import Secured

# Kafka's broker learns of a change after its controller has responded.
SETTLE_S = 0.3


class Tool:
    """One of Kafka's tools, logged in as the user."""

    def __init__(self, release, node, name):
        self.release = release
        self.name = name
        self.server = node.address('SASLTLS')
        self.login = node.java_properties('scram')

    def __call__(self, arguments, *wanted, absent=None, status=0, login=None):
        """Checks the exit status and that the output has each text in `wanted`. Returns the output."""
        exited, output = self.release.try_tool(self.name, '--bootstrap-server', self.server, '--command-config', login or self.login, *arguments.split())
        assert exited == status and all(text in output for text in wanted) and not (absent and absent in output), f'{arguments}\n{output}status {exited}'
        time.sleep(SETTLE_S)
        return output


def configs(tool, node):
    bob = '--entity-type users --entity-name bob'
    as_bob = node.java_properties('scram', 'bob', 'bobs-password')
    tool(f'{bob} --alter --add-config SCRAM-SHA-512=[iterations=8192,password=bobs-password]')
    tool(f'{bob} --alter --add-config SCRAM-SHA-256=[password=other]')
    tool(f'{bob} --alter --add-config producer_byte_rate=1024')
    tool(f'{bob} --describe', 'SCRAM-SHA-512=iterations=8192', 'SCRAM-SHA-256=iterations=4096', 'producer_byte_rate=1024.0')
    tool(f'{bob} --describe', 'ClusterAuthorizationException', status=1, login=as_bob)
    tool(f'{bob} --alter --delete-config SCRAM-SHA-512')
    tool(f'{bob} --describe', 'SaslAuthenticationException', status=1, login=as_bob)
    tool('--entity-type users --describe', "'bob'", "'pipeline'", absent='iterations=8192')


def delegation_tokens(tool, node):
    created = tool('--create --max-life-time-period -1 --renewer-principal User:bob', 'User:pipeline', '[User:bob]')
    token_id, hmac = re.search(r'^(\S+) +(\S+==) ', created, re.M).groups()
    as_token = node.java_properties('token', token_id, hmac)
    tool('--describe --owner-principal User:pipeline', token_id, hmac)
    tool('--create --max-life-time-period -1', 'UnsupportedByAuthenticationException', status=1, login=as_token)
    tool('--create --max-life-time-period -1 --owner-principal User:bob', 'DelegationTokenAuthorizationException', status=1)
    tool(f'--renew --renew-time-period 3600000 --hmac {hmac}', 'Completed renew operation')
    tool(f'--expire --expiry-time-period -1 --hmac {hmac}', 'Completed expire operation')
    tool('--describe --owner-principal User:pipeline', absent=token_id)
    tool('--describe', 'SaslAuthenticationException', status=1, login=as_token)


def acls(tool, _node):
    write = '(principal=User:bob, host=*, operation=WRITE, permissionType=ALLOW)'
    denial = '(principal=User:eve, host=10.0.0.0/8, operation=ALL, permissionType=DENY)'
    tool('--add --allow-principal User:bob --producer --topic orders --transactional-id billing')
    tool('--add --deny-principal User:eve --deny-host 10.0.0.0/8 --topic ord --resource-pattern-type prefixed')
    tool('--list --topic orders', write, absent=denial)
    tool('--list --topic orders --resource-pattern-type match', write, denial)
    tool('--list --principal User:bob', 'resourceType=TRANSACTIONAL_ID, name=billing', absent=denial)
    tool('--remove --force --allow-principal User:bob --operation Write --topic orders')
    tool('--list --topic orders', 'operation=CREATE', absent=write)
    tool('--remove --force --cluster')
    tool('--list', 'ClusterAuthorizationException', status=1)


@pytest.mark.check('secure tools')
@pytest.mark.client('tools')
@pytest.mark.parametrize('scenario, script', [('configs', configs), ('delegation-tokens', delegation_tokens), ('acls', acls)])
def test_tool(lab, scenario, script):
    node = lab.adopt(Secured(lab.executable, lab.folder / 'broker'))
    node.start()
    node.grant([('cluster', 'kafka-cluster', operation) for operation in ('ALTER', 'ALTER_CONFIGS')])
    script(Tool(lab.release(), node, scenario), node)
