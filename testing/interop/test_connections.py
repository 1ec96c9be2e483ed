"""Two hundred connections at once, all of which are answered."""
import struct

import pytest
from fencepost_harness.client import read_frame

CONNECTIONS = 200
ROUNDS = 3
PATIENCE_S = 10


def api_versions(correlation_id):
    """Version 0, with a null client id."""
    return struct.pack('>ihhih', 10, 18, 0, correlation_id, -1)


@pytest.mark.check('200 connections')
@pytest.mark.quick
def test_every_connection_is_answered(lab):
    node = lab.broker()
    sockets = [node.connect(PATIENCE_S).socket for _ in range(CONNECTIONS)]
    for one in sockets:
        lab.defer(one.close)
    for number in range(ROUNDS):
        # Every request is sent before any response is read.
        for one in sockets:
            one.sendall(api_versions(number))
        for one in sockets:
            _, correlation_id, error_code = struct.unpack_from('>iih', read_frame(one))
            assert (correlation_id, error_code) == (number, 0)
    assert node.alive()
