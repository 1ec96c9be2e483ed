"""A data directory on which Fencepost and Apache Kafka take turns."""
import os
import subprocess
import time

from fencepost_harness import process
from fencepost_harness.paths import KAFKA

# Both brokers get these settings.
SETTINGS = {'offsets.topic.num.partitions': 3, 'offsets.topic.replication.factor': 1, 'transaction.state.log.num.partitions': 3,
            'transaction.state.log.replication.factor': 1, 'transaction.state.log.min.isr': 1, 'group.initial.rebalance.delay.ms': 0,
            'auto.create.topics.enable': 'false', 'log.cleaner.backoff.ms': 1000, 'transaction.max.timeout.ms': 900000,
            # A member that could not leave its group must expire before the next swap.
            'group.min.session.timeout.ms': 1000}


class Node(process.Node):
    """`program` is running on the directory or ran last; `other` comes next."""

    def __init__(self, folder, fencepost, settings=()):
        self.settings = ['%s=%s' % pair for pair in (SETTINGS | dict(settings)).items()]
        self.folder, self.logs = folder, folder / 'logs'
        self.executables = {'fencepost': fencepost.resolve(), 'kafka': KAFKA}
        self.program, self.other = None, 'kafka'
        super().__init__(fencepost, self.logs)
        controller = next(port for port in iter(process.free_port, None) if port != self.port)
        folder.mkdir(parents=True, exist_ok=True)
        assert not self.logs.exists(), '%s is there already' % self.logs
        (folder / 'server.properties').write_text('\n'.join([
            'process.roles=broker,controller', 'node.id=1', 'log.dirs=%s' % self.logs,
            'listeners=PLAINTEXT://127.0.0.1:%d,CONTROLLER://127.0.0.1:%d' % (self.port, controller),
            'advertised.listeners=PLAINTEXT://127.0.0.1:%d' % self.port, 'controller.listener.names=CONTROLLER',
            'controller.quorum.bootstrap.servers=127.0.0.1:%d' % controller,
            'listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT', 'initial.broker.registration.timeout.ms=60000',
            *self.settings]) + '\n')

    def choose(self, program):
        """Selects the program of the next start."""
        self.other, self.program = ('kafka' if program == 'fencepost' else 'fencepost'), program
        data = self.folder if program == 'kafka' else self.logs
        self.configure(self.executables[program], data, *self.settings, log=self.folder / (program + '.log'))

    def take_over(self, program):
        """Starts a program and returns the seconds until it was ready."""
        self.choose(program)
        self.spawn(env={'KAFKA_HEAP': '512m', **os.environ})
        return self.wait_for_ready_line()

    def release(self, kill=False):
        """Stops or kills the running program and returns the seconds that took."""
        began = time.monotonic()
        assert self.alive(), '%s has exited: %s' % (self.program, self.tail())
        if kill:
            self.kill()
            if self.program == 'fencepost':
                self.replay_journal()
        else:
            self.stop()
            assert (self.logs / '.kafka_cleanshutdown').exists(), '%s did not stop cleanly: %s' % (self.program, self.tail())
        return time.monotonic() - began

    def replay_journal(self) -> None:
        """Lets Kafka into the directory of a killed Fencepost. Its logs still need a recovery."""
        settings = [part for setting in self.settings for part in ('-X', setting)]
        subprocess.run([self.executables['fencepost'], 'repair', '--data', self.logs, *settings], check=True, stdin=subprocess.DEVNULL)
