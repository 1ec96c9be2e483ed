"""The measurements of a run, as they are saved after each part."""
import json
import pathlib
import statistics
from typing import TypedDict

from .rows import IN_README, ROWS, Row

FENCEPOST = 'fencepost'
KAFKA = 'kafka'
EARLIER = 'earlier'
# Follows the name of a build that syncs in an everyday row. That side takes its turns with the two that do not.
SYNCING = '-fsync'
LIMITS = 'limits'
START = 'start'
PARTS = (LIMITS, START, *(row.name for row in ROWS))
# Rows that change only a setting of Kafka, and the row that has Fencepost's figures.
SAME_FOR_FENCEPOST = {'default-txn-1': 'txn-1'}
# Above this share of the processors, other work decides the result.
FOREIGN_SHARE_MAX = 0.1
RATES = {'share': 'records_per_second', 'stream': 'records_per_second'}

Sample = dict[str, float]


class Method(TypedDict):
    rounds: int
    seconds: float
    kafka_warm_up_s: float


class WarmUp(TypedDict):
    """How long Kafka ran a row's load beforehand, and whether its cost had stopped falling."""

    seconds: float
    is_steady: bool


class Part(TypedDict):
    """`samples` and `errors` are by side. A side with an error has no samples."""

    samples: dict[str, list[Sample]]
    errors: dict[str, str]
    foreign_share: float
    warm_up: WarmUp | None


class Results(TypedDict):
    machine: str
    cores: int
    kafka_version: str
    method: Method
    parts: dict[str, Part]


def save(results: Results, path: pathlib.Path) -> None:
    fresh = path.with_suffix('.new')
    fresh.write_text(json.dumps(results, indent=1))
    fresh.replace(path)


def read(path: pathlib.Path) -> Results:
    results: Results = json.loads(path.read_text())
    return results


def values(results: Results, part: str, side: str, figure: str) -> list[float]:
    samples = results['parts'][part]['samples'].get(side, []) if part in results['parts'] else []
    return [sample[figure] for sample in samples if figure in sample]


def median(results: Results, part: str, side: str, figure: str) -> float | None:
    found = values(results, part, side, figure)
    return statistics.median(found) if found else None


def ratio(results: Results, part: str, figure: str, to: str = KAFKA, of: str = FENCEPOST) -> float | None:
    """One side's median as a multiple of another's."""
    ours = median(results, SAME_FOR_FENCEPOST.get(part, part), of, figure)
    theirs = median(results, part, to, figure)
    return ours / theirs if ours and theirs else None


def rate(row: Row) -> str:
    """The figure that says how fast a row is."""
    if row.is_timed:
        return 'p50_us'
    return 'megabytes_per_second' if row.is_bulk else RATES.get(row.mode, 'operations_per_second')


def lead(results: Results, row: Row, to: str = KAFKA) -> float | None:
    """How many times as fast as another side Fencepost is."""
    found = ratio(results, row.name, rate(row), to)
    return 1 / found if found and row.is_timed else found


def still_warming(results: Results) -> list[str]:
    """The rows for which Kafka's warm-up hit its bound."""
    return [name for name, part in results['parts'].items() if (warm_up := part.get('warm_up')) and not warm_up['is_steady']]


def failed(results: Results) -> list[str]:
    """The parts that are missing or have failed. The earlier build is not needed."""
    parts = results['parts']
    return [name for name in PARTS if name not in parts or parts[name]['errors'].keys() - {EARLIER, EARLIER + SYNCING}]


def incomplete(results: Results) -> list[str]:
    """The parts that cannot be published: those that have failed, and the README's rows whose Kafka was not warm."""
    unfit = {*failed(results), *(name for name in still_warming(results) if name in IN_README)}
    return [name for name in PARTS if name in unfit]


def disturbed(results: Results) -> list[str]:
    """The parts during which the machine was too busy."""
    return [name for name, part in results['parts'].items() if part['foreign_share'] > FOREIGN_SHARE_MAX]
