"""A machine that has only the executable and Java, and what its user does with librdkafka."""
import json
import os
import pathlib
import shlex
import subprocess
import time
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Producer, TopicPartition
from fencepost_harness.certificates import make_certificates
from fencepost_harness.lab import RUN_S, Lab
from fencepost_harness.process import START_S, new_port
from fencepost_harness.release import FRUGAL
from fencepost_harness.waiting import WAIT_S, until

from .mirror import Mirror

STARTED = 'Kafka Server started'
READY = 'fencepost ready'


class Process:
    """A command in the background, with all its output in one file."""

    def __init__(self, child: subprocess.Popen[str], log: pathlib.Path) -> None:
        self.child = child
        self.log = log

    def says(self, text: str) -> str:
        """Waits for a line with this text, and returns it."""
        until(f'{text!r} in {self.log}', lambda: self.child.poll() is not None or text in self.log.read_text(), START_S)
        lines = self.log.read_text().splitlines()
        assert any(text in line for line in lines), '\n'.join(lines[-25:])
        return next(line for line in lines if text in line)

    def kill(self) -> None:
        self.child.kill()
        self.child.wait()

    def stop(self) -> int:
        self.child.terminate()
        return self.child.wait(WAIT_S)


class Machine:
    """Its methods take the words after `fencepost`, and more variables."""

    def __init__(self, lab: Lab, home: pathlib.Path) -> None:
        self.lab = lab
        self.home = home
        self.mirror = Mirror(lab)
        self.variables = {'PATH': os.environ['PATH'], 'HOME': str(home), 'TMPDIR': str(home), 'FENCEPOST_MIRROR': self.mirror.url,
                          'KAFKA_JVM_PERFORMANCE_OPTS': ' '.join(option for option in FRUGAL if option.startswith('-XX'))}

    def start(self, words: str, **variables: str) -> Process:
        path = self.lab.folder / f'{len(list(self.lab.folder.glob("*.log")))}-{words.split()[0]}.log'
        with path.open('w') as log:
            command = [self.lab.executable, *shlex.split(words)]
            return Process(self.lab.spawn(command, cwd=self.home, env=self.variables | variables, stdout=log, stderr=log), path)

    def run(self, words: str, status: int = 0, /, **variables: str) -> subprocess.CompletedProcess[str]:
        done = subprocess.run([self.lab.executable, *shlex.split(words)], cwd=self.home, env=self.variables | variables,
                              stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=RUN_S)
        assert done.returncode == status, f'fencepost {words} exited with {done.returncode}:\n{done.stdout}{done.stderr}'
        return done

    def view(self, words: str) -> Any:
        return json.loads(self.run(f'{words} -o json').stdout)['data']

    def voters(self, connection: str) -> dict[int, str]:
        """The directory id of each voter."""
        return {it['node_id']: it['directory_id'] for it in self.view(f'cluster quorum {connection}') if it['role'] != 'observer'}

    def secure(self) -> tuple[str, dict[str, str]]:
        """The lines that give a node mutual TLS and an authorizer, and the settings of a client that is a super user."""
        make_certificates(self.home, 'node')
        store, authority = str(self.home / 'node.pem'), str(self.home / 'ca.crt')
        lines = ['ssl.keystore.type=PEM', f'ssl.keystore.location={store}', 'ssl.truststore.type=PEM', f'ssl.truststore.location={authority}',
                 'ssl.client.auth=required', 'authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer', 'super.users=User:CN=node\n']
        return '\n'.join(lines), {'security.protocol': 'SSL', 'ssl.ca.location': authority, 'ssl.certificate.location': store, 'ssl.key.location': store}


def addresses(count: int) -> list[str]:
    return sorted(f'127.0.0.1:{new_port()}' for _ in range(count))


def options(client: dict[str, str]) -> str:
    return ' '.join(f'-X {key}={value}' for key, value in client.items())


def begin(client: dict[str, str], value: str) -> Producer:
    """Writes a record to orders/0, and leaves its transaction open."""
    producer = Producer({**client, 'transactional.id': value, 'transaction.timeout.ms': 900_000, 'reconnect.backoff.max.ms': 500, 'log_level': 0})
    producer.init_transactions(WAIT_S)
    producer.begin_transaction()
    producer.produce('orders', value, partition=0)
    assert producer.flush(WAIT_S) == 0
    return producer


def commit(client: dict[str, str], value: str) -> None:
    begin(client, value).commit_transaction(WAIT_S)


def expect(client: dict[str, str], *values: str) -> None:
    """orders/0 must come to have exactly these committed records."""
    consumer = Consumer({**client, 'group.id': 'readers', 'enable.auto.commit': False, 'enable.partition.eof': True, 'log_level': 0})
    consumer.assign([TopicPartition('orders', 0, OFFSET_BEGINNING)])
    found: list[str] = []
    deadline = time.monotonic() + WAIT_S
    while time.monotonic() < deadline:
        if (message := consumer.poll(1)) is None:
            continue
        if (error := message.error()) is None:
            found.append((message.value() or b'').decode())
        elif error.code() == KafkaError._PARTITION_EOF and len(found) >= len(values):
            break
    consumer.close()
    assert found == list(values), found
