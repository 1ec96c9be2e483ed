"""`verify --strict` passes Debezium and MirrorMaker, finds their wrong settings, and says when it cannot judge."""
import json
import os
import shlex
import subprocess

import pytest
from fencepost_harness import programs
from fencepost_harness.postgresql import PostgreSQL

from .program import RECOVERY_S, connect
from .test_debezium import SOURCE, TOPIC, WORKER
from .test_mirrormaker import properties

pytestmark = pytest.mark.only_ours

# The slot exists before the worker starts, so no row comes from a snapshot.
EMPTY_DATABASE = '''
select pg_drop_replication_slot(slot_name) from pg_replication_slots;
drop table if exists orders;
drop publication if exists dbz_publication;
create table orders(id serial primary key, body text);
create publication dbz_publication for all tables;
select pg_create_logical_replication_slot('debezium', 'pgoutput');
'''
CREATE_CONNECTOR = '''url=http://127.0.0.1:$FENCEPOST_PORT/connectors/shop
until ! kill -0 $$ || curl -fs "$url" || curl -fs -X PUT -H 'Content-Type: application/json' -d "$SETTINGS" "$url/config"; do sleep 1; done'''
ONLY_ROWS = {'snapshot.mode': 'no_data', 'transforms': 'row', 'transforms.row.type': 'io.debezium.transforms.ExtractNewRecordState'}


def verify(lab, code, main, settings, *options, beside=':', **variables):
    """Verifies a class of Connect, and returns the runs. The shell expands the settings, and runs `beside` in the background."""
    script = lab.folder / 'start.sh'
    script.write_text(f'''cd "$FENCEPOST_STATE_DIR"
echo "listeners=http://127.0.0.1:$FENCEPOST_PORT\n{settings}" > worker.properties
{beside} &
exec {shlex.join(connect(main))} worker.properties''')
    command = [lab.executable, 'verify', '--strict', '-o=json', f'--stall-timeout={RECOVERY_S}s', '--logs', lab.folder, *options, '--', 'bash', script]
    done = subprocess.run(command, env=os.environ | variables, stdout=subprocess.PIPE, text=True)
    assert done.returncode == code, done.stdout
    return json.loads(done.stdout)['data']['runs']


def debezium(lab, code, faults, is_exact=True):
    programs.debian('curl')
    database = PostgreSQL(lab)
    connector = SOURCE | ONLY_ROWS | {'database.port': database.port, 'exactly.once.support': 'required' if is_exact else 'requested'}
    worker = f'bootstrap.servers=$FENCEPOST_BROKERS{WORKER}' + ('' if is_exact else '\nexactly.once.source.support=disabled')
    options = ['--setup=echo "$SETUP" | psql -q', '--in-command=psql -qc "copy orders(body) from stdin"', f'--out={TOPIC}']
    return verify(lab, code, 'cli.ConnectDistributed', worker, *options, *(f'--fault={fault}' for fault in faults), beside=CREATE_CONNECTOR,
                  SETUP=EMPTY_DATABASE, SETTINGS=json.dumps(connector), no_proxy='127.0.0.1', **database.variables)


def mirrormaker(lab, code, setting='', fault='kill-after:Produce'):
    settings = properties(kafka='$FENCEPOST_BROKERS', fencepost='$FENCEPOST_BROKERS') + f'fencepost->kafka.emit.heartbeats.enabled=false\n{setting}'
    [run] = verify(lab, code, 'mirror.MirrorMaker', settings, '--in=orders', '--out=kafka.orders', f'--fault={fault}')
    return run


def test_debezium_passes(lab):
    assert [run['status'] for run in debezium(lab, 0, ['kill-after:EndTxn', 'abortable-error:EndTxn'])] == ['passed'] * 2


def test_debezium_without_transactions_duplicates(lab):
    [run] = debezium(lab, 1, ['kill-after:Produce'], is_exact=False)
    assert run['finding'] == 'duplicate' and 'exactly.once.source.support=enabled' in run['likely_mistake'], run


def test_mirrormaker_passes(lab):
    assert mirrormaker(lab, 0)['status'] == 'passed'


def test_mirrormaker_without_transactions_duplicates(lab):
    run = mirrormaker(lab, 1, 'fencepost.exactly.once.source.support=disabled')
    assert run['finding'] == 'duplicate' and 'fencepost.exactly.once.source.support=enabled' in run['likely_mistake'], run


def test_mirrormaker_without_isolation_copies_aborted_records(lab):
    run = mirrormaker(lab, 1, 'kafka.consumer.isolation.level=read_uncommitted', 'aborted-input')
    assert run['finding'] == 'aborted-read' and 'kafka.consumer.isolation.level=read_committed' in run['likely_mistake'], run


def test_a_mirror_onto_the_same_topic_is_not_judged(lab):
    run = mirrormaker(lab, 5, 'replication.policy.class=org.apache.kafka.connect.mirror.IdentityReplicationPolicy')
    assert 'copies its input to the same topic' in run['reason']


def test_a_mirror_of_another_cluster_is_not_judged(lab):
    run = mirrormaker(lab, 5, f'kafka.bootstrap.servers={lab.broker().bootstrap}')
    assert 'source cluster is not the broker of this test' in run['reason']
