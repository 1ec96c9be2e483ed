"""A write that is long enough to reach the disk, beside a consumer that starts far behind."""
import io
import os
import struct
import time
from collections.abc import Callable, Iterator

from fencepost_harness.client import SIZE, Client, check
from fencepost_harness.waiting import WAIT_S, background, equal

from . import memory
from .brokers import Brokers
from .results import Sample
from .rows import FETCH_BYTES, Row

BYTES_MAX = 3_000_000_000
# Shorter rounds write less.
BYTES_PER_ROUND_S = 2_000_000_000
BACKLOG_SHARE = 1 / 3
FETCH_WAIT_MS = 100
# A batch's base offset, length and last offset delta. The length counts from its own end.
HEADER = struct.Struct('>qi11xi')
LENGTH_END = 12
# Of a Fetch response of version 4: the bytes before the first partition without the topic's name, and a partition's index, error code,
# last stable offset, number of aborted transactions and size.
RESPONSE_HEAD_BYTES = 18
PARTITION = struct.Struct('>ih8xqii')


def written_bytes(round_s: float) -> float:
    return min(BYTES_MAX, BYTES_PER_ROUND_S * round_s)


def measure(row: Row, brokers: Brokers, topic: str, round_s: float, write: Callable[[int], Sample]) -> Sample:
    """`write` sends a number of batches."""
    batches = written_bytes(round_s) / row.operation_bytes
    write(1 + int(batches * BACKLOG_SHARE))
    _evict(brokers, topic)
    # The consumer brings the backlog into the page cache again.
    memory.touch(written_bytes(round_s) * (1 + BACKLOG_SHARE))
    began = time.monotonic()

    def write_and_sync() -> Sample:
        sample = write(1 + int(batches))
        acknowledged = time.monotonic()
        os.sync()
        seconds = sample['seconds'] + time.monotonic() - acknowledged
        return sample | {'seconds': seconds, 'acknowledged_mb_s': sample['megabytes_per_second'],
                         'megabytes_per_second': sample['megabytes_per_second'] * sample['seconds'] / seconds}
    writing = background(write_and_sync)
    try:
        caught_up, read_bytes, all_bytes = _follow(brokers, topic, row.clients, writing.done)
    finally:
        sample = writing.result()
    return sample | {'catch_up_s': caught_up - began, 'catch_up_mb_s': read_bytes / 1e6 / (caught_up - began),
                     'caught_up_late': float(read_bytes == all_bytes)}


def _evict(brokers: Brokers, topic: str) -> None:
    """Takes the topic out of the page cache."""
    segments = list(brokers.folder.glob(f'**/{topic}-*/*.log'))
    assert segments, f'{topic} has no files'
    for path in segments:
        with path.open('rb') as file:
            os.fdatasync(file)
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def _follow(brokers: Brokers, topic: str, partitions: int, is_written: Callable[[], bool]) -> tuple[float, int, int]:
    """Reads every batch. Returns when it first was at the end of all partitions, the bytes that it had read by then, and all bytes."""
    positions = [0] * partitions
    read_bytes = 0
    caught_up = None
    advanced = time.monotonic()
    buffer = memoryview(bytearray((partitions + 1) * FETCH_BYTES))
    with brokers.nodes[0].connect() as client, client.socket.makefile('rb') as responses:
        while True:
            is_last = is_written()
            is_at_end = True
            client.socket.sendall(_request(topic, positions))
            for index, last_stable_offset, records in _response(responses, buffer, topic):
                positions[index], size = skip_batches(records, positions[index])
                is_at_end &= positions[index] >= last_stable_offset
                read_bytes += size
                if size:
                    advanced = time.monotonic()
            if is_at_end:
                caught_up = caught_up or (time.monotonic(), read_bytes)
                if is_last:
                    return *caught_up, read_bytes
            else:
                assert time.monotonic() - advanced < WAIT_S, f'the consumer is stuck at {positions}'


def _request(topic: str, positions: list[int]) -> bytes:
    wanted = [{'partition': index, 'fetch_offset': offset, 'partition_max_bytes': FETCH_BYTES} for index, offset in enumerate(positions)]
    return Client.frame('Fetch', 4, replica_id=-1, max_wait_ms=FETCH_WAIT_MS, min_bytes=FETCH_BYTES, max_bytes=len(positions) * FETCH_BYTES,
                        isolation_level=1, topics=[{'topic': topic, 'partitions': wanted}])


def _response(responses: io.BufferedReader, buffer: memoryview, topic: str) -> Iterator[tuple[int, int, memoryview]]:
    """Each partition's index, last stable offset and batches. The harness's client copies a response several times, and would set the pace."""
    [end] = SIZE.unpack(responses.read(SIZE.size))
    equal(responses.readinto(buffer[:end]), end)
    at = RESPONSE_HEAD_BYTES + len(topic)
    while at < end:
        index, error_code, last_stable_offset, aborted, size = PARTITION.unpack_from(buffer, at)
        check(error_code)
        assert aborted <= 0, 'these producers use no transactions'
        start = at + PARTITION.size
        at = start + max(size, 0)
        yield index, last_stable_offset, buffer[start:at]


def skip_batches(records: memoryview, offset: int) -> tuple[int, int]:
    """The offset after the whole batches, which must leave no gap, and their size. Kafka may end a response inside a batch."""
    size = 0
    while size + HEADER.size <= len(records):
        base_offset, length, last_delta = HEADER.unpack_from(records, size)
        if size + LENGTH_END + length > len(records):
            break
        equal(base_offset, offset)
        offset += last_delta + 1
        size += LENGTH_END + length
    return offset, size
