#!/usr/bin/env python3
"""Measures the time from launching a broker to its first committed transaction.

  first_commit.py EXECUTABLE serve --data DIR --listen 127.0.0.1:PORT [-X KEY=VALUE]…

Launches the command, tries to connect every millisecond, creates a topic, commits one record and stops the broker. The client, the
conformance suite's probe, is already running, so its startup is not counted. Prints the milliseconds until the port opens
(`port_ms`) and until the commit is acknowledged (`commit_ms`) as JSON.
"""
import argparse
import json
import pathlib
import sys

from fencepost_harness.process import Node

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / 'conformance'))

import kprobe as k  # noqa: E402

PATIENCE_S = 60
TOPIC, TXN = 'first', 'first-txn'


def commit(host, port):
    """Runs one whole transaction. Fails on any error code."""
    probe = k.Probe(host, port)
    if probe.create_topic(TOPIC) not in ('NONE', 'TOPIC_ALREADY_EXISTS'):
        raise ConnectionError('the topic is refused')
    if not probe.wait_topic(TOPIC) or probe.find_coordinator(TXN)[0] != 'NONE':
        raise ConnectionError('no leader or coordinator')
    error, pid, epoch = probe.init_pid(TXN)
    if error == 'NONE':
        error = set(probe.add_partitions(TXN, pid, epoch, {TOPIC: [0]}).values()).pop()
    if error == 'NONE':
        error = probe.produce(TOPIC, k.batch([b'one record'], pid, epoch, 0, transactional=True), txn_id=TXN)[0]
    if error == 'NONE':
        error = probe.end_txn(TXN, pid, epoch, True)[0]
    if error != 'NONE':
        raise ConnectionError(error)


def commits(port):
    try:
        commit('127.0.0.1', port)
    except OSError:
        return False
    return True


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument('executable')
    parser.add_argument('verb', choices=['serve'])
    parser.add_argument('--data', required=True)
    parser.add_argument('--listen', required=True)
    parser.add_argument('-X', dest='settings', action='append', default=[])
    options = parser.parse_args()
    with Node(options.executable, options.data, *options.settings, port=int(options.listen.rpartition(':')[2])) as node:
        node.spawn()
        port_s = node.wait_for_port(PATIENCE_S, poll_s=0.001)
        commit_s = node.wait_until(lambda: commits(node.port), PATIENCE_S, poll_s=0.001)
        node.stop()
    print(json.dumps({'port_ms': round(port_s * 1000, 1), 'commit_ms': round(commit_s * 1000, 1)}))


if __name__ == '__main__':
    main()
