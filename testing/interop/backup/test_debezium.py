"""The steps of examples/debezium.md, with Debezium and PostgreSQL. The commands are taken from the page."""
import json
import os
import pathlib
import shutil
import signal
import tempfile

import pytest
from fencepost_harness import programs, shell
from fencepost_harness.paths import ROOT
from fencepost_harness.process import Node, new_port
from fencepost_harness.waiting import equal, matches, until

from manual import MARKUP

from .drill import SOURCE

pytestmark = pytest.mark.only_ours

POSTGRESQL = '17.6'
# Long enough for a start of the worker, and the session of its predecessor.
RECOVERY_S = 300
TOPIC = 'shop.public.orders'
PAGE = (ROOT / 'examples/debezium.md').read_text()
WORKER = '''
exactly.once.source.support=enabled
group.id=connect
config.storage.topic=connect-configs
config.storage.replication.factor=1
offset.storage.topic=connect-offsets
offset.storage.replication.factor=1
status.storage.topic=connect-status
status.storage.replication.factor=1
key.converter=org.apache.kafka.connect.json.JsonConverter
key.converter.schemas.enable=false
value.converter=org.apache.kafka.connect.json.JsonConverter
value.converter.schemas.enable=false
# These only save time.
offset.storage.partitions=1
status.storage.partitions=1
offset.flush.interval.ms=1000
scheduled.rebalance.max.delay.ms=0
plugin.discovery=service_load
'''
CONNECTOR = {'connector.class': 'io.debezium.connector.postgresql.PostgresConnector', 'plugin.name': 'pgoutput', 'topic.prefix': 'shop',
             'database.hostname': '127.0.0.1', 'database.user': 'shop', 'database.dbname': 'postgres', 'exactly.once.support': 'required'}
# A change is Debezium's `op`, and the row's id and item. The first comes from the initial snapshot.
BEFORE_POINT = [('r', 1, 'tea'), ('c', 2, 'jam'), ('c', 3, 'oil')]
AFTER_POINT = [('c', 4, 'rye'), ('u', 2, 'fig'), ('u', 2, 'nut'), ('d', 3, None), ('c', 5, 'egg')]
STATEMENTS = {'c': "insert into orders values ({0}, '{1}')", 'u': "update orders set item = '{1}' where id = {0}", 'd': 'delete from orders where id = {0}'}


def block(word):
    """The one block of the page that has this word."""
    [found] = [one['body'] for one in MARKUP.finditer(PAGE) if word in one['body']]
    return found


class Shop:
    """A table whose changes Debezium writes to a broker, up to those of BEFORE_POINT."""

    def __init__(self, lab, settings):
        self.lab = lab
        for name in 'curl', 'jq':
            programs.debian(name)
        tools, database_port, rest = programs.conda('postgresql', POSTGRESQL), new_port(), f'http://127.0.0.1:{new_port()}'
        self.variables = {'PATH': f'{tools}:{os.environ["PATH"]}', 'PGHOST': '127.0.0.1', 'PGPORT': str(database_port), 'PGUSER': 'shop',
                          'PGDATABASE': 'postgres', 'CONNECTOR': f'{rest}/connectors/shop', 'no_proxy': '127.0.0.1'}
        self.start_postgresql(tools, database_port)
        self.sql("create table orders(id int primary key, item text); insert into orders values (1, 'tea')")

        self.broker = lab.broker(*SOURCE, name='source')
        properties = lab.folder / 'worker.properties'
        properties.write_text(f'bootstrap.servers={self.broker.bootstrap}\nlisteners={rest}{WORKER}')
        # It is a `Node`, so that a failure shows its log.
        self.worker = lab.adopt(Node(lab.executable, lab.folder / 'worker'))
        self.worker.command = [*programs.java('org.apache.kafka.connect.cli.ConnectDistributed', 'backup/debezium'), properties]
        self.worker.spawn()
        settings = json.dumps(CONNECTOR | {'database.port': database_port} | settings)
        put = 'curl -fsS -X PUT -H "Content-Type: application/json" -d "$SETTINGS" "$CONNECTOR/config"'
        until('the connector', lambda: self.sh(put, SETTINGS=settings), RECOVERY_S)
        self.await_changes(BEFORE_POINT[:1])
        self.change(*BEFORE_POINT[1:])
        self.await_changes(BEFORE_POINT)

    def start_postgresql(self, tools, port):
        """It refuses to run as root, and another user may be unable to enter the build directory."""
        folder = pathlib.Path(tempfile.mkdtemp())
        self.lab.defer(lambda: shutil.rmtree(folder))
        unprivileged = ['unshare', '--map-user=65534'] if os.geteuid() == 0 else []
        self.lab.run([*unprivileged, tools / 'initdb', '--no-sync', '--auth=trust', '--encoding=UTF8', '--username=shop', folder])
        server = self.lab.spawn([*unprivileged, tools / 'postgres', '-D', folder, '-h', '127.0.0.1', '-p', port, '-k', folder, '-c', 'wal_level=logical'])
        self.lab.defer(lambda: (server.send_signal(signal.SIGQUIT), server.wait()))
        until('PostgreSQL', lambda: self.sql('select 1'))

    def sh(self, lines, **variables):
        return shell.sh(lines, **self.variables, **variables)

    def sql(self, statement):
        return self.sh('psql -Atc "$STATEMENT"', STATEMENT=statement)

    def slot(self, column='confirmed_flush_lsn'):
        """By default, the position before which PostgreSQL sends no transaction again."""
        return int(self.sql(f"select {column} - '0/0' from pg_replication_slots"))

    def task(self):
        return self.sh('curl -fsS "$CONNECTOR/status" | jq -r ".tasks[0].state"')

    def change(self, *changes):
        """Each is a transaction."""
        for op, *row in changes:
            self.sql(STATEMENTS[op].format(*row))

    def changes(self):
        """What a reader of committed records finds in the topic, without tombstones."""
        lines = self.sh(f'{self.lab.executable} consume {TOPIC} --exit --isolation read_committed -b {self.broker.bootstrap}').splitlines()
        events = [json.loads(line) for line in lines if line.startswith('{')]
        return [(one['op'], (one['after'] or one['before'])['id'], one['after'] and one['after']['item']) for one in events]

    def await_changes(self, expected):
        until('the changes', lambda: equal(self.changes(), expected), RECOVERY_S)

    def lose_and_restore(self, store):
        """The restored node takes the address of the lost one."""
        self.worker.kill()
        self.broker.kill()
        shutil.rmtree(self.broker.data)
        self.broker = self.lab.broker(name='restored', port=self.broker.port, start=False)
        done = store.call('restore', '--data', self.broker.data, '-o', 'json')
        assert json.loads(done.stdout)['data']['source_connectors'] == ['shop']
        matches(done.stderr, 'source connectors .*"Sources that forget".*: shop')
        self.broker.start()
        assert self.changes() == BEFORE_POINT
        self.worker.spawn()


def test_a_slot_that_is_held_back_loses_nothing(lab, store):
    shop = Shop(lab, dict([matches(PAGE, r'Set `(\S+)=(\S+)` in the connector').groups()]))
    # The hardest case: the note is no older than the point's own position.
    position = until('a position', lambda: matches(shop.sh(block('lsn_commit')), r'^\d+$'))[0]
    store.take(shop.broker.bootstrap)
    shop.change(*AFTER_POINT[:2])
    shop.await_changes(BEFORE_POINT + AFTER_POINT[:2])

    assert shop.slot() < int(position)
    shop.sh(block('pg_replication_slot_advance'), POSITION=position)
    shop.change(*AFTER_POINT[2:])
    shop.await_changes(BEFORE_POINT + AFTER_POINT)
    assert shop.slot() == int(position)

    shop.lose_and_restore(store)
    shop.change(new := ('c', 6, 'ham'))
    shop.await_changes([*BEFORE_POINT, *AFTER_POINT, new])


@pytest.mark.parametrize('is_log_gone', [pytest.param(False, id='skipping'), pytest.param(True, id='failing')])
def test_a_new_snapshot_brings_back_rows_but_no_deletions(lab, store, is_log_gone):
    shop = Shop(lab, {})
    store.take(shop.broker.bootstrap)
    shop.change(*AFTER_POINT[:-1])
    written = int(shop.sql("select pg_current_wal_lsn() - '0/0'"))
    # Debezium confirms a transaction only with the next one.
    shop.change(AFTER_POINT[-1])
    shop.await_changes(BEFORE_POINT + AFTER_POINT)
    until('PostgreSQL to forget', lambda: shop.slot() >= written)

    def has_released_log():
        shop.sql('checkpoint')
        shop.change(('u', 1, 'tea'))
        return shop.slot('restart_lsn') >= written
    if is_log_gone:
        until('PostgreSQL to release its log', has_released_log)

    shop.lose_and_restore(store)
    shop.change(new := ('c', 6, 'ham'))
    # The task fails once the slot's `restart_lsn` has passed the point. PostgreSQL can also move that unasked.
    until('a new change or a failure', lambda: new in shop.changes() or shop.task() == 'FAILED', RECOVERY_S)
    assert not is_log_gone or shop.task() == 'FAILED'
    damaged = shop.changes()
    assert not set(damaged) & set(AFTER_POINT[:-1])
    lab.note(f'before the snapshot, the task is {shop.task()}, and the topic has {damaged}')

    shop.sh(block('pg_drop_replication_slot'))
    # Nothing says that the row 3 is gone.
    rows = [('r', 1, 'tea'), ('r', 2, 'nut'), ('r', 4, 'rye'), ('r', 5, 'egg'), ('r', 6, 'ham')]
    until('the snapshot', lambda: equal(sorted(shop.changes()[len(damaged):]), rows), RECOVERY_S)
    snapshot = shop.changes()
    shop.change(later := ('d', 1, None))
    shop.await_changes([*snapshot, later])
