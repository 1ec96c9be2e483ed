"""A pytest plugin, loaded with `-p sample`, that shortens a long part to a seeded sample of its tests."""
import collections
import math
import pathlib
import random
from collections.abc import Generator, Sequence

import pytest


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption('--percent', type=int, default=100, help='run only this percentage of the tests of each module, and at least one')


@pytest.hookimpl(wrapper=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> Generator[None, None, None]:
    # The other plugins select first, so that the sample has only tests that would run.
    yield
    kept = positions([item.path for item in items], config.option.percent, config.option.seed)
    config.hook.pytest_deselected(items=[item for position, item in enumerate(items) if position not in kept])
    items[:] = [items[position] for position in kept]


def positions(modules: Sequence[pathlib.Path], percent: int, seed: int) -> list[int]:
    """The positions of the tests to run, in order, given the module of each test."""
    by_module = collections.defaultdict(list)
    for position, module in enumerate(modules):
        by_module[module].append(position)
    kept = []
    for module, tests in by_module.items():
        # Each module draws by itself, so that a new test elsewhere does not change what a failed seed repeats.
        random.Random(f'{seed} {module.name}').shuffle(tests)
        kept += tests[:max(1, math.ceil(len(tests) * percent / 100))]
    return sorted(kept)
