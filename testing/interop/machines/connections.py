"""The faults of test_faults.py under which new connections fail. The pipelines must commit while each lasts, and no replica may fall out of sync."""
import contextlib
import time
from typing import Any

from fencepost_harness.crowd import crowd
from fencepost_harness.machines import INTERNAL_PORT, Machine
from fencepost_harness.waiting import equal
from history.clients import OUTPUT

# A Fencepost broker has room for two thirds of the crowd. A Java broker keeps its limit, because it fails without handles.
HANDLES_MAX = 2048
CROWD = 2200
FAULT_S = 20


def keep_committing(trial: Any, what: str, witness: Machine) -> None:
    """Notes the longest wait for two commits of each pipeline."""
    end = time.monotonic() + FAULT_S
    while (began := time.monotonic()) < end:
        trial.await_new_commits()
        trial.longest_waits_s[what] = max(trial.longest_waits_s.get(what, 0), time.monotonic() - began)
    equal([state for state in witness.partitions(OUTPUT) if len(state.isr) < len(state.replicas)], [])
    trial.count(what)


def fail_new_connections(trial: Any, *brokers: Machine) -> None:
    """As when names do not resolve. The open connections work."""
    with contextlib.ExitStack() as stack:
        for node in brokers:
            stack.enter_context(node.link.firewall(INTERNAL_PORT, outbound='drop-new'))
        keep_committing(trial, 'loss of all new connections between brokers', brokers[0])


def gather_crowd(trial: Any, victim: Machine, *others: Machine) -> None:
    """The other brokers lose their connections, and must get in again."""
    with crowd(victim.connect, CROWD) as count:
        assert victim.is_java or count < CROWD, 'the crowd has not reached a limit'
        with victim.link.firewall(INTERNAL_PORT, inbound='refuse'):
            time.sleep(1)
        keep_committing(trial, 'crowd of idle clients', others[0])
