"""A raw producer that looks for each of its commits as soon as it has returned, so that the checker can tell whether it was visible."""
import functools
import itertools
import pathlib
import random
import threading

from fencepost_harness.client import GROUP, LATEST, Client, check
from fencepost_harness.cluster import Cluster
from fencepost_harness.session import TRANSACTION_TIMEOUT_MS, Producer
from fencepost_harness.waiting import WAIT_S, background

from .clients import PARTITIONS, History, now_us

# Nobody else writes there, so no other transaction holds readers back.
PROBED = 'probed'
NAME = 'prober'
# The default of fencepost.commit.visibility.timeout.ms. A commit that took longer promises nothing.
VISIBLE_WITHIN_MS = 1000
PAUSE_S = 0.3


class Prober:
    """Runs on a thread until `finish` or `close`. It retries as a client does, so any error that remains is the broker's fault."""

    def __init__(self, cluster: Cluster, folder: pathlib.Path) -> None:
        self.probed = 0
        # Apache Kafka confirms a commit before its markers, so only a stable offset must be up to date there.
        self._needs_stable = any(broker.is_java for broker in cluster.brokers)
        self._history = History(folder, NAME)
        self._history.add('init', transactional_id=NAME, timeout_ms=TRANSACTION_TIMEOUT_MS)
        self._producer = Producer(cluster, NAME)
        self._producer.retry_s = TRANSACTION_TIMEOUT_MS / 1000
        self._producer.backoff_s = 0.1
        self._history.add('initialized')
        self._stopping = threading.Event()
        self._running = background(self._run)

    def check_running(self) -> None:
        if self._running.done():
            raise RuntimeError('the prober has failed') from self._running.exception()

    def finish(self) -> None:
        self._stopping.set()
        self._running.result(WAIT_S)

    def close(self) -> None:
        self._stopping.set()
        self._producer.close()

    def _run(self) -> None:
        for number in itertools.count():
            if self._stopping.wait(PAUSE_S):
                return
            if self._commit(number) < VISIBLE_WITHIN_MS * 1000:
                # Only the first look comes right after the commit, so each has its turn.
                looks = [*(functools.partial(self._look_at_partition, index) for index in PARTITIONS), functools.partial(self._look_at_group)]
                for look in random.sample(looks, len(looks)):
                    look()
                self.probed += 1

    def _commit(self, number: int) -> int:
        """Returns the microseconds that the commit itself took."""
        txn, note = f'{NAME}/{number}', self._history.add
        note('begin', txn=txn)
        for index in PARTITIONS:
            note('send', partition=f'{PROBED}-{index}', value=txn, txn=txn)
            offset = self._producer.write(PROBED, txn.encode(), index)
            note('sent', partition=f'{PROBED}-{index}', value=txn, outcome='confirmed', offset=offset)
        note('offsets', txn=txn, group=NAME, partition=f'{PROBED}-0', offset=number)
        self._producer.commit_offset(NAME, PROBED, number)
        began_us = now_us()
        note('commit', txn=txn)
        self._producer.end()
        note('end', txn=txn, outcome='confirmed')
        return now_us() - began_us

    def _look_at_partition(self, index: int) -> None:
        self._producer.at_leader(PROBED, index, lambda leader: note_ends(self._history, leader, PROBED, index))

    def _look_at_group(self) -> None:
        # With `require_stable` the coordinator would have us retry, which hides a late marker.
        asked_us = now_us()
        offset = self._producer.at_coordinator(NAME, GROUP, lambda coordinator: coordinator.fetch_offset(NAME, PROBED, stable=self._needs_stable))
        self._history.add('position', group=NAME, partition=f'{PROBED}-0', asked_us=asked_us, offset=offset if offset >= 0 else None)


def note_ends(history: History, leader: Client, topic: str, index: int) -> int:
    """Returns the last stable offset. It notes the leader's epoch too, because that leader may have been deposed."""
    asked_us = now_us()
    wanted = [{'name': topic, 'partitions': [{'partition_index': index, 'timestamp': LATEST}]}]
    stable, high = (leader.call('ListOffsets', 5, replica_id=-1, isolation_level=level, topics=wanted).topics[0].partitions[0] for level in (1, 0))
    check(stable.error_code, high.error_code)
    history.add('ends', partition=f'{topic}-{index}', asked_us=asked_us, leader_epoch=stable.leader_epoch,
                last_stable_offset=stable.offset, high_watermark=high.offset)
    return int(stable.offset)
