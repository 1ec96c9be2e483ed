"""The sections of docs/measurements.md that failover.py measures."""
import statistics
from typing import TypedDict

from .lab import FLUSH, SHORT_BACK_OFF
from .markdown import MISSING, number, paragraph, table
from .outages import COMMITS, LEADERLESS_S, STAGGER_S, VISIBILITY, Figures
from .page import SIDES
from .results import FENCEPOST, FOREIGN_SHARE_MAX, KAFKA
from .rows import BY_NAME
from .ticker import PAUSE_MS

COST = 'cost'
PARTS = (FENCEPOST, KAFKA, COST)
ROUND_S = 1.5
# Less is better in every row.
OUTAGE_ROWS = {
    'kill-java': '`kill -9` of a broker: longest pause of a Java producer, s',
    'kill-librdkafka': 'The same for librdkafka, s',
    'SIGKILL-in-sync': '`kill -9` and a restart at once: until the broker is in sync, s',
    'SIGKILL-java': 'The longest pause of the Java producer meanwhile, s',
    'SIGTERM-in-sync': 'SIGTERM and a restart at once: until the broker is in sync, s',
    'SIGTERM-java': 'The longest pause of the Java producer meanwhile, s',
    'leaderless': 'All three brokers sync to disk and are killed, and only two are restarted: partitions without a leader',
    'serving': 'From the start of those two until a commit, s',
    'lost': 'Committed records that they lack',
    'full-java': "A leader's disk fills: longest pause of the Java producer, s",
    'full-again-java': 'The same when it fills again, s',
    'default-missed': f'Commits that a reader misses right after they returned, of {COMMITS}',
    'default-commit': 'The median time of those commit requests, ms',
}
COUNTS = ('partitions', 'leaderless', 'lost', 'default-missed', 'off-missed')
COST_ROWS = {
    'txn-1': (BY_NAME['txn-1'], 'One node, `page-cache`, 1 producer'),
    'txn-64': (BY_NAME['txn-64'], 'One node, `page-cache`, 64 producers'),
    'fsync-txn-1': (BY_NAME['fsync-txn-1'], 'One node, `fsync`, 1 producer'),
    'fsync-txn-64': (BY_NAME['fsync-txn-64'], 'One node, `fsync`, 64 producers'),
    'replicated-txn': (BY_NAME['replicated-txn'], 'Three brokers, `page-cache`, 1 Java producer'),
    'replicated-txn-64': (BY_NAME['replicated-txn-64'], 'Three brokers, `page-cache`, 64 producers'),
}


class Measured(TypedDict):
    """The results of a run, as they are saved after each part."""

    machine: str
    kafka_version: str
    rounds: int
    kafka_warm_up_s: float
    parts: dict[str, Figures]
    foreign_shares: dict[str, float]


def text(found: Measured) -> str:
    is_disturbed = any(share > FOREIGN_SHARE_MAX for share in found['foreign_shares'].values())
    outages = [_outage(found, name) for name in OUTAGE_ROWS if any(_median(found, side, name) is not None for side in SIDES)]
    return '\n\n'.join([
        '## When a broker fails',
        paragraph(f'`cargo xtask bench failover` measures this section and the next. Three Fencepost brokers and three of Apache Kafka '
                  f'{found["kafka_version"]} took turns on one machine: {found["machine"]}. '
                  'Less is better. A figure with a range is a median.' + ' Bold marks where Kafka is ahead.' * any('**' in row[-1] for row in outages)),
        *['**Other work disturbed these measurements, so they allow no verdict.**'] * is_disturbed,
        table(['', 'Fencepost', 'Kafka'], outages),
        '\n'.join(paragraph(point, '- ') for point in _method(found)),
        '## What visible commits cost',
        paragraph(f"By default a commit returns once readers can see it. `{VISIBILITY}=0` turns that off, which is Kafka's timing. "
                  f'The commit request above then takes {_cell(found, FENCEPOST, "off-commit")} ms instead of {_cell(found, FENCEPOST, "default-commit")}, '
                  f'and the reader misses {_cell(found, FENCEPOST, "off-missed")} of {COMMITS} commits.'),
        table(['One-record transactions', 'Rate with visible commits, divided by the rate without', 'The rounds overlap'],
              [_cost(found, name) for name in COST_ROWS]),
        paragraph(f'The loads are those of [the benchmarks](benchmarks.md#throughput). '
                  f'The same brokers ran {found["rounds"]} rounds of {ROUND_S:g} s with each setting, '
                  "in turns. These producers begin their next transaction at once, and that waits for the previous one's markers with either setting."),
    ])


def _method(found: Measured) -> list[str]:
    apart = [_cell(found, side, 'full-apart') for side in SIDES]
    partitions = [_cell(found, side, 'partitions') for side in SIDES]
    return [
        'Each side has one Apache Kafka controller, three replicas, `min.insync.replicas=2` and the default sessions and heartbeats. '
        f'Fencepost syncs every write, which is its default. Kafka does so only when all die, with `{FLUSH}=1`. '
        f'Fencepost has {partitions[0]} partitions and Kafka {partitions[1]}, most of them in the internal topics.',
        f'Kafka has 1 GiB heaps and `{SHORT_BACK_OFF}`, and runs transactions for {found["kafka_warm_up_s"]:g} s first. '
        'A broker that was restarted gets only a few seconds to warm up again.',
        f'Both producers have default settings. Each transaction writes to a partition on every broker, and the next follows after {PAUSE_MS} ms. '
        'A pause is the time between two commits.',
        f'The brokers are killed in turn, {found["rounds"]} times in all. Their machine stays up and refuses connections.',
        'A restart counts from the start of the new process until it lists itself in every ISR.',
        f'When all die, the broker that stays away is killed {STAGGER_S:g} s after the others, which is the worst order for both. The two start after all '
        f'sessions have ended, and once unfenced get {LEADERLESS_S} s to lead. If they do, every commit of both producers is looked for.',
        'Another program fills the ext4 image of one broker, and frees it once the producers go on. It fills it again when that broker leads again: '
        f'after {apart[0]} s for Fencepost, and {apart[1]} s for Kafka, which exits and is restarted.',
        'The reader is a raw client in Python. It sends a `read_committed` Fetch to the leader as soon as it has the response to EndTxn.',
    ]


def _outage(found: Measured, name: str) -> list[str]:
    ours, theirs = (_median(found, side, name) for side in SIDES)
    if name == 'leaderless' and ours and theirs:
        ours, theirs = (count / (_median(found, side, 'partitions') or 1) for count, side in zip((ours, theirs), SIDES, strict=True))
    bold = '**' if ours is not None and theirs is not None and theirs < ours else ''
    return [OUTAGE_ROWS[name], _cell(found, FENCEPOST, name), f'{bold}{_cell(found, KAFKA, name)}{bold}']


def _cost(found: Measured, name: str) -> list[str]:
    rates = [f'{name}-{setting}-operations_per_second' for setting in ('default', 'off')]
    on, off = (_median(found, COST, rate) for rate in rates)
    rounds = [found['parts'].get(COST, {}).get(rate, [0]) for rate in rates]
    overlap = max(map(min, rounds)) <= min(map(max, rounds))
    return [COST_ROWS[name][1], f'{on / off:.2f}' if on and off else MISSING, 'yes' if overlap else 'no']


def _median(found: Measured, part: str, name: str) -> float | None:
    values = found['parts'].get(part, {}).get(name)
    return statistics.median(values) if values else None


def _cell(found: Measured, part: str, name: str) -> str:
    values = found['parts'].get(part, {}).get(name, [])
    if values and name in COUNTS:
        return f'{values[0]:,.0f}'
    return number(_median(found, part, name)) + (f' ({number(min(values))}–{number(max(values))})' if len(values) > 1 else '')
