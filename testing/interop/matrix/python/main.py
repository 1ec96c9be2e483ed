#!/usr/bin/env python3
"""The driver of the client matrix: runs the scenarios with one client and prints one line of JSON per capability.

  main.py BOOTSTRAP CAPABILITY,... module NAME          a Python adapter: confluent, aiokafka, kafka-python or kcat
  main.py BOOTSTRAP CAPABILITY,... process COMMAND...   an adapter in another language (see remote.py)
"""
import asyncio
import importlib
import json
import signal
import sys

import contract
import remote
import scenarios


def expired(_signal, _frame):
    raise contract.Broken('timed out after %d s' % contract.PATIENCE_S)


async def run(adapter, bootstrap, capability):
    client = await adapter.connect(bootstrap)
    try:
        return await scenarios.run(client, 'matrix-' + capability, capability)
    finally:
        await client.close()


def load(kind, *rest):
    """The adapter that the last arguments name."""
    return remote.Process(rest) if kind == 'process' else importlib.import_module(rest[0].replace('-', '_') + '_client')


def main():
    bootstrap, capabilities, *rest = sys.argv[1:]
    adapter = load(*rest)
    signal.signal(signal.SIGALRM, expired)
    for capability in capabilities.split(','):
        signal.alarm(contract.PATIENCE_S)
        try:
            result, detail = 'pass', asyncio.run(run(adapter, bootstrap, capability)) or ''
        except contract.Lacks as e:
            result, detail = 'none', str(e)
        except contract.Broken as e:
            result, detail = 'fail', str(e)
        except Exception as e:  # Any error of the client is a result.
            result, detail = 'fail', '%s: %s' % (type(e).__name__, e)
        signal.alarm(0)
        print(json.dumps({'client': adapter.NAME, 'version': adapter.version(), 'capability': capability, 'result': result, 'detail': detail}), flush=True)


if __name__ == '__main__':
    main()
