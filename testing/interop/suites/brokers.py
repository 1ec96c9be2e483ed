"""The broker or the cluster for a suite. The logs stay after a run, and the data does not."""
import contextlib
import shutil
from collections.abc import Iterator

from fencepost_harness.cluster import REPLICATED
from fencepost_harness.lab import NO_DELAY, Lab

READY_S = 600
# No Java broker may lose its session with a controller on a busy machine.
LONG_SESSION = 'broker.session.timeout.ms=60000'
BROKERS = 3


@contextlib.contextmanager
def one(lab: Lab, **settings: str) -> Iterator[int]:
    """Runs a new broker with these settings (`_` stands for a dot) and yields its port."""
    with lab.broker(*([LONG_SESSION] if lab.is_kafka else []), *_dotted(settings), start=False) as node:
        node.spawn(cwd=lab.folder)
        node.wait_for_ready_line(READY_S)
        yield node.port
        assert node.alive(), f'the broker exited, see {node.log}'
    shutil.rmtree(node.data)


@contextlib.contextmanager
def three(lab: Lab, **settings: str) -> Iterator[str]:
    """Runs three new brokers under one of Apache Kafka's controllers, and yields their addresses."""
    cluster = lab.cluster(*REPLICATED, NO_DELAY, LONG_SESSION, *_dotted(settings), brisk=False)
    cluster.start(*(cluster.broker(node_id) for node_id in range(1, BROKERS + 1)))
    cluster.kafka.close()
    yield cluster.bootstrap()
    # This raises if a node has exited.
    cluster.serving()
    lab.end_clusters()
    for broker in cluster.brokers:
        shutil.rmtree(broker.data)


def _dotted(settings: dict[str, str]) -> list[str]:
    return [f'{key.replace("_", ".")}={value}' for key, value in settings.items()]
