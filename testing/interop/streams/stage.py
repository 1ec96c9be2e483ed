"""The processes of a scenario: a broker, an input feeder, an output watcher and the application instances."""
import os
import random
import shutil
import time

from fencepost_harness import programs
from fencepost_harness.lab import Lab
from fencepost_harness.process import Node
from fencepost_harness.talker import Talker

import alarms

# Input lines, and pairs of records to join, per second.
RATE = 40
START_S = 120
# Kafka detects timed-out transactions and dead members every ten seconds, and a recovery may need several such waits.
RECOVERY_S = 300
END_S = 300
LOOK_S = 0.005


def next_line(program: Talker, deadline: float) -> str:
    """A violated guarantee, an uncaught exception or an exit fails the test."""
    line = program.next_line(deadline)
    assert line is not None, f'{program.name} has ended'
    assert not line.startswith(('FAIL ', 'uncaught ')), f'{program.name}: {line}'
    return line


def new_lines(program: Talker) -> list[str]:
    lines = []
    while program.has_more():
        lines.append(next_line(program, time.monotonic()))
    return lines


def wait_for(program: Talker, beginning: str, limit_s: float = END_S) -> str:
    deadline = time.monotonic() + limit_s
    while not (line := next_line(program, deadline)).startswith(beginning):
        pass
    return line


class Stage:
    """`standbys` and `protocol` are the application's `num.standby.replicas` and `group.protocol`. Without a `broker` it starts one."""

    def __init__(self, lab: Lab, standbys: int, protocol: str, broker: Node | None = None, rate: int = RATE) -> None:
        self.lab = lab
        self.standbys = standbys
        self.protocol = protocol
        self.java = programs.java('fencepost.streams.Main', 'streams')
        self.began = time.monotonic()
        # Changelogs are to be compacted while the application writes and restores from them.
        self.broker = broker or alarms.broker(lab, 'log.cleaner.backoff.ms=200')
        self.random = random.Random(lab.seed)
        # How long it took until every output partition had a new committed record.
        self.recoveries_s: list[float] = []
        self.base_ms = time.time_ns() // 1_000_000
        self.feeder = lab.talker('feed', self.command('feed', '--base', self.base_ms, '--rate', rate))
        wait_for(self.feeder, 'topics', START_S)
        self.watcher = lab.talker('watch', self.command('watch'))
        # The committed records of each output partition.
        self.seen: list[int] = []
        self.instances: dict[str, Talker] = {}
        self.restored = 0
        self.is_complete = False

    def command(self, program: str, *options: object) -> list[object]:
        return [*self.java, program, '--bootstrap', self.broker.bootstrap, *options]

    def start(self, name: str, *options: object) -> None:
        """Starts an instance, on the state that an earlier one of that name has left."""
        state = self.lab.folder / name
        (state / 'native').mkdir(parents=True, exist_ok=True)
        command = self.command('run', '--name', name, '--state', state, '--group-protocol', self.protocol, '--standbys', self.standbys, '--log', 'INFO')
        self.instances[name] = self.lab.talker(name, [*command, *options], env=os.environ | {'ROCKSDB_SHAREDLIB_DIR': str(state / 'native')})

    def stop(self, name: str) -> None:
        instance = self.instances.pop(name)
        instance.tell('end')
        wait_for(instance, 'closed')

    def kill(self, name: str) -> None:
        self.instances.pop(name).kill()

    def wipe(self, name: str) -> None:
        """Deletes an instance's local state, so that it must restore from the changelogs."""
        shutil.rmtree(self.lab.folder / name)

    def until(self, name: str, line: str) -> None:
        """Waits until an instance prints `line`."""
        deadline = time.monotonic() + RECOVERY_S
        while (name, line) not in self.look():
            assert time.monotonic() < deadline, f'{name} did not say `{line}`'

    def run_for(self, seconds: float) -> None:
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            self.look()

    def run_a_while(self) -> None:
        self.run_for(self.random.uniform(0.5, 2.5))

    def progress(self) -> None:
        """Waits until every output partition has a new committed record."""
        before = dict(enumerate(self.seen))
        deadline = time.monotonic() + RECOVERY_S
        while not self.seen or any(count <= before.get(index, 0) for index, count in enumerate(self.seen)):
            assert time.monotonic() < deadline, f'no progress: {list(before.values())}, then {self.seen}'
            self.look()

    def recovered(self, what: str, killed_at: float) -> None:
        """Waits for progress, and counts the time since the kill as a recovery."""
        # Output committed before the kill must not be mistaken for recovery.
        self.run_for(0.3)
        self.progress()
        self.recoveries_s.append(time.monotonic() - killed_at)
        print(f'{what}: {self.recoveries_s[-1]:.2f} s')

    def close(self) -> str:
        """Ends the input, waits for all output, closes the application and verifies the counts. Returns the watcher's report."""
        self.feeder.tell('end')
        fed = wait_for(self.feeder, 'fed ').removeprefix('fed ')
        self.watcher.tell(f'end {self.base_ms} {fed}')
        deadline = time.monotonic() + END_S
        while not self.is_complete:
            self.look()
            if time.monotonic() > deadline:
                # The watcher's list of missing output is more useful than a bare timeout.
                self.watcher.tell('check')
                raise AssertionError(f'the outputs were complete too late: {wait_for(self.watcher, "exact")}')
        for instance in self.instances.values():
            instance.tell('end')
        for instance in self.instances.values():
            wait_for(instance, 'closed')
        self.watcher.tell('check')
        return f'{wait_for(self.watcher, "exact: ")}, {self.restored} restored'

    def look(self) -> list[tuple[str, str]]:
        """Sleeps briefly, then processes the new output of the watcher. Returns that of the instances."""
        time.sleep(LOOK_S)
        for line in new_lines(self.watcher):
            if line.startswith('seen '):
                self.seen = [int(count) for count in line.split()[1:]]
            self.is_complete |= line == 'complete'
        said = [(name, line) for name, instance in self.instances.items() for line in new_lines(instance)]
        self.restored += sum(int(line.split()[1]) for _, line in said if line.startswith('restored '))
        return said
