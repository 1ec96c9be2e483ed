"""The results as a developer sees them, with the earlier build."""
from . import results
from .markdown import number
from .page import share_of_limit
from .results import EARLIER, FENCEPOST, KAFKA, START, SYNCING, Results
from .rows import BY_NAME, EVERYDAY, ROWS

DETAILS = {'latency': ['p99_us', 'p999_us'], 'sustained': ['acknowledged_mb_s'], 'catch-up': ['writer_mb_s'], 'stream': ['record_cpu_us']}
DETAILS |= dict.fromkeys(('commit', 'visible', 'beside-write', 'beside-catch-up'), ['round_trips', 'commit_us', 'megabytes_per_second'])
DETAILS['wide'] = ['journal_syncs', 'device_bytes_per_byte']


def progress(found: Results, name: str) -> str:
    part = found['parts'][name]
    words = [name]
    for side, samples in part['samples'].items():
        figures = [results.rate(BY_NAME[name]), *DETAILS.get(BY_NAME[name].mode, [])] if name in BY_NAME else list(samples[0])
        words += [f'{side} {figure} {" ".join(map(number, results.values(found, name, side, figure)))}' for figure in figures if figure in samples[0]]
    words += [f'{side} FAILED: {error}' for side, error in part['errors'].items()]
    if name in results.disturbed(found):
        words.append(f'TOO BUSY: other work took {part["foreign_share"]:.0%} of the processors')
    return '; '.join(words)


def table(found: Results) -> str:
    has_earlier = any(EARLIER in part['samples'] for part in found['parts'].values())
    others = [KAFKA, EARLIER] if has_earlier else [KAFKA]
    sides = [FENCEPOST, *others]
    figures = {'CPU us': 'broker_cpu_us', 'p99 us': 'p99_us', 'peak MiB': 'peak_mib', 'syncs': 'syncs'}
    lines = [['row', *sides, *(f'x {side}' for side in others), 'of limit', *figures, 'load CPU us', 'other work']]
    for row in ROWS:
        if row.name in found['parts']:
            rate = results.rate(row)
            lines.append([f'{row.name},{row.unit or " 1/s"}',
                          *(number(results.median(found, row.name, side, rate)) for side in sides),
                          *(number(results.lead(found, row, side)) for side in others),
                          share_of_limit(found, row),
                          *(' / '.join(number(results.median(found, row.name, side, figure)) for side in sides) for figure in figures.values()),
                          number(results.median(found, row.name, FENCEPOST, 'own_cpu_us')),
                          f'{found["parts"][row.name]["foreign_share"]:.0%}'])
    widths = [max(map(len, column)) for column in zip(*lines, strict=True)]
    text = '\n'.join('  '.join([line[0].ljust(widths[0]), *map(str.rjust, line[1:], widths[1:], strict=True)]) for line in lines)
    return f'{text}\n\nSlower than the earlier build: {", ".join(slower(found)) or "no row"}' if has_earlier else text


def slower(found: Results) -> list[str]:
    leads = {(START, 'commit_ms', ''): 1 / (results.ratio(found, START, 'commit_ms', EARLIER) or 1)}
    leads |= {(row.name, results.rate(row), ''): results.lead(found, row, EARLIER) or 1 for row in ROWS}
    for row in EVERYDAY:
        leads[row.name, results.rate(row), SYNCING] = results.ratio(found, row.name, results.rate(row), EARLIER + SYNCING, FENCEPOST + SYNCING) or 1
    words = []
    for (name, figure, suffix), lead in leads.items():
        if lead < 1:
            ours, theirs = (results.values(found, name, side + suffix, figure) for side in (FENCEPOST, EARLIER))
            overlap = max(ours) >= min(theirs) and max(theirs) >= min(ours)
            words.append(f'{name}{suffix} ({lead:.2f}{", but the rounds overlap" if overlap else ""})')
    return words
