"""The rules by which the other parts sample their tests and compare replicas."""
from pathlib import Path
from unittest.mock import Mock

import pytest

import sample
from cluster import comparison


def test_a_sample_has_each_module_and_follows_the_seed() -> None:
    modules = [Path('large.py')] * 50 + [Path('small.py')]
    kept = sample.positions(modules, 10, seed=1)
    assert len(kept) == 6 and kept[-1] == 50
    assert kept == sample.positions(modules, 10, seed=1) != sample.positions(modules, 10, seed=2)
    assert sample.positions(modules, 300, seed=1) == list(range(51))


def test_a_comparison_of_nothing_needs_an_excuse() -> None:
    empty = Mock(compare=lambda: 0)
    with pytest.raises(AssertionError, match='no replicated record'):
        comparison.compare([empty], None)
    assert 'one broker' in comparison.compare([empty], 'it has one broker')
    assert '70 bytes' in comparison.compare([Mock(compare=lambda: 70)], None)
