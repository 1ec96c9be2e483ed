"""One worker of Kafka Connect runs Debezium, from PostgreSQL to a topic, and Kafka's file sink, from that topic to a file."""
import json

import pytest
from fencepost_harness.postgresql import USER, PostgreSQL
from fencepost_harness.waiting import equal, until

from .brokers import PARTITIONS, read
from .program import BRISK_WORKER, RECOVERY_S, Program

pytestmark = pytest.mark.only_ours

TOPIC = 'shop.public.orders'
WORKER = '''
exactly.once.source.support=enabled
consumer.isolation.level=read_committed
group.id=connect
config.storage.topic=connect-configs
config.storage.replication.factor=-1
offset.storage.topic=connect-offsets
offset.storage.replication.factor=-1
status.storage.topic=connect-status
status.storage.replication.factor=-1
key.converter=org.apache.kafka.connect.json.JsonConverter
key.converter.schemas.enable=false
value.converter=org.apache.kafka.connect.json.JsonConverter
value.converter.schemas.enable=false
# The rest only saves time.
consumer.session.timeout.ms=10000
offset.flush.interval.ms=1000
''' + '\n'.join(BRISK_WORKER)
SOURCE = {'connector.class': 'io.debezium.connector.postgresql.PostgresConnector', 'plugin.name': 'pgoutput', 'topic.prefix': 'shop',
          'database.hostname': '127.0.0.1', 'database.user': USER, 'database.dbname': 'postgres', 'exactly.once.support': 'required',
          'topic.creation.default.partitions': len(PARTITIONS), 'topic.creation.default.replication.factor': -1}
SINK = {'connector.class': 'FileStreamSink', 'topics': TOPIC, 'file': 'sink.txt', 'value.converter': 'org.apache.kafka.connect.storage.StringConverter'}


def operations(records):
    """Debezium's `op` of each event, in order, by the id of the row. A tombstone is None."""
    found = {}
    for record in records:
        found.setdefault(json.loads(record.key())['id'], []).append(record.value() and json.loads(record.value())['op'])
    return found


def test_debezium_and_a_sink_survive_kills(lab, brokers):
    database = PostgreSQL(lab)
    database.sql("create table orders(id int primary key, item text); insert into orders values (0, 'tea')")
    expected = {0: ['r']}
    worker = Program(lab, 'worker')
    worker.start_connect('cli.ConnectDistributed', f'bootstrap.servers={brokers.bootstrap}{WORKER}')

    def put(name, settings):
        until(f'the connector {name}', lambda: worker.call('PUT', f'/connectors/{name}/config', settings), RECOVERY_S)

    def feed():
        first = len(expected)
        database.sql(f"insert into orders values ({first}, 'jam'), ({first + 1}, 'oil'), ({first + 2}, 'rye')")
        database.sql(f"update orders set item = 'fig' where id = {first + 1}; delete from orders where id = {first}")
        database.sql(f"insert into orders values ({first + 3}, 'egg')")
        expected.update(enumerate([['c', 'd', None], ['c', 'u'], ['c'], ['c']], first))

    def check_topic():
        until('each change once', lambda: equal(operations(read(brokers.bootstrap, TOPIC)), expected), RECOVERY_S)

    def check():
        check_topic()
        # The sink may repeat events. An aborted event would stand out, because each has the time at which Debezium handled it.
        committed = {record.value() or b'null' for record in read(brokers.bootstrap, TOPIC)}
        until('the sink', lambda: equal(set((lab.folder / SINK['file']).read_bytes().splitlines()) ^ committed, set()), RECOVERY_S)

    put('shop', SOURCE | {'database.port': database.port})
    # Debezium repeats a snapshot that was interrupted, so the kills wait for a later change.
    check_topic()
    put('file', SINK)
    feed()
    check()
    brokers.run_through_kills(worker, 'connect-shop-0', feed, check)
    assert 'aborted' in brokers.fencepost('consume', TOPIC, '--exit', '--show-aborted', '-f', '%x ').stdout
    for name in 'shop', 'file':
        until(f'the task of {name}', lambda: equal([task['state'] for task in worker.call('GET', f'/connectors/{name}/status')['tasks']], ['RUNNING']))
    brokers.check_health()

    # The commands' output needs no second test on a cluster.
    if not brokers.cluster:
        for topic in 'connect-configs', 'connect-offsets', 'connect-status':
            brokers.check_printed_as_by_kafka(topic, '--property', 'print.key=true')
        put('shop', SOURCE | {'database.port': database.port, 'producer.override.transaction.timeout.ms': 600_000})
        brokers.await_remedy('producer.override.transaction.timeout.ms=', feed)
        put('file', SINK | {'consumer.override.isolation.level': 'read_uncommitted'})
        brokers.await_remedy('consumer.override.isolation.level=read_committed', feed)
