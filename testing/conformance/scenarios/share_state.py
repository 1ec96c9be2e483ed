"""The share coordinator, as another broker sees it."""
from _ask import ask
from _share import ACKNOWLEDGED, ARCHIVED, AVAILABLE, SHARE_STATE, UNKNOWN_ID, Queue, state_key
from scenario import scenario

INITIALIZE, READ, WRITE, DELETE = (f'{verb}ShareGroupState' for verb in ('Initialize', 'Read', 'Write', 'Delete'))
SUMMARY = 'ReadShareGroupStateSummary'


@scenario('share-state-topic', "finding the share coordinator, and its topic's settings")
def _(r):
    q = Queue(r, start=None, name='with:colons')
    key = state_key(q.group, q.id)
    r.note('found', q.find(key))
    r.note('version 5', q.find(key, 5))
    for label, bad in {'empty': '', 'only a group': 'g', 'no id': 'g:!:0', 'no number': key + 'x', 'no group': state_key('', q.id)}.items():
        r.note(label, q.find(bad))
    configs = ask(r.p, 'DescribeConfigs', 4, resources=[{'resource_type': 2, 'resource_name': SHARE_STATE, 'configuration_keys': None}])
    r.note('settings', {one['name']: one['value'] for one in configs['results'][0]['configs'] if one['config_source'] == 1})
    topic = ask(r.p, 'Metadata', 8, topics=[{'name': SHARE_STATE}])['topics'][0]
    r.note('internal, and partitions', [topic['is_internal'], len(topic['partitions'])])


@scenario('share-state-epochs', 'leader and state epochs fence, and the records that say so')
def _(r):
    q = Queue(r, start=None, name='with:colons')
    records = q.follow(SHARE_STATE)
    for api in (READ, WRITE, SUMMARY, DELETE):
        q.note(f'{api} without state', q.state(api))
    q.note('initialize', q.state(INITIALIZE, state_epoch=3, start_offset=-1))
    q.note('a lower state epoch', q.state(INITIALIZE, state_epoch=2))
    for epoch in (5, 5, 4):
        q.note(f'read at {epoch}', q.state(READ, leader_epoch=epoch))
    records('initialized and read')
    for leader, state in ((4, 2), (5, 2), (5, 3), (6, 4)):
        q.note(f'write at {leader}, {state}', q.write((1, 2, ACKNOWLEDGED, 1), leader_epoch=leader, state_epoch=state, delivery_complete_count=2))
    q.note('summary', [q.summary(), q.summary(version=0)])
    records('written')
    q.note('initialize again', q.state(INITIALIZE, state_epoch=7, start_offset=9))
    q.note('the fence stays', q.state(READ, leader_epoch=4))
    q.note('summary then', q.summary())
    q.note('delete', q.state(DELETE))
    records('initialized and deleted')
    q.note('a new life', [q.state(INITIALIZE), q.state(READ)])


@scenario('share-state-merge', 'the higher delivery count wins, then the higher state, in any order')
def _(r):
    q = Queue(r, start=None)
    q.state(INITIALIZE)
    for label, start, count, ranges in (('first', 0, 0, [(0, 9, AVAILABLE, 1)]), ('a higher count', 0, 3, [(3, 5, ACKNOWLEDGED, 2)]),
                                        ('a late expiry', 0, 0, [(2, 6, AVAILABLE, 2)]), ('a lower count', 0, 4, [(6, 7, ARCHIVED, 1)]),
                                        ('neighbours', 0, 4, [(14, 15, AVAILABLE, 1), (10, 11, AVAILABLE, 1)]), ('a higher start', 4, 3, []),
                                        ('a lower start', 1, 9, [(1, 4, ARCHIVED, 3)]), ('no start', -1, 7, [(12, 13, AVAILABLE, 1)])):
        error = q.write(*ranges, start_offset=start, delivery_complete_count=count)
        q.note(label, [error, q.state(READ), q.summary()['delivery_complete_count']])
    q.note('version 0', [q.write(version=0, start_offset=20), q.summary()])


@scenario('share-state-errors', 'negative numbers, unknown partitions and empty requests')
def _(r):
    q = Queue(r, start=None)
    q.state(INITIALIZE)
    for api in (INITIALIZE, READ, WRITE, SUMMARY, DELETE):
        for label, fields in {'partition -1': {'partition': -1}, 'partition 7': {'partition': 7}, 'an unknown topic': {'topic_id': UNKNOWN_ID}}.items():
            q.note(f'{api}, {label}', q.state(api, **fields))
        q.note(f'{api}, no topics', q.call(api, group_id=q.group))
        q.note(f'{api}, no partitions', q.call(api, group_id=q.group, topics=[{'topic_id': q.id}]))
        q.note(f'{api}, no group', q.call(api, topics=[{'topic_id': q.id, 'partitions': [{}]}]))
    for api, field in ((INITIALIZE, 'state_epoch'), (READ, 'leader_epoch'), (WRITE, 'leader_epoch'), (WRITE, 'state_epoch'), (SUMMARY, 'leader_epoch')):
        q.note(f'{api}, {field} -1', q.state(api, **{field: -1})['error_code'])
