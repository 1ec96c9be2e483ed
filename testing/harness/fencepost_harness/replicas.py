"""Compares the segment files of replicas, byte for byte. It shares no code with either broker.

usage: python -m fencepost_harness.replicas START_OFFSET HIGH_WATERMARK DIRECTORY DIRECTORY…

Replicas may roll their segments at different offsets. They compact independently, so they are comparable only while no cleaner has run
since they were copied.
"""
import itertools
import pathlib
import struct
import sys
from collections.abc import Iterator, Sequence

# Base offset, length of the rest, and last offset delta. The length counts from byte 12.
HEADER, LENGTH_FROM = struct.Struct('>qi11xi'), 12


def batches(directory: str | pathlib.Path, start: int = 0, end: int = sys.maxsize) -> Iterator[tuple[int, int, bytes]]:
    """Yields the base offset, end offset and bytes of each whole batch that overlaps the offsets from `start` to before `end`."""
    for path in sorted(pathlib.Path(directory).glob('*.log')):
        with path.open('rb') as segment:
            while len(head := segment.read(HEADER.size)) == HEADER.size:
                base, length, last_delta = HEADER.unpack(head)
                batch = head + segment.read(max(0, LENGTH_FROM + length - HEADER.size))
                if len(batch) != LENGTH_FROM + length:
                    break
                if base < end and base + last_delta >= start:
                    yield base, base + last_delta + 1, batch


def compare(directories: Sequence[str | pathlib.Path], start: int, high_watermark: int) -> int:
    """Returns the number of bytes that all replicas share. Raises AssertionError unless they are equal and reach the high watermark."""
    size, reached = 0, start
    for row in itertools.zip_longest(*(batches(directory, start, high_watermark) for directory in directories)):
        for directory, batch in zip(directories, row, strict=True):
            assert batch, f'{directory} has no batch after offset {reached}; the high watermark is {high_watermark}'
            assert batch == row[0], f'{directory} differs from {directories[0]} in the batch at offset {row[0][0]}'
        size, reached = size + len(row[0][2]), row[0][1]
    assert reached >= high_watermark, f'{directories[0]} ends at offset {reached}, below the high watermark {high_watermark}'
    return size


if __name__ == '__main__':
    if len(sys.argv) < 5:
        sys.exit(__doc__)
    print(compare(sys.argv[3:], int(sys.argv[1]), int(sys.argv[2])), 'bytes are equal')
