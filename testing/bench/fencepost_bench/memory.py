"""A virtual machine may hand its free pages back to the host. Their next use then costs ten times as much, which a bulk write would measure."""
import contextlib
import mmap
import pathlib
from collections.abc import Iterator

from fencepost_harness.waiting import matches

# A round's warm-up writes too, and the host takes some pages back while the round runs.
MARGIN = 1.5
AVAILABLE_SHARE_MAX = 0.75
# By the controller in /proc/self/cgroup, which is empty for version 2: the files with limits, and the file with the usage.
CGROUP_FILES = {'': (['memory.max', 'memory.high'], 'memory.current'), 'memory': (['memory.limit_in_bytes'], 'memory.usage_in_bytes')}


def touch(needed_bytes: float) -> None:
    """Uses memory and frees it. The kernel hands out those pages first."""
    size = int(min(MARGIN * needed_bytes, AVAILABLE_SHARE_MAX * available_bytes()))
    if size <= 0:
        return
    with mmap.mmap(-1, size, flags=mmap.MAP_PRIVATE) as pages:
        # Only large free blocks go back to the host, and huge pages come from those.
        with contextlib.suppress(OSError):
            pages.madvise(mmap.MADV_HUGEPAGE)
        for at in range(0, size, mmap.PAGESIZE):
            pages[at] = 1


def available_bytes(root: pathlib.Path = pathlib.Path('/')) -> int:
    machine_bytes = 1024 * int(matches((root / 'proc/meminfo').read_text(), r'^MemAvailable:\s+(\d+)')[1])
    return min([machine_bytes, *_left_in_cgroups(root)])


def _left_in_cgroups(root: pathlib.Path) -> Iterator[int]:
    """The bytes below each limit of this process's cgroup and of those above it. Inactive file pages count as free."""
    for line in (root / 'proc/self/cgroup').read_text().splitlines():
        _, controller, name = line.split(':', 2)
        if controller not in CGROUP_FILES:
            continue
        limits, usage = CGROUP_FILES[controller]
        own = pathlib.Path(name.lstrip('/'))
        for group in (own, *own.parents):
            folder = root / 'sys/fs/cgroup' / controller / group
            for limit in limits:
                # A container sees only some of the folders, and "max" is no limit.
                with contextlib.suppress(OSError, ValueError):
                    stat = dict(entry.split() for entry in (folder / 'memory.stat').read_text().splitlines())
                    inactive = int(stat.get('total_inactive_file', stat.get('inactive_file', '0')))
                    yield int((folder / limit).read_text()) - int((folder / usage).read_text()) + inactive
