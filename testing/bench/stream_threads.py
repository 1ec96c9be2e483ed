"""A streams group of simulated stream threads. Each has a connection, and sends StreamsGroupHeartbeat v1 as the Java client does."""
import asyncio
import dataclasses
import struct
import time
from collections.abc import Iterable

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


def uvarint(number: int) -> bytes:
    return bytes([number]) if number < 0x80 else bytes([number & 0x7f | 0x80]) + uvarint(number >> 7)


def text(value: str) -> bytes:
    return uvarint(len(value) + 1) + value.encode()


def array(items: list[bytes]) -> bytes:
    return uvarint(len(items) + 1) + b''.join(items)


def topology(sources: Iterable[str]) -> bytes:
    """A stateful subtopology for each source. As for a table, the source is its own changelog."""
    def subtopology(number: int, source: str) -> bytes:
        changelog = text(source) + struct.pack('>ih', 0, 0) + EMPTY + TAGS
        return text(str(number)) + array([text(source)]) + EMPTY + array([changelog]) + EMPTY * 3 + TAGS
    return STRUCT + struct.pack('>i', 0) + array([subtopology(*each) for each in enumerate(sources)]) + TAGS


@dataclasses.dataclass
class Reader:
    response: bytes
    at: int

    def skip(self, size: int) -> bytes:
        self.at += size
        return self.response[self.at - size:self.at]

    def number(self, size: int) -> int:
        return int.from_bytes(self.skip(size), 'big', signed=True)

    def uvarint(self) -> int:
        byte = self.skip(1)[0]
        return byte if byte < 0x80 else byte & 0x7f | self.uvarint() << 7

    def length(self) -> int:
        return max(self.uvarint() - 1, 0)

    def text(self) -> bytes:
        return self.skip(self.length())

    def task_count(self) -> int:
        count = 0
        for _ in range(self.length()):
            self.text()
            count += len(self.skip(4 * self.length())) // 4
            self.skip(len(TAGS))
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
                request = self.request()
                writer.write(struct.pack('>i', len(request)) + request)
                size, = struct.unpack('>i', await reader.readexactly(4))
                await asyncio.sleep(self.follow(await reader.readexactly(size)))
        finally:
            writer.close()

    def request(self) -> bytes:
        header = struct.pack('>hhih', API_KEY, VERSION, 0, -1) + TAGS
        epochs = struct.pack('>ii', LEAVE if self.is_leaving else self.epoch, self.endpoint_epoch)
        start = header + text(self.group.name) + text(f'thread-{self.number:015}') + epochs + NULL * 2
        process = f'process-{self.number // THREADS_PER_PROCESS}'
        endpoint = STRUCT + text(process) + struct.pack('>H', 80) + TAGS if self.group.has_endpoints else NO_STRUCT
        if self.epoch == JOIN:
            middle = struct.pack('>i', REBALANCE_TIMEOUT_MS) + self.group.topology + self.lists + text(process) + endpoint
        else:
            middle = struct.pack('>i', -1) + NO_STRUCT + (self.lists if self.must_report else NULL * 3) + NULL + NO_STRUCT
        no_shutdown = b'\0'
        return start + middle + NULL * 3 + no_shutdown + TAGS

    def follow(self, response: bytes) -> float:
        """Applies a response, and returns the seconds until the next heartbeat."""
        # The correlation id, the header's tags and the throttle time come first.
        reader = Reader(response, 9)
        error = reader.number(2)
        if error in COORDINATOR_ERRORS:
            return 0.1
        message = reader.text()
        assert not error, f'StreamsGroupHeartbeat: {error} {message!r}'
        self.group.heartbeats += 1
        reader.text()
        self.epoch = reader.number(4)
        self.interval_s = reader.number(4) / 1000
        # The interval for task offsets, and the acceptable lag.
        reader.skip(4 + 8)
        for _ in range(reader.length()):
            reader.skip(1)
            reader.text()
            reader.skip(len(TAGS))
        lists_at = reader.at
        active, standby, _ = (reader.task_count() for _ in range(3))
        lists = response[lists_at:reader.at]
        self.must_report = lists not in (NULL * 3, self.lists)
        if self.must_report:
            self.lists = lists
            self.active = active
            self.standby = standby
        # Whether a description of the topology is required.
        reader.skip(1)
        self.endpoint_epoch = reader.number(4)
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
