"""Writes docs/performance.md, its plot, and the README's figures."""
import pathlib
import re
import statistics
import textwrap

from . import limits, memory, plot, results, sustained, warming
from .lab import FIRST_LOADS, FLUSH, ROW_WARM_UP_SHARE, SHORT_BACK_OFF, SLOW_ROW_SHARES, WARM_UP_FACTORS
from .results import FENCEPOST, KAFKA, LIMITS, SAME_FOR_FENCEPOST, START, Results
from .rows import AT_FIXED_RATE, AT_FULL_LOAD, BY_NAME, LATENCY_ROUNDS, RECORDS_PER_S, ROWS, WRITTEN_BYTES_MAX, Row, Setup

PAGE = 'docs/performance.md'
PLOT = 'docs/performance.svg'
README_FIGURES = re.compile(r'(?<=<!-- figures: begin -->\n).*?(?=<!-- figures: end -->)', re.DOTALL)
# What follows this line is kept.
RECORDED = '<!-- `cargo xtask bench` writes all above this line. `cargo xtask interop cluster --record` adds its reports below. -->\n'
LINE_CHARS = 150
SIDES = (FENCEPOST, KAFKA)
MISSING = '–'
LIMIT_NAMES = {'round_trip_us': 'A round trip over loopback, µs', 'sync_us': 'Overwriting a page of a file and syncing it, µs',
               'socket_mb_s': 'A copy through a loopback socket, MB/s', 'file_mb_s': 'A copy into the page cache, MB/s'}
START_NAMES = {'port_ms': 'Process start to an open port, ms', 'commit_ms': 'Process start to the first committed transaction, ms',
               'idle_mib': 'Resident memory when idle, MiB'}
SUSTAINED_NAMES = {'acknowledged_mb_s': 'Written until the last acknowledgement, MB/s', 'megabytes_per_second': 'Written until all is on disk, MB/s',
                   'max_us': "A round's slowest write, ms", 'catch_up_mb_s': 'Read while behind, MB/s',
                   'catch_up_s': 'Until the consumer has caught up, s', 'seconds': 'Until all is on disk, s'}
OTHER_COMMANDS = {
    '`fencepost bench load`': 'Any of these loads, on your own cluster',
    '`cargo xtask bench scale`': 'Time and heap for partitions, connections, groups, transactional ids, log size, segments and topics, at growing sizes',
    '`cargo xtask bench security`': 'The cost of TLS and ACLs',
    '`cargo xtask bench authorizer`': 'A decision among 100,000 ACLs',
    '`cargo xtask bench compaction`': 'The size of the internal topics after a million commits',
    '`cargo xtask bench metadata`': 'The cost of a million metadata changes',
    '`cargo xtask interop cluster-measured`': 'Latency with three replicas, and 3,000 partitions',
    '`testing/bench/recovery.py`': 'Recovery of a large log after a crash',
    '`testing/bench/aborted_fetch.py`': 'Reading past 100,000 aborted transactions',
    '`testing/bench/transactional_ids.py`': 'Memory and start time with a million transactional ids',
    '`testing/bench/timeouts.py`': 'How late a transaction times out',
    '`testing/bench/rebalance.py`': 'Rebalances of large groups',
    '`testing/bench/streams_groups.py`': 'Streams groups, beside Kafka: the handover after a clean stop, and the processor time for 1,000 members',
}


def write(found: Results, root: pathlib.Path) -> None:
    plot.draw(found, root / PLOT)
    recorded = (root / PAGE).read_text().partition(RECORDED)[2]
    (root / PAGE).write_text(text(found) + RECORDED + recorded)
    readme = root / 'README.md'
    readme.write_text(with_figures(readme.read_text(), found))


def number(value: float | None) -> str:
    """At most three significant digits."""
    if value is None:
        return MISSING
    rounded = float(f'{value:.3g}')
    return f'{rounded:,.{0 if rounded >= 10 else 1 if rounded >= 1 else 2}f}'


def share_of_limit(found: Results, row: Row) -> str:
    if row.mode not in ('txn', 'produce', 'fetch'):
        return MISSING
    reached = results.median(found, row.name, FENCEPOST, 'operations_per_second')
    best = _best_limits(found)
    return f'{reached / limits.operations_per_second(row, best, found["cores"]):.0%}' if reached and best else MISSING


def with_figures(readme: str, found: Results) -> str:
    def both(part: str, figure: str, unit: str = '') -> str:
        ours = number(results.median(found, part, FENCEPOST, figure))
        return f'{ours}{unit} (Kafka: {number(results.median(found, part, KAFKA, figure))})'
    rate = 'operations_per_second'
    figures = paragraph(
        f'On {found["cores"]} cores, beside a warm and tuned Apache Kafka {found["kafka_version"]}: '
        f'without syncing to disk (`page-cache`), one Java producer commits {both("java-txn", rate, " transactions a second")}, '
        f'and {both("replicated-txn", rate)} with three replicas. With the default of one node, `fsync`, and Kafka syncing too, it commits '
        f'{both("fsync-java-txn", rate)}. 64 producers of `fencepost bench load` reach {both("txn-64", rate)} without syncing. '
        f'The lead is small for librdkafka, at {both("rdkafka-txn", rate)}, and for large batches: '
        f'the Java client writes {both("java-bulk", "megabytes_per_second", " MB/s")}. '
        'A new broker commits its first transaction after '
        f'{both(START, "commit_ms", " ms")} and idles in {both(START, "idle_mib", " MiB")}. [Performance]({PAGE}) has the method and all rows.')
    changed, count = README_FIGURES.subn(lambda _: f'\n{figures}\n\n', readme)
    assert count == 1, 'README.md needs the lines <!-- figures: begin --> and <!-- figures: end --> once'
    return changed


def text(found: Results) -> str:
    blocks = [
        '# Performance',
        paragraph(f'Fencepost and Apache Kafka {found["kafka_version"]} took turns on one machine, which also ran the clients: {found["machine"]}. '
                   'Absolute figures differ between machines, so compare the ratios.'),
        *_warnings(found),
        f"![Each row's rate and processor cost, relative to Kafka]({pathlib.Path(PLOT).name})",
        '## Throughput',
        paragraph('A rate is in transactions or requests a second, unless it has a unit. ± is half the range of the rounds. '
                   f'The last column is Fencepost\'s share of the machine\'s [limit](#the-machines-limits). {_losses(found)}'),
        table(['Row', 'Load', 'Fencepost', 'Kafka', 'Ratio', 'Of the limit'], [_throughput(found, row) for row in AT_FULL_LOAD], text_columns=2),
        '## Latency, processor time and memory',
        paragraph("Each cell is Fencepost / Kafka. Latency is that of one operation at full load, so it includes the wait behind the others. Processor time "
                   'is that of all brokers, and memory that of the largest. An operation of `java-bulk` is one record. '
                   'In a round of fewer than 100 operations, the 99th percentile is the slowest one.'),
        table(['Row', 'Median, ms', '99th percentile, ms', 'Processor time for an operation, µs', 'Peak memory of a broker, MiB'],
              [[f'`{row.name}`', *_pairs(found, row, 'p50_us', 'p99_us', 'broker_cpu_us', 'peak_mib')] for row in AT_FULL_LOAD]),
        *_latency(found),
        *_long_write(found),
        *_syncs(found),
        '## Start',
        paragraph("Each broker starts on a new directory with its default settings, which for Fencepost include `fsync`. "
                   "Formatting Kafka's directory is not counted."),
        table(['', 'Fencepost', 'Kafka'],
               [[about, *(number(results.median(found, START, side, name)) for side in SIDES)] for name, about in START_NAMES.items()]),
        "## The machine's limits",
        table(['On one core, without a broker', 'Best round'], [[about, number(_best_limits(found).get(name))] for name, about in LIMIT_NAMES.items()]),
        paragraph("A row's limit is the rate of a client and a broker that do nothing else: a round trip for each request and each follower, a copy through "
                   'the socket, a copy into the page cache for a write, and in the `fsync` rows a sync for each request, shared by all that are in flight. '
                   'A transaction is two requests. It is an estimate: a broker that answers several requests in one packet can pass it.'),
        '## Method',
        _method(found),
        '## Other measurements',
        'These commands print their own figures. Each script starts with its usage, and `cargo xtask bench scripts` gives each a short run.',
        table(['Command', 'Measures'], [[command, about] for command, about in OTHER_COMMANDS.items()], text_columns=2),
    ]
    return '\n\n'.join(blocks) + '\n\n'


def _best_limits(found: Results) -> dict[str, float]:
    rounds = {name: results.values(found, LIMITS, FENCEPOST, name) for name in LIMIT_NAMES}
    return {name: min(values) if name.endswith('_us') else max(values) for name, values in rounds.items() if values}


def _warnings(found: Results) -> list[str]:
    warnings = {'Other work disturbed these measurements, so they allow no verdict': results.disturbed(found),
                'These measurements are incomplete': results.incomplete(found),
                "Kafka's warm-up hit its bound in these rows, so a longer one may lower their ratios": results.still_warming(found)}
    return [paragraph(f'**{warning}:** {_listed(names)}.') for warning, names in warnings.items() if names]


def _losses(found: Results) -> str:
    lost = [row.name for row in ROWS if (results.lead(found, row) or 1) < 1]
    sentences = [f'Kafka is faster in {_listed(lost)}.'] if lost else []
    if (results.ratio(found, 'sustained', 'catch_up_s') or 1) > 1:
        sentences.append('The consumer of `sustained` catches up sooner with Kafka.')
    return ' '.join(sentences)


def _throughput(found: Results, row: Row) -> list[str]:
    def cell(side: str) -> str:
        rates = results.values(found, row.name, side, results.rate(row))
        if not rates:
            return f'as `{SAME_FOR_FENCEPOST[row.name]}`' if side == FENCEPOST and row.name in SAME_FOR_FENCEPOST else MISSING
        middle = statistics.median(rates)
        spread = f' ±{(max(rates) - min(rates)) / 2 / middle:.0%}' if len(rates) > 1 else ''
        return f'{number(middle)}{row.unit}{spread}'
    return [f'`{row.name}`', row.about, *map(cell, SIDES), number(results.ratio(found, row.name, results.rate(row))), share_of_limit(found, row)]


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
              [[f'`{row.name}`', row.about, *_pairs(found, row, 'p50_us'), *tail(row, 'p99_us'), *tail(row, 'p999_us')] for row in AT_FIXED_RATE],
              text_columns=2),
    ]


def _long_write(found: Results) -> list[str]:
    gigabytes = sustained.written_bytes(found['method']['seconds']) / 1e9
    late = {side: results.values(found, 'sustained', side, 'caught_up_late') for side in SIDES}
    return [
        '## A long write',
        paragraph(f'In `sustained`, a topic has {gigabytes * sustained.BACKLOG_SHARE:.2g} GB that are not in the page cache. The producers of `bulk` add '
                  f'{gigabytes:.2g} GB at full speed, and the file system is then synced. Meanwhile a raw client in Python reads the topic from its start.'),
        table(['', 'Fencepost', 'Kafka'], [[about, *_sides(found, 'sustained', figure)] for figure, about in SUSTAINED_NAMES.items()]),
        *(f'With {side.title()}, the consumer caught up only after the write had ended in {sum(rounds):.0f} of {len(rounds)} rounds.'
          for side, rounds in late.items() if any(rounds)),
    ]


def _syncs(found: Results) -> list[str]:
    return [
        '## Syncs',
        paragraph("`perf` counts the sync calls of all Fencepost brokers in one more round, which includes the producers' start."),
        table(['Row', 'Brokers', 'Producers', 'Syncs for a transaction'],
              [[f'`{row.name}`', str(row.replicas), str(row.clients), _sides(found, row.name, 'syncs')[0]] for row in ROWS if row.counts_syncs]),
    ]


def _method(found: Results) -> str:
    method = found['method']
    points = [
        f'`cargo xtask bench` measures all of this and writes this page. '
        f'A figure is the median of {method["rounds"]} rounds of {method["seconds"]:g} s, each after '
        f'a short warm-up. A round ends early once it has written {WRITTEN_BYTES_MAX / 1e9:g} GB, '
        'so without `fsync` only `sustained` measures the disk. Each round starts with another side.',
        'A virtual machine may hand free memory back to its host, and the next write to it is slow. So before each measured bulk write of either side, '
        f'{memory.MARGIN:g} times the memory that it can fill is touched and freed, if that much is available.',
        f"A new Kafka runs {_listed(list(FIRST_LOADS))}, and before each row that row's load, in ever longer slices. It is warm when "
        f'{warming.LEVEL_SLICES} successive slices bring its processor time for an operation less than {warming.FALL_MIN:.0%} below the earlier minimum, '
        'and its JIT compilers take less than '
        f'{warming.COMPILING_SHARE_MAX:.0%} of that time. The bound is {method["kafka_warm_up_s"]:g} s at first and '
        f'{method["kafka_warm_up_s"] * ROW_WARM_UP_SHARE:.0f} s for a row, or up to {method["kafka_warm_up_s"] * max(SLOW_ROW_SHARES.values()):.0f} s '
        f'for one that warms slowly. Three brokers get {WARM_UP_FACTORS[Setup.CLUSTER]:g} times as much. '
        f'{"The top of this page names the rows that" if results.still_warming(found) else "No row"} hit it.',
        'Kafka has a 1 GiB heap. Like Fencepost, it leaves the size of send buffers to '
        f'the system. It has `{SHORT_BACK_OFF}`. With the default of 20 ms, '
        'a transaction often waits that long for the previous one to complete; `default-txn-1` shows the effect, after a shorter warm-up.',
        f"The `fsync-` rows compare `fencepost.durability=fsync`, a standalone broker's default, with Kafka's `{FLUSH}=1`. "
        'The `replicated-fsync-` rows compare it with a Kafka that does not sync. All others compare '
        "`fencepost.durability=page-cache` with Kafka's default, which does not wait for the disk either.",
        'Rows without Java or librdkafka use `fencepost bench load`, which sends prebuilt requests and so leaves most of the processors to the broker. '
        'Each client has its own '
        f'connection and partition. Producers are idempotent and use `acks=all`. Outside transactions they have {BY_NAME["bulk"].depth} requests in flight. '
        f'A record has {BY_NAME["small"].size} bytes, or 1 KiB in the rows in MB/s. '
        'Transactions use version 2. Consumers read cached data with `read_committed`.',
        'The Java producer writes to three partitions, with `linger.ms=0` for transactions and `batch.size=131072` otherwise.',
        'librdkafka speaks the older transaction protocol. It waits 1 ms between two AddPartitionsToTxn requests, so one producer stays below 1,000 '
        'transactions a second on any broker. When it sends an offset while the previous transaction is still completing, it backs off.',
        f'A share consumer has a partition of its own. Each ShareFetch accepts the previous records and acquires {BY_NAME["share-1"].batch} more, '
        f'of {BY_NAME["share-1"].size} bytes each. A round ends early if a partition is used up.',
        'With three replicas, each side has three brokers, `min.insync.replicas=2` and one Apache Kafka controller.',
        "After each round, the partitions' end offsets must match what was acknowledged.",
    ]
    return '\n'.join(paragraph(point, '- ') for point in points)


def _listed(names: list[str]) -> str:
    return ', '.join(f'`{name}`' for name in names)


def paragraph(words: str, bullet: str = '') -> str:
    return textwrap.fill(words, LINE_CHARS, initial_indent=bullet, subsequent_indent=' ' * len(bullet), break_long_words=False, break_on_hyphens=False)


def table(head: list[str], rows: list[list[str]], text_columns: int = 1) -> str:
    rule = '|' + '---|' * text_columns + '---:|' * (len(head) - text_columns)
    lines = [f'| {" | ".join(cells)} |' for cells in (head, *rows)]
    return '\n'.join([lines[0], rule, *lines[1:]])
