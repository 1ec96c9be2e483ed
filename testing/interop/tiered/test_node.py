"""A node with a directory as its store: reading, the operator's commands, a backup, and deletion."""
import json
import shutil
import subprocess

import pytest
from fencepost_harness import tiering
from fencepost_harness.waiting import WAIT_S, background, matches, until

from backup.store import Store

from . import brokers, orders
from .orders import COMMITTED, PAID, SENT, TOPIC, VOID

pytestmark = pytest.mark.only_ours


def command(lab, node, *words, **options):
    return lab.run([lab.executable, *words, '-b', node.bootstrap], **options)


def described(lab, node):
    return json.loads(command(lab, node, 'topic', 'describe', TOPIC, '-o', 'json'))['data']['partitions'][0]


@pytest.mark.quick
def test_the_store_gives_exactly_the_committed_records_also_after_a_kill(lab):
    node = brokers.fencepost(lab)
    orders.fill(node)
    assert orders.read(node) == COMMITTED
    node.restart()
    # This offset lies in a segment that has neither the first record of the aborted transaction nor its marker.
    assert orders.read(node, offset=250) == SENT
    assert orders.read(node) == COMMITTED
    assert orders.read(node, isolation='read_uncommitted') == PAID + VOID + SENT


@pytest.mark.quick
def test_describe_shows_both_tiers_and_untier_brings_all_back(lab):
    node = brokers.fencepost(lab)
    orders.fill(node)
    partition, local_start = described(lab, node), orders.local_start(node)
    assert (partition['log_start_offset'], partition['local_log_start_offset'], partition['last_remote_offset']) == (0, local_start, local_start - 1)
    matches(command(lab, node, 'topic', 'describe', TOPIC), r'START +LOCAL.START +LAST.REMOTE')

    command(lab, node, 'topic', 'untier', TOPIC, '--yes')
    assert described(lab, node).get('local_log_start_offset') is None
    with node.connect() as client:
        [topic] = client.call('DescribeConfigs', 4, resources=[
            {'resource_type': 2, 'resource_name': TOPIC, 'configuration_keys': ['remote.log.delete.on.disable']}]).results
    assert [config.value for config in topic.configs] == ['false']
    node.kill()
    node.configure(lab.executable, node.data, *tiering.PROMPT_RETENTION)
    node.start()
    assert orders.read(node) == COMMITTED


def test_topics_that_are_untiered_at_once_lose_nothing(lab):
    node, topics = brokers.fencepost(lab), [f'topic-{number}' for number in range(12)]
    for topic in topics:
        orders.create(node, *orders.TIERED, topic=topic)
    orders.Till(node).commit(SENT, *topics)
    until('the releases', lambda: all(orders.local_start(node, topic) > 0 for topic in topics))
    for run in [background(lambda topic=topic: command(lab, node, 'topic', 'untier', topic, '--yes')) for topic in topics]:
        run.result(WAIT_S)
    assert [topic for topic in topics if orders.local_start(node, topic) or orders.read(node, topic=topic) != SENT] == []


def test_untier_ends_with_the_cause_if_an_object_is_lost(lab):
    node = brokers.fencepost(lab)
    orders.fill(node)
    min(brokers.store_of(lab).glob('*-0/*.0000')).unlink()
    ended = subprocess.run([lab.executable, 'topic', 'untier', TOPIC, '--yes', '-b', node.bootstrap], capture_output=True, text=True, timeout=120)
    assert ended.returncode == 1, ended
    matches(' '.join(ended.stderr.split()), r'the copy stands still.*is missing')
    assert orders.log_start(node) == 0


@pytest.mark.parametrize('has_claims', [True, False])
def test_a_copy_of_the_directory_deletes_nothing(lab, has_claims):
    """Release 0.11.0 has made no claims."""
    node = brokers.fencepost(lab, 'fencepost.remote.log.delete.delay.ms=0')
    orders.fill(node)
    node.stop()
    store = brokers.store_of(lab)
    for path in () if has_claims else (node.data / 'fencepost.remote-claim', store / 'cluster/founder', *store.glob('cluster/claim-*')):
        path.unlink()
    copy = lab.broker(*tiering.settings(brokers.store_of(lab)), 'fencepost.remote.log.delete.delay.ms=0', name='copy', start=False)
    shutil.copytree(node.data, copy.data, dirs_exist_ok=True)
    copy.start()
    command(lab, copy, 'topic', 'untier', TOPIC, '--yes')
    command(lab, copy, 'topic', 'delete', TOPIC, '--yes')
    until('the warning', lambda: 'this log directory is a copy' in copy.output())
    node.start()
    assert orders.read(node) == COMMITTED
    command(lab, node, 'topic', 'delete', TOPIC, '--yes')
    until('the original to delete', lambda: not list(store.glob('*-0/*')))


@pytest.mark.quick
def test_the_transaction_that_holds_an_upload_is_named(lab):
    node = brokers.fencepost(lab)
    orders.create(node, *orders.TIERED)
    till = orders.Till(node, 'slow-till')
    till.begin(SENT)
    until('the event', lambda: 'remote.upload_held' in node.output())
    matches(command(lab, node, 'txn', 'who-holds', stderr=subprocess.STDOUT), r'orders/0 is tiered\. While slow-till holds it, the offsets from 0 on stay')
    # The exit code of doctor also depends on this machine.
    doctor = subprocess.run([lab.executable, 'doctor', '-b', node.bootstrap], stdout=subprocess.PIPE, text=True, timeout=WAIT_S)
    matches(doctor.stdout, r'tiering.*"slow-till".* open from offset 0 of orders')
    assert not list(brokers.store_of(lab).glob('*-0/*'))

    till.producer.commit_transaction(WAIT_S)
    orders.await_release(node)
    assert orders.read(node) == SENT


def test_a_backup_has_the_records_of_both_tiers(lab):
    node, backups = brokers.fencepost(lab), Store(lab, lab.folder / 'backups')
    orders.fill(node)
    backups.take(node.bootstrap)
    node.kill()
    shutil.rmtree(brokers.store_of(lab))
    backups.restore(node.data)
    node.configure(lab.executable, node.data, *tiering.PROMPT_RETENTION)
    node.start()
    assert orders.read(node) == COMMITTED
    assert orders.read(node, isolation='read_uncommitted') == PAID + VOID + SENT


def test_objects_go_with_their_records_and_with_their_topic(lab):
    node, store = brokers.fencepost(lab, 'fencepost.remote.log.delete.delay.ms=500'), brokers.store_of(lab)
    orders.fill(node)
    descriptions = sorted(store.glob('*-0/*.description'))
    with node.connect() as client:
        client.delete_records(TOPIC, 0, 250)
    until('two segments to leave the store', lambda: sorted(store.glob('*-0/*.description')) == descriptions[2:])
    node.restart()
    assert orders.log_start(node) == 250
    assert orders.read(node, offset=250) == SENT
    with node.connect() as client:
        client.delete_topics([TOPIC])
    until('all objects to leave the store', lambda: not list(store.glob('*-0/*')))
