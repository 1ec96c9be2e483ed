"""KAFKA-20785: commits that race an abort. Fencepost fences the producer, from which an application recovers. Kafka 4.4.0 returns a fatal error."""
import itertools
import signal
import struct
import subprocess
import time

import pytest
from fencepost_harness import programs
from fencepost_harness.client import api_key
from fencepost_harness.lab import Lab
from fencepost_harness.waiting import WAIT_S, until

import alarms
from exhaust_epochs import LAST_EPOCH, exhaust

# Kafka polls for timeouts at this interval; Fencepost uses exact deadlines.
POLLING = 'transaction.abort.timed.out.transaction.cleanup.interval.ms=200'
# New transactional ids begin with the last epoch that a client can hold.
BORN_AT_THE_END = 'fencepost.test.initial.producer.epoch=32766'
# The commits of a race, and those for each stage and cause of an abort.
ROUNDS = 100
HELD_ROUNDS = 5
# A transaction must be written before it times out, so a busy machine gets the next timeout. All end before the client gives up its held request.
HELD_TIMEOUTS_MS = (4_000, 12_000, 25_000)
TOO_SLOW = 'too slow: '
# The combinations of an abort's stage and cause, and the operations that are tried with a replaced producer id.
POINTS = 6 * 2
DEEDS = 4
FENCED = 'goes on after ProducerFencedException'
AT_THE_END = ', at the last epoch'
# In a flexible response to EndTxn or InitProducerId, it follows the size, the correlation id, empty tags and the throttle time.
ERROR_CODE = struct.Struct('>13xh')
WRITE_CALLS = 'write,writev,pwrite64,pwritev,pwritev2'
# A write stays held this long after the commit has been delivered, so that the broker's other threads can work on the commit.
OVERLAP_S = 0.3

both_epochs = pytest.mark.parametrize('epoch', ['', AT_THE_END], ids=['first-epoch', 'last-epoch'])


class Proxies:
    """What Harness.java asks for. Each proxy is named by its address."""

    def __init__(self, lab, node):
        self.lab = lab
        self.node = node
        self.holds = {}
        self.responses = {}

    def open(self, api, passing):
        proxy = self.lab.proxy(self.node.port, advertise=True)
        requests = itertools.count()
        self.holds[proxy.bootstrap] = proxy.hold(api, when=lambda _: next(requests) >= int(passing))
        self.responses[proxy.bootstrap] = proxy.watch(api)
        return proxy.bootstrap

    def held(self, address):
        return len(self.holds[address].caught) or None

    def release(self, address):
        hold = self.holds[address]
        # A successor's request may have waited on a connection that a restart of the broker has ended.
        is_commit = hold.key == api_key('EndTxn')
        hold.release()
        assert not is_commit or hold.delivered.wait(WAIT_S)

    def first_error(self, address):
        responses = self.responses[address]
        return ERROR_CODE.unpack_from(responses[0])[0] if responses else None


class HeldWrite:
    """Stops a thread of the broker as it enters a write to a partition's segment, until the tracer ends."""

    def __init__(self, lab, node):
        self.lab = lab
        self.node = node
        self.trace = lab.folder / 'held-write.log'
        self.tracer = None
        programs.debian('strace')

    def hold(self, partition):
        segment = max(self.node.data.rglob(f'{partition}/*.log'))
        command = ['strace', '--follow-forks', f'--attach={self.node.child().pid}', f'--trace-path={segment}', '--signal=none',
                   f'--trace={WRITE_CALLS}', f'--inject={WRITE_CALLS}:delay_enter=600s']
        with self.trace.open('w') as file:
            self.tracer = self.lab.spawn(command, stdout=file, stderr=subprocess.STDOUT)
        until(f'strace to attach, see {self.trace}', lambda: ' attached' in self.trace.read_text())

    def held(self):
        return any(f'{call}(' in self.trace.read_text() for call in WRITE_CALLS.split(',')) or None

    def release(self):
        time.sleep(OVERLAP_S)
        assert self.tracer.poll() is None and ') = ' not in self.trace.read_text(), 'the write was not held'
        self.tracer.kill()
        self.tracer.wait()


def start(lab, epoch, count, heals=True, name='broker'):
    """A broker, and the arguments that name `count` ids if they must exist. Kafka's reach the last epoch by repeated initialization."""
    settings = [POLLING, BORN_AT_THE_END] if epoch and not lab.is_kafka else [POLLING]
    node = alarms.broker(lab, *settings) if heals else lab.broker(*settings, name=name)
    if not (epoch and lab.is_kafka):
        return node, []
    names = [f'exhausted-{number}' for number in range(count)]
    probe = node.probe()
    for name in names:
        probe.find_coordinator(name)
        assert exhaust(probe, name) == ('NONE', LAST_EPOCH)
    return node, ['--ids', ','.join(names)]


def judge(lab, said, goes_on=FENCED):
    """The application must always survive against Fencepost, and must hit a fatal error against Kafka."""
    if lab.is_kafka:
        assert 'ended by Invalid' in said
    else:
        assert goes_on in said and 'ended by' not in said
    lab.note(said.splitlines()[-1].strip())


@pytest.mark.check('late commit, {race}{epoch}')
@pytest.mark.parametrize('race', ['timeout', 'new-instance'])
@both_epochs
def test_a_commit_around_the_abort(lab, race, epoch):
    node, ids = start(lab, epoch, 3)
    # The commit's delay after the abort. Negative means before it. A new instance looks for its coordinator first.
    if ids:
        from_ms, to_ms = 1_000, 1_001
    elif race == 'timeout':
        from_ms, to_ms = -20, 400 if lab.is_kafka else 60
    else:
        from_ms, to_ms = 0, 400
    judge(lab, lab.run([*programs.java(), 'late-commit', '--bootstrap', node.bootstrap, '--race', race, '--from-ms', from_ms, '--to-ms', to_ms,
                        '--rounds', ROUNDS, '--seed', lab.seed, *ids]))


@pytest.mark.check('held commits{epoch}')
@both_epochs
def test_a_commit_at_each_stage_of_the_abort(lab, epoch):
    for timeout_ms in HELD_TIMEOUTS_MS:
        said = hold_commits(lab, epoch, HELD_ROUNDS, timeout_ms)
        if TOO_SLOW not in said:
            break
    judge(lab, said)


@pytest.mark.only_ours
def test_a_timeout_before_the_commit_is_held_asks_for_another_try(lab: Lab) -> None:
    assert TOO_SLOW in hold_commits(lab, '', rounds=1, timeout_ms=1)


def hold_commits(lab: Lab, epoch: str, rounds: int, timeout_ms: int) -> str:
    """The program pauses an abort by making it hang in a topic that refuses markers. Healing would end the pause."""
    node, ids = start(lab, epoch, POINTS, heals=False, name=f'broker-{timeout_ms}')
    proxies = Proxies(lab, node)
    write = HeldWrite(lab, node)
    verbs = {'proxy': proxies.open, 'held': proxies.held, 'release': proxies.release, 'first-error': proxies.first_error,
             'hold-write': write.hold, 'held-write': write.held, 'release-write': write.release,
             'restart': lambda: node.restart(signal.SIGTERM if lab.is_kafka else signal.SIGKILL)}
    options = ['--bootstrap', node.bootstrap, '--rounds', 1 if ids else rounds, '--timeout-ms', timeout_ms, *ids]
    said = lab.serve([*programs.java(), 'held-commit', *options], verbs)
    # A run that was too slow can leave a write held.
    if write.tracer:
        write.tracer.kill()
    assert not [line for line in node.output().splitlines() if 'txn.hanging_detected' in line and '-refuses' not in line], 'a false alarm'
    node.kill()
    return said


@pytest.mark.check('late task')
def test_a_late_task_of_kafka_streams(lab):
    node = alarms.broker(lab, POLLING)
    command = [*programs.java('fencepost.streams.Main', 'streams'), 'late-commit', '--bootstrap', node.bootstrap, '--state-dir', lab.folder / 'streams']
    judge(lab, lab.run(command), 'every count is there once')


@pytest.mark.check(f'a producer that was replaced{AT_THE_END}')
def test_each_operation_of_a_replaced_producer(lab):
    node, ids = start(lab, AT_THE_END, DEEDS)
    judge(lab, lab.run([*programs.java(), 'replaced', '--bootstrap', node.bootstrap, *ids]))


test_no_false_alarm = alarms.none_was_raised
