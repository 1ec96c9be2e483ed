"""The broker for a suite: Fencepost, or Apache Kafka through kafka.sh."""
import contextlib
import pathlib
import shutil
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from process import Node  # noqa: E402

READY_S = 600
# Both programs get these. A new group rebalances without delay, as in the suites' own environments.
SETTINGS = {'group.initial.rebalance.delay.ms': '0'}
# Kafka's broker must not lose its session with its own controller on a busy machine.
KAFKA_SETTINGS = {'broker.session.timeout.ms': '60000'}


class Program:
    """An executable with a `serve` command."""

    def __init__(self, name, executable, scratch):
        self.name, self.executable, self.scratch = name, executable.resolve(), scratch

    @contextlib.contextmanager
    def serve(self, **settings):
        """Runs a new broker with these settings (`_` stands for a dot) and yields its port."""
        data = self.scratch / 'data'
        shutil.rmtree(data, ignore_errors=True)
        given = {key.replace('_', '.'): value for key, value in settings.items()}
        wanted = SETTINGS | (KAFKA_SETTINGS if self.name == 'kafka' else {}) | given
        with Node(self.executable, data, *('%s=%s' % pair for pair in wanted.items()), log=self.scratch / 'broker.log') as node:
            node.spawn(cwd=self.scratch)
            node.wait_for_ready_line(READY_S)
            yield node.port
            assert node.alive(), '%s exited, see %s' % (self.name, node.log)
        shutil.rmtree(data, ignore_errors=True)
