"""The console inside a broker covers the whole cluster, or says why it cannot."""
import json
import urllib.request

import pytest
from fencepost_harness.cluster import STATE
from fencepost_harness.process import new_port
from fencepost_harness.session import Producer, key_in
from fencepost_harness.waiting import WAIT_S, until

from rig import Rig, three_brokers

ADMIN = 'fencepost.admin.listener'


def view(broker, path):
    with urllib.request.urlopen(f'http://{broker.settings[ADMIN]}/v1/{path}', timeout=WAIT_S) as page:
        return json.load(page)['data']


@pytest.mark.only_ours
def test_the_console_reaches_other_brokers_unless_an_acl_names_a_host(lab):
    """The console's own broker has neither the coordinator nor the partition."""
    cluster = lab.cluster('authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer', 'super.users=User:ANONYMOUS')
    three_brokers(cluster)[0].set(f'{ADMIN}=127.0.0.1:{new_port()}')
    rig = Rig(cluster)
    cluster.place(STATE, 0, rig.b, rig.c)
    topic = rig.topic([rig.c, rig.b])
    with Producer(cluster, key_in(cluster, STATE, 0, 'shop')) as producer:
        producer.write(topic, b'tea')
    listing = view(rig.a, 'transactions')
    assert [(row['transactional_id'], row['coordinator'], row['state']) for row in listing['transactions']] == [(producer.id, rig.b.id, 'Ongoing')]
    assert not listing['omissions']
    assert [row['value']['text'] for row in view(rig.a, f'records?topic={topic}&partition=0')['records']] == ['tea']

    cluster.fencepost(f'acl create --principal till --operation read --topic {topic} --host 192.0.2.1 --yes')
    omissions = until('the omissions', lambda: view(rig.a, 'transactions')['omissions'])
    assert all("ACLs depend on the client's address" in json.dumps(omission) for omission in omissions), omissions
    assert not view(rig.a, 'transactions')['transactions']
