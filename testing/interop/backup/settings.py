"""What an operator sets up beside the records, and a restore must bring back."""
from fencepost_harness.lab import Lab

from .drill import fencepost

AUTHORIZER = ('authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer', 'super.users=User:ANONYMOUS')
# For the source's file. The restored node's lacks it.
INHERITED = 'log.retention.ms=-1'


def set_up(lab: Lab, bootstrap: str) -> None:
    for line in ('topic create orders --partitions 3', 'config set --topic orders max.message.bytes=123456', 'config set --cluster log.roll.ms=7654321',
                 'acl create --principal shop --operation write --topic ord --transactional-id shop --pattern prefixed',
                 'acl create --principal guest --operation read --topic orders --permission deny',
                 'quota set --user shop producer_byte_rate=10MiB', 'quota set --default-client-id consumer_byte_rate=900MiB'):
        fencepost(lab, bootstrap, f'{line} --yes')


def described(lab: Lab, bootstrap: str) -> dict[str, object]:
    """Fails unless all of `set_up` is there."""
    topic = {one['name']: one['value'] for one in fencepost(lab, bootstrap, 'config get --topic orders')['configs']}
    assert (topic['retention.ms'], topic['max.message.bytes'], topic['segment.ms']) == ('-1', '123456', '7654321'), topic
    acls, quotas = (fencepost(lab, bootstrap, f'{noun} list') for noun in ('acl', 'quota'))
    assert len(acls) >= 3 and len(quotas) == 2, (acls, quotas)
    return {'acls': acls, 'quotas': quotas}
