import pytest


@pytest.fixture
def dev_environment(lab, monkeypatch):
    """What the helpers that users copy read from their environment."""
    monkeypatch.setenv('FENCEPOST', str(lab.executable))
    monkeypatch.setenv('FENCEPOST_LOG', 'off')
