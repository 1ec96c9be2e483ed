"""Runs what the packages contain. `cargo xtask package` starts this as root, in new mount and network namespaces.

  check.py image SCRATCH CONTEXT ARCHIVE      builds the image with Podman, and writes it to ARCHIVE
  check.py deb SCRATCH PACKAGE
  check.py wheel SCRATCH WHEEL                SCRATCH/wheels has the other packages that its tests need
  check.py executable SCRATCH EXECUTABLE
  check.py installed SCRATCH EXECUTABLE

No systemd runs here. The process of the unit gets the root, user, variables and command that systemd would give it.
"""
import configparser
import contextlib
import fcntl
import filecmp
import os
import pathlib
import shlex
import shutil
import socket
import struct
import subprocess
import sys
import tempfile

REPOSITORY = pathlib.Path(__file__).resolve().parents[2]
sys.path.insert(0, str(REPOSITORY / 'testing/bench'))

from first_commit import commit  # noqa: E402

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
    """A copy of a file tree, in which commands run as one user. Only the volumes can be written."""

    def __init__(self, tree, path, user, environment, volumes):
        self.path, self.user, self.environment = path, user, environment
        run('cp', '-a', tree, path)
        for name, content in [('dev/urandom', ''), ('etc/hosts', '127.0.0.1 localhost\n127.0.0.2 broker\n')]:
            (path / name).parent.mkdir(exist_ok=True)
            (path / name).write_text(content)
        for directory in [path, *(f'{path}{volume}' for volume in volumes)]:
            run('mount', '--bind', directory, directory)
        run('mount', '--bind', '/dev/urandom', path / 'dev/urandom')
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
def serving(process):
    """The broker commits a transaction on port 9092, and exits cleanly on SIGTERM."""
    try:
        assert process.stdout.readline().startswith('fencepost ready'), process.stderr.read()
        commit('127.0.0.1', 9092)
        yield
    finally:
        process.terminate()
        _, log = process.communicate(timeout=PATIENCE_S)
    assert process.returncode == 0, log


def image(scratch, context, archive):
    tests = [sys.executable, *PYTEST, f'--basetemp={scratch}/tests', REPOSITORY / 'testing/package/test_image.py']
    variables = {'IMAGE_CONTEXT': str(context), 'IMAGE_ARCHIVE': str(archive), 'PYTEST_DISABLE_PLUGIN_AUTOLOAD': '1'}
    subprocess.run(tests, env=os.environ | variables, check=True)
    print(f'OK {archive.name}: {archive.stat().st_size / 1e6:.1f} MB; it commits in Podman, and under Testcontainers and Compose')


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
    backup_unit(scratch, tree)
    print(f'OK {package.name}: {package.stat().st_size / 1e6:.1f} MB; its unit commits in a root of its own, and notifies {rating}')


def backup_unit(scratch, tree):
    """It is valid and confined, and the package does not start it, because it has no store yet."""
    [unit] = tree.glob('**/systemd/system/fencepost-backup.service')
    installed_unit = scratch / unit.name
    installed_unit.write_text(unit.read_text().replace('ExecStart=', f'ExecStart={tree}'))
    run('systemd-analyze', 'verify', '--recursive-errors=no', installed_unit)
    run('systemd-analyze', 'security', '--offline=true', f'--threshold={EXPOSURE_MAX}', installed_unit)
    calls = [line for line in (tree / 'DEBIAN/postinst').read_text().splitlines() if 'deb-systemd-invoke' in line and unit.name in line]
    assert all('try-restart' in line for line in calls), calls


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
