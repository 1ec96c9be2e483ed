"""Loads for `scale.py` under which the broker's heap must not grow. Each returns MiB by step."""
import pathlib
import signal
from collections.abc import Callable

from fencepost_harness.process import Node
from fencepost_harness.records import batch

MIB = 1 << 20
PATIENCE_MS = 900_000
# The smaller size of ids and of metadata fills its budget already.
SETTINGS = (f'fencepost.transactional.ids.max.bytes={4 * MIB}', f'fencepost.groups.max.bytes={4 * MIB}')


def heap_mib(node: Node) -> float:
    status = pathlib.Path(f'/proc/{node.child().pid}/status').read_text()
    return int(status.split('RssAnon:')[1].split()[0]) / 1024


def retained_mib(node: Node, count: int) -> dict[str, float]:
    """Each batch gets an index entry. The larger log has old segments and a long active one."""
    batches, figures = count * MIB // 1024, {}
    with node.connect() as client:
        client.create_topic('t', [[1]], 'index.interval.bytes=512', 'message.timestamp.type=LogAppendTime', f'segment.bytes={80 * MIB}')
        data = {'name': 't', 'partition_data': [{'index': 0, 'records': batch([bytes(950)])}]}
        produce = client.frame('Produce', 9, acks=-1, timeout_ms=PATIENCE_MS, topic_data=[data])
        for _ in range(batches):
            client.connection.raw(produce)
        assert client.list_offset('t') == batches
    figures['after writing'] = heap_mib(node)
    for step, how in (('after a start from kill -9', signal.SIGKILL), ('after a clean start', signal.SIGTERM)):
        node.restart(how)
        figures[step] = heap_mib(node)
    with node.connect() as client:
        for offset in range(0, batches, 500):
            wanted = {'topic': 't', 'partitions': [{'partition': 0, 'fetch_offset': offset, 'partition_max_bytes': MIB // 2}]}
            assert client.call('Fetch', 11, replica_id=-1, max_bytes=MIB, topics=[wanted]).responses[0].partitions[0].records
    return figures | {'after reading': heap_mib(node)}


def long_ids(node: Node, count: int) -> dict[str, float]:
    with node.connect() as client:
        codes = [client.call('InitProducerId', 1, transactional_id=str(number).ljust(30_000, 'x'), transaction_timeout_ms=PATIENCE_MS).error_code
                 for number in range(count)]
    assert codes[0] == 0
    return {'after InitProducerId with 30 kB each': heap_mib(node)}


def group_metadata(node: Node, count: int) -> dict[str, float]:
    protocols = [{'name': 'any', 'metadata': bytes(100_000)}]
    with node.connect() as client:
        codes = [client.call('JoinGroup', 3, group_id=f'g{number}', session_timeout_ms=PATIENCE_MS, rebalance_timeout_ms=PATIENCE_MS, member_id='',
                             protocol_type='scale', protocols=protocols).error_code for number in range(count)]
    assert codes[0] == 0
    return {'after JoinGroup with 100 kB each': heap_mib(node)}


# What grows, with its smaller size and the MiB that ten times as much may add.
SUBJECTS: dict[str, tuple[Callable[[Node, int], dict[str, float]], int, float]] = {
    'retained-mib': (retained_mib, 30, 1),
    'long-ids': (long_ids, 400, 4),
    'group-metadata': (group_metadata, 100, 4),
}
