"""Each line prints the same and exits alike through Kafka's jars and through our link, against equal brokers.

A file of `transcripts` has its lines, and what Kafka's tools have printed for them against Fencepost. To add a line, write it after `$ `
and run `cargo xtask interop scripts-full --record`. A line may end with `<<< TEXT`, which is its input. If it ends with `# first line` or
`# exit code`, only that is compared, because the rest is a stack trace, a measurement or our own words.
"""
import difflib
import pathlib
import re
import shlex
import subprocess
from collections import namedtuple

import confluent_kafka
import pytest
from fencepost_harness.client import Client
from fencepost_harness.release import NEWEST
from fencepost_harness.session import Producer
from fencepost_harness.waiting import WAIT_S, until

pytestmark = [pytest.mark.check('scripts'), pytest.mark.only_ours]

FOLDER = pathlib.Path(__file__).parent
TRANSCRIPTS = sorted(path.stem for path in (FOLDER / 'transcripts').glob('*.txt'))
SETTINGS = ['authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer', 'allow.everyone.if.no.acl.found=true',
            'offsets.topic.num.partitions=2', 'transaction.state.log.num.partitions=2', 'transaction.max.timeout.ms=3600000',
            'group.consumer.min.heartbeat.interval.ms=100', 'group.consumer.heartbeat.interval.ms=100']
# Kafka's broker logs in to its controller, so that it keeps the rights that a transcript takes from the tools.
CONTROLLER_LOGIN = ['listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT', 'super.users=User:broker',
                    'sasl.mechanism.controller.protocol=PLAIN', 'listener.name.controller.sasl.enabled.mechanisms=PLAIN',
                    'listener.name.controller.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required '
                    'username="broker" password="secret" user_broker="secret";']
# What differs between two equal brokers.
MASKS = [
    (r'\d+(\.\d+)?(?= (records/sec|MB/sec|ms avg|ms max|ms \d))', '<figure>'),
    (r'(?<=\d{13}) *\t\d+ *\t(?=[a-z]|\s*$)', '\t<duration>\t'),
    (r'\b\d{13}\b', '<time>'),
    (r'\d+ ms ago *', '<age>'),
    (r'[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}', '<uuid>'),
    (r'(?<![\w+/-])(?=[\w+/-]*[a-z])(?=[\w+/-]*[A-Z])(?!([A-Z][a-z]{2,})+[(: \t])[\w+/-]{22}(?![\w+/-])', '<id>'),
    (r'(?<=HighWatermark: {10})\d+|(?<=Epoch: )\d+$', '<offset>'),
    (r'(?<=<id>\t)\d+ *(?=\t)', '<offset>'),
]
# What differs between two Kafka brokers: the controller's port, the end of the metadata log, and the request that a refusal quotes.
OF_KAFKA = r'(?<=CONTROLLER://127.0.0.1:)\d+|(?<=A{22}\t)\d+ *|(?<=Request\()processor=.*'
Side = namedtuple('Side', 'node run')


def stage(lab, kafka, name):
    """A broker with records, committed, aborted and open transactions, groups without members, and a member under each protocol."""
    node = lab.broker(*SETTINGS, *CONTROLLER_LOGIN * kafka, name=name, kafka=kafka)
    with Client(node.port) as client:
        for topic, partitions, *configs in [('orders', 3), ('empty', 1), ('state', 1, 'cleanup.policy=compact', 'segment.ms=600000'),
                                            ('audit.log', 12), ('a-topic-with-a-rather-long-name', 1), ('payments', 2)]:
            client.create_topic(topic, [[1]] * partitions, *configs)
        for partition, count in enumerate((5, 3, 0)):
            for number in range(count):
                until('a leader', lambda p=partition, n=number: client.produce('orders', p, b'order-%d-%d' % (p, n)) >= 0)
        until('a coordinator', lambda: client.find_coordinator('billing', 0) >= 0)
        for group, topic, offset, partitions in [('billing', 'orders', 2, (0, 1)), ('shipping', 'orders', 1, (0,)),
                                                 ('a group, with a long name', 'empty', 0, (0,)),
                                                 ('shipping', 'a-topic-with-a-rather-long-name', 0, (0,)), ('billing', 'payments', 1, (0,))]:
            until('an offset', lambda g=group, t=topic, o=offset, p=partitions: client.commit_offset(g, t, o, p) is None)
    for transactional_id, outcome in [('paid', True), ('failed', False), ('open', None)]:
        with Producer(node.bootstrap, transactional_id) as producer:
            for partition in (0, 0, 1):
                producer.write('payments', transactional_id.encode(), partition)
            if outcome is not None:
                producer.end(outcome)
                producer.await_state('CompleteCommit' if outcome else 'CompleteAbort')
    members = [confluent_kafka.Consumer({'bootstrap.servers': node.bootstrap, 'client.id': 'reader', 'enable.auto.commit': False, **own}) for own in (
        {'group.id': 'live-classic', 'group.instance.id': 'static', 'session.timeout.ms': 600_000, 'max.poll.interval.ms': 3_600_000},
        {'group.id': 'live-consumer', 'group.protocol': 'consumer', 'max.poll.interval.ms': 3_600_000})]
    for member in members:
        lab.defer(member.close)
        member.subscribe(['orders', 'empty'])
    until('assignments', lambda: all([member.poll(0.02) is None and len(member.assignment()) == 4 for member in members]))
    return node


def with_jars(lab):
    release = lab.release(NEWEST)
    classes = {}

    def run(tool, arguments, stdin):
        name = classes[tool] = classes.get(tool) or release.script('class', tool.removeprefix('kafka-'))
        return release.call('stdout', name, arguments=arguments, stdin=stdin)
    return run


def with_links(lab):
    links = lab.folder / 'bin'
    subprocess.run([lab.executable, 'links', links], check=True, capture_output=True)

    def run(tool, arguments, stdin):
        done = subprocess.run([links / f'{tool}.sh', *arguments], input=stdin.encode(), capture_output=True, env={'HOME': str(lab.folder)}, timeout=WAIT_S)
        print('$', tool, *arguments, done.stderr.decode())
        return done.returncode, done.stdout.decode()
    return run


def in_order(text):
    """Kafka's order of ACLs, of their resources and of the partitions of a deletion changes from run to run."""
    text = re.sub(r'(?m)(?<=: \n) \t', '\t', text)
    text = re.sub(r'(?m)(^(\t\(principal|Acl |partition: ).*\n)+', lambda run: ''.join(sorted(run[0].splitlines(True))), text)
    return re.sub(r'(?m)(^(Current|Adding) ACLs.*\n(\t.*\n)+\n)+', lambda run: '\n\n'.join(sorted(run[0].split('\n\n')[:-1])) + '\n\n', text)


def with_sorted_mechanisms(text):
    """Both tools print a user's SCRAM mechanisms in the order of the response, which differs between two Kafka brokers."""
    return re.sub(r'(SCRAM-SHA-512=iterations=\d+), (SCRAM-SHA-256=iterations=\d+)', r'\2, \1', text)


def replay(lab, name, side):
    """The transcript `name`, as this side gives it."""
    node, work, steps = side.node, lab.folder / f'work-{side.node.port}', []
    work.mkdir(exist_ok=True)
    (work / 'node.properties').write_text((FOLDER / 'files/node.properties').read_text().replace('{work}', str(work)))
    places = {'{bootstrap}': node.bootstrap, '{files}': str(FOLDER / 'files'), '{work}': str(work), '{data}': str(node.data)}
    for line in lines_of(name):
        command, _, scope = line.partition('  # ')
        command, _, stdin = command.partition(' <<< ')
        for placeholder, place in places.items():
            command = command.replace(placeholder, place)
        tool, *arguments = shlex.split(command.replace(' -B', f' --bootstrap-server {node.bootstrap}'))
        status, text = side.run(tool, arguments, stdin.replace('\\n', '\n').replace('\\t', '\t').replace('\\r', '\r'))
        text = {'': text, 'first line': ''.join(text.splitlines(True)[:1]), 'exit code': ''}[scope]
        for placeholder, place in [*places.items(), ('{port}', str(node.port)), ('{next}', str(node.port + 1))]:
            text = text.replace(place, placeholder)
        for pattern, mask in MASKS:
            text = re.sub(pattern, mask, text, flags=re.M)
        steps.append(f'$ {line}\n{in_order(text)}[exit {status}]\n')
    return ''.join(steps)


def path_of(name):
    return FOLDER / 'transcripts' / f'{name}.txt'


def lines_of(name):
    return re.findall(r'(?m)^\$ (.*)$', path_of(name).read_text())


def assert_same(expected, actual):
    """Shows each step that differs, with its line."""
    steps = zip(*(re.split(r'(?m)^(?=\$ )', text) for text in (expected, actual)), strict=True)
    differences = [one.partition('\n')[0] + ''.join(f'\n{it!r}' for it in difflib.unified_diff(one.split('\n'), other.split('\n'), n=0) if it[-1] != '\n')
                   for one, other in steps if one != other]
    if differences:
        pytest.fail('\n'.join(differences), pytrace=False)


def side(lab, runner, name='broker', kafka=False):
    return Side(stage(lab, kafka, name), runner(lab))


@pytest.mark.quick
@pytest.mark.parametrize('name', TRANSCRIPTS)
def test_our_links_print_what_kafkas_tools_did(lab, name):
    assert_same(path_of(name).read_bytes().decode(), replay(lab, name, side(lab, with_links)))


@pytest.mark.parametrize('name', TRANSCRIPTS)
def test_kafkas_tools_still_print_that(lab, name):
    transcript = replay(lab, name, side(lab, with_jars))
    if lab.options.record:
        path_of(name).write_bytes(transcript.encode())
    assert_same(path_of(name).read_bytes().decode(), transcript)


@pytest.mark.parametrize('name', TRANSCRIPTS)
def test_both_print_the_same_against_apache_kafka(lab, name):
    sides = side(lab, with_jars, 'theirs', True), side(lab, with_links, 'ours', True)
    assert_same(*(re.sub(OF_KAFKA, '<varies>', with_sorted_mechanisms(replay(lab, name, it))) for it in sides))


def options_in(text):
    """Reads the first column of the help of jopt-simple or of argparse4j."""
    columns = re.findall(r'^(?:\* |  )?(--?[a-zA-Z]\S*(?: \S+)*)', text, re.M)
    return {option for column in columns for option in re.findall(r'(?:^|, )(--?[a-zA-Z][\w.-]*)', column)}


def test_each_option_in_kafkas_help_is_tried(lab):
    release, lines = lab.release(NEWEST), [shlex.split(line.partition(' <<< ')[0]) for name in TRANSCRIPTS for line in lines_of(name)]
    subprocess.run([lab.executable, 'links', lab.folder / 'bin'], check=True, capture_output=True)
    missing = {}
    for tool in (path.stem for path in (lab.folder / 'bin').glob('*.sh')):
        main = release.script('class', tool.removeprefix('kafka-'))
        text = release.call('tool', main, arguments=['--help'])[1]
        subcommands = re.findall(r'^    (\w[\w-]*)', text, re.M) if 'positional arguments' in text or 'COMMAND' in text else []
        for subcommand in [None, *subcommands]:
            own = release.call('tool', main, arguments=[subcommand, '--help'])[1] if subcommand else text
            tried = {word.partition('=')[0] for words in lines if words[0] == tool and subcommand in (None, *words) for word in words}
            assert '--help' in options_in(own) and tried
            missing[tool, subcommand] = options_in(own) - tried - {'-h', '--help', '--bootstrap-server'}
    assert not {key: options for key, options in missing.items() if options}
