"""The tiered topics of a recorded directory, and their remote store.

The partition archive/0 has these records:

    offsets 0 to 8   a plain record, and committed and aborted transactions with their markers   only in the store
    offset 9         an aborted record, whose marker is on the disk                              in the store
    from offset 10   an open transaction, and behind it committed and aborted ones               only on the disk

Segments leave the disk by size and never expire, so the date of a check does not matter.
"""

import time
from pathlib import Path
from typing import Any

from raw_transactions import await_markers, begin, end, write
from running import Broken, Broker, compare, only, until

TOPIC = "archive"
PARTITION = f"{TOPIC}/0"
# The data directory notes this setting. A relative path keeps the recording machine's folders out of it.
STORE = "remote"
SETTINGS = {"remote.log.storage.system.enable": "true", "fencepost.remote.log.store": STORE, "remote.log.manager.task.interval.ms": "50"}
CREATE = "topic create -c remote.storage.enable=true -c retention.ms=-1 -c file.delete.delay.ms=0"
# The values that no file of the data directory may have begin with this.
ONLY_REMOTE = "only-remote"
LOCAL_START = 10
COMMITTED = [f"{ONLY_REMOTE}-plain", f"{ONLY_REMOTE}-commit-1", f"{ONLY_REMOTE}-commit-2"]


def fill_store(broker: Broker, root: Path) -> None:
    """Writes offsets 0 to 8 as one segment, and waits until it has left the disk."""
    broker.call(CREATE, TOPIC)
    broker.call(f"produce {PARTITION} {ONLY_REMOTE}-plain -k key -H tier=remote")
    for version in "12":
        for result in ["commit", "abort"]:
            broker.call(f"produce {PARTITION} {ONLY_REMOTE}-{result}-{version} --transactional-id old-{version} --transaction-version {version} --end {result}")
        await_markers(broker, f"old-{version}")
    release_all(broker, root, TOPIC)


def fill_disk(broker: Broker, root: Path) -> None:
    """Writes the other offsets, and two topics whose stores have objects that are no longer needed."""
    broker.call(f"config set -t {TOPIC} segment.ms=1 -y")
    spanning, holding = begin(broker, "spanning"), begin(broker, "holding")
    write(broker, spanning, PARTITION, 0, "spanning")
    # A segment is closed by a record that is more than segment.ms newer than its first.
    time.sleep(0.01)
    write(broker, holding, PARTITION, 0, "holding")
    end(broker, spanning, is_commit=False)
    for result in ["commit", "abort"]:
        time.sleep(0.01)
        broker.call(f"produce {PARTITION} local-{result} --transactional-id new-tiered --end {result}")
    await_markers(broker, "new-tiered")
    await_release(broker, root, TOPIC, LOCAL_START)
    for topic in ["shortened", "untiered"]:
        broker.call(CREATE, topic)
        broker.call(f"produce {topic} a b c")
        release_all(broker, root, topic)
    broker.call("topic delete-records shortened --before 1 -y")
    broker.call("topic untier untiered -y")


def release_all(broker: Broker, root: Path, topic: str) -> None:
    broker.call(f"config set -t {topic} local.retention.bytes=0 -y")
    await_release(broker, root, topic, offsets(broker, topic)["high_watermark"])


def await_release(broker: Broker, root: Path, topic: str, local_start: int) -> None:
    until(f"the disk has {topic} from offset {local_start} on", lambda: offsets(broker, topic)["local_log_start_offset"] == local_start)
    until(f"the released files of {topic} are gone", lambda: not segment_files_below(root, topic, local_start))


def segment_files_below(root: Path, topic: str, offset: int) -> list[str]:
    """The records and aborts of such segments, also in files that only wait for their deletion."""
    files = [file for ending in ["log", "txnindex"] for file in (root / "data" / f"{topic}-0").glob(f"*.{ending}*")]
    return sorted(file.name for file in files if int(file.name.split(".")[0]) < offset)


def offsets(broker: Broker, topic: str) -> Any:
    return broker.call("topic describe", topic)["partitions"][0]


def contents(broker: Broker) -> dict[str, Any]:
    """What clients see from the first offset on, whichever tier has it."""
    found: dict[str, Any] = {}
    for topic in [TOPIC, "shortened", "untiered"]:
        found[f"offsets of {topic}"] = [only(offsets(broker, topic), "log_start_offset last_stable_offset high_watermark")]
        for subject, options in [("records", "read_uncommitted --show-markers"), ("committed records", "read_committed")]:
            records = broker.call(f"consume {topic}/0 -e --isolation {options}")
            found[f"{subject} of {topic}/0"] = [only(it, "offset timestamp_ms status key value headers") for it in records]
    found[f"open transaction of {TOPIC}"] = only(broker.call("txn describe holding"), "transactional_id producer_id producer_epoch state started_at_ms")
    return found


def check_files(root: Path) -> None:
    """Makes sure that a broker can serve the first records and aborts from nowhere but the store."""
    if local := segment_files_below(root, TOPIC, LOCAL_START):
        raise Broken(f"the disk has segments of {TOPIC} that must be only in the remote store: {' '.join(local)}")
    if copies := files_with_remote_values(root / "data"):
        raise Broken(f"the disk has records that must be only in the remote store: {' '.join(copies)}")
    if not files_with_remote_values(root / STORE):
        raise Broken(f"the remote store lacks the records of {TOPIC}")


def files_with_remote_values(folder: Path) -> list[str]:
    return [file.name for file in folder.rglob("*") if file.is_file() and ONLY_REMOTE.encode() in file.read_bytes()]


def check_tiers(broker: Broker) -> None:
    compare({"log_start_offset": 0, "last_remote_offset": LOCAL_START - 1, "local_log_start_offset": LOCAL_START}, offsets(broker, TOPIC))


def go_on(broker: Broker, expected: dict[str, Any]) -> None:
    """Commits the open transaction, which shows the records behind it."""
    identity = only(expected[f"open transaction of {TOPIC}"], "transactional_id producer_id producer_epoch")
    compare({"committed before": COMMITTED}, {"committed before": committed_values(broker)})
    compare({"offset of a repeated batch": LOCAL_START}, {"offset of a repeated batch": write(broker, identity, PARTITION, 0, "holding")})
    write(broker, identity, PARTITION, 1, "later")
    end(broker, identity, is_commit=True)
    compare({"committed after": [*COMMITTED, "holding", "local-commit", "later"]}, {"committed after": committed_values(broker)})


def committed_values(broker: Broker) -> list[str]:
    return [it["value"] for it in broker.call(f"consume {PARTITION} -e --isolation read_committed")]


def await_next_upload(broker: Broker) -> None:
    """The open transaction has ended, so today's broker adds its segment to the older release's store."""
    until("the held segment leaves the disk", lambda: offsets(broker, TOPIC)["local_log_start_offset"] > LOCAL_START)
