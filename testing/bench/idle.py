"""Measures what idle partitions and clients cost one node: its start after a kill on a disk with slow syncs, and its memory. Prints JSON.

strace delays the syncs. It also slows every other call a little, so the times are upper bounds.
"""
import argparse
import json
import pathlib
import re
import signal
import time

from fencepost_harness.crowd import crowd
from fencepost_harness.process import Node
from fencepost_harness.programs import debian
from scale import PARTITIONS_PER_TOPIC, PATIENCE_S, write_to_each


def start_s(node: Node, sync_ms: float) -> float:
    """Kills the broker, and returns the time until it serves again."""
    node.kill()
    delay = f'inject=fsync,fdatasync:delay_enter={round(sync_ms * 1000)}us'
    # strace stops a thread at every call until it has made one of these. Each begins with set_robust_list.
    traced = 'trace=fsync,fdatasync,set_robust_list'
    node.launcher = ['strace', '-D', '-qqf', '--seccomp-bpf', '-o', '/dev/null', '-e', traced, '-e', delay] if sync_ms else []
    node.spawn()
    node.wait_for_ready_line(PATIENCE_S)
    return round(time.monotonic() - node.began, 2)


def resident_kib(node: Node) -> int:
    return int(re.findall(r'VmRSS:\s*(\d+)', pathlib.Path(f'/proc/{node.child().pid}/status').read_text())[0])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument('executable', type=pathlib.Path)
    parser.add_argument('folder', type=pathlib.Path)
    parser.add_argument('--partitions', type=int, default=10_000)
    parser.add_argument('--clients', type=int, default=12_000)
    parser.add_argument('--sync-ms', type=float, default=2)
    options = parser.parse_args()
    debian('strace')
    figures: dict[str, float] = {}
    topics = [f't{number}' for number in range(options.partitions // PARTITIONS_PER_TOPIC)]
    with Node(options.executable, options.folder / 'data', 'fencepost.durability=page-cache', f'fencepost.shutdown.timeout.ms={PATIENCE_S * 1000}') as node:
        node.start()
        before_kib = resident_kib(node)
        with crowd(node.connect, options.clients) as count:
            figures |= {'clients': count, 'kib_for_each_client': round((resident_kib(node) - before_kib) / count, 1)}
        with node.connect(PATIENCE_S) as client:
            for topic in topics:
                client.create_topic(topic, [[1]] * PARTITIONS_PER_TOPIC)
            write_to_each(client, topics)
        assert node.end(signal.SIGTERM, PATIENCE_S) == 0, node.tail()
        start_s(node, 0)
        figures['start_unchanged_s'] = start_s(node, options.sync_ms)
        with node.connect(PATIENCE_S) as client:
            write_to_each(client, topics)
        figures['start_all_written_s'] = start_s(node, options.sync_ms)
        with node.connect(PATIENCE_S) as client:
            assert client.list_offset(topics[-1]) == 2
    print(json.dumps(figures))


if __name__ == '__main__':
    main()
