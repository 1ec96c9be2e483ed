"""Times scrapes of a broker with many partitions, and what they cost a producer."""
import multiprocessing
import statistics
import time
import urllib.request

import kprobe as k
import pytest
from fencepost_harness.process import new_port

TOPIC_PARTITIONS, SCRAPES = 100, 7
SCRAPE_MAX_MS = 2000


def scrape(target):
    """The median milliseconds of scrapes without a pause, and the series and bytes of a page."""
    took_ms = []
    for _ in range(SCRAPES):
        began = time.monotonic()
        with urllib.request.urlopen(f'http://{target}/metrics') as answer:
            page = answer.read()
        took_ms.append(1000 * (time.monotonic() - began))
    return statistics.median(took_ms), page.count(b'\n') - page.count(b'\n#') - 1, len(page)


def produce(probe, is_done):
    """The 99th percentile and the maximum of the milliseconds that a Produce takes."""
    took_ms, batch = [], k.batch([b'v'])
    while len(took_ms) < 200 or not is_done():
        began = time.monotonic()
        assert probe.produce('orders-0', batch)[0] == 'NONE'
        took_ms.append(1000 * (time.monotonic() - began))
        time.sleep(0.001)
    return f'p99 {statistics.quantiles(took_ms, n=100)[-1]:.1f} ms, max {max(took_ms):.1f} ms'


@pytest.mark.check('scrape')
@pytest.mark.parametrize('detail', ['true', 'false'])
def test_a_scrape_of_many_partitions(lab, detail):
    partitions = lab.options.partitions or 10_000
    target = f'127.0.0.1:{new_port()}'
    probe = lab.broker(f'fencepost.metrics.listener={target}', f'fencepost.metrics.per.partition={detail}', 'fencepost.durability=page-cache').probe()
    for topic in range(partitions // TOPIC_PARTITIONS):
        probe.create_topic(f'orders-{topic}', TOPIC_PARTITIONS)
    probe.produce('orders-0', k.batch([b'creates the files']))
    # A worker that is not forked would import this module while the producer is timed.
    with multiprocessing.get_context('fork').Pool(1) as pool:
        alone, scraping = produce(probe, lambda: True), pool.apply_async(scrape, [target])
        beside, (took_ms, series, size) = produce(probe, scraping.ready), scraping.get()
    lab.note(f'{partitions} partitions, per partition {detail}: {series} series, {size / 1e6:.1f} MB in {took_ms:.0f} ms; '
             f'Produce alone: {alone}; during scrapes: {beside}')
    assert took_ms < SCRAPE_MAX_MS
