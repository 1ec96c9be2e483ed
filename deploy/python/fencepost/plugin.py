"""The pytest plugin, which pytest loads by itself."""
from collections.abc import Iterator

import pytest

from . import Broker, dev


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line('markers', 'fencepost(*options): options of `fencepost dev` for the fixture fencepost_broker')


@pytest.fixture
def fencepost_broker(request: pytest.FixtureRequest) -> Iterator[Broker]:
    """An empty broker for this test, with the options of its closest `fencepost` mark."""
    mark = request.node.get_closest_marker('fencepost')
    if mark and mark.kwargs:
        request.node.warn(UserWarning(f"the mark `fencepost` ignores the keywords {', '.join(mark.kwargs)}; it takes options such as '--topic=orders:3'"))
    with dev(*map(str, mark.args if mark else ())) as broker:
        yield broker
