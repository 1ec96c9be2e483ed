"""Where the partitions and coordinators of the rows with a delay are.

Kafka reaches even itself through a socket, which has the delay here but not in a real cluster. So no producer has its coordinator on its partition's leader.
"""
from fencepost_harness.client import TRANSACTION, check
from fencepost_harness.waiting import until

from .brokers import Brokers
from .rows import CLUSTER_BROKERS

IDS = list(range(1, CLUSTER_BROKERS + 1))
# Transactions use the partitions before this one. It has the same leader as that of the first producer.
BULK_PARTITION = CLUSTER_BROKERS
ASSIGNMENT = [IDS[index:] + IDS[:index] for index in range(BULK_PARTITION + 1)]
# Each broker coordinates enough of these for the largest row.
CANDIDATES = [f'distant-{number}' for number in range(150)]


def producers(brokers: Brokers, topic: str, count: int) -> list[tuple[int, str]]:
    """The partition and the transactional id of each producer. Its coordinator is the broker after its partition's leader."""
    with brokers.nodes[0].connect() as client:
        def coordinators() -> dict[str, int]:
            found = client.call('FindCoordinator', 4, key_type=TRANSACTION, coordinator_keys=CANDIDATES).coordinators
            check(*(one.error_code for one in found))
            return {one.key: one.node_id for one in found}
        by_id = until('the coordinators', coordinators)
        leaders = [state.leader for state in client.partitions(topic)[topic]]
    assert leaders == [replicas[0] for replicas in ASSIGNMENT], f'the leaders have moved to {leaders}'
    unused = {broker: [name for name in CANDIDATES if by_id[name] == broker] for broker in IDS}
    partitions = [number % CLUSTER_BROKERS for number in range(count)]
    return [(index, unused[ASSIGNMENT[index][1]].pop()) for index in partitions]
