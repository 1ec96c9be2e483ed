"""What Linux says about processes, and how much of the machine others use. Source: proc(5)."""
import contextlib
import os
import pathlib
import time
from collections.abc import Iterable

from fencepost_harness.waiting import matches

TICKS_PER_S = os.sysconf('SC_CLK_TCK')
KERNEL_THREAD_FLAG = 0x00200000
# Positions in /proc/PID/stat, after the name.
PARENT = 1
FLAGS = 6
OWN_TIMES = slice(11, 13)
TIMES_WITH_CHILDREN = slice(11, 15)
# The position in the first line of /proc/stat.
STOLEN = 8


def cores() -> int:
    return len(os.sched_getaffinity(0))


def processor_s(pids: Iterable[int]) -> float:
    return sum(int(ticks) for pid in pids for ticks in _stat(pid)[OWN_TIMES]) / TICKS_PER_S


def compilers_s(pids: Iterable[int]) -> dict[int, float]:
    """The processor time of each JIT compiler thread of these JVMs."""
    found = {}
    for task in (task for pid in pids for task in pathlib.Path(f'/proc/{pid}/task').iterdir()):
        with contextlib.suppress(OSError):
            name, _, fields = (task / 'stat').read_text(errors='replace').rpartition(')')
            if 'CompilerThre' in name:
                found[int(task.name)] = sum(map(int, fields.split()[OWN_TIMES])) / TICKS_PER_S
    return found


def memory_mib(pids: Iterable[int], field: str) -> float:
    """`field` is VmRSS for the resident memory, or VmHWM for its peak."""
    return sum(int(matches(pathlib.Path(f'/proc/{pid}/status').read_text(), rf'^{field}:\s+(\d+)')[1]) for pid in pids) / 1024


def reset_peak_memory(pids: Iterable[int]) -> None:
    for pid in pids:
        pathlib.Path(f'/proc/{pid}/clear_refs').write_text('5')


class ForeignWork:
    """Watches the processor time of processes that this one has not started, and the time that a hypervisor takes away."""

    def __init__(self) -> None:
        self.began = time.monotonic()
        self.ticks = _foreign_ticks()

    def share(self) -> float:
        """The part of all processors that they have used so far."""
        used = sum(max(0, ticks - self.ticks.get(pid, 0)) for pid, ticks in _foreign_ticks().items())
        return min(1.0, used / TICKS_PER_S / (time.monotonic() - self.began) / (os.cpu_count() or 1))


def _stat(pid: int) -> list[str]:
    return pathlib.Path(f'/proc/{pid}/stat').read_text(errors='replace').rpartition(')')[2].split()


def _foreign_ticks() -> dict[int, int]:
    """By process, with the stolen time under 0. Kernel threads are left out, because they write the brokers' files."""
    stats = {}
    for pid in map(int, filter(str.isdigit, os.listdir('/proc'))):
        with contextlib.suppress(OSError):
            stats[pid] = _stat(pid)

    def is_ours(pid: int) -> bool:
        return pid == os.getpid() or (pid in stats and is_ours(int(stats[pid][PARENT])))
    foreign = {pid: stat for pid, stat in stats.items() if not is_ours(pid) and not int(stat[FLAGS]) & KERNEL_THREAD_FLAG}
    ticks = {pid: sum(map(int, stat[TIMES_WITH_CHILDREN])) for pid, stat in foreign.items()}
    ticks[0] = int(pathlib.Path('/proc/stat').read_text().split()[STOLEN])
    return ticks
