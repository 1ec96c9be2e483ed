"""Drives an adapter written in another language, with one line of JSON per message on its stdin and stdout.

The adapter gets the bootstrap address as its last argument and first prints {"name", "version", "codecs"}. It then answers each request
{"call": NAME, ARGUMENT: VALUE, ...} with one of:

  {"value": VALUE}                    the call succeeded
  {"lacks": REASON}                   the client has no such feature
  {"error": TEXT, "fenced": BOOLEAN}  the call failed; "fenced" means that a newer producer has taken over

The calls are the methods below; contract.py says what they mean. `producer`, `member` and `etl` store a new object under the request's
"id", and later calls name it by that id. A record is {"partition", "offset", "key", "value", "header"}.
"""
import dataclasses
import itertools
import json
import subprocess

from .contract import Adapter, Broken, Lacks, Record


class Fenced(Broken):
    """The client reported that its producer is fenced."""


def records_of(values):
    return [Record(**value) for value in values or []]


class Process(Adapter):
    """An adapter process. It plays both roles of contract.py: the module and the client."""

    def __init__(self, command):
        self.command, self.process, self.ids = command, None, itertools.count()
        self.NAME, self.client_version = 'an adapter that did not start', ''

    def kill(self):
        if self.process:
            self.process.kill()
            self.process.wait()
            self.process = None

    def receive(self):
        try:
            line = self.process.stdout.readline()
            if not line:
                raise Broken('the adapter exited with status %d' % self.process.wait())
            return json.loads(line)
        except BaseException:
            # A late response must not be taken for the next one.
            self.kill()
            raise

    def call(self, call, **arguments):
        print(json.dumps({'call': call, **arguments}), file=self.process.stdin, flush=True)
        response = self.receive()
        if 'lacks' in response:
            raise Lacks(response['lacks'])
        if 'error' in response:
            raise (Fenced if response['fenced'] else Broken)('%s: %s' % (call, response['error']))
        return response.get('value')

    def create(self, kind, **arguments):
        handle = Handle(self, kind, next(self.ids))
        handle.call(kind, **arguments)
        return handle

    def version(self):
        return self.client_version

    async def connect(self, bootstrap):
        if not self.process or self.process.poll() is not None:
            self.process = subprocess.Popen([*self.command, bootstrap], stdin=subprocess.PIPE, stdout=subprocess.PIPE, encoding='utf-8')
            hello = self.receive()
            self.NAME, self.client_version, self.codecs = hello['name'], hello['version'], hello['codecs']
        return self

    async def close(self):
        """Keeps the process for the next capability, because a JVM is slow to start."""

    def fenced(self, error):
        return isinstance(error, Fenced)

    async def topic(self, name, partitions):
        self.call('topic', topic=name, partitions=partitions)

    async def producer(self, codec='none', idempotent=False, txn=''):
        return self.create('producer', codec=codec, idempotent=idempotent, txn=txn)

    async def member(self, group, topic, protocol):
        return self.create('member', group=group, topic=topic, protocol=protocol)

    async def etl(self, group, source, txn):
        return self.create('etl', group=group, topic=source, txn=txn)

    async def read(self, topic, partitions, committed):
        return [records_of(values) for values in self.call('read', topic=topic, partitions=partitions, committed=committed)]

    async def committed(self, group, topic, partitions):
        return {int(p): offset for p, offset in self.call('committed', group=group, topic=topic, partitions=partitions).items()}

    async def admin(self, topic):
        return self.call('admin', topic=topic)


@dataclasses.dataclass
class Handle:
    """A producer, member or etl inside the adapter process."""
    process: Process
    kind: str
    id: int

    def call(self, call, **arguments):
        return self.process.call(call, id=self.id, **arguments)

    async def send(self, topic, records):
        self.call('send', topic=topic, records=[dataclasses.asdict(record) for record in records])

    async def begin(self):
        self.call('begin')

    async def commit(self):
        self.call('commitOffsets' if self.kind == 'member' else 'commit')

    async def abort(self):
        self.call('abort')

    async def poll(self):
        return records_of(self.call('poll'))

    def assigned(self):
        return self.call('assigned') or []

    async def step(self, target, commits):
        return self.call('step', topic=target, commits=commits)

    async def close(self):
        self.call('close')
