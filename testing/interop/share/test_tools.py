"""Kafka's tools for share groups. `--against kafka --record` rewrites expected/share_groups_tool.txt."""
import json
import re

import _share
import pytest
import scenario
from fencepost_harness.share import ACCEPT, CLOSE, RELEASE, SHARE_STATE
from fencepost_harness.waiting import equal, until

import transcripts
from tools import Tools

pytestmark = pytest.mark.check("Kafka's tools for share groups")

SETTINGS = ('share.coordinator.state.topic.num.partitions=1', 'offsets.topic.num.partitions=1', 'group.share.min.heartbeat.interval.ms=500',
            'group.share.heartbeat.interval.ms=500', 'group.share.max.session.timeout.ms=900000', 'group.share.session.timeout.ms=900000')
STEPS = """
--list
--list --state
--list --state empty
--describe --group busy
--describe --group busy --offsets --verbose
--describe --group busy --members --verbose
--describe --group busy --state --verbose
--describe --group idle
--describe --group idle --members
--describe --group missing
--reset-offsets --group busy --topic t-busy --to-earliest --execute
--reset-offsets --group idle --topic t-idle:1 --to-latest --dry-run
--reset-offsets --group idle --all-topics --to-latest --execute
--describe --group idle
--reset-offsets --group idle --topic t-idle --to-datetime 2020-01-01T00:00:00.000 --execute
--reset-offsets --group new --topic t-idle --to-earliest --execute
--describe --all-groups
--delete-offsets --group busy --topic t-busy
--delete-offsets --group idle --topic t-idle --topic t-busy --topic missing
--describe --group idle
--delete --group busy
--delete --group missing
--delete --group new
--list
""".strip().splitlines()


@pytest.fixture
def node(lab):
    return lab.shared(lambda: lab.broker(*SETTINGS))


def queue(node, name, **options):
    """Its topic is t-NAME."""
    run = scenario.Run(node.host, node.port)
    run.suffix = ''
    return _share.Queue(run, name=name, **options)


def answer(tools, name, step):
    """Without stack traces, addresses and spacing. The rows of a table come in no fixed order."""
    status, printed = tools.attempt(name, *step.split())
    lines = (re.sub(r'127\.0\.0\.1:\d+', 'BROKER', ' '.join(line.split())) for line in printed.splitlines() if not line.startswith('\t'))
    return [f'$ {name} {step}', *sorted(filter(None, lines)), f'status {status}']


def test_share_groups_prints_what_it_prints_on_kafka(lab, node):
    busy = queue(node, 'busy', start=None, share_auto_offset_reset='earliest')
    busy.produce(10)
    busy.join()
    consumer = busy.consumer()
    consumer.fetch()
    consumer.acknowledge((0, 2, RELEASE), (3, 9, ACCEPT), epoch=CLOSE)
    queue(node, 'idle', partitions=2).produce(5, partition=1)
    tools = Tools(lab, node)
    lines = answer(tools, 'groups', '--list --share')
    transcripts.compare(lab, 'share_groups_tool', lines + [line for step in STEPS for line in answer(tools, 'share-groups', step)])


def test_the_console_consumer_and_the_formatters(lab, node):
    jobs = queue(node, 'console')
    jobs.produce(3)
    tools = Tools(lab, node)
    for count, action in enumerate((['--release'], []), 1):
        tools.run('console-share-consumer', '--group', jobs.group, '--topic', jobs.topic, '--max-messages', '3', *action,
                  '--formatter-property', 'print.delivery=true', said=[rf'(^Delivery:{count}\tv\n){{3}}'])
    assert jobs.lag() == 0
    for topic, formatter, field in ((SHARE_STATE, 'group.share.ShareGroupStateMessageFormatter', '"deliveryState":2,"deliveryCount":2'),
                                    ('__consumer_offsets', 'ShareGroupMessageFormatter', '"topicName":"t-console"')):
        tools.run('console-consumer', '--topic', topic, '--partition', '0', '--offset', 'earliest', '--max-messages', str(jobs.run.p.hw(topic)),
                  '--formatter', f'org.apache.kafka.tools.consumer.{formatter}', said=['"groupId":"console"', field], unsaid=['Exception'])


def test_the_verifiable_consumer(lab, node):
    jobs = queue(node, 'verifiable')
    jobs.produce(10, 10)
    printed = Tools(lab, node).run('verifiable-share-consumer', '--group-id', jobs.group, '--topic', jobs.topic, '--max-messages', '20',
                                   '--acknowledgement-mode', 'sync')
    events = [json.loads(line) for line in printed.splitlines() if line.startswith('{')]
    assert sum(event['count'] for event in events if event['name'] == 'offsets_acknowledged' and event['success']) == 20


def test_the_performance_tool(lab, node):
    jobs = queue(node, 'performance')
    jobs.produce(*[100] * 50)
    Tools(lab, node).run('share-consumer-perf-test', '--group', jobs.group, '--topic', jobs.topic, '--num-records', '5000', '--threads', '2',
                         '--timeout', '60000', said=[r', 5000, '], unsaid=['WARNING'])
    until('the last accepts', lambda: equal(jobs.lag(), 0))
