"""What happens to nodes: cordons, drains and deaths."""
import contextlib
from collections.abc import Iterator

from fencepost_harness.shell import LIMIT_S, sh
from fencepost_harness.waiting import until

from . import api
from .system import Kubernetes

OUT_OF_SERVICE = 'node.kubernetes.io/out-of-service=nodeshutdown:NoExecute'


class Nodes:
    """The nodes of the test's pool."""

    def __init__(self, kubernetes: Kubernetes) -> None:
        self._kubernetes = kubernetes
        self.names: list[str] = [node['metadata']['name'] for node in api.call(f'/api/v1/nodes?labelSelector=pool={kubernetes.pool}')['items']]

    def cordon(self, *names: str) -> None:
        """Without names, it cordons all."""
        for name in names or self.names:
            api.call(f'/api/v1/nodes/{name}', 'PATCH', {'spec': {'unschedulable': True}})

    def uncordon(self, *names: str) -> None:
        for name in names or self.names:
            api.call(f'/api/v1/nodes/{name}', 'PATCH', {'spec': {'unschedulable': False}})

    def drain(self, name: str) -> None:
        """Waits for the disruption budgets, and leaves the node cordoned."""
        sh(f'kubectl drain {name} --delete-emptydir-data')

    @contextlib.contextmanager
    def dead(self, name: str) -> Iterator[None]:
        """Cuts the node's link, so that its peers get no reset, and kills all of its processes. It boots again at the end."""
        # A dead node would miss an image that another run loads.
        with self._kubernetes.locked('images', is_shared=True):
            self._kubernetes.inside(f'ip link set {name} down; pid=$(cat {name}.pid); kill $pid; tail --pid $pid --follow /dev/null')
            try:
                yield
            finally:
                last = self._heartbeat(name)
                self._kubernetes.start_node(int(name.removeprefix('node-')))
                until(f'the return of {name}', lambda: self._heartbeat(name) != last and self.is_ready(name), LIMIT_S)
                api.call(f'/api/v1/nodes/{name}', 'PATCH', {'spec': {'taints': None}})

    def write_off(self, name: str) -> None:
        """Declares a dead node out of service, once Kubernetes has missed it for a minute. Only then do its StatefulSets' pods move."""
        until(f'Kubernetes to miss {name}', lambda: not self.is_ready(name), LIMIT_S)
        until('the taint', lambda: sh(f'kubectl taint node {name} {OUT_OF_SERVICE}'))

    def is_ready(self, name: str) -> bool:
        return bool(api.ready_since(api.call(f'/api/v1/nodes/{name}')))

    def _heartbeat(self, name: str) -> str:
        return str(api.call(f'/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/{name}')['spec']['renewTime'])
