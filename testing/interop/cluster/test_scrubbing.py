"""Damage at rest on Fencepost brokers, beside a Java broker."""
from fencepost_harness.waiting import equal

VALUES = [f'value-{number}'.encode() for number in range(5)]


def test_scrubbing(lab):
    """A leader and a follower are damaged in different places, and in one that only the Java follower has intact."""
    cluster = lab.cluster()
    ours = [cluster.broker(node_id, 'fencepost.scrub.interval.ms=500') for node_id in (11, 12)]
    leader, follower, java = cluster.start(*ours, cluster.broker(1, java=True))
    cluster.create('rotting', [[leader, follower, java]])
    for value in VALUES:
        equal(leader.write('rotting', value), 'NONE')
    cluster.await_in_sync('rotting')
    java.stop()
    damage(leader, VALUES[0], VALUES[2])
    damage(follower, VALUES[2], VALUES[4])
    await_scrub(ours, patches_total=1, damaged_logs=1)
    java.start()
    await_scrub(ours, patches_total=2, damaged_logs=0)
    for node in ours:
        equal(node.metric('fencepost_replica_recopies_total'), 0)
        assert node.metric('fencepost_scrub_bytes_total') > 0 and node.metric('fencepost_scrub_passes_total') > 0
    with leader.connect() as client:
        equal(client.read('rotting'), VALUES)
    cluster.await_in_sync('rotting')


def damage(node, *values):
    with min(node.replica('rotting').glob('*.log')).open('r+b') as segment:
        content = segment.read()
        for value in values:
            segment.seek(content.index(value))
            segment.write(b'V')


def await_scrub(nodes, **metrics):
    for node in nodes:
        for name, expected in metrics.items():
            node.await_metric(f'fencepost_scrub_{name}', lambda value, expected=expected: value == expected)
