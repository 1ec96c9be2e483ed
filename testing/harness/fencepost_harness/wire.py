"""The bytes of Kafka's protocol: varints, frames, and the connection under every raw client. It needs only the standard library."""
import socket
import ssl
import struct
import uuid
from collections.abc import Callable, Collection
from typing import Any, TypeVar

T = TypeVar('T')
AnyConnection = TypeVar('AnyConnection', bound='Connection')

CLIENT_ID = 'harness'
SIZE = struct.Struct('>i')
PIECE_BYTES_MAX = 1 << 20


def uvarint(number: int, size_min: int = 1) -> bytes:
    """A `size_min` above what the number needs gives a padded form, which no client writes."""
    return bytes([number]) if number < 0x80 and size_min <= 1 else bytes([number & 0x7F | 0x80]) + uvarint(number >> 7, size_min - 1)


def varint(number: int) -> bytes:
    return uvarint(number << 1 ^ number >> 63)


def compact(value: str | bytes | None) -> bytes:
    """A string or bytes in a flexible version."""
    data = value.encode() if isinstance(value, str) else value
    return b'\0' if data is None else uvarint(len(data) + 1) + data


def compact_array(items: Collection[T] | None, encode: Callable[[T], bytes]) -> bytes:
    return b'\0' if items is None else uvarint(len(items) + 1) + b''.join(map(encode, items))


def request_header(api_key: int, version: int, correlation_id: int, client_id: str, is_flexible: bool) -> bytes:
    return struct.pack('>hhih', api_key, version, correlation_id, len(client_id.encode())) + client_id.encode() + b'\0' * is_flexible


def frame(data: bytes) -> bytes:
    return SIZE.pack(len(data)) + data


def read_frame(source: socket.socket) -> bytes:
    """One request or response, with its size."""
    head = read_exactly(source, SIZE.size)
    return head + read_exactly(source, SIZE.unpack(head)[0])


def read_exactly(source: socket.socket, size: int) -> bytes:
    data = bytearray()
    while len(data) < size:
        part = source.recv(min(size - len(data), PIECE_BYTES_MAX))
        if not part:
            raise ConnectionResetError(f'the peer closed the connection after {len(data)} of {size} bytes')
        data += part
    return bytes(data)


def encode(request: Any, correlation_id: int, client_id: str) -> bytes:
    """The frame of a request of kafka-python."""
    request.with_header(correlation_id=correlation_id, client_id=client_id)
    return bytes(request.encode(framed=True, header=True))


class Reader:
    """Takes values off the front of `data`. Reading past its end raises ValueError."""

    def __init__(self, data: bytes) -> None:
        self.data = data
        self.position = 0

    def raw(self, size: int) -> bytes:
        if not 0 <= size <= len(self.data) - self.position:
            raise ValueError(f'no {size} bytes at position {self.position} of {len(self.data)}')
        self.position += size
        return self.data[self.position - size:self.position]

    def rest(self) -> bytes:
        return self.raw(len(self.data) - self.position)

    def take(self, form: str) -> Any:
        """One big-endian value in a format of the module struct."""
        return struct.unpack('>' + form, self.raw(struct.calcsize('>' + form)))[0]

    def uvarint(self) -> int:
        byte = self.raw(1)[0]
        return byte if byte < 0x80 else byte & 0x7F | self.uvarint() << 7

    def varint(self) -> int:
        number = self.uvarint()
        return number >> 1 ^ -(number & 1)

    def length(self, is_flexible: bool, form: str = 'i') -> int:
        """The length of an array, of bytes or, with the form `h`, of a string. That of a null is negative."""
        return self.uvarint() - 1 if is_flexible else int(self.take(form))

    def nullable(self, size: int) -> bytes | None:
        return None if size < 0 else self.raw(size)

    def string(self, is_flexible: bool = False) -> str | None:
        size = self.length(is_flexible, 'h')
        return None if size < 0 else self.raw(size).decode()

    def compact_string(self) -> str | None:
        return self.string(is_flexible=True)

    def array(self, element: Callable[[], T], is_flexible: bool = True) -> list[T] | None:
        count = self.length(is_flexible)
        return None if count < 0 else [element() for _ in range(count)]

    def uuid(self) -> uuid.UUID:
        return uuid.UUID(bytes=self.raw(16))

    def tags(self) -> dict[int, bytes]:
        """The tagged fields at the end of a struct."""
        return {self.uvarint(): self.raw(self.uvarint()) for _ in range(self.uvarint())}


class Connection:
    """A blocking connection that never retries. `source` is the address that it comes from. As a context manager it closes on exit."""

    def __init__(self, host: str, port: int, timeout_s: float = 30, client_id: str = CLIENT_ID, tls: ssl.SSLContext | None = None,
                 server_name: str | None = None, source: str | None = None) -> None:
        self.socket = socket.create_connection((host, port), timeout_s, (source, 0) if source else None)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_hostname=server_name or host)
        self.client_id = client_id
        # The correlation id of the last numbered request. It rises only once that request has been sent.
        self.correlation_id = 0

    def __enter__(self: AnyConnection) -> AnyConnection:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        self.socket.close()

    def response(self) -> bytes:
        """The next frame, without its size."""
        return read_exactly(self.socket, SIZE.unpack(read_exactly(self.socket, SIZE.size))[0])

    def raw(self, data: bytes) -> bytes:
        """Sends bytes as they are, and returns the next frame without its size."""
        self.socket.sendall(data)
        return self.response()

    def send(self, request: Any) -> Any:
        """Sends a request of kafka-python, and returns it for `receive`."""
        self.socket.sendall(encode(request, self.correlation_id + 1, self.client_id))
        self.correlation_id += 1
        return request

    def receive(self, request: Any) -> Any:
        return request.header.get_response_class().decode(self.response(), header=True)

    def call(self, request: Any) -> Any:
        return self.receive(self.send(request))

    def send_body(self, api_key: int, version: int, body: bytes, is_flexible: bool = True, client_id: str | None = None) -> None:
        """Sends a request whose body the caller has encoded."""
        self.socket.sendall(frame(request_header(api_key, version, self.correlation_id + 1, client_id or self.client_id, is_flexible) + body))
        self.correlation_id += 1

    def receive_body(self, is_flexible: bool = True) -> Reader:
        """The response to the last request, after its header."""
        reader = Reader(self.response())
        assert reader.take('i') == self.correlation_id, 'the response has another correlation id'
        if is_flexible:
            assert not reader.tags(), 'the header of the response has tagged fields'
        return reader

    def call_body(self, api_key: int, version: int, body: bytes, is_flexible: bool = True) -> Reader:
        self.send_body(api_key, version, body, is_flexible)
        return self.receive_body(is_flexible)
