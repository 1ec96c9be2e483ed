"""The static executable on machines that differ from the one that built it. check.py runs this in its own namespaces."""
import contextlib
import os
import pathlib
import re
import socket
import socketserver
import struct
import subprocess
import threading

import pytest
from fencepost_harness.process import Node

EXECUTABLE = os.environ['FENCEPOST_DIST']
UNIT = pathlib.Path(__file__).resolve().parents[2] / 'deploy/fencepost.service'


def run(*command, **options):
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True, timeout=60, **options).stdout


@contextlib.contextmanager
def mounted(*arguments):
    run('mount', *arguments)
    try:
        yield
    finally:
        run('umount', '--lazy', arguments[-1])


class NameServer(socketserver.BaseRequestHandler):
    """Knows only that in-dns.test is 127.0.0.1."""

    def handle(self):
        query, connection = self.request
        is_known = query[12:] == b'\6in-dns\4test\0\0\1\0\1'
        answer = struct.pack('>HHHIH4s', 0xc00c, 1, 1, 0, 4, socket.inet_aton('127.0.0.1')) * is_known
        connection.sendto(query[:2] + struct.pack('>5H', 0x8180, 1, is_known, 0, 0) + query[12:] + answer, self.client_address)


@pytest.fixture
def foreign_machine(tmp_path):
    """The variables on a machine whose name service module ends any process that loads it. There is no HOME."""
    run('cc', '-shared', '-nostdlib', '-o', tmp_path / 'libnss_trap.so.2', '-xc', '-',
        input='__attribute__((constructor)) static void load(void) { __builtin_trap(); }')
    files = {'nsswitch.conf': ''.join(f'{database}: trap files\n' for database in ('hosts', 'services', 'passwd', 'group')),
             'hosts': '127.0.0.1 localhost in-file.test\n', 'resolv.conf': 'nameserver 127.0.0.1\n'}
    with contextlib.ExitStack() as stack:
        for name, content in files.items():
            (tmp_path / name).write_text(content)
            stack.enter_context(mounted('--bind', tmp_path / name, f'/etc/{name}'))
        server = stack.enter_context(socketserver.UDPServer(('127.0.0.1', 53), NameServer))
        threading.Thread(target=server.serve_forever).start()
        stack.callback(server.shutdown)
        environment = {'LD_LIBRARY_PATH': str(tmp_path), 'LC_ALL': 'de_DE.ISO-8859-15'}
        assert subprocess.run(['getent', 'hosts', 'localhost'], env=environment, cwd=tmp_path).returncode < 0
        yield environment


@pytest.fixture
def node(tmp_path):
    with Node(EXECUTABLE, tmp_path / 'data') as started:
        started.start()
        yield started


@pytest.mark.parametrize(('host', 'status'), [('in-file.test', 0), ('in-dns.test', 0), ('unknown.test', 3), ('bücher.test', 3)])
def test_a_host_is_looked_up_without_a_module(node, foreign_machine, host, status):
    command = [EXECUTABLE, 'topic', 'list', f'--brokers={host}:{node.port}', f'--timeout={1 if status else 30}s']
    assert subprocess.run(command, env=foreign_machine).returncode == status


def test_the_home_directory_is_looked_up_without_a_module(node, foreign_machine):
    run(EXECUTABLE, 'reassign', 'wait', '--all', f'--brokers={node.bootstrap}', env=foreign_machine)


def calls_of(entry):
    """Expands one of systemd's groups."""
    if not entry.startswith('@'):
        return {entry}
    members = re.findall(r'^ +([@\w-]+)$', run('systemd-analyze', 'syscall-filter', entry), re.MULTILINE)
    return set().union(*map(calls_of, members))


@pytest.mark.parametrize('directory', ['plain', 'overlay'])
def test_cached_records_are_sent_without_a_copy_and_the_unit_allows_it(tmp_path, directory):
    for name in ('lower', 'upper', 'work', 'overlay', 'plain'):
        (tmp_path / name).mkdir()
    layers = ','.join(f'{name}dir={tmp_path / name}' for name in ('lower', 'upper', 'work'))
    with mounted('-t', 'overlay', '-o', layers, 'none', tmp_path / 'overlay'), Node(EXECUTABLE, tmp_path / directory / 'data') as node:
        # With -D the broker stays our child.
        node.launcher = ['strace', '-D', '-f', '-o', tmp_path / 'trace']
        node.start()
        load = [EXECUTABLE, 'bench', 'load', '--yes', f'--brokers={node.bootstrap}', '--warm-up=0s', '--operations=20']
        run(*load, '--batch=500', '--size=1024')
        run(*load, '--mode=fetch')
        node.stop()
    # An older strace knows cachestat only by its number.
    trace = (tmp_path / 'trace').read_text().replace('syscall_0x1c3', 'cachestat')
    calls = set(re.findall(r'^\d+ +(\w+)\(', trace, re.MULTILINE))
    assert 'sendfile' in calls or re.search('cachestat.*ENOSYS', trace)
    allowed, denied = (set().union(*map(calls_of, line.split())) for line in re.findall('SystemCallFilter=~?(.*)', UNIT.read_text()))
    assert calls <= allowed - denied
