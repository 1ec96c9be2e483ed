"""Many connections at once."""
import struct
import subprocess

import pytest
from fencepost_harness.crowd import crowd
from fencepost_harness.waiting import WAIT_S
from fencepost_harness.wire import read_frame

CONNECTIONS = 200
PARTITIONS = 500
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


@pytest.mark.check('doctor points to max.connections when it has to wait')
@pytest.mark.quick
@pytest.mark.only_ours
def test_doctor_has_to_wait(lab):
    node = lab.broker('max.connections=1')
    with node.connect() as client:
        client.metadata()
        doctor = subprocess.run([lab.executable, 'doctor', '-b', node.bootstrap, '--timeout', '1s'], capture_output=True, text=True, timeout=WAIT_S)
    assert 'max.connections' in doctor.stderr
    assert 'has reached its max.connections of 1' in node.output()


@pytest.mark.check('open files give way to clients, in {directories} log directories')
@pytest.mark.quick
@pytest.mark.only_ours
@pytest.mark.parametrize('directories', [1, 12])
def test_open_files_give_way_to_clients(lab, directories):
    paths = ','.join(str(lab.folder / f'logs-{number}') for number in range(directories))
    node = lab.broker(start=False)
    node.command = [lab.executable, 'serve', '--listen', node.bootstrap, '-X', f'log.dirs={paths}', '-X', 'fencepost.durability=page-cache']
    node.launcher = ['prlimit', '--nofile=1024']
    node.start()
    with node.connect() as client:
        client.create_topic('wide', [[1]] * PARTITIONS)
        for index in range(PARTITIONS):
            client.produce('wide', index, b'x')
        with crowd(node.connect, 1024) as count:
            # Each directory keeps up to 32 files open.
            assert count >= (700 if directories == 1 else 400)
            for index in range(PARTITIONS):
                client.produce('wide', index, b'y')
    assert 'Too many open files' not in node.output()
