"""The load: transfers under both transaction protocols, a numbered input, and the programs that read it."""
import collections
import contextlib
import itertools
import shutil
import subprocess
import sys
import threading
import time
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import Future, wait

import confluent_kafka
from fencepost_harness.client import EARLIEST, TIMEOUT_MS, check
from fencepost_harness.lab import Lab
from fencepost_harness.process import Node
from fencepost_harness.session import Producer, Session
from fencepost_harness.waiting import WAIT_S, background, equal, until

from .judge import numbers, transfers_in
from .logs import PARTITIONS, client_settings, read

COMPACTED = {'cleanup.policy': 'compact', 'segment.ms': '1000', 'min.cleanable.dirty.ratio': '0.01'}
KEYS = 8
ABORT_EVERY = 5
PAUSE_S = 0.05
# A client that loses its coordinator may wait for a group session and a transaction timeout in a row.
RECOVERY_MAX_S = 3 * WAIT_S


class Applications:
    """`programs` are the commands of exactly_once/pipelines.py that run beside stages.py, by name."""

    def __init__(self, lab: Lab, programs: Mapping[str, Sequence[str]]) -> None:
        self.lab = lab
        self.programs = programs
        self.outputs = ['counted', 'plain', *programs]
        # The values that the brokers have confirmed since the last start, by topic.
        self.confirmed: dict[str, list[bytes]] = collections.defaultdict(list)
        self.is_in_lull = False
        self._fed = 0
        self._stopping = threading.Event()
        self._threads: list[Future[None]] = []
        self._processes: list[subprocess.Popen[str]] = []
        lab.defer(self._stop_writing)

    def create_topics(self, node: Node) -> None:
        compacted = [{'name': key, 'value': value} for key, value in COMPACTED.items()]
        topics = [{'name': name, 'num_partitions': PARTITIONS, 'replication_factor': -1, 'configs': compacted if name == 'counts' else []}
                  for name in ('debits', 'credits', 'numbers', 'middle', 'counts', *self.outputs)]
        with node.connect() as client:
            check(*(one.error_code for one in client.call('CreateTopics', 5, topics=topics, timeout_ms=TIMEOUT_MS).topics))

    def start(self, bootstrap: str) -> None:
        """Starts all from what the brokers have, without local state, and waits until they work."""
        self.bootstrap = bootstrap
        self.confirmed.clear()
        self._stopping.clear()
        shutil.rmtree(self.lab.folder / 'streams-state', ignore_errors=True)
        debits = until('the topics', lambda: read(bootstrap, ['debits']))['debits']
        self._threads = [background(self._feed), background(lambda: self._transfer(1, transfers_in(debits, 1))),
                         background(lambda: self._transfer(2, transfers_in(debits, 2)))]
        for name, command in {'stages': [sys.executable, '-B', '-m', 'backup.stages'], **self.programs}.items():
            with (self.lab.folder / f'{name}.log').open('a') as log:
                process = self.lab.spawn([*command, bootstrap, 'numbers', name], cwd=self.lab.folder, stdin=subprocess.PIPE, stdout=log, stderr=log)
            self._processes.append(process)
        self.flow()

    def flow(self) -> None:
        """Waits until every application has committed something that began after this call."""
        wanted, transfers = self._fed, len(self.confirmed['debits'])

        def has_flowed() -> bool:
            self._check_running()
            behind = [name for name, records in read(self.bootstrap, self.outputs).items() if all(int(one) < wanted for one in numbers(records))]
            return equal(behind, []) and equal({value[:2] for value in self.confirmed['debits'][transfers + 2:]}, {b'v1', b'v2'})
        until('the applications', has_flowed, RECOVERY_MAX_S)

    def await_cleaning(self) -> None:
        """Waits until `middle` has been purged and `counts` compacted."""
        with Session(self.bootstrap) as session:
            until('a purge', lambda: session.at_leader('middle', 0, lambda client: client.list_offset('middle', 0, EARLIEST)))
        until('compaction', lambda: read(self.bootstrap, ['counts'], 'read_uncommitted')['counts'][0].offset)

    @contextlib.contextmanager
    def lull(self) -> Iterator[None]:
        """The input pauses, and each transfer waits between its debit and its credit."""
        self.is_in_lull = True
        yield
        self.is_in_lull = False

    def drain(self) -> None:
        """Stops the input, and waits until all of it is in every output."""
        self._stop_writing()

        def is_drained() -> bool:
            self._check_running()
            logs = read(self.bootstrap, ['numbers', *self.outputs])
            return equal({name: lost for name in self.outputs if (lost := set(numbers(logs['numbers'])) - set(numbers(logs[name])))}, {})
        until('the last records', is_drained, RECOVERY_MAX_S)

    def kill(self) -> None:
        """Leaves transactions open, and members in their groups."""
        self._stop_writing()
        self._check_running()
        while self._processes:
            process = self._processes.pop()
            process.kill()
            process.wait()

    def _stop_writing(self) -> None:
        self._stopping.set()
        wait(self._threads, WAIT_S)

    def _check_running(self) -> None:
        for thread in self._threads:
            if thread.done() and thread.exception():
                raise RuntimeError('a writer has failed') from thread.exception()
        for process in self._processes:
            if process.poll() is not None:
                raise RuntimeError(f'{process.args!r} exited with status {process.returncode}; see {self.lab.folder}')

    def _goes_on(self) -> bool:
        time.sleep(PAUSE_S)
        while self.is_in_lull and not self._stopping.is_set():
            time.sleep(PAUSE_S)
        return not self._stopping.is_set()

    def _feed(self) -> None:
        producer = confluent_kafka.Producer(client_settings(self.bootstrap) | {'enable.idempotence': True, 'message.timeout.ms': 0})
        while self._goes_on():
            errors: list[object] = []
            value = b'%d' % self._fed
            producer.produce('numbers', value, b'%d' % (self._fed % KEYS), self._fed % PARTITIONS, on_delivery=lambda error, _: errors.append(error))
            producer.flush(WAIT_S)
            equal(errors, [None])
            self.confirmed['numbers'].append(value)
            self._fed += 1

    def _transfer(self, version: int, number: int) -> None:
        with Producer(self.bootstrap, f'transfers-{version}', version) as producer:
            for attempt in itertools.count(1):
                commits = attempt % ABORT_EVERY != 0
                value = b'v%d-%d' % (version, number) if commits else b'aborted'
                producer.write('debits', value, number % PARTITIONS)
                if not self._goes_on():
                    return
                producer.write('credits', value, attempt % PARTITIONS)
                producer.end(commits)
                if commits:
                    self.confirmed['debits'].append(value)
                    number += 1
