"""The runbook's steps for lost controllers, while Java and librdkafka pipelines run. The history checker judges them."""
import contextlib
import itertools
import json
import pathlib
import shutil
import subprocess
from collections.abc import Iterator
from typing import Any

import pytest
from fencepost_harness.cluster import REPLICATED, Cluster, Member
from fencepost_harness.lab import Lab
from fencepost_harness.librdkafka import AGAINST_STALLS
from fencepost_harness.process import Node
from fencepost_harness.release import FRUGAL
from fencepost_harness.session import create_internal_topics
from fencepost_harness.waiting import WAIT_S, until
from history.clients import GROUP, INPUT, OUTPUT, PARTITIONS
from power.test_application import TOPICS, Application

from .test_faults import CHORES, Trial

pytestmark = [pytest.mark.only_ours, pytest.mark.scenario('lost-controllers')]

REFUSAL = 'the controllers do not know'


def kill(*nodes: Member) -> None:
    for node in nodes:
        node.kill()


def back_up(cluster: Cluster, name: str) -> None:
    """Copies the directories of all controllers at one instant."""
    running = [node for node in cluster.controllers if node.alive()]
    for node in running:
        node.pause()
    for node in cluster.controllers:
        subprocess.run(['cp', '-a', f'{node.data}/.', node.folder / name], check=True)
    for node in running:
        node.resume()


def empty(node: Member) -> None:
    node.kill()
    for path in node.data.iterdir():
        shutil.rmtree(path) if path.is_dir() else path.unlink()


def restore(cluster: Cluster, name: str) -> None:
    kill(*cluster.controllers)
    for node in cluster.controllers:
        empty(node)
        subprocess.run(['cp', '-a', f'{node.folder / name}/.', node.data], check=True)
    cluster.start(*cluster.controllers)


def found(cluster: Cluster, *options: str | pathlib.Path) -> None:
    """Runs `fencepost controller` on empty directories."""
    kill(*cluster.controllers)
    for node in cluster.controllers:
        empty(node)
        node.command = ['env', f'KAFKA_OPTS={" ".join(FRUGAL)}', cluster.executable, 'controller', '--kafka', pathlib.Path(cluster.kafka.jars).parent,
                        '--config', node.properties, *options]
        Node.spawn(node)
        node.should_run = True
    for node in cluster.controllers:
        node.wait_for_port(poll_s=0.1)


@contextlib.contextmanager
def unchanged(node: Member) -> Iterator[None]:
    def files() -> dict[pathlib.Path, tuple[int, int]]:
        return {path: (path.stat().st_size, path.stat().st_mtime_ns) for path in node.data.rglob('*') if path.is_file()}
    before = files()
    yield
    assert files() == before


def assert_refusal(*brokers: Member) -> None:
    """The running brokers exit, and so does their next start."""
    for node in brokers:
        assert node.exit_status() == 1 and REFUSAL in node.tail(), node.tail()
    with contextlib.ExitStack() as checks:
        for node in brokers:
            checks.enter_context(unchanged(node))
            node.spawn()
        for node in brokers:
            assert node.exit_status() == 1 and REFUSAL in node.output().splitlines()[-1], node.tail()


def recover(cluster: Cluster, folder: pathlib.Path) -> None:
    def run(node: Member, *options: str) -> subprocess.CompletedProcess[str]:
        command = [*node.launcher, str(cluster.executable), 'cluster', 'recover', '--config', str(node.properties), '--out', str(folder)]
        return subprocess.run([*command, '-o', 'json', *options], capture_output=True, text=True, timeout=WAIT_S)

    def view(done: subprocess.CompletedProcess[str]) -> Any:
        assert done.returncode == 0, done
        print(done.stderr)
        return json.loads(done.stdout)['data']

    kill(*cluster.controllers, *cluster.brokers)
    *others, last = cluster.brokers
    with unchanged(last):
        assert 'cannot be built yet' in str(view(run(last, '--dry-run'))) and not folder.exists()
    for node in others:
        assert last.id in view(run(node))['missing']
    assert view(run(last))['ready']
    found(cluster, '--from', folder)
    cluster.start(*cluster.brokers)
    assert 'is running' in run(last).stderr


def go_on(cluster: Cluster, application: Application) -> None:
    cluster.start(*cluster.brokers)
    cluster.await_in_sync()
    until('the ends', lambda: application.observe() is None)
    application.await_new_commits()


@pytest.mark.check('three controllers that are emptied, restored and rebuilt')
def test_three_controllers_are_restored_from_a_backup(lab: Lab) -> None:
    trial = Trial(lab)
    cluster = trial.cluster
    # It does not outlast its transaction's timeout, and these outages may.
    until('a probed commit', lambda: trial.prober.probed)
    trial.prober.finish()
    back_up(cluster, 'old')
    cluster.create('late', [cluster.brokers])

    kill(*cluster.controllers)
    back_up(cluster, 'current')
    found(cluster, '--cluster-id', cluster.id)
    assert_refusal(*cluster.brokers)
    restore(cluster, 'current')
    go_on(cluster, trial)

    # The backup has this broker in every ISR.
    stale, *others = cluster.brokers
    stale.kill()
    trial.await_out_of_sync(stale, others[0])
    trial.await_new_commits()
    trial.ends()
    restore(cluster, 'old')
    stale.spawn()
    assert_refusal(*cluster.brokers)
    recover(cluster, lab.folder / 'recovery')
    go_on(cluster, trial)
    assert 'late' in cluster.topics()
    trial.check()


@pytest.mark.check('a controller that is {fate}, beside a Java broker')
@pytest.mark.parametrize('fate', ['lost', 'restored'])
def test_beside_a_java_broker(lab: Lab, fate: str) -> None:
    cluster = lab.cluster(*REPLICATED, *CHORES)
    *ours, java = brokers = cluster.start(cluster.broker(1), cluster.broker(2), cluster.broker(3, java=True))
    create_internal_topics(cluster)
    orders = itertools.cycle(itertools.permutations(brokers))
    for topic, configs in TOPICS.items():
        cluster.create(topic, [next(orders)[::-1] for _ in PARTITIONS], *configs)
    back_up(cluster, 'old')
    (lab.folder / 'librdkafka.json').write_text(json.dumps({'reconnect.backoff.max.ms': 1000, **AGAINST_STALLS}))
    application = Application(lab, {GROUP: 'librdkafka', 'java-copiers': 'java'}, brokers,
                              lambda topic, index: cluster.node(cluster.entry().partitions(topic)[index].leader))
    if fate == 'restored':
        kill(*cluster.controllers, java)
        restore(cluster, 'old')
        assert_refusal(*ours)
    recover(cluster, lab.folder / 'recovery')
    go_on(cluster, application)
    application.check()
    cluster.await_stable()
    cluster.compare(INPUT, OUTPUT)
