"""A PostgreSQL server from conda-forge, with logical replication."""
import os
import shutil
import signal
import tempfile

from . import programs, shell
from .lab import Lab
from .process import new_port
from .waiting import until

VERSION = '17.6'
USER = 'shop'


class PostgreSQL:
    """Runs until the end of the test. With the environment `variables`, `psql` connects to it."""

    def __init__(self, lab: Lab) -> None:
        tools = programs.conda('postgresql', VERSION)
        self.port = new_port()
        self.variables = {'PATH': f'{tools}:{os.environ["PATH"]}', 'PGHOST': '127.0.0.1', 'PGPORT': str(self.port), 'PGUSER': USER, 'PGDATABASE': 'postgres'}
        # PostgreSQL refuses to run as root, and another user may be unable to enter the build directory.
        unprivileged = ['unshare', '--map-user=65534'] if os.geteuid() == 0 else []
        folder = tempfile.mkdtemp()
        lab.defer(lambda: shutil.rmtree(folder))
        lab.run([*unprivileged, tools / 'initdb', '--no-sync', '--auth=trust', '--encoding=UTF8', f'--username={USER}', folder])
        server = lab.spawn([*unprivileged, tools / 'postgres', '-D', folder, '-h', '127.0.0.1', '-p', self.port, '-k', folder, '-c', 'wal_level=logical'])
        lab.defer(server.wait)
        lab.defer(lambda: server.send_signal(signal.SIGQUIT))
        until('PostgreSQL', lambda: self.sql('select 1'))

    def sql(self, statements: str) -> str:
        """Runs the statements in one transaction, and returns what they print."""
        return shell.sh('psql -Atc "$(cat)"', statements, shell.LIMIT_S, **self.variables)
