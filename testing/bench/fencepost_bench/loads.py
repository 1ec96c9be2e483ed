"""Puts the load of a row on brokers. Each measurement checks the log against what was acknowledged."""
import dataclasses
import functools
import json
import os
import pathlib
import queue
import subprocess
import threading

from fencepost_harness.release import Release
from fencepost_harness.waiting import WAIT_S, equal, until

from . import libraries, librdkafka, machine, memory, sustained, syncs
from .brokers import Brokers, ClientFailed
from .results import Sample
from .rows import BULK, CLUSTER_BROKERS, RECORDS_PER_S, WRITTEN_BYTES_MAX, Client, Row

WARM_UP_S = 0.2
# With many producers, the first transactions can take longer than that.
CROWDED_WARM_UP_S = 0.5
# The batches that consumers read: 1 GB, which is far above the size of the processor's caches, or 40 million records.
FILLED_BATCHES = {'fetch': 1_000_000_000 // BULK.operation_bytes, 'share': 80_000}
FILL_S = 5
# Ends the sustained write on a very slow disk.
SUSTAINED_S_MAX = 120
# So a very short round needs less memory.
WRITTEN_BYTES_PER_S_MAX = 5_000_000_000
ERROR_LINES = 3


def load(executable: pathlib.Path, bootstrap: str, *arguments: object, limit_s: float = WAIT_S) -> Sample:
    """Runs `fencepost bench load`."""
    command = [str(executable), 'bench', 'load', '--yes', '--output=json', f'--brokers={bootstrap}', '--timeout=1m', *map(str, arguments)]
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=limit_s)
    if done.returncode:
        raise ClientFailed(' '.join(done.stderr.splitlines()[:ERROR_LINES]))
    return {name: value for name, value in json.loads(done.stdout)['data'].items() if value is not None}


class JavaClient:
    """JavaLoad.java, with the JVM options of Kafka's start script."""

    def __init__(self, kafka: Release) -> None:
        classes = kafka.compile(pathlib.Path(__file__).parent / 'java')
        with kafka.log.open('ab') as log:
            self.process = subprocess.Popen(kafka.java('JavaLoad', True, classes), stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True)
        self.lines: queue.Queue[str] = queue.Queue()
        threading.Thread(target=self._read, daemon=True).start()

    def close(self) -> None:
        self.process.kill()
        self.process.wait()

    def measure(self, row: Row, brokers: Brokers, topic: str, warm_up_s: float, seconds: float, operations_max: int = 0) -> Sample:
        first = brokers.offsets(topic)
        words: list[object] = [row.mode, brokers.bootstrap, topic, row.size, warm_up_s, seconds, operations_max or row.operations_max, RECORDS_PER_S]
        if row.stream:
            words += [row.batch, row.stream.codec, row.stream.consumers]
            if row.stream.has_tls:
                words[1] = brokers.tls_bootstrap
                words.append(brokers.folder / 'ca.crt')
        print(*words, sep='\t', file=self.process.stdin, flush=True)
        equal(self._line(WAIT_S), 'warm')
        before_s = machine.processor_s(brokers.pids)
        sample: Sample = json.loads(self._line(seconds + WAIT_S))
        sample['broker_cpu_us'] = 1e6 * (machine.processor_s(brokers.pids) - before_s) / sample['operations']
        sample['operations_per_second'] = sample['operations'] / sample['seconds']
        if row.stream:
            # Its consumers have counted the records.
            return sample | {'records_per_second': sample['operations_per_second'] * row.batch, 'record_cpu_us': sample['broker_cpu_us'] / row.batch}
        sample['megabytes_per_second'] = sample['operations_per_second'] * row.size / 1e6
        until('the acknowledged offsets', lambda: equal(brokers.offsets(topic) - first, sample['offsets']))
        return sample

    def _read(self) -> None:
        for line in self.process.stdout or ():
            self.lines.put(line.strip())
        self.lines.put('failed: the JVM has exited')

    def _line(self, limit_s: float) -> str:
        try:
            line = self.lines.get(timeout=limit_s)
        except queue.Empty:
            self.close()
            raise ClientFailed(f'the Java client gave no answer within {limit_s} s') from None
        if line.startswith('failed'):
            raise ClientFailed(f'the Java client {line}')
        return line


class Loads:
    """Puts the load of a row on one side."""

    def __init__(self, executable: pathlib.Path, kafka: Release, fill_s: float = FILL_S) -> None:
        self.executable = executable
        self.fill_s = fill_s
        self.kafka = kafka
        self.java: JavaClient | None = None
        self.topics_made = 0

    def close(self) -> None:
        if self.java:
            self.java.close()

    def sample(self, row: Row, brokers: Brokers, seconds: float, is_warm_up: bool = False) -> Sample:
        """One measurement. It leaves its topic for the next round, unless that would be large or hold an open transaction."""
        keeps_topic = False
        try:
            topic = self._topic(row, brokers)
            os.sync()
            if (row.stream or (row.is_bulk and row.mode == 'produce')) and not is_warm_up:
                memory.touch(min(WRITTEN_BYTES_MAX, WRITTEN_BYTES_PER_S_MAX * seconds))
            machine.reset_peak_memory(brokers.pids)
            warm_up_s = CROWDED_WARM_UP_S if row.stream or (row.mode == 'txn' and row.clients > 1) else WARM_UP_S
            sample = self._run(row, brokers, topic, min(seconds, warm_up_s), seconds)
            if row.stream and not is_warm_up:
                sample['library_us'] = libraries.record_us(row.stream, brokers, topic)
            keeps_topic = row.mode == 'fetch' or not (row.is_bulk or (row.stream and row.stream.codec == 'none'))
            return sample | {'peak_mib': max(machine.memory_mib([pid], 'VmHWM') for pid in brokers.pids)}
        finally:
            if not keeps_topic:
                brokers.delete_topics()

    def count_calls(self, row: Row, brokers: Brokers, seconds: float) -> Sample:
        """The calls of all brokers for one transaction. Counting slows every system call a little, so it gets a round of its own."""
        topic = self._topic(row, brokers)
        first = brokers.offsets(topic)
        counts = syncs.during(brokers.pids, lambda: self._run(row, brokers, topic, min(seconds, WARM_UP_S), seconds))
        assert counts['syncs'] or not row.setup.syncs, 'no sync was counted'
        # Each transaction has left a record and a marker, also those outside the measured time.
        transactions = (brokers.offsets(topic) - first) / 2
        return {figure: count / transactions for figure, count in counts.items()}

    def _run(self, row: Row, brokers: Brokers, topic: str, warm_up_s: float, seconds: float) -> Sample:
        if row.is_java:
            if not self.java or self.java.process.poll() is not None:
                self.java = JavaClient(self.kafka)
            return self.java.measure(row, brokers, topic, warm_up_s, seconds)
        if row.client is Client.LIBRDKAFKA:
            return librdkafka.measure(row, brokers, topic, warm_up_s, seconds)
        write = functools.partial(self._fill, row, brokers, topic, SUSTAINED_S_MAX)
        if row.mode == 'sustained':
            return sustained.measure_write(row, seconds, write)
        if row.mode == 'catch-up':
            paced = dataclasses.replace(row, mode='produce', depth=1)
            return sustained.measure_read(row, brokers, topic, seconds, write,
                                          lambda rate, for_s: self._prebuilt(paced, brokers, topic, 0, for_s, 0, f'--rate={rate}'))
        return self._prebuilt(row, brokers, topic, warm_up_s, seconds, row.operations_max if row.mode == 'produce' else 0)

    def _topic(self, row: Row, brokers: Brokers) -> str:
        if not brokers.topics:
            self.topics_made += 1
            topic = f'{row.name}.{self.topics_made}'
            partitions = {Client.PREBUILT: row.clients, Client.JAVA: CLUSTER_BROKERS, Client.LIBRDKAFKA: librdkafka.PARTITIONS}[row.client]
            brokers.create(topic, row.stream.partitions if row.stream else partitions)
            if row.mode in FILLED_BATCHES:
                self._fill(row, brokers, topic, self.fill_s, FILLED_BATCHES[row.mode])
        [topic] = brokers.topics
        return topic

    def _fill(self, row: Row, brokers: Brokers, topic: str, seconds_max: float, batches: int) -> Sample:
        return self._prebuilt(dataclasses.replace(row, mode='produce', depth=BULK.depth), brokers, topic, 0, seconds_max, batches)

    def _prebuilt(self, row: Row, brokers: Brokers, topic: str, warm_up_s: float, seconds: float, operations_max: int, *more: str) -> Sample:
        options = [f'--mode={row.mode}', f'--clients={row.clients}', f'--batch={row.batch}', f'--size={row.size}',
                   f'--warm-up={round(warm_up_s * 1000)}ms', f'--duration={round(seconds * 1000)}ms', *(f'--pid={pid}' for pid in brokers.pids)]
        if row.depth > 1:
            options.append(f'--depth={row.depth}')
        if operations_max:
            options.append(f'--operations={operations_max}')
        return load(self.executable, brokers.bootstrap, topic, *options, *more, limit_s=seconds + 2 * WAIT_S)
