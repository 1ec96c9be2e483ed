"""The benchmarks that need no server: Rust programs measure, and this judges and prints their figures."""
import argparse
import json
import os
import pathlib
import subprocess
import sys
from typing import Any

from fencepost_harness import paths

from .markdown import number, paragraph, table

# Whether each is met, by its description.
Targets = dict[str, bool]
Figures = dict[str, Any]

DECISION_US_MAX = 2
SHAPES = {'mixed': '25,000 topics and prefixes, 1,000 principals', 'one-resource': 'one topic, 100,000 principals',
          'one-principal': 'one principal, 100,000 topics', 'prefixes': 'one principal, 100,000 prefixes nested five deep',
          'networks': 'one topic and principal, 100,000 networks'}
INTERNAL_TOPICS = ('__consumer_offsets', '__transaction_state')
LIVE_KEYS = 1000
# With ten times the work. It leaves room for the uncleaned tail, whose size varies.
LOG_GROWTH_MAX = 4
# With ten times the topics. Map operations are logarithmic, and a deletion rewrites checkpoints with a line for each partition.
COST_GROWTH_MAX = 2
# Kafka's `metadata.max.retention.bytes`, plus a segment and two snapshots.
METADATA_MB_MAX = 200
START_MS_MAX = 1000


def authorizer(results: pathlib.Path) -> Targets:
    def median_us(shape: str, question: str) -> float:
        return float(json.loads((results / shape / question / 'new/estimates.json').read_text())['median']['point_estimate']) / 1000
    questions = ('decision', 'decision-model', 'any', 'any-model', 'change')
    _report('Median processor time in µs among 100,000 ACLs, over 100,000 different questions in scattered order. *Model* is the list that the property '
            'tests compare the index with. *Any topic* is the question of InitProducerId. *Change* copies the index and replaces one ACL.',
            ['ACLs', 'Decision', 'Model', 'Any topic', 'Model', 'Change'],
            [[about, *(number(median_us(shape, question)) for question in questions)] for shape, about in SHAPES.items()])
    return {f'{about}: a decision takes less than {DECISION_US_MAX} µs': median_us(shape, 'decision') < DECISION_US_MAX for shape, about in SHAPES.items()}


def compaction(runs: list[Figures]) -> Targets:
    _report('A full engine on an in-memory disk handles offset commits, then as many transactions (version 2, one offset commit each, every third '
            f'aborted), cycling through {LIVE_KEYS:,} groups and ids. Its clock advances 1 ms per request. It is then killed and restarted. Each topic has '
            "one partition with 10 MiB segments. `log.cleaner.delete.retention.ms` is one minute; with Kafka's default, a day's markers would remain too.",
            ['Cleaner', 'Commits and transactions, each', *(f'`{topic}`, MiB / records' for topic in INTERNAL_TOPICS), 'Start after the kill, ms'],
            [['on' if run['cleaner'] else 'off', f'{run["count"]:,}',
              *(f'{number(run[topic]["bytes"] / 2**20)} / {run[topic]["records"]:,}' for topic in INTERNAL_TOPICS), number(run['start_ms'])] for run in runs])
    small, large = (run for run in runs if run['cleaner'])
    return {f'ten times the work leaves `{topic}` less than {LOG_GROWTH_MAX} times as large': large[topic]['bytes'] < LOG_GROWTH_MAX * small[topic]['bytes']
            for topic in INTERNAL_TOPICS}


def metadata(runs: list[Figures]) -> Targets:
    _report("A full engine on an in-memory disk, with Kafka's defaults, applies one change at a time. Nine in ten alter a topic's configuration, and the "
            'tenth creates or deletes a topic. The broker is then killed and restarted.',
            ['Topics', 'Changes', 'µs for a change', 'Peak size of log and snapshots, MB', 'Final size, MB', 'Start after the kill, ms'],
            [list(map(number, (run['topics'], run['count'], 1e6 * run['changes_s'] / run['count'], run['bytes_max'] / 1e6, run['bytes'] / 1e6,
                               run['start_ms']))) for run in runs])
    few, many = runs
    return {f'the directory never exceeds {METADATA_MB_MAX} MB': all(max(run['bytes_max'], run['bytes']) <= METADATA_MB_MAX * 1e6 for run in runs),
            f'the next start takes less than {START_MS_MAX:,} ms': all(run['start_ms'] < START_MS_MAX for run in runs),
            f'with ten times the topics, a change costs less than {COST_GROWTH_MAX} times as much': many['changes_s'] < COST_GROWTH_MAX * few['changes_s']}


def _report(method: str, head: list[str], rows: list[list[str]]) -> None:
    print(f'{paragraph(method)}\n\n{table(head, rows)}\n')


def _example(name: str, *arguments: int) -> list[Figures]:
    command = ['cargo', 'run', '--quiet', '--release', '--locked', '--package=fencepost-broker', f'--example={name}', '--', *map(str, arguments)]
    return list(map(json.loads, subprocess.check_output(command, cwd=paths.ROOT).splitlines()))


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument('name', choices=('authorizer', 'compaction', 'metadata'))
    parser.add_argument('--scratch', type=pathlib.Path, required=True)
    parser.add_argument('--machine', required=True)
    parser.add_argument('--count', type=int, required=True)
    options = parser.parse_args()
    print(f'Machine: {options.machine}.\n')
    if options.name == 'authorizer':
        command = ['cargo', 'bench', '--quiet', '--bench=authorizer', '--manifest-path=testing/bench/Cargo.toml',
                   f'--target-dir={paths.CACHE.parent}/criterion-build']
        subprocess.run(command, cwd=paths.ROOT, env=os.environ | {'CRITERION_HOME': str(options.scratch)}, check=True)
        targets = authorizer(options.scratch)
    elif options.name == 'compaction':
        targets = compaction(_example('compaction', options.count // 10, LIVE_KEYS) + _example('compaction', options.count, LIVE_KEYS))
    else:
        targets = metadata(_example('metadata_log', options.count, 100) + _example('metadata_log', options.count, 1000))
    for target, is_met in targets.items():
        print(f'- {target}: {"met" if is_met else "**not met**"}.')
    return 0


if __name__ == '__main__':
    sys.exit(main())
