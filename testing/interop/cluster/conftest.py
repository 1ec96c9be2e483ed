"""Each test here is a scenario: `test_admin_tools` is `--scenario admin-tools`. After each, all replicas are compared byte for byte.
A scenario fails if that compares nothing, unless it is marked `leaves_no_replicas`.

A scenario runs on the newest and the oldest release of Kafka, unless it is marked `newest` or `measured`. In the tier quick it runs on the
oldest only if it is marked `quick_on_oldest`. `--kafka` replaces these choices.
"""
import os

import pytest
from fencepost_harness.release import NEWEST, OLDEST

from . import comparison
from .by_tools import Cluster

TIERS = ('quick', 'newest', 'measured')


def pytest_configure(config):
    config.addinivalue_line('markers', f'newest: runs only with Kafka {NEWEST}')
    config.addinivalue_line('markers', f'quick_on_oldest: the tier quick also runs it with Kafka {OLDEST}')
    config.addinivalue_line('markers', 'leaves_no_replicas(reason): ends without a record on two running brokers')
    if config.option.record and (config.option.against == 'kafka' or 'FENCEPOST_MACHINE' not in os.environ):
        raise pytest.UsageError("only Fencepost's runs through `cargo xtask interop`, which describes the machine, are recorded")


def scenario_name(function):
    return function.__name__.removeprefix('test_').replace('_', '-')


def releases(options, marks):
    if options.kafka:
        return options.kafka
    is_quick = options.tier == 'quick' and not options.all and not options.scenario
    if marks & {'newest', 'measured'} or (is_quick and 'quick_on_oldest' not in marks):
        return [NEWEST]
    return [NEWEST, OLDEST]


def pytest_generate_tests(metafunc):
    marks = {mark.name for mark in metafunc.definition.iter_markers()}
    tier = next((tier for tier in TIERS if tier in marks), 'full')
    named = [pytest.mark.check('cluster'), pytest.mark.scenario(scenario_name(metafunc.function), tier)]
    versions = releases(metafunc.config.option, marks)
    metafunc.parametrize('version', [pytest.param(version, marks=[*named, pytest.mark.kafka(version)]) for version in versions], indirect=True)


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(items):
    """The scenarios that share a cluster run one after another."""
    def order(item):
        mark = item.get_closest_marker('kafka')
        return mark.args if mark else (), 'shared' not in item.fixturenames
    items.sort(key=order)


@pytest.fixture(autouse=True)
def version(request, lab, monkeypatch):
    """The release of this run. Its clusters are administered through Kafka's tools."""
    monkeypatch.setattr(lab, 'cluster_class', Cluster)
    yield request.param
    # A failed scenario leaves its load running in the JVM of the tools.
    if lab.has_failed():
        lab.release().close()


@pytest.fixture
def shared(lab):
    """A function that returns the cluster which consecutive scenarios share, its Java broker, and its two Fencepost brokers."""
    def build():
        cluster = lab.cluster()
        cluster.broker(1, java=True, proxied=True)
        cluster.broker(11, proxied=True)
        cluster.broker(12, 'fencepost.durability=fsync', proxied=True)
        return cluster

    def start(java=True):
        cluster = lab.shared(build)
        brokers = cluster.brokers[:3]
        if not java and brokers[0].alive():
            brokers[0].stop()
        cluster.start(*brokers[0 if java else 1:])
        return cluster, *brokers
    return start


@pytest.hookimpl(wrapper=True)
def pytest_pyfunc_call(pyfuncitem):
    """The comparison is part of the test, so that its failure shows the logs and ends the cluster."""
    result = yield
    lab = pyfuncitem.funcargs['lab']
    mark = pyfuncitem.get_closest_marker('leaves_no_replicas')
    outcome = comparison.compare(lab.clusters, mark.args[0] if mark else None)
    lab.note(f'{scenario_name(pyfuncitem.function)} on Kafka {lab.release().version}: {outcome}')
    if 'shared' in pyfuncitem.fixturenames:
        cluster, = lab.clusters
        if topics := [topic for topic in cluster.topics() if not topic.startswith('__')]:
            cluster.delete(*topics)
    return result
