"""With the default settings, one connection cannot make the coordinators exhaust a broker that is capped at 512 MiB."""
import pytest
from fencepost_harness.client import error_name, outcome

pytestmark = pytest.mark.only_ours


def flood(count, send):
    """The first error. Without one, the requests would take more than the cap."""
    return next((error for error in map(send, range(count)) if error != 'NONE'), None)


@pytest.mark.check('capped memory')
def test_the_broker_refuses_and_goes_on(lab):
    node = lab.broker('fencepost.durability=page-cache', start=False)
    node.launcher = ['prlimit', f'--data={512 << 20}']
    node.start()
    with node.connect() as client:
        def join(number):
            return error_name(client.call('JoinGroup', 2, group_id=f'g{number}', session_timeout_ms=300_000, rebalance_timeout_ms=300_000, member_id='',
                                          protocol_type='x', protocols=[{'name': 'range', 'metadata': bytes(900_000)}]).error_code)
        client.create_topic('orders', [[client.metadata().brokers[0].node_id]])
        assert flood(20_000, lambda number: outcome(lambda: client.init_producer(f'{number:030000}', 2, 60_000))) == 'POLICY_VIOLATION'
        assert flood(700, join) == 'GROUP_MAX_SIZE_REACHED'
        assert flood(20_000, lambda number: outcome(lambda: client.commit_offset(f'{number:030000}', 'orders', 1))) == 'INVALID_COMMIT_OFFSET_SIZE'
        who = client.init_producer('till', 2, 600_000)
        client.produce('orders', 0, b'tea', who, 0)
        client.commit_offset('audit', 'orders', 1, who=who)
    node.restart()
    with node.connect() as client:
        client.end_txn(who, True)
    assert 'fencepost.transactional.ids.max.bytes' in node.output() and 'fencepost.groups.max.bytes' in node.output()
