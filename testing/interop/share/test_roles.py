"""The group coordinator, the leader and the share coordinator of one share group move between a Java broker and Fencepost."""
import pytest
from fencepost_harness.cluster import OFFSETS, REPLICATED
from fencepost_harness.session import create_internal_topics
from fencepost_harness.share import SHARE_STATE

from .turns import JOBS, LETTERS, SETTINGS, TAKES_LETTERS, Turns

# One role changes sides in each step. The steps pass through all eight placements and end where they began.
MOVES = (OFFSETS, JOBS, OFFSETS, SHARE_STATE) * 2


@pytest.mark.check('share groups in a mixed cluster')
def test_each_role_moves_to_java_and_back(lab):
    """Dead letters go to the broker of the group coordinator, so each kind of leader writes them to each kind of broker."""
    cluster = lab.cluster(*REPLICATED, *SETTINGS, 'offsets.topic.num.partitions=1', 'broker.session.timeout.ms=60000', 'replica.lag.time.max.ms=30000')
    a, b, java = cluster.start(cluster.broker(1), cluster.broker(2), cluster.broker(3, java=True))
    create_internal_topics(cluster)
    cluster.create(JOBS, [cluster.brokers])
    cluster.create(LETTERS, [cluster.brokers], TAKES_LETTERS)
    turns = Turns(a, cluster.node)
    homes = {OFFSETS: a, JOBS: a, SHARE_STATE: b}
    places = {}

    def move(role, node):
        places[role] = node
        for topic in (role, LETTERS) if role == OFFSETS else (role,):
            cluster.place(topic, 0, node, *(other for other in cluster.brokers if other is not node))

    for role, home in homes.items():
        move(role, home)
    turns.take()
    for role in MOVES + MOVES[::-1]:
        move(role, homes[role] if places[role] is java else java)
        print('on Java:', [topic for topic, node in places.items() if node is java])
        turns.take()
    move(JOBS, b)
    turns.take()
    cluster.compare()
    lab.note(f'{turns.number} turns')
