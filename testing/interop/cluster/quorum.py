"""What a node knows of the metadata log, and why it may not join."""
from fencepost_harness.waiting import equal, matches

METADATA = '__cluster_metadata'


def await_observer(cluster, broker):
    cluster.shows('metadata-quorum', 'describe --replication', rf'^{broker.id}\s+\S+\s+\d+\s+0\s.*Observer')


def quorum_status(cluster, field):
    return int(cluster.shows('metadata-quorum', 'describe --status', rf'^{field}:\s+(\d+)')[1])


def snapshot_end(node):
    """The end offset and path of the newest snapshot."""
    return max(((int(path.name[:20]), path) for path in node.replica(METADATA).glob('*.checkpoint')), default=(0, None))


def refused(broker, pattern, expected=4):
    """The broker must exit with this status and reason. Returns the line."""
    broker.spawn()
    status = broker.exit_status()
    equal(status, 1 if broker.is_java else expected)
    return f'exit {status}' if broker.is_java else f'exit {status}, "{matches(broker.output().strip().splitlines()[-1], pattern).string}"'
