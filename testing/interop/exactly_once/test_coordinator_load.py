"""A coordinator that loads a large log delays nobody else."""
import pytest
from fencepost_harness.client import GROUP, outcome
from fencepost_harness.cluster import OFFSETS, ids
from fencepost_harness.session import Session, Steady
from fencepost_harness.waiting import until

from rig import beside_kafka, note_seconds

OFFSETS_PER_COMMIT = 1000
# The log grows until its load is seen to last longer than a write.
SIZES = (100_000, 300_000, 900_000)


def fill(rig, group, topic, partition, size):
    """Commits offsets until the group's partition has `size` records."""
    with Session(rig.cluster) as session:
        while session.at_leader(OFFSETS, partition, lambda client: client.list_offset(OFFSETS, partition)) < size:
            session.at_coordinator(group, GROUP, lambda client: client.commit_offset(group, topic, 7, [0] * OFFSETS_PER_COMMIT))


@pytest.mark.quick
@pytest.mark.only_ours
def test_a_small_shard_and_a_producer_overtake_a_large_load(lab, rig):
    cluster = rig.cluster
    topic = rig.topic([rig.b, rig.a, rig.c])
    direct = rig.topic([rig.b, rig.a, rig.c])
    large = rig.group(0)
    small = rig.group(1)

    def overtaken(steady, size):
        for partition in (0, 1):
            cluster.place(OFFSETS, partition, rig.a, rig.b, rig.c)
        fill(rig, large, topic, 0, size)
        for partition in (0, 1):
            cluster.place(OFFSETS, partition, rig.b, rig.a, rig.c, elect=False)
        with rig.a.connect() as former, rig.b.connect() as successor, Session(cluster) as session:
            former.elect_preferred(OFFSETS, 0, 1)
            until('the small shard', lambda: successor.fetch_offset(small, topic) == -1)
            successor.produce(direct, 0, b'meanwhile')
            is_loading = outcome(lambda: successor.fetch_offset(large, topic)) == 'COORDINATOR_LOAD_IN_PROGRESS'
            assert session.stable_offset(large, topic) == 7
        steady.advance()
        return is_loading
    with Steady(cluster, topic) as steady:
        was_overtaken = any(overtaken(steady, size) for size in SIZES)
    note_seconds(lab, {'longest pause of an unrelated producer': steady.longest_pause_s()})
    assert was_overtaken, 'the small shard or the producer waited for the large load'


def clean_stop(rig, size):
    """Three partitions of `size` offsets move to one broker."""
    cluster = rig.cluster
    topic = rig.topic([rig.a, rig.b, rig.c], [rig.b, rig.c, rig.a])
    groups = [rig.group(partition) for partition in range(3)]
    for partition, group in enumerate(groups):
        cluster.place(OFFSETS, partition, rig.a, rig.b, rig.c)
        fill(rig, group, topic, partition, size)
    with Steady(cluster, topic, 0) as moving, Steady(cluster, topic, 1) as staying, Session(cluster) as session:
        rig.a.stop()
        assert [session.stable_offset(group, topic) for group in groups] == [7] * 3
    assert [state.leader for state in rig.b.partitions(OFFSETS)[:3]] == ids([rig.b] * 3)
    return {'longest pause of an unrelated producer': max(moving.longest_pause_s(), staying.longest_pause_s())}


@pytest.mark.measured
def test_loads_pause_producers_no_longer_than_on_kafka(lab):
    beside_kafka(lab, lambda rig: clean_stop(rig, 1_000_000))
