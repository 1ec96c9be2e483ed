"""A standalone node whose disk is absent, new or given up. The directory /srv/disk stands in for the disk."""
import pytest
from fencepost_harness.waiting import until

from .machine import INSTALL, SETTINGS

pytestmark = pytest.mark.only_ours
DEFAULT = '/var/lib/fencepost'


def use_disk(machine, point='/srv/data', log_dirs=None, first=''):
    machine.edit(f'[Service]\nReadWritePaths={point}')
    machine.sh(f'''systemctl stop fencepost; install -d -o fencepost -g fencepost /srv/disk {point}
        {first}
        mount --bind /srv/disk {point}; echo log.dirs={log_dirs or point} >> {SETTINGS}
        systemctl start fencepost; fencepost topic create orders; fencepost produce orders tea''')


def has_its_records(machine):
    until('the start', machine.is_up)
    return machine.works('fencepost topic list | grep orders; fencepost consume orders --exit | grep tea')


def take_the_named_step(machine, pattern):
    machine.sh('rm ' + machine.refusal(pattern).split(' remove ')[1])


@pytest.mark.parametrize(('point', 'log_dirs', 'first'), [
    pytest.param('/srv/data', None, '', id='mount-point', marks=pytest.mark.quick),
    pytest.param('/srv/data', '/srv/data/kafka/logs', '', id='below-the-mount-point'),
    pytest.param('/srv/data', '/srv/link', 'ln -s data /srv/link', id='symbolic-link'),
    pytest.param('/srv/data', '/srv/data/a,/srv/data/b', '', id='two-directories'),
    pytest.param(DEFAULT, None, f'find {DEFAULT} -mindepth 1 -delete', id='default-directory'),
    pytest.param(DEFAULT, None, '', id='over-another-cluster'),
    pytest.param(DEFAULT, None, f'cp -a {DEFAULT}/. /srv/disk', id='over-an-old-copy', marks=pytest.mark.quick)])
def test_disk_not_mounted(machine, point, log_dirs, first):
    use_disk(machine, point, log_dirs, first)
    machine.boot()
    assert not machine.is_up()
    machine.refusal(f'not mounted at {point};')
    assert machine.sh(f'find {point} -mindepth 1 -newer {SETTINGS}') == ''
    machine.sh(f'mount --bind /srv/disk {point}')
    assert has_its_records(machine)


@pytest.mark.parametrize('absent', ['during', 'after'])
def test_upgrade_from_a_release_without_a_record(machine, absent):
    use_disk(machine)
    if absent == 'during':
        machine.sh('systemctl stop fencepost; umount /srv/data')
    machine.sh(f'rm -r /var/lib/fencepost-disks; {INSTALL} --reinstall')
    assert machine.is_up() == (absent == 'after')
    machine.boot()
    machine.refusal('mount')
    machine.sh('mount --bind /srv/disk /srv/data')
    assert has_its_records(machine)


def test_purge_and_install_without_the_disk(machine):
    use_disk(machine, DEFAULT)
    machine.sh(f'apt-get purge -qy fencepost; umount {DEFAULT}; {INSTALL}')
    machine.refusal('not mounted')


def test_a_first_start_waits_for_a_disk_in_fstab(machine):
    machine.sh(f'''install -d -o fencepost /srv/data; echo log.dirs=/srv/data >> {SETTINGS}
        echo tmpfs /srv/data tmpfs nofail,uid=$(id -u fencepost) >> /etc/fstab''')
    machine.edit('[Service]\nReadWritePaths=/srv/data')
    assert not machine.works('systemctl restart fencepost')
    machine.refusal('/etc/fstab')
    machine.sh('mount /srv/data')
    until('the start', machine.is_up)


@pytest.mark.parametrize(('directories', 'point'), [
    ('/srv/link/disk/log', '/srv/link/disk'), ('/srv/volumes/disk/log', '/srv/link/disk'), ('/srv/volumes/first,/srv/link/disk/log', '/srv/volumes/disk'),
])
def test_a_first_start_waits_for_a_disk_whose_mount_point_is_missing_behind_a_link(machine, directories, point):
    machine.sh(f'''install -d -o fencepost /srv/volumes; ln -s volumes /srv/link; echo log.dirs={directories} >> {SETTINGS}
        echo tmpfs {point} tmpfs nofail,X-mount.mkdir,uid=$(id -u fencepost) >> /etc/fstab''')
    machine.edit('[Service]\nReadWritePaths=/srv/volumes')
    assert not machine.works('systemctl restart fencepost')
    machine.refusal('/etc/fstab')
    machine.sh(f'test -z "$(ls /srv/volumes)"; mount {point}')
    until('the start', machine.is_up)


def test_systemd_waits_for_the_default_directory_in_fstab(machine):
    use_disk(machine, DEFAULT)
    # A file cannot be mounted on a directory, so the mount fails.
    machine.sh(f'echo /srv/disk {DEFAULT} none bind,nofail >> /etc/fstab; mv /srv/disk /srv/away; touch /srv/disk')
    machine.boot()
    assert not machine.is_up()
    machine.sh('rm /srv/disk; mv /srv/away /srv/disk; systemctl start fencepost')
    assert has_its_records(machine)


def test_a_disk_is_given_up(machine):
    use_disk(machine)
    machine.boot()
    machine.sh('cp -a /srv/disk/. /srv/data')
    take_the_named_step(machine, 'not mounted')
    assert has_its_records(machine)


def test_log_dirs_moves_off_the_disk(machine):
    use_disk(machine)
    machine.edit('[Service]\nReadWritePaths=/srv/moved')
    machine.sh(f'systemctl stop fencepost; cp -a /srv/data /srv/moved; echo log.dirs=/srv/moved >> {SETTINGS}')
    machine.boot()
    assert has_its_records(machine)


@pytest.mark.parametrize('purpose', ['new-start', 'restore'])
def test_an_empty_disk(machine, purpose):
    use_disk(machine)
    machine.sh('fencepost backup take /srv/store; chown -R fencepost /srv/store')
    machine.boot()
    machine.sh('mount -t tmpfs -o uid=$(id -u fencepost) tmpfs /srv/data')
    if purpose == 'restore':
        machine.sh('systemctl stop fencepost')
        machine.follow('Restore a backup on a new machine', STORE='/srv/store')
    else:
        take_the_named_step(machine, 'has no meta.properties')
    assert has_its_records(machine) == (purpose == 'restore')
