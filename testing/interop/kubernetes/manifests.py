"""Installations of the two plain manifests. Only the names of the images are replaced, as a user does."""
import contextlib
import json
import pathlib
import re
from collections.abc import Iterator
from typing import Any

from fencepost_harness.lab import Lab
from fencepost_harness.ledger import LedgerWriter
from fencepost_harness.paths import ROOT
from fencepost_harness.waiting import until, within

from .api import DIRECT
from .space import PATIENCE_S, Space
from .system import Kubernetes

NODE = 'fencepost-0'
BROKERS = [f'fencepost-broker-{number}' for number in range(3)]
CONTROLLERS = [f'fencepost-controller-{number}' for number in range(3)]
FIRST_CONTROLLER_ID = 1001
LARGE_RECORDS = 60_000
# Each poll of the brokers starts a program.
POLL_S = 2


class Installation(Space):
    """In its commands, `fencepost` connects to its brokers."""

    file: str
    service: str

    def __init__(self, kubernetes: Kubernetes, tag: str) -> None:
        super().__init__(kubernetes, tag)
        self.bootstrap = f'{self.service}.{self.name}.svc:9092'
        self.variables['FENCEPOST_BROKERS'] = self.bootstrap

    def manifest(self, deploy: pathlib.Path = ROOT / 'deploy', tag: str = '') -> str:
        return re.sub(r'(?m)( image: )"?(fencepost[a-z-]*)\S*$', rf'\1\2:{tag or self.tag}', (deploy / self.file).read_text())

    def apply(self, manifest: str = '') -> None:
        self.sh('kubectl apply --filename -', manifest or self.manifest())

    def is_whole(self) -> bool:
        raise NotImplementedError

    def await_whole(self, limit_s: float = PATIENCE_S) -> None:
        assert within(limit_s, self.is_whole, POLL_S), f'waited {limit_s} s for all pods, replicas and voters'

    def await_serving(self, name: str) -> None:
        """Waits until a broker has started and passes /readyz, which it does before it has its records."""
        def serves() -> bool:
            pod = self.pods().get(name)
            assert pod and 'deletionTimestamp' not in pod['metadata'] and 'podIP' in pod['status']
            DIRECT.open(f'http://{pod["status"]["podIP"]}:9644/readyz', timeout=5).close()
            return bool(pod['status']['containerStatuses'][0].get('started'))
        until(f'{name} to serve', serves, PATIENCE_S)

    def await_log(self, name: str, text: str) -> None:
        command = f'kubectl logs {name} --all-containers --ignore-errors'
        assert within(PATIENCE_S, lambda: text in self.run(command).stdout, POLL_S), f'{name} has not logged {text}'

    @contextlib.contextmanager
    def ledger(self, lab: Lab) -> Iterator[LedgerWriter]:
        with LedgerWriter(self.bootstrap) as ledger:
            yield ledger
        lab.note(str(ledger))


class SingleNode(Installation):
    file = 'kubernetes.yaml'
    service = 'fencepost'

    def is_whole(self) -> bool:
        return self.are_ready(NODE) and self.run('fencepost topic list --timeout 3s').returncode == 0


class Cluster(Installation):
    file = 'kubernetes.cluster.yaml'
    service = 'fencepost-broker'

    def is_whole(self) -> bool:
        return self.are_ready(*BROKERS, *CONTROLLERS) and self.ask('replicas').get('lagging') == [] and len(self.voters()) == 3

    def ask(self, what: str) -> Any:
        """The data of a `cluster` command, which is empty if there is no answer."""
        return json.loads(self.run(f'fencepost cluster {what} -o json --timeout 10s').stdout or '{}').get('data') or {}

    def voters(self) -> set[str]:
        """The directory ids of the voters that have caught up."""
        found = self.ask('quorum')
        return {it['directory_id'] for it in found if it['role'] != 'observer' and it['lag'] in range(20)} if isinstance(found, list) else set()

    def directories(self) -> set[str]:
        """Like `voters`, once there are three."""
        return until('three voters', lambda: found if len(found := self.voters()) == 3 else None)

    def lag(self, topic: str) -> int:
        """How many records the followers of a topic lack."""
        return sum(it['lag'] or 0 for it in self.ask('replicas').get('lagging', []) if it['topic'] == topic)

    def fill(self, topic: str) -> None:
        self.sh(f'fencepost bench produce {topic} --yes -s 1000 -n {LARGE_RECORDS} -d 5m')

    def count(self, topic: str) -> int:
        return int(self.sh(f'timeout 120 fencepost consume {topic} --exit -f "%o\\n" --timeout 30s | wc -l'))

    @contextlib.contextmanager
    def large_topic(self, *brokers: int) -> Iterator[None]:
        """Inside, these brokers need 50 minutes to copy the topic `large`. The throttle stands in for 300 GB at 100 MB/s."""
        self.sh("fencepost topic create large -p 1 -c 'follower.replication.throttled.replicas=*'")
        self.fill('large')
        for broker in brokers:
            self.sh(f'fencepost config set --broker {broker} follower.replication.throttled.rate=20000 --yes')
        yield
        self.sh('fencepost config unset --topic large follower.replication.throttled.replicas --yes')
        self.await_whole()
        assert self.count('large') == LARGE_RECORDS
        self.sh('fencepost topic delete large --yes')
