"""A real Prometheus on loopback, and alert rules that run faster than the clock."""
import contextlib
import json
import math
import pathlib
import re
import shutil
import subprocess
import time
import urllib.parse
import urllib.request
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any

from . import programs
from .lab import Lab
from .paths import ROOT
from .process import new_port
from .waiting import WAIT_S, equal, until

SHIPPED = ROOT / 'deploy/prometheus'
LOCAL = urllib.request.build_opener(urllib.request.ProxyHandler({}))
# Installing the packages would start a service. Newer releases have promtool in its own package, and conda-forge has none.
UNPACK = """apt-get download prometheus || { apt-get update && apt-get download prometheus; }
    apt-get download promtool || true
    for package in *.deb; do dpkg-deb --extract "$package" .; rm "$package"; done
    usr/bin/promtool --version"""
# This is also the timeout of a scrape, and one that fails begins every `for` anew.
SCRAPE_S = 2
SPEEDUP = 20
MINUTES = {'m': 1, 'h': 60, 'd': 24 * 60}


def program(name: str) -> str:
    """The path of `prometheus` or `promtool`, which are fetched if they are missing."""
    def unpack(directory: pathlib.Path) -> None:
        subprocess.run(['sh', '-ec', UNPACK], cwd=directory, check=True)
    return shutil.which(name) or str(programs.installed('prometheus', 'debian', unpack) / 'usr/bin' / name)


def shortened(rules: str) -> str:
    """Divides each duration, and each threshold of a metric of time, by `SPEEDUP`. Beyond an hour, hours first become minutes."""
    def duration(found: re.Match[str]) -> str:
        minutes = int(found[2]) * MINUTES[found[3]]
        seconds = minutes if minutes > 60 else minutes * 60
        return f'{found[1]}{seconds // SPEEDUP}s'
    rules = re.sub(r'(for: |offset |\[)(\d+)([mhd])\b', duration, rules)
    return re.sub(r'(_(?:seconds|ms|time_max)(?:\{[^}]*\})? [<>] )(\d+)', lambda found: f'{found[1]}{int(found[2]) / SPEEDUP}', rules)


class Prometheus:
    """Scrapes the addresses of each job, and evaluates the text of a rule file. `labels` has further labels for an address."""

    def __init__(self, lab: Lab, jobs: Mapping[str, Sequence[str]], rules: str, labels: Mapping[str, Mapping[str, str]] | None = None) -> None:
        port = new_port()
        self.address = f'127.0.0.1:{port}'
        folder = lab.folder / f'prometheus-{port}'
        folder.mkdir()
        scrapes = [{'job_name': job, 'static_configs': [{'targets': [one], 'labels': dict((labels or {}).get(one, {}))} for one in addresses]}
                   for job, addresses in jobs.items()]
        config = {'global': {'scrape_interval': f'{SCRAPE_S}s', 'evaluation_interval': '1s'}, 'rule_files': ['alerts.yml'], 'scrape_configs': scrapes}
        (folder / 'prometheus.yml').write_text(json.dumps(config))
        (folder / 'alerts.yml').write_text(rules)
        command = [program('prometheus'), '--config.file=prometheus.yml', '--storage.tsdb.path=series', '--log.level=error']
        self.process = lab.spawn([*command, f'--web.listen-address={self.address}'], cwd=folder)
        until('Prometheus to load its rules', self.rules)

    def ask(self, path: str, **parameters: str) -> Any:
        with LOCAL.open(f'http://{self.address}/api/v1/{path}?{urllib.parse.urlencode(parameters)}', timeout=WAIT_S) as response:
            return json.load(response)['data']

    def value(self, query: str) -> float | None:
        """The first finite number that a query gives."""
        values = (float(row['value'][1]) for row in self.ask('query', query=query)['result'])
        return next(filter(math.isfinite, values), None)

    def await_value(self, query: str, expected: float) -> None:
        until(query, lambda: equal(self.value(query), expected))

    def rules(self) -> list[Any]:
        return [rule for group in self.ask('rules')['groups'] for rule in group['rules']]

    def await_quiet(self, *alerts: str) -> None:
        """Waits for a new scrape of every target, and then until these alerts, or all, are neither pending nor firing."""
        self.await_value(f'min(timestamp(up)) > bool {time.time() + SCRAPE_S}', 1)
        until('quiet alerts', lambda: equal([one for rule in self._named(alerts) for one in rule['alerts']], []))

    def await_firing(self, *alerts: str, meanwhile: Callable[[], object] = lambda: None) -> None:
        """Calls `meanwhile` about once a second, until each of these alerts has fired."""
        deadline = time.monotonic() + 2 * WAIT_S + 2 * max(rule['duration'] for rule in self._named(alerts))
        while alerts := tuple(rule['name'] for rule in self._named(alerts) if rule['state'] != 'firing'):
            assert time.monotonic() < deadline, f'these alerts do not fire: {alerts}'
            meanwhile()
            time.sleep(1)

    @contextlib.contextmanager
    def fires(self, *alerts: str, meanwhile: Callable[[], object] = lambda: None) -> Iterator[None]:
        """These alerts are quiet before the block, and fire after it."""
        self.await_quiet(*alerts)
        yield
        self.await_firing(*alerts, meanwhile=meanwhile)

    def _named(self, alerts: Sequence[str]) -> list[Any]:
        rules = {rule['name']: rule for rule in self.rules()}
        equal([rule for rule in rules.values() if rule['health'] == 'err'], [])
        return [rules[name] for name in alerts or rules]
