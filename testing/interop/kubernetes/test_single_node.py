"""deploy/kubernetes.yaml in everyday operation."""
import json

import pytest
from fencepost_harness.waiting import within

from .manifests import NODE

ONE_FILE = {'KAFKA_SSL_KEYSTORE_LOCATION': '/tls/tls-combined.pem'}
# A TLS Secret has the key and the certificate in two files, which only a config provider can read.
TWO_FILES = {'KAFKA_CONFIG_PROVIDERS': 'dir', 'KAFKA_CONFIG_PROVIDERS_DIR_CLASS': 'org.apache.kafka.common.config.provider.DirectoryConfigProvider',
             'KAFKA_SSL_KEYSTORE_KEY': '${dir:/tls:tls.key}', 'KAFKA_SSL_KEYSTORE_CERTIFICATE_CHAIN': '${dir:/tls:tls.crt}'}


def change(single, container=None, env=None, **pod):
    before = single.pods()
    container = {'name': 'broker', 'env': [{'name': key, 'value': value} for key, value in (env or {}).items()], **(container or {})}
    single.patch('statefulset fencepost', {'spec': {'template': {'spec': {'containers': [container], **pod}}}})
    single.await_ready(NODE, after=before)
    single.await_whole()


def issue(single, name):
    single.sh(f'''mkdir -p ~/tls; cd ~/tls
        openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 90 -subj /CN=ca -keyout ../ca.key -out ../ca.crt
        openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 90 -subj /CN={name} -keyout tls.key -out tls.crt \
            -CA ../ca.crt -CAkey ../ca.key -addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:localhost
        cat tls.key tls.crt > tls-combined.pem
        kubectl create secret generic tls --type kubernetes.io/tls --from-file . --dry-run=client -o yaml | kubectl apply -f -''')


def listen_with_tls(single, settings):
    address = f'fencepost.{single.name}.svc:9094'
    env = {'KAFKA_LISTENERS': 'PLAINTEXT://:9092,SSL://:9094', 'KAFKA_ADVERTISED_LISTENERS': f'PLAINTEXT://{single.bootstrap},SSL://{address}',
           'KAFKA_SSL_KEYSTORE_TYPE': 'PEM', **settings}
    change(single, {'volumeMounts': [{'name': 'tls', 'mountPath': '/tls'}]}, env, volumes=[{'name': 'tls', 'secret': {'secretName': 'tls'}}])
    return address


def test_node_start(lab, single):
    with single.ledger(lab):
        single.sh(f'kubectl exec {NODE} -- sh -c "fencepost health && fencepost topic list -b fencepost:9092 && fencepost doctor"')
    assert single.restarts() == 0
    [shutdown] = json.loads(single.sh('fencepost config get fencepost.shutdown.timeout.ms -o json'))['data']['configs']
    assert int(shutdown['value']) < single.pods()[NODE]['spec']['terminationGracePeriodSeconds'] * 1000


@pytest.mark.quick
def test_node_delete_kill_restart(lab, single):
    with single.ledger(lab) as ledger:
        single.replace(NODE)
        assert 'last_shutdown=clean' in single.sh(f'kubectl logs {NODE}')
        assert ledger.commits_within(120)
        single.kill(NODE)
        assert ledger.commits_within(120)
        single.sh('kubectl rollout restart statefulset fencepost; kubectl rollout status statefulset fencepost')


def test_node_console(single):
    with single.forwarded(NODE, 9644) as port:
        for url in (f'http://localhost:{port}/', f'http://fencepost.{single.name}.svc:9644/metrics'):
            single.sh(f'curl -fsSL {url}')


@pytest.mark.parametrize('protocol', ['plaintext', 'tls'])
def test_node_commands_through_port_forward(single, protocol):
    options = ''
    if protocol == 'tls':
        issue(single, 'first')
        listen_with_tls(single, TWO_FILES)
        options = f'-X security.protocol=SSL -X ssl.ca.location={single.home}/ca.crt'
    with single.forwarded(NODE, 9094 if options else 9092) as port:
        def fencepost(command):
            return single.on_laptop(f'fencepost {command} -b localhost:{port} {options}')
        single.on_laptop(f'! getent hosts {NODE}.fencepost.{single.name}.svc')
        fencepost('topic create orders -p 1')
        fencepost('produce orders tea')
        fencepost('produce orders milk --transactional-id shop')
        assert fencepost('consume orders --exit --group readers').split() == ['tea', 'milk']
        assert 'orders' in fencepost('group describe readers')
        assert 'shop' in fencepost('txn describe shop')
        fencepost('doctor')


def test_node_memory_limit(lab, single):
    """The limit is half of what the manual allows for a small broker, and the data is over twice the limit."""
    change(single, {'resources': {'limits': {'memory': '256Mi'}, 'requests': {'memory': '256Mi'}}})
    with single.ledger(lab):
        single.sh('fencepost topic create big -p 16; fencepost bench produce --yes big -c 64 -s 9000 -n 70000 -d 8m')
        single.sh('fencepost bench load --yes big --mode fetch -c 32 -d 5s')
    assert single.restarts() == 0, 'the broker was killed'
    assert int(single.sh(f'kubectl exec {NODE} -- du -sm /var/lib/kafka/data/log').split()[0]) > 512
    lab.note(single.sh(f'kubectl exec {NODE} -- sh -c "grep -h VmHWM /proc/[0-9]*/status | sort -nk2 | tail -1"'))


def test_node_service_links(single):
    """Most manifests leave these variables on."""
    single.sh('for name in kafka kafka-ui kafka-ssl fencepost-admin; do kubectl create service clusterip $name --tcp 9092; done')
    change(single, enableServiceLinks=True)
    single.sh(f'kubectl exec {NODE} -- sh -c "env | grep KAFKA_PORT=tcp && fencepost topic list"')


@pytest.mark.parametrize('settings', [ONE_FILE, TWO_FILES], ids=['one-file', 'a-tls-secret'])
def test_node_renewal_of(single, settings):
    def serves(name):
        return single.run(f'timeout 10 openssl s_client -connect {address} | grep "subject=.*{name}"').returncode == 0
    issue(single, 'first')
    address = listen_with_tls(single, settings)
    single.until('the first certificate', lambda: serves('first'), 60)
    issue(single, 'second')
    single.until('the new files', lambda: single.sh(f'kubectl exec {NODE} -- cat /tls/tls.crt') == single.sh('cat ~/tls/tls.crt'))
    assert within(30, lambda: serves('second')), 'the old certificate is served 30 s after the files have changed'
    assert single.restarts() == 0
