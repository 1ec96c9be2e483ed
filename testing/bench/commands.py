"""Times each command that covers many things in each output format, and each route of the console, at two sizes.

Prints the processor time of client and broker together, and the goals that are missed. Exits with 1 if a time grows faster than the
work, or if a command or route is in none of the tables below.
"""
import argparse
import contextlib
import dataclasses
import json
import os
import pathlib
import re
import resource
import shlex
import shutil
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Iterator, Sequence

from fencepost_harness import paths
from fencepost_harness.cluster import Cluster
from fencepost_harness.process import Node, new_port
from fencepost_harness.release import NEWEST, Release

SIZES = (500, 5_000)
RECORDS_PER_THING = 100
IDS_PER_THING = 10
FORMATS = ('ndjson', 'json', 'yaml', 'csv', 'table', 'wide')
# The two backup commands work for long, and print one row.
OWN_FORMATS = {'dump-log': ('ndjson', 'json', 'table', 'wide', 'kafka'), 'reassign plan': (), 'backup take': ('ndjson',), 'backup restore': ('ndjson',)}
# For ten times the work. Quadratic work would show as a hundred.
GROWTH_MAX = 30.0
FORMAT_COST_MAX = 2.0
# A shorter time is mostly the start of a process, and is compared as if it were this long.
FLOOR_S = 0.02
ROUNDS = 2
RUN_S = 300
SETTINGS = ('authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer', 'super.users=User:ANONYMOUS',
            'fencepost.durability=page-cache', 'fencepost.scrub.bytes.per.second=0')
# The node has {count} of each thing. The topic `wide` has that many partitions, and `long` has {records} records in one transaction.
# The group `all` reads `wide`, and the transaction of `holder` is open in all of it.
LINES = {
    'apply': '{folder}/declared.json --dry-run',
    'backup take': '{folder}/store-{run}',
    'backup list': '{folder}/store',
    'backup verify': '{folder}/store',
    'backup restore': '{folder}/store --data {folder}/restored-{run}',
    'dump-log': '{folder}/data/long-0 --print-data-log',
    'txn advise': '',
    'txn who-holds': '',
    'txn hanging': '',
    'txn lag': '',
    'txn list': '',
    'txn clients': '',
    'txn describe': 'holder',
    'txn history': 'holder',
    'txn fencing-log': '',
    'txn describe-producers': 'wide',
    'txn records': 'long/0 --from 0 --count {records}',
    'txn timeline': 'long/0 --from 0 --count {records}',
    'txn show': 'long/0 --offset 0 --limit {count}',
    'txn fence': 'holder --dry-run',
    'topic list': '',
    'topic describe': 'wide',
    'topic offset-at': 'wide --time 1h',
    'topic create': '{new_topics} --dry-run',
    'topic delete': '{topics} --dry-run',
    'topic add-partitions': 't0 --total {count} --dry-run',
    'topic delete-records': 'wide --before 1 --dry-run',
    'topic records': 'wide --count 1000',
    'topic search': 'long --text order-1 --from 0 --count {records} --limit 100000',
    'group list': '',
    'group describe': 'all',
    'group next': 'all',
    'group seek': 'all --all-topics --to beginning --dry-run',
    'group delete': '{groups} --dry-run',
    'group delete-offsets': 'all wide --dry-run',
    'acl list': '',
    'acl delete': '--all-resources --principal User:u --dry-run',
    'user list': '',
    'quota list': '',
    'cluster describe': '',
    'cluster replicas': '',
    'cluster can-stop': '1',
    'reassign plan': 'wide --to 1',
    'reassign run': '{folder}/plan.json --dry-run',
    'reassign status': '',
    'reassign wait': '--all',
    'reassign cancel': '--all --dry-run',
    'leader elect': '--all --dry-run',
    'log-dir list': '',
    'log-dir replicas': '',
    'produce': 'other --from-file {folder}/records',
    'consume': 'long --exit',
    'top': '--interval 100ms',
    'health': '',
    'doctor': '',
    'wait lso': 'long',
}
# The same node once it has stopped, with a changed byte in each partition of `wide`.
STOPPED_LINES = {
    'repair': '--data {folder}/data --dry-run',
    'cluster grow': '--data {folder}/data --controllers a:9093,b:9093,c:9093 --brokers a:9092,b:9092,c:9092 --dry-run',
}
# Three brokers, with {count} topics of one replica.
CLUSTER_LINES = {'cluster replicate': '--dry-run', 'reassign drain': '1 --dry-run'}
STOPPED_CLUSTER_LINES = {'cluster recover': '--config {folder}/1/server.properties --out {folder}/recovered-{run}'}
ALL_LINES = LINES | STOPPED_LINES | CLUSTER_LINES | STOPPED_CLUSTER_LINES
# The same work with kcat, as a line of the shell. `bench tools` has the comparison with Kafka's tools.
KCAT = 'kcat'
WITH_KCAT = {
    'consume': '{kcat} -C -t long -e -J',
    'produce': '{kcat} -P -t other -l {folder}/records',
    'topic search': '{kcat} -C -t long -e -J | grep -c order-1',
}
# These find something wrong with the node, which has one replica, an open transaction, and in the end damaged logs.
MAY_FAIL = ('cluster can-stop', 'doctor', 'txn advise', 'repair')
NOT_TIMED = {
    'They act on one thing.': [
        'format', 'links', 'log-dir mark-restored', 'log-dir move', 'txn abort', 'txn commit', 'topic untier', 'topic record', 'group tasks', 'group skip',
        'acl create', 'user set', 'user delete', 'quota set', 'quota delete', 'config', 'cluster quorum', 'cluster unregister', 'cluster features',
        'cluster set-feature', 'cluster api-versions', 'raw', 'wait ready', 'fault', 'context', 'explain', 'completion', 'cheat', 'version', 'help'],
    'They run until they are stopped, or measure by themselves.': ['serve', 'dev', 'verify', 'controller', 'console', 'backup run', 'bench'],
}
ROUTES = [
    'stuck', 'hanging', 'lag', 'advice', 'partition?topic=wide&partition=0', 'timeline?topic=long&partition=0', 'txn?topic=long&partition=0&offset=0',
    'records?topic=long&partition=0', 'records?topic=wide', 'record?topic=long&partition=0&offset=0', 'search?topic=long&partition=0&q=order-1',
    'search?topic=wide&q=absent', 'producers?topic=wide&partition=0', 'transactions', 'transaction?id=holder', 'history?id=holder', 'fencing', 'groups',
    'topics', 'group?id=all', 'topic?topic=wide', 'protocol', 'configs?topic=wide', 'cluster', 'replicas',
]
ONLY_JSON = ('hanging', 'lag', 'replicas')


@dataclasses.dataclass(frozen=True, order=True)
class Cost:
    seconds: float
    # Of the client, and never less than this script's own.
    peak_mib: float = 0.0


# By command or route, and then by format. The first format is the one that the others are compared with.
type Costs = dict[str, dict[str, Cost]]


class Stage:
    """Brokers with `count` of each thing. Commands ask the first."""

    def __init__(self, nodes: Sequence[Node], folder: pathlib.Path, count: int, console_port: int = 0) -> None:
        self.nodes, self.node, self.folder, self.count, self.console_port, self.runs = nodes, nodes[0], folder, count, console_port, 0

    def fill(self) -> None:
        numbers = range(self.count)
        topics = [{'name': name, 'partitions': self.count if name == 'wide' else 1} for name in (*(f't{it}' for it in numbers), 'wide', 'long', 'other')]
        declared = {'topics': topics, 'acls': [f'u:read:topic:t{it}' for it in numbers], 'users': {f'u{it}': 'secret' for it in numbers},
                    'quotas': [{'user': f'u{it}', 'producer_byte_rate': 1 << 30} for it in numbers]}
        (self.folder / 'declared.json').write_text(json.dumps(declared))
        moves = [{'topic': 'wide', 'partition': it, 'replicas': [1]} for it in numbers]
        (self.folder / 'plan.json').write_text(json.dumps({'version': 1, 'partitions': moves}))
        with (self.folder / 'records').open('w') as file:
            for it in range(self.count * RECORDS_PER_THING):
                print(json.dumps({'id': f'order-{it}', 'total': it * 7919 % 1000, 'note': 'a line of text, with "quotes"'}), file=file)
        self.run('apply', '{folder}/declared.json --yes')
        self.run('produce', 'long --from-file {folder}/records --transactional-id writer')
        with self.node.connect(RUN_S) as client:
            for it in numbers:
                client.produce('wide', it, b'record')
                client.commit_offset(f'g{it}', f't{it}', 0)
            client.commit_offset('all', 'wide', 0, numbers)
            for it in range(self.count * IDS_PER_THING):
                client.init_producer(f'id-{it}', 2, 60_000)
            holder = client.init_producer('holder', 2, 900_000)
            for it in numbers:
                client.produce('wide', it, b'held', holder, 0)
        self.run('backup take', '{folder}/store')

    def fill_cluster(self) -> None:
        topics = [{'name': f't{it}', 'partitions': 1, 'replication_factor': 1} for it in range(self.count)]
        (self.folder / 'declared.json').write_text(json.dumps({'topics': topics}))
        self.run('apply', '{folder}/declared.json --yes')

    def stop(self) -> None:
        for node in self.nodes:
            node.stop()

    def damage(self) -> None:
        for it in range(self.count):
            segment = self.folder / f'data/wide-{it}/{0:020}.log'
            segment.write_bytes(segment.read_bytes().replace(b'record', b'rECord'))
        line = [str(self.node.command[0]), 'repair', '--data', str(self.folder / 'data'), '--dry-run', '-o', 'json']
        damaged = json.loads(subprocess.run(line, check=False, capture_output=True).stdout)['data']['partitions']
        assert len(damaged) == self.count, f'{len(damaged)} partitions are damaged'

    def broker_s(self) -> float:
        # Linux's clock of another process, as clock_getcpuclockid(3) makes it.
        return sum(time.clock_gettime((~node.child().pid << 3) | 2) for node in self.nodes if node.alive())

    def run(self, command: str, line: str) -> Cost:
        self.runs += 1
        lists = {name: ' '.join(f'{letter}{it}' for it in range(self.count)) for name, letter in (('topics', 't'), ('new_topics', 'n'), ('groups', 'g'))}
        words = line.format(folder=self.folder, count=self.count, records=self.count * RECORDS_PER_THING, run=self.runs, **lists).split()
        cost = self.cost([str(self.node.command[0]), *command.split(), *words], may_fail=command in MAY_FAIL)
        print(f'  {command} {line}, {self.count}: {cost.seconds:.3f} s, {cost.peak_mib:.0f} MiB', file=sys.stderr, flush=True)
        for made in ('store', 'restored', 'recovered'):
            shutil.rmtree(self.folder / f'{made}-{self.runs}', ignore_errors=True)
        return cost

    def run_kcat(self, line: str) -> Cost:
        return self.cost(['sh', '-c', line.format(kcat=f'kcat -q -b {self.node.bootstrap}', folder=shlex.quote(str(self.folder)))])

    def cost(self, words: list[str], may_fail: bool = False) -> Cost:
        before_s = self.broker_s()
        with tempfile.TemporaryFile() as errors:
            child = subprocess.Popen(['timeout', str(RUN_S), *words], stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=errors,
                                     env=os.environ | {'FENCEPOST_BROKERS': self.node.bootstrap})
            _, status, usage = os.wait4(child.pid, 0)
            child.returncode = os.waitstatus_to_exitcode(status)
            errors.seek(0)
            assert child.returncode in (0, int(may_fail)), f'{words[:8]}: {child.returncode}: {errors.read(2000)!r}'
        return Cost(usage.ru_utime + usage.ru_stime + self.broker_s() - before_s, usage.ru_maxrss / 1024)

    def get(self, path: str) -> Cost:
        before_s = self.broker_s()
        with urllib.request.urlopen(f'http://127.0.0.1:{self.console_port}/{path}', timeout=RUN_S) as response:
            while response.read(1 << 16):
                pass
        return Cost(self.broker_s() - before_s)


@contextlib.contextmanager
def staged(executable: pathlib.Path, folder: pathlib.Path, count: int) -> Iterator[Stage]:
    folder.mkdir(parents=True)
    port = new_port()
    try:
        with Node(executable, folder / 'data', *SETTINGS, f'fencepost.admin.listener=127.0.0.1:{port}', log=folder / 'broker.log') as node:
            node.start()
            stage = Stage([node], folder, count, port)
            stage.fill()
            yield stage
    finally:
        shutil.rmtree(folder)


@contextlib.contextmanager
def staged_cluster(executable: pathlib.Path, folder: pathlib.Path, count: int) -> Iterator[Stage]:
    try:
        with (contextlib.closing(Release(NEWEST, folder.with_suffix('.log'))) as kafka,
              contextlib.closing(Cluster(kafka, executable, folder, ())) as cluster):
            cluster.start_quorum(1)
            stage = Stage(cluster.start(*(cluster.broker(it, 'fencepost.scrub.bytes.per.second=0') for it in (1, 2, 3))), folder, count)
            stage.fill_cluster()
            yield stage
    finally:
        shutil.rmtree(folder)


def measure(executable: pathlib.Path, folder: pathlib.Path, count: int, only: str) -> Costs:
    with staged(executable, folder, count) as stage:
        found = measure_lines(stage, LINES, only) | measure_routes(stage, only)
        stage.stop()
        stage.damage()
        found |= measure_lines(stage, STOPPED_LINES, only)
    if any(re.search(only, it) for it in CLUSTER_LINES | STOPPED_CLUSTER_LINES):
        with staged_cluster(executable, folder, count) as stage:
            found |= measure_lines(stage, CLUSTER_LINES, only)
            stage.stop()
            found |= measure_lines(stage, STOPPED_CLUSTER_LINES, only)
    return found


def measure_lines(stage: Stage, commands: dict[str, str], only: str) -> Costs:
    found = {}
    for command, line in commands.items():
        if re.search(only, command):
            lines = {it: f'{line} -o {it}' for it in OWN_FORMATS.get(command, FORMATS)} or {'json': line}
            found[command] = {name: min(stage.run(command, it) for _ in range(ROUNDS)) for name, it in lines.items()}
            if command in WITH_KCAT:
                found[command][KCAT] = min(stage.run_kcat(WITH_KCAT[command]) for _ in range(ROUNDS))
    return found


def measure_routes(stage: Stage, only: str) -> Costs:
    found = {}
    for route in ROUTES:
        if re.search(only, f'/{route}'):
            found[f'/{route}'] = {'json': stage.get(f'v1/{route}')} | ({} if route in ONLY_JSON else {'page': stage.get(route)})
    return found


def unlisted(executable: pathlib.Path) -> list[str]:
    """The commands and routes that no table of this file has."""
    page = subprocess.run([executable, 'help', 'commands', '--markdown'], check=True, capture_output=True, text=True).stdout
    listed = {*ALL_LINES, *(it for some in NOT_TIMED.values() for it in some)}
    commands = [it for it in re.findall(r'^## ([a-z].*)', page, re.MULTILINE) if it not in listed and it.split()[0] not in listed]
    table = (paths.ROOT / 'crates/tools/console/src/pages/mod.rs').read_text()
    routes = re.findall(r'^ +"(\w+)" in "\w+": (?!Change)', table, re.MULTILINE)
    assert routes, 'the table of routes has moved'
    return commands + [f'/{it}' for it in routes if it not in {route.split('?')[0] for route in ROUTES}]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    for path in ('executable', 'scratch'):
        parser.add_argument(path, type=lambda given: pathlib.Path(given).resolve())
    parser.add_argument('--only', default='', metavar='REGEX', help='measure only these commands, and routes such as /groups')
    options = parser.parse_args()
    _, handles_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (handles_max, handles_max))
    failures = [f'{it} is neither timed nor listed as not timed' for it in unlisted(options.executable)]
    found = [measure(options.executable, options.scratch / str(count), count, options.only) for count in SIZES]
    misses = []
    print(f'| command or route | ms for {SIZES[0]:,} | for {SIZES[1]:,} | MiB | the other formats, ms for {SIZES[1]:,} |\n|---|---:|---:|---:|---|')
    for name, large in found[1].items():
        small, (first, *others) = found[0][name], large
        rest = ', '.join(f'{it} {1000 * large[it].seconds:.0f}' for it in others)
        print(f'| {name} | {1000 * small[first].seconds:.0f} | {1000 * large[first].seconds:.0f} | {max(it.peak_mib for it in large.values()):.0f} | {rest} |')
        if (peer := large.pop(KCAT, None)) and large[first].seconds > peer.seconds:
            misses.append(f'{name} takes {large[first].seconds / peer.seconds:.1f} times as long as with kcat')
        for it, cost in large.items():
            if cost.seconds > GROWTH_MAX * max(small[it].seconds, FLOOR_S):
                failures.append(f'{name} as {it} takes {cost.seconds / small[it].seconds:.0f} times as long for ten times the work')
            # A page may show more than its JSON has.
            if name in ALL_LINES and cost.seconds > FORMAT_COST_MAX * max(large[first].seconds, FLOOR_S):
                misses.append(f'{name} as {it} takes {cost.seconds / large[first].seconds:.1f} times as long as in {first}')
    for line in [*(f'MISSED {it}' for it in misses), *(f'FAILED {it}' for it in failures)]:
        print(line)
    return int(bool(failures))


if __name__ == '__main__':
    sys.exit(main())
