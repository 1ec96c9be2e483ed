"""Counts the brokers' syncs with perf, at the kernel's tracepoints. strace would stop each call, and so change how many share a sync."""
import functools
import shutil
import subprocess
from collections.abc import Callable

from fencepost_harness.waiting import WAIT_S

EVENTS = [f'syscalls:sys_enter_{call}' for call in ('fsync', 'fdatasync', 'syncfs', 'msync')]
PERF = ['perf', 'stat', '--field-separator=;', f'--event={",".join(EVENTS)}']


@functools.cache
def can_count() -> bool:
    works = bool(shutil.which('perf')) and subprocess.run([*PERF, 'true'], capture_output=True, timeout=WAIT_S).returncode == 0
    if not works:
        print('bench: syncs are NOT COUNTED: that needs perf (Debian: linux-perf) and the right to read tracepoints', flush=True)
    return works


def during(pids: list[int], run: Callable[[], object]) -> int:
    # perf counts for as long as this shell lives.
    command = [*PERF, f'--pid={",".join(map(str, pids))}', '--', 'sh', '-c', 'echo; read -r _']
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as perf:
        assert perf.stdout and perf.stdout.readline(), perf.communicate()[1]
        run()
        report = perf.communicate('\n', WAIT_S)[1]
    counts = [int(line.partition(';')[0]) for line in report.splitlines() if ';syscalls:' in line]
    assert len(counts) == len(EVENTS) and any(counts), f'no sync was counted: {report}'
    return sum(counts)
