"""A key and a certificate in two files, as a TLS Secret has them."""
import ssl

import pytest
from fencepost_harness.certificates import make_certificates, openssl
from fencepost_harness.waiting import until

from .machine import READY, addresses

pytestmark = [pytest.mark.only_ours, pytest.mark.quick]


def test_a_renewed_pair_needs_no_signal(machine):
    def issue(name, *parts):
        for part in parts:
            (machine.home / part).write_bytes(openssl(machine.home, f'{part} -in {name}.pem'))

    def serves(name):
        host, port = secure.split(':')
        return ssl.get_server_certificate((host, int(port))).encode() == openssl(machine.home, f'x509 -in {name}.pem')

    make_certificates(machine.home, 'first', 'second')
    issue('first', 'pkey', 'x509')
    plain, secure = addresses(2)
    settings = machine.home / 'server.properties'
    settings.write_text(f'''listeners=PLAINTEXT://{plain},SSL://{secure}
        config.providers=dir
        config.providers.dir.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider
        ssl.keystore.type=PEM
        ssl.keystore.key=${{dir:{machine.home}:pkey}}
        ssl.keystore.certificate.chain=${{dir:{machine.home}:x509}}
        ''')
    broker = machine.start('serve server.properties')
    broker.says(READY)
    settings.write_text(settings.read_text() + 'log.retention.ms=7654321')
    issue('second', 'x509')
    broker.says('keeping the previous certificates')
    assert serves('first')
    issue('second', 'pkey')
    until('the renewal', lambda: serves('second'))
    assert '7654321' not in machine.run(f'config get log.retention.ms -b {plain}').stdout


def test_the_setup_of_the_chart_tries_the_pair(machine):
    make_certificates(machine.home, 'node')
    command = ('chart-setup shop -X listeners=CLIENT://:9092 -X listener.security.protocol.map=CLIENT:SSL -X inter.broker.listener.name=CLIENT '
               '-X ssl.keystore.type=PEM -X ssl.keystore.location=node.pem')
    assert 'only in a pod' in machine.run(command, 1, KUBERNETES_SERVICE_PORT='').stderr
    assert 'listener CLIENT' in machine.run(f'{command} -X ssl.client.auth=required', 2, KUBERNETES_SERVICE_PORT='').stderr
