"""Measures the targets of operator §7 and the time to a first commit.

  targets.py EXECUTABLE DIRECTORY JAVA_CLASS_PATH GO_PROGRAM
"""
import pathlib
import re
import signal
import socket
import statistics
import subprocess
import sys
import time

import confluent_kafka
import kafka

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from process import Node  # noqa: E402

ROUNDS = 3


def within(what, values, limit, unit):
    median = statistics.median(values)
    print(f'{"OK" if median < limit else "FAIL"} {what}: {median:.0f} {unit} (limit {limit}; median of {", ".join(f"{v:.0f}" for v in values)})')
    return median < limit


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


def program(*command):
    """A client in another process, which commits to each address that it reads."""
    process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
    assert process.stdout.readline() == 'waiting\n'

    def commit(bootstrap):
        print(bootstrap, file=process.stdin, flush=True)
        assert (line := process.stdout.readline()) == 'committed\n', line
        return time.monotonic()
    return commit


# From the launch of `serve` on an empty directory, with the defaults of broker and client. The client's runtime is already running,
# and Java's first round also loads the client's classes.
# Covers: operator/checklist-7
def first_commit(executable, directory, name, commit):
    times_ms = []
    for number in range(ROUNDS):
        with Node(executable, directory / f'{name}-{number}') as node:
            node.spawn()
            node.wait_for_ready_line()
            times_ms.append((commit(node.bootstrap) - node.began) * 1000)
    return within(f'first commit, {name}', times_ms, 1000, 'ms')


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


def main(executable, directory, class_path, go_program):
    directory = pathlib.Path(directory)
    ready, resident, ended = zip(*[dev_life(executable) for _ in range(ROUNDS)], strict=True)
    results = [within('dev listens', ready, 100, 'ms'), within('dev at rest', resident, 30, 'MB'), within('Ctrl-C', ended, 1000, 'ms'),
               within('Ctrl-C with --data', [dev_life(executable, '--data', directory / 'dev')[2] for _ in range(ROUNDS)], 1000, 'ms')]
    java = program('java', '-XX:TieredStopAtLevel=1', '-cp', class_path, 'fencepost.interop.Main', 'first-commit')
    for name, commit in [('java', java), ('librdkafka', librdkafka), ('franz-go', program(go_program)), ('kafka-python', kafka_python)]:
        results.append(first_commit(executable, directory, name, commit))
    return 0 if all(results) else 1


if __name__ == '__main__':
    sys.exit(main(*sys.argv[1:]))
