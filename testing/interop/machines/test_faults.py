"""Java and librdkafka pipelines stay exact while the machines of a cluster fail. The history checker judges them.

Each fault begins on a whole cluster, and undoes itself. It is counted once its effect has been seen.
"""
import collections
import contextlib
import itertools
import json
import signal
import subprocess
import time

import pytest
from fencepost_harness.cluster import OFFSETS, STATE, ids
from fencepost_harness.librdkafka import AGAINST_STALLS
from fencepost_harness.machines import REQUEST_S, Machines
from fencepost_harness.network import CLIENTS
from fencepost_harness.session import create_internal_topics
from fencepost_harness.waiting import WAIT_S, equal, matches, until
from history.clients import GROUP, INPUT, OUTPUT, PARTITIONS
from history.prober import PROBED, VISIBLE_WITHIN_MS, Prober, note_ends
from history.test_history import RECOVERY_S
from power.test_application import TOPICS, Application
from power.worker import COMPACTED, EXPIRING

from .connections import HANDLES_MAX, fail_new_connections, gather_crowd
from .sickness import await_diagnosis, await_handover, deafen, freeze, kill_sidecar, mute, restart_shared_proxy, slow_disk, sparing
from .strains import STRAINS, saturate

pytestmark = pytest.mark.only_ours

SECONDS = 1800
# Every chore runs many times in a run, but half an hour of segments fits on the disks.
CHORES = ('log.retention.check.interval.ms=1000', 'log.segment.delete.delay.ms=1000', 'log.cleaner.backoff.ms=5000', 'log.roll.ms=30000')
SEGMENT_MS = {INPUT: 60_000, OUTPUT: 60_000, PROBED: 60_000, EXPIRING: 5000, COMPACTED: 10_000}
# Longer than a broker's session, so that some faults outlast it.
HOLD_MAX_S = 12
HANDOVER = 'fencepost.cluster.handover=true'
KEPT = list(itertools.product((INPUT, OUTPUT, PROBED), PARTITIONS))


class Trial(Application):
    """The cluster, its clients, and what has happened to them."""

    topics = tuple(SEGMENT_MS)
    feeding_pause_s = 0.15
    cluster_class = Machines

    def __init__(self, lab, *settings, java=(), handles_max=None):
        self.cluster = cluster = self.cluster_class(lab, *CHORES, *settings, java=java, handles_max=handles_max)
        self.longest_waits_s = {}
        self.seen = collections.Counter()
        create_internal_topics(cluster)
        orders = itertools.cycle(itertools.permutations(cluster.brokers))
        for topic in self.topics:
            configs = [config for config in TOPICS.get(topic, ()) if not config.startswith('segment.ms')]
            cluster.create(topic, [next(orders)[::-1] for _ in PARTITIONS], *configs, *self.segment_configs(topic))
        # With their default timeouts, the clients would spend most of the run waiting for silent machines.
        timeout_ms = REQUEST_S * 1000
        (lab.folder / 'java.properties').write_text('\n'.join(['security.protocol=SSL', *cluster.trust, f'request.timeout.ms={timeout_ms}']))
        (lab.folder / 'librdkafka.json').write_text(json.dumps({
            'security.protocol': 'SSL', 'ssl.ca.location': str(cluster.ca), 'socket.timeout.ms': timeout_ms,
            'socket.connection.setup.timeout.ms': timeout_ms, 'topic.metadata.refresh.interval.ms': timeout_ms, 'reconnect.backoff.max.ms': 1000,
            # The last broker that librdkafka knows of may be the one that stays away.
            'metadata.recovery.strategy': 'rebootstrap', **AGAINST_STALLS}))
        self.prober = Prober(cluster, lab.folder)
        lab.defer(self.prober.close)
        super().__init__(lab, {GROUP: 'librdkafka', 'java-copiers': 'java'}, cluster.brokers, self.find_leader)

    def segment_configs(self, topic):
        return [f'segment.ms={SEGMENT_MS[topic]}']

    def find_leader(self, topic, index):
        leader = self.cluster.entry().partitions(topic)[index].leader
        assert leader >= 0, f'{topic}-{index} has no leader'
        return self.cluster.node(leader)

    def shuffled(self):
        """A Java broker comes last, so it is neither the victim nor the witness."""
        return sorted(self.random.sample(self.nodes, len(self.nodes)), key=lambda node: node.is_java)

    def hold(self):
        time.sleep(self.random.uniform(0, HOLD_MAX_S))

    def count(self, what):
        print(f'{time.strftime("%T", time.gmtime())}   {what}', flush=True)
        self.seen[what] += 1

    def end(self, topic, index):
        with self.leader(topic, index).connect() as client:
            return note_ends(self.history, client, topic, index)

    def ends(self):
        """The last stable offsets, which the checker also gets."""
        return until('the ends', lambda: {place: self.end(*place) for place in KEPT})

    def await_out_of_sync(self, victim, witness):
        """Waits until a broker has left the ISRs of the output, and so leads none of it."""
        until(f'broker {victim.id} to leave the ISRs', lambda: equal([it for it in witness.partitions(OUTPUT) if victim.id in it.isr], []))

    def recover(self):
        """Starts what is down. Then the ISRs must become whole, every client must go on, and readers must get past all that was written."""
        self.cluster.start(*self.cluster.controllers, *self.nodes)
        until('a quorum', self.cluster.active_controller)
        self.cluster.await_in_sync()
        written = until('the ends', lambda: {(topic, index): self.leader(topic, index).offset(topic, partition=index) for topic, index in KEPT})
        self.await_new_commits()

        def has_passed():
            self.replace_ended_workers()
            self.prober.check_running()
            for client in (self.feeder, self.follower):
                if client.process.poll() is not None:
                    raise RuntimeError(f'{client.name} has ended; see its log in {self.lab.folder}')
            return equal([place for place in KEPT if self.end(*place) <= written[place]], [])
        until('the last stable offsets to move', has_passed, RECOVERY_S)
        # Otherwise the next victim might lead nothing.
        self.cluster.elect_preferred()
        self.cluster.await_in_sync()

    def endure(self, faults, seconds):
        """Plays all faults in a random order, again and again. The first pass is always whole."""
        if chosen := self.lab.options.faults:
            named = {fault.__name__: fault for fault in faults}
            faults = [named[name] for name in chosen.split(',')]
        began = time.monotonic()
        passes = (self.random.sample(faults, len(faults)) for _ in itertools.count())
        try:
            for played, fault in enumerate(itertools.chain.from_iterable(passes)):
                if played >= len(faults) and time.monotonic() > began + seconds:
                    break
                brokers = self.shuffled()
                print(f'{time.strftime("%T", time.gmtime())} {fault.__name__} {ids(brokers)}', flush=True)
                # The clients have just followed an election.
                self.await_new_commits()
                fault(self, *brokers)
                self.recover()
        finally:
            self.lab.note(f'{played} faults in {time.monotonic() - began:.0f} s')
            for what, times in sorted(self.seen.items()):
                self.lab.note(f'{times:4} × {what}')
            for what, seconds in self.longest_waits_s.items():
                self.lab.note(f'two commits of each pipeline took at most {seconds:.1f} s during a {what}')

    def compare(self):
        """Returns the bytes in which the replicas are equal."""
        return self.cluster.compare(INPUT, OUTPUT, PROBED)

    def check(self):
        self.prober.finish()
        assert self.prober.probed
        # A Java coordinator confirms a commit before it is visible.
        super().check(*() if any(node.is_java for node in self.nodes) else ('--visible-within-ms', str(VISIBLE_WITHIN_MS)))
        cluster = self.cluster
        cluster.await_in_sync()
        cluster.await_stable()
        cluster.fencepost(f'txn hanging --command-config {self.lab.folder}/java.properties')
        assert not [line for node in self.nodes for line in node.events('txn.hanging_detected')]
        size = self.compare()
        # Each replica cleans at its own time, so only the ends of these must be equal.
        for topic in (COMPACTED, EXPIRING, STATE, OFFSETS):
            for index in range(len(cluster.entry().partitions(topic))):
                until(f'equal ends of {topic}-{index}', lambda: len({node.log_end(topic, index) for node in self.nodes}) == 1)
        replaced = len(list(self.lab.folder.glob('copy-*.jsonl'))) - len(self.groups)
        self.lab.note(f'{self.prober.probed} commits were visible at once; replicas equal in {size:,} bytes; {replaced} workers were replaced')


def kill(trial, victim, *_):
    assert victim.end() == -signal.SIGKILL
    victim.start()
    trial.count('kill of a broker, restarted at once')


def kill_for_long(trial, victim, witness, _):
    victim.kill()
    trial.await_out_of_sync(victim, witness)
    trial.await_new_commits()
    trial.hold()
    trial.count('kill of a broker, restarted late')


def kill_during_start(trial, victim, *_):
    victim.kill()
    victim.spawn()
    time.sleep(trial.random.uniform(0, 1))
    assert victim.end() == -signal.SIGKILL, victim.tail()
    trial.count('kill of a broker, and again as it starts')


def kill_all(trial, *brokers):
    for node in brokers:
        assert node.end() == -signal.SIGKILL
    trial.count('kill of all brokers')


def kill_with_workers(trial, victim, *_):
    """A worker that survives repeats its commit, which would mend a torn transaction. Its successor aborts instead."""
    for process in (victim, *trial.workers.values()):
        process.kill()
    trial.count('kill of a broker and both workers')


def stop(trial, victim, *_):
    victim.stop()
    trial.count('SIGTERM to a broker')


def kill_controller(trial, *_):
    assert until('a quorum', trial.cluster.active_controller).end() == -signal.SIGKILL
    trial.count('kill of the active controller, restarted at once')


def kill_controller_and_broker(trial, victim, witness, _):
    """The broker dies while no controller can fence it."""
    until('a quorum', trial.cluster.active_controller).kill()
    victim.kill()
    trial.await_out_of_sync(victim, witness)
    trial.await_new_commits()
    trial.count('kill of the active controller and a broker, restarted late')


def cut_power_of_broker(trial, victim):
    committed = trial.ends()
    victim.cut_power(trial.random)
    if any(victim.log_end(*place) < committed[place] for place in KEPT):
        trial.count('broker whose segments lacked committed records after a power cut')


def cut_power(trial, victim, *_):
    cut_power_of_broker(trial, victim)
    victim.start()
    trial.count('power cut of a broker, restarted at once')


def cut_power_for_long(trial, victim, witness, _):
    cut_power_of_broker(trial, victim)
    trial.await_out_of_sync(victim, witness)
    trial.await_new_commits()
    trial.count('power cut of a broker, restarted late')


def cut_power_of_eligible_leader(trial, victim, keeper, stale):
    """Two replicas are eligible to lead, and the one that has lost its tail returns first. It must wait for the other."""
    stale.kill()
    trial.await_out_of_sync(stale, keeper)
    trial.await_new_commits()
    committed = trial.ends()
    if trial.random.random() < 0.5:
        victim.cut_power(trial.random, writes_back=False)
        trial.cluster.await_fenced(victim)
        keeper.kill()
    else:
        keeper.kill()
        trial.cluster.await_fenced(keeper)
        victim.cut_power(trial.random, writes_back=False)
    lost = [place for place in KEPT if victim.log_end(*place) < committed[place]]
    trial.cluster.start(victim, stale)
    trial.cluster.await_fenced(keeper)
    led = [(topic, index) for topic, index in lost if victim.partitions(topic)[index].leader >= 0]
    assert not led, f'a replica leads without committed records: {led}'
    trial.hold()
    trial.count(f'power cut of an eligible leader, which lost {"committed records" if lost else "nothing"}')


def black_out(trial, brokers, restored=None):
    machines = [*brokers, *trial.cluster.controllers]
    for node in machines:
        node.pause()
    for node in machines:
        node.cut_power(trial.random, goes_back=node is restored)


def cut_all_power(trial, *brokers):
    black_out(trial, brokers)
    trial.count('power cut of all six machines')


def cut_all_power_and_two_return(trial, absent, *returning):
    """If the absent broker was among the last two in sync, the operator elects what `doctor` names. The two have every record."""
    black_out(trial, [absent, *returning])
    trial.cluster.start(*trial.random.sample(trial.cluster.controllers, 2), *returning)
    trial.cluster.await_fenced(absent)
    options = ['-b', returning[0].bootstrap, '--command-config', trial.lab.folder / 'java.properties']

    def is_served():
        report = subprocess.run([trial.cluster.executable, 'doctor', *options], capture_output=True, text=True, timeout=2 * WAIT_S)
        if f'start broker {absent.id}; or' in report.stdout + report.stderr:
            subprocess.run([trial.cluster.executable, 'leader', 'elect', '--all', '--unclean', '--yes', *options], check=True, timeout=2 * WAIT_S)
            trial.count('unclean election after a power cut of all six machines')
        return matches(report.stdout, '^partitions +\\w+ +0 offline')
    until('all partitions to be served', is_served)
    trial.await_new_commits()
    trial.ends()
    trial.count('power cut of all six machines, and commits on two brokers and two controllers')


def outdate_snapshot(trial, victim):
    """Takes a snapshot of a broker's disk, and returns the ends of what has been committed some time later."""
    victim.disk.take_snapshot()
    trial.cluster.await_in_sync()
    trial.await_new_commits()
    return trial.ends()


def count_snapshot(trial, victim, committed, what):
    assert any(victim.log_end(*place) < committed[place] for place in KEPT), 'the snapshot lacks nothing'
    trial.count(f'disk that went back to a snapshot {what}')


def restore_snapshot(trial, victim, *_):
    committed = outdate_snapshot(trial, victim)
    victim.cut_power(trial.random, goes_back=True)
    count_snapshot(trial, victim, committed, 'while the others served')


def restore_snapshot_of_eligible_leader(trial, victim, keeper, stale):
    """The broker returns before the only other replica that has every record."""
    victim.disk.take_snapshot()
    trial.cluster.await_in_sync()
    stale.stop()
    trial.await_new_commits()
    committed = trial.ends()
    victim.cut_power(trial.random, goes_back=True)
    trial.cluster.await_fenced(victim)
    keeper.stop()
    count_snapshot(trial, victim, committed, 'and returned before the other eligible leader')
    trial.cluster.start(victim, stale)
    trial.hold()


def restore_snapshot_after_blackout(trial, victim, *others):
    """The three brokers lose their power, and the restored one is fenced last, so the controller elects it."""
    committed = outdate_snapshot(trial, victim)
    for node in others:
        node.cut_power(trial.random)
    for node in others:
        trial.cluster.await_fenced(node)
    victim.cut_power(trial.random, goes_back=True)
    count_snapshot(trial, victim, committed, 'as the last leader of all partitions')
    victim.start()
    trial.hold()


def restore_snapshot_with_all_power(trial, victim, *others):
    committed = outdate_snapshot(trial, victim)
    black_out(trial, [victim, *others], restored=victim)
    count_snapshot(trial, victim, committed, 'in a power cut of all six machines')


@contextlib.contextmanager
def partition(victim, others, clients=False):
    victim.link.drop_packets_to([node.host for node in others] + [CLIENTS] * clients)
    for node in others:
        node.link.drop_packets_to([victim.host])
    yield
    for node in (victim, *others):
        node.link.mend()


def isolate_broker(trial, victim, *others):
    with partition(victim, [*others, *trial.cluster.controllers], clients=True):
        trial.await_out_of_sync(victim, others[0])
        trial.await_new_commits()
    trial.count('partition of a broker from everyone')


def isolate_broker_with_clients(trial, victim, *others):
    """Clients still reach a leader that does not know it is deposed."""
    with partition(victim, [*others, *trial.cluster.controllers]):
        trial.await_out_of_sync(victim, others[0])
        trial.hold()
        trial.await_new_commits()
    trial.count('partition of a broker from all nodes, but not from clients')


def part_from_controllers(trial, victim, witness, _):
    with partition(victim, trial.cluster.controllers):
        trial.await_out_of_sync(victim, witness)
        trial.await_new_commits()
        await_diagnosis(trial, witness, f'broker {victim.id}: .* was deposed')
    trial.count('partition of a broker from the controllers')


def part_from_brokers(trial, victim, *others):
    with sparing(trial, *others), partition(victim, others):
        until('the ISRs to shrink', lambda: all(len(state.isr) < len(state.replicas) for state in victim.partitions(INPUT)))
        await_handover(victim, others[0])
        trial.await_new_commits()
    trial.count('partition of a broker from the other brokers')


def isolate_controller(trial, *brokers):
    victim = until('a quorum', trial.cluster.active_controller)
    others = [node for node in trial.cluster.controllers if node is not victim]
    with partition(victim, [*others, *brokers]):
        until('another active controller', lambda: trial.cluster.active_controller(*others) is not victim)
        trial.hold()
        trial.await_new_commits()
    trial.count('partition of the active controller from everyone')


def fill_disk(trial, victim, witness, _):
    def has_left():
        # Retention frees a little all the time.
        victim.disk.add_ballast()
        return any(victim.id not in state.isr for state in witness.partitions(OUTPUT))
    until(f'broker {victim.id} to leave an ISR', has_left)
    trial.await_new_commits()
    trial.hold()
    victim.disk.remove_ballast()
    trial.count('full disk')


def freeze_disk(trial, victim, witness, _):
    with victim.disk.frozen():
        trial.await_out_of_sync(victim, witness)
        trial.await_new_commits()
    trial.count('frozen disk')


def reassign(trial, victim, *others):
    """A broker loses a partition of each topic, and copies it again. Some broker is killed meanwhile."""
    cluster = trial.cluster
    orders = {(topic, trial.random.choice(PARTITIONS)): trial.shuffled() for topic in (*trial.topics, STATE, OFFSETS)}
    for place in orders:
        cluster.place(*place, *others, elect=False)
    trial.await_new_commits()
    with victim.connect() as client:
        for place, order in orders.items():
            client.reassign(*place, ids(order))
    trial.random.choice(trial.nodes).restart()
    for place, order in orders.items():
        cluster.await_state(*place, replicas=order, isr=order)
    trial.count(f'reassignment of {len(orders)} partitions away and back, with a kill')


@pytest.mark.check('faults of machines on default settings')
@pytest.mark.scenario('defaults')
def test_every_fault_on_default_settings(lab):
    trial = Trial(lab)
    trial.endure([kill, kill_for_long, kill_during_start, kill_all, kill_with_workers, stop, kill_controller, kill_controller_and_broker,
                  cut_power, cut_power_for_long, cut_all_power, cut_all_power_and_two_return,
                  restore_snapshot, restore_snapshot_of_eligible_leader, restore_snapshot_after_blackout, restore_snapshot_with_all_power,
                  isolate_broker, isolate_broker_with_clients, part_from_controllers, isolate_controller,
                  fill_disk, freeze_disk, reassign, restart_shared_proxy, freeze, saturate], seconds(lab))
    trial.check()


@pytest.mark.check('sick brokers hand over')
@pytest.mark.scenario('handover')
def test_sick_brokers_hand_over(lab):
    trial = Trial(lab, HANDOVER)
    trial.endure([kill, cut_power, part_from_brokers, deafen, mute, kill_sidecar, slow_disk], seconds(lab) / 6)
    trial.check()


@pytest.mark.check('live brokers lose nothing with handover={handover}')
@pytest.mark.scenario('strained')
@pytest.mark.parametrize('handover', ['true', 'false'])
def test_live_brokers_lose_nothing(lab, handover):
    trial = Trial(lab, f'fencepost.cluster.handover={handover}')
    # The last fault puts no record at stake, so the handover must still come.
    trial.endure([*STRAINS, deafen] if handover == 'true' else STRAINS, seconds(lab) / 6)
    trial.check()


@pytest.mark.check('new connections fail')
@pytest.mark.scenario('connections')
def test_failing_connections(lab):
    trial = Trial(lab, HANDOVER, handles_max=HANDLES_MAX)
    trial.endure([fail_new_connections, gather_crowd, kill], seconds(lab))
    trial.check()


@pytest.mark.check('new connections fail, on Apache Kafka')
@pytest.mark.scenario('connections-on-kafka')
def test_failing_connections_on_kafka(lab):
    """The control for the waits that the previous test notes."""
    Trial(lab, java=[1, 2, 3]).endure([fail_new_connections, gather_crowd], seconds(lab) / 6)


@pytest.mark.check('sick brokers beside a Java broker')
@pytest.mark.scenario('beside-java')
def test_sick_brokers_beside_a_java_broker(lab):
    trial = Trial(lab, HANDOVER, java=[3])
    trial.endure([kill_for_long, part_from_controllers, deafen, mute, kill_sidecar, restart_shared_proxy, slow_disk, freeze], 0)
    trial.check()


@pytest.mark.check('power cuts of one machine with page-cache')
@pytest.mark.scenario('page-cache')
def test_power_cuts_with_page_cache(lab):
    trial = Trial(lab, 'fencepost.durability=page-cache')
    trial.endure([kill, kill_all, cut_power, cut_power_for_long, cut_power_of_eligible_leader], seconds(lab) / 6)
    trial.check()
    assert any('committed records' in what for what in trial.seen), 'no cut has lost anything, so this test has shown nothing'


@pytest.mark.check('a leader without its tail is noticed')
@pytest.mark.scenario('control')
def test_an_unclean_election_is_noticed(lab):
    trial = Trial(lab, 'fencepost.durability=page-cache', 'unclean.leader.election.enable=true')
    with pytest.raises(AssertionError, match='leads without committed records'):
        cut_power_of_eligible_leader(trial, *trial.shuffled())


def seconds(lab):
    return SECONDS if lab.seconds is None else lab.seconds
