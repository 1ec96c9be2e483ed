"""Record batches of magic 2. The writers take every field as told, so that a test can send what no client would."""
import struct
import time
from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple

from kafka import codec
from kafka.record.util import calc_crc32c

from .wire import Reader, varint

# The fields before those that the checksum covers, and then the others. The length counts from its own end.
UNCHECKED = struct.Struct('>qiibI')
CHECKED = struct.Struct('>hiqqqhii')
LENGTH_END = 12
HEADER_BYTES = UNCHECKED.size + CHECKED.size
CODEC, LOG_APPEND_TIME, TRANSACTIONAL, CONTROL, DELETE_HORIZON = 0x07, 0x08, 0x10, 0x20, 0x40
# In the order of their numbers in the attributes.
DECODERS: dict[str, Callable[[bytes], bytes]] = {
    'none': bytes, 'gzip': codec.gzip_decode, 'snappy': codec.snappy_decode, 'lz4': codec.lz4_decode, 'zstd': codec.zstd_decode}

Headers = Sequence[tuple[bytes, bytes | None]]


class Record(NamedTuple):
    offset: int
    timestamp: int
    key: bytes | None
    value: bytes | None
    headers: Headers


class Batch(NamedTuple):
    """The fields of the header in their order, and then the whole batch."""

    base_offset: int
    length: int
    leader_epoch: int
    magic: int
    crc: int
    attributes: int
    last_offset_delta: int
    base_timestamp: int
    max_timestamp: int
    producer_id: int
    producer_epoch: int
    base_sequence: int
    record_count: int
    data: bytes

    @property
    def last_offset(self) -> int:
        return self.base_offset + self.last_offset_delta

    @property
    def payload(self) -> bytes:
        return self.data[HEADER_BYTES:]

    @property
    def codec(self) -> str:
        return list(DECODERS)[self.attributes & CODEC]

    def has_valid_crc(self) -> bool:
        return bool(self.crc == calc_crc32c(self.data[UNCHECKED.size:]))

    def records(self) -> list[Record]:
        reader = Reader(bytes(DECODERS[self.codec](self.payload)))
        found = [self._record(Reader(reader.raw(reader.varint()))) for _ in range(self.record_count)]
        assert not reader.rest(), f'bytes after the records of the batch at offset {self.base_offset}'
        return found

    def _record(self, reader: Reader) -> Record:
        attributes, timestamp_delta, offset_delta = reader.take('b'), reader.varint(), reader.varint()
        key, value = reader.nullable(reader.varint()), reader.nullable(reader.varint())
        headers = [(reader.raw(reader.varint()), reader.nullable(reader.varint())) for _ in range(reader.varint())]
        assert not attributes and not reader.rest(), f'attributes or further bytes in the record at offset {self.base_offset + offset_delta}'
        timestamp = self.max_timestamp if self.attributes & LOG_APPEND_TIME else self.base_timestamp + timestamp_delta
        return Record(self.base_offset + offset_delta, timestamp, key, value, headers)


def batches(data: bytes | None, may_be_damaged: bool = False) -> Iterator[Batch]:
    """The whole batches. The last may be cut off, as in a response. If `may_be_damaged`, a length that is too small for a header also ends them."""
    data = bytes(data or b'')
    start = 0
    while start + HEADER_BYTES <= len(data):
        fields = UNCHECKED.unpack_from(data, start) + CHECKED.unpack_from(data, start + UNCHECKED.size)
        end = start + LENGTH_END + fields[1]
        assert may_be_damaged or end >= start + HEADER_BYTES, f'a batch of length {fields[1]} at position {start}'
        if not start + HEADER_BYTES <= end <= len(data):
            return
        yield Batch._make((*fields, data[start:end]))
        start = end


def record(value: bytes | None, key: bytes | None = None, offset_delta: int = 0, timestamp_delta: int = 0, headers: Headers = ()) -> bytes:
    body = b'\0' + varint(timestamp_delta) + varint(offset_delta) + _sized(key) + _sized(value) + varint(len(headers))
    return _sized(body + b''.join(_sized(name) + _sized(content) for name, content in headers))


def _sized(data: bytes | None) -> bytes:
    return varint(-1) if data is None else varint(len(data)) + data


def raw_batch(payload: bytes, last_delta: int, count: int, pid: int = -1, epoch: int = -1, seq: int = -1, attributes: int = 0, base_offset: int = 0,
              base_ts: int | None = None, max_ts: int | None = None, leader_epoch: int = -1, magic: int = 2, corrupt_crc: bool = False) -> bytes:
    """A batch around records that are already encoded, and compressed if `attributes` names a codec."""
    base_ts = int(time.time() * 1000) if base_ts is None else base_ts
    checked = CHECKED.pack(attributes, last_delta, base_ts, base_ts if max_ts is None else max_ts, pid, epoch, seq, count) + payload
    return UNCHECKED.pack(base_offset, UNCHECKED.size - LENGTH_END + len(checked), leader_epoch, magic, calc_crc32c(checked) ^ corrupt_crc) + checked


def batch(values: Sequence[bytes | None], pid: int = -1, epoch: int = -1, seq: int = -1, transactional: bool = False, control: bool = False,
          base_offset: int = 0, leader_epoch: int = -1, timestamp: int | None = None, keys: Sequence[bytes | None] | None = None, magic: int = 2,
          attributes: int = 0, corrupt_crc: bool = False, count: int | None = None) -> bytes:
    """An uncompressed batch with one record for each value. `seq` is the sequence of the first."""
    payload = b''.join(record(value, key, at) for at, (value, key) in enumerate(zip(values, keys or [None] * len(values), strict=False)))
    attributes |= TRANSACTIONAL * transactional | CONTROL * control
    return raw_batch(payload, len(values) - 1, len(values) if count is None else count, pid, epoch, seq, attributes, base_offset, timestamp,
                     leader_epoch=leader_epoch, magic=magic, corrupt_crc=corrupt_crc)
