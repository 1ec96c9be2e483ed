"""Runs each subcommand of Kafka's `consumer-groups` tool and compares the output with that on Apache Kafka 4.4.0.

`expected/groups_tool.txt` is the expected output for groups in various states. It is normalized: member ids become M, whitespace is
collapsed, table rows are sorted, and times and stack traces are dropped. `--against kafka --record` rewrites it.
"""
import re
import struct
import threading

import _groups
import kprobe as k
import pytest
import scenario

import transcripts
from tools import Tools

PATIENCE_S = 180
PLAIN, LATE = 'orders', 'payments'


def string(text):
    return struct.pack('>h', len(text)) + text.encode()


def subscription(topic):
    """Encodes ConsumerProtocolSubscription v0."""
    return struct.pack('>hi', 0, 1) + string(topic) + struct.pack('>i', -1)


def assignment(topic, partitions):
    """Encodes ConsumerProtocolAssignment v0."""
    return (struct.pack('>hi', 0, 1) + string(topic) + struct.pack('>i', len(partitions))
            + b''.join(struct.pack('>i', partition) for partition in partitions) + struct.pack('>i', -1))


def live(run, epoch, done):
    """Sends heartbeats for the only member without a long session timeout."""
    groups = _groups.Groups(run)
    while True:
        groups.heartbeat848('consumer', 'm-consumer', epoch)
        if done.wait(2):
            return


def prepare(lab, run, groups):
    """Creates a topic with three partitions of ten records, a topic with a committed and an open transaction, and a group of each kind."""
    probe = run.p
    for topic, partitions in ((PLAIN, 3), (LATE, 1)):
        assert probe.create_topic(topic, partitions, 1) == 'NONE' and probe.wait_topic(topic, partitions)
    for partition in range(3):
        assert probe.produce(PLAIN, k.batch([b'x'] * 10), partition)[0] == 'NONE'
    for transactional_id, is_over in (('first', True), ('second', False)):
        pid, epoch = run.begin(transactional_id, LATE, timeout_ms=900_000)
        sent = probe.produce(LATE, k.batch([b'x'] * 3, pid, epoch, 0, transactional=True), 0, txn_id=transactional_id)
        assert sent[0] == 'NONE', sent
        if is_over:
            assert probe.end_txn(transactional_id, pid, epoch, True)[0] == 'NONE'
    for group in ('classic', 'consumer', 'offsets', 'committed', 'gone', 'other'):
        assert probe.find_coordinator(group, k.GROUP)[0] == 'NONE'
        _groups.poll(lambda: groups.fetch(group, {}), lambda told: str(told) not in _groups.RETRY, PATIENCE_S)
    member, generation = groups.one('classic', protocols=(('range', subscription(PLAIN)),), assignment=assignment(PLAIN, [0, 1, 2]),
                                    session_ms=1_000_000)
    groups.commit('classic', {(PLAIN, 0): 4, (PLAIN, 1): 10}, member, generation)
    groups.configure('consumer', consumer_assignment_interval_ms=0, consumer_session_timeout_ms=60_000)
    joined = groups.member848('consumer', 'm-consumer', [PLAIN])
    assert joined['error'] == 'NONE' and joined['assignment'], joined
    groups.commit('consumer', {(PLAIN, 2): 7}, 'm-consumer', joined['epoch'], version=9)
    done = threading.Event()
    member_thread = threading.Thread(target=live, args=(scenario.Run(run.host, run.port), joined['epoch'], done), daemon=True)
    member_thread.start()
    lab.defer(member_thread.join)
    lab.defer(done.set)
    groups.commit('offsets', {(PLAIN, 0): (3, 'noted'), (PLAIN, 2): 10})
    groups.commit('committed', {(LATE, 0): 3})
    groups.commit('gone', {(PLAIN, 0): 1})
    groups.one('other', protocol_type='connect', protocols=(('x', b'y'),), session_ms=1_000_000)


COMMANDS = [
    '--list', '--list --state', '--list --type consumer', '--describe --group classic', '--describe --group consumer --offsets --verbose',
    '--describe --group committed', '--describe --group nobody', '--describe --group consumer --state --verbose',
    '--describe --group classic --members --verbose', '--describe --group consumer --members --verbose', '--describe --all-groups --state',
    '--reset-offsets --group offsets --topic orders --to-offset 8 --dry-run', '--reset-offsets --group offsets --all-topics --to-current --export --dry-run',
    '--reset-offsets --group classic --topic orders --to-earliest --execute', '--reset-offsets --group consumer --topic orders --to-latest --execute',
    '--reset-offsets --group committed --topic payments --to-latest --dry-run', '--delete-offsets --group classic --topic orders',
    '--delete-offsets --group consumer --topic orders:2', '--delete --group classic', '--delete --group consumer',
    '--reset-offsets --group offsets --topic orders:0 --to-offset 5 --execute', '--delete-offsets --group offsets --topic orders:2',
    '--describe --group offsets', '--delete --group gone', '--list',
]


def ask(tools, command):
    """Returns the normalized output lines of a command."""
    text = re.sub(r'(kprobe|probe)?-?[0-9a-f]{8}-[0-9a-f-]{27}', 'M', tools.attempt('consumer-groups', *command.split())[1])
    text = text.replace(tools.bootstrap, 'HOST:PORT').replace(tools.bootstrap.split(':')[0], 'HOST')
    # The error message is the broker's own wording.
    text = re.sub(r'(GroupIdNotFoundException:).*', r'\1 …', text)
    lines = [re.sub(r'^[0-9:.]{12} ', '', ' '.join(line.split())) for line in text.splitlines()]
    return ['$ ' + command] + sorted(line for line in lines if line and not line.startswith(('at ', '...')))


@pytest.mark.check('groups tool')
def test_the_tool_prints_what_it_prints_on_kafka(lab):
    node = lab.broker()
    run = scenario.Run('127.0.0.1', node.port)
    prepare(lab, run, _groups.Groups(run))
    tools = Tools(lab, node)
    transcripts.compare(lab, 'groups_tool', [line for command in COMMANDS for line in ask(tools, command)])
    lab.note(f'{len(COMMANDS)} commands say what they say on Apache Kafka')
