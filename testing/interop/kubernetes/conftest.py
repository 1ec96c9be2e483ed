"""Each test gets a namespace in a real Kubernetes. The README.md here describes the fixtures and the options."""
import os
import pathlib
import shutil

import pytest

from .installation import VERSIONS
from .manifests import Cluster, SingleNode
from .nodes import Nodes
from .space import Space
from .system import Kubernetes, running


def pytest_addoption(parser):
    parser.addoption('--kubernetes', choices=VERSIONS, help='only this version; by default all, and in the tier quick the newest')
    parser.addoption('--kept', type=pathlib.Path, help='the folder of a Kubernetes that `python -m kubernetes` keeps running')
    parser.addoption('--pool', type=int, default=0, help='which of its pools of nodes to use')
    parser.addoption('--released', type=pathlib.Path, default=os.environ.get('FENCEPOST_RELEASED'),
                     help='the executable that test_upgrade.py starts from; by default $FENCEPOST_RELEASED, or else it is built')


def pytest_generate_tests(metafunc):
    options = metafunc.config.option
    if 'kubernetes' in metafunc.fixturenames:
        if options.kept and not (options.kept / 'state.json').exists():
            pytest.exit(f'no Kubernetes is running in {options.kept}', pytest.ExitCode.USAGE_ERROR)
        chosen = Kubernetes(options.kept).version if options.kept else options.kubernetes
        versions = [chosen] if chosen else VERSIONS[:1] if options.tier == 'quick' else VERSIONS
        metafunc.parametrize('kubernetes', versions, indirect=True, scope='session')


@pytest.fixture(scope='session')
def kubernetes(request, _lab):
    if _lab.is_kafka:
        pytest.skip('the images hold only Fencepost')
    if _lab.options.kept:
        yield Kubernetes(_lab.options.kept.resolve(), _lab.options.pool)
        return
    folder = _lab.root / f'kubernetes-{request.param}'
    shutil.rmtree(folder, ignore_errors=True)
    with running(folder, request.param) as started:
        yield started


@pytest.fixture(scope='session')
def tag(kubernetes, _lab):
    """The tag of the images with the executable under test."""
    return kubernetes.load(_lab.executable)


@pytest.fixture(scope='session')
def _left(kubernetes):
    """The cluster that the last test has left for the next, if any."""
    left = []
    yield left
    with kubernetes.reached():
        for cluster in left:
            cluster.close()


@pytest.fixture
def _reached(request, lab, kubernetes, tag):
    """From here on a test has no route out, so a fixture that downloads needs a wider scope."""
    with kubernetes.locked(f'pool-{kubernetes.pool}', is_shared='nodes' not in request.fixturenames), kubernetes.reached():
        os.environ['PATH'] = f'{kubernetes.folder}/images/{tag}:{os.environ["PATH"]}'
        yield


@pytest.fixture
def nodes(kubernetes, _reached):
    """A test that takes this has its pool to itself."""
    pool = Nodes(kubernetes)
    yield pool
    pool.uncordon()


@pytest.fixture
def new_space(lab, kubernetes, tag, _left, _reached):
    """Makes empty namespaces, which are deleted after the test."""
    def make(kind=Space):
        made.append(kind(kubernetes, tag))
        return made[-1]
    made = []
    while _left:
        _left.pop().close()
    yield make
    for space in made:
        if lab.has_failed():
            space.save_logs(lab.folder)
        space.close()


@pytest.fixture
def space(new_space):
    return new_space()


@pytest.fixture
def single(new_space):
    """A new installation of deploy/kubernetes.yaml."""
    node = new_space(SingleNode)
    node.apply()
    node.await_whole()
    return node


@pytest.fixture
def _cluster(lab, kubernetes, tag, _left, _reached):
    if not _left:
        _left.append(Cluster(kubernetes, tag))
        _left[0].apply()
    yield _left[0]
    if lab.has_failed():
        _left[0].save_logs(lab.folder)
        _left.pop().close()


@pytest.fixture
def cluster(_cluster):
    """An installation of deploy/kubernetes.cluster.yaml, which successive tests share until one fails."""
    _cluster.await_whole()
    return _cluster
