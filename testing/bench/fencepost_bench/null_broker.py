"""A broker that does nothing, which shows how fast a transactional Java producer can be by itself.

It acknowledges Produce and EndTxn without looking at a record. The few other requests go to a real broker.
"""
import contextlib
import socket
import socketserver
import struct
import threading
from collections.abc import Iterator

from fencepost_harness import wire
from fencepost_harness.wire import Reader

HOST = '127.0.0.1'
PRODUCE = (0, 13)
END_TXN = (26, 5)
NO_TAGS = b'\0'
NO_THROTTLE = bytes(4)
# After the index: no error, the base offset, no append time, the log start, no errors of records, and no message.
ACCEPTED = struct.pack('>hqqq', 0, 0, -1, 0) + b'\1\0' + NO_TAGS


@contextlib.contextmanager
def listening(real_port: int) -> Iterator[str]:
    """Yields its address."""
    class Connection(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            self.request.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            with socket.create_connection((HOST, real_port)) as real, contextlib.suppress(ConnectionError):
                while request := wire.read_frame(self.request):
                    if not (response := respond(request)):
                        real.sendall(request)
                        response = wire.read_frame(real).replace(_address(real_port), _address(port))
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
    api, correlation_id = (request.take('h'), request.take('h')), request.raw(4)
    if api not in (PRODUCE, END_TXN):
        assert api[0] not in (PRODUCE[0], END_TXN[0]), f'the client uses another version: {api}'
        return None
    # The client id, the header's tags and the transactional id.
    request.string()
    request.tags()
    request.compact_string()
    if api == END_TXN:
        # The producer keeps its id and epoch.
        body = NO_THROTTLE + bytes(2) + request.raw(10)
    else:
        # The acks and the timeout.
        request.raw(6)
        body = wire.compact_array(request.array(lambda: _topic(request)), bytes) + NO_THROTTLE
    return wire.frame(correlation_id + NO_TAGS + body + NO_TAGS)


def _topic(request: Reader) -> bytes:
    def partition() -> bytes:
        index = request.raw(4)
        size = request.length(is_flexible=True)
        request.position += size
        request.tags()
        return index + ACCEPTED
    response = request.raw(16) + wire.compact_array(request.array(partition), bytes) + NO_TAGS
    request.tags()
    return response


def _address(port: int) -> bytes:
    return HOST.encode() + struct.pack('>i', port)
