"""The comparison of replicas that ends each scenario."""
from collections.abc import Sequence

from fencepost_harness.cluster import Cluster


def compare(clusters: Sequence[Cluster], excuse: str | None) -> str:
    """Returns a note on the result. A comparison of nothing proves nothing, so it fails unless the scenario has an excuse."""
    size = sum(cluster.compare() for cluster in clusters)
    assert size or excuse, 'no replicated record was compared; if the scenario leaves none, mark it `leaves_no_replicas`'
    return f'replicas equal in {size:,} bytes' if size else f'no replicas to compare: {excuse}'
