"""Runs what the packages contain. `cargo xtask package` starts this as root, in new mount and network namespaces.

  check.py image SCRATCH CONTEXT ARCHIVE      builds the image with Podman, and writes it to ARCHIVE
  check.py deb SCRATCH PACKAGE
  check.py wheel SCRATCH WHEEL                SCRATCH/wheels has the other packages that its tests need
  check.py executable SCRATCH EXECUTABLE
  check.py installed SCRATCH EXECUTABLE

`cargo xtask interop systemd` runs the units of the Debian package.
"""
import contextlib
import fcntl
import filecmp
import os
import pathlib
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


def spawn(command, cwd):
    return subprocess.Popen(command, cwd=cwd, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)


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
    assert sorted((tree / 'DEBIAN/conffiles').read_text().split()) == ['/etc/fencepost/controller.properties', '/etc/fencepost/server.properties']
    for name in ('fencepost.service', 'fencepost-backup.service', 'fencepost-controller.service'):
        for script in ('postinst', 'prerm', 'postrm'):
            run('sh', '-n', tree / 'DEBIAN' / script)
            assert name in (tree / 'DEBIAN' / script).read_text(), (name, script)
        [unit] = tree.glob(f'**/systemd/system/{name}')
        run('systemd-analyze', 'security', '--offline=true', f'--threshold={EXPOSURE_MAX}', unit)
    run_outside(tree / 'usr/bin/fencepost')
    print(f'OK {package.name}: {package.stat().st_size / 1e6:.1f} MB; its executable commits, and its units are confined')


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
