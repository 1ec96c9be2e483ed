"""The first section of docs/performance.md, and the README's figures."""
import re
import statistics

from . import results
from .markdown import MISSING, PAGE, label, number, paragraph, rate_cell, table
from .results import FENCEPOST, KAFKA, START, SYNCING, Results
from .rows import BY_NAME, EVERYDAY, STREAM_ROUNDS, Row

README_FIGURES = re.compile(r'(?<=<!-- figures: begin -->\n).*?(?=<!-- figures: end -->)', re.DOTALL)
DEFAULT = FENCEPOST + SYNCING
OURS = (DEFAULT, FENCEPOST)
DURABILITIES = ('Fencepost, `fsync`', 'Fencepost, `page-cache`')
LIMIT_OF = {DEFAULT: 'syncing_limit', FENCEPOST: 'producer_limit'}
# Each has its part, Fencepost's side in it, and its figure. Fencepost syncs in all of them.
HEADLINES = (
    ('A Java producer with lz4, 5,000 records in a transaction: records a second', 'lz4', DEFAULT, 'records_per_second'),
    ("The broker's processor time for one of those records, µs", 'lz4', DEFAULT, 'record_cpu_us'),
    ('A Java producer, one record in a transaction, three replicas: commits a second', 'replicated-fsync-1', FENCEPOST, 'operations_per_second'),
    ('The same on one node, with Kafka syncing too', 'fsync-java-txn', FENCEPOST, 'operations_per_second'),
    ('From the start of the process to the first commit, ms', START, FENCEPOST, 'commit_ms'),
    ('Memory when idle, MiB', START, FENCEPOST, 'idle_mib'),
)


def section(found: Results) -> list[str]:
    usual = BY_NAME['lz4']
    return [
        '## Everyday loads',
        paragraph(f'This is what a stream processor writes. One Java producer sends keyed JSON of about {usual.size} bytes to 12 partitions, with '
                  f'{usual.batch:,} records in a transaction and `batch.size=65536`. A Java consumer with `read_committed` follows it. Where a row has '
                  'several consumers, each reads every record. Fencepost runs with its default, `fsync`, and with `page-cache`. Kafka does not sync. '
                  f'A round takes {STREAM_ROUNDS * found["method"]["seconds"]:g} s.'),
        paragraph('The rates are in records a second. The clients take most of the machine here, so they limit what a faster broker can add. A *limit* is '
                  'the rate of the producer alone, without a consumer, against a broker that does nothing but acknowledge. For `fsync`, that broker '
                  'first writes the requests to one file and syncs it, because the producer must wait for the disk before it can commit.'),
        table(['Row', 'Load', 'Kafka', *(it for name in DURABILITIES for it in (name, 'Ratio', 'Limit'))],
              [[label(found, row), row.about, rate_cell(found, row, KAFKA), *_rates(found, row)] for row in EVERYDAY], text_columns=2),
        paragraph("The brokers' processor time says more. A broker must decompress every batch to check its records. *Library* is the time that "
                  "Fencepost's library for the codec takes for the same batches with nothing around it, which is the least that the broker could need. "
                  'For `tls`, it is the time of AES-256-GCM for one pass in and two out. The times are medians, and vary between '
                  'the rounds as the rates do. Memory is the peak of the largest broker.'),
        table(['Row', 'Kafka, µs for a record', *(it for name in DURABILITIES for it in (name, 'Ratio')), 'Library',
               'Memory, MiB: Kafka / `fsync` / `page-cache`'],
              [_costs(found, row) for row in EVERYDAY]),
    ]


def with_figures(readme: str, found: Results) -> str:
    rows = [[about, *(_with_range(found, part, side, figure) for side in (ours, KAFKA))] for about, part, ours, figure in HEADLINES]
    figures = '\n\n'.join([
        table([f'On {found["cores"]} cores, shared with the clients', 'Fencepost', f'Apache Kafka {found["kafka_version"]}'], rows),
        paragraph('A figure is the median of the rounds, with their range in parentheses. Fencepost syncs every write, which is its default. '
                  'Kafka does not, unless the row says so. With large transactions the clients limit the rate, so the processor time says more. '
                  f'[Performance]({PAGE}) says where Kafka is faster, and how it was tuned and warmed up.')])
    changed, count = README_FIGURES.subn(lambda _: f'\n{figures}\n\n', readme)
    assert count == 1, 'README.md needs the lines <!-- figures: begin --> and <!-- figures: end --> once'
    return changed


def _with_range(found: Results, part: str, side: str, figure: str) -> str:
    """A Kafka that was still warming up has no figure."""
    values = results.values(found, part, side, figure)
    if not values or (side == KAFKA and part in results.still_warming(found)):
        return MISSING
    middle = number(statistics.median(values))
    return f'{middle} ({number(min(values))}–{number(max(values))})' if len(values) > 1 else middle


def _ratio(value: float | None) -> str:
    return f'{value:.2f}' if value else MISSING


def _rates(found: Results, row: Row) -> list[str]:
    def cells(side: str) -> list[str]:
        ratio = results.ratio(found, row.name, results.rate(row), of=side)
        return [rate_cell(found, row, side), _ratio(ratio), number(results.median(found, row.name, FENCEPOST, LIMIT_OF[side]))]
    return [cell for side in OURS for cell in cells(side)]


def _costs(found: Results, row: Row) -> list[str]:
    def cell(side: str, figure: str = 'record_cpu_us') -> str:
        return number(results.median(found, row.name, side, figure))
    ours = [it for side in OURS for it in (cell(side), _ratio(results.ratio(found, row.name, 'record_cpu_us', of=side)))]
    return [f'`{row.name}`', cell(KAFKA), *ours, cell(FENCEPOST, 'library_us'), ' / '.join(cell(side, 'peak_mib') for side in (KAFKA, *OURS))]
