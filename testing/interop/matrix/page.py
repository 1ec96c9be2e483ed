"""The kept results, one file for each broker and client, and the table of docs/clients.md that shows them."""
import dataclasses
import json
import pathlib
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from fencepost_harness import pages, programs
from fencepost_harness.paths import INTEROP, ROOT

from .clients import CLIENTS

PAGE = ROOT / 'docs/clients.md'
RESULTS = INTEROP / 'matrix/results'
DETAIL_MAX = 400


class Capability(NamedTuple):
    column: str
    # What its scenario requires, as the end of a sentence. A failure's own message is for the kept results, not for readers of the page.
    promise: str


# In the order of the table.
CAPABILITIES = {
    'produce': Capability('produce, consume', 'a consumer gets what was produced, with every codec'),
    'idempotent': Capability('idempotent', "a consumer gets an idempotent producer's records once and in order"),
    'commit': Capability('transactions: commit', 'a `read_committed` consumer gets every committed record'),
    'abort': Capability('abort', 'a `read_committed` consumer gets the committed records and no aborted ones'),
    'fencing': Capability('fencing of an old instance', 'a replaced producer learns that it is fenced, and cannot commit'),
    'offsets': Capability('offsets in transactions', 'offsets are committed and aborted with their transaction'),
    'classic': Capability('groups: classic', 'the members of a classic group share the partitions and resume at their offsets'),
    'consumer': Capability('groups: KIP-848', 'the members of a KIP-848 group share the partitions and resume at their offsets'),
    'admin': Capability('admin', "the client's administrative calls succeed"),
}


@dataclasses.dataclass
class Line:
    """`result` is `pass`, `fail`, or `none` if the client lacks the capability. `detail` says what was done, or the reason."""

    client: str
    version: str
    capability: str
    result: str
    detail: str

    def __post_init__(self) -> None:
        self.detail = ' '.join(self.detail.split())[:DETAIL_MAX]

    def json(self) -> str:
        return json.dumps(dataclasses.asdict(self), sort_keys=True, separators=(',', ':'), ensure_ascii=False)


def read(path: pathlib.Path) -> list[Line]:
    return [Line(**json.loads(line)) for line in path.read_text().splitlines()] if path.exists() else []


def kept(broker: str) -> dict[str, list[Line]]:
    """The lines of each client against `fencepost` or `kafka`."""
    return {path.stem: read(path) for path in sorted((RESULTS / broker).glob('*.jsonl'))}


def keep(broker: str, client: str, lines: Sequence[Line]) -> None:
    """Replaces what is kept of a client, and writes the page."""
    with programs.locked('matrix-page'):
        (RESULTS / broker / f'{client}.jsonl').write_text(''.join(line.json() + '\n' for line in lines))
        pages.write_section(PAGE, 'matrix', table(kept('fencepost'), kept('kafka')))


def failed(lines: Sequence[Line]) -> set[str]:
    return {line.capability for line in lines if line.result == 'fail'}


def table(ours: Mapping[str, Sequence[Line]], kafkas: Mapping[str, Sequence[Line]]) -> str:
    """The table, and the reasons below it. Applications come after the clients."""
    notes: list[str] = []
    text = f'| client | version | {" | ".join(one.column for one in CAPABILITIES.values())} |\n|---|---|{"---|" * len(CAPABILITIES)}\n'
    for name in dict.fromkeys([*CLIENTS, *ours]):
        if lines := ours.get(name):
            cells = {line.capability: _cell(line, line.capability in failed(kafkas.get(name, [])), notes) for line in lines}
            text += f'| {" | ".join([lines[0].client, lines[0].version, *(cells.get(capability, "") for capability in CAPABILITIES)])} |\n'
    return text + ''.join(f'\n{number}. {note}' for number, note in enumerate(notes, 1))


def _cell(line: Line, fails_on_kafka: bool, notes: list[str]) -> str:
    requirement = f'The test requires that {CAPABILITIES[line.capability].promise}.'
    if line.result == 'none':
        word = 'none'
        note = f'{line.detail[:1].upper()}{line.detail[1:]}.'.replace('<', '&lt;')
    elif line.result == 'fail' and fails_on_kafka:
        word = "the client's"
        note = f'{requirement} This client fails it on Apache Kafka too.'
    elif line.result == 'fail':
        word = '**fails**'
        note = f'{requirement} This client fails it on Fencepost only.'
    elif fails_on_kafka:
        word = 'pass'
        note = f'{requirement} This client fails it on Apache Kafka only.'
    else:
        return 'pass'
    if note not in notes:
        notes.append(note)
    return f'{word} ({notes.index(note) + 1})'
