"""A broker that does nothing, which shows how fast a transactional producer can be by itself.

It acknowledges Produce, and the Java client's EndTxn, without looking at a record. The few other requests go to a real broker.
"""
import contextlib
import os
import pathlib
import queue
import socket
import socketserver
import struct
import threading
import time
from collections.abc import Callable, Iterator

from fencepost_harness import wire
from fencepost_harness.wire import Reader

# It is given a request, and returns what the response must wait for.
type Store = Callable[[bytes], Callable[[], object]]

HOST = '127.0.0.1'
PRODUCE = 0
FLEXIBLE_FROM = 9
TOPIC_IDS_FROM = 13
END_TXN = (26, 5)
RING_BYTES = 16 << 20
FILL_BYTES = 16 << 10
NO_TAGS = b'\0'
NO_THROTTLE = bytes(4)
# After the index: no error, the base offset, no append time, the log start, no errors of records, and no message.
ACCEPTED = struct.pack('>hqqq', 0, 0, -1, 0) + b'\1\0' + NO_TAGS


def nowhere(_: bytes) -> Callable[[], object]:
    return lambda: None


def delaying(seconds: float) -> Store:
    """Each response leaves this long after its request has come, however many are in flight."""
    def store(_: bytes) -> Callable[[], object]:
        due = time.monotonic() + seconds
        return lambda: time.sleep(max(0, due - time.monotonic()))
    return store


@contextlib.contextmanager
def syncing(path: pathlib.Path) -> Iterator[Store]:
    """The cheapest durable write: each request overwrites a part of one file, and all that have come share a sync."""
    written = synced = 0

    def store(request: bytes) -> Callable[[], object]:
        nonlocal written
        end = written = written + os.pwrite(file.fileno(), request, written % (RING_BYTES - len(request)))

        def sync() -> None:
            nonlocal synced
            if synced < end:
                synced = written
                os.fdatasync(file.fileno())
        return sync

    with path.open('wb', buffering=0) as file:
        path.unlink()
        for _ in range(RING_BYTES // FILL_BYTES):
            file.write(bytes(FILL_BYTES))
        os.fsync(file.fileno())
        yield store


@contextlib.contextmanager
def listening(real_port: int, store: Store) -> Iterator[str]:
    """Yields its address."""
    class Connection(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            self.request.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self.responses: queue.Queue[tuple[Callable[[], object], bytes]] = queue.Queue()
            threading.Thread(target=self.send, daemon=True).start()
            with socket.create_connection((HOST, real_port)) as real, contextlib.suppress(ConnectionError):
                while request := wire.read_frame(self.request):
                    if response := respond(request):
                        self.responses.put((store(request), response))
                    else:
                        real.sendall(request)
                        self.responses.put((nowhere(request), wire.read_frame(real).replace(_address(real_port), _address(port))))
            self.responses.shutdown(immediate=True)

        def send(self) -> None:
            with contextlib.suppress(queue.ShutDown, OSError):
                while True:
                    wait, response = self.responses.get()
                    wait()
                    self.request.sendall(response)

    with socketserver.ThreadingTCPServer((HOST, 0), Connection) as server:
        port = server.server_address[1]
        server.daemon_threads = True
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f'{HOST}:{port}'
        finally:
            server.shutdown()


def respond(frame: bytes) -> bytes | None:
    """The frame of the response, unless the real broker must give it."""
    request = Reader(frame)
    request.raw(wire.SIZE.size)
    api_key, version, correlation_id = request.take('h'), request.take('h'), request.raw(4)
    if api_key != PRODUCE and (api_key, version) != END_TXN:
        return None
    assert api_key != PRODUCE or version >= FLEXIBLE_FROM, f'the client uses version {version} of Produce'
    # The client id, the header's tags and the transactional id.
    request.string()
    request.tags()
    request.compact_string()
    if api_key != PRODUCE:
        # The producer keeps its id and epoch.
        body = NO_THROTTLE + bytes(2) + request.raw(10)
    else:
        # The acks and the timeout.
        request.raw(6)
        body = wire.compact_array(request.array(lambda: _topic(request, version)), bytes) + NO_THROTTLE
    return wire.frame(correlation_id + NO_TAGS + body + NO_TAGS)


def _topic(request: Reader, version: int) -> bytes:
    def partition() -> bytes:
        index = request.raw(4)
        size = request.length(is_flexible=True)
        request.position += size
        request.tags()
        return index + ACCEPTED
    topic = request.raw(16) if version >= TOPIC_IDS_FROM else wire.compact(request.compact_string())
    response = topic + wire.compact_array(request.array(partition), bytes) + NO_TAGS
    request.tags()
    return response


def _address(port: int) -> bytes:
    return HOST.encode() + struct.pack('>i', port)
