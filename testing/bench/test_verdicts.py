"""What the benchmarks make of their measurements. `cargo xtask bench counts` runs these tests."""
import collections
import platform
from unittest import mock

import pytest
from fencepost_bench import counts, everyday_page, failover_page, in_memory, limits, machine, memory, page, results, sustained, table, terminal, ticker, warming
from fencepost_bench.lab import Lab
from fencepost_bench.link import Link
from fencepost_bench.rows import BY_NAME, IN_README, ROWS

LIMITS = {'round_trip_us': 10, 'sync_us': 240, 'socket_mb_s': 4000, 'file_mb_s': 2000}


def part(**sides):
    return {'samples': sides, 'errors': {}, 'foreign_share': 0.01}


def rounds(*rates):
    return [{'operations_per_second': rate, 'megabytes_per_second': rate / 10, 'broker_cpu_us': 5, 'peak_mib': 20} for rate in rates]


@pytest.fixture
def found():
    parts = {row.name: part(fencepost=rounds(3000, 2000, 1000), kafka=rounds(500), earlier=rounds(777)) for row in ROWS}
    parts['limits'] = part(fencepost=[LIMITS])
    parts['start'] = part(fencepost=[{'commit_ms': 47}], kafka=[{'commit_ms': 4166}])
    return {'machine': 'a machine', 'cores': 2, 'kafka_version': '4.4.0', 'method': {'rounds': 3, 'seconds': 2, 'kafka_warm_up_s': 60}, 'parts': parts}


def pages(found):
    return page.summary(found) + page.all_rows(found)


def test_the_page_has_medians_ratios_and_losses_but_not_the_earlier_build(found):
    found['parts']['fetch']['samples']['kafka'] = rounds(4000)
    text = pages(found)
    assert '| 2,000 ±50% | 500 | 4.0 | 4% |' in text
    assert '| 200 MB/s ±50% | 400 MB/s | 0.50 |' in text
    assert 'Kafka is faster in these cases: - Reading a backlog: 2 consumers, 1 MiB in each Fetch (`fetch`).' in ' '.join(text.split())
    assert '777' not in text and '777' in terminal.table(found)
    assert 'verdict' not in text and 'incomplete' not in text


def test_a_busy_machine_and_a_failed_row_are_not_hidden(found):
    found['parts']['small']['foreign_share'] = 0.3
    found['parts']['bulk']['errors']['earlier'] = 'too old'
    found['parts']['fetch']['errors']['kafka'] = 'died'
    del found['parts']['fetch']['samples']['kafka']
    del found['parts']['start']
    assert results.disturbed(found) == ['small']
    assert results.incomplete(found) == ['start', 'fetch']
    text = pages(found)
    assert 'no verdict:** `small`' in text and 'incomplete:** `start`, `fetch`' in text


def test_a_process_that_ends_counts_only_with_its_new_work():
    before = {1: machine.Ticks(5, 0), 2: machine.Ticks(900, 100)}
    assert machine.ticks_between(before, {1: machine.Ticks(6, 1020), 3: machine.Ticks(300, 0)}) == 321
    assert machine.ticks_between(before, {1: machine.Ticks(6, 0)}) == 1


def test_the_everyday_rows_come_first_with_both_durabilities_and_the_library(found):
    sides = {'kafka': (1000, 2), 'fencepost': (1250, 0.5), 'fencepost-fsync': (900, 0.7), 'earlier-fsync': (1000, 1)}
    found['parts']['gzip'] = part(**{side: [{'records_per_second': rate, 'record_cpu_us': us, 'library_us': 0.3}] for side, (rate, us) in sides.items()})
    found['parts']['gzip']['samples']['fencepost'][0].update(producer_limit=1400, syncing_limit=1100)
    text = ' '.join(pages(found).split())
    assert text.index('| 1,000 | 900 | 0.90 | 1,100 | 1,250 | 1.25 | 1,400 |') < text.index('| 2.0 | 0.70 | 0.35 | 0.50 | 0.25 | 0.30 |')
    assert text.index('| 2.0 | 0.70 |') < text.index('`txn-1`')
    assert 'Everyday loads, in which only Fencepost waits for the disk: `gzip`.' in text
    assert terminal.slower(found) == ['gzip-fsync (0.90)']


def test_the_page_explains_a_faster_rate_with_syncs_only_if_there_is_one(found):
    assert 'ahead of `txn-64`' not in pages(found)
    found['parts']['fsync-txn-64']['samples']['fencepost'] = rounds(2100)
    assert 'ahead of `txn-64`' in pages(found)


def test_the_readme_has_the_rate_of_the_default_durability(found):
    found['parts']['lz4']['samples']['fencepost-fsync'] = [{'records_per_second': 268_000}]
    readme = everyday_page.with_figures('<!-- figures: begin -->\n<!-- figures: end -->', found)
    assert 'records a second | 268,000 |' in readme.split('|---|---:|---:|')[1].strip().splitlines()[0]


def test_the_readme_has_ranges_and_no_kafka_that_is_still_warming(found):
    marks = '<!-- figures: begin -->\n<!-- figures: end -->'
    assert {name for _, name, *_ in everyday_page.HEADLINES} == {*IN_README, results.START}
    assert '| 2,000 (1,000–3,000) | 500 |' in everyday_page.with_figures(marks, found)
    for name in ('fsync-java-txn', 'small'):
        found['parts'][name]['warm_up'] = {'seconds': 9, 'is_steady': False}
    assert results.incomplete(found) == ['fsync-java-txn'] and not results.failed(found)
    assert '| 2,000 (1,000–3,000) | – |' in everyday_page.with_figures(marks, found)


def test_the_page_has_the_cost_of_a_visible_commit_and_the_losses_at_a_distance(found):
    found['parts']['rtt20-visible'] = part(fencepost=[{'p50_us': 167e3, 'commit_us': 83e3}], kafka=[{'p50_us': 185e3, 'commit_us': 43e3}])
    found['parts']['rtt20-txn-12'] = part(fencepost=[{'p50_us': 233e3, 'round_trips': 11.6}], kafka=[{'p50_us': 200e3, 'round_trips': 10}])
    text = ' '.join(pages(found).split())
    assert '| `rtt20-visible` | 40 ms later | 18 ms sooner |' in text and 'its commit call returns sooner' in text
    assert '| 233 | 200 | 0.86 | 11.6 / 10.0 |' in text and '- Transactions: 12 producers, with round trips of 20 ms (`rtt20-txn-12`).' in text


def test_a_row_that_can_have_no_delay_says_why_and_starts_nothing():
    lab = mock.Mock()
    lab.loads.link = Link()
    with mock.patch('fencepost_bench.link.NetworkNamespace', side_effect=PermissionError), lab.loads.link.opened():
        assert 'needs root' in table.Run(lab, table.FULL).measure('rtt2-txn')['errors']['fencepost']
    lab.brokers.assert_not_called()


def test_the_rows_with_a_delay_share_their_warm_ups_on_loopback(tmp_path):
    lab = Lab({}, tmp_path, mock.Mock(), mock.Mock(), 80, ['rtt2-txn'])
    lab.running['kafka'] = (BY_NAME['replicated-txn'].setup, mock.Mock(), mock.Mock())
    with mock.patch.object(warming, 'warm') as warm:
        for name in ('rtt0-txn', 'rtt2-txn', 'rtt2-bulk', 'rtt20-txn-64', 'rtt20-bulk'):
            lab.warm_kafka(BY_NAME[name])
    assert [(call.args[1].round_trip_ms, call.args[3]) for call in warm.call_args_list] == [(0, 800), (0, 60)]


def warmed(slices, bound_s):
    spent = []

    def run(seconds):
        spent.append(seconds)
        return warming.Slice(*slices[len(spent) - 1])
    return warming.until_steady(run, bound_s, lambda: sum(spent))


def test_kafka_is_warm_when_its_cost_is_level_and_its_compilers_rest():
    slices = [(900, 0.5), (900, 0.5), (500, 0.05), (495, 0.05), (510, 0.05)]
    assert warmed(slices, 60) == {'seconds': 5, 'is_steady': True}
    assert warmed(slices, 4) == {'seconds': 4, 'is_steady': False}
    assert not warming.is_steady([warming.Slice(900, 0.5)] * 3)


@pytest.mark.parametrize('costs', [(500, 900), (900, 500, 700), (500, 700, 400), (500, 490, 480)])
def test_one_rise_or_a_slow_fall_is_not_warm(costs):
    assert not warming.is_steady([warming.Slice(cost, 0) for cost in costs])


@pytest.mark.parametrize('name', ['latency', 'rdkafka-copy', 'sustained'])
def test_each_side_goes_first_once(name):
    lab = mock.Mock(executables=dict.fromkeys('abc'), brokers=lambda side, _: mock.Mock(side=side))
    table.Run(lab, table.FULL).measure(name)
    assert ''.join(call.args[1].side for call in lab.loads.sample.call_args_list) == 'abcbcacab'


def test_a_stall_in_one_round_shows_in_the_tails(found):
    found['parts']['latency'] = part(fencepost=[{'p50_us': 1000 * ms, 'p99_us': 2000 * ms, 'p999_us': 3000 * ms} for ms in (1, 20, 2)])
    assert '| 2.0 / – | 4.0 / – | 40 / – | 6.0 / – | 60 / – |' in pages(found)


@pytest.mark.parametrize(('controller', 'limit', 'usage', 'unlimited'), [
    ('', 'memory.max', 'memory.current', 'max'), ('memory', 'memory.limit_in_bytes', 'memory.usage_in_bytes', 2 ** 63)])
def test_the_limit_of_an_outer_cgroup_caps_the_touched_memory(tmp_path, controller, limit, usage, unlimited):
    def write(folder, files):
        (tmp_path / folder).mkdir(parents=True, exist_ok=True)
        for name, content in files.items():
            (tmp_path / folder / name).write_text(f'{content}\n')
    write('proc/self', {'../meminfo': 'MemFree: 1 kB\nMemAvailable: 8 kB', 'cgroup': f'1:cpu:/\n0:{controller}:/outer/own'})
    write(f'sys/fs/cgroup/{controller}/outer/own', {limit: unlimited, usage: 1, 'memory.stat': 'inactive_file 0'})
    assert memory.available_bytes(tmp_path) == 8192
    write(f'sys/fs/cgroup/{controller}/outer', {limit: 5000, usage: 3000, 'memory.stat': 'inactive_file 100'})
    assert memory.available_bytes(tmp_path) == 2100


def test_the_page_says_where_the_warm_up_hit_its_bound(found):
    assert 'No row hit the bound' in ' '.join(pages(found).split())
    found['parts']['small']['warm_up'] = {'seconds': 9, 'is_steady': False}
    assert '| `small` † |' in pages(found) and '† Kafka was still' in pages(found)


def test_a_higher_latency_and_a_lower_rate_are_both_slower(found):
    assert terminal.slower(found) == []
    found['parts']['latency'] = part(fencepost=[{'p50_us': 2000}], kafka=[{'p50_us': 1000}], earlier=[{'p50_us': 500}])
    found['parts']['small']['samples']['earlier'] = rounds(2500)
    assert terminal.slower(found) == ['small (0.80, but the rounds overlap)', 'latency (0.25)']
    assert 'Kafka is faster in these cases: - The latency of transactions at a fixed rate: One node (`latency`).' in ' '.join(pages(found).split())


def test_a_loss_in_any_row_can_be_said_in_words(found):
    assert set(page.ACTIVITIES) == {row.mode for row in ROWS}
    found['parts']['catch-up']['samples']['kafka'] = rounds(4000)
    assert '(benchmarks.md#the-disk)' in page.summary(found)


def test_the_consumer_skips_a_partial_batch_and_notices_a_gap():
    first, second = (sustained.HEADER.pack(offset, 88, 4).ljust(100) for offset in (10, 15))
    assert sustained.skip_batches(first + second[:-1], 10) == (15, 100)
    with pytest.raises(AssertionError):
        sustained.skip_batches(second, 10)


def test_a_log_that_grows_with_the_work_misses_its_target():
    runs = [{'cleaner': cleaner, 'count': 9, 'start_ms': 1, '__consumer_offsets': {'bytes': size, 'records': 1},
             '__transaction_state': {'bytes': 7, 'records': 2}} for cleaner, size in ((False, 1), (True, 100), (False, 1), (True, 1000))]
    assert list(in_memory.compaction(runs).values()) == [False, True]


def test_each_target_of_the_metadata_log_can_be_missed():
    good = {'count': 1000, 'topics': 100, 'changes_s': 1, 'bytes_max': 200e6, 'bytes': 7, 'start_ms': 999}
    for at, change in enumerate(({'bytes_max': 201e6}, {'start_ms': 1000}, {'changes_s': 2.1})):
        assert list(in_memory.metadata([good, good | change]).values()) == [index != at for index in range(3)]


def test_only_the_marked_paragraph_of_the_readme_changes(found):
    readme = everyday_page.with_figures('a\n<!-- figures: begin -->\nstale\n<!-- figures: end -->\nb\n', found)
    assert readme.startswith('a\n<!-- figures: begin -->\n\n| On 2 cores') and readme.endswith('\n\n<!-- figures: end -->\nb\n')
    assert 'stale' not in readme and '| 47 | 4,170 |' in readme
    with pytest.raises(AssertionError, match='figures: begin'):
        everyday_page.with_figures('no markers', found)


def test_one_durable_producer_waits_for_the_disk_and_many_for_the_processors():
    assert limits.operations_per_second(BY_NAME['fsync-txn-1'], LIMITS, 2) == pytest.approx(2000, rel=0.01)
    assert limits.operations_per_second(BY_NAME['fsync-txn-64'], LIMITS, 2) == pytest.approx(100_000, rel=0.01)


def test_waiting_and_waking_are_not_counted():
    trace = '''SYSCALL[9,4](228) sys_clock_gettime( 1, 0x511b2a0 )[sync] --> Success(0x0)
SYSCALL[9,3](20) sys_writev ( 22, 0x4f26458, 2 ) --> [async] ...
SYSCALL[9,3](20) ... [async] --> Success(0x45)
SYSCALL[9,3](45) sys_recvfrom ( 22, 0xc004ac6, 46, 0, 0x0, 0x0 ) --> [async] ...
SYSCALL[9,4](45) sys_recvfrom ( 23, 0xc004ac6, 46, 0, 0x0, 0x0 ) --> [async] ...
SYSCALL[9,3](45) ... [async] --> Failure(0xb)
SYSCALL[9,4](45) ... [async] --> Success(0x2e)
SYSCALL[9,6](75) sys_fdatasync ( 24 ) --> [async] ...
SYSCALL[9,3](1) sys_write ( 12, 0x4f1b3f0, 8 ) --> [async] ...
SYSCALL[9,3](1) sys_write ( 12, 0x4f1b3f0, 88 ) --> [async] ...
'''
    profile = 'cfn=__rustc::__rust_alloc\ncalls=3 0\ncfn=__rustc::__rust_dealloc\ncalls=9 0\ncfn=__rustc::__rust_realloc\ncalls=2 0\ntotals: 70\n'
    totals = counts.totals(counts.OPERATIONS[0], trace, profile)
    assert [totals[name] for name in counts.MARGINS] == [1, 4, 5, 70]


def test_background_work_in_either_run_drops_out():
    short = [collections.Counter(syncs=count) for count in (30, 4)]
    long = [collections.Counter(syncs=count) for count in (24, 50)]
    assert counts.difference(short, long, 10) == {'syncs': 2}


class BusyBroker(counts.Counted):
    """A broker on a simulated clock. An operation takes a second and one write. It also calls statfs each second, and closes a connection late."""

    def __init__(self, folder, close_delays_s):
        self.now = 0
        self.close_delays_s = iter(close_delays_s)
        self.calls = [(second + 0.5, 'statfs') for second in range(100)]
        super().__init__(None, None, folder)

    def sleep(self, seconds):
        self.now += seconds

    def serve(self, _client, _node, _arguments, operations):
        self.now += operations
        self.calls += [(self.now, 'pwritev')] * operations + [(self.now + next(self.close_delays_s), 'close')]

    def _sockets(self):
        return {at for at, name in self.calls if name == 'close' and at > self.now}

    def _command(self, _word):
        (self.folder / 'trace').write_text(''.join(f'SYSCALL[1,1](1) sys_{name} ( 3 )\n' for at, name in sorted(self.calls) if at <= self.now))

    def profile(self):
        return 'totals: 1'


@pytest.mark.parametrize('close_delays_s', [(0, 0, 0), (0.1, 0, 0), (0, 0.1, 0), (0, 0, 0.1)])
def test_periodic_work_and_late_closes_drop_out(monkeypatch, tmp_path, close_delays_s):
    broker = BusyBroker(tmp_path, close_delays_s)
    broker.dumped_at = broker.now
    monkeypatch.setattr('time.monotonic', lambda: broker.now)
    monkeypatch.setattr('time.sleep', broker.sleep)
    monkeypatch.setattr(counts, 'repeat', broker.serve)
    assert next(broker.attempts(counts.Operation('Produce', 'fsync', '', 8)))[counts.SYSTEM_CALLS] == 1


def test_a_failure_names_the_count(monkeypatch):
    monkeypatch.setattr(platform, 'machine', lambda: counts.ARCHITECTURE)
    operation = counts.OPERATIONS[0]
    usual = {'syncs': 2, 'system calls': 10, 'allocations': 50, 'instructions': 1000}
    budgets = {operation.name: counts.budget(operation, usual)}
    assert counts.faults(operation, usual, budgets) == []
    for name, count in usual.items():
        for wrong in (count * 1.5, 0):
            [fault] = counts.faults(operation, usual | {name: wrong}, budgets)
            assert name in fault and operation.name in fault


def test_a_pause_counts_from_the_last_commit_before_the_fault():
    commits = list(enumerate([0, 20, 21, 30, 31]))
    assert ticker.longest_pause_s(commits, 22) == 9


def test_the_failover_page_shows_ranges_losses_and_a_busy_machine():
    parts = {'fencepost': {'kill-java': [0.3, 2.5, 0.4], 'default-commit': [3], 'lost': [0]}, 'kafka': {'kill-java': [9.8], 'default-commit': [2]},
             'cost': {'txn-1-default-operations_per_second': [900], 'txn-1-off-operations_per_second': [1000]}}
    found = {'machine': 'a machine', 'kafka_version': '4.4.0', 'rounds': 3, 'kafka_warm_up_s': 60, 'parts': parts, 'foreign_shares': {'kafka': 0.01}}
    text = failover_page.text(found)
    for cells in ('| 0.40 (0.30–2.5) | 9.8 |', '| 3.0 | **2.0** |', 'lack | 0 | – |', '1 producer | 0.90 | no |'):
        assert cells in text
    assert 'no verdict' not in text and 'no verdict' in failover_page.text(found | {'foreign_shares': {'kafka': 0.3}})
