#!/usr/bin/env python3
"""Checks the console in headless Chromium and `fencepost top` in tmux, against a broker with a hanging transaction.

  fencepost  the broker's own console
  kafka      `fencepost console` in front of Apache Kafka
  scale      the time and size of each page at 10,000 partitions, with a release binary

Needs chromium and tmux on the PATH, and playwright-core on the NODE_PATH.
"""
import argparse
import os
import pathlib
import statistics
import subprocess
import sys
import time
import urllib.request

HERE = pathlib.Path(__file__).resolve().parent
sys.path[:0] = [str(HERE.parent), str(HERE.parents[1] / 'conformance')]

import scene  # noqa: E402
import terminal  # noqa: E402
from process import Node, free_port  # noqa: E402

PAGE_MS_MAX, PAGE_BYTES_MAX, ROUNDS = 200, 200_000, 5
PAGES = '''stuck stuck?skip=500 partition?topic=wide&partition=0 timeline?topic=wide&partition=1&from=0&count=100000
    records?topic=wide&partition=1 producers?topic=wide&partition=1 transactions transaction?id=wide-0 fencing groups group?id=wide
    topics topic?topic=wide protocol configs cluster record?topic=wide&partition=1&offset=0 search?topic=wide&partition=1&q=none'''.split()


def browse(options, node, url):
    scene.build(node)
    scene.write_returns(options.fencepost, node)
    output = options.screenshots / options.step
    output.mkdir(parents=True, exist_ok=True)
    subprocess.run(['node', HERE / 'browser.js', url, options.step, output], check=True)
    assert node.probe().lso('orders') == node.probe().hw('orders'), 'the abort did not free orders/0'
    scene.Producer(node, 'late-1').write('shipments', 0, is_announced=False)
    terminal.check(options.fencepost, node, output)
    print(f'screenshots: {output}')


def scale(options, node, url):
    """A tenth of the partitions is held, a group has an offset in each, and one has a thousand transactions."""
    count = options.partitions
    scene.ok(node.probe().create_topic('wide', count))
    writers = [scene.Producer(node, f'wide-{n}') for n in range(20)]
    writers[0].stage('wide', {('wide', n): 0 for n in range(count)}).end()
    for n in range(count // 10):
        writer = writers[n % 20].write('wide', 1)
        scene.ok(writer.probe.end_txn(*writer.who, n % 7 > 0)[0])
    for n in range(count // 10):
        writers[n % 20].write('wide', 10 * n, is_announced=n > 0)
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    assets, failed = sum(len(opener.open(url + name).read()) for name in ('console.css', 'console.js', 'icon.svg')), []
    for page in PAGES:
        times = []
        for _ in range(ROUNDS):
            began = time.perf_counter()
            body = opener.open(url + page).read()
            times.append(1000 * (time.perf_counter() - began))
            assert b'view is incomplete' not in body, page
        print(f'{statistics.median(times):7.1f} ms (at most {max(times):6.1f}) {len(body) + assets:7} bytes  {page}')
        failed += [page] * (statistics.median(times) >= PAGE_MS_MAX or len(body) + assets >= PAGE_BYTES_MAX)
    assert not failed, f'too slow or too large: {failed}'
    print(f'OK {len(PAGES)} pages at {count} partitions')


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('step', choices=['fencepost', 'kafka', 'scale'])
    for name, kind in [('fencepost', os.path.abspath), ('kafka', os.path.abspath), ('data', str), ('screenshots', pathlib.Path)]:
        parser.add_argument(name, type=kind)
    parser.add_argument('--partitions', type=int, default=10_000)
    options, address = parser.parse_args(), f'127.0.0.1:{free_port()}'
    data = f'{options.data}-{options.step}'
    if options.step != 'kafka':
        own = [f'fencepost.admin.listener={address}', 'fencepost.console.access=read-write', 'fencepost.durability=page-cache']
        with Node(options.fencepost, data, *scene.SETTINGS, *own) as node:
            node.start()
            (scale if options.step == 'scale' else browse)(options, node, f'http://{address}/')
        return
    with Node(options.kafka, data, *scene.SETTINGS) as node:
        node.spawn()
        node.wait_for_ready_line()
        token, command = os.urandom(12).hex(), [options.fencepost, 'console', '-b', node.bootstrap, '--listen', address, '--read-write']
        with subprocess.Popen(command, stdout=subprocess.PIPE, env={**os.environ, 'FENCEPOST_CONSOLE_TOKEN': token}) as console:
            try:
                assert console.stdout.readline().startswith(b'fencepost console ')
                browse(options, node, f'http://console:{token}@{address}/')
            finally:
                console.terminate()
        assert console.returncode == 0


if __name__ == '__main__':
    main()
