"""Checks that this machine can run Kubernetes, and installs its programs below the build directory."""
import hashlib
import os
import pathlib
import shutil
import subprocess

from fencepost_harness import programs
from fencepost_harness.enclosure import cannot_run
from fencepost_harness.paths import ROOT
from fencepost_harness.release import FRUGAL, NEWEST, Release
from fencepost_harness.shell import sh

VERSIONS = ('1.34', '1.33')
HELM = '4.2.0'
PROGRAMS = ('apt-get', 'micromamba', 'java', 'mvn', 'curl', 'openssl', 'ip', 'pgrep', 'mkfs.ext4', 'strip', 'hardlink')
SETUP = pathlib.Path(__file__).resolve().with_name('setup')


def check_machine() -> None:
    needs = {
        'root': os.geteuid() == 0,
        'version 1 of cgroups': os.path.exists('/sys/fs/cgroup/memory/memory.limit_in_bytes'),
        'loop devices': os.access('/dev/loop-control', os.W_OK),
        **{program: bool(shutil.which(program)) for program in PROGRAMS},
    }
    if lacking := [need for need, is_met in needs.items() if not is_met]:
        cannot_run(f'Kubernetes needs {", ".join(lacking)}')


def install(version: str) -> dict[str, pathlib.Path]:
    """Returns the directories, by the names under which the scripts of `setup` look for them."""
    def kubernetes(directory: pathlib.Path) -> None:
        sh(f'micromamba create --yes --quiet --override-channels --channel conda-forge --prefix {directory}/prefix '
           f'etcd coredns kubernetes-helm={HELM} kubernetes-{{client,server,node}}={version}')

    # The packages are only unpacked, so that none starts a service.
    def runtime(directory: pathlib.Path) -> None:
        sh(f'cd {directory}; apt-get -qq update; apt-get -qq download containerd runc containernetworking-plugins; '
           'for package in *.deb; do dpkg --extract $package .; rm $package; done')

    def kafka(directory: pathlib.Path) -> None:
        with programs.locked('maven'):
            jars = pathlib.Path(Release(NEWEST, pathlib.Path(os.devnull)).jars).parent
        options = [option for option in FRUGAL if not option.startswith('-Xm')]
        subprocess.run(['unshare', '--net', '--pid', '--kill-child', '--mount-proc', SETUP / 'kafka-files.sh', found['base'], jars, *options],
                       cwd=directory, check=True)

    programs.debian('podman')
    found = {'bin': programs.installed('kubernetes', f'{version}-helm-{HELM}', kubernetes) / 'prefix/bin'}
    found['runtime'] = programs.installed('containerd', 'debian', runtime)
    found['base'] = image_base(ROOT / 'deploy')
    found['kafka'] = programs.installed('kafka-files', f'{NEWEST}-{digest(SETUP / "kafka-files.sh")}', kafka) / 'root'
    return found


def image_base(deploy: pathlib.Path) -> pathlib.Path:
    """The files that the Dockerfile in `deploy` expects in the folder `base`."""
    script = deploy / 'image-base.sh'
    return programs.installed('image-base', digest(script), lambda directory: sh(f'{script} {directory}')) / 'base'


def digest(*files: pathlib.Path) -> str:
    return hashlib.sha256(b''.join(file.read_bytes() for file in files)).hexdigest()[:10]
