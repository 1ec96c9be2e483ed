"""Idle clients that take all connections that a broker has room for."""
import contextlib
import resource
from collections.abc import Callable, Iterator

from .client import Client


@contextlib.contextmanager
def crowd(connect: Callable[[], Client], most: int) -> Iterator[int]:
    """Connects until one client is turned away or `most` are in. Each sends one request. Yields their number."""
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    with contextlib.ExitStack() as clients:
        count = 0
        with contextlib.suppress(OSError):
            while count < most:
                clients.enter_context(connect()).call('ApiVersions', 0)
                count += 1
        yield count
