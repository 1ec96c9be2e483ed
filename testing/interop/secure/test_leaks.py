"""What a broker on default settings keeps from a deleted user and from other machines, and the settings with which it does not start."""
import base64
import http.client
import os
import subprocess

import _sec as sec
import pytest
from confluent_kafka import Consumer, TopicPartition
from fencepost_harness.network import CLIENTS, Network
from fencepost_harness.process import new_port
from fencepost_harness.waiting import WAIT_S, equal, matches, until

from secured import MECHANISM, PASSWORD, SCRAM_MODULE, USER, Secured, connect

# Fixed ports are free in a network of the test's own.
ADMIN_PORT, CONSOLE_PORT = 9644, 9645


def run(lab, line, **variables):
    return subprocess.run([lab.executable, *line.split()], env=os.environ | variables, stdin=subprocess.DEVNULL, capture_output=True, text=True,
                          timeout=WAIT_S, check=False)


def ask(lab, bootstrap, line):
    done = run(lab, f'{line} -b {bootstrap}')
    assert done.returncode == 0, done.stderr
    return done.stdout


def test_a_deleted_user_reads_no_more(lab):
    """Java and librdkafka read on after a change of the password, and get nothing after the deletion."""
    node = lab.adopt(Secured(lab.executable, lab.folder / 'secured', authorizer=False))
    node.start()
    ask(lab, node.bootstrap, 'produce t first')
    librdkafka = Consumer({'bootstrap.servers': node.address('SASL'), 'group.id': 'reader', 'security.protocol': 'SASL_PLAINTEXT', 'log_level': 0,
                           'sasl.mechanism': MECHANISM, 'sasl.username': USER, 'sasl.password': PASSWORD, 'enable.auto.commit': False})
    lab.defer(librdkafka.close)
    librdkafka.assign([TopicPartition('t', 0, 0)])
    printed = lab.folder / 'java.out'
    with printed.open('w') as output:
        java = lab.spawn([*lab.release().java('org.apache.kafka.tools.consumer.ConsoleConsumer'), '--bootstrap-server', node.address('SASLTLS'),
                          '--consumer.config', node.java_properties('scram'), *'--topic t --partition 0 --offset 0'.split()],
                         stdout=output, stderr=subprocess.STDOUT)

    def next_value(limit_s):
        message = librdkafka.poll(limit_s)
        return message and not message.error() and message.value()

    def both_read(value):
        equal(next_value(WAIT_S), value.encode())
        until(f'Java to read {value}', lambda: value in printed.read_text().split())
    both_read('first')
    ask(lab, node.bootstrap, f'user set {USER} --password another --yes')
    ask(lab, node.bootstrap, 'produce t second')
    both_read('second')
    ask(lab, node.bootstrap, f'user delete {USER} --yes')
    ask(lab, node.bootstrap, 'produce t classified')
    assert not next_value(3)
    until('the end of the Java consumer', lambda: java.poll() is not None)
    matches(printed.read_text(), 'SaslAuthenticationException')
    assert 'classified' not in printed.read_text()


def test_each_broker_of_a_cluster_closes_a_deleted_users_idle_connection(lab):
    cluster = lab.cluster(
        'listener.security.protocol.map=CONTROLLER:PLAINTEXT,INTERNAL:SASL_PLAINTEXT,PLAINTEXT:PLAINTEXT', f'sasl.enabled.mechanisms={MECHANISM}',
        f'sasl.mechanism.inter.broker.protocol={MECHANISM}',
        f'listener.name.internal.scram-sha-512.sasl.jaas.config={SCRAM_MODULE} username="node" password="{PASSWORD}";',
        format_options=[f'--add-scram={MECHANISM}=[name={name},password={PASSWORD}]' for name in ('node', USER)])
    brokers = cluster.start(cluster.broker(11), cluster.broker(12))
    links = [connect(int(broker.internal.rpartition(':')[2])) for broker in brokers]
    for link in links:
        link.handshake(MECHANISM)
        equal(sec.Scram(link, MECHANISM, USER, PASSWORD).run()[-1][0], 'NONE')
    ask(lab, brokers[0].bootstrap, f'user delete {USER} --yes')
    equal([link.socket.recv(1) for link in links], [b'', b''])
    matches(run(lab, f'config set --cluster fencepost.console.acces=off --yes -b {brokers[0].bootstrap}').stderr, 'did you mean fencepost.console.access')


def get(source, host, port, path, login=None):
    """The status and the body. `source` is the host that asks; `None` is the test's own address."""
    connection = http.client.HTTPConnection(host.address, port, timeout=WAIT_S)
    if source:
        with source.namespace.entered():
            connection.connect()
    connection.request('GET', path, headers={'Authorization': f'Basic {base64.b64encode(login.encode()).decode()}'} if login else {})
    response = connection.getresponse()
    return response.status, response.read().decode()


def in_container(lab, host, line, **variables):
    """Runs a command through the image's entry point until the test ends, and returns its first line. The test's address is the gateway."""
    host.namespace.ip(f'route replace default via {CLIENTS}')
    environment = {name: value for name, value in os.environ.items() if name != 'KUBERNETES_SERVICE_HOST'} | variables
    return lab.spawn([*host.namespace.launcher, lab.executable, 'entrypoint', '--', *line.split()], env=environment, stdout=subprocess.PIPE).stdout.readline()


@pytest.mark.parametrize('is_pod', [False, True])
def test_the_console_shows_records_only_to_the_containers_host(lab, is_pod):
    network = Network(lab)
    container, stranger = network.host(), network.host()
    variables = {'KUBERNETES_SERVICE_HOST': CLIENTS, 'FENCEPOST_SERVICE_HOST': CLIENTS, 'FENCEPOST_PORT': f'tcp://{CLIENTS}:9092'} if is_pod else {}
    matches(in_container(lab, container, 'serve --ephemeral', KAFKA_ADVERTISED_LISTENERS=f'PLAINTEXT://{container.address}:9092',
                         KAFKA_FENCEPOST_ADMIN_LISTENER=f'0.0.0.0:{ADMIN_PORT}', **variables), 'fencepost ready')
    ask(lab, container.address, 'produce t classified --transactional-id shop')
    for path in '/records?topic=t', '/v1/record?topic=t&partition=0&offset=0', '/v1/timeline?topic=t&partition=0':
        equal(['classified' in get(source, container, ADMIN_PORT, path)[1] for source in (None, stranger)], [not is_pod, False])
    equal([get(stranger, container, ADMIN_PORT, path)[0] for path in ('/readyz', '/metrics', '/lag', '/topics')], [200] * 4)


def test_a_login_from_another_machine_needs_https(lab):
    network = Network(lab)
    container, stranger, login = network.host(), network.host(), f'{USER}:{PASSWORD}'
    matches(in_container(lab, container, f'dev --users {login}'), 'fencepost ready')
    for port, option in (CONSOLE_PORT, ''), (CONSOLE_PORT + 1, '--allow-http-logins'):
        matches(in_container(lab, container, f'console --listen 0.0.0.0:{port} --login {MECHANISM} {option}'), 'fencepost console')
    for port, status in (ADMIN_PORT, 403), (CONSOLE_PORT, 403), (CONSOLE_PORT + 1, 200):
        equal([get(source, container, port, '/topics', login)[0] for source in (None, stranger)], [200, status])


@pytest.mark.parametrize('setting', ['fencepost.console.acces=off', 'rsm.config.encryption.enabled=true', 'ssl.client.auth=required',
                                     'FENCEPOST_CONSOLE_ACCESS=off', 'KAFKA_FENCEPOST_CONSOLE_ACCES=off'])
def test_doctor_and_the_start_refuse_the_same(lab, setting):
    name, _, value = setting.partition('=')
    file = lab.folder / 'server.properties'
    file.write_text('' if name.isupper() else setting)
    variables, config = ({name: value}, '') if name.isupper() else ({}, f'--config {file}')
    found = run(lab, f'doctor --local --data {lab.folder} -o csv {config}', **variables)
    matches(found.stdout, f'settings,failed,.*{name}')
    started = run(lab, f'serve --ephemeral --listen 127.0.0.1:{new_port()} {config}', **variables)
    equal((found.returncode, started.returncode != 0), (1, True))
    matches(started.stderr, name)
