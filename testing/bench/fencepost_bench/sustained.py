"""The rows that reach the disk: a long write, and a consumer that starts far behind."""
import io
import os
import struct
import time
from collections.abc import Callable, Iterator

from fencepost_harness.client import Client, check
from fencepost_harness.waiting import background, equal
from fencepost_harness.wire import SIZE

from . import machine, memory
from .brokers import Brokers
from .results import Sample
from .rows import FETCH_BYTES, Row

BYTES_MAX = 3_000_000_000
# Shorter rounds write less.
BYTES_PER_ROUND_S = 2_000_000_000
# The writer beside the consumer, and for how many usual rounds it runs.
WRITER_MB_S = 200
WRITER_ROUNDS = 2
# The consumer gives the writer this long to start.
WRITER_START_S = 0.3
FETCH_WAIT_MS = 100
# A batch's base offset, length and last offset delta. The length counts from its own end.
HEADER = struct.Struct('>qi11xi')
LENGTH_END = 12
# Of a Fetch response of version 4: the bytes before the first partition without the topic's name, and a partition's index, error code,
# number of aborted transactions and size.
RESPONSE_HEAD_BYTES = 18
PARTITION = struct.Struct('>ih16xii')


def written_bytes(round_s: float) -> float:
    return min(BYTES_MAX, BYTES_PER_ROUND_S * round_s)


def measure_write(row: Row, round_s: float, write: Callable[[int], Sample]) -> Sample:
    """`write` sends a number of batches."""
    memory.touch(written_bytes(round_s))
    sample = write(1 + int(written_bytes(round_s) / row.operation_bytes))
    acknowledged = time.monotonic()
    os.sync()
    seconds = sample['seconds'] + time.monotonic() - acknowledged
    return sample | {'seconds': seconds, 'acknowledged_mb_s': sample['megabytes_per_second'],
                     'megabytes_per_second': sample['megabytes_per_second'] * sample['seconds'] / seconds}


def measure_read(row: Row, brokers: Brokers, topic: str, round_s: float, write: Callable[[int], Sample], pace: Callable[[int, float], Sample]) -> Sample:
    """`pace` sends a number of batches each second, for a time."""
    backlog = write(1 + int(written_bytes(round_s) / row.operation_bytes))['operations'] * row.operation_bytes
    _evict(brokers, topic)
    # The consumer brings the backlog into the page cache again.
    memory.touch(backlog + WRITER_MB_S * 1e6 * WRITER_ROUNDS * round_s)
    writing = background(lambda: pace(round(WRITER_MB_S * 1e6 / row.operation_bytes), WRITER_START_S + WRITER_ROUNDS * round_s))
    try:
        time.sleep(WRITER_START_S)
        first = brokers.offsets(topic)
        began, before_s = time.monotonic(), machine.processor_s(brokers.pids)
        read_bytes = _read(brokers, topic, row.clients, lambda so_far: so_far >= backlog or writing.done())
        seconds, used_s = time.monotonic() - began, machine.processor_s(brokers.pids) - before_s
        added_bytes = (brokers.offsets(topic) - first) * row.size
    finally:
        writer = writing.result()
    return {'megabytes_per_second': read_bytes / 1e6 / seconds, 'broker_cpu_us': 1e6 * used_s / (read_bytes / FETCH_BYTES),
            'writer_mb_s': added_bytes / 1e6 / seconds, 'max_us': writer['max_us']}


def _evict(brokers: Brokers, topic: str) -> None:
    """Takes the topic out of the page cache."""
    segments = list(brokers.folder.glob(f'**/{topic}-*/*.log'))
    assert segments, f'{topic} has no files'
    for path in segments:
        with path.open('rb') as file:
            os.fdatasync(file)
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def _read(brokers: Brokers, topic: str, partitions: int, is_enough: Callable[[int], bool]) -> int:
    """Reads from the start of the partitions, and returns the number of bytes."""
    positions = [0] * partitions
    read_bytes = 0
    buffer = memoryview(bytearray((partitions + 1) * FETCH_BYTES))
    with brokers.nodes[0].connect() as client, client.socket.makefile('rb') as responses:
        while not is_enough(read_bytes):
            client.socket.sendall(_request(topic, positions))
            for index, records in _response(responses, buffer, topic):
                positions[index], size = skip_batches(records, positions[index])
                read_bytes += size
    assert read_bytes, 'the consumer has read nothing'
    return read_bytes


def _request(topic: str, positions: list[int]) -> bytes:
    wanted = [{'partition': index, 'fetch_offset': offset, 'partition_max_bytes': FETCH_BYTES} for index, offset in enumerate(positions)]
    return Client.frame('Fetch', 4, replica_id=-1, max_wait_ms=FETCH_WAIT_MS, min_bytes=FETCH_BYTES, max_bytes=len(positions) * FETCH_BYTES,
                        isolation_level=1, topics=[{'topic': topic, 'partitions': wanted}])


def _response(responses: io.BufferedReader, buffer: memoryview, topic: str) -> Iterator[tuple[int, memoryview]]:
    """Each partition's index and batches. The harness's client copies a response several times, and would set the pace."""
    [end] = SIZE.unpack(responses.read(SIZE.size))
    equal(responses.readinto(buffer[:end]), end)
    at = RESPONSE_HEAD_BYTES + len(topic)
    while at < end:
        index, error_code, aborted, size = PARTITION.unpack_from(buffer, at)
        check(error_code)
        assert aborted <= 0, 'these producers use no transactions'
        start = at + PARTITION.size
        at = start + max(size, 0)
        yield index, buffer[start:at]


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
