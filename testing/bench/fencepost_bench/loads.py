"""Puts the load of a row on brokers. Each measurement checks the log against what was acknowledged."""
import dataclasses
import functools
import os
import pathlib

from fencepost_harness.release import Release
from fencepost_harness.waiting import WAIT_S

from . import distance, libraries, librdkafka, machine, memory, null_broker, sustained, syncs, wide
from .brokers import Brokers
from .java_client import JavaClient
from .link import Link
from .network_disk import OnNetworkDisk
from .prebuilt import load
from .results import Sample
from .rows import BULK, CLUSTER_BROKERS, WIDE_PARTITIONS, WRITTEN_BYTES_MAX, Client, Row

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


class Loads:
    """Puts the load of a row on one side."""

    def __init__(self, executable: pathlib.Path, kafka: Release, fill_s: float = FILL_S) -> None:
        self.executable = executable
        self.fill_s = fill_s
        self.kafka = kafka
        self.java: JavaClient | None = None
        self.link = Link()
        self.topics_made = 0

    def close(self) -> None:
        if self.java:
            self.java.close()

    def sample(self, row: Row, brokers: Brokers, seconds: float, is_warm_up: bool = False) -> Sample:
        """One measurement. It leaves its topic for the next round, unless that would be large or hold an open transaction."""
        self.link.set(row.round_trip_ms or 0)
        if row.is_distant:
            return distance.Round(row, brokers, self.executable, self.link, seconds).measure(self._java, is_warm_up)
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
            return sample | {'peak_mib': brokers.peak_mib()}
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

    def producer_limit(self, row: Row, brokers: Brokers, seconds: float) -> Sample:
        """What the row's producer reaches with a broker that does nothing, and without its consumers."""
        topic, port = self._topic(row, brokers), brokers.nodes[0].port
        if isinstance(brokers, OnNetworkDisk):
            with null_broker.listening(port, null_broker.delaying(brokers.sync_s())) as address:
                return {'limit_us': wide.median_us(row, address, topic, seconds)}
        assert row.stream, f'{row.name} has no limit'
        alone = dataclasses.replace(row, stream=dataclasses.replace(row.stream, consumers=0))

        def rate(store: null_broker.Store) -> float:
            with null_broker.listening(port, store) as address:
                return self._java().measure(alone, brokers, topic, min(seconds, CROWDED_WARM_UP_S), seconds, bootstrap=address)['records_per_second']
        os.sync()
        with null_broker.syncing(brokers.folder / 'limit') as syncing:
            return {'producer_limit': rate(null_broker.nowhere), 'syncing_limit': rate(syncing)}

    def _java(self) -> JavaClient:
        if not self.java or self.java.process.poll() is not None:
            self.java = JavaClient(self.kafka)
        return self.java

    def _run(self, row: Row, brokers: Brokers, topic: str, warm_up_s: float, seconds: float) -> Sample:
        if row.is_java:
            return self._java().measure(row, brokers, topic, warm_up_s, seconds)
        if row.mode == 'wide':
            return wide.measure(row, brokers, topic, seconds)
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
            if row.mode == 'wide':
                partitions = WIDE_PARTITIONS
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
