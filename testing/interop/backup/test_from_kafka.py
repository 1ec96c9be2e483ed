"""Apache Kafka as the source. Its coordinator cannot be held."""
import threading

import pytest
from fencepost_harness.session import Producer
from fencepost_harness.waiting import until

from . import settings
from .drill import SOURCE, Drill, fencepost

pytestmark = pytest.mark.only_ours


def test_a_lull_gives_a_point_with_the_settings(lab, store):
    kafka = lab.broker(*SOURCE, *settings.AUTHORIZER, settings.INHERITED, kafka=True)
    settings.set_up(lab, kafka.bootstrap)
    fencepost(lab, kafka.bootstrap, 'user set alice --password a-test-password --yes')
    before = until('the settings', lambda: settings.described(lab, kafka.bootstrap))
    drill = Drill(lab, store, kafka)
    # It gets a point whenever it meets a short lull.
    store.run(kafka.bootstrap)
    drill.applications.await_cleaning()
    store.kill_writers()
    with drill.applications.lull():
        drill.note_confirmed()
        taken = store.call('take', '-b', kafka.bootstrap)
    drill.destroy()

    drill.restored = lab.broker(*settings.AUTHORIZER, name='restored', start=False)
    restored = store.call('restore', '--data', drill.restored.data, '-X', 'fencepost.bootstrap.scram=SCRAM-SHA-512=[name=admin,password=a-test-password]')
    # Kafka withholds the secrets of its users.
    assert all('alice' in done.stdout + done.stderr for done in (taken, restored))
    with drill.restored:
        drill.restored.start()
        assert 'admin' in str(fencepost(lab, drill.restored.bootstrap, 'user list'))
    drill.recover()
    assert settings.described(lab, drill.restored.bootstrap) == before


def test_no_point_while_transactions_never_pause(lab, store):
    kafka = lab.broker(*SOURCE, kafka=True)
    fencepost(lab, kafka.bootstrap, 'topic create orders')
    proxy = lab.proxy(kafka.port, advertise=True)
    lock = threading.Lock()
    with Producer(kafka.bootstrap, 'shop') as producer:
        def transact(_=None):
            with lock:
                producer.write('orders', b'tea')
                producer.end()
        transact()
        # However fast the machine is, a transaction comes before each look at the logs' ends.
        proxy.hold('ListOffsets', when=transact)
        assert 'lull' in store.call('take', '-b', proxy.bootstrap, '--patience', '5s', status=1).stderr
        assert store.points() == []
        proxy.mend()
        assert [store.take(proxy.bootstrap)] == store.points()
