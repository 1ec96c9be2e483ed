"""The kernel's receive buffer of a distant producer (needs root)."""
import contextlib
import pathlib
import re
import subprocess

import pytest
from fencepost_harness.delay import Delay
from fencepost_harness.namespace import NetworkNamespace
from fencepost_harness.programs import debian

pytestmark = pytest.mark.only_ours

ROUND_TRIP_MS = 100
FIRST_BYTES = 204_800


def buffer_after_bulk(lab, *settings):
    """The size of a connection's buffer, after its producer has sent a few large batches."""
    debian('iproute2', pathlib.Path('/sbin/ip'))
    with contextlib.ExitStack() as stack:
        namespace = stack.enter_context(contextlib.closing(NetworkNamespace()))
        stack.enter_context(contextlib.closing(Delay(namespace, 'lo', '127.0.0.1'))).set(ROUND_TRIP_MS)
        stack.enter_context(namespace.entered())
        node = lab.broker('fencepost.durability=page-cache', *settings)
        subprocess.run([lab.executable, 'topic', 'create', 'bulk', '-b', node.bootstrap], check=True)
        client = stack.enter_context(node.connect())
        for _ in range(4):
            client.produce('bulk', 0, bytes(900_000))
        sockets = subprocess.check_output(['ss', '--tcp', '--memory', 'state', 'established', f'sport = :{node.port}'], text=True)
    [size] = re.findall(r'\brb(\d+)', sockets)
    return int(size)


@pytest.mark.check('the receive buffer of a distant producer grows')
def test_the_buffer_grows(lab):
    assert buffer_after_bulk(lab) >= 2 * FIRST_BYTES


@pytest.mark.check('a configured receive buffer keeps its size')
def test_a_configured_size_stays(lab):
    assert buffer_after_bulk(lab, 'socket.receive.buffer.bytes=102400') == FIRST_BYTES
