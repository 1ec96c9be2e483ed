"""Runs each subcommand of Kafka's `features` tool and compares the output with that on Apache Kafka 4.4.0.

`--against kafka --record` rewrites expected/features.txt. Metadata epochs, unrelated features and the broker's error messages are
ignored. The run starts and ends at transaction.version 2.
"""
import re

import pytest

import transcripts
from tools import Tools

OURS = ('transaction.version', 'group.version')
STEPS = """
describe
version-mapping --release-version 4.4-IV2
version-mapping --release-version 3.9-IV0
feature-dependencies --feature transaction.version=2
feature-dependencies --feature transaction.version=3
upgrade --feature transaction.version=2
upgrade --feature transaction.version=1
upgrade --feature transaction.version=3
upgrade --feature nothing.version=1
upgrade --feature transaction.version=2 --feature transaction.version=1
upgrade --feature transaction.version=1 --dry-run
downgrade --feature transaction.version=1 --dry-run
downgrade --feature transaction.version=1
describe
downgrade --feature transaction.version=1
downgrade --feature transaction.version=2
downgrade --feature transaction.version=2 --unsafe
upgrade --feature transaction.version=2 --dry-run
upgrade --feature transaction.version=2 --feature group.version=1
downgrade --feature transaction.version=0 --unsafe
describe
downgrade --feature transaction.version=3 --unsafe
downgrade --feature nothing.version=1
upgrade --feature transaction.version=1
disable --feature transaction.version --dry-run
disable --feature transaction.version
disable --feature transaction.version --unsafe
disable --feature nothing.version
downgrade --feature group.version=0 --feature transaction.version=0 --dry-run
upgrade --feature transaction.version=1 --feature nothing.version=1
downgrade --metadata 3.3-IV3
upgrade --feature transaction.version=2
describe
""".strip().splitlines()


def comparable(line):
    """A line without what may differ; nothing for a line that is not compared."""
    if line.startswith('Feature: ') and line.split()[1] not in OURS:
        return None
    line = re.sub(r'Epoch: \d+', 'Epoch: …', line)
    # In "Could not upgrade x to 1. Reason", the reason is the broker's own wording.
    line = re.sub(r'^((?:Could|Can) not \w+ [\w.]+(?: to \d+)?\.) .*', r'\1 …', line)
    return re.sub(r' +', ' ', line).rstrip()


def answer(tools, step):
    """The normalized output of a step, and an empty line."""
    status, printed = tools.attempt('features', *step.split())
    return [f'$ {step}', *filter(None, map(comparable, printed.splitlines())), f'status {status}', '']


@pytest.mark.check('features tool')
def test_the_tool_prints_what_it_prints_on_kafka(lab):
    tools = Tools(lab, lab.broker())
    transcripts.compare(lab, 'features', [line for step in STEPS for line in answer(tools, step)][:-1])
