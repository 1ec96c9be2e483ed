"""Starts the Java programs, and calls their REST APIs."""
import contextlib
import http.client
import json
import subprocess
from collections.abc import Mapping
from typing import Any

from fencepost_harness import programs
from fencepost_harness.lab import Lab
from fencepost_harness.process import Node, new_port

CONNECT = 'ecosystem/connect'
# Long enough for a start on a busy machine, the session of a predecessor and a transaction's timeout.
RECOVERY_S = 300
# These settings of a worker only save time.
BRISK_WORKER = ('offset.storage.partitions=1', 'status.storage.partitions=1', 'scheduled.rebalance.max.delay.ms=0', 'plugin.discovery=service_load')


class Program(Node):
    """A `command` with a REST API at `url`. It is a `Node`, so that a failure shows its log."""

    def __init__(self, lab: Lab, name: str) -> None:
        super().__init__(lab.executable, lab.folder / name, port=new_port())
        self.url = f'http://{self.bootstrap}'
        lab.adopt(self)

    def spawn(self, **options: Any) -> None:
        with self.log.open('ab') as log:
            self.process = subprocess.Popen(self.command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, cwd=self.log.parent, **options)

    def start_connect(self, main: str, properties: str) -> None:
        """Starts a class of Kafka Connect with these properties."""
        file = self.data.with_suffix('.properties')
        file.write_text(f'listeners={self.url}\n{properties}')
        self.command = [*connect(main), file]
        self.spawn()

    def call(self, method: str, path: str, body: Mapping[str, object] | None = None) -> Any:
        """Sends a request that must succeed."""
        if not self.alive():
            raise RuntimeError(f'{self.data.name} has exited')
        with contextlib.closing(http.client.HTTPConnection(self.host, self.port, timeout=RECOVERY_S)) as rest:
            rest.request(method, path, json.dumps(body) if body else None, {'Content-Type': 'application/json'})
            response = rest.getresponse()
            assert response.status < 300, response.read()
            return json.load(response)


def connect(main: str) -> list[str]:
    """The command that runs a class below `org.apache.kafka.connect`."""
    return programs.java(f'org.apache.kafka.connect.{main}', CONNECT)
