"""Sends the same random transaction requests to Fencepost and Apache Kafka 4.4.0 and compares the responses.

Each of `--rounds` seeds, starting at `--seed`, yields one request sequence
(steps.py). Sequences run in groups of fifty. In two groups out of three, the brokers are stopped or killed and
restarted midway. One group in four uses `transaction.version` 1.

Transaction states are compared after every request. Everything else that a client can see is compared periodically and at the end:
producers, offsets at both isolation levels, records, markers, aborted transactions and committed offsets.

Intended differences (known.py) are counted, and end their sequence if the states diverge. Any other difference fails
the run and prints the sequence. Repeat it with `--seed` and `--rounds 1`.

Fencepost heals hanging transactions. It may report one only in a sequence whose transaction is stuck in a Prepare state on Kafka. It
must then complete that transaction with Kafka's decision, and a commit must have no aborted records that Kafka does not have.
Random requests rarely get that far, so every tenth sequence ends with a commit whose marker is refused.
"""
import collections
import re
import signal
import time

import pytest

from exhaust_epochs import exhaust

from .known import KNOWN, explained
from .sides import AGAIN_S, PATIENCE_S, Side, differences, errors
from .steps import PARTITIONS, Sequence

WINDOW_BATCHES = 5
# Enable InitProducerId v6, and keep Kafka's controller session alive on a busy machine. After a kill, Kafka waits for that session to
# expire.
SETTINGS = ('unstable.api.versions.enable=true', 'transaction.two.phase.commit.enable=true',
            'broker.session.timeout.ms=30000', 'initial.broker.registration.timeout.ms=180000')
GROUP, VIEW_EVERY, HANG_EVERY, RESTARTED = 50, 3, 10, 'Both brokers start again'
# The restart signal and transaction.version level, indexed by group number.
RESTARTS, LEVELS = (None, signal.SIGTERM, signal.SIGKILL), (2, 2, 2, 1)


class Run(Sequence):
    """One sequence running against both brokers."""

    def __init__(self, seed, tag, nodes):
        super().__init__(seed, tag)
        self.sides = [Side(name, node, self.topic) for name, node in nodes.items()]
        # `past` has the steps that change state. `trace` also has the read-only ones.
        self.past, self.trace, self.known = [], [], []
        self.restarted, self.over, self.failed, self.stuck = False, False, False, False
        for side in self.sides:
            side.make_topic(PARTITIONS, self.clock)
            for name in self.names:
                side.probes[0].find_coordinator(name)
                if self.exhausted:
                    exhaust(side.probes[0], name)
            side.probes[0].find_coordinator(self.group, 0)

    def steps(self, count):
        """Runs up to `count` steps."""
        for _ in range(count):
            if self.over:
                return
            step = self.step()
            self.past.append(step)
            self.compare(step)
            self.settle()
            if len(self.past) % VIEW_EVERY == 0:
                self.view()

    def compare(self, step):
        """Sends the step to both brokers. The sequence continues from Kafka's response."""
        kafka, fencepost = (side.ask(step.connection, step.api, step.version, step.fields) for side in self.sides)
        unexplained, reasons = explained(step, self, differences(kafka, fencepost))
        self.known += sorted(reason.name for reason in reasons)
        if unexplained and 'CONCURRENT_TRANSACTIONS' in errors(kafka):
            # Kafka is stuck in the abort that this InitProducerId began, and Fencepost has gone on.
            self.stuck = self.over = step.api == 'InitProducerId' and 'CONCURRENT_TRANSACTIONS' not in errors(fencepost)
            unexplained = [] if self.stuck else unexplained
        self.trace.append((step, kafka, unexplained))
        self.failed = bool(unexplained)
        self.over = self.over or self.failed or any(reason.parts for reason in reasons)
        if isinstance(kafka, dict):
            step.learn(kafka)

    def settle(self):
        """Compares states once no transaction is completing. Injected markers can leave one stuck, which ends the sequence."""
        step, deadline = self.states_of_all(), time.monotonic() + PATIENCE_S
        for side in () if self.over else self.sides:
            while 'Prepare' in repr(side.ask(0, step.api, step.version, step.fields)):
                if time.monotonic() > deadline:
                    self.check_healed(step)
                    return
                time.sleep(AGAIN_S)
        if not self.over:
            self.compare(step)

    def hang(self):
        """Commits against a partition that refuses the marker, in whatever state the sequence has reached."""
        for step in self.refused_commit():
            if not self.over:
                self.past.append(step)
                self.compare(step)
                self.settle()

    def check_healed(self, step):
        """Ends the sequence, in which a partition has refused a marker. Fencepost must have carried out the decision."""
        # With nothing open in the partition, the id first stays on show for 30 s.
        deadline = time.monotonic() + 30 + PATIENCE_S
        while 'Prepare' in repr(self.sides[1].ask(0, step.api, step.version, step.fields)) and time.monotonic() < deadline:
            time.sleep(AGAIN_S)
        kafka, fencepost = (side.ask(0, step.api, step.version, step.fields) for side in self.sides)
        decided, found = ({row['transactional_id']: row['transaction_state'] for row in answer['transaction_states']}
                          for answer in (kafka, fencepost))
        unexplained = differences({name: state.replace('Prepare', 'Complete') for name, state in decided.items()}, found)
        if 'PrepareCommit' in decided.values():
            unexplained += differences(*map(self.abort_markers, self.sides), ('abort markers',))
        self.trace.append((step, kafka, unexplained))
        self.over, self.stuck, self.failed = True, True, bool(unexplained)

    def abort_markers(self, side):
        fetched = (side.probes[0].fetch(self.topic, 0, index, max_wait_ms=0) for index in range(PARTITIONS))
        return [[batch['base'] for batch in one['batches'] if batch.get('marker') == 'ABORT'] for one in fetched]

    def aborted_sequences(self, index, pid, epoch):
        """The sequences of a producer's aborted records in Kafka's partition, among the batches that a leader remembers."""
        kafka = self.sides[0]
        aborted, undecided = set(), set()
        window = collections.deque(maxlen=WINDOW_BATCHES)
        for batch in kafka.probes[0].fetch(self.topic, 0, index, max_wait_ms=0)['batches']:
            if batch['pid'] != kafka.given(pid):
                continue
            if batch['control']:
                aborted |= undecided if batch['marker'] == 'ABORT' else set()
                undecided = set()
            elif batch['epoch'] == epoch:
                window.append(range(batch['seq'], batch['seq'] + batch['count']))
                undecided.update(window[-1] if batch['transactional'] else ())
        return aborted & set().union(*window)

    def view(self):
        for step in self.views():
            if not self.over:
                self.compare(step)

    def restart(self):
        self.restarted = True
        self.trace.append((RESTARTED, '', []))
        for side in self.sides:
            side.connect()
            side.probes[0].wait_topic(self.topic, PARTITIONS)

    def close(self):
        for side in self.sides:
            side.probes[0].delete_topic(self.topic)
            side.close()

    def story(self):
        """Formats the requests and Kafka's responses up to the difference."""
        yield f'seed {self.seed}, {self.mode} clients{", exhausted epochs" if self.exhausted else ""}'
        for step, kafka, unexplained in self.trace:
            if step in self.past or step == RESTARTED or unexplained:
                yield f'  {step}'.replace(self.topic, 'topic')
                yield f'    {kafka}'.replace(self.topic, 'topic')
            for path, one, other in unexplained:
                yield f'  DIFFERENT {path}: Kafka {one}, Fencepost {other}'.replace(self.topic, 'topic')


def group(nodes, tag, seeds, number):
    """Runs a group of sequences, with an optional restart in the middle of all of them."""
    how, level, runs = RESTARTS[number % len(RESTARTS)], LEVELS[number % len(LEVELS)], []
    for node in nodes.values():
        node.set_level(level)
    for seed in seeds:
        run = Run(seed, tag, nodes)
        runs.append(run)
        run.steps(run.length // 2)
    if how is not None:
        for node in nodes.values():
            node.end(how)
        for node in nodes.values():
            node.start()
    for run in runs:
        if how is not None:
            run.restart()
        run.steps(run.length - run.length // 2)
        run.view()
        if run.seed % HANG_EVERY == 0:
            run.hang()
        run.close()
        if run.failed:
            print('\n'.join(run.story()), flush=True)
    return runs


@pytest.mark.check('differential')
def test_both_brokers_respond_alike(lab):
    tag = f'{time.time_ns() // 1_000_000 % 1_000_000:06d}'
    nodes = {'kafka': lab.broker(*SETTINGS, name='kafka', kafka=True),
             'fencepost': lab.broker(*SETTINGS, 'fencepost.hanging.transactions=heal', name='fencepost')}
    seeds, sums, asked, failed = range(lab.seed, lab.seed + lab.rounds(10)), collections.Counter(), 0, []
    stuck = set()
    for node in nodes.values():
        # Use up producer id 0, because error responses also carry that value.
        node.probe().init_pid()
    for number in sorted({seed // GROUP for seed in seeds}):
        of_group = [seed for seed in seeds if seed // GROUP == number]
        for run in group(nodes, tag, of_group, number):
            asked += len(run.trace)
            sums.update(run.known)
            failed += [run.seed] if run.failed else []
            stuck |= {run.seed} if run.stuck else set()
    for node in nodes.values():
        node.kill()
    alarms = (line for line in nodes['fencepost'].output().splitlines() if 'txn.hanging_detected' in line)
    alarmed = {int(found[1]) if (found := re.search(rf'differential-{tag}-(\d+)', line)) else -1 for line in alarms}
    print(f'{len(stuck)} sequences stuck on Kafka; false alarms: {sorted(alarmed - stuck) or 0}; not reported: {sorted(stuck - alarmed) or 0}')
    failed += sorted(alarmed ^ stuck)
    for known in KNOWN:
        print(f'{sums[known.name]} times {known.name}: {known.said}')
    assert not failed, f'these seeds differ: {failed}'
    lab.note(f'{len(seeds)} sequences, {asked} answers, none different')
