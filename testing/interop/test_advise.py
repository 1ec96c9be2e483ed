"""Stages each finding of `fencepost txn advise` with librdkafka and with Java, on three brokers and on Apache Kafka."""
import asyncio
import contextlib
import json
import subprocess
import time
import uuid

import pytest
from aiokafka import AIOKafkaConsumer, AIOKafkaProducer, TopicPartition
from confluent_kafka import Consumer, KafkaException, Producer
from fencepost_harness import programs
from fencepost_harness.cluster import OFFSETS, REPLICATED, STATE
from fencepost_harness.paths import CACHE, INTEROP
from fencepost_harness.session import create_internal_topics
from fencepost_harness.waiting import until

PATIENCE_S = 90
TOPICS = ('in', 'out', 'aborted', 'held')


class Python:
    """The verbs of advice/Puppet.java."""
    library = 'confluent-kafka-python'

    def __init__(self, lab):
        self.clients = {}
        lab.defer(self.clients.clear)

    def obey(self, line):
        verb, name, *rest = line.split()
        settings, client = dict(word.split('=') for word in rest if '=' in word), self.clients.get(name)
        try:
            match verb:
                case 'producer':
                    self.clients[name] = Producer(settings)
                    self.clients[name].init_transactions(PATIENCE_S)
                case 'write':
                    client.list_topics(rest[0], PATIENCE_S)
                    client.begin_transaction()
                    client.produce(rest[0], b'v')
                    client.flush(PATIENCE_S)
                case 'send_offsets':
                    source = self.clients[rest[0]]
                    client.send_offsets_to_transaction(source.position(source.assignment()), source.consumer_group_metadata(), PATIENCE_S)
                case 'commit':
                    client.commit_transaction(PATIENCE_S)
                case 'abort':
                    client.abort_transaction(PATIENCE_S)
                case 'crash':
                    del self.clients[name]
                case 'consumer':
                    self.clients[name] = Consumer(settings)
                    self.clients[name].subscribe(rest[:1])
                case 'read':
                    assert client.poll(PATIENCE_S).error() is None
                case 'commit_plainly':
                    client.commit(asynchronous=False)
                case 'leave':
                    client.close()
        except (KafkaException, SystemError) as error:  # A fatal error during `flush` arrives as a SystemError.
            return str(error)
        return 'ok'


class Java:
    library = 'apache-kafka-java'

    def __init__(self, lab):
        release = lab.release()
        self.talker = lab.talker('puppet', release.java('Puppet', classes=release.compile(INTEROP / 'advice')))

    def obey(self, line):
        self.talker.tell(line)
        deadline = time.monotonic() + PATIENCE_S
        while not (answer := self.talker.next_line(deadline)).startswith('= '):
            assert time.monotonic() < deadline, line
        return answer[2:]


class Stage:
    def __init__(self, lab, client, bootstrap):
        self.executable, self.client, self.bootstrap = lab.executable, client(lab), bootstrap

    def do(self, *lines):
        for line in lines:
            assert self.client.obey(line) == 'ok', line

    def producer(self, name, settings=''):
        self.do(f'producer {name} bootstrap.servers={self.bootstrap} transactional.id={name} {settings}')

    def consumer(self, name, topic, settings=''):
        self.do(f'consumer {name} {topic} bootstrap.servers={self.bootstrap} group.id={name} auto.offset.reset=earliest '
                f'enable.auto.commit=false isolation.level=read_committed {settings}')

    def run(self, line):
        return subprocess.run([self.executable, *line.split(), '-b', self.bootstrap], capture_output=True, text=True)

    def json(self, line):
        done = self.run(f'{line} -o json')
        assert done.stdout, done.stderr
        return json.loads(done.stdout)['data']

    def warnings(self):
        return sorted(it['name'] for it in self.json('txn advise')['findings'] if it['level'] != 'note')

    def finds(self, name, words='', **fields):
        def found():
            findings = self.json('txn advise')['findings']
            matching = [it for it in findings if it['name'] == name and fields.items() <= it.items() and words in it['evidence'] + it['remedy']]
            assert matching, findings
            return matching[0]
        return until(name, found)


def correct_application(stage):
    """With a feeder, a plain consumer downstream, and rolling restarts that fence live instances."""
    stage.producer('feeder')
    stage.consumer('correct', 'in')
    stage.consumer('downstream', 'out')
    for number in range(4):
        stage.producer(f'v{number}', 'transactional.id=correct')
        stage.do('write feeder in', 'commit feeder', 'read correct', f'write v{number} out', f'send_offsets v{number} correct', f'commit v{number}',
                 'read downstream', 'commit_plainly downstream')
        if number:
            is_fenced(stage, f'v{number - 1}')
    stage.do('leave correct', 'leave downstream')
    assert stage.warnings() == []
    stage.producer('idle', 'connections.max.idle.ms=2000')
    stage.producer('named', 'connections.max.idle.ms=5000 client.id=named')
    stage.do('write idle out', 'write named out')
    # After about 15 s, librdkafka's backoff leaves it with connections that have never named its id.
    deadline = time.monotonic() + 30
    while time.monotonic() < deadline:
        done = stage.run('txn advise --no-guesses')
        assert done.returncode == (5 if 'checked:' in done.stderr else 0), done.stdout
    stage.do('commit idle', 'commit named', 'crash idle', 'crash named')


def is_fenced(stage, name):
    assert any(stage.client.obey(line) != 'ok' for line in (f'write {name} out', f'commit {name}'))
    stage.do(f'crash {name}')


def faulty_consumers(stage):
    stage.consumer('careless', 'aborted', 'isolation.level=read_uncommitted')
    stage.do('write feeder aborted', 'read careless', 'abort feeder', 'leave careless')
    assert stage.client.library in stage.finds('reads-uncommitted', 'served aborted records', group_id='careless', guess=False)['library']

    stage.producer('both-ways')
    stage.consumer('automatic', 'in', 'enable.auto.commit=true')
    stage.do(*['read automatic', 'write both-ways out', 'send_offsets both-ways automatic', 'commit both-ways'] * 3, 'leave automatic')
    stage.finds('offsets-outside-transaction', group_id='automatic', transactional_id='both-ways', guess=False)

    stage.producer('no-offsets')
    stage.consumer('plain', 'in')
    stage.do(*['read plain', 'write no-offsets out', 'commit no-offsets', 'commit_plainly plain'] * 3, 'leave plain')
    stage.finds('offsets-outside-transaction', group_id='plain', transactional_id='no-offsets', guess=True)


def faulty_producers(stage):
    stage.producer('left', 'transactional.id=shared client.id=left')
    for winner, loser in [('right', 'left'), ('left', 'right'), ('right', 'left')]:
        stage.producer(winner, f'transactional.id=shared client.id={winner}')
        stage.do(f'write {winner} out', f'commit {winner}')
        is_fenced(stage, loser)
    stage.finds('shared-id', transactional_id='shared', guess=False)
    assert 'fence each other in turn' in stage.run('txn fencing-log').stderr

    stage.producer('patient', 'transaction.timeout.ms=900000')
    stage.do(*['write patient out', 'commit patient'] * 20)
    stage.finds('timeout-too-long', 'transaction.timeout.ms=', transactional_id='patient', guess=False)

    stage.producer('hasty', 'transaction.timeout.ms=3000')
    stage.do('write hasty out')
    stage.finds('timeout-too-short', transactional_id='hasty')
    assert stage.client.obey('commit hasty') != 'ok'
    stage.finds('timeout-too-short', 'transaction.timeout.ms=', transactional_id='hasty', guess=False)

    abandoned = restart_with_a_new_id(stage)
    stage.finds('producer-gone', transactional_id=abandoned, guess=False)
    stage.finds('unstable-id', transactional_id=abandoned, guess=False)
    assert 'its connections closed' in stage.run('txn who-holds held').stdout


def restart_with_a_new_id(stage):
    old, new = (f'job-{uuid.uuid4()}' for _ in range(2))
    stage.producer(old, 'transaction.timeout.ms=600000')
    stage.do(f'write {old} held', f'crash {old}')
    stage.producer(new)
    return old


@pytest.mark.check('findings on three brokers')
@pytest.mark.only_ours
@pytest.mark.parametrize('language', [Python, Java])
def test_every_finding(lab, language):
    cluster = lab.cluster(*REPLICATED, 'offsets.topic.num.partitions=1', 'transaction.state.log.num.partitions=1')
    a, b, c = cluster.start(*(cluster.broker(number) for number in (1, 2, 3)))
    create_internal_topics(cluster)
    cluster.place(STATE, 0, a, b, c)
    cluster.place(OFFSETS, 0, b, c, a)
    for topic in TOPICS:
        cluster.create(topic, [[c, a, b]])
    stage = Stage(lab, language, a.bootstrap)
    correct_application(stage)
    faulty_consumers(stage)
    faulty_producers(stage)
    print(stage.run('txn advise').stdout, stage.run('txn clients').stdout)
    assert len(stage.warnings()) == 8
    for broker, finding in [(a, 'producer-gone'), (b, 'offsets-outside-transaction'), (c, 'reads-uncommitted')]:
        broker.await_metric(f'fencepost_txn_findings{{finding="{finding}",kind="certain', lambda count: count == 1)

    b.end()
    c.end()
    stage.finds('weak-transaction-log', 'stand still', level='failure')
    assert [stage.run(command).returncode for command in ('doctor', 'health')] == [1, 1]


@pytest.mark.check('old protocol')
@pytest.mark.only_ours
@pytest.mark.parametrize('language', [Python, Java])
def test_an_old_client_is_a_note(lab, language):
    stage = Stage(lab, language, lab.broker('fencepost.api.versions.max=EndTxn:4').bootstrap)
    stage.producer('old')
    stage.do('write old out', 'commit old')
    stage.finds('old-protocol', language.library, transactional_id='old', level='note')
    assert stage.run('txn advise').returncode == 0


@pytest.mark.check('offsets without a generation')
@pytest.mark.only_ours
def test_aiokafka_needs_an_id_for_each_partition(lab):
    stage = Stage(lab, Python, lab.broker().bootstrap)
    assert stage.run('topic create in --partitions 2').returncode == 0

    async def send_offset(name, partition):
        async with AIOKafkaProducer(bootstrap_servers=stage.bootstrap, transactional_id=name) as producer, producer.transaction():
            await producer.send_offsets_to_transaction({TopicPartition('in', partition): 0}, 'app')

    async def run():
        async with contextlib.AsyncExitStack() as members:
            for number in range(2):
                await members.enter_async_context(AIOKafkaConsumer('in', bootstrap_servers=stage.bootstrap, group_id='app', enable_auto_commit=False))
                await send_offset(f'app-{number}', number)
            await asyncio.to_thread(stage.finds, 'unfenced-offsets', group_id='app', level='note')
            await send_offset('app-0', 1)
            await asyncio.to_thread(stage.finds, 'unfenced-offsets', 'for each input partition', group_id='app', level='warning', guess=False)

    asyncio.run(run())


@pytest.mark.check('a shared id with franz-go')
@pytest.mark.only_ours
def test_two_copies_of_franz_go_share_an_id(lab):
    stage = Stage(lab, Python, lab.broker().bootstrap)
    assert [stage.run(f'topic create {topic} --partitions 2').returncode for topic in ('in', 'out')] == [0, 0]
    command = [programs.go(INTEROP / 'matrix/go/rival', CACHE / 'matrix/go/rival'), stage.bootstrap]
    copies = [lab.spawn(command) for _ in range(2)]

    def supervise():
        copies[:] = [copy if copy.poll() is None else lab.spawn(command) for copy in copies]
        for partition in range(2):
            stage.run(f'produce in/{partition} v')
        return 'shared-id' in stage.warnings()

    until('shared-id', supervise, 2 * PATIENCE_S)
    print(stage.run('txn advise').stdout)
    assert 'input partition' in stage.finds('shared-id', transactional_id='shared')['remedy']


@pytest.mark.check('findings on Apache Kafka')
@pytest.mark.only_ours
def test_what_kafka_allows(lab):
    stage = Stage(lab, Python, lab.broker(kafka=True).bootstrap)
    assert stage.warnings() == []
    abandoned = restart_with_a_new_id(stage)
    stage.consumer('careless', 'held', 'isolation.level=read_uncommitted')
    stage.do('read careless', 'commit_plainly careless', 'leave careless')
    stage.finds('reads-uncommitted', group_id='careless', guess=True)
    stage.finds('unstable-id', transactional_id=abandoned, guess=True)
    done = stage.run('txn advise')
    assert done.returncode == 5 and 'Not checked: producer-gone' in done.stderr, done
