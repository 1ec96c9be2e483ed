"""Unusual payloads in each codec, put together byte by byte. Each is meant to hold one record."""
import itertools
import zlib
from collections.abc import Callable, Iterator

from fencepost_harness import records
from fencepost_harness.wire import uvarint

Cases = Iterator[tuple[str, bytes]]


def little(number: int, size: int = 4) -> bytes:
    return number.to_bytes(size, 'little')


def record(size: int) -> bytes:
    return records.record(b'a' * size)


PLAIN = record(7)


def everywhere(piece: Callable[[bytes], bytes], fillers: dict[str, bytes], head: bytes = b'', tail: bytes = b'') -> Cases:
    """Puts each filler before the record, into its length fields, into its value, and after it."""
    for (name, filler), at in itertools.product(fillers.items(), (0, 1, 9, len(PLAIN))):
        before, after = (piece(part) if part else b'' for part in (PLAIN[:at], PLAIN[at:]))
        yield f'{name} at byte {at}', head + before + filler + after + tail


def endings(whole: bytes) -> Cases:
    yield 'usual', whole
    yield 'nothing', b''
    for count in 1, 4, 8:
        yield f'{count} bytes short', whole[:-count]
    for count in 1, 4, 30:
        yield f'{count} zeros follow', whole + bytes(count)


def gzip() -> Cases:
    def stored(plain: bytes, is_last: bool = True) -> bytes:
        return bytes([is_last]) + little(len(plain), 2) + little(len(plain) ^ 0xffff, 2) + plain

    def member(plain: bytes, flags: int = 0, fields: bytes = b'', blocks: bytes = b'') -> bytes:
        head = b'\x1f\x8b\x08' + bytes([flags]) + bytes(6) + fields
        checksum = little(zlib.crc32(head))[:2] if flags & 2 else b''
        return head + checksum + (blocks or stored(plain)) + little(zlib.crc32(plain)) + little(len(plain))

    whole = member(PLAIN)
    empty = member(b'', blocks=b'\3\0')
    yield from endings(whole)
    yield from everywhere(member, {'a new member': b'', 'a zero': b'\0'} | {f'{n} empty members': empty * n for n in (1, 100, 50_000)})
    yield from everywhere(lambda part: stored(part, False), {f'{n} empty blocks': stored(b'', False) * n for n in (1, 50_000)},
                          whole[:10], stored(b'') + whole[-8:])
    for flags, fields in (1, b''), (2, b''), (4, b'\2\0ab'), (4, b'\0\0'), (8, b'name\0'), (16, b'note\0'), (30, b'\1\0ab\0c\0'), (32, b''), (128, b''):
        yield f'flags {flags} with {len(fields)} bytes', member(PLAIN, flags, fields)
    for name, at in ('method', 2), ('header checksum', 10), ('checksum', -8), ('size', -4):
        wrong = bytearray(member(PLAIN, 2))
        wrong[at] ^= 1
        yield f'a wrong {name}', bytes(wrong)
    yield 'the framing of zlib', b'\x78\1' + stored(PLAIN) + zlib.adler32(PLAIN).to_bytes(4, 'big')
    yield 'no framing', stored(PLAIN)
    # The block has fixed codes, and one match of three bytes at distance 1.
    zeros = b'\x0c\0\0\0\1\1\0'
    yield 'a match before its member', member(zeros[:1]) + member(zeros[1:4], blocks=b'\3\2\0') + member(zeros[4:])
    for size in range(8_140, 8_180, 4):
        yield f'a member that ends near 8 KiB, after {size}', member(record(size)[:-1]) + member(b'\0')


def snappy() -> Cases:
    def raw(plain: bytes, size_bytes: int = 1) -> bytes:
        return uvarint(len(plain), size_bytes) + bytes([len(plain) - 1 << 2]) + plain

    def chunk(block: bytes) -> bytes:
        return len(block).to_bytes(4, 'big') + block

    def head(version: int = 1, compatible: int = 1) -> bytes:
        return b'\x82SNAPPY\0' + b''.join(number.to_bytes(4, 'big', signed=True) for number in (version, compatible))

    yield from endings(head() + chunk(raw(PLAIN)))
    fillers = {'a new block': b'', 'a block of no bytes': chunk(b''), 'a header of version 0': head(0), 'half a header': head()[:8]}
    for count in 1, 100, 60_000:
        fillers |= {f'{count} empty blocks': chunk(b'\0') * count, f'{count} headers': head() * count}
    yield from everywhere(lambda part: chunk(raw(part)), fillers, head())
    for versions in (0, 1), (-1, 1), (2, 2), (1, 0), (1 << 24, 1 << 24):
        yield f'versions {versions}', head(*versions) + chunk(raw(PLAIN))
    size = uvarint(len(PLAIN))
    blocks = {f'a size of {n} bytes': raw(PLAIN, n) for n in (1, 2, 5, 6, 10, 11)}
    blocks |= {f'a literal with a length of {n} bytes': size + bytes([59 + n << 2]) + little(len(PLAIN) - 1, n) + PLAIN for n in (1, 2, 3, 4)}
    blocks |= {f'a size that is off by {n}': uvarint(len(PLAIN) + n) + raw(PLAIN)[1:] for n in (-1, 1, 1 << 32, 1 << 64)}
    for (tag, width), offset in itertools.product(((9, 1), (22, 2), (23, 4)), (0, 1, 8)):
        blocks[f'offset {offset} in {width} bytes'] = size + raw(PLAIN[:7])[1:] + bytes([tag]) + little(offset, width) + b'\0\0'
    blocks['two blocks as one'] = raw(PLAIN[:7]) + raw(PLAIN[7:])
    for name, block in blocks.items():
        yield f'{name}, bare', block
        yield f'{name}, framed', head() + chunk(block)


def xxh32(short: bytes) -> bytes:
    """For fewer than 16 bytes."""
    def mix(value: int, turn: int, factor: int) -> int:
        value %= 1 << 32
        return (value << turn | value >> 32 - turn) * factor % (1 << 32)

    state = 374761393 + len(short)
    while len(short) >= 4:
        state = mix(state + int.from_bytes(short[:4], 'little') * 3266489917, 17, 668265263)
        short = short[4:]
    for byte in short:
        state = mix(state + byte * 374761393, 11, 2654435761)
    for shift, factor in (15, 2246822519), (13, 3266489917), (16, 1):
        state = (state ^ state >> shift) * factor % (1 << 32)
    return little(state)


def lz4() -> Cases:
    def head(flags: int = 0x60, sizes: int = 0x40, fields: bytes = b'') -> bytes:
        described = bytes([flags, sizes]) + fields
        return little(0x184d2204) + described + xxh32(described)[1:2]

    def stored(plain: bytes) -> bytes:
        return little(1 << 31 | len(plain)) + plain

    def packed(block: bytes) -> bytes:
        return little(len(block)) + block

    def checked(block: bytes) -> bytes:
        return block + xxh32(block[4:])

    end = little(0)
    yield from endings(head() + stored(PLAIN) + end)
    empties = {'an empty stored block': stored(b''), 'an empty compressed block': packed(b'\0')}
    fillers = {'a new block': b'', 'a new frame': end + head(), 'both empty blocks': packed(b'\0') + stored(b''),
               'both empty blocks in reverse': stored(b'') + packed(b'\0')}
    yield from everywhere(stored, fillers | empties | {f'twice {name}': it * 2 for name, it in empties.items()}, head(), end)
    yield from everywhere(lambda part: checked(stored(part)), {f'checksums and {name}': checked(it) for name, it in empties.items()},
                          head(0x74), end + xxh32(PLAIN))
    yield 'an empty stored block as the end mark', head() + stored(PLAIN) + stored(b'')
    yield 'a skippable frame first', little(0x184d2a50) + end + head() + stored(PLAIN) + end
    for flags, fields in (0x20, b''), (0xa0, b''), (0x40, b''), (0x62, b''), (0x61, end), (0x64, b''), (0x68, little(14, 8)), (0x68, little(1, 8)):
        yield f'flags {flags:x} with [{fields.hex()}]', head(flags, fields=fields) + stored(PLAIN) + end
    for sizes in 0x30, 0x41, 0x50, 0x70, 0xc0:
        yield f'block size {sizes:x}', head(sizes=sizes) + stored(PLAIN) + end
    yield 'a wrong content checksum', head(0x64) + stored(PLAIN) + end + end
    yield 'a wrong block checksum', head(0x70) + stored(PLAIN) + end + end
    for size, last in itertools.product((40, 65_525, 65_526), (1, 4, 5, 12)):
        plain = record(size)
        more, rest = divmod(len(plain) - 12 - last - 19, 255)
        block = b'\xcf' + plain[:12] + b'\1\0' + b'\xff' * more + bytes([rest, last << 4]) + plain[-last:]
        yield f'{len(plain)} bytes that end in {last} literals', head() + packed(block) + end


def zstd() -> Cases:
    def block(content: bytes, kind: int = 0, size: int | None = None) -> bytes:
        return little((len(content) if size is None else size) << 3 | kind << 1, 3) + content

    def frame(blocks: bytes, head: bytes = b'\0\x58') -> bytes:
        return little(0xfd2fb528) + head + blocks + b'\1\0\0'

    def small_blocks(plain: bytes) -> bytes:
        return b''.join(block(plain[at:at + 16]) for at in range(0, len(plain), 16))

    def match(offset: int) -> bytes:
        """A block that copies 20 bytes."""
        code = (offset + 3).bit_length() - 1
        return block(bytes([0, 1, 0x54, 0, code, 17]) + little(offset + 3, code // 8 + 1), 2)

    whole = frame(block(PLAIN))
    yield from endings(whole)
    empties = {'empty frames': frame(b''), 'empty frames with a size': frame(b'', b'\x20\0'), 'skippable frames': little(0x184d2a50) + little(1) + b'x'}
    fillers = {f'{count} {name}': it * count for name, it in empties.items() for count in (1, 2, 50_000)}
    yield from everywhere(lambda part: frame(block(part)), {'a new frame': b''} | fillers)
    fillers = {'an empty block': block(b''), '50000 empty blocks': block(b'') * 50_000, 'an empty run': block(b'a', 1, 0),
               'an empty compressed block': block(b'\0\0', 2), 'a compressed block of no bytes': block(b'', 2), 'a reserved block': block(b'', 3)}
    yield from everywhere(block, fillers, whole[:6], whole[-3:])
    for digits in '200e', '200d', '200f', '0858', '1058', '015800', '015801', '0458', 'e00e00000000000000', 'c058ffffffffffffffff':
        yield f'header {digits}', frame(block(PLAIN), bytes.fromhex(digits))
    yield 'a wrong checksum', frame(block(PLAIN), b'\4\x58') + bytes(4)
    for size, window in itertools.product((7, 10_000, 30_000, 100_000), (0, 0x88, 0x89, 0xa8)):
        plain = record(size)
        for name, head in ('without', bytes([0, window])), ('with', bytes([0x80, window]) + little(len(plain))):
            what = f'{size} bytes in window {window:x} {name} a size'
            yield what, frame(small_blocks(plain), head)
            if window == 0 and size > 7:
                # A decoder that is used again has a larger buffer than this window needs.
                yield f'a usual frame before {what}', whole
                yield f'{what}, and a match beyond the window', frame(small_blocks(plain[:-21]) + match(9_000) + block(b'\0'), head)
                yield f'{what}, and a block beyond the window', frame(block(plain), head)
                yield f'{what}, and a run beyond the window', frame(block(plain[:16]) + block(b'a', 1, len(plain) - 17) + block(b'\0'), head)
    for size in 10_000, 30_000, 131_061, 131_062:
        plain = record(size)
        yield f'one block of {len(plain)} bytes', frame(block(plain))
        yield f'one segment of {len(plain)} bytes', frame(block(plain), b'\xa0' + little(len(plain)))
        yield f'one segment of {len(plain)} bytes with too high a size', frame(block(plain), b'\xa0' + little(len(plain) + 1))
    yield 'one segment of a long run with too high a size', frame(
        block(record(10_000)[:10]) + block(b'a', 1, 10_000) + block(b'\0'), b'\xa0' + little(12_000))
    plain = record(10_000)
    rest = block(b'a', 1, 10_000) + block(b'', 2) + block(b'\0')
    yield 'a size and a compressed block of no bytes', frame(block(plain[:10]) + rest, b'\x80\x58' + little(len(plain)))
    yield 'the same in a second frame', frame(block(plain[:10])) + frame(rest, b'\x80\x58' + little(10_001))


# In the order of their numbers in a batch's attributes, from 1.
CODECS = gzip, snappy, lz4, zstd
