"""Tests the files in deploy/ with promtool, and against a real Prometheus that scrapes a broker under load.

`--scenario FILE` also lists which queries of another dashboard draw. Their matchers on Kubernetes' labels are removed.

Covers: operator/checklist-5
"""
import ast
import json
import re
import subprocess
import time

import kprobe as k
import pytest
import yaml
from fencepost_harness.paths import INTEROP, ROOT
from fencepost_harness.process import new_port
from fencepost_harness.prometheus import LOCAL, SHIPPED, Prometheus, program

PATIENCE_S = 90
SELECTOR = re.compile(r'\b(?:(?:kafka|fencepost|process)_\w+|up\b)(?:\{[^}]*\})?')


def load(probe):
    """A commit with offsets, a duplicate, a gap in the sequence, a fenced producer and a read."""
    _, pid, epoch = probe.init_pid('load')
    probe.add_partitions('load', pid, epoch, {'orders': [0]})
    for sequence, expected in [(0, 'NONE'), (0, 'NONE'), (2, 'OUT_OF_ORDER_SEQUENCE_NUMBER'), (1, 'NONE'), (2, 'NONE')]:
        assert probe.produce('orders', k.batch([b'v'], pid, epoch, sequence, True), txn_id='load')[0] == expected
    group = 'a "group"\\\n\x1b'
    probe.add_offsets('load', pid, epoch, group)
    probe.txn_offset_commit('load', group, pid, epoch, {('orders', 0): 1})
    assert probe.end_txn('load', pid, epoch, True)[0] == 'NONE'
    probe.init_pid('load')
    assert probe.end_txn('load', pid, epoch, True)[0] == 'PRODUCER_FENCED'
    probe.fetch('orders')


def hold_an_upload(probe):
    """`fencepost_remote_held_bytes` has a series only while a transaction is open in a closed segment of a tiered topic."""
    probe.create_topic('tiered', remote_storage_enable='true', local_retention_ms=1)
    _, pid, epoch = probe.init_pid('holds', 600_000)
    probe.add_partitions('holds', pid, epoch, {'tiered': [0]})
    assert probe.produce('tiered', k.batch([b'v'], pid, epoch, 0, True), txn_id='holds')[0] == 'NONE'


def queries(node):
    """The queries of a dashboard's panels and variables, with each variable set to All."""
    if isinstance(node, dict):
        if query := node.get('query' if node.get('type') == 'query' else 'expr'):
            query = re.sub(r'^label_values\((.*), (\w+)\)$', r'count by (\2) (\1)', query).removeprefix('query_result')
            query = re.sub(r'\b(namespace|container|strimzi_io_\w+|kubernetes_\w+)=~?"[^"]*",?', '', query)
            yield re.sub(r'\$\w+', '.+', query.replace('$__rate_interval', '1m'))
        node = list(node.values())
    if isinstance(node, list):
        for child in node:
            yield from queries(child)


def require_data(prometheus, probe, wanted):
    """Keeps the broker under load until every query has drawn."""
    deadline = time.monotonic() + PATIENCE_S
    while wanted := [query for query in wanted if prometheus.value(query) is None]:
        assert time.monotonic() < deadline and prometheus.process.poll() is None, 'no data for:\n' + '\n'.join(wanted)
        load(probe)
        time.sleep(0.3)


def check_rules(rules):
    """Each rule evaluates, has a test, and links to a section of the runbook."""
    tests, runbook = ''.join(path.read_text() for path in SHIPPED.glob('*.test.yml')), (ROOT / 'docs/runbook.md').read_text()
    anchors = [title.lower().replace(' ', '-') for title in re.findall(r'^#+ (.*)', runbook, re.MULTILINE)]
    for rule in rules:
        assert rule['health'] == 'ok' and f'alertname="{rule["name"]}"' in tests, rule
        assert rule['annotations']['runbook_url'].split('docs/runbook.md#')[1] in anchors, rule
    [alert] = next(rule for rule in rules if rule['name'] == 'FencepostHangingTransaction')['alerts']
    assert alert['annotations']['summary'] == 'A transaction hangs in orders/1', alert


def check_page(target):
    """No series comes twice, and promtool objects only to names that Kafka dictates."""
    with LOCAL.open(f'http://{target}/metrics') as answer:
        page = answer.read().decode()
    series = [line.rsplit(' ', 1)[0] for line in page.splitlines() if not line.startswith('#')]
    assert len(series) == len(set(series))
    lint = subprocess.run([program('promtool'), 'check', 'metrics'], input=page, text=True, capture_output=True, check=False)
    objections = [line for line in (lint.stdout + lint.stderr).splitlines() if line and not line.startswith('kafka_')]
    assert not objections, objections
    print(f'OK promtool reads the {len(series)} series of the page')


def check_all(prometheus, probe, target):
    for command in ['check config prometheus.yml', 'test rules alerts.test.yml growth.test.yml']:
        subprocess.run([program('promtool'), *command.split()], cwd=SHIPPED, check=True)
    probe.create_topic('orders', 2)
    hold_an_upload(probe)
    _, pid, epoch = probe.init_pid('hangs')
    assert probe.produce('orders', k.batch([b'v'], pid, epoch, 0, True), partition=1, txn_id='hangs')[0] == 'NONE'
    require_data(prometheus, probe, ['ALERTS{alertname="FencepostHangingTransaction"}'])
    panels = list(queries(json.loads((ROOT / 'deploy/grafana/fencepost.json').read_text())))
    selectors = {selector for rule in prometheus.rules() for selector in SELECTOR.findall(rule['query'])}
    assert panels and selectors
    require_data(prometheus, probe, [*panels, *selectors])
    print(f'OK data for {len(panels)} queries of the dashboard and {len(selectors)} selectors of the alerts')
    check_page(target)
    check_rules(prometheus.rules())


@pytest.mark.check('monitoring')
@pytest.mark.quick
def test_the_rules_and_the_dashboard(lab):
    target = f'127.0.0.1:{new_port()}'
    node = lab.broker(f'fencepost.metrics.listener={target}', 'transaction.partition.verification.enable=false', 'fencepost.hanging.transactions=report',
                      'remote.log.storage.system.enable=true', f'fencepost.remote.log.store={lab.folder / "remote"}', 'remote.log.manager.task.interval.ms=200')
    backup = f'127.0.0.1:{new_port()}'
    lab.spawn([lab.executable, 'backup', 'run', lab.folder / 'store', '-b', node.bootstrap, '--metrics', backup])
    jobs = [job['job_name'] for job in yaml.safe_load((SHIPPED / 'prometheus.yml').read_text())['scrape_configs']]
    prometheus = Prometheus(lab, dict(zip(jobs, [[target], [backup]], strict=True)), (SHIPPED / 'alerts.yml').read_text())
    check_all(prometheus, node.probe(), target)
    check_page(backup)
    if lab.options.scenario:
        for query in queries(json.loads((ROOT / lab.options.scenario).read_text())):
            lab.note(f'{"EMPTY" if prometheus.value(query) is None else "draws"} {query}')


@pytest.mark.check('monitoring')
def test_every_alert_has_a_proof():
    """Some test of test_alerts.py must see it fire."""
    tests = [one for one in ast.parse((INTEROP / 'test_alerts.py').read_text()).body if isinstance(one, ast.FunctionDef) and one.name.startswith('test_')]
    blocks = [one.context_expr for test in tests for one in ast.walk(test) if isinstance(one, ast.withitem)]
    proven = {name.value for block in blocks if ast.unparse(block).startswith('prometheus.fires(') for name in block.args}
    groups = yaml.safe_load((SHIPPED / 'alerts.yml').read_text())['groups']
    assert proven == {rule['alert'] for group in groups for rule in group['rules']}
