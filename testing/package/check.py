"""Runs what the packages contain. `cargo xtask package` starts this as root, in new mount and network namespaces.

  check.py image SCRATCH CONTEXT ARCHIVE      builds the image with buildah, and writes it to ARCHIVE
  check.py deb SCRATCH PACKAGE
  check.py wheel SCRATCH WHEEL                SCRATCH/wheels has the other packages that its tests need
  check.py executable SCRATCH EXECUTABLE
  check.py installed SCRATCH EXECUTABLE

No container engine or systemd runs here. A process gets the root, user, variables and command that either would give it.
"""
import configparser
import contextlib
import fcntl
import filecmp
import gzip
import json
import os
import pathlib
import shlex
import shutil
import socket
import struct
import subprocess
import sys
import tempfile
import urllib.request

import yaml

REPOSITORY = pathlib.Path(__file__).resolve().parents[2]
sys.path.insert(0, str(REPOSITORY / 'testing/bench'))

from first_commit import commit  # noqa: E402

# Compressed, as it is pulled. The executable alone is larger, because it is built for speed (docs/design/engine.md).
IMAGE_BYTES_MAX = 20_000_000
# systemd rates a unit from 0 (locked down) to 100.
EXPOSURE_MAX = 20
PATIENCE_S = 60
# Runs a command with the checkout hidden and no variables.
HIDDEN = ['unshare', '--mount', 'sh', '-ec', 'mount -t tmpfs none "$0"; exec env -i "$@"', REPOSITORY]
PYTEST = ['-B', '-m', 'pytest', '--quiet', '--disable-warnings', '--strict-markers', '-p', 'no:cacheprovider']


def run(*command):
    assert shutil.which(command[0]), f'{command[0]} is not installed'
    done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_S)
    assert done.returncode == 0, f'{command}: {done.stdout}{done.stderr}'
    return done.stdout.strip()


class Root:
    """A copy of a file tree, in which commands run as one user. With `read_only`, only the volumes can be written."""

    def __init__(self, tree, path, user, environment, volumes, read_only=True):
        self.path, self.user, self.environment = path, user, environment
        run('cp', '-a', tree, path)
        for name, content in [('dev/urandom', ''), ('etc/hosts', '127.0.0.1 localhost\n127.0.0.2 broker\n')]:
            (path / name).parent.mkdir(exist_ok=True)
            (path / name).write_text(content)
        for directory in [path, *(f'{path}{volume}' for volume in volumes)]:
            run('mount', '--bind', directory, directory)
        run('mount', '--bind', '/dev/urandom', path / 'dev/urandom')
        if read_only:
            run('mount', '-o', 'remount,bind,ro', path)

    def spawn(self, command):
        chroot = shutil.which('chroot', path=os.environ['PATH'] + ':/usr/sbin')
        return spawn([chroot, f'--userspec={self.user}', self.path, *command], self.environment)

    def succeeds(self, command):
        process = self.spawn(command)
        process.communicate(timeout=PATIENCE_S)
        return process.returncode == 0


def spawn(command, environment=None, cwd=None):
    return subprocess.Popen(command, env=environment, cwd=cwd, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)


@contextlib.contextmanager
def serving(process, host='127.0.0.1'):
    """The broker commits a transaction on port 9092, and exits cleanly on SIGTERM."""
    try:
        assert process.stdout.readline().startswith('fencepost ready'), process.stderr.read()
        commit(host, 9092)
        yield
    finally:
        process.terminate()
        _, log = process.communicate(timeout=PATIENCE_S)
    assert process.returncode == 0, log


def image(scratch, context, archive):
    buildah = ['buildah', '--root', scratch / 'images', '--runroot', scratch / 'run', '--storage-driver', 'vfs']
    # The OCI format has no HEALTHCHECK.
    run(*buildah, 'build', '--format', 'docker', '--isolation', 'chroot', '--file', REPOSITORY / 'deploy/Dockerfile', '--tag', 'fencepost', context)
    archive.unlink(missing_ok=True)
    run(*buildah, 'push', 'fencepost', f'docker-archive:{archive}:fencepost:latest')
    config = json.loads(run(*buildah, 'inspect', '--type', 'image', 'fencepost'))['Docker']['config']
    tree = run(*buildah, 'mount', run(*buildah, 'from', '--pull-never', 'fencepost'))
    assert int(config['User'].split(':')[0]) != 0
    services = {'default': {'read_only': True}, 'dev': {'read_only': True, 'command': 'dev --topic orders:3'}}
    for file in ('deploy/compose.yaml', 'testing/package/migrated.yaml'):
        services |= yaml.safe_load((REPOSITORY / file).read_text().replace('$$', '$'))['services']
    for name, service in services.items():
        container(tree, scratch / name, config, service)
        print(f'OK image as {name}: commits, is healthy, stops and restarts')
    for name, module in yaml.safe_load((REPOSITORY / 'testing/package/testcontainers.yaml').read_text()).items():
        under_testcontainers(tree, scratch / name, config, module)
        print(f'OK image under the steps of Testcontainers for {name}')
    pod_probes(tree, scratch / 'pod', config)
    size, compressed = archive.stat().st_size, len(gzip.compress(archive.read_bytes()))
    assert compressed < IMAGE_BYTES_MAX, f'the compressed image has {compressed} bytes'
    print(f'OK {archive.name}: {size / 1e6:.1f} MB, {compressed / 1e6:.1f} MB compressed')


def variables(config, service):
    return dict(pair.split('=', 1) for pair in config['Env']) | {key: str(value) for key, value in service.get('environment', {}).items()}


def container(tree, path, config, service):
    environment = variables(config, service)
    [volume] = config['Volumes']
    assert all(mount.endswith(f':{volume}') for mount in service.get('volumes', []))
    root = Root(tree, path, config['User'], environment, [volume], service.get('read_only', False))
    command, health = shlex.split(service.get('command', '')) or config['Cmd'], config['Healthcheck']['Test'][1:]
    for _ in range(2):
        # Not 127.0.0.1, which a client outside the container could not reach.
        with serving(root.spawn(config['Entrypoint'] + command), '127.0.0.2'):
            assert root.succeeds(health)
            for port in service.get('ports', []):
                socket.create_connection(('127.0.0.2', port.split(':')[-1])).close()
    assert not root.succeeds(health)
    meta = pathlib.Path(f'{path}{environment.get("KAFKA_LOG_DIRS", volume)}/meta.properties')
    assert not meta.exists() if command[0] == 'dev' else f'cluster.id={environment.get("CLUSTER_ID", "")}' in meta.read_text()


def under_testcontainers(tree, path, config, module):
    root = Root(tree, path, config['User'], variables(config, module), config['Volumes'], read_only=False)
    listeners = 'PLAINTEXT://localhost:9092,BROKER://broker:9093' + module.get('after_listeners', '')
    script = f'#!/bin/bash\nexport KAFKA_ADVERTISED_LISTENERS={listeners}\n{module["script"]} \n'
    wait = f'while [ ! -f {module["path"]} ]; do sleep 0.1; done'
    probes = [config['Healthcheck']['Test'][1:], module.get('probe', ['/bin/sh', '-c', 'fencepost health'])]
    assert not any(map(root.succeeds, probes))
    process = root.spawn([word.format(wait=wait, path=module['path']) for word in module['command']])
    assert module.get('first_line', '') in process.stderr.readline()
    if module.get('is_written_by_shell'):
        assert root.succeeds(['sh', '-c', f"echo '{script}' > {module['path']}"])
    else:
        copy = pathlib.Path(f'{path}{module["path"]}')
        copy.parent.mkdir(exist_ok=True)
        copy.write_text(script)
    with serving(process, '127.0.0.2'):
        assert any(module.get('line', '') in line for line in getattr(process, module.get('stream', 'stderr')))
        assert all(map(root.succeeds, probes))


def pod_probes(tree, path, config):
    """A kubelet probes the pod's address, which can be of either family."""
    manifest = yaml.safe_load_all((REPOSITORY / 'deploy/kubernetes.yaml').read_text())
    [[pod]] = [part['spec']['template']['spec']['containers'] for part in manifest if part['kind'] == 'StatefulSet']
    listener = {one['name']: one['value'] for one in pod['env'] if one['name'].endswith('ADMIN_LISTENER')}
    root = Root(tree, path, config['User'], variables(config, {'environment': listener}), config['Volumes'])
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with serving(root.spawn(config['Entrypoint'] + config['Cmd'])):
        for host in ('127.0.0.2', '[::1]'):
            for probe in ('startupProbe', 'readinessProbe', 'livenessProbe'):
                direct.open(f'http://{host}:9644{pod[probe]["httpGet"]["path"]}', timeout=PATIENCE_S).close()
    print("OK the pod's probes answer over IPv4 and IPv6")


def deb(scratch, package):
    tree = scratch / 'unpacked'
    run('dpkg-deb', '--raw-extract', package, tree)
    assert (tree / 'DEBIAN/conffiles').read_text().split() == ['/etc/fencepost/server.properties']
    for script in ('postinst', 'prerm', 'postrm'):
        run('sh', '-n', tree / 'DEBIAN' / script)
        assert 'fencepost.service' in (tree / 'DEBIAN' / script).read_text(), script
    [unit] = tree.glob('**/systemd/system/fencepost.service')
    installed_unit = scratch / unit.name
    installed_unit.write_text(unit.read_text().replace('ExecStart=', f'ExecStart={tree}'))
    run('systemd-analyze', 'verify', '--recursive-errors=no', installed_unit)
    rating = run('systemd-analyze', 'security', '--offline=true', f'--threshold={EXPOSURE_MAX}', installed_unit).splitlines()[-1]
    parsed = configparser.ConfigParser(strict=False, interpolation=None)
    parsed.read(unit)
    run_unit(tree, scratch / 'host', parsed['Service'])
    print(f'OK {package.name}: {package.stat().st_size / 1e6:.1f} MB; its unit commits in a root of its own, and notifies {rating}')


def run_unit(tree, path, service):
    state = f'/var/lib/{service["StateDirectory"]}'
    run('install', '-d', '-o', '999', '-g', '999', '-m', service['StateDirectoryMode'], f'{tree}{state}')
    environment = {'NOTIFY_SOCKET': '@notify', 'WATCHDOG_USEC': str(int(service['WatchdogSec']) * 10**6)}
    root = Root(tree, path, '999:999', environment, [state])
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind('\0notify')
        manager.settimeout(PATIENCE_S)
        with serving(root.spawn(shlex.split(service['ExecStart']))):
            assert root.succeeds(['/usr/bin/fencepost', 'health'])
        missing = {'READY=1', 'WATCHDOG=1', 'STOPPING=1'}
        while missing:
            missing -= set(manager.recv(4096).decode().splitlines())


def wheel(scratch, package):
    with tempfile.TemporaryDirectory() as outside:
        python = f'{outside}/venv/bin/python'
        run(sys.executable, '-m', 'venv', '--without-pip', f'{outside}/venv')
        run(sys.executable, '-m', 'pip', '--python', python, 'install', '--no-index', '--no-compile', package, *(scratch / 'wheels').iterdir())
        assert filecmp.cmp(f'{outside}/venv/bin/fencepost', scratch / 'release/fencepost', shallow=False)
        for file in ('testing/package/test_wheel.py', 'examples/python/shout.py'):
            shutil.copy(REPOSITORY / file, outside)
        # `cargo xtask setup` may have put Python itself into the checkout.
        launcher = ['env', '-i'] if REPOSITORY in pathlib.Path(python).resolve().parents else HIDDEN
        subprocess.run([*launcher, python, *PYTEST, 'test_wheel.py'], cwd=outside, check=True)
    print(f'OK {package.name}: {package.stat().st_size / 1e6:.1f} MB; its fixture commits and `verify` runs, outside the checkout')


def static(scratch, executable):
    run_outside(executable)
    tests = [sys.executable, *PYTEST, f'--basetemp={scratch}/tests', REPOSITORY / 'testing/package/test_executable.py']
    subprocess.run(tests, env=os.environ | {'FENCEPOST_DIST': str(executable), 'PYTEST_DISABLE_PLUGIN_AUTOLOAD': '1'}, check=True)
    print('OK the static executable commits outside the checkout, and loads no module of the machine')


def installed(_scratch, executable):
    run_outside(executable)
    print('OK cargo install --git: the executable commits outside the checkout')


def run_outside(executable):
    with tempfile.TemporaryDirectory() as outside:
        copy = shutil.copy(executable, outside)
        with serving(spawn([*HIDDEN, copy, 'serve', '--data', 'data'], cwd=outside)):
            pass


def bring_loopback_up():
    set_interface_flags, up = 0x8914, 1
    with socket.socket() as handle:
        fcntl.ioctl(handle, set_interface_flags, struct.pack('16sH22x', b'lo', up))


if __name__ == '__main__':
    bring_loopback_up()
    {'image': image, 'deb': deb, 'wheel': wheel, 'executable': static, 'installed': installed}[sys.argv[1]](*map(pathlib.Path, sys.argv[2:]))
