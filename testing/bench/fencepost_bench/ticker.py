"""Producers that commit steadily, so that a fault shows as a pause.

As a program it is the one with librdkafka: `ticker.py BOOTSTRAP TOPIC PARTITIONS PAUSE_MS KEY=VALUE…`. Each transaction writes its number to every
partition. After each commit it prints that number and the monotonic clock in nanoseconds. Without a transactional id, a flush is its commit.
"""
import itertools
import pathlib
import subprocess
import sys
import time
from collections.abc import Sequence

from confluent_kafka import KafkaException, Producer
from fencepost_harness.cluster import Cluster
from fencepost_harness.session import Session
from fencepost_harness.waiting import WAIT_S, background, until

JAVA = 'java'
LIBRDKAFKA = 'librdkafka'
PAUSE_MS = 20


class Ticker:
    """Runs one of the programs until `close`. The topic has a partition for each broker. By default it and the transactional id are named after the client."""

    def __init__(self, cluster: Cluster, client: str, topic: str = '', settings: Sequence[str] = (), pause_ms: int = PAUSE_MS) -> None:
        self.cluster = cluster
        self.client = client
        self.topic = topic or client
        self.commits: list[tuple[int, float]] = []
        self.log = cluster.folder / f'{self.topic}.log'
        command = [sys.executable, '-B', '-m', __name__]
        if client == JAVA:
            command = cluster.kafka.java('Ticker', classes=cluster.kafka.compile(pathlib.Path(__file__).parent / 'java'))
        self._command = [*command, cluster.bootstrap(), self.topic, str(len(cluster.brokers)), str(pause_ms), *(settings or [f'transactional.id={client}'])]
        self._start()

    def _start(self) -> None:
        with self.log.open('a') as log:
            self._process = subprocess.Popen(self._command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=log, text=True)
        self._reading = background(self._read)

    def restart_if_ended(self) -> None:
        """The numbers then begin again."""
        if self._reading.done():
            self.close()
            self._start()

    def close(self) -> None:
        self._process.kill()
        self._process.wait()
        self._reading.result(WAIT_S)

    def advance(self, count: int = 10) -> None:
        """Waits for this many more commits."""
        wanted = len(self.commits) + count
        until(f'commits of {self.client}', lambda: len(self.commits) >= wanted or self._reading.done())
        assert not self._reading.done(), f'the producer has ended; see {self.log}'

    def lost(self) -> int:
        """The committed records that a reader does not get. Call it after `close`. Fails for a duplicate."""
        count = 0
        with Session(self.cluster) as session:
            for index in range(len(self.cluster.brokers)):
                numbers = list(map(int, session.read(self.topic, index)))
                assert numbers == sorted(set(numbers)), f'{self.topic}-{index} has records twice or out of order'
                count += len({number for number, _ in self.commits}.difference(numbers))
        return count

    def _read(self) -> None:
        for line in self._process.stdout or ():
            if line.endswith('\n'):
                number, nanoseconds = map(int, line.split())
                self.commits.append((number, nanoseconds / 1e9))


def longest_pause_s(commits: list[tuple[int, float]], since: float) -> float:
    """The pause that was under way at `since` counts in full."""
    return max(later - earlier for (_, earlier), (_, later) in itertools.pairwise(commits) if later > since)


def main(bootstrap: str, topic: str, partitions: str, pause_ms: str, *given: str) -> None:
    settings = dict(setting.partition('=')[::2] for setting in given)
    producer = Producer({'bootstrap.servers': bootstrap, **settings})
    if is_transactional := 'transactional.id' in settings:
        producer.init_transactions()
    for number in itertools.count():
        if is_transactional:
            producer.begin_transaction()
        try:
            for partition in range(int(partitions)):
                producer.produce(topic, str(number), partition=partition)
            if is_transactional:
                producer.commit_transaction()
            else:
                producer.flush()
            print(number, time.monotonic_ns(), flush=True)
        except KafkaException as error:
            print(error, file=sys.stderr)
            # After a fatal error this raises too, which ends the program.
            producer.abort_transaction()
        time.sleep(int(pause_ms) / 1000)


if __name__ == '__main__':
    main(*sys.argv[1:])
