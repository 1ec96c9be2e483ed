"""The data directories of a release: what is written to them, and what a later release must find there.

Nothing that is compared depends on the date. The records are kept for ever, and the open transaction has the timeout that means "never".
"""

import base64
import json
import struct
import tarfile
import tempfile
from pathlib import Path
from typing import Any

from running import Broken, Broker, run, started, until

NEVER_MS = 2**31 - 1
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
        for end in ["commit", "abort"]:
            broker.call(f"produce orders/0 {end}-{version} --transactional-id done-{version} --transaction-version {version} --end {end}")
    fill_compacted(broker)
    fill_groups(broker)
    fill_share_group(broker)
    if has_security:
        broker.call("user set till --password example -y")
        broker.call("acl create --principal till --operation read --topic orders -y")
    broker.call("produce orders/1 before")
    for transactional_id, group, offset in [("committed", "billing", 3), ("open", "shipping", 5)]:
        producer = broker.raw("InitProducerId@5", f"txn:{transactional_id}", transactional_id=transactional_id, transaction_timeout_ms=NEVER_MS)
        identity = {"transactional_id": transactional_id, "producer_id": producer["producer_id"], "producer_epoch": producer["producer_epoch"]}
        write(broker, identity, 0, transactional_id)
        topics = [{"name": "orders", "partitions": [{"partition_index": 0, "committed_offset": offset}]}]
        broker.raw("TxnOffsetCommit@5", f"group:{group}", group_id=group, topics=topics, **identity)
        if transactional_id == "committed":
            commit(broker, identity)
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


def write(broker: Broker, identity: dict[str, Any], sequence: int, value: str) -> int:
    """Writes one record to orders/1 in a transaction, and returns its offset."""
    batch = {key: identity[key] for key in ["producer_id", "producer_epoch"]} | {"base_sequence": sequence, "transactional": True, "records": [value]}
    topics = [{"name": "orders", "partition_data": [{"index": 1, "records": batch}]}]
    response = broker.raw("Produce@12", "leader:orders/1", transactional_id=identity["transactional_id"], acks=-1, timeout_ms=30_000, topic_data=topics)
    return int(response["responses"][0]["partition_responses"][0]["base_offset"])


def commit(broker: Broker, identity: dict[str, Any]) -> None:
    broker.raw("EndTxn@5", f"txn:{identity['transactional_id']}", committed=True, **identity)
    until("the commit is complete", lambda: broker.call("txn describe", identity["transactional_id"])["state"] == "CompleteCommit")


def only(row: dict[str, Any], fields: str) -> dict[str, Any]:
    return {field: row[field] for field in fields.split()}


def contents(broker: Broker, has_security: bool) -> dict[str, Any]:
    """What clients see."""
    found: dict[str, Any] = {"topics": sorted(it["name"] for it in broker.call("topic list")["topics"])}
    for topic in ["orders", "trimmed", "table"]:
        view = broker.call("topic describe", topic)
        found[f"id of {topic}"] = view["summary"]["topic_id"]
        found[f"offsets of {topic}"] = [only(it, "log_start_offset last_stable_offset high_watermark") for it in view["partitions"]]
        configs = broker.call("config get -t", topic)["configs"]
        found[f"settings of {topic}"] = {it["name"]: it["value"] for it in configs if "topic" in it["source"].lower()}
    for partition in ["orders/0", "orders/1", "trimmed/0"]:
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
    return found


def record(binary: Path, client: Path, has_security: bool, folder: Path) -> None:
    settings = SETTINGS | (SECURITY if has_security else {})
    for ending in ["clean", "killed"]:
        with tempfile.TemporaryDirectory() as data:
            with started(binary, client, ["serve", "--data", data], settings) as broker:
                fill(broker, has_security)
                rows = [f"{json.dumps(name)}: {json.dumps(value)}" for name, value in contents(broker, has_security).items()]
                if ending == "clean":
                    broker.stop()
                else:
                    broker.kill()
            (folder / f"{ending}.json").write_text("{\n" + ",\n".join(rows) + "\n}\n")
            with tarfile.open(folder / f"{ending}.tar.xz", "w:xz") as archive:
                archive.add(data, "data", filter=without_owner)


def without_owner(member: tarfile.TarInfo) -> tarfile.TarInfo:
    member.uid = member.gid = 0
    member.uname = member.gname = ""
    return member


def check(binary: Path, archive: Path) -> None:
    """Opens a recorded directory, finds everything in it, goes on with its open transaction, and opens it once more."""
    ending = archive.name.removesuffix(".tar.xz")
    expected = json.loads(archive.with_name(f"{ending}.json").read_text())
    with tempfile.TemporaryDirectory() as scratch:
        with tarfile.open(archive) as files:
            # Older releases of Python have no filters.
            files.extraction_filter = getattr(tarfile, "data_filter", None)
            files.extractall(scratch)
        data = f"{scratch}/data"
        with started(binary, binary, ["serve", "--data", data], SETTINGS | SECURITY) as broker:
            compare(expected, contents(broker, "users" in expected))
            go_on(broker, expected)
            after = contents(broker, True)
            broker.stop()
            summary = "last_shutdown=clean" if ending == "clean" else "last_shutdown=unclean"
            log = broker.log.read_text()
            if summary not in log or "truncated_bytes=0" not in log or " ERROR " in log:
                raise Broken(f"expected {summary}, no truncation and no error:\n{log}")
        run(binary, "dump-log", "--problems", data)
        with started(binary, binary, ["serve", "--data", data], SETTINGS | SECURITY) as broker:
            compare(after, contents(broker, True))


def go_on(broker: Broker, expected: dict[str, Any]) -> None:
    identity = only(expected["open transaction"], "transactional_id producer_id producer_epoch")
    offsets = expected["offsets of orders"][1]
    found = {"offset of a repeated batch": write(broker, identity, 0, "open"), "offset of the next batch": write(broker, identity, 1, "later")}
    compare({"offset of a repeated batch": offsets["last_stable_offset"], "offset of the next batch": offsets["high_watermark"]}, found)
    commit(broker, identity)
    outcome = {
        "committed values": [it["value"] for it in broker.call("consume orders/1 -e")],
        "staged offset": broker.call("group describe shipping")["groups"][0]["offsets"][0]["committed_offset"],
        "a new producer id": broker.raw("InitProducerId@5", "txn:new", transactional_id="new", transaction_timeout_ms=1_000)["producer_id"]
        > identity["producer_id"],
    }
    compare({"committed values": ["before", "committed", "open", "behind", "later"], "staged offset": 5, "a new producer id": True}, outcome)
    if "jobs" in expected["topics"]:
        jobs = run(broker.client, "consume", "jobs", "--share-group=workers", "-c", "2", "-f", "%s:%c ", "-b", broker.address)
        compare({"jobs and their deliveries": ["b:2", "c:1"]}, {"jobs and their deliveries": jobs.split()})


def compare(expected: dict[str, Any], found: dict[str, Any]) -> None:
    wrong = [f"{name}:\n  expected {value}\n  found    {found.get(name)}" for name, value in expected.items() if found.get(name) != value]
    if wrong:
        raise Broken("\n".join(wrong))
