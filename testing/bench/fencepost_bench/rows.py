"""The rows of the table."""
import dataclasses
import enum

# The most that one measurement writes, over all replicas.
WRITTEN_BYTES_MAX = 2_000_000_000
FETCH_BYTES = 1 << 20
CLUSTER_BROKERS = 3


class Setup(enum.Enum):
    """How the brokers of a row run."""

    PAGE_CACHE = enum.auto()
    FSYNC = enum.auto()
    DEFAULT_BACK_OFF = enum.auto()
    CLUSTER = enum.auto()


@dataclasses.dataclass(frozen=True)
class Row:
    """`mode` and the numbers after it are the options of `fencepost bench load`. The Java client has modes of the same names."""

    name: str
    about: str
    setup: Setup
    mode: str
    clients: int = 1
    depth: int = 1
    batch: int = 1
    size: int = 100
    is_java: bool = False

    @property
    def is_bulk(self) -> bool:
        """Whether its rate is given in MB/s."""
        return self.size > 1000

    @property
    def replicas(self) -> int:
        return CLUSTER_BROKERS if self.setup is Setup.CLUSTER else 1

    @property
    def operation_bytes(self) -> int:
        return FETCH_BYTES if self.mode == 'fetch' else self.batch * self.size

    @property
    def operations_max(self) -> int:
        return WRITTEN_BYTES_MAX // self.replicas // self.operation_bytes


BULK = Row('bulk', '2 producers, batches of 128 KiB', Setup.PAGE_CACHE, 'produce', clients=2, depth=5, batch=128, size=1024)
ROWS = (
    Row('txn-1', '1 producer, one-record transactions', Setup.PAGE_CACHE, 'txn'),
    Row('txn-64', '64 producers, one-record transactions', Setup.PAGE_CACHE, 'txn', clients=64),
    Row('small', '16 producers, one record in each request', Setup.PAGE_CACHE, 'produce', clients=16, depth=5),
    BULK,
    dataclasses.replace(BULK, name='bulk-1m', about='2 producers, batches of 900 KiB', batch=900),
    dataclasses.replace(BULK, name='fetch', about='2 consumers, 1 MiB in each Fetch', mode='fetch', depth=1),
    Row('java-txn', '1 Java producer, one-record transactions', Setup.PAGE_CACHE, 'txn', is_java=True),
    Row('java-bulk', '1 Java producer, records of 1 KiB', Setup.PAGE_CACHE, 'produce', size=1024, is_java=True),
    Row('fsync-txn-1', '`txn-1`, synced to disk', Setup.FSYNC, 'txn'),
    Row('fsync-txn-64', '`txn-64`, synced to disk', Setup.FSYNC, 'txn', clients=64),
    Row('fsync-small', '`small`, synced to disk', Setup.FSYNC, 'produce', clients=16, depth=5),
    Row('default-txn-1', "`txn-1`, with Kafka's default back-off", Setup.DEFAULT_BACK_OFF, 'txn'),
    Row('replicated-txn', '`java-txn`, three replicas', Setup.CLUSTER, 'txn', is_java=True),
    dataclasses.replace(BULK, name='replicated-bulk', about='3 producers, batches of 128 KiB, three replicas', setup=Setup.CLUSTER, clients=3),
)
BY_NAME = {row.name: row for row in ROWS}
