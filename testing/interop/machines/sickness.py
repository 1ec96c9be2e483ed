"""The faults of test_faults.py that leave a broker alive. The pipelines must commit while each lasts, and `doctor` must name it."""
import contextlib
import subprocess
import time
from collections.abc import Iterator
from typing import Any

from fencepost_harness.machines import INTERNAL_PORT, Machine
from fencepost_harness.waiting import WAIT_S, equal, matches, until
from history.clients import OUTPUT


def await_diagnosis(trial: Any, witness: Machine, pattern: str) -> None:
    command = [trial.cluster.executable, 'doctor', '-b', witness.bootstrap, '--command-config', trial.lab.folder / 'java.properties']
    until('a diagnosis', lambda: matches(subprocess.run(command, capture_output=True, text=True, timeout=2 * WAIT_S).stdout, f'^brokers +failed +{pattern}'))


def await_handover(victim: Machine, witness: Machine) -> None:
    def leads_nothing() -> bool:
        with witness.connect() as client:
            return equal([topic for topic, states in client.partitions().items() if any(state.leader == victim.id for state in states)], [])
    until(f'broker {victim.id} to hand over', leads_nothing)


@contextlib.contextmanager
def sparing(trial: Any, *healthy: Machine) -> Iterator[None]:
    """Within the block, no broker has these fenced, and they hand nothing over."""
    def lines() -> list[str]:
        fences = [line for node in trial.nodes for spared in healthy for line in node.events('broker.peer_fenced', f'broker={spared.id}')]
        return fences + [line for node in healthy for line in node.events('broker.handover')]
    before = lines()
    yield
    equal(lines(), before)


def deafen(trial: Any, victim: Machine, *others: Machine) -> None:
    with sparing(trial, *others), victim.link.firewall(INTERNAL_PORT, inbound='drop'):
        await_handover(victim, others[0])
        trial.await_new_commits()
        await_diagnosis(trial, others[0], f'broker {victim.id}: no follower can reach')
    trial.count('firewall that drops connections to a broker')


def mute(trial: Any, victim: Machine, *others: Machine) -> None:
    with sparing(trial, *others), victim.link.firewall(INTERNAL_PORT, outbound='refuse'):
        await_handover(victim, others[0])
        trial.await_new_commits()
        await_diagnosis(trial, others[0], f'broker {victim.id}: its fetches have not reached')
    trial.count('firewall that refuses the connections of a broker')


def kill_sidecar(trial: Any, victim: Machine, *others: Machine) -> None:
    with sparing(trial, *others), victim.link.firewall(INTERNAL_PORT, inbound='drop', outbound='refuse'):
        await_handover(victim, others[0])
        trial.await_new_commits()
    trial.count('dead proxy between a broker and the others')


def restart_shared_proxy(trial: Any, *brokers: Machine) -> None:
    with contextlib.ExitStack() as stack:
        for node in brokers:
            stack.enter_context(node.link.firewall(INTERNAL_PORT, outbound='refuse'))
        # Long enough for each watch to send a request.
        time.sleep(2.5)
    trial.count('refusal of all connections between brokers')


def slow_disk(trial: Any, victim: Machine, *others: Machine) -> None:
    with sparing(trial, *others), victim.slow_syncs(1):
        await_handover(victim, others[0])
        ours = [node.id for node in others if not node.is_java]
        until('the slow follower to leave', lambda: equal([it for it in others[0].partitions(OUTPUT) if it.leader in ours and victim.id in it.isr], []))
        trial.await_new_commits()
        await_diagnosis(trial, others[0], f'broker {victim.id}: its own disk is slow')
    trial.count('slow disk')


def freeze(trial: Any, victim: Machine, witness: Machine, _: Machine) -> None:
    victim.pause()
    trial.await_out_of_sync(victim, witness)
    trial.await_new_commits()
    victim.resume()
    trial.count('frozen process')
