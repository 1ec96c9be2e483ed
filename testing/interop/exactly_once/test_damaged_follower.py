"""A follower whose log is damaged copies it again without an operator, and can then lead."""
import pytest
from fencepost_harness.cluster import STATE
from fencepost_harness.session import Producer

pytestmark = pytest.mark.only_ours


def flip_a_bit(segment):
    """In the newest batch, which every start checks."""
    data = bytearray(segment.read_bytes())
    data[-3] ^= 1
    segment.write_bytes(data)


def cut_in_half(segment):
    """The log then ends below its checkpoint."""
    segment.write_bytes(segment.read_bytes()[:segment.stat().st_size // 2])


def remove(segment):
    segment.unlink()


@pytest.mark.parametrize('leader', ['ours', 'java'])
@pytest.mark.parametrize('damage', [flip_a_bit, cut_in_half, remove])
def test_a_damaged_follower_heals_itself(rig, damage, leader):
    """A partition of data and one of the coordinator are damaged while a transaction is open."""
    cluster = rig.cluster
    leader = rig.java if leader == 'java' else rig.a
    follower = rig.c
    cluster.place(STATE, 1, leader, rig.b, follower)
    topic = rig.topic([leader, rig.b, follower])
    damaged = [(topic, 0), (STATE, 1)]
    with Producer(cluster, rig.transactional_id(1)) as producer:
        for number in range(10):
            producer.write(topic, b'%d' % number)
            producer.end(commit=number % 2 == 0)
        producer.write(topic, b'open')
        follower.stop()
        for name, partition in damaged:
            damage(max(path for path in follower.replica(name, partition).glob('*.log') if path.stat().st_size))
        follower.start()
        cluster.await_in_sync(topic, STATE)
        cluster.compare(topic, STATE)

        for name, partition in damaged:
            cluster.place(name, partition, follower, leader, rig.b)
        committed = [b'%d' % number for number in range(0, 10, 2)]
        assert producer.read(topic) == committed
        producer.end()
        cluster.await_stable(topic)
        assert producer.read(topic) == [*committed, b'open']
