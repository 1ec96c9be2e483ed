"""Other users can read nothing that a node writes, and a group that shares a directory can use all of it (needs root)."""
import os
import pathlib
import shutil
import subprocess
import tempfile

import pytest
from fencepost_harness.process import Node, new_port
from fencepost_harness.waiting import equal, until

pytestmark = [pytest.mark.only_ours, pytest.mark.skipif(os.geteuid() != 0, reason='it needs root')]

# None of these ids needs an account. All users have the primary group `EVERYONE`, as with the group `users`.
ALICE, BOB, STRANGER, EVERYONE, BROKERS = 61001, 61002, 61003, 61100, 61200
TIERS = ['remote.log.storage.system.enable=true', 'remote.log.manager.task.interval.ms=200', 'log.retention.check.interval.ms=200']


class Machine:
    """A folder that all users can enter, with the executable."""

    def __init__(self, lab):
        self.lab, self.root = lab, pathlib.Path(tempfile.mkdtemp())
        lab.defer(lambda: shutil.rmtree(self.root))
        self.root.chmod(0o755)
        self.executable = shutil.copy(lab.executable, self.root)

    def directory(self, name, owner, group, mode):
        path = self.root / name
        path.mkdir()
        os.chown(path, owner, group)
        path.chmod(mode)
        return path

    def options(self, user, umask=0o022):
        return {'user': user, 'group': EVERYONE, 'extra_groups': [] if user == STRANGER else [BROKERS], 'umask': umask, 'cwd': self.root}

    def start(self, user, data, store, umask=0o022):
        settings = [*TIERS, f'fencepost.remote.log.store={store}']
        node = self.lab.adopt(Node(self.executable, data, *settings, port=new_port(), log=self.lab.folder / f'{user}.log'))
        node.options = self.options(user, umask)
        node.start()
        return node

    def run(self, user, *words):
        return self.lab.run([self.executable, *words], env={'HOME': '/nonexistent'}, **self.options(user))

    def fill(self, node):
        """Writes a record, and waits until only the store has it."""
        with node.connect() as client:
            if not (node.data / 't-0').exists():
                client.create_topic('t', [[1]], 'remote.storage.enable=true', 'local.retention.ms=200')
            until('the topic', lambda: client.list_offset('t') >= 0)
            end = client.produce('t', 0, b'secret') + 1
            until('the upload', lambda: min(path.name for path in node.data.glob('t-0/*.log')) == f'{end:020}.log')

    def readable(self, *directories):
        """The files that the stranger can open, also without a listing."""
        files = [str(path) for directory in directories for path in directory.rglob('*') if path.is_file()]
        assert len(files) >= len(directories)
        script = 'for file; do test -r "$file" && echo "$file"; done; true'
        return subprocess.run(['sh', '-c', script, 'sh', *files], check=True, capture_output=True, text=True, **self.options(STRANGER)).stdout.split()


def open_to_all(*directories):
    """Gives everything the modes that Kafka and release 0.11.0 leave."""
    for directory in directories:
        for path in [directory, *directory.rglob('*')]:
            path.chmod(0o755 if path.is_dir() else 0o644)


def test_directories_that_existed(lab):
    machine = Machine(lab)
    everything = data, store, backup, restored = [machine.directory(name, ALICE, EVERYONE, 0o755) for name in ('data', 'store', 'backup', 'restored')]
    node = machine.start(ALICE, data, store)
    machine.fill(node)
    machine.run(ALICE, 'backup', 'take', backup, '-b', node.bootstrap)
    machine.run(ALICE, 'backup', 'restore', backup, '--data', restored)
    node.stop()
    assert machine.readable(*everything) == []

    open_to_all(data, store, backup)
    notes = store / 'notes'
    notes.touch(0o644)
    node = machine.start(ALICE, data, store)
    machine.run(ALICE, 'backup', 'take', backup, '-b', node.bootstrap)
    node.stop()
    assert machine.readable(*everything) == [str(notes)]


@pytest.mark.parametrize('mode, below, umask', [(0o2775, '', 0o022), (0o2777, 'data', 0o022), (0o770, '', 0o077), (0o775, '', 0o022), (0o770, 'data', 0o022)])
def test_the_user_changes_within_the_group(lab, mode, below, umask):
    """As with a pod's volume, root owns the directories, so their own modes stay."""
    machine = Machine(lab)
    volume, store = (machine.directory(name, 0, BROKERS, mode) for name in ('volume', 'store'))
    for count, user in enumerate([ALICE, BOB, ALICE], 1):
        node = machine.start(user, volume / below, store, umask)
        machine.fill(node)
        with node.connect() as client:
            until('all records', lambda: equal(client.read('t'), [b'secret'] * count))  # noqa: B023
        node.kill() if user == BOB else node.stop()
        assert machine.readable(volume, store) == []
