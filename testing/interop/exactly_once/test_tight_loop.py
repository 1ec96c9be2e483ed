"""The Java client commits one record at a time, as fast as it can, on a healthy cluster."""
import subprocess

import pytest
from fencepost_harness.cluster import STATE
from fencepost_harness.session import Session

from pipelines import java_program

TRANSACTIONS = {'quick': 100, 'full': 20_000}
RUN_MAX_S = 1800


@pytest.mark.quick
def test_one_record_transactions_get_no_error_from_the_broker(lab, rig):
    count = TRANSACTIONS[lab.tier]
    rig.cluster.place(STATE, 1, rig.a, rig.b, rig.c)
    topic = rig.topic([rig.a, rig.b, rig.c], [rig.b, rig.c, rig.a])
    command = [*java_program(lab, 'TightLoop'), rig.cluster.bootstrap(), topic, rig.transactional_id(1), str(count)]
    done = subprocess.run(command, capture_output=True, text=True, timeout=RUN_MAX_S)
    assert done.returncode == 0, done.stdout + done.stderr
    lab.note(f'{count:,} commits; the client sent EndTxn before its record {len(done.stdout.split())} times')
    rig.cluster.await_stable(topic)
    with Session(rig.cluster) as session:
        for partition in (0, 1):
            assert session.read(topic, partition) == [b'%d' % number for number in range(partition, count, 2)]
