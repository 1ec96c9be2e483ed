"""The rows of the table."""
import dataclasses
import enum

# The most that one measurement writes, over all replicas.
WRITTEN_BYTES_MAX = 2_000_000_000
FETCH_BYTES = 1 << 20
CLUSTER_BROKERS = 3
# The rate of the latency rows, and the length of their rounds as a multiple of the usual one.
RECORDS_PER_S = 1000
LATENCY_ROUNDS = 5
# The length of the rounds of a Java client that keeps the processors busy, and so varies more.
STREAM_ROUNDS = 2
# The size of a record of the bulk loads with a delay.
DISTANT_RECORD_BYTES = 10_000
WIDE_PARTITIONS = 500


class Setup(enum.Enum):
    """How the brokers of a row run."""

    PAGE_CACHE = enum.auto()
    FSYNC = enum.auto()
    DEFAULT_BACK_OFF = enum.auto()
    # Only Fencepost syncs, and each of its syncs is delayed.
    NETWORK_DISK = enum.auto()
    CLUSTER = enum.auto()
    # Only Fencepost syncs.
    CLUSTER_FSYNC = enum.auto()

    @property
    def is_cluster(self) -> bool:
        return self in (Setup.CLUSTER, Setup.CLUSTER_FSYNC)

    @property
    def syncs(self) -> bool:
        return self in (Setup.FSYNC, Setup.NETWORK_DISK, Setup.CLUSTER_FSYNC)


class Client(enum.Enum):
    PREBUILT = enum.auto()
    JAVA = enum.auto()
    LIBRDKAFKA = enum.auto()
    # A command of the build that is measured. Such a row leaves Kafka out.
    OWN = enum.auto()


@dataclasses.dataclass(frozen=True)
class Stream:
    """How an everyday load writes and reads its records."""

    codec: str = 'lz4'
    partitions: int = 12
    consumers: int = 1
    has_tls: bool = False


@dataclasses.dataclass(frozen=True)
class Row:
    """`mode` and the numbers after it are the options of `fencepost bench load`.

    The modes `latency`, `copy`, `sustained`, `catch-up`, `stream` and `wide` are this package's, and so are all of the rows with `round_trip_ms`.
    In `stream` and `wide`, `batch` counts the records of a transaction.
    """

    name: str
    about: str
    setup: Setup
    mode: str
    clients: int = 1
    depth: int = 1
    batch: int = 1
    size: int = 100
    client: Client = Client.PREBUILT
    stream: Stream | None = None
    round_trip_ms: int | None = None

    @property
    def is_distant(self) -> bool:
        """Whether it has a load of `distance.py`. Some of those also run with no delay, for comparison."""
        return self.round_trip_ms is not None

    @property
    def is_timed(self) -> bool:
        """Whether its main figure is a time, so that less is better."""
        return self.mode in ('latency', 'wide') or (self.is_distant and not self.is_bulk)

    @property
    def is_java(self) -> bool:
        return self.client is Client.JAVA

    @property
    def counts_calls(self) -> bool:
        return self.setup is not Setup.DEFAULT_BACK_OFF and self.mode == 'txn' and self.client is not Client.LIBRDKAFKA

    @property
    def has_producer_limit(self) -> bool:
        """Whether its producer may set the pace, and the broker that does nothing can stand in for its brokers."""
        return self.mode == 'wide' or (self.stream is not None and self.stream.consumers == 1 and not self.setup.is_cluster)

    @property
    def unit(self) -> str:
        """What follows its main figure. Operations a second need nothing."""
        if self.is_timed:
            return ' µs'
        return ' MB/s' if self.is_bulk else {'share': ' records/s', 'stream': ' records/s'}.get(self.mode, '')

    @property
    def is_bulk(self) -> bool:
        """Whether its rate is given in MB/s."""
        return self.size > 1000

    @property
    def replicas(self) -> int:
        return CLUSTER_BROKERS if self.setup.is_cluster else 1

    @property
    def operation_bytes(self) -> int:
        return FETCH_BYTES if self.mode == 'fetch' else self.batch * self.size

    @property
    def operations_max(self) -> int:
        return WRITTEN_BYTES_MAX // self.replicas // self.operation_bytes


def _everyday(name: str, about: str, stream: Stream, records: int = 5000, setup: Setup = Setup.PAGE_CACHE) -> Row:
    return Row(name, about, setup, 'stream', batch=records, size=300, client=Client.JAVA, stream=stream)


def _distant(name: str, about: str, mode: str, round_trips_ms: tuple[int, ...], clients: int = 1, size: int = 100) -> list[Row]:
    client = Client.OWN if mode.startswith('own-') else Client.JAVA
    return [Row(f'rtt{ms}-{name}', about, Setup.CLUSTER_FSYNC, mode, clients, size=size, client=client, round_trip_ms=ms) for ms in round_trips_ms]


DISTANT = (
    *_distant('txn', '1 producer', 'commit', (0, 2, 20)),
    *_distant('visible', '1 producer, until a consumer has the record', 'visible', (0, 2, 20)),
    *_distant('txn-12', '12 producers', 'commit', (2, 20), clients=12),
    *_distant('txn-64', '64 producers', 'commit', (20,), clients=64),
    *_distant('beside-bulk', '1 producer beside a bulk writer', 'beside-write', (20,)),
    *_distant('beside-catch-up', '1 producer beside a replica that catches up', 'beside-catch-up', (20,)),
    *_distant('bulk', '1 Java producer', 'write', (0, 2, 20), size=DISTANT_RECORD_BYTES),
    *_distant('fetch', '1 Java consumer', 'read', (0, 20), size=DISTANT_RECORD_BYTES),
    *_distant('produce', '`fencepost produce`', 'own-produce', (20,), size=DISTANT_RECORD_BYTES),
    *_distant('consume', '`fencepost consume`', 'own-consume', (20,), size=DISTANT_RECORD_BYTES),
    *_distant('backup', '`fencepost backup take`', 'own-backup', (20,), size=DISTANT_RECORD_BYTES),
)
WIDE = Row('wide', f'librdkafka, {WIDE_PARTITIONS} partitions', Setup.NETWORK_DISK, 'wide', batch=1000, size=1000, client=Client.LIBRDKAFKA)
CODECS = ('lz4', 'snappy', 'zstd', 'gzip')
BULK = Row('bulk', '2 producers, batches of 128 KiB', Setup.PAGE_CACHE, 'produce', clients=2, depth=5, batch=128, size=1024)
# Rows that can use the same brokers follow each other.
ROWS = (
    *(_everyday(codec, f'Compressed with {codec}', Stream(codec)) for codec in CODECS),
    _everyday('tls', 'TLS, uncompressed, two consumers', Stream('none', consumers=2, has_tls=True)),
    _everyday('partitions', 'lz4, 500 partitions, 2,000 records in a transaction', Stream(partitions=500), records=2000),
    _everyday('consumers', 'lz4, 20 consumers, 24 records in a transaction', Stream(consumers=20), records=24),
    Row('txn-1', '1 producer, one-record transactions', Setup.PAGE_CACHE, 'txn'),
    Row('txn-64', '64 producers, one-record transactions', Setup.PAGE_CACHE, 'txn', clients=64),
    Row('small', '16 producers, one record in each request', Setup.PAGE_CACHE, 'produce', clients=16, depth=5),
    BULK,
    dataclasses.replace(BULK, name='bulk-1m', about='2 producers, batches of 900 KiB', batch=900),
    dataclasses.replace(BULK, name='fetch', about='2 consumers, 1 MiB in each Fetch', mode='fetch', depth=1),
    Row('java-txn', '1 Java producer, one-record transactions', Setup.PAGE_CACHE, 'txn', client=Client.JAVA),
    Row('java-bulk', '1 Java producer, records of 1 KiB', Setup.PAGE_CACHE, 'produce', size=1024, client=Client.JAVA),
    Row('latency', 'One node', Setup.PAGE_CACHE, 'latency', client=Client.JAVA),
    Row('rdkafka-txn', '1 librdkafka producer, one-record transactions', Setup.PAGE_CACHE, 'txn', client=Client.LIBRDKAFKA),
    Row('rdkafka-copy', 'The same with a consumed offset in each', Setup.PAGE_CACHE, 'copy', client=Client.LIBRDKAFKA),
    WIDE,
    Row('share-1', '1 share consumer', Setup.PAGE_CACHE, 'share', batch=500, size=10),
    Row('share-16', '16 share consumers', Setup.PAGE_CACHE, 'share', clients=16, batch=500, size=10),
    dataclasses.replace(BULK, name='sustained', about='`bulk`, until all is [on the disk](#the-disk)', mode='sustained'),
    dataclasses.replace(BULK, name='catch-up', about='1 consumer reads [from the disk](#the-disk), beside a writer', mode='catch-up'),
    Row('fsync-txn-1', '`txn-1`, synced to disk', Setup.FSYNC, 'txn'),
    Row('fsync-txn-64', '`txn-64`, synced to disk', Setup.FSYNC, 'txn', clients=64),
    Row('fsync-small', '`small`, synced to disk', Setup.FSYNC, 'produce', clients=16, depth=5),
    Row('fsync-java-txn', '`java-txn`, synced to disk', Setup.FSYNC, 'txn', client=Client.JAVA),
    Row('fsync-rdkafka-txn', '`rdkafka-txn`, synced to disk', Setup.FSYNC, 'txn', client=Client.LIBRDKAFKA),
    Row('fsync-rdkafka-copy', '`rdkafka-copy`, synced to disk', Setup.FSYNC, 'copy', client=Client.LIBRDKAFKA),
    Row('default-txn-1', "`txn-1`, with Kafka's default back-off", Setup.DEFAULT_BACK_OFF, 'txn'),
    dataclasses.replace(BULK, name='replicated-bulk', about='3 producers, batches of 128 KiB, three replicas', setup=Setup.CLUSTER, clients=3),
    Row('replicated-txn', '`java-txn`, three replicas', Setup.CLUSTER, 'txn', client=Client.JAVA),
    Row('replicated-txn-64', '`txn-64`, three replicas', Setup.CLUSTER, 'txn', clients=64),
    _everyday('replicated-lz4', 'lz4, three replicas', Stream(), setup=Setup.CLUSTER),
    Row('replicated-latency', 'Three replicas', Setup.CLUSTER, 'latency', client=Client.JAVA),
    Row('replicated-fsync-1', '`replicated-txn`; only Fencepost syncs', Setup.CLUSTER_FSYNC, 'txn', client=Client.JAVA),
    Row('replicated-fsync-12', '12 producers as in `txn-64`, three replicas; only Fencepost syncs', Setup.CLUSTER_FSYNC, 'txn', clients=12),
    Row('replicated-fsync-64', '`txn-64`, three replicas; only Fencepost syncs', Setup.CLUSTER_FSYNC, 'txn', clients=64),
    # Each rise of the delay costs a wait.
    *sorted(DISTANT, key=lambda row: row.round_trip_ms or 0),
)
# The README quotes these rows, so their Kafka must be fully warm.
IN_README = ('lz4', 'fsync-java-txn', 'replicated-fsync-1')
BY_NAME = {row.name: row for row in ROWS}
EVERYDAY = [row for row in ROWS if row.stream]
# These rows give Kafka as long a warm-up as it needs.
FULLY_WARM = (*IN_README, *(row.name for row in EVERYDAY))
AT_FIXED_RATE = [row for row in ROWS if row.mode == 'latency']
AT_FULL_LOAD = [row for row in ROWS if not (row.is_timed or row.stream or row.is_distant)]
