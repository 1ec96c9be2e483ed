"""Waiting for a condition, and assertions that can serve as one."""
import re
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future
from typing import TypeVar

T = TypeVar('T')

# This limit only ends a test that hangs. It is far above what a busy machine needs.
WAIT_S = 90
POLL_S = 0.05
POLL_MAX_S = 0.5


def until(what: str, condition: Callable[[], T | None], limit_s: float = WAIT_S) -> T:
    """Polls until `condition` returns something true, and returns that. A failed assertion or connection counts as false."""
    began = time.monotonic()
    last: object
    while True:
        try:
            if found := condition():
                return found
            last = found
        except (AssertionError, OSError) as error:
            last = error
        waited_s = time.monotonic() - began
        assert waited_s < limit_s, f'waited {limit_s} s for {what}: {last}'
        time.sleep(min(POLL_S + waited_s / 10, POLL_MAX_S))


def within(limit_s: float, condition: Callable[[], object], poll_s: float = 1) -> bool:
    """Whether `condition` becomes true in this time. It polls slowly, for conditions that start a program."""
    deadline = time.monotonic() + limit_s
    while not condition():
        if time.monotonic() > deadline:
            return False
        time.sleep(poll_s)
    return True


def equal(found: object, expected: object) -> bool:
    assert found == expected, f'expected {expected}, found {found}'
    return True


def matches(text: str, pattern: str) -> re.Match[str]:
    found = re.search(pattern, text, re.MULTILINE)
    assert found, f'no match for {pattern!r} in:\n{text}'
    return found


def background(action: Callable[[], T]) -> Future[T]:
    """Runs `action` on a thread that does not keep a failed test from exiting."""
    future: Future[T] = Future()

    def run() -> None:
        try:
            future.set_result(action())
        except Exception as error:
            future.set_exception(error)
    threading.Thread(target=run, daemon=True).start()
    return future
