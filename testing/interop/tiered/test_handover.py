"""Kafka and the last release without tiered storage refuse a directory with a tiered topic, and open it after `topic untier`."""
import pytest
from fencepost_harness import tiering
from fencepost_harness.process import START_S, NotStarted

from swap.node import Node

from . import brokers, orders
from .orders import COMMITTED, PAID, SENT, TOPIC, VOID

pytestmark = pytest.mark.only_ours

MARK = 'tiered.topics.need.a.newer.fencepost'
JOURNAL_MARK = 'journal.needs.fencepost'
# That release replays its journal and notes its start before it finds the mark. The next start then recovers as after a kill.
CHANGED_BY_A_START = {'.kafka_cleanshutdown', '.fencepost_journaled', 'fencepost.journal'}


def files(folder):
    return {path: path.is_file() and path.read_bytes() for path in folder.rglob('*')}


def untier(lab, node):
    lab.run([lab.executable, 'topic', 'untier', TOPIC, '--yes', '-b', node.bootstrap])


def check_all_records(node):
    assert orders.read(node) == COMMITTED
    assert orders.read(node, offset=250) == SENT
    assert orders.read(node, isolation='read_uncommitted') == PAID + VOID + SENT


@pytest.mark.parametrize('ending', ['stop', 'kill'])
def test_the_release_before_tiered_storage(lab, ending):
    released = brokers.released(brokers.LAST_WITHOUT_TIERING)
    node = brokers.fencepost(lab)
    old = lab.broker(*tiering.PROMPT_RETENTION, name='old', start=False)
    old.configure(released, node.data, *tiering.PROMPT_RETENTION, log=old.log)
    orders.fill(node)
    getattr(node, ending)()
    before = files(node.data)
    with pytest.raises(NotStarted, match=MARK if ending == 'stop' else JOURNAL_MARK):
        old.start()
    after = files(node.data)
    changed = {str(path.relative_to(node.data)) for path in before | after if before.get(path) != after.get(path)}
    assert changed <= CHANGED_BY_A_START, changed

    node.start()
    untier(lab, node)
    getattr(node, ending)()
    lab.run([lab.executable, 'repair', '--data', node.data])
    old.start()
    check_all_records(old)


def test_kafka(lab):
    lab.kafka()
    node = lab.adopt(Node(lab.folder / 'node', lab.executable))
    node.settings += tiering.settings(brokers.store_of(lab))
    node.take_over('fencepost')
    orders.fill(node)
    node.release()
    node.choose('kafka')
    node.spawn()
    assert node.child().wait(START_S) != 0 and MARK in node.output()

    node.take_over('fencepost')
    untier(lab, node)
    node.release()
    node.take_over('kafka')
    check_all_records(node)
