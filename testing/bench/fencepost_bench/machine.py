"""What Linux says about processes, and how much of the machine others use. Source: proc(5)."""
import contextlib
import os
import pathlib
import time
from collections.abc import Iterable
from typing import NamedTuple

from fencepost_harness.waiting import matches

TICKS_PER_S = os.sysconf('SC_CLK_TCK')
KERNEL_THREAD_FLAG = 0x00200000
# Positions in /proc/PID/stat, after the name.
PARENT = 1
FLAGS = 6
OWN_TIMES = slice(11, 13)
CHILDRENS_TIMES = slice(13, 15)
# The position in the first line of /proc/stat.
STOLEN = 8


def cores() -> int:
    return len(os.sched_getaffinity(0))


def processor_s(pids: Iterable[int]) -> float:
    """Reads the clocks that clock_getcpuclockid(3) names. A broker may use only a few of the ticks of /proc in a round."""
    return sum(time.clock_gettime(~pid << 3 | 2) for pid in pids)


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


class Ticks(NamedTuple):
    """The processor time of a process, and of the children that it has waited for."""

    own: int = 0
    children: int = 0


def ticks_between(before: dict[int, Ticks], after: dict[int, Ticks]) -> int:
    """A process that ends leaves its whole time to its parent, also the part from before."""
    own = sum(max(0, ticks.own - before.get(pid, Ticks()).own) for pid, ticks in after.items())
    inherited = sum(ticks.children - before.get(pid, Ticks()).children for pid, ticks in after.items())
    return own + max(0, inherited - sum(sum(ticks) for pid, ticks in before.items() if pid not in after))


class ForeignWork:
    """Watches the processor time of processes that this one has not started, and the time that a hypervisor takes away."""

    def __init__(self) -> None:
        self.began = time.monotonic()
        self.ticks = _foreign_ticks()

    def share(self) -> float:
        """The part of all processors that they have used so far."""
        used = ticks_between(self.ticks, _foreign_ticks())
        return min(1.0, used / TICKS_PER_S / (time.monotonic() - self.began) / (os.cpu_count() or 1))


def _stat(pid: int) -> list[str]:
    return pathlib.Path(f'/proc/{pid}/stat').read_text(errors='replace').rpartition(')')[2].split()


def _foreign_ticks() -> dict[int, Ticks]:
    """By process, with the stolen time under 0. Kernel threads are left out, because they write the brokers' files."""
    stats = {}
    for pid in map(int, filter(str.isdigit, os.listdir('/proc'))):
        with contextlib.suppress(OSError):
            stats[pid] = _stat(pid)

    def is_ours(pid: int) -> bool:
        return pid == os.getpid() or (pid in stats and is_ours(int(stats[pid][PARENT])))
    foreign = {pid: stat for pid, stat in stats.items() if not is_ours(pid) and not int(stat[FLAGS]) & KERNEL_THREAD_FLAG}
    ticks = {pid: Ticks(sum(map(int, stat[OWN_TIMES])), sum(map(int, stat[CHILDRENS_TIMES]))) for pid, stat in foreign.items()}
    ticks[0] = Ticks(int(pathlib.Path('/proc/stat').read_text().split()[STOLEN]))
    return ticks
