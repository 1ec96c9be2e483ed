"""The sections of docs/performance.md and docs/benchmarks.md about a link with a delay and a network disk."""
from . import distance, network_disk, results, wide
from .markdown import MISSING, label, number, paragraph, rate_cell, table
from .results import FENCEPOST, KAFKA, Results
from .rows import BY_NAME, DISTANT, DISTANT_RECORD_BYTES, WIDE, WIDE_PARTITIONS, Row

SIDES = (FENCEPOST, KAFKA)
US_PER_MS = 1000
NEIGHBORS = {'rtt20-beside-bulk': 'The bulk writer of that row', 'rtt20-beside-catch-up': 'The replica that catches up in that row'}


def sections(found: Results) -> list[str]:
    return [
        '## Over a network',
        paragraph('The other sections use loopback, where processor time decides. Between zones or regions, round trips decide. Here each side has three '
                  'brokers with its default durability, so only Fencepost syncs. '
                  'Every connection of a client, a broker or the controller has the round trip that the name of the row '
                  'gives in milliseconds. The `rtt0` rows run the same loads on plain loopback. In a cluster over three zones, some of these connections '
                  "would stay within a zone. *Link* is the shortest round trip that was measured between the rounds. A ratio above 1 means that "
                  'Fencepost is faster, and a cell with two figures is Fencepost / Kafka.'),
        *_transactions(found),
        *_rates(found),
        *_network_disk(found),
    ]


def _transactions(found: Results) -> list[str]:
    return [
        '### Transactions',
        paragraph(f'Java producers commit transactions of one record of {BY_NAME["rtt0-txn"].size} bytes back to back, with three replicas. Each broker '
                  "leads one of three partitions. Producer n writes to partition n mod 3, and its coordinator is the broker after that partition's "
                  'leader. So every verification and every marker crosses the link. The times are medians for a whole transaction.'),
        table(['Row', 'Load', 'Link, ms', 'Fencepost, ms', 'Kafka, ms', 'Ratio', 'Round trips', 'The commit call, ms', 'Peak memory, MiB'],
              [[*_comparison(found, row), _pair(found, row, 'round_trips'), _pair(found, row, 'commit_us', US_PER_MS), _pair(found, row, 'peak_mib')]
               for row in DISTANT if row.is_timed], text_columns=2),
        paragraph('In the `visible` rows, the producer pauses for 100 ms before each transaction, and the time runs until a Java consumer with '
                  '`read_committed` has the record. That consumer has no group, and is asked once the commit call has returned. In the `beside` rows, '
                  "the other load has a partition of its own on the producer's leader, and shares the followers with it."),
    ]


def visible_commits(found: Results) -> list[str]:
    def excess(row: Row, figure: str) -> str:
        ours, theirs = (results.median(found, row.name, side, figure) for side in SIDES)
        if ours is None or theirs is None:
            return MISSING
        return f'{number(abs(ours - theirs) / US_PER_MS)} ms {"later" if ours > theirs else "sooner"}'
    return [
        '## What a visible commit costs',
        paragraph("Fencepost's commit call waits until the markers are replicated, so a consumer can read the transaction when the call returns. "
                  "Kafka's call returns once the decision is replicated, and its markers follow. The wait adds a round trip to the partition's leader and "
                  'one to its followers. A consumer needs the markers on either broker, and so does the next transaction of the same producer. '
                  'The rows have three replicas, and [round trips](benchmarks.md#over-a-network) of as many milliseconds as their names say.'),
        table(['Compared with Kafka', "Fencepost's commit call returns", 'From the start of the transaction, the consumer has the record'],
              [[f'`{row.name}`', excess(row, 'commit_us'), excess(row, 'p50_us')] for row in DISTANT if row.mode == 'visible']),
    ]


def _rates(found: Results) -> list[str]:
    def neighbor(row: Row) -> list[str]:
        rates = [rate_cell(found, row, side, figure='megabytes_per_second') for side in SIDES]
        ratio = results.ratio(found, row.name, 'megabytes_per_second')
        return [label(found, row), NEIGHBORS[row.name], _link(found, row), *rates, _digits(ratio), _pair(found, row, 'peak_mib')]
    lines = [[*_comparison(found, row), _pair(found, row, 'peak_mib')] for row in DISTANT if row.is_bulk]
    return [
        '### Bulk rates',
        paragraph(f'Each load uses one partition and records of {DISTANT_RECORD_BYTES // 1000} kB. Producers write to three replicas, the Java one '
                  'with `batch.size=900000`. The Java clients leave the size of their socket buffers to the system. Readers and the new replica get '
                  "cached data from a partition that has no other follower. Fencepost's own commands run with their defaults, and only against "
                  f'Fencepost. Each moves {distance.OWN_BYTES / 1e6:g} MB, and its rate includes its start and its end.'),
        paragraph('In a cluster, Fencepost [copies fetched records](design/engine.md#fetched-records) that Kafka sends from the page cache, so that no '
                  'truncation can change a response on its way. On loopback, that copy shows in the rate of a single consumer.'),
        table(['Row', 'Load', 'Link, ms', 'Fencepost, MB/s', 'Kafka, MB/s', 'Ratio', 'Peak memory of a broker, MiB'],
              lines + [neighbor(BY_NAME[name]) for name in NEIGHBORS], text_columns=2),
    ]


def _network_disk(found: Results) -> list[str]:
    limit_us = results.median(found, WIDE.name, FENCEPOST, 'limit_us')
    counts = [number(results.median(found, WIDE.name, FENCEPOST, figure)) for figure in ('journal_syncs', 'device_bytes_per_byte')]
    return [
        '## On a network disk',
        paragraph(f'One librdkafka producer spreads the {WIDE.batch:,} records of a transaction over {WIDE_PARTITIONS} partitions of one node, with a '
                  f'request for each partition. A record has {WIDE.size:,} bytes, and a round has {wide.transactions(found["method"]["seconds"])} '
                  f'transactions. Fencepost syncs to ext4 on a loop device, and strace adds {network_disk.SYNC_DELAY_US / US_PER_MS:g} ms to each sync. '
                  f'Kafka does not sync. The bytes on the device are counted after the first {wide.GROWTH_TRANSACTIONS} transactions, and include '
                  'writing everything back at the end of each round.'),
        paragraph('The client has only five requests in flight, so it waits for the disk at least once for every five partitions. The *limit* is its '
                  'time with a broker that stores no record, and only delays the response to each Produce by the time that it takes '
                  'to overwrite and sync one page of that disk, with what strace adds.'),
        table(['Row', 'Fencepost, ms for a transaction', 'Kafka, ms', 'Ratio', 'Limit, ms', "The journal's syncs for a transaction",
               'Bytes on the device for a byte of records', 'Peak memory, MiB: Fencepost / Kafka'],
              [[label(found, WIDE), *_main_figures(found, WIDE), number(limit_us and limit_us / US_PER_MS), *counts, _pair(found, WIDE, 'peak_mib')]]),
    ]


def _comparison(found: Results, row: Row) -> list[str]:
    return [label(found, row), row.about, _link(found, row), *_main_figures(found, row)]


def _main_figures(found: Results, row: Row) -> list[str]:
    return [*(rate_cell(found, row, side, divisor=US_PER_MS if row.is_timed else 1) for side in SIDES), _digits(results.lead(found, row))]


def _link(found: Results, row: Row) -> str:
    return _digits(results.median(found, row.name, FENCEPOST, 'round_trip_ms'))


def _pair(found: Results, row: Row, figure: str, divisor: int = 1) -> str:
    medians = [results.median(found, row.name, side, figure) for side in SIDES]
    cells = [_digits(value, 1) if figure == 'round_trips' else number(value and value / divisor) for value in medians]
    return ' / '.join(cells) if any(medians) else MISSING


def _digits(value: float | None, decimals: int = 2) -> str:
    return f'{value:.{decimals}f}' if value else MISSING
