"""The broker's unit: starts, stops, reloads and its log."""
import json

import pytest
from fencepost_harness.ledger import LedgerWriter
from fencepost_harness.waiting import matches, until

from .machine import BROKER, SETTINGS

pytestmark = pytest.mark.only_ours


@pytest.mark.quick
def test_install(machine):
    machine.sh('systemctl is-enabled fencepost')
    assert machine.sh('systemd-analyze verify fencepost{,-backup,-controller}.service 2>&1') == ''
    machine.sh(f'cd /proc/{machine.show("MainPID")}; grep -P "Seccomp:\\t2" status; grep " / ro," mountinfo')
    with LedgerWriter(BROKER):
        machine.sh('fencepost doctor; fencepost bench produce --yes -n 20000 -z zstd; fencepost bench consume')


@pytest.mark.quick
def test_stop_kill_reboot(lab, machine):
    with LedgerWriter(BROKER) as ledger:
        machine.sh('systemctl stop fencepost; test ! -e /var/lib/fencepost/fencepost.journal; systemctl start fencepost; fencepost health')
        assert ledger.commits_within(90) and 'last_shutdown=clean' in machine.log()
        machine.sh('systemctl kill --kill-who main -s KILL fencepost')
        until('the restart', lambda: machine.show('NRestarts') == '1' and machine.is_up())
        assert ledger.commits_within(90)
        machine.boot()
        assert machine.is_up() and 'last_shutdown=clean' in machine.log()
    lab.note(str(ledger))


def test_watchdog(lab, machine):
    with LedgerWriter(BROKER) as ledger:
        machine.sh('systemctl kill -s STOP fencepost')
        until('the restart', lambda: machine.show('NRestarts') == '1' and machine.is_up())
    lab.note(str(ledger))


def test_late_address(machine):
    """systemd's default gives up after five starts."""
    assert not machine.works(f'echo listeners=PLAINTEXT://10.244.0.9:9092 >> {SETTINGS}; systemctl restart fencepost')
    until('twelve attempts', lambda: int(machine.show('NRestarts')) >= 12)
    machine.sh('ip address add 10.244.0.9/32 dev lo')
    until('the start', lambda: machine.works('fencepost health -b 10.244.0.9:9092'))


def test_reload(machine):
    """A setting is in force when the command returns."""
    for value in range(7654321, 7654331):
        machine.sh(f'''echo log.retention.ms={value} >> {SETTINGS}; systemctl reload fencepost
            fencepost config get --broker 1 log.retention.ms -o json | grep {value}''')
    assert machine.is_up() and machine.show('NRestarts') == '0'


@pytest.mark.quick
def test_reload_of_a_bad_file(machine):
    before = machine.show('MainPID')
    for mistake in ('echo log.retention.ms=soon >>', 'echo offsets.topic.replication.factor=3 >>', 'chown root', 'rm'):
        machine.sh(f'cp -a {SETTINGS} /srv/good; {mistake} {SETTINGS}')
        assert not machine.works('systemctl reload fencepost'), mistake
        machine.sh(f'mv /srv/good {SETTINGS}; systemctl reload fencepost')
    assert machine.is_up() and machine.show('MainPID') == before
    assert 'soon' in machine.journal('-u fencepost -p err')


def test_reload_of_a_bad_key_store(machine):
    machine.sh(f'''openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=localhost -keyout - > /srv/node.pem
        printf '%s\\n' listeners=PLAINTEXT://{BROKER},SSL://127.0.0.1:9094 ssl.keystore.type=PEM ssl.keystore.location=/srv/node.pem >> {SETTINGS}
        systemctl restart fencepost; systemctl reload fencepost; truncate -s 100 /srv/node.pem''')
    assert not machine.works('systemctl reload fencepost')
    assert machine.is_up()


@pytest.mark.quick
def test_errors_in_the_journal(machine):
    machine.sh(f'echo no.such.key=1 >> {SETTINGS}; echo FENCEPOST_LOG_FORMAT=json > /etc/default/fencepost; systemctl restart fencepost')
    warning = until('the warning', lambda: matches(machine.journal('-u fencepost -p warning..warning'), '.*no.such.key.*'))[0]
    assert json.loads(warning)['level'] == 'warn'
    assert 'last_shutdown' not in machine.journal('-u fencepost -p notice')
    assert not machine.works(f'echo log.retention.ms=later >> {SETTINGS}; systemctl restart fencepost')
    machine.refusal('later')
    # A service's script inherits JOURNAL_STREAM, but the file that it redirects to gets no priorities.
    assert machine.sh('systemd-run --wait sh -c "! fencepost serve /absent 2> /srv/log"; cat /srv/log').startswith('fencepost: ')
