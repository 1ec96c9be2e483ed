"""Runs each subcommand and filter of Kafka's `transactions` tool on a broker with hanging transactions.

Each step's output is checked, and the whole is compared with expected/transactions_tool.txt, which `--against kafka --record` rewrites.
Producer ids, times, nodes and the broker's error messages are ignored.
"""
import re
import time

import kprobe as k
import pytest

import transcripts
from tools import Failure, Tools

HOUR_MS, TIMEOUT_MS = 3_600_000, 600_000
# Columns that differ from run to run.
VARYING = {'Coordinator', 'CoordinatorId', 'ProducerId', 'LastTimestamp', 'CurrentTransactionStartTimeMs', 'TransactionDurationMs',
           'Duration(min)'}


def comparable(printed, tag):
    """Normalizes output: drops varying fields, keeps only the names of exceptions, and sorts rows."""
    exceptions = re.findall(r'org\.apache\.kafka[\w.]+Exception', printed)
    if exceptions:
        return [f'  {exceptions[-1]}']
    printed = re.sub(r'producerId=\d+', 'producerId=*', printed.replace(tag, 'TAG'))
    # The tool's log lines start with a timestamp.
    lines = [line.split() for line in printed.splitlines() if line.strip() and not re.match(r'\d\d:\d\d:', line)]
    if not lines:
        return []
    header, rows = lines[0], []
    for line in lines[1:]:
        rows.append(['*' if name in VARYING and cell != '-1' else cell for name, cell in zip(header, line, strict=False)] + line[len(header):])
    return ['  ' + ' '.join(line) for line in [header, *sorted(rows)]]


class Bench:
    """The tool, a probe, and the transactions of this run."""

    def __init__(self, lab):
        # Without verification the broker accepts a batch that the coordinator does not know about and will never end.
        node = lab.broker('transaction.partition.verification.enable=false', 'fencepost.hanging.transactions=report')
        self.tools = Tools(lab, node)
        self.probe = node.probe()
        self.topic, self.tag = self.tools.topic, self.tools.tag
        if self.probe.create_topic(self.topic, 3) != 'NONE' or not self.probe.wait_topic(self.topic, 3):
            raise Failure('no topic')
        self.broker = re.search(r'Leader: (\d+)', self.tools.run('topics', '--describe', '--topic', self.topic)).group(1)
        self.transcript = []
        self.wait_for_coordinator()

    def wait_for_coordinator(self):
        """A broker lists no transactions while one of the coordinator's partitions is loading."""
        self.probe.find_coordinator('anybody')
        deadline = time.monotonic() + 60
        while (error := self.probe.list_txns()[0]) != 'NONE':
            if time.monotonic() > deadline:
                raise Failure(f'no coordinator: {error}')
            time.sleep(0.1)

    def tool(self, *arguments, **wanted):
        printed = self.tools.run('transactions', *arguments, **wanted)
        words = ['PID' if before == '--producer-id' else 'NODE' if before == '--broker-id' else word
                 for before, word in zip(('', *arguments), arguments, strict=False)]
        self.transcript += [f'$ {" ".join(words)}'.replace(self.tag, 'TAG'), *comparable(printed, self.tag)]
        return printed

    def open(self, name, partition, version=12, age_ms=0):
        """Writes one transactional record for `name`. Produce v9 does not add the partition at the coordinator."""
        error, pid, epoch = self.probe.init_pid(name, timeout_ms=TIMEOUT_MS)
        if error == 'NONE':
            records = k.batch([b'open'], pid, epoch, 0, transactional=True, timestamp=int(time.time() * 1000) - age_ms)
            error = self.probe.produce(self.topic, records, partition, txn_id=name, version=version)[0]
        if error != 'NONE':
            raise Failure(f'{name}: {error}')
        return int(pid), epoch

    def decided(self, partition):
        wanted = self.probe.hw(self.topic, partition)
        if self.probe.wait_lso(self.topic, wanted, partition) < wanted:
            raise Failure(f'a transaction is still open in partition {partition}')


def list_filters(b):
    """list: by duration, by pattern, by both; an invalid pattern"""
    alpha, beta = f'alpha-{b.tag}', f'beta-{b.tag}'
    b.open(alpha, 0)
    error, pid, epoch = b.probe.init_pid(beta)
    assert (error, int(pid) >= 0, epoch) == ('NONE', True, 0)
    row = r'^%s\s+\d+\s+\d+\s+%s'
    b.tool('list', said=[row % (alpha, 'Ongoing'), row % (beta, 'Empty')])
    b.tool('list', '--duration-filter', '-1', said=[row % (alpha, 'Ongoing'), row % (beta, 'Empty')])
    b.tool('list', '--transactional-id-pattern', 'alpha-.*', said=[row % (alpha, 'Ongoing')], unsaid=[beta])
    # A pattern must match the whole id.
    b.tool('list', '--transactional-id-pattern', 'alpha-', unsaid=[alpha, beta])
    b.tool('list', '--transactional-id-pattern', f'(alpha|beta)-{b.tag}', said=[alpha, beta])
    # An id without a transaction has no start time and passes every duration filter.
    b.tool('list', '--duration-filter', str(HOUR_MS), said=[beta], unsaid=[alpha])
    b.tool('list', '--duration-filter', str(HOUR_MS), '--transactional-id-pattern', 'alpha-.*', unsaid=[alpha, beta])
    time.sleep(0.05)
    b.tool('list', '--duration-filter', '10', said=[row % (alpha, 'Ongoing'), beta])
    b.tool('list', '--duration-filter', '10', '--transactional-id-pattern', 'alpha-.*', said=[row % (alpha, 'Ongoing')], unsaid=[beta])
    b.tool('list', '--transactional-id-pattern', '[', said=['Failed to list transactions'], status=1)


def describe(b):
    """describe: an open transaction, an idle id, an unknown id"""
    name = f'alpha-{b.tag}'
    b.tool('describe', '--transactional-id', name, said=[r'%s\s.*Ongoing.*%s-0' % (name, b.topic)])
    b.tool('describe', '--transactional-id', f'beta-{b.tag}', said=[r'beta-%s\s.*Empty' % b.tag])
    b.tool('describe', '--transactional-id', f'nobody-{b.tag}', said=['could not be found|TransactionalIdNotFound'], status=1)


def describe_producers(b):
    """describe-producers: an open transaction, by node; a partition without producers"""
    place = '--topic', b.topic, '--partition'
    b.tool('describe-producers', *place, '0', said=[r'^\d+\s+0\s+-1\s+0\s+\d+\s+0\b'])
    b.tool('describe-producers', '--broker-id', b.broker, *place, '0', said=[r'^\d+\s+0\s+-1\s+0\s+\d+\s+0\b'])
    b.tool('describe-producers', *place, '1')


def force_terminate(b):
    """forceTerminateTransaction: an open transaction, an idle id; the producer state afterwards"""
    name = f'alpha-{b.tag}'
    b.tool('forceTerminateTransaction', '--transactionalId', name)
    b.decided(0)
    b.probe.wait_txn(name, ['Empty'])
    b.tool('describe', '--transactional-id', name, said=[r'%s\s.*(CompleteAbort|Empty)' % name])
    # The last write was a marker, so there is a coordinator epoch but no sequence.
    b.tool('describe-producers', '--topic', b.topic, '--partition', '0', said=[r'^\d+\s+\d+\s+0\s+-1\s+\d+\s+None'])
    b.tool('forceTerminateTransaction', '--transactionalId', f'beta-{b.tag}')
    b.tool('list', said=[r'^beta-%s\s+\d+\s+\d+\s+Empty' % b.tag])


def hanging(b, partition):
    name = f'hanging-{b.tag}-{partition}'
    pid, epoch = b.open(name, partition, version=9, age_ms=HOUR_MS)
    if b.probe.lso(b.topic, partition) != 0:
        raise Failure('the transaction does not hang')
    return pid, epoch


def find_hanging(b):
    """find-hanging: by broker, topic, partition and age; abort by start offset; conflicting arguments"""
    pid, _ = hanging(b, 1)
    row = r'^%s\s+1\s+%d\s+0\s' % (b.topic, pid)
    b.tool('find-hanging', '--broker-id', b.broker, said=[row])
    b.tool('find-hanging', '--topic', b.topic, said=[row])
    b.tool('find-hanging', '--topic', b.topic, '--partition', '1', said=[row])
    b.tool('find-hanging', '--broker-id', b.broker, '--topic', b.topic, said=[row])
    b.tool('find-hanging', '--topic', b.topic, '--partition', '0', unsaid=[row])
    b.tool('find-hanging', '--topic', b.topic, '--max-transaction-timeout', '120', unsaid=[row])
    b.tool('find-hanging', '--broker-id', b.broker, '--max-transaction-timeout', '30', said=[row])
    b.tool('find-hanging', status=1)
    b.tool('find-hanging', '--partition', '1', status=1)
    b.tool('abort', '--topic', b.topic, '--partition', '1', '--start-offset', '5', status=1)
    b.tool('abort', '--topic', b.topic, '--partition', '1', status=1)
    b.tool('abort', '--topic', b.topic, '--partition', '1', '--start-offset', '0')
    b.decided(1)
    b.tool('find-hanging', '--broker-id', b.broker, unsaid=[row])


def abort_by_producer(b):
    """abort by producer id, epoch and coordinator epoch; a stale epoch"""
    hanging(b, 2)
    name = f'hanging-{b.tag}-2'
    # The partition learns the new instance's epoch from its first record.
    error, pid, epoch = b.probe.init_pid(name)
    assert error == 'NONE'
    of = '--topic', b.topic, '--partition', '2', '--producer-id', str(pid), '--coordinator-epoch', '0', '--producer-epoch'
    b.tool('abort', *of, str(epoch))
    b.decided(2)
    b.tool('abort', *of, '0', status=1)
    b.tool('describe-producers', '--topic', b.topic, '--partition', '2')


STEPS = (list_filters, describe, describe_producers, force_terminate, find_hanging, abort_by_producer)


# Covers: operator/checklist-1
@pytest.mark.check('transactions tool')
def test_the_tool_prints_what_it_prints_on_kafka(lab):
    bench = Bench(lab)
    for step in STEPS:
        step(bench)
    transcripts.compare(lab, 'transactions_tool', bench.transcript)
