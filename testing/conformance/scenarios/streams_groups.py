"""Streams groups (KIP-1071). Kafka's assignor breaks ties by hash order, so these conversations leave it no choice.

The protocol package has no schemas of the two APIs. A layout here is a dict for a struct, a tuple of one for a nullable struct, a list of
one for an array, `str`, or a format of the module struct.
"""
import struct
from typing import Any

import kprobe as k
from _groups import OFFSETS, Groups, keyed, poll
from fencepost_harness.records import CONTROL, batches
from fencepost_harness.wire import Reader, compact, compact_array
from scenario import Run, scenario

PAIRS = [{'key': str, 'value': str}]
TASKS = [{'id': str, 'partitions': ['i']}]
TOPICS = [{'name': str, 'partitions': 'i', 'replicas': 'h', 'configs': PAIRS}]
TASK_OFFSETS = [{'id': str, 'partition': 'i', 'offset': 'q'}]
ENDPOINT = {'host': str, 'port': 'H'}
ROLES = {'active': TASKS, 'standby': TASKS, 'warmup': TASKS}
SUBTOPOLOGY = {'id': str, 'sources': [str], 'patterns': [str], 'changelogs': TOPICS, 'sinks': [str], 'repartitioned': TOPICS,
               'copartitioned': [{'sources': ['h'], 'patterns': ['h'], 'repartitioned': ['h']}]}
HEARTBEAT = {'group': str, 'member': str, 'epoch': 'i', 'endpoint_epoch': 'i', 'instance': str, 'rack': str, 'rebalance_ms': 'i',
             'topology': ({'epoch': 'i', 'subtopologies': [SUBTOPOLOGY]},), **ROLES, 'process': str, 'endpoint': (ENDPOINT,), 'tags': PAIRS,
             'offsets': TASK_OFFSETS, 'end_offsets': TASK_OFFSETS, 'shutdown': '?'}
HEARTBEAT_RESPONSE = {'throttle': 'i', 'error': 'h', 'message': str, 'member': str, 'epoch': 'i', 'interval_ms': 'i', 'offsets_ms': 'i', 'lag': 'q',
                      'status': [{'code': 'b', 'detail': str}], **ROLES, 'wants_description': '?', 'endpoint_epoch': 'i',
                      'endpoints': [{'endpoint': ENDPOINT, 'active': TASKS, 'standby': TASKS}]}
MEMBER = {'member': str, 'epoch': 'i', 'instance': str, 'rack': str, 'client': str, 'host': str, 'topology_epoch': 'i', 'process': str,
          'endpoint': (ENDPOINT,), 'tags': PAIRS, 'offsets': TASK_OFFSETS, 'end_offsets': TASK_OFFSETS, 'assignment': ROLES, 'target': ROLES,
          'is_classic': '?'}
DESCRIBED_SUBTOPOLOGY = {'id': str, 'sources': [str], 'sinks': [str], 'changelogs': TOPICS, 'repartitioned': TOPICS}
DESCRIBED = {'error': 'h', 'message': str, 'group': str, 'state': str, 'epoch': 'i', 'assignment_epoch': 'i',
             'topology': ({'epoch': 'i', 'subtopologies': [DESCRIBED_SUBTOPOLOGY]},), 'members': [MEMBER], 'operations': 'i',
             'description': ({},), 'description_status': 'b', 'assignor': str}
# The values of these record types have a hash or a time at these bytes.
VARYING = {17: slice(6, 14), 20: slice(9, 17)}


def encode(layout: Any, value: Any) -> bytes:
    if isinstance(layout, dict):
        return b''.join(encode(field, value.get(name)) for name, field in layout.items()) + b'\0'
    if isinstance(layout, tuple):
        return b'\xff' if value is None else b'\1' + encode(layout[0], value)
    if isinstance(layout, list):
        return compact_array(value, lambda item: encode(layout[0], item))
    return compact(value) if layout is str else struct.pack('>' + layout, value or 0)


def decode(layout: Any, reader: Reader) -> Any:
    if isinstance(layout, dict):
        value = {name: decode(field, reader) for name, field in layout.items()}
        reader.tags()
        return value
    if isinstance(layout, tuple):
        return None if reader.take('b') < 0 else decode(layout[0], reader)
    if isinstance(layout, list):
        return reader.array(lambda: decode(layout[0], reader))
    return reader.compact_string() if layout is str else reader.take(layout)


def tasks(*numbers: int) -> list[dict[str, Any]]:
    """Tasks of subtopology 0."""
    return [{'id': '0', 'partitions': list(numbers)}] if numbers else []


def owning(*active: int, standby: tuple[int, ...] = ()) -> dict[str, Any]:
    return {'active': tasks(*active), 'standby': tasks(*standby), 'warmup': []}


class Application:
    """A group without delays. It reads `in` and keeps its state in `log`, which have this many partitions."""

    def __init__(self, run: Run, partitions: int, **configs: object) -> None:
        self.run = run
        self.verbs = Groups(run)
        self.group = self.verbs.group()
        settings = {'streams_initial_rebalance_delay_ms': 0, 'streams_assignment_interval_ms': 0, **configs}
        assert self.verbs.configure(self.group, **settings) == 'NONE'
        self.source = run.topic('in', partitions)
        run.topic('log', partitions)
        self.subtopologies = [self.subtopology(0, 'in +log')]

    def subtopology(self, number: int, text: str) -> dict[str, Any]:
        """From words: `in` is a source, `<r` and `<r:9` a repartition source, `>r` a sink, `+log` a changelog, and `=` copartitions all inputs."""
        found: dict[str, Any] = {name: [] for name in SUBTOPOLOGY} | {'id': str(number)}
        for word in text.split():
            name, _, count = word.lstrip('<>+').partition(':')
            topic = {'name': self.run.name(name), 'partitions': int(count or 0), 'configs': [{'key': 'retention.ms', 'value': '-1'}]}
            if word == '=':
                found['copartitioned'].append({kind: list(range(len(found[kind]))) for kind in ('sources', 'patterns', 'repartitioned')})
            elif word[0] in '<+':
                found['repartitioned' if word[0] == '<' else 'changelogs'].append(topic)
            else:
                found['sinks' if word[0] == '>' else 'sources'].append(topic['name'])
        return found

    def use(self, text: str) -> None:
        """Sets the topology. Its subtopologies are separated by `|`."""
        self.subtopologies = [self.subtopology(number, part) for number, part in enumerate(text.split('|'))]

    def send(self, member: str, epoch: int, **fields: Any) -> dict[str, Any]:
        """A heartbeat with null fields. At epoch 0 it is a join, by a process with the member's name."""
        join = {'rebalance_ms': 30_000, 'topology': {'subtopologies': self.subtopologies}, 'process': member, **owning()}
        request = {'group': self.group, 'member': member, 'epoch': epoch, 'rebalance_ms': -1, **(join if epoch == 0 else {}), **fields}
        response = decode(HEARTBEAT_RESPONSE, self.run.p.conn.call_body(88, 1, encode(HEARTBEAT, request)))
        return dict(response, error=k.error_name(response['error']), message=None)

    def beat(self, label: str, member: str, epoch: int, **fields: Any) -> None:
        response = self.send(member, epoch, **fields)
        self.run.note(label, repr(response) if response['error'] == 'NONE' else response['error'])

    def describe(self) -> dict[str, Any]:
        request = encode({'groups': [str], 'operations': '?', 'description': '?'}, {'groups': [self.group], 'description': True})
        group: dict[str, Any] = decode({'throttle': 'i', 'groups': [DESCRIBED]}, self.run.p.conn.call_body(89, 1, request))['groups'][0]
        group['members'].sort(key=lambda member: member['member'])
        return group

    def records(self, start: int) -> list[str]:
        """The group's records as type, key and value, without the run's suffix."""
        fetch = k.FetchRequest
        part = fetch.FetchTopic.FetchPartition(partition=self.verbs.log_partition(self.group), current_leader_epoch=-1, fetch_offset=start,
                                               last_fetched_epoch=-1, log_start_offset=-1, partition_max_bytes=1 << 20)
        response = self.run.p.conn.call(fetch[11](replica_id=-1, max_wait_ms=100, min_bytes=1, max_bytes=1 << 20, isolation_level=0, session_id=0,
                                                  session_epoch=-1, topics=[fetch.FetchTopic(topic=OFFSETS, partitions=[part])],
                                                  forgotten_topics_data=[], rack_id=''))
        lines = []
        for batch in batches(response.responses[0].partitions[0].records):
            for key, value in () if batch.attributes & CONTROL else keyed(batch):
                if self.group.encode() in key:
                    shown = bytearray(value or b'')
                    del shown[VARYING.get(key[1], slice(0))]
                    lines.append(' '.join([str(key[1]), *(part.replace(self.run.suffix.encode(), b'').hex() for part in (key[2:], bytes(shown)))]))
        return lines


@scenario('streams-members', 'two members share the tasks of a streams group, with standbys, and their commits are fenced by task')
def members(run: Run) -> None:
    app = Application(run, 2)
    app.beat('a joins', 'a', 0)
    app.beat('b joins', 'b', 0)
    app.beat('a must revoke', 'a', 2)
    app.beat('null lists prove nothing', 'a', 2)
    app.beat('b waits', 'b', 3)
    run.note('reconciling', repr(app.describe()))
    app.beat('a has revoked', 'a', 2, **owning(0))
    app.beat('b gets the task', 'b', 3)
    app.beat('the previous epoch without lists', 'a', 2)
    app.beat('the previous epoch with a task too many', 'a', 2, **owning(0, 1))
    app.beat('a higher epoch', 'a', 4)
    app.beat('an unknown task', 'a', 3, **owning(2))
    app.beat('an unknown member', 'c', 3)
    app.beat('a joins again', 'a', 0)
    for member, epoch, partition in (('a', 3, 1), ('a', 2, 0), ('a', 2, 1), ('a', 1, 0), ('a', 4, 0), ('b', 2, 1), ('c', 3, 0), ('', -1, 0)):
        run.note(f'{member} commits {partition} at {epoch}', app.verbs.commit(app.group, {(app.source, partition): 5}, member, epoch, version=9))
    run.note('version 8', app.verbs.commit(app.group, {(app.source, 0): 5}, 'a', 3, version=8))
    run.note('listed', app.verbs.list_groups())
    run.note('deleted with members', app.verbs.delete(app.group))
    app.beat('b leaves and stops the application', 'b', -1, shutdown=True)
    app.beat('a hears of it', 'a', 3)
    app.beat('a leaves', 'a', -1)
    run.note('empty', repr(app.describe()))
    run.note('deleted', app.verbs.delete(app.group))
    run.note('gone', repr(app.describe()))


@scenario('streams-static', 'a static member of a streams group leaves and returns')
def static(run: Run) -> None:
    app = Application(run, 2)
    app.beat('joins', 'a', 0, instance='i')
    app.beat('the instance is taken', 'b', 0, instance='i')
    app.beat('another member id', 'b', 2, instance='i')
    app.beat('an unknown instance', 'a', 2, instance='j')
    app.beat('leaves for a while', 'a', -2, instance='i')
    run.note('away', repr(app.describe()))
    app.beat('returns', 'b', 0, instance='i', process='a')
    app.beat('leaves again', 'b', -2, instance='i')
    app.beat('returns in another process', 'c', 0, instance='i')


@scenario('streams-log', 'the bytes of the records of a streams group')
def log(run: Run) -> None:
    app = Application(run, 1, streams_num_standby_replicas=1)
    start = app.verbs.log_end(app.group)
    app.beat('a joins', 'a', 0, rack='r', endpoint={'host': 'h', 'port': 40_000}, tags=[{'key': 'zone', 'value': '1'}], endpoint_epoch=-1)
    app.beat('b joins', 'b', 0, offsets=[{'id': '0', 'partition': 0, 'offset': 7}])
    app.beat('a catches up', 'a', 2, **owning(0))
    run.note('stable', repr(app.describe()))
    app.send('a', -1)
    app.send('b', 3, **owning(standby=(0,)))
    app.send('b', -1)
    app.verbs.delete(app.group)
    run.note('records', app.records(start))


@scenario('streams-invalid', 'heartbeats of streams groups that are refused, and leave no group')
def invalid(run: Run) -> None:
    app = Application(run, 1)
    cases: dict[str, tuple[int, dict[str, Any]]] = {
        'no timeout': (0, {'rebalance_ms': -1}), 'no topology': (0, {'topology': None}), 'tasks in a join': (0, owning(0)),
        'null tasks in a join': (0, {'standby': None}), 'blank rack': (0, {'rack': ' '}), 'static leave': (-2, {}), 'epoch -3': (-3, {}),
        'one list': (1, {'active': []}), 'late topology': (1, {'topology': {'subtopologies': []}}), 'no group': (1, {}), 'leaves no group': (-1, {})}
    for label, (epoch, fields) in cases.items():
        app.beat(label, 'a', epoch, **fields)
    for text in ('in +log:1', 'in | +log', 'in | <r', 'in | <r >s | <s >r', 'not/legal'):
        app.use(text)
        app.beat(text, 'a', 0)
    for field in ('sources', 'patterns'):
        app.subtopologies = [app.subtopology(0, 'in') | {field: [OFFSETS]}]
        app.beat(field, 'a', 0)
    run.note('group', repr(app.describe()))


@scenario('streams-topics', 'the broker creates the internal topics of a streams group, with derived partition counts')
def topics(run: Run) -> None:
    app = Application(run, 4)
    run.topic('two', 2)
    app.use('in >r >t >u >v | two <r = >s +a | <s +b | <t <u = | <v:3')
    run.note('first status', [status['code'] for status in app.send('a', 0)['status']])
    run.note('tasks', repr(sorted(poll(lambda: app.send('a', 0), lambda response: not response['status'], 30)['active'], key=str)))
    run.note('topology', repr(app.describe()['topology']))
    app.use('in')
    app.beat('another topology', 'b', 0)
    for number, text in enumerate(('absent in', 'in two =', 'in +two')):
        app.group = app.verbs.group(f'g{number}')
        app.use(text)
        response = app.send('a', 0)
        run.note(text, [response['epoch'], [status['code'] for status in response['status']], app.describe()['state']])
