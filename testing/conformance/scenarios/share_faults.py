"""Where the share groups of Apache Kafka 4.4.0 are at fault. `better` has the expected responses."""
import time

import kprobe as k
from _ask import ask
from _groups import poll
from _share import ACCEPT, ARCHIVED, CLOSE, REJECT, RELEASE, SHORT_MS, Queue, brief
from _vis import delete_records
from scenario import scenario


@scenario('share-long-aborted-transaction', 'an aborted transaction that is longer than the window')
def _(r):
    q = Queue(r, share_isolation_level='read_committed')
    q.begin(*[100] * 25)(False)
    q.produce(3)
    a = q.consumer()
    r.note('delivered', a.collect(2503))
    a.peeks('afterwards')
    r.note('lag', q.lag())


@scenario('share-latest-is-stored', 'records that arrive between an idle consumer and the next')
def _(r):
    q = Queue(r, start=None)
    q.produce(2)
    q.join()
    a = q.consumer('a')
    a.fetch(max_wait_ms=200)
    r.note('the stored start offset', poll(lambda: q.summary()['start_offset'], lambda start: start >= 0, 5))
    a.answers('close', epoch=CLOSE, partitions=())
    a.connection.close()
    q.produce(5)
    q.consumer('b').takes('the next consumer')


@scenario('share-release-wakes', 'a release while a fetch waits at the end of the log')
def _(r):
    q = Queue(r)
    q.produce(2)
    a, b = q.consumer('a'), q.consumer('b')
    a.takes('a')
    deadline = time.monotonic() + 20
    b.begin_fetch(max_wait_ms=20_000)
    a.peeks('meanwhile')
    a.answers('release', (0, 1, RELEASE))
    r.note('b', brief(b.receive('ShareFetch')))
    r.note('before its wait has ended', time.monotonic() < deadline - 1)


@scenario('share-quota', 'a fetch that exceeds its quota')
def _(r):
    def set_quota(rate):
        entity = [{'entity_type': 'client-id', 'entity_name': client}]
        ask(r.p, 'AlterClientQuotas', 1, entries=[{'entity': entity, 'ops': [{'key': 'consumer_byte_rate', 'value': rate, 'remove': not rate}]}])

    client = r.name('slow')
    set_quota(1000.0)
    try:
        q = Queue(r)
        r.p.produce(q.topic, k.batch([b'v' * 12_000]))
        response = q.consumer().fetch(client_id=client)
        r.note('fetch', brief(response))
        r.note('throttled', response['throttle_time_ms'] > 0)
    finally:
        set_quota(0.0)


@scenario('share-dead-letter-waits', 'a dead letter whose topic does not exist yet')
def _(r):
    q = Queue(r, errors_deadletterqueue_topic_name=r.name('dlq.late'))
    q.produce(2)
    a = q.consumer()
    a.takes('fetch')
    a.answers('reject', (1, 1, REJECT))
    a.takes('it is not delivered again', max_wait_ms=300)
    q.note('without the topic', q.stored())
    topic = r.topic('dlq.late', errors_deadletterqueue_group_enable='true')
    q.note('with the topic', poll(q.stored, lambda stored: stored[1][0][2] == ARCHIVED))
    r.note('letters', r.p.hw(topic))


@scenario('share-start-in-aborted-batch', 'a start offset inside an aborted batch')
def _(r):
    q = Queue(r, start=2, share_isolation_level='read_committed')
    q.begin(5)(False)
    q.produce(2)
    r.note('delivered', q.consumer().collect(7))


@scenario('share-alter-fences-leader', 'a leader that loaded the state before the offsets were altered')
def _(r):
    q = Queue(r, start=5)
    q.produce(5, 5)
    a = q.consumer()
    a.takes('fetch')
    before = q.describe()['group_epoch']
    q.note('alter', q.alter({0: 0}))
    r.note('the group epoch has risen', q.describe()['group_epoch'] > before)
    r.note('an accept is confirmed', brief(a.acknowledge((5, 9, ACCEPT))) == '0: NONE')
    q.note('stored', q.stored())


@scenario('share-state-initialize-repeated', 'an Initialize that arrives again after a write')
def _(r):
    q = Queue(r, start=None)
    q.state('InitializeShareGroupState', state_epoch=2)
    q.write((1, 1, ARCHIVED, 1), state_epoch=2)
    r.note('again', q.state('InitializeShareGroupState', state_epoch=2)['error_code'])
    q.note('stored', q.stored())


@scenario('share-lost-assignment', 'a heartbeat with the previous epoch, after a lost response')
def _(r):
    q = Queue(r, start=None)
    q.beat('again', 'a', q.join() - 1)


@scenario('share-deleted-records', 'DeleteRecords to the middle of a batch')
def _(r):
    q = Queue(r)
    q.produce(2, 6)
    a = q.consumer()
    a.takes('the first batch', max_records=1)
    delete_records(r, q.topic, 5)
    r.note('delivered', a.collect(7) or a.collect(7))


@scenario('share-beyond-the-end', 'a start offset beyond the end of the log, and an unknown acquire mode')
def _(r):
    q = Queue(r, start=100)
    q.produce(2)
    r.note('lag', q.lag())
    q.load()
    a = q.consumer()
    began = time.monotonic()
    a.fetch(max_wait_ms=300)
    r.note('a fetch waits', time.monotonic() - began > 0.29)
    r.note('mode 2', brief(q.consumer('b').fetch(share_acquire_mode=2, max_wait_ms=SHORT_MS)))
