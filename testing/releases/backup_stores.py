"""A backup's store that a release has written, and what a later release must restore from each of its points."""

import json
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import archives
import directories
import tiered_topics
from running import Broker, compare, only, run, started

NAME = "backup"
POINTS = [1, 2]
# Without a remote store, the restored node has every record of the tiered topics from the backup.
SETTINGS = directories.SETTINGS | directories.SECURITY
# A restore ends the memberships of groups, and aborts the transaction that is open in `newer`.
CHANGED_BY_A_RESTORE = ("group classic", "group modern", "records of newer")


def record(binary: Path, folder: Path) -> None:
    """Saves what the release's own restore shows, after comparing that with the source."""
    with tempfile.TemporaryDirectory() as scratch:
        root, sources = Path(scratch), []
        with directories.filled(binary, binary, True, True, root) as broker:
            for point in POINTS:
                if point > 1:
                    change(broker)
                sources.append(contents(broker))
                broker.call("backup take --keep 7d", str(root / NAME))
        expected: dict[str, Any] = {}
        for point, source in zip(POINTS, sources, strict=True):
            with restored(binary, root, point) as broker:
                found = contents(broker)
            compare({subject: value for subject, value in source.items() if subject not in CHANGED_BY_A_RESTORE}, found)
            expected |= at_point(point, found)
        archives.save(folder, NAME, root, [NAME], expected)


def change(broker: Broker) -> None:
    """What the second point adds to the first. The open transaction has an ordinary timeout."""
    broker.call("produce orders/0 second-point")
    broker.call("produce table -K : a:4")
    broker.call("group seek billing orders/0 --to 4 -y")
    broker.call("topic create newer")
    broker.call("produce newer finished --transactional-id newer")
    broker.call("produce newer unfinished --transactional-id newer --end open")


def contents(broker: Broker) -> dict[str, Any]:
    found = directories.contents(broker, True)
    if "newer" in found["topics"]:
        # The marker that a restore writes has no fixed time.
        found["records of newer"] = [only(it, "offset status value") for it in broker.call("consume newer -e --isolation read_uncommitted")]
    return found


def at_point(point: int, found: dict[str, Any]) -> dict[str, Any]:
    return {f"{subject} at point {point}": value for subject, value in found.items()}


@contextmanager
def restored(binary: Path, root: Path, point: int) -> Iterator[Broker]:
    data = str(root / f"restored-{point}")
    run(binary, "backup", "restore", str(root / NAME), "--point", str(point), "--data", data, *[f"-X{key}={value}" for key, value in SETTINGS.items()])
    with started(binary, binary, ["serve", "--data", data], SETTINGS) as broker:
        yield broker
        broker.stop()
    run(binary, "dump-log", "--problems", data)


def check(binary: Path, folder: Path) -> None:
    """Verifies the store, restores each point, finds everything in it, and goes on with its open transactions."""
    with archives.unpacked(folder, NAME) as (root, expected):
        verified = json.loads(run(binary, "backup", "verify", str(root / NAME), "-o", "json"))["data"]
        compare({"points": len(POINTS), "damage": []}, verified)
        all_found: dict[str, Any] = {}
        for point in POINTS:
            with restored(binary, root, point) as broker:
                found = contents(broker)
                all_found |= at_point(point, found)
                compare({subject: value for subject, value in expected.items() if subject.endswith(f" at point {point}")}, all_found)
                directories.go_on(broker, found)
                tiered_topics.go_on(broker, found)
        ended = [{"offset": 0, "status": "committed", "value": "finished"}, {"offset": 2, "status": "aborted", "value": "unfinished"}]
        compare(at_point(POINTS[-1], {"records of newer": ended}), all_found)
