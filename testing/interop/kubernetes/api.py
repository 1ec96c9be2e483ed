"""Requests to Kubernetes that start no program. They work only on its network."""
import json
import urllib.request
from typing import Any

from fencepost_harness.waiting import WAIT_S

DIRECT = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def call(path: str, method: str = 'GET', body: object = None) -> Any:
    """Raises HTTPError if Kubernetes refuses."""
    data = None if body is None else json.dumps(body).encode()
    headers = {'Content-Type': 'application/merge-patch+json' if method == 'PATCH' else 'application/json'}
    with DIRECT.open(urllib.request.Request(f'http://127.0.0.1:8001{path}', data, headers, method=method), timeout=WAIT_S) as response:
        return json.load(response)


def ready_since(thing: Any) -> str | None:
    """When a pod or a node became ready, if it is ready and is not being deleted."""
    times = [it['lastTransitionTime'] for it in thing['status'].get('conditions', []) if (it['type'], it['status']) == ('Ready', 'True')]
    return times[0] if times and 'deletionTimestamp' not in thing['metadata'] else None
