"""The table of docs/clients.md."""
import pytest

from . import page
from .page import Line

pytestmark = pytest.mark.check('matrix page')


def lines(client, **results):
    return [Line(client, '1', capability, *result.split(':')) for capability, result in results.items()]


def test_cells_attribute_failures_in_sentences():
    ours = {'a-streams': lines('streams', commit='pass:'),
            'sarama': lines('kcat', produce='pass:gzip', commit='fail:t0-0,t0-2', abort='fail:t0-0,t0-2', classic='none:it has none',
                            consumer='none:it has none', admin='pass:')}
    assert page.table(ours, {'sarama': lines('kcat', abort='fail:lost', admin='fail:slow')}).splitlines()[2:] == [
        "| kcat | 1 | pass |  | **fails** (1) | the client's (2) |  |  | none (3) | none (3) | pass (4) |",
        '| streams | 1 |  |  | pass |  |  |  |  |  |  |',
        '',
        '1. The test requires that a `read_committed` consumer gets every committed record. This client fails it on Fencepost only.',
        '2. The test requires that a `read_committed` consumer gets the committed records and no aborted ones. This client fails it on Apache Kafka too.',
        '3. It has none.',
        "4. The test requires that the client's administrative calls succeed. This client fails it on Apache Kafka only.",
    ]


def test_the_page_shows_the_kept_results():
    assert page.table(page.kept('fencepost'), page.kept('kafka')) in page.PAGE.read_text()
