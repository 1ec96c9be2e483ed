"""A TCP relay on loopback that can be cut."""
import contextlib
import socket
import threading


class Relay:
    """Forwards `port` to `target`."""

    def __init__(self, port, target):
        self.port, self.target, self.is_cut = port, target, False
        self.listener, self.sockets, self.lock = socket.create_server(('127.0.0.1', port)), set(), threading.Lock()
        threading.Thread(target=self.accept, daemon=True).start()

    def cut(self):
        """Closes all connections, and every new one until `mend`."""
        with self.lock:
            self.is_cut = True
            for one in self.sockets:
                shut(one)

    def mend(self):
        self.is_cut = False

    def close(self):
        self.cut()
        shut(self.listener)

    def accept(self):
        with self.listener, contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self.serve, args=self.listener.accept()[:1], daemon=True).start()

    def serve(self, client):
        with client, contextlib.suppress(OSError), socket.create_connection(('127.0.0.1', self.target)) as server:
            with self.lock:
                if self.is_cut:
                    return
                self.sockets.add(client)
            back = threading.Thread(target=copy, args=(server, client), daemon=True)
            back.start()
            copy(client, server)
            back.join()
            with self.lock:
                self.sockets.remove(client)


def copy(source, sink):
    with contextlib.suppress(OSError):
        sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while data := source.recv(1 << 16):
            sink.sendall(data)
    shut(sink)


def shut(one):
    with contextlib.suppress(OSError):
        one.shutdown(socket.SHUT_RDWR)
