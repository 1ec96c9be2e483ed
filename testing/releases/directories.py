"""The data directories of a release: what is written to them, and what a later release must find there.

Nothing that is compared depends on the date. The records are kept for ever, and the open transaction has the timeout that means "never".
An archive has the folder `data`, and beside it the remote store if the directory has tiered topics.
"""

import base64
import struct
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import archives
import tiered_topics
from raw_transactions import NEVER_MS, begin, end, write
from running import Broken, Broker, compare, only, run, started, until

CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]
SETTINGS = {
    "offsets.topic.num.partitions": "1",
    "transaction.state.log.num.partitions": "1",
    "share.coordinator.state.topic.num.partitions": "1",
    "log.retention.ms": "-1",
    "offsets.retention.minutes": str(NEVER_MS),
    "transaction.max.timeout.ms": str(NEVER_MS),
    "log.cleaner.backoff.ms": "100",
    "log.index.size.max.bytes": "4096",
    "group.initial.rebalance.delay.ms": "0",
    "group.consumer.session.timeout.ms": "600000",
    "group.consumer.max.session.timeout.ms": "600000",
}
SECURITY = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS"}
SERVE = ["serve", "--data", "data"]
LOADED = "loaded"


def fill(broker: Broker, has_security: bool) -> None:
    """Writes one of everything that a directory holds."""
    broker.call("topic create orders -p 2 -c max.message.bytes=500000")
    broker.call("topic create trimmed gone")
    broker.call("topic delete gone -y")
    for codec in CODECS:
        broker.call(f"produce orders/0 {codec}-1 {codec}-2 -k key -H codec={codec} -z {codec}")
    broker.call("produce trimmed a b c d")
    broker.call("topic delete-records trimmed --before 2 -y")
    for version in "12":
        for result in ["commit", "abort"]:
            broker.call(f"produce orders/0 {result}-{version} --transactional-id done-{version} --transaction-version {version} --end {result}")
    fill_compacted(broker)
    fill_groups(broker)
    fill_share_group(broker)
    if has_security:
        broker.call("user set till --password example -y")
        broker.call("acl create --principal till --operation read --topic orders -y")
    broker.call("produce orders/1 before")
    for transactional_id, group, offset in [("committed", "billing", 3), ("open", "shipping", 5)]:
        identity = begin(broker, transactional_id)
        write(broker, identity, "orders/1", 0, transactional_id)
        topics = [{"name": "orders", "partitions": [{"partition_index": 0, "committed_offset": offset}]}]
        broker.raw("TxnOffsetCommit@5", f"group:{group}", group_id=group, topics=topics, **identity)
        if transactional_id == "committed":
            end(broker, identity, is_commit=True)
    broker.call("produce orders/1 behind")


def fill_compacted(broker: Broker) -> None:
    broker.call("topic create table -c cleanup.policy=compact -c segment.ms=1 -c min.cleanable.dirty.ratio=0")
    for records in ["a:1 b:1 c:1", "a:2", "b:", "a:3"]:
        broker.call(f"produce table -K : -Z {records}")
    broker.call("produce table -K : c:aborted --transactional-id done-2 --end abort")
    broker.call("produce table -K : d:1 --transactional-id done-2")
    broker.call("produce table -K : e:1")
    until("compaction", lambda: [it["value"] for it in broker.call("consume table -e") if it["key"] == "a"] == ["3"])


def fill_groups(broker: Broker) -> None:
    """A classic and a KIP-848 group, each with an offset and a member."""
    for group in ["classic", "modern", "shipping"]:
        broker.call(f"group seek {group} orders/0 --to 1 -y")
    topic = struct.pack(">ih", 1, 6) + b"orders"
    subscription = {"base64": base64.b64encode(struct.pack(">h", 0) + topic + struct.pack(">i", -1)).decode()}
    assignment = {"base64": base64.b64encode(struct.pack(">h", 0) + topic + struct.pack(">iii", 1, 0, -1)).decode()}
    join = {"session_timeout_ms": 600_000, "rebalance_timeout_ms": 600_000, "protocol_type": "consumer"}
    joined = broker.raw("JoinGroup@3", "group:classic", group_id="classic", protocols=[{"name": "range", "metadata": subscription}], **join)
    member = {"member_id": joined["member_id"]}
    assignments = [member | {"assignment": assignment}]
    broker.raw("SyncGroup@3", "group:classic", group_id="classic", generation_id=joined["generation_id"], assignments=assignments, **member)
    heartbeat = {"member_id": "member-1", "rebalance_timeout_ms": 600_000, "subscribed_topic_names": ["orders"], "topic_partitions": []}
    broker.raw("ConsumerGroupHeartbeat@1", "group:modern", group_id="modern", **heartbeat)


def fill_share_group(broker: Broker) -> None:
    """The first record is accepted, and the second released."""
    broker.call("topic create jobs")
    broker.call("produce jobs a b c")
    broker.call("group seek workers jobs --share --to earliest -y")
    broker.call("consume jobs --share-group workers -c 1")
    broker.call("consume jobs --share-group workers -c 1 --release")


def fill_loaded(broker: Broker) -> None:
    """A topic that a restore has loaded into the running broker. It begins above offset 0, and has a gap where records were aborted."""
    broker.call("topic create original")
    broker.call("produce original a b")
    broker.call("produce original c --transactional-id loader --end abort")
    broker.call("produce original d --transactional-id loader")
    broker.call("topic delete-records original --before 1 -y")
    with tempfile.TemporaryDirectory() as scratch:
        broker.call("backup take", f"{scratch}/store")
        run(broker.client, "backup", "restore", f"{scratch}/store", "--into", broker.bootstrap, "--topic", "original", "--as", LOADED)
    broker.call("topic delete original -y")


def contents(broker: Broker, has_security: bool) -> dict[str, Any]:
    """What clients see."""
    found: dict[str, Any] = {"topics": sorted(it["name"] for it in broker.call("topic list")["topics"])}
    loaded = [LOADED] if LOADED in found["topics"] else []
    for topic in ["orders", "trimmed", "table", *loaded]:
        view = broker.call("topic describe", topic)
        found[f"id of {topic}"] = view["summary"]["topic_id"]
        found[f"offsets of {topic}"] = [only(it, "log_start_offset last_stable_offset high_watermark") for it in view["partitions"]]
        configs = broker.call("config get -t", topic)["configs"]
        found[f"settings of {topic}"] = {it["name"]: it["value"] for it in configs if "topic" in it["source"].lower()}
    for partition in ["orders/0", "orders/1", "trimmed/0", *(f"{topic}/0" for topic in loaded)]:
        records = broker.call("consume -e --isolation read_uncommitted --show-markers", partition)
        found[f"records of {partition}"] = [only(it, "offset timestamp_ms status key value headers") for it in records]
    # The cleaner may go on, so only the newest value of each key counts.
    newest = {it["key"]: it["value"] for it in broker.call("consume table -e")}
    found["values of table"] = {key: value for key, value in newest.items() if value is not None}
    found["open transaction"] = only(broker.call("txn describe open"), "transactional_id producer_id producer_epoch state started_at_ms")
    for name in ["billing", "classic", "modern", "shipping"]:
        group = broker.call("group describe", name)["groups"][0]
        found[f"group {name}"] = {
            "type": group["group_type"],
            "members": [only(it, "member_id assignment") for it in group["members"]],
            "offsets": [only(it, "topic partition committed_offset unstable") for it in group["offsets"]],
        }
    if "jobs" in found["topics"]:
        found["lag of workers"] = [it["lag_to_high_watermark"] for it in broker.call("group describe workers")["groups"][0]["offsets"]]
    if has_security:
        found["users"] = [only(it, "user mechanism iterations") for it in broker.call("user list")]
        found["acls"] = [only(it, "principal host permission operation resource_type pattern resource_name") for it in broker.call("acl list")]
    if tiered_topics.TOPIC in found["topics"]:
        found |= tiered_topics.contents(broker)
    return found


@contextmanager
def filled(binary: Path, client: Path, has_security: bool, is_tiered: bool, root: Path) -> Iterator[Broker]:
    """A running broker that has one of everything. Its folders are in `root`."""
    settings = SETTINGS | (SECURITY if has_security else {}) | (tiered_topics.SETTINGS if is_tiered else {})
    if is_tiered:
        # A clean stop removes the journal, which has a copy of the records that must be only in the store.
        with started(binary, client, SERVE, settings, root) as broker:
            tiered_topics.fill_store(broker, root)
            broker.stop()
    with started(binary, client, SERVE, settings, root) as broker:
        fill(broker, has_security)
        if is_tiered:
            fill_loaded(broker)
            tiered_topics.fill_disk(broker, root)
        yield broker


def record(binary: Path, client: Path, has_security: bool, is_tiered: bool, folder: Path) -> None:
    for ending in ["clean", "killed"]:
        with tempfile.TemporaryDirectory() as scratch:
            with filled(binary, client, has_security, is_tiered, Path(scratch)) as broker:
                seen = contents(broker, has_security)
                if ending == "clean":
                    broker.stop()
                else:
                    broker.kill()
            archives.save(folder, ending, Path(scratch), ["data", tiered_topics.STORE] if is_tiered else ["data"], seen)


def check(binary: Path, folder: Path, ending: str, is_tiered: bool) -> None:
    """Opens a recorded directory, finds everything in it, goes on with its open transactions, and opens it once more."""
    settings = SETTINGS | SECURITY | (tiered_topics.SETTINGS if is_tiered else {})
    with archives.unpacked(folder, ending) as (root, expected):
        if is_tiered:
            tiered_topics.check_files(root)
        with started(binary, binary, SERVE, settings, root) as broker:
            compare(expected, contents(broker, "users" in expected))
            go_on(broker, expected)
            if is_tiered:
                tiered_topics.check_tiers(broker)
                tiered_topics.go_on(broker, expected)
                tiered_topics.await_next_upload(broker)
            after = contents(broker, True)
            broker.stop()
            summary = "last_shutdown=clean" if ending == "clean" else "last_shutdown=unclean"
            log = broker.log.read_text()
            if summary not in log or "truncated_bytes=0" not in log or " ERROR " in log:
                raise Broken(f"expected {summary}, no truncation and no error:\n{log}")
        run(binary, "dump-log", "--problems", str(root / "data"))
        with started(binary, binary, SERVE, settings, root) as broker:
            compare(after, contents(broker, True))


def go_on(broker: Broker, expected: dict[str, Any]) -> None:
    identity = only(expected["open transaction"], "transactional_id producer_id producer_epoch")
    offsets = expected["offsets of orders"][1]
    found = {
        "offset of a repeated batch": write(broker, identity, "orders/1", 0, "open"),
        "offset of the next batch": write(broker, identity, "orders/1", 1, "later"),
    }
    compare({"offset of a repeated batch": offsets["last_stable_offset"], "offset of the next batch": offsets["high_watermark"]}, found)
    end(broker, identity, is_commit=True)
    outcome = {
        "committed values": [it["value"] for it in broker.call("consume orders/1 -e")],
        "staged offset": broker.call("group describe shipping")["groups"][0]["offsets"][0]["committed_offset"],
        "a new producer id": broker.raw("InitProducerId@5", "txn:new", transactional_id="new", transaction_timeout_ms=1_000)["producer_id"]
        > identity["producer_id"],
    }
    compare({"committed values": ["before", "committed", "open", "behind", "later"], "staged offset": 5, "a new producer id": True}, outcome)
    if LOADED in expected["topics"]:
        broker.call("produce", LOADED, "e")
        records = [(it["offset"], it["value"]) for it in broker.call("consume -e", LOADED)]
        next_offset = expected[f"offsets of {LOADED}"][0]["high_watermark"]
        compare({"loaded records": [(1, "b"), (4, "d"), (next_offset, "e")]}, {"loaded records": records})
    if "jobs" in expected["topics"]:
        jobs = run(broker.client, "consume", "jobs", "--share-group=workers", "-c", "2", "-f", "%s:%c ", "-b", broker.bootstrap)
        compare({"jobs and their deliveries": ["b:2", "c:1"]}, {"jobs and their deliveries": jobs.split()})
