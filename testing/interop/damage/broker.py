"""The broker of test_damage.py: its process on one directory, and what is written before anything is damaged."""
import signal
import subprocess

import kprobe as k
from confluent_kafka import TopicPartition
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource
from fencepost_harness.process import Node, NotStarted

TOPICS, PARTITIONS, GROUPS, TRANSACTIONAL_IDS, SEGMENT_BYTES = ('plain', 'transactional'), 2, 6, 5, 3000
COORDINATORS = '__consumer_offsets', '__transaction_state'
LOG_START = 12
OPEN = 'txn-open'
BATCHES, TRANSACTIONS, COMMITS = 60, 36, 12
TRANSACTION_MAX_MS = 86_400_000
START_S, STOP_S, ANSWER_S = 20, 20, 10
SETTINGS = ('fencepost.durability=fsync', 'fencepost.reserve.bytes=0', 'offsets.topic.num.partitions=2', 'transaction.state.log.num.partitions=2',
            'metadata.log.max.record.bytes.between.snapshots=500',
            f'transaction.max.timeout.ms={TRANSACTION_MAX_MS}', 'log.cleaner.enable=false')


class Failure(Exception):
    """The broker behaved incorrectly."""


class Refused(Exception):
    """The broker did not start, and said why."""


class Broker(Node):
    """A broker whose startup and shutdown are judged. Its log holds only the latest run."""

    def __init__(self, options, data):
        super().__init__(options.executable, data, *SETTINGS, port=options.port)
        self.data, self.client = data, None

    def start(self):
        self.log.unlink(missing_ok=True)
        self.spawn()
        try:
            self.wait_until(self.connects, START_S, poll_s=0.01)
        except NotStarted as error:
            if self.alive():
                raise Failure(str(error)) from None
            self.refused()
        return self.client

    def connects(self):
        try:
            self.client = k.Probe('127.0.0.1', self.port, ANSWER_S)
        except OSError:
            return False
        return True

    def refused(self):
        said = [line for line in self.output().splitlines() if line.startswith('fencepost: ')]
        if self.process.returncode != 1 or len(said) != 1 or 'panicked' in self.output():
            raise Failure(f'the start ended with {self.process.returncode}: {self.output()[-500:]}')
        raise Refused(said[0])

    def stop(self, how=signal.SIGTERM):
        # A shutdown waits for open connections.
        self.client.conn.close()
        try:
            self.end(how, STOP_S)
        except subprocess.TimeoutExpired:
            raise Failure(f'no stop within {STOP_S} s') from None
        if 'panicked' in self.output():
            raise Failure(f'a panic: {self.output()[-500:]}')
        if how == signal.SIGTERM and self.process.returncode != 0:
            raise Failure(f'the stop ended with {self.process.returncode}')


def wanted(error, what):
    if error != 'NONE':
        raise SystemExit(f'{what}: {error}')


def commit_offset(probe, group, offset):
    Request = k.OffsetCommitRequest
    topic = Request.OffsetCommitRequestTopic
    part = topic.OffsetCommitRequestPartition(partition_index=0, committed_offset=offset, committed_leader_epoch=-1, committed_metadata='')
    request = Request[7](group_id=group, generation_id_or_member_epoch=-1, member_id='', group_instance_id=None,
                         topics=[topic(name='plain', partitions=[part])])
    return probe._retry(lambda: k.error_name(probe.conn.call(request).topics[0].partitions[0].error_code))


def write(probe, part, parts):
    """One of several parts of what a template holds; `part` counts from zero."""
    error, pid, epoch = probe.init_pid()
    wanted(error, 'InitProducerId')
    for number in range(BATCHES // parts):
        for partition in range(PARTITIONS):
            values = [b'plain-%d-%d-%d-%d' % (part, partition, number, n) * 4 for n in range(3)]
            wanted(probe.produce('plain', k.batch(values, pid, epoch, number * 3), partition)[0], 'Produce')
    for number in range(TRANSACTIONS // parts):
        name = f'txn-{number % TRANSACTIONAL_IDS}'
        error, pid, epoch = probe.init_pid(name, TRANSACTION_MAX_MS)
        wanted(error, 'InitProducerId')
        for partition in range(PARTITIONS):
            values = [b'txn-%d-%d-%d-%d' % (part, partition, number, n) * 4 for n in range(3)]
            # A new transaction may find the markers of the last one still under way.
            wanted(probe._retry(lambda p=partition, v=values: probe.produce(
                'transactional', k.batch(v, pid, epoch, 0, transactional=True), p, txn_id=name, version=12)[0]), 'Produce')
        wanted(probe.end_txn(name, pid, epoch, number % 3 != 2, version=5)[0], 'EndTxn')
    for number in range(COMMITS // parts):
        for group in range(GROUPS):
            wanted(commit_offset(probe, f'group-{group}', (part * COMMITS + number) * GROUPS + group), 'OffsetCommit')


def leave_open(probe):
    """A transaction that is left open."""
    error, pid, epoch = probe.init_pid(OPEN, TRANSACTION_MAX_MS)
    wanted(error, 'InitProducerId')
    for partition in range(PARTITIONS):
        values = [b'open-%d' % partition]
        wanted(probe.produce('transactional', k.batch(values, pid, epoch, 0, transactional=True), partition, txn_id=OPEN, version=12)[0], 'Produce')


def delete_records(options):
    """Moves one log start offset into the middle of a segment, so that only its checkpoint knows it."""
    admin = AdminClient({'bootstrap.servers': f'127.0.0.1:{options.port}', 'log_level': 2})
    for answer in admin.delete_records([TopicPartition('plain', 1, LOG_START)]).values():
        answer.result(ANSWER_S)


def make_segments_small(options):
    """Shrinks the segments of the internal topics, because the broker setting has a higher minimum."""
    setting = ConfigEntry('internal.segment.bytes', str(SEGMENT_BYTES), incremental_operation=AlterConfigOpType.SET)
    resources = [ConfigResource(ConfigResource.Type.TOPIC, topic, incremental_configs=[setting]) for topic in COORDINATORS]
    admin = AdminClient({'bootstrap.servers': f'127.0.0.1:{options.port}', 'log_level': 2})
    for answer in admin.incremental_alter_configs(resources).values():
        answer.result(ANSWER_S)
