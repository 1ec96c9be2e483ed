"""Share groups at the partition's leader: sessions, acquiring, acknowledging, transactions and dead letters."""
from _groups import poll
from _share import ACCEPT, ACKNOWLEDGED, ARCHIVED, ARCHIVING, AVAILABLE, CLOSE, GAP, RECORD_LIMIT, REJECT, RELEASE, RENEW, SHORT_MS, UNKNOWN_ID, Queue, brief
from _vis import delete_records, now, recover, settle
from scenario import scenario

RENEWAL = {'is_renew_ack': True, 'max_wait_ms': 0, 'min_bytes': 0, 'max_bytes': 0, 'max_records': 0}
# The connection times out first.
ENDLESS_MS = 60_000
COMMITTED = {'share_isolation_level': 'read_committed'}


@scenario('share-session-epochs', 'fetches and acknowledgements count one epoch')
def _(r):
    q = Queue(r)
    q.produce(4)
    a = q.consumer()
    for label, fields in {'null group': {'group_id': None}, 'no member': {'member_id': ''}, 'long member': {'member_id': 'm' * 37},
                          'no session': {'epoch': 1}, 'closing no session': {'epoch': CLOSE}}.items():
        a.peeks(f'fetch, {label}', **fields)
        a.answers(f'acknowledge, {label}', **fields)
    a.answers('acknowledge at epoch 0')
    a.peeks('opening with acknowledgements', (0, 0, ACCEPT))
    a.takes('open')
    for epoch in (2, -2):
        a.peeks(f'fetch at {epoch}', epoch=epoch)
        a.answers(f'acknowledge at {epoch}', (0, 0, ACCEPT), epoch=epoch)
    a.answers('acknowledge at 1', (0, 0, ACCEPT))
    a.peeks('fetch at 2 now')
    a.peeks('open again', epoch=0)
    a.answers('the locks are kept', (1, 1, ACCEPT))
    q.produce(1)
    a.peeks('close', (2, 2, ACCEPT), epoch=CLOSE)
    a.peeks('closed', epoch=3)
    poll(q.stored, lambda stored: stored[1])
    r.note('the rest is released', q.consumer('b').collect(4))


@scenario('share-session-fields', 'whole responses, in both versions')
def _(r):
    q = Queue(r)
    q.load()
    for version in (1, 2):
        a = q.consumer(f'v{version}')
        a.version = version
        q.note(f'v{version} empty', a.fetch(max_wait_ms=SHORT_MS))
        q.produce(1)
        q.note(f'v{version} fetch', a.fetch())
        q.note(f'v{version} acknowledge', a.acknowledge((version - 1, version - 1, ACCEPT)))
        q.note(f'v{version} refused fetch', a.fetch(epoch=9))
        q.note(f'v{version} refused acknowledge', a.acknowledge(epoch=9))


@scenario('share-session-partitions', 'partitions join a session and are forgotten')
def _(r):
    q = Queue(r, 2)
    q.load(2)
    a, b = q.consumer('a'), q.consumer('b')
    a.peeks('the first response names all', partitions=(0, 1))
    a.peeks('a later one does not', partitions=())
    q.produce(2, partition=1)
    a.takes('records of an unnamed partition', partitions=())
    a.peeks('forget it', partitions=(), forgotten_topics_data=[{'topic_id': q.id, 'partitions': [1]}])
    b.peeks('nothing is released', partitions=(1,))
    q.produce(2, partition=1)
    a.peeks('nothing more comes', partitions=())
    a.answers('it can be acknowledged', (0, 1, ACCEPT), partitions=(1,))
    a.takes('named again', partitions=(1,))


@scenario('share-session-connection', "the loss of a session's connection releases its records, unless the session was replaced")
def _(r):
    q = Queue(r)
    q.produce(3)
    old, new, b = q.consumer('a'), q.consumer('a'), q.consumer('b')
    old.takes('a')
    new.peeks('a on another connection')
    old.connection.close()
    b.takes('b', max_wait_ms=200)
    new.answers('the new session lives', (0, 0, ACCEPT))
    new.connection.close()
    r.note('released', b.collect(2))
    q.consumer('a').peeks('the session is gone', epoch=2)


@scenario('share-fetch-errors', 'unknown topics, partitions and share partitions')
def _(r):
    q = Queue(r, start=None)
    q.produce(1)
    q.consumer('a').fails('no state')
    q.consumer('b').fails('an unknown partition', partitions=(7,))
    c = q.consumer('c')
    c.topic_id = UNKNOWN_ID
    c.fails('an unknown topic')
    c.answers('acknowledging there', (0, 0, ACCEPT))
    d = q.consumer('d')
    d.peeks('no partitions', partitions=())
    d.answers('acknowledging in an unknown partition', (0, 0, ACCEPT), partitions=(7,))
    q.alter({0: 0})
    d.answers('acknowledging in one that is not loaded', (0, 0, ACCEPT))
    d.takes('it has state now')


@scenario('share-acquire-modes', 'whole batches, or at most max_records')
def _(r):
    q = Queue(r)
    q.produce(*[10] * 9)
    a, b = q.consumer('a'), q.consumer('b')
    a.takes('15 are rounded up', max_records=15)
    a.takes('ranges of batch_size', max_records=40, batch_size=15)
    a.takes('no records', max_records=0)
    a.takes('no bytes', max_bytes=0)
    a.takes('one byte', max_bytes=1)
    a.takes('exactly 3', max_records=3, share_acquire_mode=RECORD_LIMIT)
    b.takes('the next 4', max_records=4, share_acquire_mode=RECORD_LIMIT)
    b.takes('the rest of that batch', max_records=1)
    a.answers('release', (0, 19, RELEASE))
    b.takes('the lowest go first', max_records=1, share_acquire_mode=RECORD_LIMIT)


@scenario('share-acquire-window', 'one unanswered record at the start offset stops new deliveries')
def _(r):
    q = Queue(r, share_partition_max_record_locks=100)
    q.produce(*[30] * 6)
    a = q.consumer()
    a.takes('a batch overshoots the window')
    a.answers('all but the first', (1, 119, ACCEPT))
    a.peeks('full')
    a.answers('release', (0, 0, RELEASE))
    a.takes('redelivery goes on')
    a.takes('the window moves', (0, 0, ACCEPT))


@scenario('share-acquire-waits', 'new records and a commit each end the wait of a fetch')
def _(r):
    q = Queue(r, **COMMITTED)
    a = q.consumer()
    a.begin_fetch(max_wait_ms=ENDLESS_MS)
    q.produce(2)
    r.note('new records', brief(a.receive('ShareFetch')))
    end = q.begin(2)
    a.begin_fetch(max_wait_ms=ENDLESS_MS)
    end(True)
    r.note('committed records', brief(a.receive('ShareFetch')))
    q.produce(1)
    a.takes('fewer than min_bytes come when the wait ends', min_bytes=10_000, max_wait_ms=100)


@scenario('share-acquire-failing', 'records that keep failing are split up, and archived at the delivery limit')
def _(r):
    q = Queue(r)
    q.produce(8)
    a = q.consumer()
    for attempt in range(1, 30):
        ranges = [tuple(one.values()) for one in a.fetch()['responses'][0]['partitions'][0]['acquired_records']]
        r.note(f'fetch {attempt}', ' '.join(f'{offset}x{count}' for first, last, count in ranges for offset in range(first, last + 1)))
        a.acknowledge(*((first, last, RELEASE) for first, last, _ in ranges))
        if not q.lag():
            break
    q.note('stored', q.stored())


@scenario('share-acknowledge-types', 'what each type of acknowledgement stores')
def _(r):
    q = Queue(r)
    q.produce(8)
    a = q.consumer()
    a.takes('fetch')
    q.note('a delivery is not stored', q.stored())
    a.answers('one type for each offset', (1, 5, ACCEPT, RELEASE, REJECT, ACCEPT, GAP))
    q.note('stored', q.stored())
    a.takes('with a fetch', (6, 7, ACCEPT))
    a.answers('the first', (0, 0, ACCEPT))
    q.note('the start offset stops at a held record', q.stored())
    a.answers('the last', (2, 2, ACCEPT))
    q.note('finished', q.stored())


@scenario('share-acknowledge-errors', "a partition's acknowledgements take effect all or none")
def _(r):
    q = Queue(r)
    q.produce(5, 5)
    a, b = q.consumer('a'), q.consumer('b')
    a.takes('a', max_records=5)
    b.takes('b')
    for label, ranges in {'first above last': [(3, 2, ACCEPT)], 'out of order': [(3, 4, ACCEPT), (0, 1, ACCEPT)], 'no type': [(0, 1)],
                          'overlapping': [(0, 3, ACCEPT), (2, 4, ACCEPT)], 'too few types': [(0, 2, ACCEPT, ACCEPT)], 'type 5': [(0, 0, 5)],
                          'type -1': [(0, 0, -1)], 'renew without the flag': [(0, 0, RENEW)], 'beyond the window': [(0, 1, ACCEPT), (20, 21, ACCEPT)],
                          'a huge range': [(0, 2**63 - 1, ACCEPT)], "another member's": [(0, 1, ACCEPT), (5, 5, ACCEPT)]}.items():
        a.answers(label, *ranges)
    a.peeks('in a fetch', (5, 5, ACCEPT))
    a.peeks('malformed in a fetch', (3, 2, ACCEPT))
    q.note('nothing is stored', q.stored())
    a.answers('accept', (1, 4, ACCEPT))
    a.answers('repeated', (1, 4, ACCEPT))
    a.answers('the first', (0, 0, ACCEPT))
    b.answers('below the start offset', (0, 4, REJECT))
    b.answers('partly below', (3, 9, ACCEPT))
    b.answers('an empty window', (10, 10, ACCEPT))


@scenario('share-renew', 'renewals in both requests')
def _(r):
    q = Queue(r)
    q.produce(4)
    a = q.consumer()
    a.takes('fetch')
    q.produce(1)
    a.answers('renew', (0, 3, RENEW), is_renew_ack=True)
    a.takes('a renewing fetch acquires nothing', (0, 1, RENEW, ACCEPT), **RENEWAL)
    q.note('a renewal is not stored', q.stored())
    a.answers('a finished record', (1, 1, RENEW), is_renew_ack=True)
    q.configure(share_renew_acknowledge_enable='false')
    a.answers('switched off', (0, 0, RENEW), is_renew_ack=True)
    a.version = 1
    a.answers('version 1', (0, 0, RENEW))
    for field in ('max_wait_ms', 'min_bytes', 'max_bytes', 'max_records'):
        other = q.consumer(field)
        other.fetch(max_records=0)
        other.takes(f'with {field}', **RENEWAL | {field: 1})


@scenario('share-lock-expiry', 'a record goes to another member when its lock runs out')
def _(r):
    q = Queue(r, share_record_lock_duration_ms=1000)
    q.produce(2)
    a, b = q.consumer('a'), q.consumer('b')
    a.takes('a')
    q.configure(share_record_lock_duration_ms=30_000)
    b.takes('b')
    a.answers('a is late', (0, 1, ACCEPT))
    b.answers('b accepts one', (1, 1, ACCEPT))
    q.note('stored', poll(q.stored, lambda stored: len(stored[1]) == 2))


@scenario('share-start-offset', 'share.auto.offset.reset, and a log start that passes the start offset')
def _(r):
    for name, policy in (('first', 'earliest'), ('hour', 'by_duration:PT1H')):
        q = Queue(r, start=None, name=name, share_auto_offset_reset=policy)
        q.produce(2, 2, timestamp=now() - 7_200_000)
        delete_records(r, q.topic, 2)
        q.join()
        a = q.consumer()
        (a.takes if policy == 'earliest' else a.fails)(f'{policy}, old records')
        q.produce(2)
        a.takes(f'{policy}, young records')
    a.answers('release', (4, 5, RELEASE))
    q.produce(2, 2)
    delete_records(r, q.topic, 8)
    r.note('after DeleteRecords', a.collect(9) or a.collect(9))


@scenario('share-load', 'a leader goes on from stored ranges, and takes the holes between them for undelivered')
def _(r):
    q = Queue(r)
    q.produce(4, 4, 4)
    q.write((0, 1, ACKNOWLEDGED, 1), (4, 4, AVAILABLE, 1), (5, 5, ARCHIVED, 1), (8, 9, ACKNOWLEDGED, 2), state_epoch=q.summary()['state_epoch'],
            delivery_complete_count=5)
    r.note('delivered', q.consumer().collect(11))
    q.note('stored', q.stored())
    r.note('lag', q.lag())


@scenario('share-fenced-leader', 'a leader whose write is fenced confirms nothing')
def _(r):
    q = Queue(r)
    q.produce(2)
    a = q.consumer()
    a.takes('fetch')
    q.state('ReadShareGroupState', leader_epoch=9)
    a.answers('accept', (0, 1, ACCEPT))
    a.fails('fetch again')
    q.note('stored', q.stored())


@scenario('share-transactions', 'aborted and undecided records under both isolation levels')
def _(r):
    for level in ('read_uncommitted', 'read_committed'):
        q = Queue(r, name=level, share_isolation_level=level)
        q.begin(2)(True)
        q.begin(3)(False)
        q.produce(2)
        end = q.begin(2)
        q.produce(1)
        a = q.consumer()
        r.note(level, a.collect(8))
        a.peeks(f'{level}, undecided')
        end(True)
        r.note(f'{level}, decided', a.collect(12))
        r.note(f'{level}, lag', q.lag())


@scenario('share-transactions-interleaved', 'aborted batches between those of another producer, in the first delivery and the second')
def _(r):
    q = Queue(r, **COMMITTED)
    ends = [q.begin(2, name=name) for name in 'xyz']
    for end, commit in zip(ends, (True, False, True), strict=True):
        end(commit)
    q.begin(2, name='y')(True)
    a = q.consumer()
    a.takes('markers are acquired')
    a.answers('an aborted record', (2, 2, ACCEPT))
    a.answers('release', (0, 1, RELEASE), (4, 11, RELEASE))
    r.note('again', a.collect(11))


def with_dead_letters(r, **configs):
    """A queue of four records, and a function that waits for so many dead letters and notes them."""
    topic = r.topic('dlq.letters', errors_deadletterqueue_group_enable='true')
    q = Queue(r, errors_deadletterqueue_topic_name=topic, share_delivery_count_limit=2, **configs)
    q.produce(4, keys=[b'k'] * 4)

    def letters(label, count):
        found = poll(lambda: list(q.read(topic)), lambda records: len(records) >= count)
        r.note(label, sorted(repr((one.key, one.value, one.headers)) for one in found))
    return q, letters


@scenario('share-dead-letters', 'a reject and the delivery limit make a dead letter, and a gap makes none')
def _(r):
    q, letters = with_dead_letters(r)
    a = q.consumer()
    a.takes('fetch')
    a.answers('answer', (0, 3, GAP, REJECT, RELEASE, ACCEPT))
    letters('rejected', 1)
    q.configure(errors_deadletterqueue_copy_record_enable='true')
    a.takes('again')
    a.answers('at the limit', (2, 2, RELEASE))
    letters('with a copy', 2)
    q.note('stored', poll(q.stored, lambda stored: not stored[1]))


@scenario('share-dead-letters-resumed', 'a load writes the letters of Archiving ranges')
def _(r):
    q, letters = with_dead_letters(r)
    q.write((0, 0, ARCHIVING, 1), (1, 1, ARCHIVING, 2), state_epoch=q.summary()['state_epoch'], delivery_complete_count=0)
    r.note('delivered', q.consumer().collect(3))
    letters('letters', 2)
    q.note('stored', poll(q.stored, lambda stored: not stored[1]))


@recover('recover-share-group', 'a share group, its accepts and delivery counts survive a kill; sessions and locks do not')
def _(r):
    q = Queue(r, start=None, share_auto_offset_reset='earliest', share_record_lock_duration_ms=60_000, **COMMITTED)
    q.produce(5)
    q.begin(2)(False)
    q.produce(1)
    q.join()
    a = q.consumer()
    a.takes('fetch')
    a.answers('answer', (1, 3, ACCEPT, RELEASE, REJECT))
    yield
    settle(r, q.topic)
    q.await_coordinators()
    r.note('the group', [group[::3] for group in q.verbs.list_groups()])
    a = q.consumer()
    a.peeks('the session', epoch=2)
    r.note('delivered', a.collect(8))
