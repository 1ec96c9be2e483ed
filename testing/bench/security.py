#!/usr/bin/env python3
"""Measures TLS 1.3 against plaintext on Fencepost and Apache Kafka, and ACLs on against off on Fencepost. Prints Markdown."""
import argparse
import contextlib
import os
import pathlib
import shutil
import statistics
import subprocess
import sys

from fencepost_harness.paths import KAFKA

HERE = pathlib.Path(__file__).resolve().parent
sys.path[:0] = [str(HERE.parent / folder) for folder in ('interop', 'conformance/scenarios_secure')]

from secured import USER, Secured, sec  # noqa: E402

ACLS, ACLS_PER_REQUEST = 10_000, 1_000
SETTINGS = ('ssl.enabled.protocols=TLSv1.3', 'log.segment.delete.delay.ms=0')
# Kafka's default durability. An fsync would hide the costs under test.
PAGE_CACHE = 'fencepost.durability=page-cache'
# So would the 20 ms that Kafka waits when the previous transaction is still completing.
KAFKA_SETTINGS = ('add.partitions.to.txn.retry.backoff.ms=1', 'log.initial.task.delay.ms=0')
COLUMNS = 'produce, MB/s | broker CPU, s per GB | median transaction, ms |\n|---|---:|---:|---:|'


def cpu_s(node):
    fields = pathlib.Path(f'/proc/{node.process.pid}/stat').read_text().rsplit(')', 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf('SC_CLK_TCK')


def measure(client, node, listener, topic, options):
    """One figure for each of the columns."""
    def ask(what, count):
        print(what, count, node.address(listener), node.java_properties(listener.lower()), topic, sep='\t', file=client.stdin, flush=True)
        return float(client.stdout.readline())
    assert node.p.create_topic(topic) == 'NONE' and node.p.wait_topic(topic)
    latency_ms = ask('transact', options.transactions)
    before_s = cpu_s(node)
    rate = ask('produce', options.megabytes * 1000)
    used_s = cpu_s(node) - before_s
    assert node.p.delete_topic(topic) == 'NONE'
    return rate, used_s * 1000 / options.megabytes, latency_ms


def fill(node):
    """Grants the client its two rights, among many ACLs on similar names."""
    acls = [sec.acl(kind, 'cost-', 'WRITE', who=USER, pattern='prefixed') for kind in ('topic', 'txn')]
    acls += [sec.acl('topic', f'cost-{n}', 'WRITE', who=f'user-{n % 100}', pattern=('literal', 'prefixed')[n % 2]) for n in range(ACLS - len(acls))]
    for first in range(0, ACLS, ACLS_PER_REQUEST):
        assert set(sec.create_acls(node.p, acls[first:first + ACLS_PER_REQUEST])) == {'NONE'}


def run(options, stack):
    """The figures of each round, by configuration."""
    def started(executable, name, *settings, authorizer=False):
        node = Secured(executable, options.folder / name, *SETTINGS, *settings, authorizer=authorizer)
        stack.callback(shutil.rmtree, node.folder / 'data', ignore_errors=True)
        stack.enter_context(node).start()
        return node
    ours, guarded = started(options.executable, 'open', PAGE_CACHE), started(options.executable, 'acls', PAGE_CACHE, authorizer=True)
    fill(guarded)
    kafka = started(KAFKA, 'kafka', *KAFKA_SETTINGS)
    jars = subprocess.check_output([KAFKA, 'classpath'], text=True).strip()
    command = ['java', '-Xms512m', '-XX:+UseSerialGC', '-cp', jars, HERE / 'SecurityCost.java']
    client = stack.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True))
    setups = [('Fencepost, plaintext', ours, 'PLAINTEXT'), ('Fencepost, TLS', ours, 'MTLS'), (f'Fencepost, TLS and {ACLS:,} ACLs', guarded, 'MTLS'),
              ('Kafka, plaintext', kafka, 'PLAINTEXT'), ('Kafka, TLS', kafka, 'MTLS')]
    figures = {name: [] for name, _, _ in setups}
    for number in range(options.warm_up + options.runs):
        for name, node, listener in reversed(setups) if number % 2 else setups:
            figures[name].append(measure(client, node, listener, f'cost-{number}-{listener}', options))
    return {name: rounds[options.warm_up:] for name, rounds in figures.items()}


def divided(above, below):
    return [[a / b for a, b in zip(*pair, strict=True)] for pair in zip(above, below, strict=True)]


def table(title, rows):
    print(f'\n| {title} | {COLUMNS}')
    for name, rounds in rows.items():
        cells = []
        for values in zip(*rounds, strict=True):
            digits = 0 if max(values) > 100 else 2
            cells.append(f'{statistics.median(values):.{digits}f} ({min(values):.{digits}f} to {max(values):.{digits}f})')
        print(f'| {name} | {" | ".join(cells)} |')


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument('executable')
    parser.add_argument('folder', type=pathlib.Path)
    for name, default in (('--runs', 5), ('--warm-up', 4), ('--megabytes', 300), ('--transactions', 500)):
        parser.add_argument(name, type=int, default=default)
    options = parser.parse_args()
    with contextlib.ExitStack() as stack:
        figures = run(options, stack)
    print(f'In each round one Java producer commits {options.transactions} one-record transactions and sends {options.megabytes} MB in 1 kB records '
          'to each configuration.\nTLS is version 1.3 with a client certificate. The client shares the machine. Neither broker waits for an fsync, '
          f'and Kafka has\n`{KAFKA_SETTINGS[0]}`, because both waits would hide the cost. A cell gives the median and range of {options.runs} rounds,\n'
          f'after {options.warm_up} rounds of warm-up. Ratios are taken within a round.')
    table('configuration', figures)
    plain, tls, acls, kafka_plain, kafka_tls = figures.values()
    ours, theirs = divided(tls, plain), divided(kafka_tls, kafka_plain)
    table('ratio', {'TLS to plaintext, Fencepost': ours, 'TLS to plaintext, Kafka': theirs, "Fencepost's ratio to Kafka's": divided(ours, theirs),
                    'ACLs on to off, Fencepost': divided(acls, tls)})


if __name__ == '__main__':
    main()
