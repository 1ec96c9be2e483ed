"""A distributed worker of Kafka Connect copies a file with Kafka's own source connector."""
import contextlib
import http.client
import json

import pytest
from fencepost_harness import programs
from fencepost_harness.process import new_port
from fencepost_harness.waiting import until

from .stage import RECOVERY_S, Stage

WORKER = '''
exactly.once.source.support=enabled
group.id=connect
config.storage.topic=connect-configs
config.storage.replication.factor=1
offset.storage.topic=connect-offsets
offset.storage.replication.factor=1
status.storage.topic=connect-status
status.storage.replication.factor=1
key.converter=org.apache.kafka.connect.storage.StringConverter
value.converter=org.apache.kafka.connect.storage.StringConverter
# These two only shorten a restart.
scheduled.rebalance.max.delay.ms=0
plugin.discovery=service_load
'''


def put_connector(port, settings):
    with contextlib.closing(http.client.HTTPConnection('127.0.0.1', port, timeout=RECOVERY_S)) as rest:
        rest.request('PUT', '/connectors/copy/config', json.dumps(settings), {'Content-Type': 'application/json'})
        response = rest.getresponse()
        assert response.status in (200, 201), response.read()
    return True


@pytest.mark.check('connect')
def test_a_source_is_exact_through_kills(lab):
    stage, port = Stage(lab), new_port()
    source, worker = lab.folder / 'input.txt', lab.folder / 'worker.properties'
    source.touch()
    worker.write_text(f'bootstrap.servers={stage.bootstrap}\nlisteners=http://127.0.0.1:{port}{WORKER}')
    stage.start(lambda: [*programs.java('org.apache.kafka.connect.cli.ConnectDistributed', 'frameworks/connect'), worker])
    settings = {'connector.class': 'FileStreamSource', 'exactly.once.support': 'required', 'file': str(source), 'topic': 'output'}
    until('the connector', lambda: put_connector(port, settings), RECOVERY_S)

    def append(values):
        with source.open('ab') as file:
            file.writelines(value + b'\n' for value in values)
    stage.run_through_kills(append, stage.check_advice)
