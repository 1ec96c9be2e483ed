"""Runs the test suites of franz-go, sarama and librdkafka against one broker, and that of franz-go against three (`franz-go-cluster`).

Fetches and builds the pinned sources, and runs each suite on a fresh broker, with the same settings for Fencepost and Kafka. A suite fails
if a test listed in SUITE.PROGRAM.txt does not pass. Many tests are timing-sensitive, so a failure is retried alone up to twice.

`--record` rewrites the list, or updates it when combined with `--only`. It then regenerates the section of docs/design/testing.md
from the lists.
"""
import pytest

from . import report, suites

SUITES = {'franz-go': suites.FranzGo, 'sarama': suites.Sarama, 'librdkafka': suites.Librdkafka}
ALL_SUITES = {**SUITES, report.CLUSTER: suites.FranzGoCluster}
TRIES_ALONE = 2


def examine(suite, wanted, only):
    """Runs a suite and retries each failed or missing test alone."""
    results = suite.run(only)
    for _ in range(TRIES_ALONE):
        failed = {n for n, r in results.items() if r == 'fail'} | {n for n in wanted if results.get(n) != 'pass'}
        again = sorted(n for n in failed if not report.reason(suite.name, n))
        if again:
            print('%s: by themselves: %s' % (suite.name, ', '.join(again)), flush=True)
            results.update((n, r) for n, r in suite.alone(again).items() if results.get(n) != 'pass')
    return results


@pytest.mark.check('suites')
@pytest.mark.parametrize('client', ALL_SUITES)
def test_suite(lab, client):
    # Some of librdkafka's tests call Kafka's tools.
    lab.kafka()
    against = lab.options.against
    only = set(lab.options.only)
    listed = report.kept(client, against)
    wanted = set() if lab.options.record else {n for n in listed if not only or n.split('/')[0] in only}
    results = examine(ALL_SUITES[client](lab), wanted, only)
    passed = {n for n, r in results.items() if r == 'pass'}
    failed = {n for n, r in results.items() if r == 'fail'}
    if lab.options.record:
        report.keep(client, against, passed | listed - failed if only else passed)
        report.document(SUITES)
    lab.note('%s on %s: %d passed, %d failed, %d skipped' % (client, against, len(passed), len(failed), sum(r == 'skip' for r in results.values())))
    for kind, names in (('failed', failed), ('passed, but not listed', passed - listed)):
        if names:
            lab.note('%s: %s: %s' % (client, kind, ', '.join(sorted(names))))
    assert not wanted - passed, 'listed, but not passed: %s; the outputs are in %s' % (', '.join(sorted(wanted - passed)), lab.folder)
