"""While the controllers are away, a leader whose followers still fetch keeps serving."""
import time

import pytest
from fencepost_harness.client import outcome
from fencepost_harness.cluster import OFFSETS, STATE
from fencepost_harness.session import Producer, Steady
from fencepost_harness.waiting import until

from rig import beside_kafka, note_seconds, proxy


def outage(rig, away_s, meanwhile=lambda: None):
    """Commits go on during an outage of at least `away_s`, and after it."""
    cluster = rig.cluster
    cluster.place(STATE, 1, rig.a, rig.b, rig.c)
    cluster.place(OFFSETS, 1, rig.c, rig.a, rig.b)
    topic = rig.topic([rig.b, rig.c, rig.a])
    other = rig.topic([rig.a, rig.b, rig.c])
    group = rig.group(1)
    with Steady(cluster, topic, transactional_id=rig.transactional_id(1)) as steady, Producer(cluster, rig.transactional_id(1)) as producer:
        for controller in cluster.controllers:
            controller.kill()
        time.sleep(away_s)
        steady.advance()
        producer.write(other, b'during the outage')
        producer.commit_offset(group, topic, 7)
        producer.end()
        assert producer.stable_offset(group, topic) == 7
        until('the record to be visible', lambda: producer.read(other) == [b'during the outage'])
        meanwhile()
        cluster.start(*cluster.controllers)
        # Only an active controller can create a topic.
        until('the controller', lambda: rig.topic([rig.a, rig.b, rig.c]))
    return {'longest pause between commits': steady.longest_pause_s()}


@pytest.mark.quick
def test_transactions_go_on_without_controllers(lab, rig):
    isolated = rig.topic([rig.c, rig.a, rig.b])

    def a_leader_without_followers_acknowledges_nothing():
        proxy(rig.c).hold('Fetch')
        with rig.c.connect() as client:
            assert outcome(lambda: client.produce(isolated, 0, b'at risk', timeout_ms=500)) in ('REQUEST_TIMED_OUT', 'NOT_LEADER_OR_FOLLOWER')
        proxy(rig.c).mend()
    session_s = int(rig.a.settings['broker.session.timeout.ms']) / 1000
    note_seconds(lab, outage(rig, 2 * session_s + 1, a_leader_without_followers_acknowledges_nothing))


@pytest.mark.measured
def test_an_outage_of_30_s_pauses_no_longer_than_on_kafka(lab):
    beside_kafka(lab, lambda rig: outage(rig, 30))
