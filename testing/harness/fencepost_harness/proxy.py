"""A TCP proxy on loopback for Kafka's protocol in plaintext. It cuts or slows a link, or holds chosen requests or responses."""
import contextlib
import socket
import struct
import threading
import time
from collections.abc import Callable

from .client import api_key
from .waiting import POLL_S
from .wire import read_frame

# The size, API key, version and correlation id of a request, and the size and correlation id of a response.
REQUEST = struct.Struct('>ihhi')
RESPONSE = struct.Struct('>ii')
# How long a connection outlives its client for the response to a request that was held.
LINGER_S = 10
# With this value of SO_LINGER, closing a socket sends a reset.
RESET_ON_CLOSE = struct.pack('ii', 1, 0)


class Hold:
    """Keeps matching frames, and whatever follows them on their connections, until `release` or `drop`."""

    def __init__(self, key: int | None, responses: bool, when: Callable[[bytes], bool]) -> None:
        self.key = key
        self.responses = responses
        self.when = when
        self.caught: list[bytes] = []
        self.delivered = threading.Event()
        self._ended = threading.Event()
        self._is_dropped = False

    def release(self) -> None:
        """Delivers what was held, even if its sender has gone."""
        self._ended.set()

    def drop(self) -> None:
        """Closes the connections instead of delivering what was held."""
        self._is_dropped = not self._ended.is_set() or self._is_dropped
        self._ended.set()

    def admits(self, key: int | None, is_response: bool, frame: bytes) -> bool:
        """Blocks while the frame is held. Returns whether it may go on."""
        if self._ended.is_set() or self.key not in (None, key) or self.responses != is_response or not self.when(frame):
            return True
        self.caught.append(frame)
        self._ended.wait()
        return not self._is_dropped


class Proxy:
    """Forwards `port` to `target`. With `advertise` it puts its own address into responses, so that clients stay on it."""

    def __init__(self, port: int, target: int, advertise: bool = False) -> None:
        self.port = port
        self.bootstrap = f'127.0.0.1:{port}'
        self.target = target
        self._advertise = advertise
        self._is_cut = False
        self._delay_s = 0.0
        self._holds: list[Hold] = []
        self._recorded: list[tuple[int, bool, bytes]] | None = None
        self._clients: set[socket.socket] = set()
        self._lock = threading.Lock()
        self._listener = socket.create_server(('127.0.0.1', port))
        threading.Thread(target=self._accept, daemon=True).start()

    def cut(self, reset: bool = False) -> None:
        """Closes all connections, and every new one until `mend`. With `reset`, the connected clients get a reset instead of an orderly close."""
        with self._lock:
            self._is_cut = True
            for client in self._clients:
                if reset:
                    client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, RESET_ON_CLOSE)
                _shut(client)

    def delay(self, seconds: float) -> None:
        """Makes every request and every response wait this long, until `mend`."""
        self._delay_s = seconds

    def hold(self, api: str | None = None, responses: bool = False, when: Callable[[bytes], bool] = lambda _: True) -> Hold:
        """Holds the requests of an API such as `Fetch`, or its responses. Without an API the link goes silent."""
        hold = Hold(api_key(api) if api else None, responses, when)
        self._holds = [*self._holds, hold]
        return hold

    def watch(self, api: str) -> list[bytes]:
        """A list that gets the responses of an API from now on."""
        frames: list[bytes] = []

        def note(frame: bytes) -> bool:
            frames.append(frame)
            return False
        self.hold(api, responses=True, when=note)
        return frames

    def record(self) -> list[tuple[int, bool, bytes]]:
        """A list that gets every frame from now on, after a number for its connection and whether it is a response."""
        self._recorded = []
        return self._recorded

    def mend(self) -> None:
        """Ends the cut and the delay, and releases every hold."""
        self._is_cut = False
        self._delay_s = 0
        for hold in self._holds:
            hold.release()
        self._holds = []

    def close(self) -> None:
        self.cut()
        for hold in self._holds:
            hold.drop()
        _shut(self._listener)

    def _accept(self) -> None:
        with self._listener, contextlib.suppress(OSError):
            while True:
                client, _ = self._listener.accept()
                threading.Thread(target=self._serve, args=(client,), daemon=True).start()

    def _serve(self, client: socket.socket) -> None:
        with client, contextlib.suppress(OSError), socket.create_connection(('127.0.0.1', self.target)) as server:
            with self._lock:
                if self._is_cut:
                    return
                self._clients.add(client)
            # A response does not name its API, so the request's is kept by correlation id.
            keys: dict[int, int] = {}
            back = threading.Thread(target=self._copy, args=(server, client, keys, True), daemon=True)
            back.start()
            self._copy(client, server, keys, False)
            back.join()
            with self._lock:
                self._clients.remove(client)

    def _copy(self, source: socket.socket, sink: socket.socket, keys: dict[int, int], is_response: bool) -> None:
        delivered_late: set[int] = set()
        with contextlib.suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while True:
                frame = read_frame(source)
                if is_response:
                    key = keys.pop(RESPONSE.unpack_from(frame)[1], None)
                else:
                    _, key, _, correlation_id = REQUEST.unpack_from(frame)
                    keys[correlation_id] = key
                if self._recorded is not None:
                    self._recorded.append(((sink if is_response else source).fileno(), is_response, frame))
                if self._delay_s:
                    time.sleep(self._delay_s)
                if not all(hold.admits(key, is_response, frame) for hold in self._holds):
                    break
                sink.sendall(self._advertised(frame) if is_response else frame)
                for hold in self._holds:
                    if frame in hold.caught:
                        hold.delivered.set()
                        delivered_late.update(() if is_response else [correlation_id])
        # As on a slow network, the broker gets a held request before it learns that the client has gone.
        deadline = time.monotonic() + LINGER_S
        while any(one in keys for one in delivered_late) and time.monotonic() < deadline:
            time.sleep(POLL_S)
        _shut(sink)

    def _advertised(self, frame: bytes) -> bytes:
        return frame.replace(_address(self.target), _address(self.port)) if self._advertise else frame


def _address(port: int) -> bytes:
    """As Metadata and FindCoordinator have it."""
    return b'127.0.0.1' + port.to_bytes(4, 'big')


def _shut(one: socket.socket) -> None:
    """Wakes the thread that reads a socket. If closing it is to send a reset, no orderly end may go first."""
    with contextlib.suppress(OSError):
        resets = one.getsockopt(socket.SOL_SOCKET, socket.SO_LINGER, len(RESET_ON_CLOSE)) == RESET_ON_CLOSE
        one.shutdown(socket.SHUT_RD if resets else socket.SHUT_RDWR)
