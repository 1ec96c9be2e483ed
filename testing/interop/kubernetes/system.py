"""A real Kubernetes in an enclosure. Its folder has all that another process needs to use it."""
import contextlib
import fcntl
import json
import os
import pathlib
import shutil
import subprocess
from collections.abc import Iterator

from fencepost_harness.enclosure import ENCLOSE, Enclosure, launcher, network_of
from fencepost_harness.paths import ROOT
from fencepost_harness.shell import LIMIT_S
from fencepost_harness.waiting import equal, until

from . import api
from .installation import SETUP, check_machine, digest, image_base, install

# A pool has a node for each of these. A test's pods stay in one pool.
ZONES = ('a', 'b', 'c', 'a')


class Kubernetes:
    def __init__(self, folder: pathlib.Path, pool: int = 0) -> None:
        state = json.loads((folder / 'state.json').read_text())
        assert pool in range(state['pools']), f'this Kubernetes has no pool {pool}'
        self.folder = folder
        self.pool = pool
        self.version: str = state['version']
        self._pid: int = state['pid']

    @contextlib.contextmanager
    def reached(self) -> Iterator[None]:
        """Lets this thread and what it starts reach the API, and pods by address and by name, and nothing else. kubectl and helm are on the PATH."""
        with network_of(self._pid, self.folder / 'resolv.conf'):
            os.environ.update(PATH=f'{self.folder}/bin:{os.environ["PATH"]}', KUBECONFIG=f'{self.folder}/kubeconfig', KUBECACHEDIR=f'{self.folder}/cache')
            yield

    @contextlib.contextmanager
    def locked(self, name: str, is_shared: bool = False) -> Iterator[None]:
        """A lock between the test runs that use this Kubernetes. Whoever waits holds the queue, so sharers cannot starve the others."""
        with (self.folder / f'{name}.lock').open('w') as lock:
            with (self.folder / f'{name}.queue').open('w') as queue:
                fcntl.flock(queue, fcntl.LOCK_EX)
                fcntl.flock(lock, fcntl.LOCK_SH if is_shared else fcntl.LOCK_EX)
            yield

    def load(self, executable: pathlib.Path, deploy: pathlib.Path = ROOT / 'deploy') -> str:
        """Gives each node the images fencepost:TAG and fencepost-controller:TAG of an executable, unless it has them. Returns the tag."""
        recipes = [deploy / 'Dockerfile', deploy / 'Dockerfile.controller']
        tag = f'test-{digest(executable, *recipes)}'
        context = self.folder / 'images' / tag
        if (context / 'loaded').exists():
            return tag
        with self.locked('images'):
            if not (context / 'loaded').exists():
                context.mkdir(parents=True, exist_ok=True)
                for recipe in recipes:
                    shutil.copy(recipe, context)
                subprocess.run(['cp', '-aT', image_base(deploy), context / 'base'], check=True)
                subprocess.run(['strip', '-o', context / 'fencepost', executable], check=True)
                self.inside(f'setup/images.sh {tag}')
                (context / 'loaded').touch()
        return tag

    def start_node(self, number: int) -> None:
        pool, place = divmod(number - 1, len(ZONES))
        labels = f'pool={pool},topology.kubernetes.io/zone={ZONES[place]}'
        self.inside(f'setsid setup/enclose.sh node-{number} setup/node.sh {number} {labels} &>> node-{number}.log & echo $! > node-{number}.pid')

    def inside(self, script: str) -> None:
        """Runs a script beside the control plane, where it sees the processes and cgroups of all nodes and no others."""
        path = ':'.join([*(str(self.folder / name) for name in ('bin', 'runtime/usr/bin', 'runtime/usr/sbin')), os.environ['PATH']])
        variables = {'PATH': path, 'HOME': str(self.folder), 'KUBECONFIG': str(self.folder / 'kubeconfig'), 'GOGC': '300'}
        done = subprocess.run([*launcher(self._pid), 'bash', '-ec', f'cd "$HOME"; {script}'], env=variables, stdin=subprocess.DEVNULL,
                              capture_output=True, text=True, timeout=2 * LIMIT_S)
        assert done.returncode == 0, f'$ {script}\n{done.stdout}{done.stderr}'


@contextlib.contextmanager
def running(folder: pathlib.Path, version: str, pools: int = 1) -> Iterator[Kubernetes]:
    """Starts Kubernetes in a new folder. Only the logs are left of it afterwards."""
    check_machine()
    directories = install(version)
    folder.mkdir(mode=0o700, parents=True)
    with contextlib.ExitStack() as undo:
        undo.callback(_keep_only_logs, folder)
        enclosure = undo.enter_context(contextlib.closing(Enclosure('kubernetes')))
        for name, directory in directories.items():
            (folder / name).symlink_to(directory)
        shutil.copy(ENCLOSE, shutil.copytree(SETUP, folder / 'setup'))
        (folder / 'state.json').write_text(json.dumps({'pid': enclosure.pid, 'version': version, 'pools': pools}))
        kubernetes = Kubernetes(folder)
        kubernetes.inside('setsid setup/control-plane.sh &> control-plane.log &')
        with network_of(enclosure.pid):
            until(f'the control plane, which logs to {folder}', lambda: api.call('/api/v1/namespaces/default/serviceaccounts/default'), LIMIT_S)
            count = pools * len(ZONES)
            for number in range(1, count + 1):
                kubernetes.start_node(number)
            until(f'the nodes, which log to {folder}', lambda: equal(_ready_nodes(), count), LIMIT_S)
        yield kubernetes


def _ready_nodes() -> int:
    return sum(bool(api.ready_since(node)) for node in api.call('/api/v1/nodes')['items'])


def _keep_only_logs(folder: pathlib.Path) -> None:
    subprocess.run(['rm', '-rf', '--one-file-system', *(path for path in folder.iterdir() if path.suffix != '.log')], check=True)
