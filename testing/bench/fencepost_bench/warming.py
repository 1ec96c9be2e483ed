"""Runs a load on Kafka until its processor time for an operation stops falling."""
import contextlib
import os
import time
from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple

from . import machine
from .brokers import Brokers, ClientFailed
from .loads import Loads
from .results import WarmUp
from .rows import Row

FIRST_SLICE_S = 1
# Later slices take this share of the time so far, so that a slow fall still shows between two of them.
SLICE_SHARE = 0.25
# A new minimum is at least this share below the old one.
FALL_MIN = 0.03
# The successive slices without one. A single slice may have risen by chance.
LEVEL_SLICES = 2
# While the compilers have a backlog, the cost can stay level for long and fall afterwards.
COMPILING_SHARE_MAX = 0.1
COMPILER_NICENESS = -10
FAILURES_MAX = 2


class Slice(NamedTuple):
    """The processor time for an operation, and the share that the JIT compilers had of the brokers' time."""

    cost_us: float
    compiling_share: float


def is_steady(slices: Sequence[Slice]) -> bool:
    if len(slices) <= LEVEL_SLICES:
        return False
    costs = [one.cost_us for one in slices]
    return min(costs[-LEVEL_SLICES:]) > min(costs[:-LEVEL_SLICES]) * (1 - FALL_MIN) and slices[-1].compiling_share < COMPILING_SHARE_MAX


def until_steady(run: Callable[[float], Slice], bound_s: float, clock: Callable[[], float] = time.monotonic) -> WarmUp:
    began = clock()
    slices: list[Slice] = []
    failures = 0
    while not is_steady(slices) and (spent_s := clock() - began) < bound_s:
        try:
            slices.append(run(max(FIRST_SLICE_S, min(SLICE_SHARE * spent_s, bound_s - spent_s))))
        except ClientFailed as error:
            # A cold broker can be too slow to finish one operation. A lasting fault fails the row.
            print(f'bench: during the warm-up: {error}', flush=True)
            failures += 1
            if failures > FAILURES_MAX:
                break
    return WarmUp(seconds=clock() - began, is_steady=is_steady(slices))


def warm(loads: Loads, row: Row, brokers: Brokers, bound_s: float) -> WarmUp:
    def run(seconds: float) -> Slice:
        before_s = machine.processor_s(brokers.pids)
        compilers = machine.compilers_s(brokers.pids)
        with _preferred(list(compilers)):
            cost_us = loads.sample(row, brokers, seconds, is_warm_up=True)['broker_cpu_us']
        compiling_s = sum(used_s - compilers.get(thread, 0) for thread, used_s in machine.compilers_s(brokers.pids).items())
        share = compiling_s / (machine.processor_s(brokers.pids) - before_s or 1)
        print(f'bench: warming Kafka up with {row.name}: {cost_us:,.1f} µs for an operation, {share:.0%} compiling', flush=True)
        return Slice(cost_us, share)
    return until_steady(run, bound_s)


@contextlib.contextmanager
def _preferred(threads: list[int]) -> Iterator[None]:
    """On few cores, the threads that serve the load starve the compilers. Only root may raise a priority; others warm up more slowly."""
    def set_niceness(niceness: int) -> None:
        for thread in threads:
            with contextlib.suppress(OSError):
                os.setpriority(os.PRIO_PROCESS, thread, niceness)
    usual = os.getpriority(os.PRIO_PROCESS, 0)
    set_niceness(usual + COMPILER_NICENESS)
    try:
        yield
    finally:
        set_niceness(usual)
