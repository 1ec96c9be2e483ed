"""`fencepost reassign wait` finishes what `--no-wait` has begun."""
import json
import subprocess

import pytest
from fencepost_harness.waiting import WAIT_S, equal, until

pytestmark = pytest.mark.only_ours
RATE = 'leader.replication.throttled.rate'
LISTS = 'leader.replication.throttled.replicas', 'follower.replication.throttled.replicas'


def test_a_wait_restores_throttles_and_outlasts_a_restart(lab, monkeypatch):
    monkeypatch.setenv('XDG_STATE_HOME', str(lab.folder))
    cluster = lab.cluster()
    first, second = cluster.broker(1), cluster.broker(2, formatted=False)
    disks = {second.folder / 'a', second.folder / 'b'}
    second.set('log.dirs=' + ','.join(map(str, disks)))
    second.format()
    cluster.start(first, second)
    cluster.fencepost(f'config set --broker 1 {RATE}=5000000')
    for topic, entries in [('all', '*'), ('listed', '0:1')]:
        restore(lab, cluster, topic, entries)
    restart(lab, cluster, disks)


@pytest.mark.newest
@pytest.mark.leaves_no_replicas('it writes no record')
def test_an_emptied_broker_is_told_from_a_stopped_one(lab, monkeypatch):
    monkeypatch.setenv('XDG_STATE_HOME', str(lab.folder))
    cluster = lab.cluster()
    first, second = cluster.broker(1), cluster.broker(2)
    cluster.start(first, second)
    cluster.create('last', [[first]])

    # Each command reads the metadata before the move, and the first broker's disk after it.
    proxy = lab.proxy(first.port, advertise=True)
    hold = proxy.hold('DescribeLogDirs')
    commands = [lab.spawn([cluster.executable, 'reassign', *verb.split(), '--timeout', f'{WAIT_S}s', '-b', proxy.bootstrap], stderr=subprocess.PIPE)
                for verb in ('wait --all', 'status', 'cancel --all')]
    until('the requests', lambda: len(hold.caught) >= len(commands))
    cluster.place('last', 0, second)
    until('an empty broker', lambda: first.replica('last') is None)
    hold.release()
    for command in commands:
        _, said = command.communicate(timeout=WAIT_S)
        assert command.returncode == 0 and 'has not answered' not in said, said

    second.stop()
    cluster.await_state('last', leader=None)
    done = subprocess.run([cluster.executable, 'reassign', 'wait', '--all', '-b', first.bootstrap], capture_output=True, text=True, timeout=WAIT_S)
    assert done.returncode == 3 and 'broker 2 has not answered' in done.stderr, done


def throttles(cluster, topic):
    found = (json.loads(cluster.fencepost(f'config get {it} --changed -o json')) for it in (f'--topic {topic}', '--broker 1', '--broker 2'))
    return [{it['name']: it['value'] for it in view['data']['configs'] if 'throttled' in it['name']} for view in found]


def restore(lab, cluster, topic, entries):
    cluster.create(topic, [[cluster.node(1)]], *(f'{key}={entries}' for key in LISTS))
    plan = lab.folder / 'plan.json'
    plan.write_text(json.dumps({'partitions': [{'topic': topic, 'partition': 0, 'replicas': [2]}]}))
    cluster.fencepost(f'reassign run {plan} --throttle 1MiB --no-wait --yes')
    until('the throttle', lambda: equal([it.get(RATE) for it in throttles(cluster, topic)[1:]], ['1048576'] * 2))
    cluster.fencepost('reassign wait --all')
    until('the earlier throttles', lambda: equal(throttles(cluster, topic), [dict.fromkeys(LISTS, entries), {RATE: '5000000'}, {}]))


def restart(lab, cluster, disks):
    first, second = cluster.node(1), cluster.node(2)
    cluster.create('big', [[second, first]])
    subprocess.run([cluster.executable, 'produce', 'big', '-b', first.bootstrap], input=(b'x' * 900_000 + b'\n') * 30, check=True)
    [other] = disks - {second.replica('big').parent}
    cluster.fencepost(f'log-dir move big/0 --broker 2 --to {other} --throttle 1KiB --no-wait')
    log = lab.folder / 'wait.log'
    with log.open('w') as output:
        waiting = lab.spawn([cluster.executable, 'reassign', 'wait', '--all', '-b', first.bootstrap], stdout=output, stderr=output)
    second.stop()
    until('a warning', lambda: 'cannot end until broker 2 is back' in log.read_text())
    second.start()
    assert waiting.poll() is None
    cluster.fencepost('reassign cancel --all --yes')
    assert waiting.wait(WAIT_S) == 1 and 'big/0 did not arrive' in log.read_text()
