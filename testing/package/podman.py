"""A real Podman that pulls nothing. It needs root, and mount, network and process namespaces of its own.

Run as a program, this installs what the tests of the image need, because their namespace has no network.
"""
import os
import pathlib
import shutil
import subprocess
import sys

from fencepost_harness import programs
from fencepost_harness.paths import CACHE, INTEROP
from fencepost_harness.release import NEWEST, Release
from fencepost_harness.waiting import until

IMAGE = 'localhost/fencepost:8.0.0'
COMPOSE = '5.5.1'
CALL_S = 180
MODULES = INTEROP / 'testcontainers'
PACKAGES = {'podman': None, 'crun': None, 'iptables': pathlib.Path('/usr/sbin/iptables'), 'netavark': pathlib.Path('/usr/lib/podman/netavark'),
            'aardvark-dns': pathlib.Path('/usr/lib/podman/aardvark-dns')}


def run(*command: object, check: bool = True) -> subprocess.CompletedProcess[str]:
    done = subprocess.run(list(map(str, command)), stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=CALL_S)
    assert done.returncode == 0 or not check, f'{command}: {done.stdout}{done.stderr}'
    return done


def podman(*arguments: object) -> str:
    return run('podman', *arguments).stdout.strip()


def start(folder: pathlib.Path) -> subprocess.Popen[bytes]:
    """Keeps Podman's state in `folder`, and serves Docker's API there. Both reach this process's children through the environment."""
    unified = pathlib.Path('/sys/fs/cgroup/unified')
    if unified.is_dir():
        # crun refuses a mixture of both versions of cgroups, even though it creates none here.
        run('mount', '--bind', '--read-only', unified, unified.parent)
    settings = {
        'CONTAINERS_STORAGE_CONF': f'[storage]\ndriver = "overlay"\ngraphroot = "{folder}/images"\nrunroot = "{folder}/run"\n',
        'CONTAINERS_CONF': '[containers]\ncgroups = "disabled"\nlog_driver = "k8s-file"\ndefault_ulimits = ["nofile=4096:4096", "nproc=4096:4096"]\n'
                           f'[engine]\ncgroup_manager = "cgroupfs"\nevents_logger = "file"\ntmp_dir = "{folder}/tmp"\npull_policy = "never"\n'
                           f'[network]\nnetwork_backend = "netavark"\nnetwork_config_dir = "{folder}/networks"\n'}
    for variable, text in settings.items():
        (folder / variable).write_text(text)
        os.environ[variable] = str(folder / variable)
    address = f'unix://{folder}/socket'
    # Without systemd, a health check runs only on request. Ryuk is an image that Testcontainers would pull.
    os.environ.update(DOCKER_HOST=address, DISABLE_HC_SYSTEMD='true', TESTCONTAINERS_RYUK_DISABLED='true', TESTCONTAINERS_CHECKS_DISABLE='true',
                      TESTCONTAINERS_HOST_OVERRIDE='127.0.0.1', TESTCONTAINERS_CONNECTION_MODE='docker_host', PATH=f'{os.environ["PATH"]}:/usr/sbin')
    service = subprocess.Popen(['podman', 'system', 'service', '--time=0', address])
    until("Podman's socket", (folder / 'socket').exists)
    return service


def compose() -> pathlib.Path:
    """Docker's own Compose."""
    def install(directory: pathlib.Path) -> None:
        subprocess.run(['micromamba', 'create', '--yes', '--quiet', '--override-channels', '--channel', 'conda-forge', '--prefix', directory / 'env',
                        f'docker-compose={COMPOSE}'], check=True)
    if not shutil.which('micromamba'):
        found = shutil.which('docker-compose')
        assert found, 'install docker-compose, version 2 or later, or micromamba'
        return pathlib.Path(found)
    return programs.installed('docker-compose', COMPOSE, install) / 'env/bin/docker-compose'


def modules() -> dict[str, list[object]]:
    """For each language, the program that starts an image with its Testcontainers."""
    return {'python': [sys.executable, MODULES / 'start.py'], 'java': [*programs.java('Start', 'testcontainers/java')],
            'go': [programs.go(MODULES / 'go', CACHE / 'testcontainers-go')]}


def kafka() -> Release:
    return Release(NEWEST, pathlib.Path(os.devnull))


if __name__ == '__main__':
    for package, file in PACKAGES.items():
        programs.debian(package, file)
    compose()
    modules()
    kafka().script('install')
