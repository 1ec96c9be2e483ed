"""Transactions that never time out, made of single requests so that a later release can go on with them."""

from typing import Any

from running import Broker, only, until

NEVER_MS = 2**31 - 1

Identity = dict[str, Any]


def begin(broker: Broker, transactional_id: str) -> Identity:
    producer = broker.raw("InitProducerId@5", f"txn:{transactional_id}", transactional_id=transactional_id, transaction_timeout_ms=NEVER_MS)
    return {"transactional_id": transactional_id} | only(producer, "producer_id producer_epoch")


def write(broker: Broker, identity: Identity, partition: str, sequence: int, value: str) -> int:
    """Writes one record to a partition such as `orders/1`, and returns its offset."""
    topic, index = partition.split("/")
    batch = only(identity, "producer_id producer_epoch") | {"base_sequence": sequence, "transactional": True, "records": [value]}
    topics = [{"name": topic, "partition_data": [{"index": int(index), "records": batch}]}]
    response = broker.raw("Produce@12", f"leader:{partition}", transactional_id=identity["transactional_id"], acks=-1, timeout_ms=30_000, topic_data=topics)
    return int(response["responses"][0]["partition_responses"][0]["base_offset"])


def end(broker: Broker, identity: Identity, is_commit: bool) -> None:
    broker.raw("EndTxn@5", f"txn:{identity['transactional_id']}", committed=is_commit, **identity)
    await_markers(broker, identity["transactional_id"])


def await_markers(broker: Broker, transactional_id: str) -> None:
    until(f"{transactional_id} is complete", lambda: broker.call("txn describe", transactional_id)["state"].startswith("Complete"))
