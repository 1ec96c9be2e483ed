"""Reads a page of Prometheus metrics."""
import re
import urllib.request

from .waiting import WAIT_S


def metric(address: str, name: str) -> float:
    """The sum over the series whose name and labels start with this pattern."""
    with urllib.request.urlopen(f'http://{address}/metrics', timeout=WAIT_S) as page:
        values = re.findall(rf'^{name}\b.* (\S+)$', page.read().decode(), re.MULTILINE)
    assert values, f'{address} has no metric {name}'
    return sum(map(float, values))
