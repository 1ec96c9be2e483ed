"""Gives a backup's store a long history, so that nobody has to wait for days. Source: crates/tools/backup/src/format, format 1.

It calls the system's libxxhash, which apt itself needs.
"""
import ctypes
import functools
import json
from collections.abc import Mapping
from compression import zstd
from typing import Any

# The default of `backup run`.
EVERY_MS = 5000
FULL_EVERY = 64
MAPS = ('chains', 'renewals', 'packs')
# A zstd frame with a window of 128 KiB, which is also the most that its one raw block can hold.
FRAME_HEAD = b'\x28\xb5\x2f\xfd\x00\x38'
BLOCK_BYTES_MAX = 128 << 10


class _Wide(ctypes.Structure):
    _fields_ = [('low', ctypes.c_uint64), ('high', ctypes.c_uint64)]


def head_of(entry: bytes) -> Any:
    _, version, head = entry.partition(b'\n')[0].split(b' ', 2)
    assert version == b'1', f'the entry has the format {version.decode()}'
    return json.loads(head)


def aged(objects: Mapping[str, bytes], prefix: str, count: int) -> dict[str, bytes]:
    """A store of `count` points that are `EVERY_MS` apart, and end at the time of the newest of `objects`.

    All are copies of that point. Each has a copy of its own of the last pack, and shares the other objects.
    """
    entries = sorted(key for key in objects if key.startswith(f'{prefix}/points/'))
    newest, contents = head_of(objects[entries[-1]]), _changes(objects[entries[-1]])
    if newest['base']:
        full = _changes(objects[f'{prefix}/points/{newest["base"][0]:012}'])
        contents |= {name: {key: value for key, value in (full[name] | contents[name]).items() if value} for name in MAPS}
    place = max(contents['packs'], key=int)
    changes = contents | {name: {} for name in MAPS} | {'packs': {place: contents['packs'][place]}}
    pack = contents['packs'][place]['object']
    key_of = (prefix + '/objects/{number:012}-{random:016x}').format_map
    batches = objects[key_of(pack)]
    store = {key: content for key, content in objects.items() if key not in entries}
    base = None
    for number in range(1, count + 1):
        is_full = number % FULL_EVERY == 1
        pack['number'] = number
        body = _frame(json.dumps(contents if is_full else changes).encode())
        head = newest | {'number': number, 'time_ms': newest['time_ms'] - (count - number) * EVERY_MS, 'base': None if is_full else base, 'oldest': 1,
                         'checksum': _checksum(body)}
        store[f'{prefix}/points/{number:012}'] = _entry(head, body)
        store[key_of(pack)] = batches
        if is_full:
            base = [number, head['checksum']]
    return store


def without(objects: Mapping[str, bytes], prefix: str, *fields: str) -> dict[str, bytes]:
    """A store of one point, as a release writes it whose entries lack these fields."""
    def stripped(value: Any) -> Any:
        return {name: stripped(inner) for name, inner in value.items() if name not in fields} if isinstance(value, dict) else value
    (key,) = (key for key in objects if key.startswith(f'{prefix}/points/'))
    body = _frame(json.dumps(stripped(_changes(objects[key]))).encode())
    return {**objects, key: _entry(stripped(head_of(objects[key])) | {'checksum': _checksum(body)}, body)}


def _entry(head: Mapping[str, Any], body: bytes) -> bytes:
    line = b'1 ' + json.dumps(head).encode()
    return b'%032x %s\n%s' % (_checksum(line), line, body)


@functools.cache
def _xxh3() -> Any:
    function = ctypes.CDLL('libxxhash.so.0').XXH3_128bits
    function.restype = _Wide
    return function


def _checksum(content: bytes) -> int:
    wide = _xxh3()(content, ctypes.c_size_t(len(content)))
    return int(wide.high << 64 | wide.low)


def _changes(entry: bytes) -> Any:
    return json.loads(zstd.decompress(entry.partition(b'\n')[2]))


def _frame(content: bytes) -> bytes:
    assert len(content) <= BLOCK_BYTES_MAX
    return FRAME_HEAD + (len(content) << 3 | 1).to_bytes(3, 'little') + content
