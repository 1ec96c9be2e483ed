"""Requests and coordinator records that kafka-python has no schema for, as dicts with the field names of crates/protocol/schema/schema.txt.

The broker's codecs come from the same file. A mistake in it shows when a test runs against Apache Kafka.
"""
import dataclasses
import functools
import io
import socket
import struct
from typing import Any

from .client import SIZE, error_name, read_frame
from .paths import ROOT

Struct = dict[str, Any]

CLIENT_ID = 'harness'
FORMATS = {'int8': '>b', 'int16': '>h', 'int32': '>i', 'int64': '>q', 'boolean': '>?', 'uuid': '16s'}
# kafka-python calls both UNKNOWN.
ERRORS = {-1: 'UNKNOWN_SERVER_ERROR', 133: 'SHARE_SESSION_LIMIT_REACHED'}


@dataclasses.dataclass
class Field:
    name: str
    type: str
    versions: str = '0+'
    marks: dict[str, str] = dataclasses.field(default_factory=dict)
    fields: list['Field'] = dataclasses.field(default_factory=list)

    def is_in(self, version: int) -> bool:
        low, _, high = self.versions.replace('+', f'-{version}').partition('-')
        return int(low) <= version <= int(high or low)

    def element(self) -> 'Field':
        return Field(self.name, self.type.removeprefix('[]'), fields=self.fields)

    def default(self) -> Any:
        if 'null' in self.marks:
            return None
        return [] if self.type.startswith('[]') else '' if self.type == 'string' else int(self.marks.get('default', 0))


def call(connection: socket.socket, api: str, version: int, client_id: str = CLIENT_ID, **fields: object) -> Struct:
    """Sends a request of a flexible version. Error codes come back as names, and topic ids as bytes."""
    send(connection, api, version, client_id, **fields)
    return receive(connection, api, version)


def send(connection: socket.socket, api: str, version: int, client_id: str = CLIENT_ID, **fields: object) -> None:
    request = _messages()[f'{api}Request']
    header = struct.pack('>hhih', int(request.marks['key']), version, 0, len(client_id)) + client_id.encode() + b'\0'
    message = header + _encode(request, version, fields)
    connection.sendall(SIZE.pack(len(message)) + message)


def receive(connection: socket.socket, api: str, version: int) -> Struct:
    size_and_header = 9
    return _decode_whole(_messages()[f'{api}Response'], version, read_frame(connection)[size_and_header:], is_flexible=True)


def record(log: str, key: bytes, value: bytes | None) -> tuple[int, Struct, Struct | None]:
    """The type, key and value of a record of the log `offsets` or `shares`. Its value must be of a flexible version."""
    kind = int.from_bytes(key[:2], 'big')
    key_schema, value_schema = (one for one in _messages().values() if one.marks == {'log': log, 'key': str(kind)})
    decoded = _decode_whole(value_schema, int.from_bytes(value[:2], 'big'), value[2:], is_flexible=True) if value else None
    return kind, _decode_whole(key_schema, 0, key[2:], is_flexible=False), decoded


@functools.cache
def _messages() -> dict[str, Field]:
    messages: dict[str, Field] = {}
    parents: list[Field] = []
    for line in (ROOT / 'crates/protocol/schema/schema.txt').read_text().splitlines():
        words = line.partition('#')[0].split()
        if not words:
            continue
        depth = (len(line) - len(line.lstrip())) // 2
        if depth:
            field = Field(words[0], words[1], words[2], dict(mark.partition(':')[::2] for mark in words[3:]))
            parents[depth - 1].fields.append(field)
        else:
            field = messages[words[2]] = Field(words[2], 'struct', marks={'log': words[0], 'key': words[1]})
        parents[depth:] = [field]
    return messages


def _encode(field: Field, version: int, value: Any) -> bytes:
    if value is None:
        return b'\0'
    if field.type.startswith('[]'):
        return _varint(len(value) + 1) + b''.join(_encode(field.element(), version, one) for one in value)
    if field.type == 'string':
        return _varint(len(value.encode()) + 1) + str(value).encode()
    if field.type == 'struct':
        assert value.keys() <= {one.name for one in field.fields}, f'{field.name} lacks one of {list(value)}'
        present = (one for one in field.fields if one.is_in(version) and 'tag' not in one.marks)
        return b''.join(_encode(one, version, value[one.name] if one.name in value else one.default()) for one in present) + b'\0'
    return struct.pack(FORMATS[field.type], value)


def _decode_whole(message: Field, version: int, data: bytes, is_flexible: bool) -> Struct:
    source = io.BytesIO(data)
    value = _decode_struct(message, version, source, is_flexible)
    assert not source.read(), f'bytes after {message.name}'
    return value


def _decode_struct(parent: Field, version: int, source: io.BytesIO, is_flexible: bool) -> Struct:
    fields = [one for one in parent.fields if one.is_in(version)]
    value = {one.name: one.default() if 'tag' in one.marks else _decode(one, version, source, is_flexible) for one in fields}
    tagged = {int(one.marks['tag'].partition('@')[0]): one for one in fields if 'tag' in one.marks}
    for _ in range(_read_varint(source) if is_flexible else 0):
        field = tagged[_read_varint(source)]
        value[field.name] = _decode(field, version, io.BytesIO(source.read(_read_varint(source))), is_flexible)
    return value


def _decode(field: Field, version: int, source: io.BytesIO, is_flexible: bool) -> Any:
    if field.type in FORMATS:
        value, = struct.unpack(FORMATS[field.type], source.read(struct.calcsize(FORMATS[field.type])))
        return ERRORS.get(value) or error_name(value) if field.name.endswith('error_code') else value
    if field.type == 'struct':
        is_null = field.marks.get('default') == 'null' and source.read(1) == b'\xff'
        return None if is_null else _decode_struct(field, version, source, is_flexible)
    length = _read_varint(source) - 1 if is_flexible else int.from_bytes(source.read(2), 'big', signed=True)
    if length < 0:
        return None
    if field.type.startswith('[]'):
        return [_decode(field.element(), version, source, is_flexible) for _ in range(length)]
    return source.read(length).decode() if field.type == 'string' else source.read(length)


def _varint(number: int) -> bytes:
    return bytes([number]) if number < 0x80 else bytes([number & 0x7F | 0x80]) + _varint(number >> 7)


def _read_varint(source: io.BytesIO) -> int:
    byte = source.read(1)[0]
    return byte if byte < 0x80 else byte & 0x7F | _read_varint(source) << 7
