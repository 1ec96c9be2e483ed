"""A namespace of a test's own, and what happens to its pods and volumes."""
import contextlib
import json
import pathlib
import subprocess
import urllib.error
import uuid
from collections.abc import Callable, Iterator, Mapping
from typing import Any

from fencepost_harness import shell
from fencepost_harness.waiting import matches, until, within

from . import api
from .system import Kubernetes

# This limit only ends a wait that hangs.
PATIENCE_S = 420


class Space:
    """It enforces the strictest Pod Security Standard. `tag` is that of the images under test."""

    def __init__(self, kubernetes: Kubernetes, tag: str) -> None:
        self.kubernetes = kubernetes
        self.tag = tag
        self.name = f'test-{uuid.uuid4().hex[:6]}'
        self.path = f'/api/v1/namespaces/{self.name}'
        self.home = kubernetes.folder / self.name
        self.home.mkdir()
        settings = self.home / 'kubeconfig'
        settings.touch(0o600)
        settings.write_text((kubernetes.folder / 'kubeconfig').read_text().replace('namespace: default', f'namespace: {self.name}'))
        self.variables = {'KUBECONFIG': str(settings), 'HOME': str(self.home)}
        api.call('/api/v1/namespaces', 'POST', {'metadata': {
            'name': self.name, 'labels': {'pod-security.kubernetes.io/enforce': 'restricted'},
            'annotations': {'scheduler.alpha.kubernetes.io/node-selector': f'pool={kubernetes.pool}'}}})
        until('the service account', lambda: api.call(f'{self.path}/serviceaccounts/default'))

    def run(self, command: str, stdin: str = '', limit_s: float = shell.LIMIT_S) -> subprocess.CompletedProcess[str]:
        """Runs lines of Bash, in which kubectl and helm use this namespace."""
        return shell.run(command, stdin, limit_s, **self.variables)

    def sh(self, command: str, stdin: str = '', limit_s: float = shell.LIMIT_S) -> str:
        return shell.sh(command, stdin, limit_s, **self.variables)

    def until(self, what: str, condition: Callable[[], object], limit_s: float = PATIENCE_S) -> None:
        assert within(limit_s, condition), f'waited {limit_s} s for {what}'

    def pods(self) -> dict[str, Any]:
        return {pod['metadata']['name']: pod for pod in api.call(f'{self.path}/pods')['items']}

    def node_of(self, name: str) -> str:
        return str(self.pods()[name]['spec']['nodeName'])

    def restarts(self) -> int:
        return sum(container['restartCount'] for pod in self.pods().values() for container in pod['status'].get('containerStatuses', []))

    def are_ready(self, *names: str, after: Mapping[str, Any] | None = None) -> bool:
        """Whether the pods are ready, and are not those of `after`, an earlier result of `pods`."""
        now = self.pods()
        old = {pod['metadata']['uid'] for pod in (after or {}).values()}
        return all(name in now and api.ready_since(now[name]) and now[name]['metadata']['uid'] not in old for name in names)

    def await_ready(self, *names: str, after: Mapping[str, Any] | None = None, limit_s: float = PATIENCE_S) -> None:
        self.until(f'{", ".join(names)} to be ready', lambda: self.are_ready(*names, after=after), limit_s)

    def gone(self, before: Mapping[str, Any]) -> set[str]:
        """The pods of an earlier result of `pods` that have been deleted since, or are being deleted."""
        alive = {pod['metadata']['uid'] for pod in self.pods().values() if 'deletionTimestamp' not in pod['metadata']}
        return {name for name, pod in before.items() if pod['metadata']['uid'] not in alive}

    def replace(self, *names: str) -> None:
        self.sh(f'kubectl delete pod {" ".join(names)}')
        self.await_ready(*names)

    def kill(self, *names: str) -> None:
        """Sends SIGKILL to the containers' processes, as the kernel does when memory runs out, and waits until they are ready again."""
        before = self._containers(*names)
        self.signal('KILL', *names)
        self.until('the restart', lambda: not self._containers(*names) & before and self.are_ready(*names))

    def signal(self, signal: str, *names: str) -> None:
        lists = ' '.join(f'$(find /sys/fs/cgroup/pids -name {container})/cgroup.procs' for container in self._containers(*names))
        self.kubernetes.inside(f'kill -{signal} $(cat {lists})')

    def evict(self, name: str, dry_run: bool = False) -> bool:
        """Does what a drain does to a pod. Returns whether the disruption budget has allowed it."""
        eviction = {'apiVersion': 'policy/v1', 'kind': 'Eviction', 'metadata': {'name': name}}
        try:
            api.call(f'{self.path}/pods/{name}/eviction' + ('?dryRun=All' if dry_run else ''), 'POST', eviction)
        except urllib.error.HTTPError as error:
            assert error.code == 429, error.read()
            return False
        return True

    def lose_volume(self, name: str, by_eviction: bool = False) -> None:
        """The pod comes back with an empty volume. With `by_eviction`, it goes as soon as the disruption budget allows."""
        api.call(f'{self.path}/persistentvolumeclaims/data-{name}', 'DELETE')
        if by_eviction:
            self.until(f'the eviction of {name}', lambda: self.evict(name))
        else:
            self.sh(f'kubectl delete pod {name}')

    def patch(self, thing: str, patch: object) -> None:
        self.sh(f'kubectl patch {thing} --patch-file /dev/stdin', json.dumps(patch))

    @contextlib.contextmanager
    def forwarded(self, target: str, port: int, local_port: int | None = None) -> Iterator[int]:
        """Runs `kubectl port-forward`, by default from a free port. Gives the local port."""
        command = ['kubectl', '--namespace', self.name, 'port-forward', target, f'{local_port or ""}:{port}']
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as forward:
            try:
                assert forward.stdout
                yield int(matches(forward.stdout.readline(), r'Forwarding from \S+:(\d+)')[1])
            finally:
                forward.kill()

    def on_laptop(self, command: str, stdin: str = '') -> str:
        """Like `sh`, where the names of pods do not resolve."""
        (self.home / 'laptop.sh').write_text(f'mount --bind /dev/null /etc/resolv.conf\n{command}')
        return self.sh('unshare --mount bash -e ~/laptop.sh', stdin)

    def save_logs(self, folder: pathlib.Path) -> None:
        folder = folder / self.name
        folder.mkdir(exist_ok=True)
        print(self.run('kubectl get pods,statefulsets,poddisruptionbudgets,pvc').stdout, f'The events and logs are in {folder}.', sep='')
        self.run(f'kubectl events > {folder}/events.log')
        for name in self.pods():
            self.run(f'for previous in true false; do kubectl logs {name} --all-containers --previous=$previous || true; done > {folder}/{name}.log')

    def close(self) -> None:
        api.call(self.path, 'DELETE')
        # Brokers whose controllers go at the same moment would use up their whole grace period.
        api.call(f'{self.path}/pods?gracePeriodSeconds=1', 'DELETE')
        self.until('the pods to end', lambda: not self.pods())

    def _containers(self, *names: str) -> set[str]:
        pods = self.pods()
        return {pods[name]['status']['containerStatuses'][0]['containerID'].split('/')[-1] for name in names}
