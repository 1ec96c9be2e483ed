"""Brokers reach each other and their controller beside a crowd of clients, and leave Kafka's tiered topics alone."""
import contextlib
import pathlib
import selectors
import socket
import struct
import subprocess
import threading
import time

import pytest
from fencepost_harness.crowd import crowd
from fencepost_harness.process import new_port
from fencepost_harness.programs import debian
from fencepost_harness.proxy import Proxy
from fencepost_harness.session import Producer, create_internal_topics
from fencepost_harness.waiting import WAIT_S, until

pytestmark = [pytest.mark.only_ours, pytest.mark.newest]
CROWD = 600


def share_listener(*nodes):
    for node in nodes:
        node.set('inter.broker.listener.name=PLAINTEXT', f'listeners=PLAINTEXT://{node.bootstrap}', f'advertised.listeners=PLAINTEXT://{node.bootstrap}')


@contextlib.contextmanager
def slow_syncs(node, seconds):
    with node.slow_syncs(seconds):
        until('strace to attach', lambda: 'TracerPid:\t0\n' not in pathlib.Path(f'/proc/{node.child().pid}/status').read_text())
        yield


def endure_crowd(lab, limit, *settings, handles=None, shares_listener=False):
    cluster = lab.cluster('auto.create.topics.enable=false')
    one, two, three = map(cluster.broker, (1, 2, 3))
    share_listener(*cluster.brokers * shares_listener)
    one.set(*settings)
    one.launcher = ['prlimit', f'--nofile={handles}'] if handles else []
    cluster.start(one, two, three)
    create_internal_topics(cluster)
    for index in range(3):
        cluster.place('__transaction_state', index, two)
    cluster.create('orders', [[one, two, three]])

    def connect():
        # A broker can need a place at any moment, so the producer's connection must never be the least recently used.
        producer.at_leader('orders', 0, lambda client: client.call('ApiVersions', 0))
        return one.connect()
    with Producer(cluster, 'till') as producer:
        producer.write('orders', b'before')
        with crowd(connect, CROWD) as count:
            assert count < CROWD
            until('the warning', lambda: limit in one.output())
            producer.write('orders', b'meanwhile')
            three.stop()
            until('broker 3 to leave', lambda: two.partitions('orders')[0].isr == {1, 2})
            three.spawn()
            until('broker 3 to be in sync', lambda: two.partitions('orders')[0].isr == {1, 2, 3})
            producer.end()
            until('the marker', lambda: three.log_end('orders') == 3)
            with crowd(one.connect, CROWD):
                report = subprocess.run([lab.executable, 'doctor', '-b', two.bootstrap], capture_output=True, text=True, timeout=WAIT_S).stdout
    until('room for a client', one.metadata)
    return report


@pytest.mark.quick
def test_crowd_takes_all_handles(lab):
    assert '512 file handles' in endure_crowd(lab, '512 file handles', handles=512, shares_listener=True)


def test_crowd_beside_a_listener_for_brokers(lab):
    assert '512 file handles' in endure_crowd(lab, '512 file handles', handles=512)


def test_crowd_reaches_max_connections(lab):
    assert 'max.connections of 100' in endure_crowd(lab, 'max.connections of 100', 'max.connections=100', shares_listener=True)


def test_crowd_shares_the_brokers_address(lab):
    endure_crowd(lab, 'max.connections.per.ip', 'max.connections.per.ip=100')


@pytest.mark.leaves_no_replicas('the node is standalone')
def test_clients_wait_for_files_that_close_slowly(lab):
    debian('strace')
    node = lab.broker('fencepost.durability=page-cache', start=False)
    node.launcher = ['prlimit', '--nofile=1024']
    node.start()
    with node.connect() as client:
        client.create_topic('wide', [[1]] * 500)
        for index in range(500):
            client.produce('wide', index, b'x')
        with slow_syncs(node, 0.01), crowd(node.connect, 1024) as count:
            assert count >= 730


def test_no_broker_waits_behind_clients_for_files_that_close_slowly(lab):
    debian('strace')
    cluster = lab.cluster('fencepost.durability=page-cache')
    one, two = cluster.broker(1), cluster.broker(2)
    share_listener(one, two)
    one.launcher = ['prlimit', '--nofile=1024']
    cluster.start(one, two)
    cluster.create('orders', [[one, two]], 'min.insync.replicas=1')
    cluster.create('wide', [[one]] * 500)
    with one.connect() as client:
        for index in range(500):
            client.produce('wide', index, b'x')
        two.stop()
        client.produce('orders', 0, b'missed')
        with slow_syncs(one, 2), contextlib.ExitStack() as sockets:
            for _ in range(CROWD):
                waiting = sockets.enter_context(socket.socket())
                waiting.settimeout(0.02)
                waiting.connect_ex(('127.0.0.1', one.port))
            two.spawn()
            until('broker 2 to copy the record', lambda: two.log_end('orders') == 1)
    until('room for a client', one.metadata)


@contextlib.contextmanager
def retrying_clients(port, addresses, greeting=b''):
    """A client from each address, which sends only the greeting, and connects again as soon as it is turned away."""
    is_over, clients = threading.Event(), selectors.DefaultSelector()

    def connect(address):
        client = socket.create_connection(('127.0.0.1', port), WAIT_S, (address, 0))
        clients.register(client, selectors.EVENT_READ, address)
        with contextlib.suppress(OSError):
            client.send(greeting)

    def retry():
        while not is_over.is_set():
            for key, _ in clients.select(0.1):
                clients.unregister(key.fileobj).fileobj.close()
                connect(key.data)
    for address in addresses:
        connect(address)
    thread = threading.Thread(target=retry)
    thread.start()
    try:
        yield
    finally:
        is_over.set()
        thread.join()
        for key in list(clients.get_map().values()):
            key.fileobj.close()
        clients.close()


def greet_as_broker(port, address):
    """Whether ApiVersions with a broker's client id gets a response."""
    request = struct.pack('>hhih', 18, 0, 0, 10) + b'broker-3-x'
    with contextlib.suppress(OSError), socket.create_connection(('127.0.0.1', port), WAIT_S, (address, 0)) as broker:
        broker.sendall(struct.pack('>i', len(request)) + request)
        return bool(broker.recv(1))
    return False


@pytest.mark.parametrize('settings', [pytest.param([], marks=pytest.mark.quick), ['max.connections=100']], ids=['handles', 'max.connections'])
def test_brokers_go_before_retrying_clients(lab, settings):
    cluster = lab.cluster()
    one, two = cluster.broker(1), cluster.broker(2)
    share_listener(one, two)
    one.set(*settings)
    one.launcher = ['prlimit', '--nofile=512']
    cluster.start(one, two)
    cluster.create('orders', [[one, two]])
    with one.connect() as client:
        two.stop()
        client.produce('orders', 0, b'missed')
        with crowd(one.connect, CROWD) as count:
            assert count < CROWD
            with retrying_clients(one.port, [f'127.0.1.{host}' for host in range(1, 25)], b'\0'):
                # Each address first gets one try in the kept places.
                until('ten brokers in a row to get in', lambda: all(greet_as_broker(one.port, '127.0.2.1') for _ in range(10)))
            with retrying_clients(one.port, ['127.0.0.1'] * 40):
                two.spawn()
                until('broker 2 to copy the record', lambda: two.log_end('orders') == 1)
    until('room for a client', one.metadata)


@pytest.mark.leaves_no_replicas('it has one broker')
def test_a_broker_that_was_evicted_unheard_keeps_its_places(lab):
    """With 512 handles, four places are kept, and eight are for any address. A login that has begun holds its place for 2 s."""
    def connect(address, greeting=b'\0'):
        client = sockets.enter_context(socket.create_connection(('127.0.0.1', one.port), WAIT_S, (address, 0)))
        client.sendall(greeting)
        # The broker must have read this before the next one comes.
        time.sleep(0.01)
        return client
    cluster = lab.cluster()
    one = cluster.broker(1)
    share_listener(one)
    one.set('max.connections=20')
    one.launcher = ['prlimit', '--nofile=512']
    cluster.start(one)
    with crowd(one.connect, CROWD), contextlib.ExitStack() as sockets:
        clients = [connect('127.0.1.1') for _ in range(11)]
        unheard = connect('127.0.2.1', b'')
        connect('127.0.1.1')
        assert unheard.recv(1) == b''
        clients[0].shutdown(socket.SHUT_WR)
        assert clients[0].recv(1) == b''
        assert greet_as_broker(one.port, '127.0.2.1')
    until('room for a client', one.metadata)


def test_a_restarted_follower_that_cannot_fetch_delays_no_write(lab):
    cluster = lab.cluster('replica.lag.time.max.ms=300000')
    one, two = cluster.start(cluster.broker(1, proxied=True), cluster.broker(2))
    cluster.create('orders', [[one, two]], 'min.insync.replicas=1')
    with one.connect() as client:
        client.produce('orders', 0, b'before')
        # The follower's last Fetch arrives when it has already left the ISR.
        last = one.proxy.hold('Fetch')
        until('a Fetch', lambda: last.caught)
        two.stop()
        until('broker 2 to leave', lambda: one.partitions('orders')[0].isr == {1})
        last.release()
        assert last.delivered.wait(WAIT_S)
        one.proxy.cut()
        two.spawn()
        until('broker 2 to be back', lambda: len(one.metadata().brokers) == 2)
        client.produce('orders', 0, b'meanwhile')
    one.proxy.mend()
    until('broker 2 to be in sync', lambda: one.partitions('orders')[0].isr == {1, 2})


@contextlib.contextmanager
def login_storm(port):
    """Clients that begin a login and never finish it. The oldest gives up for each new one."""
    is_over = threading.Event()

    def retry():
        waiting = []
        while not is_over.wait(0.002):
            with contextlib.suppress(OSError):
                waiting.append(socket.create_connection(('127.0.0.1', port), 1))
                waiting[-1].send(b'\0')
            if len(waiting) > CROWD:
                waiting.pop(0).close()
        for one in waiting:
            one.close()
    thread = threading.Thread(target=retry)
    thread.start()
    try:
        yield
    finally:
        is_over.set()
        thread.join()


def test_a_slow_login_of_a_broker_outlasts_those_of_clients(lab):
    login = 'org.apache.kafka.common.security.plain.PlainLoginModule required username=node password=pw user_node=pw;'
    cluster = lab.cluster()
    one, two, port = cluster.broker(1, proxied=True), cluster.broker(2), new_port()
    for node in one, two:
        node.set('listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,INTERNAL:SASL_PLAINTEXT,USERS:SASL_PLAINTEXT',
                 'sasl.enabled.mechanisms=PLAIN', 'sasl.mechanism.inter.broker.protocol=PLAIN',
                 *(f'listener.name.{name}.plain.sasl.jaas.config={login}' for name in ('internal', 'users')))
    one.set(*(f'{key}={one.settings[key]},USERS://127.0.0.1:{port}' for key in ('listeners', 'advertised.listeners')))
    one.launcher = ['prlimit', '--nofile=512']
    cluster.start(one, two)
    cluster.create('orders', [[one, two]])
    with one.connect() as client:
        two.stop()
        client.produce('orders', 0, b'missed')
        one.proxy.delay(0.05)
        with crowd(one.connect, CROWD) as count, login_storm(port):
            assert count < CROWD
            two.spawn()
            until('broker 2 to copy the record', lambda: two.log_end('orders') == 1)
    until('room for a client', one.metadata)


@pytest.mark.leaves_no_replicas('only the metadata is of interest')
def test_slow_controller(lab):
    """Each response takes over half of the timeout, so that a new connection's ApiVersions and its Fetch together exceed it."""
    cluster = lab.cluster('broker.session.timeout.ms=60000', controllers=0)
    controller = cluster.controller(1001)
    proxy = Proxy(new_port(), controller.port)
    lab.defer(proxy.close)
    cluster.settings.append(f'controller.quorum.voters=1001@{proxy.bootstrap}')
    controller.set(cluster.settings[-1], f'advertised.listeners=CONTROLLER://{proxy.bootstrap}')
    controller.format()
    cluster.start(controller)
    brokers = cluster.start(cluster.broker(1, java=True), cluster.broker(2))
    proxy.cut()
    proxy.mend()
    proxy.delay(0.6)
    with controller.connect() as client:
        client.create_topic('late', [[1, 2]])
    for node in brokers:
        until(f'broker {node.id} to learn of the topic', lambda: any(topic.name == 'late' for topic in node.metadata().topics))


@pytest.mark.leaves_no_replicas('Fencepost refuses the only one')
def test_tiered_directory(lab):
    cluster = lab.cluster(controllers=0)
    cluster.settings.append('remote.log.storage.system.enable=true')
    cluster.start_quorum(1)
    cluster.settings.remove('remote.log.storage.system.enable=true')
    node, = cluster.start(cluster.broker(1, java=True))
    cluster.create('orders', [[node]], 'remote.storage.enable=true')
    node.stop()

    def files():
        return {path: path.read_bytes() for path in node.data.rglob('*') if path.is_file() and path.name != '.lock'}
    before = files()
    node.is_java = False
    for _ in range(2):
        node.spawn()
        assert node.exit_status() != 0
        assert 'tiered storage, whose remote records would be lost: orders.' in node.tail()
        assert files() == before


@pytest.mark.leaves_no_replicas('it only reads the metadata')
def test_backup_of_kafkas_tiered_topic(lab):
    """Kafka can skip remote records in silence, so a backup refuses its tiered topics, whichever broker tells it of them."""
    cluster = lab.cluster(controllers=0)
    cluster.settings.append('remote.log.storage.system.enable=true')
    cluster.start_quorum(1)
    cluster.settings.remove('remote.log.storage.system.enable=true')
    java, = cluster.start(cluster.broker(1, java=True))
    cluster.create('orders', [[java]], 'remote.storage.enable=true')
    for joins in False, True:
        source = cluster.start(cluster.broker(2))[0] if joins else java
        command = [cluster.executable, 'backup', 'take', lab.folder / 'backup', '-b', source.bootstrap]
        done = subprocess.run(command, capture_output=True, text=True, timeout=WAIT_S)
        assert done.returncode != 0 and "orders has Apache Kafka's tiered storage" in done.stderr, done
