"""Other clients and Kafka's tools on a tiered topic."""
import asyncio

import pytest
from fencepost_harness.waiting import WAIT_S, background, matches, until

from matrix.clients import adapter
from matrix.python.contract import END
from streams.stage import Stage

from . import brokers, orders
from .orders import COMMITTED, TOPIC

pytestmark = pytest.mark.only_ours

STREAMS_INPUT = {'lines': 4, 'left': 3, 'right': 4}
# Each is tried on the tiered topic, with whether Kafka takes it.
CHANGES = {
    'cleanup.policy=compact': False,
    'cleanup.policy=[compact,delete]': False,
    'remote.storage.enable=false': False,
    'remote.log.copy.disable=true': False,
    'retention.bytes=100,local.retention.bytes=101': False,
    'retention.bytes=100,local.retention.bytes=-1': False,
    'retention.ms=1000000,local.retention.ms=1000001': False,
    'local.retention.ms=-1': False,
    'local.retention.ms=-3': False,
    'remote.copy.lag.bytes=2': False,
    'local.retention.ms=1000,remote.copy.lag.ms=1001': False,
    'local.retention.ms=1000,remote.copy.lag.ms=1000': True,
    'remote.log.copy.disable=true,local.retention.ms=-2,local.retention.bytes=-2': True,
    'remote.storage.enable=false,remote.log.delete.on.disable=true': True,
    'cleanup.policy=[delete,compact]': True,
    'remote.storage.enable=true': False,
}


@pytest.mark.parametrize('client', ['java', 'franz-go'])
def test_a_consumer_gets_exactly_the_committed_records(lab, client):
    node, program = brokers.fencepost(lab), adapter(lab, client)
    till = orders.fill(node)
    till.begin([])
    till.producer.produce(TOPIC, END, END)
    till.producer.commit_transaction(WAIT_S)
    asyncio.run(program.connect(node.bootstrap))
    [records] = background(lambda: asyncio.run(program.read(TOPIC, 1, committed=True))).result(WAIT_S)
    assert [record.key for record in records] == COMMITTED
    assert all(record.value == orders.value(record.key) for record in records)


@pytest.mark.parametrize('start', [brokers.fencepost, brokers.kafka])
def test_get_offsets_finds_the_ends_of_both_tiers(lab, start):
    node = start(lab)
    orders.fill(node)
    local = orders.local_start(node)
    for time, offset in {'earliest': 0, '1': 0, 'earliest-local': local, 'latest-tiered': local - 1, 'earliest-pending-upload': local, 'latest': 603}.items():
        arguments = ['--bootstrap-server', node.bootstrap, '--topic', TOPIC, '--time', time]
        assert lab.release().call('tool', 'org.apache.kafka.tools.GetOffsetShell', arguments=arguments) == [0, f'{TOPIC}:0:{offset}\n'], time


def settings_through_tools(lab, node):
    """Returns the sentence of each refusal."""
    def tool(name, *arguments, ok):
        printed = lab.release().tool(name, '--bootstrap-server', node.bootstrap, '--topic', TOPIC, *arguments, ok=ok)
        return printed if ok else matches(printed, r'(?:topic command :|errors\.\w+Exception:) (.*)')[1]
    create = ['--create', *(f'--config={config}' for config in orders.TIERED)]
    said = {'create': tool('topics', *create, '--config=cleanup.policy=compact', ok=False)}
    tool('topics', *create, ok=True)
    until('the settings', lambda: matches(tool('topics', '--describe', ok=True), 'remote.storage.enable=true'))
    return said | {change: tool('configs', '--alter', '--add-config', change, ok=ok) for change, ok in CHANGES.items()}


def test_settings_are_refused_as_by_kafka(lab):
    assert settings_through_tools(lab, brokers.fencepost(lab)) == settings_through_tools(lab, brokers.kafka(lab))


def test_streams_counts_a_tiered_input_exactly_through_kills(lab):
    node = brokers.fencepost(lab)
    stage = Stage(lab, standbys=0, protocol='classic', broker=node)
    with node.connect() as client:
        for topic in STREAMS_INPUT:
            # Records soon leave the disk, so the application also resumes from the store after a kill.
            for key, value in ('remote.storage.enable', 'true'), ('segment.ms', '2000'), ('local.retention.bytes', '1'):
                client.set_topic_config(topic, key, value)
    partitions = [(topic, index) for topic, count in STREAMS_INPUT.items() for index in range(count)]
    until('input that is only in the store', lambda: all(orders.local_start(node, *partition) > 100 for partition in partitions))
    stage.start('a')
    for number in range(lab.rounds(3)):
        stage.progress()
        if number % 3 != 0:
            node.restart()
        if number % 3 != 1:
            stage.kill('a')
            stage.start('a')
        stage.run_a_while()
    stage.progress()
    lab.note(stage.close())
