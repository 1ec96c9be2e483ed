"""A streams group of simulated stream threads. Each has a connection, and sends StreamsGroupHeartbeat v1 as the Java client does."""
import asyncio
import dataclasses
import struct
import time
from collections.abc import Iterable

from fencepost_harness.wire import Reader, compact, compact_array, frame

API_KEY = 88
VERSION = 1
JOIN = 0
LEAVE = -1
COORDINATOR_ERRORS = {14, 15, 16}
REBALANCE_TIMEOUT_MS = 300_000
THREADS_PER_PROCESS = 4
SETTLE_S = 600
# A zero byte is a null string or list, or an empty section of tags.
NULL = TAGS = b'\0'
EMPTY = b'\1'
NO_STRUCT = b'\xff'
STRUCT = b'\1'


def topology(sources: Iterable[str]) -> bytes:
    """A stateful subtopology for each source. As for a table, the source is its own changelog."""
    def changelog(source: str) -> bytes:
        return compact(source) + struct.pack('>ih', 0, 0) + EMPTY + TAGS
    subtopologies = [compact(str(number)) + compact_array([source], compact) + EMPTY + compact_array([source], changelog) + EMPTY * 3 + TAGS
                     for number, source in enumerate(sources)]
    return STRUCT + struct.pack('>i', 0) + compact_array(subtopologies, bytes) + TAGS


def task_count(reader: Reader) -> int:
    count = 0
    for _ in range(reader.length(is_flexible=True)):
        reader.compact_string()
        count += len(reader.raw(4 * reader.length(is_flexible=True))) // 4
        reader.tags()
    return count


class Thread:
    """It closes and opens tasks at once."""

    def __init__(self, group: 'Group', number: int) -> None:
        self.group = group
        self.number = number
        self.epoch = JOIN
        self.endpoint_epoch = -1
        self.interval_s = 0.0
        # The three task lists have the same bytes in a request as in a response.
        self.lists = EMPTY * 3
        self.active = 0
        self.standby = 0
        self.must_report = True
        self.is_leaving = False

    async def run(self, first_after_s: float) -> None:
        await asyncio.sleep(first_after_s)
        reader, writer = await asyncio.open_connection('127.0.0.1', self.group.port)
        try:
            while self.epoch != LEAVE:
                writer.write(frame(self.request()))
                size, = struct.unpack('>i', await reader.readexactly(4))
                await asyncio.sleep(self.follow(await reader.readexactly(size)))
        finally:
            writer.close()

    def request(self) -> bytes:
        header = struct.pack('>hhih', API_KEY, VERSION, 0, -1) + TAGS
        epochs = struct.pack('>ii', LEAVE if self.is_leaving else self.epoch, self.endpoint_epoch)
        start = header + compact(self.group.name) + compact(f'thread-{self.number:015}') + epochs + NULL * 2
        process = f'process-{self.number // THREADS_PER_PROCESS}'
        endpoint = STRUCT + compact(process) + struct.pack('>H', 80) + TAGS if self.group.has_endpoints else NO_STRUCT
        if self.epoch == JOIN:
            middle = struct.pack('>i', REBALANCE_TIMEOUT_MS) + self.group.topology + self.lists + compact(process) + endpoint
        else:
            middle = struct.pack('>i', -1) + NO_STRUCT + (self.lists if self.must_report else NULL * 3) + NULL + NO_STRUCT
        no_shutdown = b'\0'
        return start + middle + NULL * 3 + no_shutdown + TAGS

    def follow(self, response: bytes) -> float:
        """Applies a response, and returns the seconds until the next heartbeat."""
        reader = Reader(response)
        # The correlation id, the header's tags and the throttle time come first.
        reader.raw(9)
        error = reader.take('h')
        if error in COORDINATOR_ERRORS:
            return 0.1
        message = reader.compact_string()
        assert not error, f'StreamsGroupHeartbeat: {error} {message!r}'
        self.group.heartbeats += 1
        reader.compact_string()
        self.epoch = reader.take('i')
        self.interval_s = reader.take('i') / 1000
        # The interval for task offsets, and the acceptable lag.
        reader.raw(4 + 8)
        for _ in range(reader.length(is_flexible=True)):
            reader.raw(1)
            reader.compact_string()
            reader.tags()
        lists_at = reader.position
        active, standby, _ = (task_count(reader) for _ in range(3))
        lists = response[lists_at:reader.position]
        self.must_report = lists not in (NULL * 3, self.lists)
        if self.must_report:
            self.lists = lists
            self.active = active
            self.standby = standby
        # Whether a description of the topology is required.
        reader.raw(1)
        self.endpoint_epoch = reader.take('i')
        return 0 if self.must_report else self.interval_s


@dataclasses.dataclass
class Group:
    """Every task is to have one standby."""

    port: int
    name: str
    topology: bytes
    tasks: int
    has_endpoints: bool
    heartbeats: int = 0
    threads: dict[Thread, asyncio.Task[None]] = dataclasses.field(default_factory=dict)

    async def join(self, numbers: range, spread_s: float) -> None:
        for at, number in enumerate(numbers):
            thread = Thread(self, number)
            self.threads[thread] = asyncio.create_task(thread.run(spread_s * at / len(numbers)))
        await self.settle()

    async def leave(self, count: int) -> None:
        """The newest threads leave, each in place of its next heartbeat."""
        leaving = list(self.threads)[-count:]
        for thread in leaving:
            thread.is_leaving = True
        await asyncio.gather(*(self.threads.pop(thread) for thread in leaving))
        if self.threads:
            await self.settle()

    async def settle(self) -> None:
        """Waits until all threads have one epoch, all tasks are handed out, and all threads have the same endpoints."""
        deadline = time.monotonic() + SETTLE_S
        while True:
            await asyncio.sleep(0.25)
            for task in filter(asyncio.Task.done, self.threads.values()):
                task.result()
            epochs = {(thread.epoch, thread.endpoint_epoch) for thread in self.threads}
            counts = (sum(thread.active for thread in self.threads), sum(thread.standby for thread in self.threads))
            if len(epochs) == 1 and counts == (self.tasks, self.tasks) and all(thread.active for thread in self.threads):
                return
            assert time.monotonic() < deadline, f'not settled: {len(epochs)} epochs, and {counts} active and standby tasks'
