"""A proxy on loopback that holds each HTTP request for a while, as a distant object store does."""
import contextlib
import socket
import threading
import time

METHODS = (b'GET /', b'HEAD /', b'PUT /', b'POST /', b'DELETE /')
BUFFER_BYTES = 1 << 20


class SlowHttp:
    """Forwards `port` to `target`. A client must wait for each response, so that every request begins a read."""

    def __init__(self, port: int, target: int) -> None:
        self.delay_s = 0.0
        self._target = target
        self._listener = socket.create_server(('127.0.0.1', port))
        threading.Thread(target=self._accept, daemon=True).start()

    def close(self) -> None:
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                client, server = self._listener.accept()[0], socket.create_connection(('127.0.0.1', self._target))
                for source, sink in (client, server), (server, client):
                    sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                    threading.Thread(target=self._copy, args=(source, sink), daemon=True).start()

    def _copy(self, source: socket.socket, sink: socket.socket) -> None:
        buffer = bytearray(BUFFER_BYTES)
        with source, contextlib.suppress(OSError):
            while count := source.recv_into(buffer):
                if buffer.startswith(METHODS):
                    time.sleep(self.delay_s)
                sink.sendall(memoryview(buffer)[:count])
            sink.shutdown(socket.SHUT_WR)
