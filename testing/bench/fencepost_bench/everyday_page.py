"""The first section of docs/performance.md, and the README's figures."""
import re
import statistics

from . import results
from .markdown import MISSING, PAGE, label, number, paragraph, rate_cell, table
from .results import FENCEPOST, KAFKA, START, SYNCING, Results
from .rows import BY_NAME, EVERYDAY, STREAM_ROUNDS, Row

README_FIGURES = re.compile(r'(?<=<!-- figures: begin -->\n).*?(?=<!-- figures: end -->)', re.DOTALL)
OURS = (FENCEPOST, FENCEPOST + SYNCING)
HEADLINES = (
    ('A Java producer with lz4, 5,000 records in a transaction: records a second', 'lz4', 'records_per_second'),
    ("The broker's processor time for one of those records, µs", 'lz4', 'record_cpu_us'),
    ('A Java producer, one record in a transaction, both brokers syncing to disk: commits a second', 'fsync-java-txn', 'operations_per_second'),
    ('The same on three replicas with round trips of 2 ms, neither syncing: ms for a transaction', 'rtt2-txn', 'p50_us'),
    ('From the start of the process to the first commit, ms', START, 'commit_ms'),
    ('Memory when idle, MiB', START, 'idle_mib'),
)


def section(found: Results) -> list[str]:
    usual = BY_NAME['lz4']
    return [
        '## Everyday loads',
        paragraph(f'This is what a stream processor writes. One Java producer sends keyed JSON of about {usual.size} bytes to 12 partitions, with '
                  f'{usual.batch:,} records in a transaction and `batch.size=65536`. A Java consumer with `read_committed` follows it. Where a row has '
                  'several consumers, each reads every record. Fencepost runs with each of its two durabilities, and Kafka does not sync. '
                  f'A round takes {STREAM_ROUNDS * found["method"]["seconds"]:g} s.'),
        paragraph('The clients take most of the machine here, so they limit what a faster broker can add to the rate. The rates are in records a second.'),
        table(['Row', 'Load', 'Kafka', 'Fencepost, `page-cache`', 'Ratio', 'Fencepost, `fsync`', 'Ratio'],
              [[label(found, row), row.about, rate_cell(found, row, KAFKA), *_rates(found, row)] for row in EVERYDAY], text_columns=2),
        paragraph("The brokers' processor time says more. A broker must decompress every batch to check its records. *Library* is the time that "
                  "Fencepost's library for the codec takes for the same batches with nothing around it, which is the least that the broker could need. "
                  'For `tls`, it is the time of AES-256-GCM for one pass in and two out. The times are medians, and vary between '
                  'the rounds as the rates do. Memory is the peak of the largest broker.'),
        table(['Row', 'Kafka, µs for a record', 'Fencepost, `page-cache`', 'Ratio', 'Library', 'Fencepost, `fsync`',
               'Memory, MiB: Kafka / `page-cache` / `fsync`'], [_costs(found, row) for row in EVERYDAY]),
    ]


def with_figures(readme: str, found: Results) -> str:
    rows = [[about, *(_with_range(found, part, side, figure) for side in (FENCEPOST, KAFKA))] for about, part, figure in HEADLINES]
    syncing = _with_range(found, 'lz4', FENCEPOST + SYNCING, 'records_per_second')
    figures = '\n\n'.join([
        table([f'On {found["cores"]} cores, shared with the clients', 'Fencepost', f'Apache Kafka {found["kafka_version"]}'], rows),
        paragraph('A figure is the median of the rounds, with their range in parentheses. Neither broker syncs in the first two rows. '
                  'With large transactions the clients limit the rate, so the processor time says more. '
                  f'With its default of syncing every write, Fencepost reaches {syncing} records a second in the first row. '
                  f'[Performance]({PAGE}) says where Kafka is faster, and how it was tuned and warmed up.')])
    changed, count = README_FIGURES.subn(lambda _: f'\n{figures}\n\n', readme)
    assert count == 1, 'README.md needs the lines <!-- figures: begin --> and <!-- figures: end --> once'
    return changed


def _with_range(found: Results, part: str, side: str, figure: str) -> str:
    """A latency is in milliseconds. A Kafka that was still warming up has no figure."""
    values = [value / (1000 if figure == 'p50_us' else 1) for value in results.values(found, part, side, figure)]
    if not values or (side == KAFKA and part in results.still_warming(found)):
        return MISSING
    middle = number(statistics.median(values))
    return f'{middle} ({number(min(values))}–{number(max(values))})' if len(values) > 1 else middle


def _ratio(value: float | None) -> str:
    return f'{value:.2f}' if value else MISSING


def _rates(found: Results, row: Row) -> list[str]:
    return [cell for side in OURS for cell in (rate_cell(found, row, side), _ratio(results.ratio(found, row.name, results.rate(row), of=side)))]


def _costs(found: Results, row: Row) -> list[str]:
    def cell(side: str, figure: str = 'record_cpu_us') -> str:
        return number(results.median(found, row.name, side, figure))
    return [f'`{row.name}`', cell(KAFKA), cell(FENCEPOST), _ratio(results.ratio(found, row.name, 'record_cpu_us')), cell(FENCEPOST, 'library_us'),
            cell(FENCEPOST + SYNCING), ' / '.join(cell(side, 'peak_mib') for side in (KAFKA, *OURS))]
