"""Both manifests are applied over a running installation of 0.9.1, the last release whose manifests did not come from the chart."""
import shutil

import pytest
from fencepost_harness import programs
from fencepost_harness.paths import ROOT
from fencepost_harness.shell import sh

from .manifests import Cluster, SingleNode

RELEASE = '0.9.1'


def extract(folder, paths=''):
    commit = (ROOT / 'testing/releases' / RELEASE / 'commit').read_text().strip()
    sh(f'mkdir -p {folder}; git -C {ROOT} archive {commit} {paths} | tar -x -C {folder}')
    return folder


def build(directory):
    tree = extract(directory / 'tree')
    programs.cargo('build', '--locked', '--bin=fencepost', f'--manifest-path={tree}/Cargo.toml', f'--target-dir={tree}/target')
    shutil.move(tree / 'target/debug/fencepost', directory)
    shutil.rmtree(tree)


@pytest.fixture(scope='module')
def released(kubernetes, pytestconfig, tmp_path_factory):
    """The release's folder `deploy`, and the tag of its images."""
    deploy = extract(tmp_path_factory.mktemp('released'), 'deploy') / 'deploy'
    executable = pytestconfig.option.released or programs.installed('fencepost', RELEASE, build) / 'fencepost'
    return deploy, kubernetes.load(executable, deploy)


@pytest.mark.parametrize('kind', [SingleNode, Cluster], ids=['node', 'cluster'])
def test_upgrade_of_a(lab, released, new_space, kind):
    installation = new_space(kind)
    installation.apply(installation.manifest(*released))
    installation.await_whole()
    before = installation.pods()
    with installation.ledger(lab) as ledger:
        if kind is SingleNode:
            # This is the changelog's step: podManagementPolicy cannot be changed in place.
            installation.sh('kubectl delete statefulset fencepost --cascade=orphan')
        installation.apply()
        installation.await_ready(*before, after=before, limit_s=900)
        installation.await_whole()
    assert all(pod['spec']['containers'][0]['image'].endswith(installation.tag) for pod in installation.pods().values())
    assert installation.restarts() == 0
    assert kind is SingleNode or ledger.pause() < 10
