"""Tests each capability with each client, on a broker of its own. The tier full keeps the results and writes docs/clients.md."""
import asyncio
import multiprocessing
import signal

import pytest

from . import page
from .clients import CLIENTS, adapter
from .python import contract, remote, scenarios

QUICK = ('java', 'librdkafka', 'aiokafka', 'franz-go')
# Heartbeats that do not make a rebalance wait.
SETTINGS = ('group.consumer.heartbeat.interval.ms=300', 'group.consumer.min.heartbeat.interval.ms=300')
# For all capabilities of one client.
CLIENT_S = 600


async def attempt(library, bootstrap, capability):
    client = await library.connect(bootstrap)
    try:
        return await scenarios.run(client, 'matrix-' + capability, capability)
    finally:
        await client.close()


def result(library, bootstrap, capability):
    signal.alarm(contract.PATIENCE_S)
    try:
        return 'pass', asyncio.run(attempt(library, bootstrap, capability)) or ''
    except contract.Lacks as e:
        return 'none', str(e)
    except contract.Broken as e:
        return 'fail', str(e)
    except Exception as e:  # Any error of the client is a result.
        return 'fail', '%s: %s' % (type(e).__name__, e)
    finally:
        signal.alarm(0)


class Run:
    """One client at work. It has a process of its own, because a library may crash or block where no signal ends the call."""

    def __init__(self, lab, client):
        self.client = client
        self.capabilities = ['admin'] if client == 'console' else list(page.CAPABILITIES)
        library = adapter(lab, client)
        self.node = lab.broker(*SETTINGS, name=client)
        self.path = lab.folder / f'{client}.jsonl'
        self.process = multiprocessing.get_context('fork').Process(target=self.work, args=[library])
        self.process.start()
        lab.defer(self.process.join)
        lab.defer(self.process.kill)

    def work(self, library):
        signal.signal(signal.SIGALRM, contract.expired)
        with self.path.open('w') as lines:
            for capability in self.capabilities:
                outcome = result(library, self.node.bootstrap, capability)
                print(page.Line(library.NAME, library.version(), capability, *outcome).json(), file=lines, flush=True)
        if isinstance(library, remote.Process):
            library.kill()

    def lines(self):
        """Waits for one line for each capability."""
        self.process.join(CLIENT_S)
        lines = page.read(self.path)
        assert lines, f'{self.client} has reported nothing'
        return lines + [page.Line(self.client, '', capability, 'fail', 'no result') for capability in self.capabilities[len(lines):]]


@pytest.fixture
def run(lab, client, request):
    if lab.tier != 'quick':
        return Run(lab, client)
    # The clients wait more than they work, so the first test starts those of the later ones too.
    items = request.session.items
    clients = [item.callspec.params['client'] for item in items[items.index(request.node):] if item.function is request.function]
    return lab.shared(lambda: {name: Run(lab, name) for name in clients})[client]


@pytest.mark.check('matrix {client}')
@pytest.mark.parametrize('client', [pytest.param(name, marks=[pytest.mark.quick] if name in QUICK else []) for name in CLIENTS])
def test_every_capability(lab, client, run):
    lines = run.lines()
    assert run.node.alive(), 'the broker is gone'
    for line in lines:
        print(f'{line.result} {line.client} {line.version} {line.capability}: {line.detail}')
    if not lab.is_kafka:
        # These clients should cause no warning.
        for complaint in [line for line in run.node.output().splitlines() if ' WARN ' in line or ' ERROR ' in line][:20]:
            lab.note(complaint)
    if lab.tier != 'quick':
        page.keep(lab.options.against, client, lines)
    the_clients_own = set() if lab.is_kafka else page.failed(page.kept('kafka').get(client, []))
    assert page.failed(lines) <= the_clients_own
