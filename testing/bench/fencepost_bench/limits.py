"""What the machine can do without a broker, and the highest rate that this allows for a row."""
import contextlib
import os
import pathlib
import socket
import time
from collections.abc import Callable, Iterator

from .results import Sample
from .rows import Row

MESSAGE_BYTES = 200
PAGE_BYTES = 4096
BLOCK_BYTES = 1 << 20
SYNCED_PAGES = 1024
WRITTEN_BLOCKS = 256


def measure(folder: pathlib.Path, seconds: float) -> Sample:
    path = folder / 'limit'
    try:
        return {'round_trip_us': 1e6 * _exchange_s(MESSAGE_BYTES, seconds), 'sync_us': 1e6 * sync_s(path, seconds),
                'socket_mb_s': BLOCK_BYTES / 1e6 / _exchange_s(BLOCK_BYTES, seconds), 'file_mb_s': BLOCK_BYTES / 1e6 / _write_s(path)}
    finally:
        path.unlink(missing_ok=True)


def operations_per_second(row: Row, limits: Sample, cores: int) -> float:
    """The rate of a broker and a client that do nothing but the row's round trips, copies and syncs."""
    requests = 2 if row.mode == 'txn' else 1
    copy_us = row.operation_bytes / limits['socket_mb_s']
    if row.mode != 'fetch':
        copy_us += row.operation_bytes / limits['file_mb_s']
    if row.is_java and row.mode == 'produce':
        # An operation is one record of a large batch.
        return 1e6 * cores / copy_us
    work_us = row.replicas * (requests * limits['round_trip_us'] + copy_us)
    # Followers copy at the same time.
    latency_us = work_us * min(row.replicas, 2) / row.replicas
    if row.setup.syncs:
        latency_us += requests * limits['sync_us']
    return 1e6 * min(cores / work_us, row.clients * row.depth / latency_us)


def _each_s(action: Callable[[int], object], seconds: float) -> float:
    began = time.perf_counter()
    count = 0
    while (elapsed_s := time.perf_counter() - began) < seconds or not count:
        action(count)
        count += 1
    return elapsed_s / count


@contextlib.contextmanager
def _on_one_core() -> Iterator[None]:
    allowed = os.sched_getaffinity(0)
    os.sched_setaffinity(0, {min(allowed)})
    try:
        yield
    finally:
        os.sched_setaffinity(0, allowed)


def _exchange_s(size: int, seconds: float) -> float:
    """A message of this size and a one-byte answer. Both processes share a core, so the time is also their processor time."""
    buffer = bytearray(size)
    with _on_one_core(), socket.create_server(('127.0.0.1', 0)) as listener, socket.create_connection(listener.getsockname()) as near:
        far = listener.accept()[0]
        for end in (near, far):
            end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        child = os.fork()
        if not child:
            try:
                near.close()
                while far.recv_into(buffer, size, socket.MSG_WAITALL):
                    far.send(b'.')
            finally:
                os._exit(0)
        far.close()

        def exchange(_: int) -> None:
            near.sendall(buffer)
            near.recv(1)
        each_s = _each_s(exchange, seconds)
    os.waitpid(child, 0)
    return each_s


def sync_s(path: pathlib.Path, seconds: float) -> float:
    """Overwriting a page is the cheapest durable write, because the file system has nothing of its own to record."""
    page = os.urandom(PAGE_BYTES)
    with path.open('wb', buffering=0) as file:
        for _ in range(SYNCED_PAGES):
            file.write(page)
        os.fsync(file.fileno())

        def sync(count: int) -> None:
            os.pwrite(file.fileno(), page, count % SYNCED_PAGES * PAGE_BYTES)
            os.fdatasync(file.fileno())
        return _each_s(sync, seconds)


def _write_s(path: pathlib.Path) -> float:
    """Appending a block to a file in the page cache."""
    block = os.urandom(BLOCK_BYTES)
    with path.open('wb', buffering=0) as file:
        began = time.perf_counter()
        for _ in range(WRITTEN_BLOCKS):
            file.write(block)
        return (time.perf_counter() - began) / WRITTEN_BLOCKS
