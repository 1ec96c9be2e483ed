"""The harness's launcher with the verbs of kprobe, for the scripts that are not pytest modules."""
import pathlib
import sys
import time

from fencepost_harness import process
from fencepost_harness.paths import KAFKA
from fencepost_harness.process import POLL_S, START_S, NotStarted, free_port

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / 'conformance'))

import kprobe as k  # noqa: E402
from kprobe import UpdateFeaturesRequest  # noqa: E402

__all__ = ['KAFKA', 'START_S', 'Node', 'NotStarted', 'free_port', 'k']


class Node(process.Node):
    def start(self, **options):
        """Starts the broker and returns a client as soon as the port is open."""
        self.spawn(**options)
        self.wait_for_port()
        return self.probe()

    def probe(self):
        """A raw client on a new connection."""
        return k.Probe('127.0.0.1', self.port)

    def set_level(self, level):
        """Raises or lowers `transaction.version`, and waits until the broker shows it."""
        probe, deadline = self.probe(), time.monotonic() + START_S
        now = probe.features().get('transaction.version', 0)
        if now != level:
            update = UpdateFeaturesRequest.FeatureUpdateKey(feature='transaction.version', max_version_level=level,
                                                            upgrade_type=1 if level > now else 2)
            probe.conn.call(UpdateFeaturesRequest[2](timeout_ms=30000, feature_updates=[update], validate_only=False))
        while (shown := probe.features().get('transaction.version', 0)) != level:
            if time.monotonic() > deadline:
                raise AssertionError(f'transaction.version is {shown}, not {level}')
            time.sleep(POLL_S)
