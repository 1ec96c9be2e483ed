"""A release of the Helm chart, and the steps that the manual gives for it."""
import base64
import json
import pathlib
import re
import shutil
import socket
import ssl
from typing import Any

from fencepost_harness.ledger import LedgerWriter, secured
from fencepost_harness.paths import ROOT
from fencepost_harness.shell import sh

from . import api
from .space import Space

CHART = ROOT / 'deploy/helm/fencepost'
PAGE = ROOT / 'docs/kubernetes.md'
NEW_KEY = 'openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 90'
ROLLOUT_S = 1200


class Release:
    def __init__(self, space: Space, name: str = 'fencepost', **values: Any) -> None:
        self.space = space
        self.name = name
        self.values = self.images(space.tag) | values
        is_cluster = 'cluster' in values
        self.service = f'{name}-broker' if is_cluster else name
        self.brokers = [f'{self.service}-{number}' for number in range(3 if is_cluster else 1)]
        self.controllers = [f'{name}-controller-{number}' for number in range(3 if is_cluster else 0)]
        self.bootstrap = f'{self.service}.{space.name}.svc:9092'

    @staticmethod
    def images(tag: str) -> dict[str, Any]:
        return {'image': f'fencepost:{tag}', 'controller': {'image': f'fencepost-controller:{tag}'}}

    def install(self, **changes: Any) -> None:
        """Installs or upgrades it, and waits for the rollout."""
        self.values |= changes
        self.space.sh(f'helm upgrade --install {self.name} {CHART} -f - --wait --timeout 19m', json.dumps(self.values), ROLLOUT_S)

    def refusal(self, **changes: Any) -> str:
        """What Helm prints for an upgrade that must fail without touching a node."""
        before = self.nodes()
        done = self.space.run(f'helm upgrade --install {self.name} {CHART} -f -', json.dumps(self.values | changes))
        assert done.returncode and not self.space.gone(before), done.stdout
        return done.stdout + done.stderr

    def apply(self, **changes: Any) -> None:
        """Does what a tool does that only renders the templates."""
        self.space.sh(f'helm template {self.name} {CHART} -f - | kubectl apply -f -', json.dumps(self.values | changes))

    def nodes(self) -> dict[str, Any]:
        return {name: pod for name, pod in self.space.pods().items() if name in self.brokers + self.controllers}

    def await_ready(self, after: dict[str, Any] | None = None) -> None:
        self.space.await_ready(*self.brokers, *self.controllers, after=after, limit_s=ROLLOUT_S)

    def command(self, line: str) -> str:
        return self.space.sh(f'kubectl exec {self.brokers[0]} -- fencepost {line}')

    def ask(self, line: str) -> Any:
        return json.loads(self.command(f'{line} -o json'))['data']

    def secret(self, suffix: str) -> dict[str, str]:
        entries = api.call(f'{self.space.path}/secrets/{self.name}-{suffix}')['data']
        return {key: base64.b64decode(value).decode() for key, value in entries.items()}

    def login(self, user: str) -> dict[str, str]:
        return secured(self.space.home / 'ca.crt' if 'tls' in self.values else None, user, self.secret('users')[user])

    def options(self, user: str) -> str:
        """The same login for our commands."""
        return ' '.join(f'-X {key}={value}' for key, value in self.login(user).items())

    def ledger(self, user: str = 'admin') -> LedgerWriter:
        return LedgerWriter(self.bootstrap, self.login(user) if 'auth' in self.values else {}, interval_s=0.5)

    def issue(self, subject: str, *services: str) -> None:
        """Writes a new certificate into the Secret `tls`, for this release and for further services."""
        names = ','.join(f'DNS:{pods}{service}.{self.space.name}.svc' for service in (self.service, *services) for pods in ('', '*.'))
        self.space.sh(f'''cd; [ -e ca.crt ] || {NEW_KEY} -subj /CN=authority -addext keyUsage=keyCertSign -keyout ca.key -out ca.crt
            {NEW_KEY} -CA ca.crt -CAkey ca.key -subj /CN={subject} -addext basicConstraints=CA:FALSE -addext extendedKeyUsage=serverAuth \\
                -addext subjectAltName=DNS:localhost,{names} -keyout tls.key -out tls.crt
            kubectl create secret tls tls --key tls.key --cert tls.crt --dry-run=client -o yaml | kubectl apply -f -''')

    def subjects(self, port: int = 9092) -> set[str]:
        """The common names of the certificates that the brokers serve."""
        context = ssl.create_default_context(cafile=self.space.home / 'ca.crt')
        found = set()
        for host in map(self.host, self.brokers):
            with context.wrap_socket(socket.create_connection((host, port), 30), server_hostname=host) as connection:
                certificate: Any = connection.getpeercert()
                found.add(certificate['subject'][0][0][1])
        return found

    def host(self, pod: str) -> str:
        return f'{pod}.{self.service}.{self.space.name}.svc'

    def follow(self, heading: str) -> str:
        """Runs the shell blocks of a section of the manual, with the claim `backups` in place of its bucket, and the images that the nodes have."""
        section = PAGE.read_text().split(f'\n## {heading}\n')[1].split('\n## ')[0]
        lines = ''.join(re.findall(r'(?s)```sh\n(.*?)```', section))
        lines = re.sub(r'(?m)^(cargo|docker|kind) .*', '', lines).replace('image=fencepost:1', f'image={self.values["image"]}')
        lines = lines.replace('deploy/helm', str(CHART.parent)).replace('s3://bucket', 'pvc://backups')
        (self.space.home / 'values.yaml').write_text(json.dumps(self.values))
        return self.space.sh(f'cd; set -o pipefail\n{lines}', limit_s=ROLLOUT_S)


def create_claim(space: Space, name: str) -> None:
    spec = {'accessModes': ['ReadWriteOnce'], 'resources': {'requests': {'storage': '1Gi'}}}
    api.call(f'{space.path}/persistentvolumeclaims', 'POST', {'metadata': {'name': name}, 'spec': spec})


def parent_chart(folder: pathlib.Path, objects: str = '', aliases: tuple[str, ...] = ('fencepost',)) -> pathlib.Path:
    """Writes a chart that has these objects, and ours as a dependency."""
    shutil.copytree(CHART, folder / 'charts/fencepost')
    dependencies = [{'name': 'fencepost', 'version': '*', 'alias': alias} for alias in aliases]
    (folder / 'Chart.yaml').write_text(json.dumps({'apiVersion': 'v2', 'name': 'shop', 'version': '1.0.0', 'dependencies': dependencies}))
    (folder / 'templates').mkdir()
    (folder / 'templates/objects.yaml').write_text(objects)
    return folder


def first_chart(folder: pathlib.Path) -> pathlib.Path:
    """Extracts the first chart that was released."""
    commit = (ROOT / 'testing/releases/0.10.0/commit').read_text().strip()
    sh(f'git -C {ROOT} archive {commit} deploy/helm | tar -x -C {folder}')
    return folder / 'deploy/helm/fencepost'
