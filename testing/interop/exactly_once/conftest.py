"""Exactly-once across brokers. `testing/interop/exactly_once/README.md` says how to run these tests."""
import pytest

from rig import Rig


@pytest.fixture
def rig(lab):
    """The cluster that consecutive tests share."""
    shared = lab.shared(lambda: Rig.with_proxies(lab))
    yield shared
    if not lab.has_failed():
        try:
            shared.restore()
        except Exception:
            lab.end_clusters()
            raise


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(items):
    """Tests that can share a cluster run one after another."""
    items.sort(key=lambda item: ('rig' not in item.fixturenames, bool(item.get_closest_marker('oldest'))))
