"""The loads of the rows with a delay."""
import contextlib
import json
import os
import pathlib
import statistics
import tempfile
import time
from collections.abc import Callable, Iterator

from fencepost_harness.client import TIMEOUT_MS
from fencepost_harness.waiting import WAIT_S, equal, until, within

from . import machine, memory, placement
from .brokers import Brokers, ClientFailed
from .costs import cost
from .java_client import JavaClient
from .link import Link
from .prebuilt import load
from .results import Sample
from .rows import DISTANT_RECORD_BYTES, Row

WARM_UP_S = 0.3
# TCP's windows take many round trips to open.
BULK_WARM_UP_S = 1
# A longer slice of Kafka's warm-up would fill the disk.
WRITE_S_MAX = 4
# Our own commands move the first amount. A consumer and a replica that catches up are behind by the second.
OWN_BYTES = 80_000_000
BEHIND_BYTES = 300_000_000
BACKLOG_BYTES = {'read': BEHIND_BYTES, 'beside-catch-up': BEHIND_BYTES, 'own-consume': OWN_BYTES, 'own-backup': OWN_BYTES}
# About this much of the page cache is filled by the replicas of one writer.
TOUCHED_BYTES_PER_S = 400_000_000
BACKLOG_BATCH = 10
POLL_S = 0.02


class Round:
    """One measurement of one side. It makes the row's topics unless an earlier round has left them."""

    def __init__(self, row: Row, brokers: Brokers, executable: pathlib.Path, link: Link, seconds: float) -> None:
        self.row = row
        self.brokers = brokers
        self.executable = executable
        self.link = link
        self.writes = row.mode in ('write', 'beside-write')
        self.seconds = min(seconds, WRITE_S_MAX) if self.writes else seconds
        self.topic = min(brokers.topics, default=f'{row.name}.{time.monotonic_ns()}')
        self.backlog = f'{self.topic}.backlog'

    def measure(self, java: Callable[[], JavaClient], is_warm_up: bool) -> Sample:
        keeps_topics = False
        try:
            if not self.brokers.topics:
                self._make_topics()
            os.sync()
            if self.writes and not is_warm_up:
                memory.touch(TOUCHED_BYTES_PER_S * self.seconds)
            round_trip_ms = self.link.measure_ms()
            dropped = self.link.dropped()
            machine.reset_peak_memory(self.brokers.pids)
            sample = self._java(java()) if self.row.is_java else self._own_command()
            assert self.link.dropped() == dropped, 'the link has lost packets'
            if self.row.round_trip_ms and self.row.is_timed:
                sample['round_trips'] = sample['p50_us'] / 1000 / round_trip_ms
            keeps_topics = not self.writes
            return sample | {'round_trip_ms': round_trip_ms, 'peak_mib': self.brokers.peak_mib()}
        finally:
            if not keeps_topics:
                self.brokers.delete_topics()

    def _make_topics(self) -> None:
        # The connections between the brokers keep their delay, and so their windows.
        with self.link.sparing(self.brokers.nodes[0].port):
            self.brokers.place(self.topic, placement.ASSIGNMENT)
            if self.row.mode in BACKLOG_BYTES:
                self.brokers.place(self.backlog, [placement.IDS[:1]], 'min.insync.replicas=1')
                batches = BACKLOG_BYTES[self.row.mode] // BACKLOG_BATCH // DISTANT_RECORD_BYTES
                load(self.executable, self.brokers.bootstrap, self.backlog, f'--batch={BACKLOG_BATCH}', f'--size={DISTANT_RECORD_BYTES}', '--depth=5',
                     '--warm-up=0s', '--duration=1m', f'--operations={batches}')

    def _clients(self) -> Iterator[str]:
        """The words for DistantLoad.java."""
        if self.row.is_timed:
            for partition, name in placement.producers(self.brokers, self.topic, self.row.clients):
                yield f'{"visible" if self.row.mode == "visible" else "commit"} {self.topic} {partition} {self.row.size} {name}'
        if self.writes:
            yield f'write {self.topic} {placement.BULK_PARTITION} {DISTANT_RECORD_BYTES}'
        if self.row.mode == 'read':
            yield f'read {self.backlog} 0 {DISTANT_RECORD_BYTES}'

    def _java(self, java: JavaClient) -> Sample:
        first = self.brokers.offsets(self.topic)
        java.tell('distant', self.brokers.bootstrap, *self._clients())
        equal(java.line(WAIT_S), 'warm')
        sample: Sample = {}

        @contextlib.contextmanager
        def measuring() -> Iterator[None]:
            before_s = machine.processor_s(self.brokers.pids)
            java.tell('begin')
            yield
            java.tell('end')
            sample['broker_cpu_us'] = 1e6 * (machine.processor_s(self.brokers.pids) - before_s)
        try:
            if self.row.mode == 'beside-catch-up':
                sample['megabytes_per_second'] = self._catch_up(measuring())
            else:
                time.sleep(BULK_WARM_UP_S if self.writes or self.row.is_bulk else WARM_UP_S)
                with measuring():
                    time.sleep(self.seconds)
        except Exception:
            # The client would take the next row's line for one of this round.
            java.close()
            raise
        report = json.loads(java.line(WAIT_S))
        until('the acknowledged offsets', lambda: equal(self.brokers.offsets(self.topic) - first, report['offsets']))
        operations = len(report['whole_ns']) if self.row.is_timed else report['bytes'] / DISTANT_RECORD_BYTES
        if not operations:
            raise ClientFailed('the Java client has completed nothing')
        sample['broker_cpu_us'] /= operations
        if report['bytes']:
            sample['megabytes_per_second'] = report['bytes'] / 1e6 / report['seconds']
        if self.row.is_timed:
            sample['p50_us'] = statistics.median(report['whole_ns']) / 1000
            sample['p99_us'] = sorted(report['whole_ns'])[operations * 99 // 100] / 1000
            sample['commit_us'] = statistics.median(report['commit_ns']) / 1000
        return sample

    def _catch_up(self, measuring: contextlib.AbstractContextManager[None]) -> float:
        """Gives the backlog a second replica for one round, which ends early if the copy does. Returns the copy's rate in MB/s."""
        leader, *_, follower = placement.IDS
        whole = self._backlog_bytes(leader)
        with self.brokers.nodes[0].connect() as client:
            client.reassign(self.backlog, 0, [leader, follower])
            assert within(WAIT_S, lambda: self._backlog_bytes(follower), POLL_S), 'the new replica copies nothing'
            time.sleep(WARM_UP_S)
            with measuring:
                began = time.monotonic()
                before = self._backlog_bytes(follower)
                assert before < whole, 'the replica has caught up before the round'
                within(self.seconds, lambda: self._backlog_bytes(follower) >= whole, POLL_S)
                rate = (self._backlog_bytes(follower) - before) / 1e6 / (time.monotonic() - began)
            # The controller would never finish the removal of a replica that it is still adding. It refuses this cancellation if the copy has ended.
            cancellation = {'name': self.backlog, 'partitions': [{'partition_index': 0, 'replicas': None}]}
            client.call('AlterPartitionReassignments', 0, topics=[cancellation], timeout_ms=TIMEOUT_MS)
            client.reassign(self.backlog, 0, [leader])
        until('the new replica to go', lambda: not self._backlog_bytes(follower))
        return rate

    def _backlog_bytes(self, broker: int) -> int:
        data = self.brokers.nodes[placement.IDS.index(broker)].data
        return sum(path.stat().st_size for path in data.glob(f'{self.backlog}-0/*.log'))

    def _own_command(self) -> Sample:
        """The rate counts the whole life of the command."""
        with tempfile.TemporaryDirectory(dir=self.brokers.folder) as name:
            folder = pathlib.Path(name)
            lines = folder / 'lines'

            def run(*arguments: object) -> float:
                # A backup remembers its stores below XDG_STATE_HOME.
                environment = os.environ | {'XDG_STATE_HOME': str(folder / 'state')}
                with (folder / 'output').open('w') as output:
                    return cost(self.brokers.executable, *arguments, '-b', self.brokers.bootstrap, environment=environment, output=output).seconds
            if self.row.mode == 'own-produce':
                records = OWN_BYTES // DISTANT_RECORD_BYTES
                lines.write_bytes(records * (b'x' * DISTANT_RECORD_BYTES + b'\n'))
                first = self.brokers.offsets(self.topic)
                seconds = run('produce', f'{self.topic}/{placement.BULK_PARTITION}', '--from-file', lines)
                equal(self.brokers.offsets(self.topic) - first, records)
            elif self.row.mode == 'own-consume':
                records = self.brokers.offsets(self.backlog)
                seconds = run('consume', self.backlog, '--exit')
                equal((folder / 'output').read_bytes().count(b'\n'), records)
            else:
                records = self.brokers.offsets(self.backlog)
                seconds = run('backup', 'take', folder / 'store')
        return {'megabytes_per_second': records * DISTANT_RECORD_BYTES / 1e6 / seconds}
