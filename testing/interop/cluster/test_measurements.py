"""Scenarios that measure time, and so need an idle machine and a release build."""
import os
import pathlib
import resource
import statistics
import time

import confluent_kafka

from harness import WAIT_S, equal, matches, until
from load import Load

KILLS, KILL_EVERY_S, FAILOVER_RATE = 60, 10, 200
ROUNDS, WARM_UP_ROUNDS, PARTITIONS = 5, 5, 6
RECORDS, RECORD_BYTES, LATENCY_RATE, LATENCY_S = 500_000, 1000, 500, 10
PRODUCER = ('acks=all', 'batch.size=131072', 'linger.ms=5')
WIDE_PARTITIONS, WIDE_RECORDS, WIDE_SESSION_S = 3000, 200_000, 9
THROUGHPUT = 'throughput, MB/s'


def seconds(action):
    began = time.monotonic()
    action()
    return time.monotonic() - began


def timeouts(run):
    """With Kafka's default timeouts: a controlled shutdown in 3 s, fencing in 12 s, and an ISR shrink in 30 to 45 s."""
    cluster = run.cluster(brisk=False)
    java, ours, other = cluster.start(cluster.broker(1, java=True), cluster.broker(11, proxied=True), cluster.broker(12))
    cluster.create('handed-over', [[other, java]] * 10)
    equal(other.write('handed-over', b'value'), 'NONE')
    stop_s = seconds(other.stop)
    cluster.await_state('handed-over', leader=java)

    cluster.create('timed', [[ours, java]], 'min.insync.replicas=2')
    equal(ours.write('timed', b'all'), 'NONE')
    ours.proxy.cut()
    equal(ours.write('timed', b'one', acks=1), 'NONE')
    shrink_s = seconds(lambda: cluster.await_state('timed', isr=[ours]))
    equal(ours.write('timed', b'refused'), 'NOT_ENOUGH_REPLICAS')
    ours.proxy.mend()
    cluster.await_in_sync('timed')

    ours.kill()
    fence_s = seconds(lambda: cluster.await_fenced(ours))
    cluster.start(ours, other)
    figures = f'stopped in {stop_s:.1f} s, fenced in {fence_s:.1f} s, ISR shrank in {shrink_s:.1f} s'
    # The second on each side of the shrink allows for polling.
    assert stop_s < 3 and fence_s < 12 and 29 < shrink_s < 46, figures
    return figures


def three_brokers(cluster, java):
    brokers = [cluster.broker(n if java else 10 + n, java=java) for n in (1, 2, 3)]
    for node in brokers:
        node.production = True
    return cluster.start(*brokers)


def create(cluster, topic, brokers):
    cluster.create(topic, [brokers[n % 3:] + brokers[:n % 3] for n in range(PARTITIONS)], 'min.insync.replicas=2')


def percentile(values, percent):
    return sorted(values)[len(values) * percent // 100]


def failover(run, java=False):
    """One of three Fencepost brokers is killed every 10 s for 10 minutes. Nothing is lost, and the clients' waits are measured."""
    settings = (f'broker.session.timeout.ms={run.options.session_ms}', f'broker.heartbeat.interval.ms={run.options.session_ms // 6}')
    cluster = run.cluster(*settings, controllers=3, brisk=False)
    brokers, kills = three_brokers(cluster, java), []
    create(cluster, 'failover', brokers)
    with Load(cluster, 'failover', rate=FAILOVER_RATE) as load:
        began = time.monotonic()
        for number in range(1, (run.options.rounds or KILLS) + 1):
            time.sleep(max(0, began + number * KILL_EVERY_S - time.monotonic()))
            victim = run.random.choice(cluster.serving())
            # The JVM reads the same monotonic clock.
            kills.append(time.monotonic_ns())
            victim.kill()
            victim.spawn()
        cluster.await_in_sync('failover')
    sent, rows = load.history['sent'], []
    spans = {'acknowledgement': [(record['at'], record['acknowledged']) for record in sent],
             'consumer': [(sent[number]['at'], at) for number, _, _, at in load.history['followed']]}
    for what, pairs in spans.items():
        waits = [max((end - start) / 1e9 for start, end in pairs if end > kill and start < kill + (KILL_EVERY_S - 1) * 1e9) for kill in kills]
        print(f'  seconds to the {what}, for each kill:', *(f'{wait:.1f}' for wait in waits))
        rows.append(f'| from send to {what} | {min(waits):.1f} | {statistics.median(waits):.1f} | {percentile(waits, 90):.1f} | {max(waits):.1f} |\n')
    run.report(f'## Failover among three {f"Apache Kafka {run.kafka.version}" if java else "Fencepost"} brokers\n\n'
               f'Every {KILL_EVERY_S} s a random broker gets `kill -9` and is restarted at once, {len(kills)} times. '
               f'A Java producer sends {FAILOVER_RATE} records a second\nto {PARTITIONS} partitions with three replicas, `acks=all` and min ISR 2. '
               f'There are three controllers, with\n`{settings[0]}` and `{settings[1]}`. Result: {load}.\n\n'
               f'| longest wait after a kill, s | minimum | median | 90th percentile | maximum |\n|---|---:|---:|---:|---:|\n{"".join(rows)}')
    return f'{len(kills)} kills; {load}'


def failover_kafka(run):
    """The same kills among three Java brokers."""
    return failover(run, java=True)


def wide_round(cluster, brokers):
    """The seconds that each step takes on one side."""
    topic, leaving, killed = f'wide-{brokers[0].id}', brokers[1], brokers[2]

    def in_sync():
        until('the ISRs', lambda: all(len(state.isr) == 3 for state in brokers[0].partitions(topic)), 3 * WAIT_S)

    def write():
        producer = confluent_kafka.Producer({'bootstrap.servers': brokers[0].bootstrap, 'enable.idempotence': True, 'log_level': 0})
        producer.list_topics(topic)
        errors = []
        for index in range(WIDE_PARTITIONS):
            producer.produce(topic, bytes(RECORD_BYTES), partition=index, on_delivery=lambda error, _: errors.append(error))
        equal((producer.flush(3 * WAIT_S), any(errors)), (0, False))

    def create_and_write():
        cluster.tool('topics', f'--create --topic {topic} --partitions {WIDE_PARTITIONS} --replication-factor 3 --config min.insync.replicas=2')
        in_sync()
        write()

    def flood():
        cluster.kafka.tool('producer-perf-test', '--topic', topic, '--num-records', WIDE_RECORDS, '--record-size', RECORD_BYTES, '--throughput', -1,
                           '--producer-props', f'bootstrap.servers={brokers[0].bootstrap}', 'acks=all')

    def rejoin(node):
        cluster.await_fenced(node)
        time.sleep(WIDE_SESSION_S)
        return seconds(lambda: (node.start(), in_sync()))
    figures = {'create the topic, and write to each partition': seconds(create_and_write), f'send {WIDE_RECORDS:,} records': seconds(flood),
               'controlled shutdown': seconds(leaving.stop)}
    write()
    figures['start after it, until in sync'] = rejoin(leaving)
    write()
    killed.kill()
    figures['start after `kill -9`, until in sync'] = rejoin(killed)
    cluster.compare(topic)
    return figures


def wide(run):
    """Writes, a shutdown and restarts with thousands of replicas on each broker, beside Java brokers."""
    sides = []
    for java in (False, True):
        cluster = run.cluster(f'broker.session.timeout.ms={WIDE_SESSION_S * 1000}', brisk=False)
        sides.append(wide_round(cluster, three_brokers(cluster, java)))
        print(' ', *(f'{value:.1f}' for value in sides[-1].values()), flush=True)
        cluster.close()
        os.sync()
    rows = ''.join(f'| {name} | {ours:.1f} | {sides[1][name]:.1f} |\n' for name, ours in sides[0].items())
    run.report(f'## {WIDE_PARTITIONS:,} partitions with three replicas\n\nThree newly started brokers share one disk, and each may open '
               f'{resource.getrlimit(resource.RLIMIT_NOFILE)[1]:,} files. Producers use `acks=all`. One run of each.\n\n'
               f'| seconds to | Fencepost | Apache Kafka {run.kafka.version} |\n|---|---:|---:|\n{rows}')


def processor_s(brokers):
    stats = [pathlib.Path(f'/proc/{node.process.pid}/stat').read_text().rsplit(')', 1)[1].split() for node in brokers]
    return sum(int(fields[11]) + int(fields[12]) for fields in stats) / os.sysconf('SC_CLK_TCK')


def peak_mib(brokers):
    return sum(int(matches(pathlib.Path(f'/proc/{node.process.pid}/status').read_text(), r'VmHWM:\s+(\d+)')[1]) for node in brokers) / 1024


def measure(cluster, brokers, topic):
    """One round on one side."""
    create(cluster, topic, brokers)
    with Load(cluster, topic, LATENCY_RATE, RECORD_BYTES, {'linger.ms': 0}) as load:
        first, _ = cluster.kafka.call('progress', topic)
        time.sleep(LATENCY_S)
    sent, timed = load.history['sent'], range(first + LATENCY_RATE, first + LATENCY_RATE * (LATENCY_S - 1))
    latencies = {'acknowledgement': [sent[number]['acknowledged'] - sent[number]['at'] for number in timed],
                 'consumer': [at - sent[number]['at'] for number, _, _, at in load.history['followed'] if number in timed]}

    before_s = processor_s(brokers)
    output = cluster.kafka.tool('producer-perf-test', '--topic', topic, '--num-records', RECORDS, '--record-size', RECORD_BYTES, '--throughput', -1,
                                '--producer-props', f'bootstrap.servers={brokers[0].bootstrap}', *PRODUCER)
    figures = {THROUGHPUT: float(matches(output, rf'^{RECORDS} records sent, ([\d.]+) records/sec.*99th')[1]) * RECORD_BYTES / 1e6,
               'processor time of the three brokers, s per GB': (processor_s(brokers) - before_s) * 1e9 / RECORDS / RECORD_BYTES,
               'peak resident memory of the three brokers, MiB': peak_mib(brokers)}
    for what, values in latencies.items():
        figures[f'send to {what}, median, ms'] = percentile(values, 50) / 1e6
        figures[f'send to {what}, 99th percentile, ms'] = percentile(values, 99) / 1e6
    assert cluster.compare(topic) > RECORDS * RECORD_BYTES
    cluster.delete(topic)
    # The other side must not pay for writing these files back.
    until('the files to be deleted', lambda: not any(any(node.data.glob('*-delete')) for node in brokers))
    os.sync()
    return figures


def throughput(run):
    """Throughput, latency and memory with three replicas, beside three Java brokers under the same controllers."""
    cluster = run.cluster('log.segment.delete.delay.ms=500', 'log.initial.task.delay.ms=0', controllers=3, brisk=False)
    sides, rounds = [(three_brokers(cluster, java), []) for java in (False, True)], run.options.rounds or ROUNDS
    warm_up = min(rounds, WARM_UP_ROUNDS)
    run.kafka.open(production=True)
    for number in range(warm_up + rounds):
        for brokers, figures in sides[::-1] if number % 2 else sides:
            figures.append(measure(cluster, brokers, f'round-{number}-{brokers[0].id}'))
            print(f'  round {number}, broker {brokers[0].id}:', *(f'{value:.2f}' for value in figures[-1].values()), flush=True)
    run.kafka.close()

    def cell(values):
        digits = 0 if min(values) > 30 else 2
        return f'{statistics.median(values):.{digits}f} ({min(values):.{digits}f} to {max(values):.{digits}f})'
    rows, ratios = [], {}
    for name in sides[0][1][0]:
        ours, theirs = ([one[name] for one in figures[warm_up:]] for _, figures in sides)
        ratios[name] = statistics.median(a / b if name == THROUGHPUT else b / a for a, b in zip(ours, theirs, strict=True))
        rows.append(f'| {name} | {cell(ours)} | {cell(theirs)} | {ratios[name]:.2f} |\n')
    run.report('## Three replicas\n\nThree Fencepost brokers and three Java brokers share three controllers and one machine with the clients, and take turns.\n'
               'Neither side waits for an fsync. Kafka has its default settings and the JVM options of its start script, with a 1 GiB heap.\n'
               f'A topic has {PARTITIONS} partitions and min ISR 2. For throughput, `kafka-producer-perf-test` sends {RECORDS:,} records of '
               f'{RECORD_BYTES:,} bytes with\n`{" ".join(PRODUCER)}`. Latency is measured at {LATENCY_RATE} records a second with `linger.ms=0`.\n'
               f'A cell gives the median and range of {rounds} rounds, after {warm_up} of warm-up. A ratio above 1 favors Fencepost.\n\n'
               f'| | Fencepost | Apache Kafka {run.kafka.version} | ratio |\n|---|---:|---:|---:|\n{"".join(rows)}')
    behind = {name: ratio for name, ratio in ratios.items() if ratio < 1 and (name == THROUGHPUT or 'median' in name)}
    assert not behind, f'slower than Kafka: {behind}'
    return f'{ratios[THROUGHPUT]:.2f} times the throughput of Kafka'
