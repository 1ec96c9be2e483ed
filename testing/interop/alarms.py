"""For tests in which no transaction may hang: their brokers heal hanging transactions, and must never report one.

A module starts its brokers with `broker`, and ends with `test_no_false_alarm = alarms.none_was_raised`.
"""
import pytest
from fencepost_harness.lab import Lab
from fencepost_harness.process import Node

_watched: list[Node] = []


def broker(lab: Lab, *settings: str) -> Node:
    if lab.is_kafka:
        return lab.broker(*settings)
    _watched.append(lab.broker(*settings, 'fencepost.hanging.transactions=heal'))
    return _watched[-1]


@pytest.mark.check('no false alarm')
@pytest.mark.only_ours
def none_was_raised(lab: Lab) -> None:
    lines = [line for node in _watched for line in node.output().splitlines()]
    _watched.clear()
    assert lines, 'no broker has logged anything, so alarms would go unseen'
    raised = [line for line in lines if 'txn.hanging_detected' in line]
    assert not raised, raised
