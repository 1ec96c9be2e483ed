"""What the generated pages are made of."""
import statistics
import textwrap

from . import results
from .results import FENCEPOST, SAME_FOR_FENCEPOST, Results
from .rows import Row

PAGE = 'docs/performance.md'
ROWS_PAGE = 'docs/benchmarks.md'
# Each of its sections has a command of its own.
SECTIONS_PAGE = 'docs/measurements.md'
LINE_CHARS = 150
MISSING = '–'
STILL_WARMING = '†'


def number(value: float | None) -> str:
    """At most three significant digits."""
    if value is None:
        return MISSING
    rounded = float(f'{value:.3g}')
    return f'{rounded:,.{0 if rounded >= 10 else 1 if rounded >= 1 else 2}f}'


def paragraph(words: str, bullet: str = '') -> str:
    return textwrap.fill(words, LINE_CHARS, initial_indent=bullet, subsequent_indent=' ' * len(bullet), break_long_words=False, break_on_hyphens=False)


def table(head: list[str], rows: list[list[str]], text_columns: int = 1) -> str:
    rule = '|' + '---|' * text_columns + '---:|' * (len(head) - text_columns)
    lines = [f'| {" | ".join(cells)} |' for cells in (head, *rows)]
    return '\n'.join([lines[0], rule, *lines[1:]])


def label(found: Results, row: Row) -> str:
    return f'`{row.name}` {STILL_WARMING}' if row.name in results.still_warming(found) else f'`{row.name}`'


def rate_cell(found: Results, row: Row, side: str, unit: str = '', figure: str = '', divisor: int = 1) -> str:
    """The median and the spread of a figure, by default the row's main one."""
    rates = [value / divisor for value in results.values(found, row.name, side, figure or results.rate(row))]
    if not rates:
        return f'as `{SAME_FOR_FENCEPOST[row.name]}`' if side == FENCEPOST and row.name in SAME_FOR_FENCEPOST else MISSING
    middle = statistics.median(rates)
    spread = f' ±{(max(rates) - min(rates)) / 2 / middle:.0%}' if len(rates) > 1 and middle else ''
    return f'{number(middle)}{unit}{spread}'
