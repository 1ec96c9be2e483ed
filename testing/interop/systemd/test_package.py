"""Upgrading and removing the package, and the backup's unit."""
import shutil

import pytest
from fencepost_harness.ledger import LedgerWriter
from fencepost_harness.waiting import until

from .machine import BACKUP, BROKER, INSTALL, SETTINGS

pytestmark = pytest.mark.only_ours


def start_backup(machine):
    machine.sh(f'''install -m 600 /dev/stdin /etc/default/{BACKUP} <<< $'FENCEPOST_BACKUP_STORE=/srv/store\\nFENCEPOST_BROKERS={BROKER}'
        install -d -o fencepost /srv/store''')
    machine.edit('[Unit]\nRequiresMountsFor=/srv/store\n[Service]\nReadWritePaths=/srv/store', BACKUP)
    machine.sh(f'systemctl enable --now {BACKUP}')
    await_point(machine)


def await_point(machine):
    def count():
        machine.sh('fencepost topic create tick --if-not-exists; fencepost produce tick tock')
        return int(machine.sh('fencepost backup list /srv/store -o ndjson | wc -l'))
    before = count()
    until('a point', lambda: count() > before)


def test_reinstall(machine):
    with LedgerWriter(BROKER):
        before = machine.show('MainPID')
        machine.sh(f'echo num.partitions=5 >> {SETTINGS}; {INSTALL} --reinstall; grep num.partitions=5 {SETTINGS}')
        assert machine.is_up() and machine.show('MainPID') != before and 'last_shutdown=clean' in machine.log()


@pytest.mark.quick
def test_an_upgrade_starts_no_disabled_unit(machine):
    machine.sh('systemctl disable --now fencepost')
    for upgrade in (f'{INSTALL} --reinstall', f'apt-get remove -qy fencepost; {INSTALL}'):
        machine.sh(upgrade)
        assert machine.show('ActiveState', 'fencepost{,-backup,-controller}').split() == ['inactive'] * 3
        assert machine.show('UnitFileState', 'fencepost{,-backup,-controller}').split() == ['disabled'] * 3


def test_reinstall_with_a_backup(machine):
    start_backup(machine)
    before = machine.show('MainPID', BACKUP)
    machine.sh(f'{INSTALL} --reinstall')
    assert machine.show('MainPID', BACKUP) not in ('0', before)
    machine.boot()
    await_point(machine)


@pytest.mark.parametrize('target', ['same', pytest.param('new', marks=pytest.mark.quick)])
def test_backup_and_restore(machine, new_machine, target):
    with LedgerWriter(BROKER) as ledger:
        start_backup(machine)
    # The next point may have begun before the last commit.
    await_point(machine)
    await_point(machine)
    machine.sh(f'systemctl stop {BACKUP} fencepost; fencepost backup verify /srv/store')
    if target == 'new':
        store = machine.root / 'srv/store'
        machine = new_machine()
        shutil.copytree(store, machine.root / 'srv/store')
        machine.sh('chown -R fencepost /srv/store')
    machine.follow('Prepare a new machine')
    machine.follow('Restore a backup on a new machine', STORE='/srv/store')
    machine.sh('fencepost txn hanging')
    ledger.check()


def test_a_new_machine_takes_a_first_administrator(machine):
    machine.follow('Prepare a new machine')
    machine.sh(f'''runuser -u fencepost -- fencepost format --config {SETTINGS} --add-scram 'SCRAM-SHA-512=[name=alice,password=tea]'
        systemctl enable --now fencepost; fencepost user list | grep alice''')


def test_remove_and_purge(machine):
    with LedgerWriter(BROKER) as ledger:
        pass
    machine.sh(f'apt-get remove -qy fencepost; test -z "$(pgrep -u fencepost)"; {INSTALL}; fencepost health')
    machine.sh(f'apt-get purge -qy fencepost; test -z "$(pgrep -u fencepost; find /etc -name "fencepost*")"; {INSTALL}')
    ledger.check()
    machine.sh(f'apt-get purge -qy fencepost; rm -r /var/lib/fencepost; {INSTALL}; fencepost health')


def test_purge_with_a_backup(machine):
    start_backup(machine)
    machine.sh('apt-get purge -qy fencepost')
    assert not machine.works('pgrep -u fencepost')
