"""The trial of test_faults.py with tiered topics on SeaweedFS, which listens at the address of the clients."""
import itertools
import shutil
import signal

import pytest
from fencepost_harness import seaweedfs, tiering
from fencepost_harness.bucket import environment
from fencepost_harness.client import Refused, check
from fencepost_harness.machines import Machines
from fencepost_harness.network import CLIENTS
from fencepost_harness.process import Node, new_port
from fencepost_harness.session import RETRIABLE, Producer, Session
from fencepost_harness.waiting import equal, until
from history.clients import INPUT, PARTITIONS
from history.prober import PROBED
from power.worker import COMPACTED, EXPIRING

from . import test_faults as faults
from .sickness import freeze
from .test_faults import KEPT, Trial

pytestmark = pytest.mark.only_ours

# Only the active segment stays on a disk.
TIERED = ('remote.storage.enable=true', 'local.retention.bytes=1')
SEGMENT_MS = 5000
# With this delay, a wrong deletion would happen during the test.
PROMPT_DELETION = 'fencepost.remote.log.delete.delay.ms=1000'
# An unclean election loses records by design, so the pipelines keep off this topic.
FORKED = 'forked'
FORKED_SEGMENT_BYTES = 1 << 20
# A segment takes about ten records, so most branches part inside one.
FORKED_RECORD_BYTES_MAX = 200_000
UNCLEAN = 1
FROM_STORE = 'out of the remote store'


class MachinesWithStore(Machines):
    def __init__(self, lab, *settings, **options):
        seaweedfs.install()
        self.store = lab.adopt(Node(lab.executable, lab.folder / 's3', port=new_port()))
        self.store.host = CLIENTS
        self.store.data.mkdir()
        self.store.options = {'cwd': self.store.data, 'env': environment(HOME=str(lab.folder))}
        super().__init__(lab, *settings, *tiering.TIERING, **options)
        # Formatting a new disk starts the JVM of the tools again, on this network.
        lab.defer(self.kafka.close)

    def start_quorum(self, *arguments):
        seaweedfs.start(self.store)
        super().start_quorum(*arguments)

    def broker(self, node_id, *settings, **options):
        node = super().broker(node_id, *settings, f'fencepost.remote.log.store=s3://{seaweedfs.BUCKET}/machines', PROMPT_DELETION, **options)
        node.options = {'env': environment(**seaweedfs.variables(self.store.port, CLIENTS))}
        return node


def local_start(node, topic, index=0):
    """Where a replica's files begin, or 0 if it has none."""
    return min((int(path.stem) for path in node.data.glob(f'{topic}-{index}/*.log')), default=0)


def await_serving(node, topic, index, expected):
    """Reads a replica from offset 0. It may trail for a while, but must never show anything else."""
    def has_all():
        with node.connect() as client:
            try:
                found = client.read(topic, index)
            except Refused as refusal:
                if refusal.name in RETRIABLE:
                    raise
                pytest.fail(f'broker {node.id} refuses to read {topic}-{index}: {refusal.name}')
        for at, (value, wanted) in enumerate(itertools.zip_longest(found, expected[:len(found)], fillvalue=b'nothing')):
            if value != wanted:
                pytest.fail(f'record {at} of {topic}-{index} on broker {node.id} is {value[:40]}, and should be {wanted[:40]}')
        return equal(len(found), len(expected))
    until(f'all of {topic}-{index} on broker {node.id}', has_all)


class TieredTrial(Trial):
    cluster_class = MachinesWithStore

    def __init__(self, lab):
        super().__init__(lab)
        self.store = self.cluster.store
        self.cluster.create(FORKED, [self.nodes], *TIERED, f'segment.bytes={FORKED_SEGMENT_BYTES}', 'min.insync.replicas=1')
        # The committed values of FORKED that no election has lost.
        self.survivors = []
        self.await_releases()

    def segment_configs(self, topic):
        return super().segment_configs(topic) if topic == COMPACTED else [*TIERED, f'segment.ms={SEGMENT_MS}']

    def await_releases(self, *nodes):
        """Waits until all that the pipelines have written so far has left these disks, or all."""
        ends = self.ends()

        def kept():
            self.replace_ended_workers()
            return [(node.id, *place) for node in nodes or self.nodes for place in KEPT if local_start(node, *place) < max(ends[place], 1)]
        until('segments to leave the disks', lambda: equal(kept(), []))

    def await_probes(self):
        """The prober reads no record, so it needs no store. A worker may."""
        ends = self.ends()
        until('commits of the prober', lambda: all(self.end(PROBED, index) > ends[PROBED, index] for index in PARTITIONS))

    def read_everything(self, reader):
        remote = {place: min(local_start(node, *place) for node in self.nodes) for place in KEPT}
        ends = super().read_everything(reader)
        equal(reader.positions, ends)
        equal([place for place in KEPT if remote[place] <= ends[place] / 2], [])
        self.lab.note(f'the last reader read {sum(ends[place] for place in KEPT):,} offsets, of which {sum(remote.values()):,} were on no disk')
        return ends

    def compare(self):
        """The replicas have few files left, so it compares what they serve."""
        with Session(self.cluster) as session:
            values = {place: session.read(*place) for place in KEPT} | {(FORKED, 0): self.survivors}
        for node, (place, expected) in itertools.product(self.nodes, values.items()):
            await_serving(node, *place, expected)
        return sum(len(value) for expected in values.values() for value in expected)

    def check(self):
        deletions = f'kafka_server_brokertopicmetrics_remotedeleterequests_total{{topic="{EXPIRING}'
        until('deletions in the store', lambda: self.leader(EXPIRING, 0).metric(deletions))
        super().check()
        equal([line for node in self.nodes for line in node.events('remote.damaged')], [])


def erase(victim):
    victim.kill()
    for path in victim.data.iterdir():
        shutil.rmtree(path) if path.is_dir() else path.unlink()
    victim.format()


def start_from_store(trial, victim):
    """Starts a broker with an empty disk, which must copy only what its leaders have on theirs."""
    restarts = len(victim.events(FROM_STORE))
    leaders_starts = until('the leaders', lambda: {place: local_start(trial.leader(*place), *place) for place in KEPT})
    assert all(leaders_starts.values()), leaders_starts
    victim.spawn()

    def has_begun(place):
        # A new log is empty at offset 0.
        bases = [int(path.stem) for path in victim.data.glob('{}-{}/*.log'.format(*place)) if path.stat().st_size]
        if bases and min(bases) < leaders_starts[place]:
            pytest.fail(f'broker {victim.id} has copied {place} from offset {min(bases)}, although its leader began at {leaders_starts[place]}')
        return bool(bases)
    until(f'records on the new disk of broker {victim.id}', lambda: all(list(map(has_begun, KEPT))))
    until(f'broker {victim.id} to report a start from the store', lambda: len(victim.events(FROM_STORE)) > restarts)


def lose_disk(trial, victim, witness, _):
    erase(victim)
    trial.await_out_of_sync(victim, witness)
    start_from_store(trial, victim)
    trial.count('lost disk, whose successor began above offset 0')


def lose_every_disk(trial, victim, witness, other):
    """Afterwards, the producer state of every replica has crossed the store."""
    for node, observer in (victim, witness), (witness, other), (other, victim):
        erase(node)
        trial.await_out_of_sync(node, observer)
        start_from_store(trial, node)
        trial.cluster.start(node)
        trial.cluster.await_in_sync()
    trial.count('loss of all three disks, one after the other')


def lose_disk_without_store(trial, victim, witness, _):
    """The new replicas can neither begin nor join until the store is back."""
    trial.store.kill()
    erase(victim)
    trial.await_out_of_sync(victim, witness)
    victim.start()
    trial.await_probes()
    trial.hold()
    equal([place for place in KEPT if victim.id in witness.partitions(place[0])[place[1]].isr], [])
    trial.store.spawn()
    trial.count('lost disk during an outage of the store')


def kill_store(trial, victim, *_):
    trial.store.kill()
    victim.restart()
    victim.await_metric('fencepost_remote_store_available', lambda value: value == 0)
    trial.await_probes()
    trial.hold()
    trial.store.spawn()
    trial.await_releases()
    trial.count('kill of the store and a broker')


def freeze_store(trial, *_):
    trial.store.child().send_signal(signal.SIGSTOP)
    trial.hold()
    trial.await_probes()
    trial.hold()
    trial.store.child().send_signal(signal.SIGCONT)
    trial.await_releases()
    trial.count('frozen store')


def fall_behind(trial, victim, *_):
    """The next workers find their input only in the store, and a broker is killed meanwhile."""
    for worker in trial.workers.values():
        worker.kill()
    ends = trial.ends()
    until('the input to leave the disks', lambda: all(local_start(node, INPUT, index) > ends[INPUT, index] for node in trial.nodes for index in PARTITIONS))
    trial.replace_ended_workers()
    victim.restart()
    trial.count('start of both workers from the store, with a kill')


def forked_value(trial, branch):
    return f'{branch}-{next(trial.numbers)}'.encode().ljust(trial.random.randrange(FORKED_RECORD_BYTES_MAX))


def transact(trial, producer, branch):
    """Commits or aborts a few records, and returns those that readers get."""
    commits = trial.random.random() < 2 / 3
    values = [forked_value(trial, branch if commits else 'aborted') for _ in range(trial.random.randint(1, 4))]
    for value in values:
        producer.write(FORKED, value)
    producer.end(commits)
    return values if commits else []


def write_past(trial, fork, nodes, write):
    """Writes until a segment that reaches past the fork is only in the store."""
    for _ in range(trial.random.randrange(8)):
        write()
    leader = until('a leader', lambda: trial.leader(FORKED, 0))
    while not any(int(path.stem) > fork for path in leader.replica(FORKED).glob('*.log')):
        write()
    until('the branch to leave the disks', lambda: all(local_start(node, FORKED) > fork for node in nodes))


def elect_unclean(trial, stale, *others):
    """The store gets two branches with the same offsets. The replicas of the lost one have the fork only there, and are killed or frozen."""
    cluster = trial.cluster
    with Producer(cluster, FORKED) as producer:
        for _ in range(trial.random.randint(1, 6)):
            trial.survivors += transact(trial, producer, 'common')
        cluster.await_stable(FORKED)
        fork = trial.leader(FORKED, 0).offset(FORKED)
        stale.kill()
        until('a smaller ISR', lambda: stale.id not in others[0].partitions(FORKED)[0].isr)
        producer.forget_routes()
        write_past(trial, fork, others, lambda: transact(trial, producer, 'lost'))
        cluster.await_stable(FORKED)
    is_frozen = trial.random.random() < 0.5
    for node in others:
        node.pause() if is_frozen else node.kill()
    stale.start()
    cluster.await_state(FORKED, leader=None)
    with stale.connect() as client:
        response = client.call('ElectLeaders', 2, election_type=UNCLEAN, topic_partitions=[{'topic': FORKED, 'partitions': [0]}])
        check(response.error_code, response.replica_election_results[0].partition_result[0].error_code)
    cluster.await_state(FORKED, leader=stale)
    with stale.connect() as client:
        # No coordinator is left for a transaction.
        def write():
            trial.survivors.append(forked_value(trial, 'new'))
            client.produce(FORKED, 0, trial.survivors[-1])
        write_past(trial, fork, [stale], write)
    for node in others if is_frozen else ():
        node.resume()
    cluster.start(*others)
    cluster.await_in_sync(FORKED)
    for node in trial.nodes:
        await_serving(node, FORKED, 0, trial.survivors)
    trial.count(f'unclean election with uploads of both branches, and {"frozen" if is_frozen else "killed"} replicas')


@pytest.mark.check('faults of machines with tiered topics')
@pytest.mark.scenario('tiered')
def test_tiered_topics(lab):
    trial = TieredTrial(lab)
    trial.endure([faults.kill, faults.kill_for_long, faults.kill_all, faults.kill_with_workers, faults.cut_power, faults.cut_all_power, freeze,
                  faults.isolate_broker_with_clients, faults.reassign,
                  lose_disk, lose_every_disk, lose_disk_without_store, kill_store, freeze_store, fall_behind, elect_unclean], faults.seconds(lab))
    trial.check()
