import pytest

from .node import Node


def pytest_addoption(parser):
    parser.addoption('--kill', action='store_true', help='end each turn of the swap with SIGKILL instead of SIGTERM')


@pytest.fixture
def new_node(lab):
    """A function that makes the directory of the test, with these settings for both brokers. Neither runs yet."""
    lab.kafka()
    return lambda settings=(): lab.adopt(Node(lab.folder, lab.executable, settings))
