"""Writes docs/performance.md, docs/benchmarks.md with its plot, and the README's figures."""
import pathlib

from fencepost_harness import delay

from . import distance_page, everyday_page, limits, link, memory, plot, results, sustained, syncs, warming
from .lab import FIRST_LOADS, FLUSH, FULL_WARM_UP_FACTOR, ROW_WARM_UP_SHARE, SHORT_BACK_OFF, SLOW_ROW_SHARES, SOCKET_BUFFERS, WARM_UP_FACTORS
from .markdown import MISSING, PAGE, ROWS_PAGE, SECTIONS_PAGE, STILL_WARMING, label, number, paragraph, rate_cell, table
from .results import FENCEPOST, KAFKA, LIMITS, START, SYNCING, Results
from .rows import AT_FIXED_RATE, AT_FULL_LOAD, BY_NAME, EVERYDAY, LATENCY_ROUNDS, RECORDS_PER_S, ROWS, WRITTEN_BYTES_MAX, Row, Setup

PLOT = 'docs/performance.svg'
SIDES = (FENCEPOST, KAFKA)
LIMIT_NAMES = {'round_trip_us': 'A round trip over loopback, µs', 'sync_us': 'Overwriting a page of a file and syncing it, µs',
               'socket_mb_s': 'A copy through a loopback socket, MB/s', 'file_mb_s': 'A copy into the page cache, MB/s'}
START_NAMES = {'port_ms': 'Process start to an open port, ms', 'commit_ms': 'Process start to the first committed transaction, ms',
               'idle_mib': 'Resident memory when idle, MiB'}
DISK_NAMES = {('sustained', 'acknowledged_mb_s'): '`sustained`: written until the last acknowledgement, MB/s',
              ('sustained', 'max_us'): "`sustained`: a round's slowest write, ms",
              ('catch-up', 'writer_mb_s'): '`catch-up`: the rate that the writer kept, MB/s',
              ('catch-up', 'max_us'): "`catch-up`: a round's slowest write, ms"}
OTHER_COMMANDS = {
    '`fencepost bench load`': 'The loads with prebuilt requests, on your own cluster',
    '`cargo xtask bench scale`': 'Time and heap for growing numbers of partitions, connections, groups and more, and the time of each command and route',
    '`cargo xtask bench security`': 'The cost of TLS and ACLs',
    '`cargo xtask bench authorizer`': 'A decision among 100,000 ACLs',
    '`cargo xtask bench compaction`': 'The size of the internal topics after a million commits',
    '`cargo xtask bench metadata`': 'The cost of a million metadata changes',
    '`cargo xtask interop cluster-measured`': 'Latency with three replicas, and 3,000 partitions',
    '`testing/bench/idle.py`': 'The start after a crash with 10,000 partitions and slow syncs, and the memory of an idle client',
    '`testing/bench/streams_groups.py`': 'Streams groups, beside Kafka: the handover after a clean stop, and the processor time for 1,000 members',
}
# What the rows of each mode do. A row's own description relies on the table around it.
ACTIVITIES = {mode: activity for activity, modes in {
    "A stream processor's output": 'stream',
    'Transactions': 'txn copy wide commit visible beside-write beside-catch-up',
    'The latency of transactions at a fixed rate': 'latency',
    'Writing': 'produce write sustained own-produce',
    'Reading a backlog': 'fetch read catch-up own-consume own-backup',
    'Share groups': 'share',
}.items() for mode in modes.split()}


def write(found: Results, root: pathlib.Path) -> None:
    plot.draw(found, root / PLOT)
    (root / PAGE).write_text(summary(found))
    (root / ROWS_PAGE).write_text(all_rows(found))
    readme = root / 'README.md'
    readme.write_text(everyday_page.with_figures(readme.read_text(), found))


def share_of_limit(found: Results, row: Row) -> str:
    if row.mode not in ('txn', 'produce', 'fetch'):
        return MISSING
    reached = results.median(found, row.name, FENCEPOST, 'operations_per_second')
    best = _best_limits(found)
    return f'{reached / limits.operations_per_second(row, best, found["cores"]):.0%}' if reached and best else MISSING


def summary(found: Results) -> str:
    blocks = [
        '# Performance',
        paragraph(f'Fencepost and Apache Kafka {found["kafka_version"]} took turns on one machine, which also ran the clients: {found["machine"]}. '
                   'Fencepost was the shipped build, which `cargo xtask dist` makes. Absolute figures differ between machines, so compare the ratios. '
                   '± is half the range of the rounds. `cargo xtask bench` has written this page, and '
                   f'[another]({pathlib.Path(ROWS_PAGE).name}) with all further loads and the method.'),
        *_warnings(found),
        *_losses(found),
        *everyday_page.section(found),
        *distance_page.visible_commits(found),
        '## Start',
        paragraph("Each broker starts on a new directory with its default settings, which for Fencepost include `fsync`. "
                   "Formatting Kafka's directory is not counted."),
        table(['', 'Fencepost', 'Kafka'],
               [[about, *(number(results.median(found, START, side, name)) for side in SIDES)] for name, about in START_NAMES.items()]),
        *_still_warming(found),
    ]
    return '\n\n'.join(blocks) + '\n'


def all_rows(found: Results) -> str:
    blocks = [
        '# Benchmarks',
        paragraph(f'These loads ran on the machine and with the build that [the performance page]({pathlib.Path(PAGE).name}) names.'),
        *distance_page.sections(found),
        '## Throughput',
        paragraph('These loads use small transactions or clients that cost little, so they show the limits of the broker itself. A rate is in transactions '
                  "or requests a second, unless it has a unit. The last column compares Fencepost with an estimate of what [the machine](#the-machines-limits) "
                  'allows if each request takes a round trip of its own. It can exceed 100%, because pipelined requests share their packets.'),
        table(['Row', 'Load', 'Fencepost', 'Kafka', 'Ratio', 'Of the limit'], [_throughput(found, row) for row in AT_FULL_LOAD], text_columns=2),
        *_notes(found),
        f"![The rates and processor costs on loopback, relative to Kafka]({pathlib.Path(PLOT).name})",
        '## Latency, processor time and memory',
        paragraph("Each cell is Fencepost / Kafka. Latency is that of one operation at full load, so it includes the wait behind the others. Processor time "
                   'is that of all brokers, and memory that of the largest. An operation of `java-bulk` is one record, and one of `catch-up` is 1 MiB. '
                   'In a round of fewer than 100 operations, the 99th percentile is the slowest one.'),
        table(['Row', 'Median, ms', '99th percentile, ms', 'Processor time for an operation, µs', 'Peak memory of a broker, MiB'],
              [[f'`{row.name}`', *_pairs(found, row, 'p50_us', 'p99_us', 'broker_cpu_us', 'peak_mib')] for row in AT_FULL_LOAD]),
        *_latency(found),
        *_disk(found),
        *_syncs(found),
        "## The machine's limits",
        table(['On one core, without a broker', 'Best round'], [[about, number(_best_limits(found).get(name))] for name, about in LIMIT_NAMES.items()]),
        paragraph("A row's limit is the rate of a client and a broker that do nothing else: a round trip for each request and each follower, a copy through "
                   'the socket, a copy into the page cache for a write, and in the `fsync` rows a sync for each request, shared by all that are in flight. '
                   'A transaction is two requests.'),
        '## Method',
        _method(found),
        '## Other measurements',
        paragraph(f'[Another page]({pathlib.Path(SECTIONS_PAGE).name}) has the figures for failures of brokers, backups, tiered storage and '
                  "Kafka's scripts. These commands "
                  'print their own. Each script starts with its usage, and `cargo xtask bench scripts` gives each a short run.'),
        table(['Command', 'Measures'], [[command, about] for command, about in OTHER_COMMANDS.items()], text_columns=2),
    ]
    return '\n\n'.join(blocks) + '\n'


def _best_limits(found: Results) -> dict[str, float]:
    rounds = {name: results.values(found, LIMITS, FENCEPOST, name) for name in LIMIT_NAMES}
    return {name: min(values) if name.endswith('_us') else max(values) for name, values in rounds.items() if values}


def _warnings(found: Results) -> list[str]:
    warnings = {'Other work disturbed these measurements, so they allow no verdict': results.disturbed(found),
                'These measurements are incomplete': results.incomplete(found)}
    return [paragraph(f'**{warning}:** {_listed(names)}.') for warning, names in warnings.items() if names]


def _losses(found: Results) -> list[str]:
    lost = [row for row in ROWS if (results.lead(found, row) or 1) < 1]
    by_syncs = [row for row in EVERYDAY if row not in lost and (results.ratio(found, row.name, results.rate(row), of=FENCEPOST + SYNCING) or 1) < 1]
    cases = [f'Everyday loads, in which only Fencepost waits for the disk: {_listed([row.name for row in by_syncs])}.'] if by_syncs else []
    cases += [_in_words(row) for row in lost]
    cases += [f'The load beside the transactions of `{name}` moves more data.' for name in distance_page.NEIGHBORS
              if (results.ratio(found, name, 'megabytes_per_second') or 1) < 1]
    if any(row.mode == 'visible' and (results.ratio(found, row.name, 'commit_us') or 1) > 1 for row in ROWS):
        cases.append('Over a network, its commit call returns sooner, because it [does not wait for the markers](#what-a-visible-commit-costs).')
    return ['Kafka is faster in these cases:', '\n'.join(paragraph(case, '- ') for case in cases)] if cases else []


def _in_words(row: Row) -> str:
    link = f', with round trips of {row.round_trip_ms} ms' if row.round_trip_ms else ''
    about = row.about.replace('](#', f']({pathlib.Path(ROWS_PAGE).name}#')
    return f'{ACTIVITIES[row.mode]}: {about}{link} (`{row.name}`).'


def _still_warming(found: Results) -> list[str]:
    note = f'{STILL_WARMING} Kafka was still getting faster at the end of its warm-up for this row, so its best may be higher.'
    return [paragraph(note)] if results.still_warming(found) else []


def _notes(found: Results) -> list[str]:
    notes = [
        "The `rdkafka-` rows measure the client's timer more than the broker. librdkafka waits 1 ms before it adds a partition to a transaction, and "
        'rounds what is left of that wait up to a whole millisecond whenever a response wakes it. In `rdkafka-copy`, the responses for the offset arrive '
        'at about that time. If a response arrives within the millisecond, the client starts a whole millisecond anew. If it arrives just after that, '
        'the wait is already over. So a broker that syncs, and thus responds later, can get a higher rate or a lower latency than one that does not.',
        'Only the sides of one row take turns, and the speed of the machine drifts between two rows. So compare figures within a row: the same load '
        'on the same broker can get different rates in two rows.',
    ]
    syncing, plain = (results.median(found, row, FENCEPOST, 'operations_per_second') for row in ('fsync-txn-64', 'txn-64'))
    if syncing and plain and syncing > plain:
        notes.append('With many producers, several transactions share each sync, so on a fast disk that drift can put `fsync-txn-64` ahead of `txn-64`.')
    return [*map(paragraph, notes), *_still_warming(found)]


def _throughput(found: Results, row: Row) -> list[str]:
    return [label(found, row), row.about, *(rate_cell(found, row, side, row.unit) for side in SIDES),
            number(results.ratio(found, row.name, results.rate(row))), share_of_limit(found, row)]


def _sides(found: Results, name: str, figure: str) -> list[str]:
    """Latencies are in milliseconds."""
    unit = 1000 if figure in ('p50_us', 'p99_us', 'p999_us', 'max_us') else 1
    return [number(value and value / unit) for value in (results.median(found, name, side, figure) for side in SIDES)]


def _pairs(found: Results, row: Row, *figures: str) -> list[str]:
    return [MISSING if set(cells) == {MISSING} else ' / '.join(cells) for cells in (_sides(found, row.name, figure) for figure in figures)]


def _latency(found: Results) -> list[str]:
    def tail(row: Row, figure: str) -> list[str]:
        worst = (max(results.values(found, row.name, side, figure), default=None) for side in SIDES)
        return [*_pairs(found, row, figure), ' / '.join(number(value and value / 1000) for value in worst)]
    return [
        '## From producer to consumer',
        paragraph(f'A Java producer is given {RECORDS_PER_S:,} records a second for {LATENCY_ROUNDS * found["method"]["seconds"]:g} s in each round. '
                  'Each transaction takes all that are due. '
                  'The latency of a record runs from when it was due until a Java consumer with `read_committed` has it, so a '
                  'stall also counts against the records that it holds up. The median of the rounds hides a rare stall, so each tail also has its '
                  'worst round, which the percentile of all records together cannot exceed. Each cell is Fencepost / Kafka.'),
        table(['Row', 'Brokers', 'Median, ms', '99th percentile, ms', 'In the worst round', '99.9th percentile, ms', 'In the worst round'],
              [[label(found, row), row.about, *_pairs(found, row, 'p50_us'), *tail(row, 'p99_us'), *tail(row, 'p999_us')] for row in AT_FIXED_RATE],
              text_columns=2),
    ]


def _disk(found: Results) -> list[str]:
    gigabytes = sustained.written_bytes(found['method']['seconds']) / 1e9
    return [
        '## The disk',
        paragraph(f'In `sustained`, the producers of `bulk` write {gigabytes:.2g} GB at full speed, and the file system is then synced. In `catch-up`, a topic '
                  f'has {gigabytes:.2g} GB that are not in the page cache. A raw client in Python reads it from its start, while a writer tries to add '
                  f'{sustained.WRITER_MB_S} MB/s on either side. The rates of both rows are in [the table above](#throughput).'),
        table(['', 'Fencepost', 'Kafka'], [[about, *_sides(found, name, figure)] for (name, figure), about in DISK_NAMES.items()]),
    ]


def _syncs(found: Results) -> list[str]:
    return [
        '## Syncs and other calls',
        paragraph("`perf` counts these for all Fencepost brokers together, in one more round that includes the producers' start. "
                  'Each figure is for one transaction. A context switch is a thread that goes to sleep or is preempted.'),
        table(['Row', 'Brokers', 'Producers', 'Syncs', 'Writes to files', 'Writes to sockets', 'Context switches'],
              [[f'`{row.name}`', str(row.replicas), str(row.clients), *(_sides(found, row.name, figure)[0] for figure in (*syncs.CALLS, 'switches'))]
               for row in ROWS if row.counts_calls]),
    ]


def _method(found: Results) -> str:
    method = found['method']
    points = [
        f'Unless its section says otherwise, a figure is the median of {method["rounds"]} rounds of {method["seconds"]:g} s, each after '
        f'a short warm-up. A round ends early once it has written {WRITTEN_BYTES_MAX / 1e9:g} GB, '
        'so without `fsync` only `sustained` and `catch-up` measure the disk. Each round starts with another side.',
        'A virtual machine may hand free memory back to its host, and the next write to it is slow. So before each measured bulk write of either side, '
        f'{memory.MARGIN:g} times the memory that it can fill is touched and freed, if that much is available.',
        f"A new Kafka runs {_listed(list(FIRST_LOADS))}, and before each row that row's load, in ever longer slices. It is warm when "
        f'{warming.LEVEL_SLICES} successive slices bring its processor time for an operation less than {warming.FALL_MIN:.0%} below the earlier minimum, '
        'and its JIT compilers take less than '
        f'{warming.COMPILING_SHARE_MAX:.0%} of that time. The bound is {method["kafka_warm_up_s"]:g} s at first and '
        f'{method["kafka_warm_up_s"] * ROW_WARM_UP_SHARE:.0f} s for a row, or up to {method["kafka_warm_up_s"] * max(SLOW_ROW_SHARES.values()):.0f} s '
        f'for one that warms slowly. Three brokers get {WARM_UP_FACTORS[Setup.CLUSTER]:g} times as much. '
        f'The everyday loads and the rows of the README get up to {method["kafka_warm_up_s"] * FULL_WARM_UP_FACTOR:g} s. '
        'The README shows only a warm Kafka. '
        f'{f"{STILL_WARMING} marks the rows that" if results.still_warming(found) else "No row"} hit the bound.',
        'The `rtt` rows share three such warm-ups on loopback: transactions of 12 producers, bulk writes, and reads. For the delay, a routing rule leads '
        f"every TCP packet through a program that holds it for half of the round trip, so TCP's windows are real. The link has an MTU of {delay.MTU:,} "
        'bytes and no limit on its bandwidth, and its program shares the processors. A lost packet fails the row. After each rise of the delay, open '
        f'connections get {link.SETTLING_S} s to adapt.',
        f'Fencepost has its default socket buffers. Kafka leaves their sizes to the system, with {_listed(list(SOCKET_BUFFERS))}. '
        f'It has a 1 GiB heap and `{SHORT_BACK_OFF}`. With the default of 20 ms, '
        'a transaction often waits that long for the previous one to complete; `default-txn-1` shows the effect, after a shorter warm-up.',
        f"The `fsync-` rows compare `fencepost.durability=fsync`, the default, with Kafka's `{FLUSH}=1`. "
        'The everyday loads, the `rtt` and `replicated-fsync-` rows and `wide` compare it with a Kafka that does not sync. All others compare '
        "`fencepost.durability=page-cache` with Kafka's default, which does not wait for the disk either.",
        'Except for the reader of `catch-up` and the `rtt` rows, rows without Java or librdkafka use `fencepost bench load`, which sends prebuilt requests '
        'and so leaves most of the processors to the broker. Each client has its own '
        f'connection and partition. Producers are idempotent and use `acks=all`. Outside transactions they have {BY_NAME["bulk"].depth} requests in flight. '
        f'A record has {BY_NAME["small"].size} bytes, or 1 KiB in the rows in MB/s. '
        'Transactions use version 2. Consumers read cached data with `read_committed`.',
        'Outside the everyday loads and the `rtt` rows, the Java producer writes to three partitions, '
        'with `linger.ms=0` for transactions and `batch.size=131072` otherwise.',
        'librdkafka speaks the older transaction protocol. When it sends an offset while the previous transaction is still completing, it backs off.',
        f'A share consumer has a partition of its own. Each ShareFetch accepts the previous records and acquires {BY_NAME["share-1"].batch} more, '
        f'of {BY_NAME["share-1"].size} bytes each. A round ends early if a partition is used up.',
        'With three replicas, each side has three brokers, `min.insync.replicas=2` and one Apache Kafka controller.',
        "After each round, the partitions' end offsets, or the records that the consumers have read, must match what was acknowledged.",
    ]
    return '\n'.join(paragraph(point, '- ') for point in points)


def _listed(names: list[str]) -> str:
    return ', '.join(f'`{name}`' for name in names)
