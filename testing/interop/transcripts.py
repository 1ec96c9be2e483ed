"""Compares what a broker or a tool has said with what it said on Apache Kafka, which the folder `expected` keeps."""
import difflib

import pytest
from fencepost_harness.lab import Lab
from fencepost_harness.paths import INTEROP


def compare(lab: Lab, name: str, lines: list[str]) -> None:
    """With --record, the lines first replace the expected ones."""
    path = INTEROP / 'expected' / f'{name}.txt'
    if lab.options.record:
        assert lab.is_kafka, f'{path.name} is recorded with --against kafka'
        path.write_text('\n'.join(lines) + '\n')
    if differences := list(difflib.unified_diff(path.read_text().splitlines(), lines, 'Apache Kafka', 'this run', lineterm='')):
        pytest.fail('\n'.join(differences), pytrace=False)
