"""A Maven repository on loopback, which can also be the proxy in front of another."""
import contextlib
import http.server
import pathlib
import select
import socket
import ssl
import threading
from collections.abc import Callable
from typing import Any

from fencepost_harness.lab import Lab
from fencepost_harness.release import NEWEST
from fencepost_harness.waiting import WAIT_S


class Mirror(http.server.ThreadingHTTPServer):
    """Serves Kafka's jars through `change`. Paths below /moved are redirected."""

    def __init__(self, lab: Lab, keystore: pathlib.Path | None = None) -> None:
        super().__init__(('127.0.0.1', 0), Handler)
        self.jars = pathlib.Path(lab.release(NEWEST).jars).parent
        self.served: list[str] = []
        self.logins: set[str | None] = set()
        self.change: Callable[[bytes], bytes] = bytes
        self.url = f'{"https" if keystore else "http"}://127.0.0.1:{self.server_port}'
        if keystore:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(keystore)
            self.socket = context.wrap_socket(self.socket, server_side=True)
        threading.Thread(target=self.serve_forever, args=[0.05], daemon=True).start()
        lab.defer(self.server_close)
        lab.defer(self.shutdown)


class Handler(http.server.BaseHTTPRequestHandler):
    server: Mirror

    def do_GET(self) -> None:
        if self.path.startswith('/moved/'):
            self.send_response(302)
            self.send_header('Location', self.path.removeprefix('/moved'))
            self.end_headers()
            return
        name = self.path.rsplit('/', 1)[1]
        self.server.served.append(name)
        self.server.logins.add(self.headers['Authorization'])
        content = self.server.change((self.server.jars / name).read_bytes())
        self.send_response(200)
        self.send_header('Content-Length', str(len(content)))
        self.end_headers()
        with contextlib.suppress(OSError):
            self.wfile.write(content)

    def do_CONNECT(self) -> None:
        self.server.logins.add(self.headers['Proxy-Authorization'])
        with socket.create_connection(('127.0.0.1', int(self.path.removeprefix('127.0.0.1:')))) as target, contextlib.suppress(OSError):
            self.send_response(200)
            self.end_headers()
            other = {self.connection: target, target: self.connection}
            while (ready := select.select(list(other), [], [], WAIT_S)[0]) and (data := ready[0].recv(1 << 16)):
                other[ready[0]].sendall(data)

    def log_message(self, format: str, *args: Any) -> None:
        pass
