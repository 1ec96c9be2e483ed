#!/usr/bin/env python3
"""Runs Fencepost brokers in Apache Kafka clusters. After each scenario, all replicas are compared byte for byte."""
import argparse
import functools
import multiprocessing
import os
import pathlib
import random
import shutil
import signal
import sys
import time
import traceback

from fencepost_harness.release import NEWEST, OLDEST, Release

sys.path.insert(1, str(pathlib.Path(__file__).resolve().parents[1]))

from harness import BRISK, Cluster  # noqa: E402
from scenarios import SCENARIOS  # noqa: E402

VERSIONS = [NEWEST, OLDEST]
# These tiers run only on the newest release, unless --kafka names another.
NEWEST_ONLY = ('newest', 'measured')


class Run:
    """What a scenario gets: the Kafka release, the options, and clusters that are checked and ended for it."""

    def __init__(self, options, version):
        self.options, self.executable, self.root = options, options.executable.resolve(), options.folder.resolve() / version
        shutil.rmtree(self.root, ignore_errors=True)
        self.root.mkdir(parents=True)
        self.kafka = Release(version, self.root / 'tools.log')
        self.folder, self.random, self.common, self.clusters = None, None, None, []

    def cluster(self, *settings, controllers=1, brisk=True, **quorum):
        """A new cluster with running controllers and no brokers. With `brisk` off it has Kafka's default timeouts."""
        self.close_shared()
        cluster = Cluster(self.kafka, self.executable, self.folder / f'cluster-{len(self.clusters)}', (BRISK if brisk else ()) + settings)
        self.clusters.append(cluster)
        if controllers:
            cluster.start_quorum(controllers, **quorum)
        return cluster

    def shared(self, java=True):
        """The cluster that consecutive scenarios share, its Java broker, and its two Fencepost brokers. Its topics are deleted after each."""
        if not self.common:
            self.common = self.cluster()
            self.common.broker(1, java=True, proxied=True)
            self.common.broker(11, proxied=True)
            self.common.broker(12, 'fencepost.durability=fsync', proxied=True)
        self.clusters, brokers = [self.common], self.common.brokers[:3]
        if not java and brokers[0].alive():
            brokers[0].stop()
        self.common.start(*brokers[0 if java else 1:])
        return self.common, *brokers

    def close_shared(self):
        if self.common:
            self.common.close()
            self.common = None

    def report(self, text):
        """Prints Markdown, and leaves it for `cargo xtask interop cluster --record`."""
        print(text, flush=True)
        (self.options.folder / f'{self.folder.name}.md').write_text(text)

    def play(self, name):
        """Runs one scenario and returns whether it passed."""
        self.folder, self.random, self.clusters, began = self.root / name, random.Random(self.options.seed), [], time.monotonic()
        self.folder.mkdir()
        tier, scenario = SCENARIOS[name]
        try:
            notes = [scenario(self)]
            size = sum(cluster.compare() for cluster in self.clusters)
            notes += [size and f'replicas equal in {size:,} bytes', f'{time.monotonic() - began:.0f} s']
            if self.common:
                self.tidy_shared(tier)
            print(f'OK {name} on Kafka {self.kafka.version}: {"; ".join(filter(None, notes))}', flush=True)
            return True
        except Exception:
            tails = [f'--- {node.log}\n{node.tail()}\n' for cluster in self.clusters for node in cluster.brokers if node.process and not node.is_java]
            print(f'{"".join(tails)}{traceback.format_exc()}FAIL {name} on Kafka {self.kafka.version}, --seed {self.options.seed}', flush=True)
            self.close()
            return False
        finally:
            for cluster in self.clusters:
                if cluster is not self.common:
                    cluster.close()

    def tidy_shared(self, tier):
        if topics := [topic for topic in self.common.topics() if not topic.startswith('__')]:
            self.common.delete(*topics)
        # The quick tier starts too few JVMs to repay the archive.
        if tier != 'quick' and self.common.brokers[0].alive():
            self.kafka.share_classes(self.common.brokers[0].process.pid)

    def close(self):
        self.close_shared()
        self.kafka.close()


def play_all(options, names, version):
    """Whether each scenario passed on one release."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    run = Run(options, version)
    try:
        return [run.play(name) for name in names if options.kafka or version == VERSIONS[0] or SCENARIOS[name][0] not in NEWEST_ONLY]
    finally:
        run.close()
        signal.signal(signal.SIGTERM, signal.SIG_DFL)


def main():
    listing = '\n'.join(f'  {name:20} {tier:9} {(scenario.__doc__ or name).splitlines()[0]}' for name, (tier, scenario) in SCENARIOS.items())
    parser = argparse.ArgumentParser(description=__doc__, epilog=f'scenarios and their tiers:\n{listing}', formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('executable', type=pathlib.Path, help='Fencepost, or kafka.sh to put Java brokers in its place')
    parser.add_argument('folder', type=pathlib.Path, help='for data and logs')
    parser.add_argument('--scenario', default='quick', help='scenarios or tiers, separated by commas')
    parser.add_argument('--all', action='store_true', help='every scenario')
    parser.add_argument('--kafka', action='append', help=f'a release of Apache Kafka; by default {" and ".join(VERSIONS)}')
    parser.add_argument('--rounds', type=int, help='leadership moves (50), kills of failover (60), or rounds of throughput (5)')
    parser.add_argument('--session-ms', type=int, default=3000, help='broker.session.timeout.ms of failover')
    parser.add_argument('--seed', type=int, default=1)
    parser.add_argument('--install', action='store_true', help='only fetch the releases')
    options = parser.parse_args()
    wanted = set(options.scenario.split(','))
    if unknown := wanted - set(SCENARIOS) - {tier for tier, _ in SCENARIOS.values()}:
        parser.error(f'no scenario named {", ".join(unknown)}; there are:\n{listing}')
    names = [name for name, (tier, _) in SCENARIOS.items() if options.all or wanted & {name, tier}]
    versions = options.kafka or VERSIONS
    if options.install:
        for version in versions:
            Release(version, None)
        return 0
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    # Quick scenarios mostly wait and have no time bounds, so the releases run side by side.
    with multiprocessing.Pool(len(versions) if all(SCENARIOS[name][0] == 'quick' for name in names) else 1) as pool:
        passed = sum(pool.map(functools.partial(play_all, options, names), versions, 1), [])
        pool.close()
        pool.join()
    print(f'cluster: {sum(passed)} of {len(passed)} scenarios passed, in {sum(os.times()[:4]):.0f} s of processor time')
    return not all(passed)


if __name__ == '__main__':
    sys.exit(main())
