"""Reads from a Streams instance's log whether its coordinator has thrown a member out. It would rejoin with the same id and tasks."""
import pathlib
import re
from collections.abc import Iterable


def expulsions(logs: Iterable[pathlib.Path]) -> list[str]:
    text = ''.join(path.read_text(errors='replace') for path in logs)
    assert 'to STABLE' in text, 'the logs must have the level INFO'
    return re.findall(r'StreamsGroupHeartbeatRequest failed .* is (?:fenced|unknown)', text)
