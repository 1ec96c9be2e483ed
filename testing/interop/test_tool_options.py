"""Each option in the help of Kafka's tools works in our command, or is in the manual's list with its replacement.

Here an option works if a line with it succeeds. `crates/fencepost/tests/cli/spellings.rs` checks the effects.
"""
import re
import subprocess

import pytest
from fencepost_harness.paths import ROOT
from fencepost_harness.release import NEWEST
from fencepost_harness.waiting import WAIT_S

pytestmark = [pytest.mark.check('tools'), pytest.mark.quick, pytest.mark.only_ours]

PACKAGE = 'org.apache.kafka.tools.'
STRINGS = 'org.apache.kafka.common.serialization.StringDeserializer'
RESET = '--reset-offsets --group g --all-topics'
SEGMENT = '--files {data}/t-0/00000000000000000000'
FILES = {
    '00000000000000000000.log': '',
    'client': 'client.id=a',
    'topic': 'retention.ms=86400000',
    'reader': 'parse.key=false',
    'formatter': 'print.key=true',
    'offsets': 't,0,0',
    'cuts': '{"version":1,"partitions":[{"topic":"t","partition":1,"offset":0}]}',
    'topics': '{"version":1,"topics":[{"topic":"t"}]}',
    'partitions': '{"partitions":[{"topic":"t","partition":0}]}',
    'plan': '{"version":1,"partitions":[{"topic":"t","partition":0,"replicas":[1]}]}',
    'node': 'log.dirs=node-data',
    'member': 'log.dirs=member-data\nprocess.roles=broker\nnode.id=2\ncontroller.listener.names=CONTROLLER\ncontroller.quorum.bootstrap.servers=127.0.0.1:1',
}
# Kafka's class with any subcommand, our command, and lines that must succeed in this order.
TOOLS = {
    'TopicCommand': ('topics', [
        '--create --topic new --partitions 1 --replication-factor 1 --config retention.ms=1000 --if-not-exists',
        '--alter --topic new --partitions 2 --replica-assignment 1,1 --if-exists --yes',
        '--list --exclude-internal --topic n.*',
        '--describe --under-replicated-partitions --unavailable-partitions --under-min-isr-partitions --at-min-isr-partitions',
        '--describe --topics-with-overrides --partition-size-limit-per-response 1',
        '--describe --topic-id AAAAAAAAAAAAAAAAAAAABA --if-exists',
        '--delete --topic new --yes',
    ]),
    'GetOffsetShell': ('topics', ['--time -2 --topic t.* --partitions 0,1 --exclude-internal-topics', '--topic-partitions t:0-1']),
    'DeleteRecordsCommand': ('topics', ['--offset-json-file cuts --yes']),
    'GroupsCommand': ('groups', ['--list --group-type classic --protocol consumer', '--list --consumer', '--list --share', '--list --streams']),
    'consumer.group.ConsumerGroupCommand': ('groups', [
        '--list --state --type', '--describe --group g --offsets --timeout 20000', '--describe --all-groups --members --verbose',
        f'{RESET} --to-earliest --dry-run', f'{RESET} --to-latest --execute', f'{RESET} --to-current --export', f'{RESET} --to-offset 1',
        f'{RESET} --shift-by -1', f'{RESET} --by-duration PT1H', f'{RESET} --to-datetime 2020-01-01T00:00:00.000',
        '--reset-offsets --group other --from-file offsets --execute', '--delete-offsets --group g --topic t:1 --yes', '--delete --group other --yes',
    ]),
    'ConfigCommand': ('configs', [
        '--alter --entity-type topics --entity-name t --add-config flush.ms=1 --delete-config retention.ms',
        '--alter --topic t --add-config-file topic', '--describe --entity-type brokers --entity-default', '--describe --broker 1 --all',
        '--describe --broker-defaults', '--describe --group g', '--describe --user u --client c', '--describe --user-defaults --client-defaults',
        '--describe --ip 127.0.0.1', '--describe --ip-defaults',
        *(f'--describe --entity-type {kind} {it}' for kind in ('topics', 'brokers', 'groups', 'users', 'clients', 'ips') for it in ('', '--all')),
    ]),
    'AclCommand': ('acls', [
        '--add --allow-principal User:a --allow-host 127.0.0.1 --deny-principal User:b --deny-host 127.0.0.2 --operation Describe --cluster',
        '--add --allow-principal User:a --producer --idempotent --consumer --topic t --group g --transactional-id x',
        '--add --allow-principal User:a --delegation-token k --user-principal User:b --resource-pattern-type prefixed',
        '--list --principal User:a', '--remove --topic t --force',
    ]),
    'reassign.ReassignPartitionsCommand': ('reassign', [
        '--generate --topics-to-move-json-file topics --broker-list 1 --disable-rack-aware',
        '--execute --reassignment-json-file plan --additional --throttle 5000 --replica-alter-log-dirs-throttle -1 --timeout 10000'
        ' --disallow-replication-factor-change',
        '--list', '--verify --reassignment-json-file plan', '--cancel --reassignment-json-file plan --preserve-throttles',
    ]),
    'LeaderElectionCommand': ('leader', [
        '--election-type preferred --topic t --partition 0', '--election-type unclean --all-topic-partitions --admin.config client',
        '--election-type preferred --path-to-json-file partitions',
    ]),
    'LogDirsCommand': ('log-dirs', ['--describe --broker-list 1 --topic-list t,open', '--describe --broker-list= --topic-list=']),
    'TransactionsCommand': ('txn', ['list', '-v']),
    'TransactionsCommand list': ('txn list', ['--duration-filter -1 --transactional-id-pattern x.*']),
    'TransactionsCommand describe': ('txn describe', ['--transactional-id x']),
    'TransactionsCommand describe-producers': ('txn describe-producers', ['--broker-id 1 --topic open --partition 0']),
    'TransactionsCommand find-hanging': ('txn find-hanging', ['--broker-id 1 --max-transaction-timeout 15 --topic open --partition 0']),
    'TransactionsCommand abort': ('txn abort', [
        '--topic open --partition 0 --start-offset 0 --force --dry-run',
        '--topic open --partition 0 --producer-id 0 --producer-epoch 0 --coordinator-epoch 0 --force --dry-run',
    ]),
    'TransactionsCommand forceTerminateTransaction': ('txn forceTerminateTransaction', ['--transactionalId x --dry-run']),
    'ConsoleProducer': ('produce', [
        '--topic t --batch-size 100 --max-partition-memory-bytes 200 --compression-codec --sync --timeout 1 --max-block-ms 60000',
        '--topic t --request-required-acks 1 --request-timeout-ms 30000 --command-property acks=1 --reader-config reader --reader-property parse.key=false',
        '--topic t --producer.config client --producer-property acks=1 --property parse.key=false',
    ]),
    'consumer.ConsoleConsumer': ('consume', [
        '--topic t --partition 0 --offset earliest --max-messages 1 --isolation-level read_uncommitted --skip-message-on-error',
        f'--include t.* --from-beginning --timeout-ms 1 --key-deserializer {STRINGS} --value-deserializer {STRINGS} --command-property client.id=a',
        f'--topic t --max-messages 1 --formatter {PACKAGE}consumer.DefaultMessageFormatter --formatter-config formatter --formatter-property print.key=true',
        '--topic t --max-messages 1 --group reader --consumer.config client --consumer-property client.id=a --property print.key=true',
    ]),
    'DumpLogSegments': ('dump-log', [
        f'{SEGMENT}.log --deep-iteration --print-data-log --skip-record-metadata --max-bytes 1000 -o kafka',
        f'{SEGMENT}.index --verify-index-only --max-message-size 1000', f'{SEGMENT}.index --index-sanity-check',
        *(f'--files 00000000000000000000.log --{kind}-decoder' for kind in ('offsets', 'transaction-log', 'cluster-metadata', 'share-group-state')),
    ]),
    'kafka.tools.StorageTool format': ('format', [
        '--config node --cluster-id a --add-scram SCRAM-SHA-256=[name=a,password=b] --release-version 4.0 --feature group.version=1 --standalone',
        '-c node -t a -S SCRAM-SHA-256=[name=a,password=b] -r 4.0 -f group.version=1 -s -g',
        '-c member -t a --no-initial-controllers', '-c member -t a -N --ignore-formatted',
    ]),
}


def help_of(lab, tool):
    name, *subcommand = tool.split()
    return lab.release(NEWEST).call('tool', name if name.startswith('kafka.') else PACKAGE + name, arguments=[*subcommand, '--help'])[1]


def options_in(text):
    """Reads the first column of the help of joptsimple or of argparse4j."""
    columns = re.findall(r'^(?:\* |  )?(--?[a-zA-Z]\S*(?: \S+)*)', text, re.M)
    return {option for column in columns for option in re.findall(r'(?:^|, )(--?[a-zA-Z][\w.-]*)', column)}


def listed():
    """The replacement for each command and option of the manual. An option has a value if only that value is refused."""
    table = (ROOT / 'docs/cli.md').read_text().split("| Command | Kafka's option | Use instead |\n|---|---|---|\n")[1].split('\n\n')[0]
    rows = [row.strip('| ').split(' | ') for row in table.splitlines()]
    return {(command, option): replacement for commands, options, replacement in rows
            for command in re.findall('`(.*?)`', commands) for option in re.findall('`(.*?)`', options)}


@pytest.fixture
def run(lab):
    def attempt(node, line):
        return subprocess.run([lab.executable, *line.format(data=node.data, bootstrap=node.bootstrap).split()], cwd=lab.folder, input='a\n',
                              env={'HOME': str(lab.folder), 'FENCEPOST_BROKERS': node.bootstrap}, capture_output=True, text=True, timeout=WAIT_S)

    def start():
        node = lab.broker('authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer', 'super.users=User:ANONYMOUS')
        for line in ('topic create t -p 2', 'produce open --transactional-id x --end open --transaction-timeout 15m', 'produce t/0',
                     'group seek g t --to earliest --yes'):
            attempt(node, line).check_returncode()
        return node

    for name, text in FILES.items():
        (lab.folder / name).write_text(text)
    node = lab.shared(start)
    return lambda line: attempt(node, line)


@pytest.mark.parametrize('tool', TOOLS)
def test_each_option_works_or_is_listed(lab, run, tool):
    command, (first, *others) = TOOLS[tool]
    theirs = options_in(help_of(lab, tool))
    assert '--help' in theirs
    if '--bootstrap-server' in theirs:
        first = f'--bootstrap-server {{bootstrap}} --command-config client {first}'
    lines = [first, *others, *(theirs & {'-h', '--help', '--version'})]
    assert not [(line, done.stderr) for line in lines if (done := run(f'{command} {line}')).returncode]
    working = {word for line in lines for word in line.split()}
    assert theirs - working == {option for option in theirs if (command, option) in listed()}


def test_each_subcommand_of_the_transactions_tool_is_tried(lab):
    subcommands = re.findall(r'^    (\w[\w-]*)', help_of(lab, 'TransactionsCommand'), re.M)
    assert {f'TransactionsCommand {it}' for it in subcommands} == {tool for tool in TOOLS if tool.startswith('TransactionsCommand ')}


def test_each_listed_option_is_refused_with_its_replacement(lab, run):
    for (command, option), replacement in listed().items():
        tool = next(tool for tool, (ours, _) in TOOLS.items() if ours == command and option.split()[0] in options_in(help_of(lab, tool)))
        given = option if ' ' in option else f'{option} 1'
        for line in (given, f'{TOOLS[tool][1][0]} {given}'):
            done = run(f'{command} {line}')
            assert (done.returncode, done.stderr) == (2, f"fencepost: Kafka's {option} is not supported\nhint: use {replacement}\n"), line
