"""A broker of a cluster comes back with its data after `meta.properties` was deleted."""
import pytest
from fencepost_harness.session import Session

pytestmark = pytest.mark.only_ours


@pytest.mark.parametrize('count', [1, 2])
def test_format_keeps_the_only_replicas(lab, count):
    cluster = lab.cluster()
    directories = [lab.folder / f'data-{number}' for number in range(count)]
    node, = cluster.start(cluster.broker(1, 'log.dirs=' + ','.join(map(str, directories))))
    cluster.create('orders', [[node]] * 3)
    with Session(cluster) as session:
        def write(partitions, value):
            for partition in partitions:
                session.at_leader('orders', partition, lambda client: client.produce('orders', partition, value))
        write([0, 1], b'old')
        node.stop()
        for directory in directories:
            (directory / 'meta.properties').unlink()
        node.spawn()
        assert node.exit_status() != 0 and 'meta.properties' in node.tail() and '--cluster-id' in node.tail(), node.tail()
        lab.run([lab.executable, 'format', '--config', node.properties, '--cluster-id', cluster.id])
        node.start()
        write([0, 1, 2], b'new')
        assert [session.read('orders', partition) for partition in range(3)] == [[b'old', b'new'], [b'old', b'new'], [b'new']]
