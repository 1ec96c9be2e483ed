"""The cluster for a suite: three brokers under one of Apache Kafka's controllers."""
import contextlib
import pathlib
import shutil
from collections.abc import Iterator

from fencepost_harness.cluster import REPLICATED, Cluster
from fencepost_harness.release import NEWEST, Release

BROKERS = 3
# A new group rebalances without delay, as in the suites' own environments. No broker may lose its session on a busy machine.
SETTINGS = (*REPLICATED, 'group.initial.rebalance.delay.ms=0', 'broker.session.timeout.ms=60000')
# Fencepost does not serve share groups or streams groups.
FEATURES = ('--feature', 'share.version=0', '--feature', 'streams.version=0')


@contextlib.contextmanager
def serve(executable: pathlib.Path, folder: pathlib.Path) -> Iterator[str]:
    """Runs a new cluster in `folder` and yields its bootstrap servers. The logs of the nodes stay there."""
    shutil.rmtree(folder, ignore_errors=True)
    with (contextlib.closing(Release(NEWEST, folder / 'tools.log')) as kafka,
          contextlib.closing(Cluster(kafka, executable, folder, SETTINGS)) as cluster):
        cluster.start_quorum(1, format_options=FEATURES)
        cluster.start(*(cluster.broker(node_id) for node_id in range(1, BROKERS + 1)))
        kafka.close()
        yield cluster.bootstrap()
        # This raises if a node has exited.
        cluster.serving()
    for broker in cluster.brokers:
        shutil.rmtree(broker.data)
