"""The loopback of a run, on which every connection can get a longer round trip."""
import contextlib
import socket
import subprocess
import time
from collections.abc import Iterator

from fencepost_harness.delay import Delay, measure_round_trip_ms
from fencepost_harness.namespace import NetworkNamespace

LOOPBACK = '127.0.0.1'
# BBR sizes the window of an open connection by its shortest round trip of the last 10 s.
SETTLING_S = 10


class Link:
    """`obstacle` says why there can be no delay, or is empty."""

    def __init__(self) -> None:
        self.obstacle = 'the run has no network of its own'
        self._delay: Delay | None = None
        self._shortest_ms: dict[float, float] = {}

    @contextlib.contextmanager
    def opened(self) -> Iterator[None]:
        """Within the block, this thread and all that it starts have a network without a route out, if the machine allows that."""
        with contextlib.ExitStack() as stack:
            try:
                namespace = stack.enter_context(contextlib.closing(NetworkNamespace()))
                delay = stack.enter_context(contextlib.closing(Delay(namespace, 'lo', LOOPBACK)))
                stack.enter_context(namespace.entered())
                self._delay = delay
                self.obstacle = ''
            except (OSError, subprocess.CalledProcessError) as error:
                self.obstacle = f'a delay needs root, iproute2 and /dev/net/tun ({error})'
            yield

    def set(self, round_trip_ms: int) -> None:
        if not self._delay:
            assert not round_trip_ms, self.obstacle
            return
        grows = round_trip_ms > self._delay.round_trip_ms
        self._delay.set(round_trip_ms)
        if grows:
            time.sleep(SETTLING_S)

    def sparing(self, port: int) -> contextlib.AbstractContextManager[None]:
        return self._delay.sparing(port) if self._delay else contextlib.nullcontext()

    def dropped(self) -> int:
        return self._delay.dropped() if self._delay else 0

    def measure_ms(self) -> float:
        """The shortest round trip so far with the present delay. A probe that had to wait for a processor would make a transaction look shorter."""
        delay_ms = self._delay.round_trip_ms if self._delay else 0
        with socket.create_server((LOOPBACK, 0)) as listener:
            found_ms = measure_round_trip_ms(listener)
        assert found_ms >= delay_ms, f'the delay is not in force: a round trip takes {found_ms} ms'
        self._shortest_ms[delay_ms] = min(found_ms, self._shortest_ms.get(delay_ms, found_ms))
        return self._shortest_ms[delay_ms]
