"""Share groups and streams groups where their features are switched off: shown in ApiVersions, and refused in each request."""
import contextlib
import struct

from _groups import poll
from _share import Queue
from cluster_apis import ask, error, refusal
from fencepost_harness.wire import compact
from scenario import scenario

GROUP, MEMBER = compact(b'g'), compact(b'm')


@contextlib.contextmanager
def switched_off(run, feature):
    level = run.p.features().get(feature, 0)
    set_level(run, feature, 0)
    try:
        yield
    finally:
        set_level(run, feature, level)


def set_level(run, feature, level):
    update = b'\2' + compact(feature.encode()) + struct.pack('>hb', level, 1 if level else 2) + b'\0'
    answer = ask(run, 57, 2, struct.pack('>i', 5000) + update + b'\0\0')
    assert (answer.take('i'), error(answer)) == (0, 'NONE')
    poll(run.p.features, lambda levels: levels.get(feature, 0) == level)


@scenario('admin-switched-off-share-groups', 'requests for share groups where share.version is 0')
def share_groups(run):
    with switched_off(run, 'share.version'):
        share_requests(run)


def share_requests(run):
    body = GROUP + MEMBER + struct.pack('>i', 0) + b'\0\0\0'
    run.note('heartbeat', refusal(ask(run, 76, 1, body)))
    answer = ask(run, 77, 1, b'\3' + GROUP + compact(b'h') + b'\0\0')
    run.note('describe', [answer.take('i'), answer.take('B') - 1, error(answer), answer.compact_string(), answer.rest().hex()])
    for version in (1, 2):
        sizes = struct.pack('>iiiiii', 0, 10, 1, 1000, 10, 10)
        body = GROUP + MEMBER + sizes + (b'\0\0' if version == 2 else b'') + b'\1\1\0'
        run.note('fetch v%d' % version, refusal(ask(run, 78, version, body)))
        body = GROUP + MEMBER + struct.pack('>i', 0) + (b'\0' if version == 2 else b'') + b'\1\0'
        run.note('acknowledge v%d' % version, refusal(ask(run, 79, version, body)))
    answer = ask(run, 90, 0, b'\2' + GROUP + b'\1\0\0')
    run.note('describe offsets', answer.rest().hex())
    body = GROUP + b'\2' + compact(b't') + b'\2' + struct.pack('>iq', 0, 0) + b'\0\0\0'
    run.note('alter offsets', refusal(ask(run, 91, 0, body)))
    body = GROUP + b'\2' + compact(b't') + b'\0\0'
    run.note('delete offsets', refusal(ask(run, 92, 0, body)))


@scenario('admin-switched-off-share-state', 'share.version 0 ends the share sessions, and the share coordinator goes on serving')
def share_state(run):
    queue = Queue(run)
    queue.load()
    consumer = queue.consumer()
    consumer.peeks('a session')
    with switched_off(run, 'share.version'):
        run.note('initialize', queue.state('InitializeShareGroupState', state_epoch=9)['error_code'])
        run.note('write', queue.write(state_epoch=9, start_offset=1))
        for api in ('ReadShareGroupState', 'ReadShareGroupStateSummary', 'DeleteShareGroupState'):
            queue.note(api, queue.state(api))
    consumer.peeks('the session afterwards')


@scenario('admin-switched-off-streams-groups', 'requests for streams groups where streams.version is 0')
def streams_groups(run):
    with switched_off(run, 'streams.version'):
        streams_requests(run)


def streams_requests(run):
    for version in (0, 1):
        body = GROUP + MEMBER + struct.pack('>ii', 0, 0) + b'\0\0' + struct.pack('>i', -1) + b'\xff' + b'\0\0\0' + b'\0\xff' + b'\0\0\0\0' + b'\0'
        run.note('heartbeat v%d' % version, refusal(ask(run, 88, version, body)))
        body = b'\2' + GROUP + b'\0' + (b'\0' if version else b'') + b'\0'
        answer = ask(run, 89, version, body)
        run.note('describe v%d' % version, [answer.take('i'), answer.take('B') - 1, error(answer), answer.compact_string(), answer.rest().hex()])
    body = GROUP + MEMBER + struct.pack('>i', 0) + b'\1\1\0' + b'\0'
    run.note('topology', refusal(ask(run, 93, 0, body)))
