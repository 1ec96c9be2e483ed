"""Checks InitProducerId v6 and two-phase commit (KIP-939), as far as Apache Kafka 4.4.0 supports them."""
import time

import kprobe as k
import pytest
from kprobe import InitProducerIdRequest

import transcripts

FOREVER, TOPIC = 2**31 - 1, 'two-phase'


def init(probe, name, enable=False, keep=False, timeout_ms=60_000, pid=-1, epoch=-1):
    """Returns (error, has a producer id, epoch, id and epoch of the open transaction, producer id)."""
    def step():
        told = probe.conn.call(InitProducerIdRequest[6](
            transactional_id=name, transaction_timeout_ms=timeout_ms, producer_id=pid, producer_epoch=epoch, enable2_pc=enable,
            keep_prepared_txn=keep))
        pair = told.ongoing_txn_producer_id, told.ongoing_txn_producer_epoch
        return k.error_name(told.error_code), told.producer_id >= 0, told.producer_epoch, pair, told.producer_id
    return probe._retry(step)


def answers(probe):
    """Maps each request's description to its response."""
    seen = {}
    for name, fields in (('plain', {}), ('enable', dict(enable=True)), ('keep', dict(keep=True)), ('both', dict(enable=True, keep=True)),
                         ('enable, no timeout', dict(enable=True, timeout_ms=0)), ('keep, no timeout', dict(keep=True, timeout_ms=0)),
                         ('plain, for ever', dict(timeout_ms=FOREVER)), ('enable, for ever', dict(enable=True, timeout_ms=FOREVER))):
        seen[name] = init(probe, name.replace(', ', '-').replace(' ', '-'), **fields)[:4]
    for name, fields in (('no id, enable', dict(enable=True)), ('no id, keep', dict(keep=True))):
        seen[name] = init(probe, None, **fields)[:4]
    for name, fields in (('empty id, enable', dict(enable=True)), ('empty id, keep', dict(keep=True))):
        seen[name] = init(probe, '', **fields)[:4]
    return seen


def produce(probe, name, pid, epoch, value):
    while (error := probe.produce(TOPIC, k.batch([value], pid, epoch, 0, transactional=True), txn_id=name, version=12)[0]) in (
            'CONCURRENT_TRANSACTIONS', 'NOT_ENOUGH_REPLICAS'):
        time.sleep(0.02)
    return error


def open_transactions(probe):
    """Tries keeping, reinitializing and ending an open two-phase transaction."""
    seen, name = {}, 'open'
    error, _, epoch, _, pid = init(probe, name, enable=True)
    if error != 'NONE':
        return seen
    seen['produce'] = produce(probe, name, pid, epoch, b'one')
    seen['timeout'] = probe.describe_txn(name)['timeout_ms']
    seen['keep over it'] = init(probe, name, enable=True, keep=True)[:4]
    seen['still'] = probe.describe_txn(name)['state']
    seen['commit'] = probe.end_txn(name, pid, epoch, True, version=5)[0]
    seen['committed'] = probe.wait_txn(name, ['CompleteCommit'])['state']
    error, _, epoch, _, pid = init(probe, name, enable=True)
    seen['again'] = error, produce(probe, name, pid, epoch, b'two')
    # Without keepPreparedTxn, the open transaction is aborted as usual.
    seen['over it'] = init(probe, name, enable=True)[:2]
    seen['aborted'] = probe.end_txn(name, pid, epoch, True, version=5)[0]
    # A producer without two-phase commit takes over the id, which restores the timeout.
    seen['plain over it'] = init(probe, name)[:2]
    seen['its timeout'] = probe.describe_txn(name)['timeout_ms']
    return seen


@pytest.mark.check('two-phase commit, enabled {enabled}')
@pytest.mark.parametrize('enabled', ['yes', 'no'])
def test_the_responses_are_those_of_kafka(lab, enabled):
    # Without the first setting, InitProducerId v6 closes the connection.
    probe = lab.broker('unstable.api.versions.enable=true', f'transaction.two.phase.commit.enable={"true" if enabled == "yes" else "false"}').probe()
    assert probe.create_topic(TOPIC, 1) == 'NONE' and probe.wait_topic(TOPIC)
    probe.find_coordinator('plain')
    seen = answers(probe) | open_transactions(probe)
    transcripts.compare(lab, f'two_phase_{enabled}', [f'{what}: {told}' for what, told in seen.items()])
