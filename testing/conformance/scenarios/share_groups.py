"""Share groups at the group coordinator: members, their records, and administration."""
from _ask import ask
from _groups import poll
from _share import ACCEPT, CLOSE, REJECT, RELEASE, Queue
from scenario import scenario


@scenario('share-members', 'members join, share a partition, change and leave')
def _(r):
    q = Queue(r, start=None)
    q.beat('a joins', 'a', 0)
    q.await_initialized(1)
    q.beat('a gets the partition', 'a', 2)
    q.beat('nothing new', 'a', 3)
    q.beat('a names its topics', 'a', 3, subscribed_topic_names=[q.topic])
    q.beat('a new rack', 'a', 3, rack_id='r')
    q.beat('a joins again', 'a', 0)
    q.beat('b joins', 'b', 0)
    q.note('a is behind', q.describe(include_authorized_operations=True))
    q.beat('a catches up', 'a', 3)
    q.beat('an older epoch', 'a', 2)
    q.beat('a higher epoch', 'a', 5)
    q.beat('a is still there', 'a', 4)
    q.beat('b wants a missing topic', 'b', 4, subscribed_topic_names=[r.name('missing')])
    q.beat('b wants nothing', 'b', 5, subscribed_topic_names=[])
    q.beat('b leaves', 'b', -1)
    q.note('one member', q.describe())
    q.beat('a leaves', 'a', -1)
    q.note('empty', q.describe())


@scenario('share-heartbeat-errors', 'heartbeats that are refused')
def _(r):
    q = Queue(r, start=None)
    q.beat('an unknown group', 'a', 1)
    q.beat('leaving an unknown group', 'a', -1)
    q.beat('no member id', '', 0)
    q.beat('a long member id', 'm' * 37, 0)
    q.beat('no group id', 'a', 0, group_id='')
    q.beat('a blank group id', 'a', 0, group_id=' ')
    q.beat('a blank rack', 'a', 0, rack_id=' ')
    q.beat('epoch -2', 'a', -2)
    q.beat('null topics', 'a', 0, subscribed_topic_names=None)
    q.beat('no topics', 'a', 0, subscribed_topic_names=[])
    q.note('none of them made a group', q.describe())
    q.note('describing no group id', q.call('ShareGroupDescribe', group_ids=['']))
    q.join('m' * 36)
    q.beat('an unknown member', 'b', 3)
    q.beat('an unknown member leaves', 'b', -1)


@scenario('share-assignment', 'every member has a partition and every partition a member, evenly')
def _(r):
    q = Queue(r, 4)
    epochs = {}
    for member in 'abcdef':
        epochs[member] = q.heartbeat(member, 0)['member_epoch']
        epochs = {one: q.heartbeat(one, epoch)['member_epoch'] for one, epoch in epochs.items()}
        held = [one['assignment']['topic_partitions'][0]['partitions'] for one in q.describe()['members']]
        q.note(f'{len(held)} members', {'sizes': sorted(map(len, held)), 'covered': sorted(set(sum(held, [])))})


@scenario('share-topic-changes', 'a subscribed topic grows and is deleted')
def _(r):
    q = Queue(r, start=None)
    epoch = q.join()
    q.note('a new topic', q.summary())
    ask(r.p, 'CreatePartitions', 3, topics=[{'name': q.topic, 'count': 2, 'assignments': None}], timeout_ms=10_000)
    r.p.wait_topic(q.topic, 2)
    grown = poll(lambda: q.heartbeat('a', epoch), lambda response: response['member_epoch'] > epoch)
    q.note('it has grown', grown)
    q.await_initialized(2)
    q.beat('both partitions', 'a', grown['member_epoch'])
    q.note('a further partition starts at 0', q.summary(partition=1))
    r.p.delete_topic(q.topic)
    q.note('it is gone', poll(lambda: q.heartbeat('a', grown['member_epoch'] + 1), lambda response: response['assignment']))
    q.note('offsets', poll(q.offsets, lambda group: not group['topics']))


@scenario('share-group-records', "the records of a share group's life in __consumer_offsets")
def _(r):
    q = Queue(r, start=None)
    records = q.follow()
    q.heartbeat('a', 0)
    q.await_initialized(1)
    records('the first join')
    for label, member, epoch in (('a new target', 'a', 2), ('nothing new', 'a', 3), ('b joins', 'b', 0), ('a catches up', 'a', 3),
                                 ('b leaves', 'b', -1), ('the last one leaves', 'a', -1)):
        q.heartbeat(member, epoch)
        records(label)
    r.note('delete', q.verbs.delete(q.group))
    records('deleted')
    q.note('its state', q.summary())
    q.note('the group', q.describe())


@scenario('share-other-types', 'a share group and the requests of other kinds of group, and the reverse')
def _(r):
    q = Queue(r, start=None)
    q.join()
    for state in ('stable', 'empty'):
        r.note(f'{state}: listed', [q.verbs.list_groups(types=['share']), q.verbs.list_groups(types=['consumer']), q.verbs.list_groups(states=['Empty'])])
        r.note(f'{state}: DescribeGroups', [q.verbs.describe(q.group, version) for version in (5, 6)])
        r.note(f'{state}: ConsumerGroupDescribe', q.verbs.describe848(q.group)['error'])
        r.note(f'{state}: ConsumerGroupHeartbeat', q.verbs.member848(q.group, 'c', [q.topic])['error'])
        r.note(f'{state}: JoinGroup', q.verbs.join(q.group)['error'])
        r.note(f'{state}: Heartbeat', q.verbs.heartbeat(q.group, 3, 'a'))
        r.note(f'{state}: OffsetCommit', [q.verbs.commit(q.group, {(q.topic, 0): 1}, version=version) for version in (7, 9)])
        r.note(f'{state}: OffsetFetch', q.verbs.fetch(q.group, {q.topic: [0]}))
        r.note(f'{state}: OffsetDelete', q.verbs.offset_delete(q.group, {q.topic: [0]}))
        q.heartbeat('a', -1)
    q.group = q.verbs.group('offsets')
    q.verbs.commit(q.group, {(q.topic, 0): 1})
    q.beat('joining a group that has only offsets', 'a', 0)
    q.note('describing it', q.describe())
    q.note('its share offsets', q.offsets())
    q.note('altering them', q.alter({0: 0}))
    q.note('deleting them', q.delete_offsets(q.topic))


@scenario('share-offsets-describe', 'start offsets and lag')
def _(r):
    q = Queue(r, start=None)
    q.produce(10)
    q.note('an unknown group', q.offsets())
    q.note('an unknown group, by topic', q.offsets({q.topic: [0]}))
    q.join()
    q.note('no start offset yet', q.offsets())
    q.heartbeat('a', -1)
    q.alter({0: 2})
    q.note('altered', q.offsets())
    q.note('version 0', q.offsets(version=0))
    q.note('no topics', q.offsets({}))
    q.note('an unknown topic', q.offsets({r.name('missing'): [0]}))
    a = q.consumer()
    a.takes('fetch')
    r.note('held records count', q.lag())
    a.answers('some are finished', (3, 4, ACCEPT), (5, 5, REJECT), (6, 6, RELEASE))
    q.note('they do not', q.offsets())
    a.answers('the first', (2, 2, ACCEPT))
    r.note('after the start offset has moved', q.lag())
    end = q.begin(2)
    r.note('an open transaction counts', q.lag())
    end(True)
    r.note('so does its marker', q.lag())


@scenario('share-offsets-alter', 'altering offsets needs an empty group, and forgets all deliveries')
def _(r):
    q = Queue(r, start=None, share_auto_offset_reset='earliest')
    q.produce(5, 5)
    q.join()
    a = q.consumer()
    a.takes('fetch')
    a.answers('close', (0, 0, RELEASE), (1, 9, ACCEPT), epoch=CLOSE)
    q.note('with a member', q.alter({0: 5}))
    q.heartbeat('a', -1)
    q.note('an unknown topic', q.alter({0: 5}, r.name('missing')))
    q.note('an unknown partition', q.alter({7: 5}))
    q.note('alter', q.call('AlterShareGroupOffsets', group_id=q.group, topics=[{'topic_name': q.topic, 'partitions': [{'start_offset': 5}]}]))
    q.note('stored', q.stored())
    r.note('lag', q.lag())
    q.note('no group id', q.call('AlterShareGroupOffsets', group_id='')['error_code'])


@scenario('share-offsets-delete', 'deleting offsets works on whole topics of an empty group')
def _(r):
    q = Queue(r, 2, start=None)
    q.note('an unknown group', q.delete_offsets(q.topic))
    q.join(partitions=2)
    q.note('with a member', q.delete_offsets(q.topic))
    r.note('deleting the group', q.verbs.delete(q.group))
    q.heartbeat('a', -1)
    records = q.follow()
    q.note('delete', q.delete_offsets(q.topic, r.name('missing')))
    records('records')
    q.note('again', q.delete_offsets(q.topic))
    q.note('no topics', q.delete_offsets())
    q.note('offsets', q.offsets())
    q.note('state', [q.summary(partition=index) for index in (0, 1)])


@scenario('share-settings', "the bounds of a share group's settings, and their effect on responses")
def _(r):
    q = Queue(r, share_heartbeat_interval_ms=6000, share_record_lock_duration_ms=20_000)
    r.note('heartbeat interval', q.heartbeat('a', 0)['heartbeat_interval_ms'])
    r.note('lock duration', q.consumer().fetch(max_wait_ms=0)['acquisition_lock_timeout_ms'])
    for key, values in {'share.session.timeout.ms': (44_999, 60_001), 'share.heartbeat.interval.ms': (4999, 15_001),
                        'share.assignment.interval.ms': (15_001,), 'share.record.lock.duration.ms': (999, 60_001),
                        'share.delivery.count.limit': (1, 10, 11), 'share.partition.max.record.locks': (99, 4000, 4001),
                        'share.auto.offset.reset': ('none', 'by_duration:-PT1H'), 'errors.deadletterqueue.topic.name': ('__letters', 'letters')}.items():
        r.note(key, {value: q.verbs.configure(q.group, **{key: value}) for value in values})
