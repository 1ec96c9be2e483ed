"""Runs Apache Kafka's unmodified integration tests on a standalone node and on clusters, and compares the results with the expected lists.

`--class` takes a name from `classes.tsv`, with or without its package. A method runs on a cluster if `expected-cluster.tsv` lists it, and
standalone unless only that file does. `--unlisted` runs it regardless. `--on streams` runs the tests of Kafka Streams instead, which are in
`classes-streams.tsv` and `expected-streams.tsv`.

Many tests are timing-sensitive, so an unexpected failure is retried in a new JVM. The class fails if it happens again. Unexpected passes are
reported. `--record` updates the lists, which hold the results on Fencepost. A run against Kafka is compared with the same lists.
"""
import collections
import concurrent.futures

import pytest
from fencepost_harness.programs import locked

import adapter
import expectations
from expectations import CLUSTER, SHAPES, STANDALONE, Outcome

Job = collections.namedtuple('Job', 'shape name methods')


def pytest_generate_tests(metafunc):
    options = metafunc.config.option
    lists = {shape: expectations.expected(shape) for shape in SHAPES.values()}
    jobs = []
    for shape in [SHAPES[options.on]] if options.on else (STANDALONE, CLUSTER):
        quick = expectations.chosen(shape, options.classes, quick=True)
        for name in dict.fromkeys(expectations.chosen(shape, options.classes, quick=False)):
            if methods := expectations.pattern(shape, name, lists, options.methods or '.', options.unlisted):
                jobs.append(pytest.param(Job(shape, name, methods), id=f'{name}-{shape.name}', marks=[pytest.mark.quick] if name in quick else []))
    if not jobs:
        raise pytest.UsageError("these options select none of Apache Kafka's tests")
    metafunc.parametrize('job', jobs)


class Runs:
    """Most classes mainly wait, so the first test starts the jobs of all, a few at a time. Each test then waits for its own."""

    def __init__(self, jobs, at_once):
        self.jobs = jobs
        self.at_once = at_once
        self.pool = concurrent.futures.ThreadPoolExecutor(at_once)
        self.futures = {}

    def result(self, lab, job):
        if not self.futures:
            self.start(adapter.Adapter(lab.executable, lab.root / 'logs', self.at_once, lab.is_kafka))
        return self.futures[job].result()

    def start(self, runner):
        lists = {shape: expectations.expected(shape) for shape in {job.shape for job in self.jobs}}
        with locked('kafka-tests'):
            for shape, release in dict.fromkeys((job.shape, expectations.release(job.shape, job.name)) for job in self.jobs):
                adapter.prepare(release)
                runner.assemble(shape, release)
        self.futures = {job: self.pool.submit(runner.examine, *job, lists[job.shape]) for job in self.jobs}


@pytest.fixture(scope='module')
def runs(request):
    jobs = [item.callspec.params['job'] for item in request.session.items if item.path == request.path]
    runs = Runs(jobs, request.config.option.jobs)
    yield runs
    runs.pool.shutdown(cancel_futures=True)


@pytest.mark.check("Apache Kafka's tests")
def test_class(lab, runs, job):
    results, wanted, again = runs.result(lab, job)
    count = collections.Counter(outcome.verdict for outcome in results.values())
    lab.note(f'{job.name} ({job.shape.name}): {count["pass"]} passed, {count["fail"]} failed, {count["skip"]} skipped')
    if again:
        lab.note(f'  retried: {", ".join(again)}')
    for line in expectations.surprises(results, expectations.expected(job.shape)):
        lab.note(f'  {line}')
    if lab.options.record and not lab.is_kafka:
        expectations.record(job.shape, results)
    logs = lab.root / 'logs' / job.shape.name / job.name
    assert results, f'no test ran; see {logs}'
    outcomes = {test: results.get(test, Outcome('', 'not run')) for test in sorted(wanted)}
    missing = [f'{test.method} {test.case}: {outcome.reason[:300]}' for test, outcome in outcomes.items() if outcome.verdict != 'pass']
    assert not missing, '\n'.join([f'listed, and not passed; see {logs}', *missing])
