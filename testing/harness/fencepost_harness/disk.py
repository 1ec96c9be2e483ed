"""A file system of a test's own, which can fill up, hang and lose its power.

A power cut loses the page cache. It tears no sector, and does not lose a drive's own cache.
"""
import contextlib
import ctypes
import errno
import fcntl
import os
import pathlib
import random
import signal
import struct
import subprocess
import uuid
from collections.abc import Callable, Iterator
from typing import NoReturn, Protocol

import pytest

from .lab import Lab
from .namespace import Namespace
from .process import AnyNode, Node
from .programs import debian
from .waiting import WAIT_S, until

MIB = 1 << 20
PAGE_BYTES = 4096
# The smallest XFS.
IMAGE_BYTES = 300 * MIB
# Debian's package, and the command that makes the file system.
MAKERS = {'ext4': ('e2fsprogs', '/sbin/mkfs.ext4', '-qF', '-b4096', '-m0', '-Elazy_journal_init=1'), 'xfs': ('xfsprogs', '/sbin/mkfs.xfs', '-q')}
# EXT4_IOC_SHUTDOWN and XFS_IOC_GOINGDOWN have one number, and so have their flags.
SHUTDOWN = 0x8004587D
NO_LOG_FLUSH = 2
# The three flags of sync_file_range: wait, write, and wait again.
WRITE_AND_WAIT = 7
# The position of the written sectors in a block device's `stat`, and their size.
WRITTEN_SECTORS = 6
SECTOR_BYTES = 512
BOOT_ID = '/proc/sys/kernel/random/boot_id'


class Owner(Protocol):
    """What a disk needs of a `Lab`. A benchmark has none."""

    folder: pathlib.Path

    def defer(self, action: Callable[[], object]) -> None: ...

    def has_failed(self) -> bool: ...


class Disk:
    """An ext4, XFS or tmpfs with `free_bytes` of room. It is mounted in a namespace that ends with the test.

    `data` is a directory on it, with the same path inside and outside of that namespace. A test that cannot mount fails.
    """

    def __init__(self, lab: Owner, kind: str, free_bytes: int = 96 * MIB, name: str = 'disk', image_bytes: int = IMAGE_BYTES) -> None:
        self.kind = kind
        self._image_bytes = image_bytes
        self._boot_id: uuid.UUID | None = None
        self.image = lab.folder / f'{name}.img'
        self._snapshot = lab.folder / f'{name}.snapshot.img'
        self._mount_point = lab.folder / name
        self._mount_point.mkdir()
        self.data = self._mount_point / 'data'
        lab.defer(lambda: None if lab.has_failed() else self.image.unlink(missing_ok=True))
        try:
            namespace = Namespace('mount')
        except OSError as error:
            self._cannot_mount(str(error))
        lab.defer(namespace.close)
        self.launcher = namespace.launcher
        self._root = pathlib.Path(f'/proc/{namespace.pid}/root{self._mount_point}')
        if kind == 'tmpfs':
            self._source = ['-o', f'size={free_bytes}', 'tmpfs']
        else:
            self._source = ['-o', 'loop', str(self.image)]
            self._make_image()
        self._mount()
        (self._root / 'data').mkdir()
        # A full XFS creates no file.
        (self._root / 'ballast').touch()
        # Inside the namespace, the mount hides this link.
        self.data.symlink_to(self._root / 'data')
        if (excess := self.free_bytes() - free_bytes) > 0:
            with (self._root / 'excess').open('wb') as file:
                os.posix_fallocate(file.fileno(), 0, excess)
        self.sync()

    def host(self, node: AnyNode) -> AnyNode:
        """Makes a node start where the file system is mounted."""
        node.launcher = self.launcher
        return node

    def free_bytes(self) -> int:
        status = os.statvfs(self._root)
        return status.f_bavail * status.f_frsize

    def written_bytes(self) -> int:
        """A counter of all that is written to the loop device, with the file system's own records."""
        device = self._root.stat().st_dev
        return SECTOR_BYTES * int(pathlib.Path(f'/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat').read_text().split()[WRITTEN_SECTORS])

    def add_ballast(self) -> None:
        """Takes all free space, as another program might."""
        with (self._root / 'ballast').open('ab', buffering=0) as file:
            # Most of it at once, without writing. The loop takes the rest, or all if this fails.
            with contextlib.suppress(OSError):
                os.posix_fallocate(file.fileno(), file.tell(), self.free_bytes() - MIB)
            for size in (MIB, PAGE_BYTES):
                try:
                    for _ in range(self._image_bytes // size):
                        file.write(bytes(size))
                except OSError as error:
                    if error.errno != errno.ENOSPC:
                        raise

    def remove_ballast(self) -> None:
        os.truncate(self._root / 'ballast', 0)

    def sync(self, *paths: pathlib.Path) -> None:
        """Writes these files or directories back, or else everything."""
        subprocess.run(['sync', *(paths or ('--file-system', str(self._root)))], check=True)

    def write_back_some(self, chance: random.Random) -> None:
        """Does what the kernel may have done at any time: it writes some files, some pages of others, and perhaps its own journal."""
        libc = ctypes.CDLL(None, use_errno=True)
        share = chance.choice((0, 0.2, 0.5, 0.9))
        paths = [path for path in sorted(self.data.rglob('*')) if chance.random() < share]
        chance.shuffle(paths)
        for path in paths:
            with _opened(path) as descriptor:
                if path.is_dir() or chance.random() < 0.5:
                    os.fsync(descriptor)
                    continue
                for start in range(0, path.stat().st_size, PAGE_BYTES):
                    if chance.random() < 0.5:
                        status = libc.sync_file_range(descriptor, ctypes.c_int64(start), ctypes.c_int64(PAGE_BYTES), WRITE_AND_WAIT)
                        assert status == 0, f'{path}: {os.strerror(ctypes.get_errno())}'

    def take_snapshot(self) -> None:
        """Copies the device while it is in use, as a volume manager does."""
        with self.frozen():
            subprocess.run(['cp', '--sparse=always', self.image, self._snapshot], check=True)

    def cut_power(self, reboots: bool = False, goes_back: bool = False) -> None:
        """Drops all that is not written yet, and mounts again. Kill the broker first. If it `reboots`, its next start sees another boot id.

        If it `goes_back`, the device returns as it was at the last snapshot.
        """
        with self._opened_root() as descriptor:
            fcntl.ioctl(descriptor, SHUTDOWN, struct.pack('I', NO_LOG_FLUSH))
        if self._boot_id:
            subprocess.run([*self.launcher, 'umount', BOOT_ID], check=True)
        subprocess.run([*self.launcher, 'umount', self._mount_point], check=True)
        if goes_back:
            # The old loop device may outlast its mount for a moment, so the new one gets a file of its own.
            self._snapshot.replace(self.image)
        self._mount()
        if reboots:
            self._boot_id = uuid.uuid4()
        if self._boot_id:
            # A file of the image covers the kernel's, only in this disk's namespace.
            (self._root / 'boot_id').write_text(f'{self._boot_id}\n')
            subprocess.run([*self.launcher, 'mount', '--bind', self._mount_point / 'boot_id', BOOT_ID], check=True)

    @contextlib.contextmanager
    def frozen(self) -> Iterator[None]:
        """Every write hangs for the length of the block."""
        with self._opened_root() as descriptor:
            # Not even SIGKILL ends a process that hangs there. So the thaw is left to a shell, which does it also if this process is killed.
            script = 'fsfreeze --freeze "$0" || exit; trap "" PIPE; echo frozen; read _; fsfreeze --unfreeze "$0"'
            with subprocess.Popen(['sh', '-c', script, f'/proc/self/fd/{descriptor}'], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True,
                                  pass_fds=[descriptor], start_new_session=True) as shell:
                assert shell.stdout and shell.stdout.readline() == 'frozen\n', f'cannot freeze {self.image}'
                yield

    @contextlib.contextmanager
    def _opened_root(self) -> Iterator[int]:
        with _opened(self._root) as descriptor:
            # An ioctl stops whichever file system gets it, so the check is made on the very same descriptor.
            device = os.fstat(descriptor).st_dev
            backing = pathlib.Path(f'/sys/dev/block/{os.major(device)}:{os.minor(device)}/loop/backing_file')
            if not backing.exists() or backing.read_text().rstrip('\n') != str(self.image):
                raise RuntimeError(f'{self._mount_point} is not on the loop device of {self.image}')
            yield descriptor

    def _make_image(self) -> None:
        package, *command = MAKERS[self.kind]
        debian(package, pathlib.Path(command[0]))
        with self.image.open('xb') as image:
            image.truncate(self._image_bytes)
        subprocess.run([*command, self.image], check=True)

    def _mount(self) -> None:
        done = subprocess.run([*self.launcher, 'mount', '-t', self.kind, *self._source, self._mount_point], stderr=subprocess.PIPE, text=True)
        if done.returncode:
            self._cannot_mount(done.stderr)

    def _cannot_mount(self, reason: str) -> NoReturn:
        pytest.fail(f'cannot mount {self.kind}, so this test has shown nothing. It needs root and a free loop device. {reason.strip()}', pytrace=False)


@contextlib.contextmanager
def killed_before(lab: Lab, node: Node, calls: str, *paths: pathlib.Path, nth: int = 1) -> Iterator[None]:
    """Kills the node in place of a thread's `nth` system call that matches the pattern, on these paths or any. The block's end waits for that."""
    debian('strace')
    log = lab.folder / 'strace.log'
    with log.open('w') as file:
        tracer = lab.spawn(['strace', '-f', '-p', node.child().pid, *(f'--trace-path={path}' for path in paths), f'--trace=/^({calls})$',
                            f'--inject=/^({calls})$:error=EIO:signal=KILL:when={nth}'], stderr=file)
    until('strace to attach', lambda: 'attached' in log.read_text() or tracer.poll() is not None)
    assert 'attached' in log.read_text(), log.read_text()
    yield
    until(f'the broker to call {calls}', lambda: not node.alive())
    assert node.child().returncode == -signal.SIGKILL, node.tail()
    tracer.wait(WAIT_S)


@contextlib.contextmanager
def _opened(path: pathlib.Path) -> Iterator[int]:
    descriptor = os.open(path, os.O_RDONLY)
    try:
        yield descriptor
    finally:
        os.close(descriptor)
