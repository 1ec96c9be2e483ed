"""Measures the targets of operator §7, the time to a first commit, and how fast the testkit starts a broker."""
import os
import pathlib
import re
import signal
import socket
import statistics
import subprocess
import time

import confluent_kafka
import kafka
import pytest
from fencepost_harness import programs
from fencepost_harness.paths import CACHE, INTEROP
from fencepost_harness.process import Node

pytestmark = [pytest.mark.only_ours, pytest.mark.measured]

ROUNDS = 3
STARTS = 1_000


def within(lab, what, values, limit, unit):
    median = statistics.median(values)
    lab.note(f'{what}: {median:.0f} {unit} (limit {limit}; median of {", ".join(f"{v:.0f}" for v in values)})')
    assert median < limit, what


def librdkafka(bootstrap):
    producer = confluent_kafka.Producer({'bootstrap.servers': bootstrap, 'transactional.id': 'first'})
    producer.init_transactions(30)
    producer.begin_transaction()
    producer.produce('first', b'one record')
    producer.commit_transaction(30)
    return time.monotonic()


def kafka_python(bootstrap):
    producer = kafka.KafkaProducer(bootstrap_servers=bootstrap, transactional_id='first')
    producer.init_transactions()
    producer.begin_transaction()
    producer.send('first', b'one record')
    producer.commit_transaction()
    committed = time.monotonic()
    producer.close()
    return committed


def program(lab, *command):
    """A client in another process, which commits to each address that it reads."""
    process = lab.spawn(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    assert process.stdout.readline() == 'waiting\n'

    def commit(bootstrap):
        print(bootstrap, file=process.stdin, flush=True)
        assert (line := process.stdout.readline()) == 'committed\n', line
        return time.monotonic()
    return commit


# For each client, what gives the function that commits.
COMMITTERS = {
    'java': lambda lab: program(lab, 'java', '-XX:TieredStopAtLevel=1', '-cp', programs.maven('java'), 'fencepost.interop.Main', 'first-commit'),
    'librdkafka': lambda lab: librdkafka,
    'franz-go': lambda lab: program(lab, programs.go(INTEROP / 'matrix/go/dev', CACHE / 'matrix/go/first-commit')),
    'kafka-python': lambda lab: kafka_python,
}


# From the launch of `serve` on an empty directory, with the defaults of broker and client. The client's runtime is already running,
# and Java's first round also loads the client's classes.
# Covers: operator/checklist-7
@pytest.mark.check('dev targets')
@pytest.mark.scenario('targets')
@pytest.mark.parametrize('name', COMMITTERS)
def test_first_commit(lab, name):
    commit = COMMITTERS[name](lab)
    times_ms = []
    for number in range(ROUNDS):
        with Node(lab.executable, lab.folder / str(number)) as node:
            node.start()
            times_ms.append((commit(node.bootstrap) - node.began) * 1000)
    within(lab, f'first commit, {name}', times_ms, 1000, 'ms')


def dev_life(executable, *options):
    """Milliseconds until it listens, resident megabytes, and milliseconds from Ctrl-C to the exit while a client is connected."""
    began = time.monotonic()
    command = [executable, 'dev', '--port', '0', '--exit-with-stdin', *options]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as process:
        with socket.create_connection(process.stdout.readline().split()[2].split(':')):
            ready_s = time.monotonic() - began
            time.sleep(0.2)
            resident_kib = int(re.search(r'VmRSS:\s*(\d+)', pathlib.Path(f'/proc/{process.pid}/status').read_text())[1])
            began = time.monotonic()
            process.send_signal(signal.SIGINT)
            assert process.wait() == 0
            return ready_s * 1000, resident_kib * 1024 / 1e6, (time.monotonic() - began) * 1000


@pytest.mark.check('dev targets')
@pytest.mark.scenario('targets')
def test_dev_starts_and_ends(lab):
    ready, resident, ended = zip(*[dev_life(lab.executable) for _ in range(ROUNDS)], strict=True)
    within(lab, 'dev listens', ready, 100, 'ms')
    within(lab, 'dev at rest', resident, 30, 'MB')
    within(lab, 'Ctrl-C', ended, 1000, 'ms')
    within(lab, 'Ctrl-C with --data', [dev_life(lab.executable, '--data', lab.folder / 'dev')[2] for _ in range(ROUNDS)], 1000, 'ms')


def brokers_example():
    """The testkit's example that starts brokers on request. `cargo xtask` builds it with the broker, which saves a second release build."""
    if built := os.environ.get('FENCEPOST_TESTKIT_BROKERS'):
        return built
    programs.cargo('build', '--quiet', '--locked', '--release', '--package', 'fencepost-testkit', '--example', 'brokers')
    return CACHE.parent / 'release/examples/brokers'


@pytest.mark.check('testkit starts')
@pytest.mark.scenario('starts')
def test_testkit_starts(lab):
    # The frugal options delay the compiler, which would slow the client that is measured.
    java = ['java', '-XX:TieredStopAtLevel=1', '-XX:+UseSerialGC', '-Xmx512m', '-cp', programs.maven('java'), 'fencepost.interop.Main']
    lab.note(lab.run([*java, 'testkit-starts', '--brokers', brokers_example(), '--starts', lab.rounds(STARTS)]))
