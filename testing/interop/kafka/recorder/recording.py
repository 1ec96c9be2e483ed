"""What the sets are made with: a node of Apache Kafka, the Java clients, and the dump tool."""
import contextlib
import functools
import json
import os
import pathlib
import re
import shutil
import subprocess
import time
from typing import Any

import kprobe
from fencepost_harness import programs
from fencepost_harness.lab import NO_DELAY
from fencepost_harness.paths import KAFKA
from fencepost_harness.process import Node, new_port
from fencepost_harness.proxy import Proxy
from fencepost_harness.release import Release
from fencepost_harness.talker import Talker
from fencepost_harness.waiting import WAIT_S, until
from kafka.protocol.metadata import MetadataRequest

from . import formats
from .formats import Json

# The time of the records. It lies within producer.id.expiration.ms, because a restart would otherwise forget their producers.
TIME_MS = (int(time.time()) - 3600) // 1000 * 1_000_000
# The tests in the crates expect this id.
CLUSTER_ID = 'ZmVuY2Vwb3N0LXBlZXIwMA'
KEEP = {'retention_ms': -1}
CALL_S = 180
# The cleaner has finished if it leaves the segments alone for this long.
CLEANER_IDLE_S = 3


class Recording(contextlib.ExitStack):
    """The making of one set, which goes to `out`. On exit it ends the processes that it has started."""

    def __init__(self, release: Release, folder: pathlib.Path, name: str) -> None:
        super().__init__()
        self.release = release
        self.out = folder / 'sets' / name
        self.work = folder / 'work' / name
        for one in (self.out, self.work):
            shutil.rmtree(one, ignore_errors=True)
            one.mkdir(parents=True)

    def node(self, name: str = 'node', internal_partitions: int = 1, proxied: bool = False, **settings: object) -> 'KafkaNode':
        """A node that has not started. The keys of the settings have underscores in place of dots."""
        settings |= {'offsets_topic_num_partitions': internal_partitions, 'transaction_state_log_num_partitions': internal_partitions}
        return self.enter_context(KafkaNode(self, self.work / name, proxied, _properties(settings)))

    def drive(self, bootstrap: str) -> 'Drive':
        """Starts Drive.java."""
        streams = programs.maven('streams', self.release.version)
        classes = self.release.compile(pathlib.Path(__file__).parent, streams)
        command = [*self.release.java('Drive', classes=f'{classes}:{streams}'), bootstrap, str(self.work / 'streams')]
        with (self.work / 'drive.log').open('a') as log:
            drive = Drive('Drive.java', subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True))
        self.callback(drive.kill)
        return drive

    @functools.cached_property
    def _dumper(self) -> 'Drive':
        return self.drive('none')

    def dump(self, folder: pathlib.Path, pattern: str, *options: str) -> str:
        """The standard output of DumpLogSegments for the files of a folder, with relative paths."""
        output = self.work / 'dump.txt'
        self._dumper(' '.join(['dumplog', str(output), '--files', ','.join(map(str, sorted(folder.glob(pattern)))), *options]))
        return output.read_text().replace(f'{folder}/', '')

    def decoded(self, folder: pathlib.Path, option: str, pattern: str = '*.log') -> list[Json]:
        """The offset, key and value of each record, as the decoder `option` of DumpLogSegments shows them."""
        lines = re.findall(r'(?m)^\| offset: (\d+) .*? (?:key: (.*?) )?payload: (\{.*|<DELETE>)$', self.dump(folder, pattern, option))
        return [{'offset': int(offset), 'key': json.loads(key) if key else None, 'value': None if value == '<DELETE>' else json.loads(value)}
                for offset, key, value in lines]


class KafkaNode(Node):
    """A combined node. If it is `proxied`, its requests to itself pass through `proxy`, as do those of clients that start there."""

    def __init__(self, recording: Recording, folder: pathlib.Path, proxied: bool, settings: list[str]) -> None:
        port = new_port()
        if proxied:
            self.proxy = Proxy(new_port(), new_port())
            recording.callback(self.proxy.close)
            settings += [f'listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{new_port()},PROXY://127.0.0.1:{self.proxy.target}',
                         f'advertised.listeners=PLAINTEXT://127.0.0.1:{port},PROXY://{self.proxy.bootstrap}',
                         'listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,PROXY:PLAINTEXT', 'inter.broker.listener.name=PROXY']
        super().__init__(KAFKA, folder, NO_DELAY, *settings, port=port)
        self.options['env'] = os.environ | {'KAFKA_VERSION': recording.release.version, 'KAFKA_HEAP': '512m', 'KAFKA_CLUSTER_ID': CLUSTER_ID}
        self.recording = recording
        self.log_dir = folder / 'logs'
        self.properties = folder / 'server.properties'
        self.drives: list[Drive] = []

    def start(self) -> None:
        """Starts the node, and connects `client` to it."""
        super().start()
        self.client: Any = self.probe()
        until('the broker to be unfenced', lambda: self._metadata().brokers)

    def restart_cleanly(self) -> None:
        """Stops and starts the node, and waits until it leads every partition again."""
        self.stop()
        self.start()
        for topic in self._metadata().topics:
            for partition in topic.partitions:
                self._wait_for_leader(topic.name, partition.partition_index)

    def stop(self) -> None:
        self.kill_drives()
        super().stop()

    def drive(self, bootstrap: str | None = None) -> 'Drive':
        """Java clients, which are killed before the node stops."""
        self.drives.append(self.recording.drive(bootstrap or self.bootstrap))
        return self.drives[-1]

    def kill_drives(self) -> None:
        """Kills the Java clients, so that their members stay in their groups."""
        while self.drives:
            self.drives.pop().kill()

    def change(self, **settings: object) -> None:
        """Adds settings for the next start."""
        with self.properties.open('a') as file:
            file.writelines(f'{line}\n' for line in _properties(settings))

    def replace_log_dir(self, source: pathlib.Path) -> None:
        shutil.rmtree(self.log_dir)
        shutil.copytree(source, self.log_dir)

    def topic(self, name: str, partitions: int = 1, **configs: object) -> None:
        ok(self.client.create_topic(name, partitions, 1, **configs))
        assert self.client.wait_topic(name, partitions, WAIT_S), name

    def wait_for_cleaner(self, topic: str) -> None:
        def sizes() -> dict[str, int]:
            return {log.name: log.stat().st_size for log in (self.log_dir / f'{topic}-0').glob('*.log')}

        def is_idle() -> bool:
            before = sizes()
            time.sleep(CLEANER_IDLE_S)
            return sizes() == before
        until('the cleaner to finish', is_idle)

    def view(self, topic: str, partition: int = 0) -> Json:
        """The offsets and producers of a partition, as a client sees them."""
        client = self.client
        self._wait_for_leader(topic, partition)
        _, producers = ok(client.describe_producers(topic, partition))
        names = ('producer_id', 'producer_epoch', 'last_sequence', 'coordinator_epoch', 'current_txn_start_offset')
        return {'log_start_offset': client.list_offset(topic, kprobe.EARLIEST, partition)[1], 'high_watermark': client.hw(topic, partition),
                'last_stable_offset': client.lso(topic, partition), 'producers': [dict(zip(names, map(int, one), strict=False)) for one in producers]}

    def _wait_for_leader(self, topic: str, partition: int) -> None:
        until(f'the leader of {topic}-{partition}', lambda: ok(self.client.list_offset(topic, kprobe.LATEST, partition)))

    def _metadata(self) -> Any:
        return self.client.conn.call(MetadataRequest[8](
            topics=None, allow_auto_topic_creation=False, include_cluster_authorized_operations=False, include_topic_authorized_operations=False))


class Drive(Talker):
    """Drive.java, which takes a command in a line and answers in a line."""

    def __call__(self, line: str, may_fail: bool = False) -> str:
        self.tell(line)
        answer = self.next_line(time.monotonic() + CALL_S) or 'the JVM has exited'
        assert answer.startswith('ok') or may_fail, f'{line}: {answer}'
        return answer.removeprefix('ok').strip()

    def many(self, lines: str) -> None:
        for line in lines.strip().splitlines():
            self(line.strip())


class Txn:
    """A transactional producer under transaction version 1, which sends AddPartitionsToTxn, or 2. It uses the node's current `client`."""

    def __init__(self, node: KafkaNode, name: str, version: int = 2) -> None:
        self.node = node
        self.name = name
        self.version = version
        self.sequences: dict[tuple[str, int], int] = {}
        self.added: set[tuple[str, int]] = set()
        ok(node.client.find_coordinator(name))
        _, self.pid, self.epoch = ok(node.client.init_pid(name, 900_000, version=5 if version == 2 else 4))

    def add(self, topic: str, partition: int = 0) -> None:
        if self.version < 2 and (topic, partition) not in self.added:
            ok(self.node.client.add_partitions(self.name, self.pid, self.epoch, {topic: [partition]}))
            self.added.add((topic, partition))

    def send(self, topic: str, values: list[str | None], partition: int = 0, keys: list[str] | None = None, time_ms: int | None = None) -> 'Txn':
        self.add(topic, partition)
        sequence = self.sequences.get((topic, partition), 0)
        batch = kprobe.batch([None if value is None else value.encode() for value in values], self.pid, self.epoch, sequence, transactional=True,
                             timestamp=time_ms or TIME_MS + sequence, keys=[key.encode() for key in keys or ()])

        def final_answer() -> Any:
            answer = self.node.client.produce(topic, batch, partition, txn_id=self.name, version=12 if self.version == 2 else 11)
            return answer[0] not in ('CONCURRENT_TRANSACTIONS', 'NOT_ENOUGH_REPLICAS') and answer
        ok(until('the previous transaction to end', final_answer))
        self.sequences[topic, partition] = sequence + len(values)
        return self

    def end(self, commit: bool) -> None:
        answer = ok(self.node.client.end_txn(self.name, self.pid, self.epoch, commit, version=5 if self.version == 2 else 4))
        if self.version == 2:
            self.pid, self.epoch, self.sequences = answer[1], answer[2], {}
        self.added = set()
        complete = {'CompleteCommit', 'CompleteAbort'}
        assert self.node.client.wait_txn(self.name, complete, WAIT_S)['state'] in complete


def ok(answer: Any) -> Any:
    """Returns an answer of the probe, which must have no error."""
    errors = set(answer.values()) if isinstance(answer, dict) else {answer if isinstance(answer, str) else answer[0]}
    assert errors == {'NONE'}, answer
    return answer


def put(path: pathlib.Path, value: object) -> None:
    """Writes JSON with each flat list or object on one line, which keeps a diff short."""
    flat = re.compile(r'([\[{])\n\s*([^\[\]{}]*?)\n\s*([\]}])')
    text = flat.sub(lambda m: m[1] + re.sub(r'\n\s*', ' ', m[2]) + m[3], json.dumps(value, indent=1))
    text = re.sub(r'\[\n\s*((?:\[[^\[\]\n]*\],?\s*)+)\n?\s*\]', lambda m: '[' + re.sub(r'\s*\n\s*', ' ', m[1]).strip() + ']', text)
    assert json.loads(text) == json.loads(json.dumps(value))
    path.write_text(text + '\n')


def copy(source: pathlib.Path, target: pathlib.Path) -> None:
    """Copies a directory without its lock file."""
    shutil.rmtree(target, ignore_errors=True)
    shutil.copytree(source, target, ignore=shutil.ignore_patterns('.lock'), copy_function=shutil.copyfile)


def slim(log_dir: pathlib.Path) -> None:
    """Cuts the 10 MiB of preallocated zeros from indexes that Kafka did not close: those of the metadata log and of deleted topics."""
    for path in [*log_dir.glob('__cluster_metadata-0/*index'), *log_dir.glob('*-delete/*index')]:
        content = path.read_bytes()
        width = 8 if path.suffix == '.index' else 12
        path.write_bytes(content[:-(-len(content.rstrip(b'\0')) // width) * width])


def put_partitions(recording: Recording, node: KafkaNode, views: dict[str, Json]) -> None:
    """Copies the partition directories that `views` names, and writes what a reader must find in them."""
    expect = {}
    for name, view in views.items():
        folder = recording.out / name
        copy(node.log_dir / name, folder)
        formats.check_indexes(folder)
        if not name.startswith('compacted'):
            formats.check_state(folder)
        expect[name] = {'as_of_ms': int(time.time() * 1000), 'live': view, 'files': formats.partition(folder)}
    put(recording.out / 'expect.json', expect)


def _properties(settings: dict[str, object]) -> list[str]:
    return [f'{key.replace("_", ".")}={value}' for key, value in settings.items()]
