"""Flips one bit in a log directory, and checks that the broker refuses it, reports it, repairs it, or is unaffected.

A broker writes plain records, transactions and committed offsets into two template directories: one left by a clean shutdown, one by
a kill. Each kind of file gets `--rounds` rounds, alternating between the templates. A round copies a template, flips a random bit, starts the
broker twice, and compares all that clients can see with the undamaged directory. It fails on a crash or hang, a refused startup that
changes files, data that is missing or different without a message, a truncation below the recovery point, or a second startup that
differs from the first. Known weaknesses are counted separately.

Each run has its own directory under TMPDIR (a tmpfs is fastest). If a round fails, the directory is kept.
`--scenario` takes one kind of file, or repeats a round: DIRECTORY/TEMPLATE/FILE:BYTE:BIT.
"""
import collections
import functools
import pathlib
import random
import re
import shutil
import signal
import struct
import tempfile
import time
import types

import kprobe as k
import pytest
from fencepost_harness import wire
from fencepost_harness.records import batches as whole_batches
from fencepost_harness.process import new_port

from . import broker as b
from .broker import GROUPS, PARTITIONS, TOPICS, TRANSACTIONAL_IDS, Broker, Failure, Refused, wanted

LOADED_S, FETCHES_MAX, CACHED_MAX = 3, 2_000, 512
EPOCHS_OF_A_RESTART = 2
RETRIES, RETRY_PAUSE_S = 20, 0.05
DATA = r'(plain|transactional)-\d+/'
ANY = r'(plain|transactional|__consumer_offsets|__transaction_state)-\d+/'
KINDS = {
    'data .log': DATA + r'\d+\.log', '.index': ANY + r'\d+\.index', '.timeindex': ANY + r'\d+\.timeindex', '.txnindex': ANY + r'\d+\.txnindex',
    '.snapshot': ANY + r'\d+\.snapshot', '.window': ANY + r'\d+\.window', 'leader-epoch-checkpoint': ANY + 'leader-epoch-checkpoint',
    'partition.metadata': ANY + r'partition\.metadata', 'recovery-point-offset-checkpoint': 'recovery-point-offset-checkpoint',
    'replication-offset-checkpoint': 'replication-offset-checkpoint', 'log-start-offset-checkpoint': 'log-start-offset-checkpoint',
    'cleaner-offset-checkpoint': 'cleaner-offset-checkpoint', 'meta.properties': r'meta\.properties',
    'copy of a checkpoint': r'.*-offset-checkpoint\.tmp', 'journal': r'fencepost\.journal',
    '.kafka_cleanshutdown': r'\.kafka_cleanshutdown', '__consumer_offsets .log': r'__consumer_offsets-\d+/\d+\.log',
    '__transaction_state .log': r'__transaction_state-\d+/\d+\.log', '__cluster_metadata .log': r'__cluster_metadata-0/\d+\.log',
    '__cluster_metadata .checkpoint': r'__cluster_metadata-0/.*\.checkpoint', 'quorum-state': '__cluster_metadata-0/quorum-state',
    '__cluster_metadata, others': r'__cluster_metadata-0/(.*index|.*\.snapshot|leader-epoch-checkpoint|partition\.metadata)',
}
OUTCOMES = ('refused', 'offline', 'coordinator unavailable', "reader's checksum", 'cut, warned', 'rebuilt, warned',
            'served, warned', 'served whole', 'known', 'FAIL')
# What a check of the broker cannot see, or not at a price that a start could pay.
KNOWN = {
    'epoch': 'the leader epoch of a batch changed to a value that is not above the current one; no checksum covers it',
    'cut': 'after a kill a batch looks torn, by zeros in its records or at its end, and is cut with a warning',
}
CUT, REBUILT = 'truncated the torn tail of a log', 'rebuilt files'
DAMAGED, GONE, OTHER_EPOCHS = 'a log is damaged', 'partitions are gone:', 'other leader epochs'


def make_template(options, name):
    data = options.directory / name
    shutil.rmtree(data, ignore_errors=True)
    broker = Broker(options, data)
    try:
        probe = broker.start()
        for topic in TOPICS:
            wanted(probe.create_topic(topic, PARTITIONS, internal_segment_bytes=b.SEGMENT_BYTES, index_interval_bytes=500), topic)
            if not probe.wait_topic(topic, PARTITIONS):
                raise Failure(f'{topic} has no leader')
        b.make_segments_small(options)
        b.write(probe, 0, 2)
        b.delete_records(options)
        # The second half has another leader epoch.
        broker.stop()
        probe = broker.start()
        b.write(probe, 1, 2)
        for topic in TOPICS:
            for partition in range(PARTITIONS):
                probe.wait_lso(topic, probe.hw(topic, partition), partition)
        b.leave_open(probe)
        view = look(probe, broker, None)
        broker.stop(signal.SIGTERM if name == 'clean' else signal.SIGKILL)
    finally:
        broker.kill()
    return view


# ---------------------------------------------------------------- what is read

@functools.cache
def encoded(build, *arguments):
    request = build(*arguments)
    return wire.encode(request, 1, 'damage'), request.header.get_response_class()


@functools.lru_cache(maxsize=CACHED_MAX)
def decoded(response_class, frame):
    return response_class.decode(frame, header=True)


def call(probe, build, *arguments):
    """The response to `build(*arguments)`. Most rounds exchange the same bytes, so encoding and decoding are cached."""
    frame, response_class = encoded(build, *arguments)
    return decoded(response_class, probe.conn.raw(frame))


def fetch_request(topic, partition, offset, isolation):
    F = k.FetchRequest
    part = F.FetchTopic.FetchPartition(partition=partition, current_leader_epoch=-1, fetch_offset=offset, last_fetched_epoch=-1,
                                       log_start_offset=-1, partition_max_bytes=1 << 20)
    return F[11](replica_id=-1, max_wait_ms=0, min_bytes=0, max_bytes=1 << 20, isolation_level=isolation, session_id=0,
                 session_epoch=-1, topics=[F.FetchTopic(topic=topic, partitions=[part])], forgotten_topics_data=[], rack_id='')


def fetch(probe, topic, partition, offset, isolation):
    """(error, end offset, aborted transactions, bytes of batches). The batches are not parsed here, as they may be damaged."""
    part = call(probe, fetch_request, topic, partition, offset, isolation).responses[0].partitions[0]
    aborted = sorted((int(a.producer_id), a.first_offset) for a in part.aborted_transactions or [])
    end = part.last_stable_offset if isolation == k.READ_COMMITTED else part.high_watermark
    return k.error_name(part.error_code), end, aborted, bytes(part.records or b'')


@functools.lru_cache(maxsize=CACHED_MAX)
def take(data, at):
    """Whole batches of an answer, as a client with check.crcs reads them: (batches, the next offset, what is wrong)."""
    pos, batches = 0, []
    while pos + 61 <= len(data):
        size, = struct.unpack_from('>i', data, pos + 8)
        end = pos + 12 + size
        if size < 49 or data[pos + 16] != 2:
            return batches, at, 'a batch with a wrong head'
        if end > len(data):
            break
        whole, = whole_batches(data[pos:end])
        if not whole.has_valid_crc():
            return batches, at, 'a wrong checksum'
        batch = k.described(whole)
        if batch['last'] >= at:
            batches.append(batch)
            at = batch['last'] + 1
        pos = end
    return batches, at, None


def read(probe, topic, partition, isolation):
    """Everything that one reader gets: records by offset, and how it ended."""
    at, records, gone, fetches = 0, [], collections.defaultdict(list), 0
    epochs, retries = [], 0
    while fetches < FETCHES_MAX:
        fetches += 1
        error, end, aborted, data = fetch(probe, topic, partition, at, isolation)
        if error == 'OFFSET_OUT_OF_RANGE' and not records:
            at += 1
            continue
        # Clients retry this. The read that first meets damage fails whole, and later ones get the batches before the damage.
        if error == 'KAFKA_STORAGE_ERROR' and retries < RETRIES:
            retries += 1
            time.sleep(RETRY_PAUSE_S)
            continue
        if error != 'NONE':
            return dict(records=records, epochs=epochs, end=f'error {error}', next=at)
        if at >= end:
            return dict(records=records, epochs=epochs, end='whole', next=at)
        batches, after, wrong = take(data, at)
        for pid, first in aborted:
            if first not in gone[pid]:
                gone[pid].append(first)
        for batch in batches:
            epochs.append(batch['leader_epoch'])
            firsts = gone[batch['pid']]
            is_aborted = isolation == k.READ_COMMITTED and any(first <= batch['base'] for first in firsts)
            if batch['control']:
                gone[batch['pid']] = [first for first in firsts if first > batch['base']]
                records.append((batch['base'], batch['marker'].encode()))
            elif not is_aborted:
                records += batch['records']
        if wrong or after == at:
            return dict(records=records, epochs=epochs, end=wrong or 'stuck', next=after)
        at = after
    return dict(records=records, epochs=epochs, end='stuck', next=at)


def leaders(probe):
    M = k.MetadataRequest
    answer = probe.conn.call(M[8](topics=[M.MetadataRequestTopic(name=name) for name in TOPICS], allow_auto_topic_creation=False,
                                  include_cluster_authorized_operations=False, include_topic_authorized_operations=False))
    return {(t.name, p.partition_index): p.leader_id for t in answer.topics for p in t.partitions}


def committed(probe, group):
    """(error, offset) of a group."""
    Request = k.OffsetFetchRequest
    answer = probe.conn.call(Request[7](group_id=group, require_stable=False, topics=[Request.OffsetFetchRequestTopic(name='plain', partition_indexes=[0])]))
    if answer.error_code or not answer.topics:
        return k.error_name(answer.error_code), -1
    part = answer.topics[0].partitions[0]
    return k.error_name(part.error_code), part.committed_offset


def coordinated(broker, step, expected):
    """What a coordinator answers, asked again while it may be loading; None when it is not available."""
    deadline = time.monotonic() + LOADED_S
    while True:
        answer = step()
        if answer[0] == 'NONE' and (expected is None or answer == expected):
            return answer
        if time.monotonic() > deadline or (answer[0] != 'NONE' and DAMAGED in broker.output()):
            return None if answer[0] in ('COORDINATOR_NOT_AVAILABLE', 'NOT_COORDINATOR', 'COORDINATOR_LOAD_IN_PROGRESS') else answer
        time.sleep(0.05)


def look(probe, broker, before):
    """Everything that clients can see."""
    view = dict(leaders=leaders(probe), logs={}, groups={}, transactions={})
    for (topic, partition), leader in view['leaders'].items():
        if leader >= 0:
            for isolation in (k.READ_UNCOMMITTED, k.READ_COMMITTED):
                view['logs'][topic, partition, isolation] = read(probe, topic, partition, isolation)
    for number in range(GROUPS):
        name = f'group-{number}'
        view['groups'][name] = coordinated(broker, lambda n=name: committed(probe, n), before and before['groups'][name])
    for name in (*(f'txn-{number}' for number in range(TRANSACTIONAL_IDS)), b.OPEN):
        def step(n=name):
            said = probe.describe_txn(n)
            return said['error'], said['state'], int(said['pid']), said['epoch']
        view['transactions'][name] = coordinated(broker, step, before and before['transactions'][name])
    return view


# ---------------------------------------------------------------- judging

def is_leader_epoch(path, byte):
    """Whether this byte of a file belongs to the leader epoch of a batch."""
    if path.suffix != '.log':
        return False
    position, data = 0, path.read_bytes()
    while (end := position + 12 + struct.unpack_from('>i', data, position + 8)[0]) <= byte:
        position = end
    return 12 <= byte - position < 16


def warned(said, topic, partition=None):
    """Whether the log says what was cut of a partition, with bytes, batches and offsets."""
    name = f'{topic}-' if partition is None else f'{topic}-{partition}'
    return any(CUT in line and name in line and all(word in line for word in ('bytes=', 'batches=', 'end_offset='))
               for line in said.splitlines())


def check_cuts(said, template):
    """Nothing may be cut below the recovery point that the template has noted."""
    lines = [line.split() for line in (template / 'recovery-point-offset-checkpoint').read_text().splitlines()[2:]]
    noted = {f'{topic}-{partition}': int(offset) for topic, partition, offset in lines}
    for line in said.splitlines():
        if CUT in line:
            name, end = re.search(r'partition=(\S+)', line)[1], int(re.search(r' end_offset=(\d+)', line)[1])
            if end < noted.get(name, 0):
                raise Failure(f'{name} was cut at {end}, below its recovery point {noted[name]}')


def differences(before, now, said):
    """Returns three lists of messages: reported losses, silent losses, and truncations with a warning."""
    told, silent, cut = [], [], []
    if now['leaders'].keys() != before['leaders'].keys():
        silent.append(f'{GONE} {sorted(before["leaders"].keys() - now["leaders"].keys())}')
    told += ['offline' for leader in now['leaders'].values() if leader < 0]
    for (topic, partition, isolation), log in now['logs'].items():
        old, what = before['logs'][topic, partition, isolation], f'{topic}-{partition}, isolation {isolation}'
        is_prefix = log['records'] == old['records'][:len(log['records'])]
        if log == old:
            continue
        if not is_prefix:
            at = next((i for i, (a, b) in enumerate(zip(log['records'], old['records'], strict=False)) if a != b), len(old['records']))
            silent.append(f'{what}: other records from offset {(log["records"] + old["records"])[at][0]} on')
        elif log['epochs'] != old['epochs'][:len(log['epochs'])]:
            is_possible = max(log['epochs']) <= max(old['epochs']) + EPOCHS_OF_A_RESTART
            silent.append(f'{what}: {OTHER_EPOCHS if is_possible else "a leader epoch above the current one"}')
        elif log['end'] == 'stuck':
            silent.append(f'{what}: a reader stands still at offset {log["next"]} and is not told')
        elif log['end'] != 'whole':
            told.append("reader's checksum")
        elif warned(said, topic, partition):
            cut.append(f'{what} ends at {log["next"]}, not at {old["next"]}')
        else:
            silent.append(f'{what} ends at {log["next"]}, not at {old["next"]}')
    for kind, topic in ('groups', '__consumer_offsets'), ('transactions', '__transaction_state'):
        for name, answer in now[kind].items():
            if answer is None:
                told.append('coordinator unavailable')
            elif answer != before[kind][name]:
                (cut if warned(said, topic) else silent).append(f'{name} is {answer}, not {before[kind][name]}')
    return told, silent, cut


def contents(directory):
    return {str(path.relative_to(directory)): path.read_bytes() for path in directory.rglob('*') if path.is_file() and path.name != '.lock'}


template_contents = functools.cache(contents)


def lay_out(directory, files):
    """Replaces `directory` with one that holds `files`."""
    shutil.rmtree(directory, ignore_errors=True)
    for parent in {name.rpartition('/')[0] for name in files}:
        (directory / parent).mkdir(parents=True, exist_ok=True)
    for name, content in files.items():
        with open(f'{directory}/{name}', 'wb', buffering=0) as file:
            file.write(content)


def refused_twice(broker, before, why):
    """A failed startup changes no file, and the next one fails too."""
    if contents(broker.data) != before:
        raise Failure(f'files were changed by a start that was refused: {why}')
    try:
        broker.start()
    except Refused as again:
        if str(again) == str(why):
            return 'refused', None, str(why)
        raise Failure(f'the second start says {again}, the first {why}') from None
    raise Failure(f'the second start is not refused, the first was: {why}')


def judge(options, template, name, byte, bit, before):
    """(outcome, weakness if it is a known one, what was seen) of one flip; raises Failure."""
    data = options.directory / 'round'
    files = dict(template_contents(options.directory / template))
    files[name] = bytearray(files[name])
    files[name][byte] ^= 1 << bit
    lay_out(data, files)
    broker = Broker(options, data)
    try:
        try:
            probe = broker.start()
        except Refused as why:
            return refused_twice(broker, files, why)
        view = look(probe, broker, before)
        broker.stop()
        said = broker.output()
        check_cuts(said, options.directory / template)
        told, silent, cut = differences(before, view, said)
        try:
            again = look(broker.start(), broker, view)
        except Refused as why:
            raise Failure(f'the second start is refused, the first was not: {why}') from None
        broker.stop()
        check_cuts(broker.output(), options.directory / template)
    except OSError as trouble:
        raise Failure(f'no answer: {trouble!r}') from trouble
    finally:
        broker.kill()
    # A format number that a flip has made is put right by a start that recovers, and not by one after a clean stop: then all is there again.
    if again not in (view, before):
        raise Failure('the second start differs from the first and from the original: ' + '; '.join(sum(differences(before, again, ''), [])))
    if silent:
        if is_leader_epoch(options.directory / template / name, byte) and all(one.endswith(OTHER_EPOCHS) for one in silent):
            return 'known', 'epoch', silent[0]
        raise Failure('; '.join(silent))
    if cut:
        if template == 'clean':
            raise Failure('cut after a clean stop: ' + '; '.join(cut))
        return 'known', 'cut', cut[0]
    for outcome in OUTCOMES[1:4]:
        if outcome in told:
            return outcome, None, said
    return 'cut, warned' if CUT in said else 'rebuilt, warned' if REBUILT in said else 'served, warned' if ' WARN ' in said else 'served whole', None, said


@functools.cache
def files_of_kind(root, kind):
    return sorted(name for name, content in template_contents(root).items() if content and re.fullmatch(KINDS[kind], name))


def choose(options, number):
    """(kind, template, file, byte, bit) of a round; kinds take turns, and the templates with every turn."""
    numbers, kinds = random.Random(f'{options.seed}-{number}'), options.kind or list(KINDS)
    kind, turn = kinds[number % len(kinds)], number // len(kinds)
    for template in (('clean', 'killed') if turn % 2 == 0 else ('killed', 'clean')):
        root = options.directory / template
        if names := files_of_kind(root, kind):
            name = numbers.choice(names)
            return kind, template, name, numbers.randrange((root / name).stat().st_size), numbers.randrange(8)
    raise Failure(f'no template has a file of the kind {kind}')


def table(counts, reasons):
    print('| ' + ' | '.join(('file', *OUTCOMES)) + ' |')
    print('|' + '---|' * (len(OUTCOMES) + 1))
    for kind in KINDS:
        if counts[kind]:
            print('| ' + ' | '.join((kind, *(str(counts[kind][outcome] or '') for outcome in OUTCOMES))) + ' |')
    for reason, count in reasons.items():
        print(f'known, {count} times: {reason}')


def templates(options):
    """What the undamaged directories show; they are made unless a replay finds them."""
    before = {}
    for name in ('clean', 'killed'):
        made = None if options.replay and (options.directory / name).exists() else make_template(options, name)
        data = options.directory / 'round'
        shutil.rmtree(data, ignore_errors=True)
        shutil.copytree(options.directory / name, data)
        broker = Broker(options, data)
        try:
            before[name] = look(broker.start(), broker, made)
            broker.stop()
        finally:
            broker.kill()
        if made and before[name] != made:
            raise Failure(f'{name}: without any damage a restart shows something else: {differences(made, before[name], "")}')
    return before


@pytest.mark.check('damage')
@pytest.mark.only_ours
def test_no_flipped_bit_goes_unnoticed(lab):
    scenario = lab.options.scenario
    replay = re.fullmatch(r'(.*)/((?:clean|killed)/.*:\d+:\d)', scenario or '')
    assert not scenario or replay or scenario in KINDS, f'the kinds of file are {list(KINDS)}'
    options = types.SimpleNamespace(executable=lab.executable, port=new_port(), rounds=lab.rounds(200), seed=lab.seed,
                                    kind=[scenario] if scenario in KINDS else None, replay=replay and replay[2],
                                    directory=pathlib.Path(replay[1] if replay else tempfile.mkdtemp(prefix='fencepost-damage-')))
    before = templates(options)
    counts, reasons = collections.defaultdict(collections.Counter), collections.Counter()
    for number in range(1 if options.replay else options.rounds * len(options.kind or KINDS)):
        if options.replay:
            place, byte, bit = options.replay.rsplit(':', 2)
            template, _, name = place.partition('/')
            kind, byte, bit = next(kind for kind, names in KINDS.items() if re.fullmatch(names, name)), int(byte), int(bit)
        else:
            kind, template, name, byte, bit = choose(options, number)
        place = f'{template}/{name}:{byte}:{bit}'
        try:
            outcome, weakness, seen = judge(options, template, name, byte, bit, before[template])
        except Failure as failure:
            outcome, weakness, seen = 'FAIL', None, ''
            print(f'round {number}: {place} (file, byte, bit): {failure}\n  again: --scenario "{options.directory}/{place}"', flush=True)
        counts[kind][outcome] += 1
        if outcome == 'known':
            reasons[KNOWN[weakness]] += 1
        if outcome == 'known' or options.replay:
            print(f'round {number}: {place}: {outcome}: {seen}', flush=True)
    table(counts, reasons)
    assert not any(count['FAIL'] for count in counts.values())
    lab.note(f'{sum(count.total() for count in counts.values())} flipped bits, seed {options.seed}')
    if not replay:
        shutil.rmtree(options.directory)
