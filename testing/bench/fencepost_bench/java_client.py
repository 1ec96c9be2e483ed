"""The one JVM that runs the Java clients of all rows."""
import json
import pathlib
import queue
import subprocess
import threading

from fencepost_harness.release import Release
from fencepost_harness.waiting import WAIT_S, equal, until

from . import machine
from .brokers import Brokers, ClientFailed
from .results import Sample
from .rows import RECORDS_PER_S, Row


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

    def measure(self, row: Row, brokers: Brokers, topic: str, warm_up_s: float, seconds: float, operations_max: int = 0, bootstrap: str = '') -> Sample:
        first = brokers.offsets(topic)
        bootstrap = bootstrap or brokers.bootstrap
        words: list[object] = [row.mode, bootstrap, topic, row.size, warm_up_s, seconds, operations_max or row.operations_max, RECORDS_PER_S]
        if row.stream:
            words += [row.batch, row.stream.codec, row.stream.consumers]
            if row.stream.has_tls:
                words[1] = brokers.tls_bootstrap
                words.append(brokers.folder / 'ca.crt')
        self.tell(*words)
        equal(self.line(WAIT_S), 'warm')
        before_s = machine.processor_s(brokers.pids)
        sample: Sample = json.loads(self.line(seconds + WAIT_S))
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

    def tell(self, *words: object) -> None:
        print(*words, sep='\t', file=self.process.stdin, flush=True)

    def line(self, limit_s: float) -> str:
        try:
            line = self.lines.get(timeout=limit_s)
        except queue.Empty:
            self.close()
            raise ClientFailed(f'the Java client gave no answer within {limit_s} s') from None
        if line.startswith('failed'):
            raise ClientFailed(f'the Java client {line}')
        return line
