"""Kills an application that copies records, and its broker, at each step of a transaction."""
from collections.abc import Callable, Sequence

from fencepost_harness.lab import Lab
from fencepost_harness.waiting import equal, until

PARTITIONS = range(2)
RECORDS_PER_STEP = 10
# Long enough for a start of the application, the session of its predecessor and a transaction's timeout.
RECOVERY_S = 300
# Who is killed, while the proxy holds which request or, if the last is true, its response.
KILLS = [('application', 'Produce', True), ('application', 'EndTxn', False), ('application', 'EndTxn', True),
         ('broker', 'EndTxn', False), ('broker', 'EndTxn', True)]


class Stage:
    """A broker with the topics `input` and `output`. The test writes and reads past the proxy at `bootstrap`."""

    def __init__(self, lab: Lab) -> None:
        self.lab = lab
        self.broker, self.proxy = lab.proxied_broker()
        self.bootstrap = self.proxy.bootstrap
        self.fed: list[bytes] = []
        with self.broker.connect() as client:
            for topic in ('input', 'output'):
                client.create_topic(topic, [[1] for _ in PARTITIONS])
        until('the topics', self.is_stable)

    def start(self, command: Callable[[], Sequence[object]]) -> None:
        """Starts the application. `command` is called again for each restart."""
        self.command = command
        with (self.lab.folder / 'application.log').open('a') as log:
            self.application = self.lab.spawn(command(), stdout=log, stderr=log, cwd=self.lab.folder)

    def produce(self, values: Sequence[bytes]) -> None:
        with self.broker.connect() as client:
            for index, value in enumerate(values):
                client.produce('input', index % len(PARTITIONS), value)

    def run_through_kills(self, write: Callable[[Sequence[bytes]], None], after_step: Callable[[], None] = lambda: None) -> None:
        """Gives the application its input through `write`. After every kill, the committed output must be exactly that input."""
        self.feed(write)
        self.check_output()
        after_step()
        kills = KILLS * self.lab.rounds(3)
        for victim, api, is_response in kills:
            hold = self.proxy.hold(api, responses=is_response)
            self.feed(write)
            is_committed = api == 'EndTxn' and is_response
            until(f'{api} in a transaction', lambda: hold.caught and (is_committed or not self.is_stable()), RECOVERY_S)
            if victim == 'broker':
                self.broker.kill()
                hold.drop()
                self.broker.start()
            else:
                self.application.kill()
                self.application.wait()
                hold.drop()
                self.start(self.command)
            # Only the restarted process can copy these, so the check comes after any work that it repeats.
            self.feed(write)
            self.check_output()
            after_step()
        assert 'txn.hanging_detected' not in self.broker.output()
        self.lab.note(f'{len(self.fed)} records, each once, through {len(kills)} kills')

    def feed(self, write: Callable[[Sequence[bytes]], None]) -> None:
        values = [b'%06d' % (len(self.fed) + number) for number in range(RECORDS_PER_STEP)]
        write(values)
        self.fed += values

    def check_output(self) -> None:
        def has_ended() -> bool:
            return self.application.poll() is not None or equal(set(self.fed) - set(self.output()), set()) and self.is_stable()
        until('the missing output', has_ended, RECOVERY_S)
        assert self.application.poll() is None, f'the application has exited; see {self.lab.folder}/application.log'
        assert sorted(self.output()) == self.fed

    def check_advice(self) -> None:
        """`txn advise` exits with 1 for a warning. One about a killed instance's open transaction is right, and goes when that ends."""
        if not self.lab.is_kafka:
            until('no warning', lambda: self.lab.run([self.lab.executable, 'txn', 'advise', '-b', self.bootstrap, '-o', 'json']))

    def output(self) -> list[bytes]:
        with self.broker.connect() as client:
            return [value for partition in PARTITIONS for value in client.read('output', partition)]

    def is_stable(self) -> bool:
        with self.broker.connect() as client:
            return all(client.is_stable('output', partition) for partition in PARTITIONS)
