#!/usr/bin/env python3
"""Runs kafka-acls, kafka-configs for users and kafka-delegation-tokens over SASL_SSL: tools.py EXECUTABLE DIR"""
import pathlib
import re
import subprocess
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from process import KAFKA  # noqa: E402
from secured import Secured  # noqa: E402

# Kafka's broker learns of a change after its controller has responded.
SETTLE_S = 0.3


class Tool:
    """One of Kafka's tools in a JVM that serves many command lines."""

    def __init__(self, node, name):
        self.login, self.steps = node.java_properties('scram'), 0
        self.process = subprocess.Popen([KAFKA, 'steps', name, '--bootstrap-server', node.address('SASLTLS')], stdin=subprocess.PIPE,
                                        stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)

    def __call__(self, arguments, *wanted, absent=None, status=0, login=None):
        """Checks the exit status and that the output has each text in `wanted`. Returns the output."""
        print(f'--command-config {login or self.login} {arguments}', file=self.process.stdin, flush=True)
        output = ''
        for line in self.process.stdout:
            output += '' if line.startswith('$ ') else line
            if re.search(r'status \d+$', line):
                break
        assert all(text in output for text in (*wanted, f'status {status}\n')) and not (absent and absent in output), f'{arguments}\n{output}'
        self.steps += 1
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


def main():
    with Secured(*sys.argv[1:]) as node:
        node.start()
        node.grant([('cluster', 'kafka-cluster', operation) for operation in ('ALTER', 'ALTER_CONFIGS')])
        for name, script in (('configs', configs), ('delegation-tokens', delegation_tokens), ('acls', acls)):
            tool = Tool(node, name)
            with tool.process:
                script(tool, node)
            print(f'kafka-{name}: {tool.steps} commands behave as expected', flush=True)


if __name__ == '__main__':
    main()
