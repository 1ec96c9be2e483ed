"""Counts the brokers' syncs, other calls and wake-ups with perf. strace would stop each call, and so change how many share a sync."""
import functools
import shutil
import subprocess
from collections.abc import Callable

from fencepost_harness.waiting import WAIT_S

CALLS = {'syncs': ('fsync', 'fdatasync', 'syncfs', 'msync'), 'writes': ('pwritev', 'pwrite64'), 'sends': ('sendmsg', 'sendto', 'writev')}
# The figure that each of perf's events counts toward.
EVENTS = {f'syscalls:sys_enter_{call}': figure for figure, calls in CALLS.items() for call in calls} | {'context-switches': 'switches'}
PERF = ['perf', 'stat', '--field-separator=;', f'--event={",".join(EVENTS)}']


@functools.cache
def can_count() -> bool:
    works = bool(shutil.which('perf')) and subprocess.run([*PERF, 'true'], capture_output=True, timeout=WAIT_S).returncode == 0
    if not works:
        print('bench: syncs are NOT COUNTED: that needs perf (Debian: linux-perf) and the right to read tracepoints', flush=True)
    return works


def during(pids: list[int], run: Callable[[], object]) -> dict[str, int]:
    # perf counts for as long as this shell lives.
    command = [*PERF, f'--pid={",".join(map(str, pids))}', '--', 'sh', '-c', 'echo; read -r _']
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as perf:
        assert perf.stdout and perf.stdout.readline(), perf.communicate()[1]
        run()
        report = perf.communicate('\n', WAIT_S)[1]
    lines = (line.split(';') for line in report.splitlines())
    counts = {words[2]: int(words[0]) for words in lines if len(words) > 2 and words[2] in EVENTS}
    assert len(counts) == len(EVENTS) and any(counts.values()), f'nothing was counted: {report}'
    return {figure: sum(count for event, count in counts.items() if EVENTS[event] == figure) for figure in EVENTS.values()}
