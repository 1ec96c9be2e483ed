"""`consume` decodes records through a real Apicurio Registry, before and after a kill of a broker."""
import json
import subprocess

import pytest
from fencepost_harness import programs, shell
from fencepost_harness.release import FRUGAL
from fencepost_harness.session import Session
from fencepost_harness.waiting import until

from .program import RECOVERY_S, Program

pytestmark = pytest.mark.only_ours

# The newest release whose server can be fetched with Maven.
APICURIO = '2.3.1.Final'
COMPATIBLE = '/apis/ccompat/v6'
NATIVE = '/apis/registry/v2'
# The settings of Apicurio's serializer, by topic. All keys have one schema, so global ids differ from content ids from the second topic on.
FRAMINGS = {'header': (), 'global_id': ('headers.enabled=false', 'as-confluent=true'), 'eight_bytes': ('headers.enabled=false',),
            'content_id': ('headers.enabled=false', 'as-confluent=true', 'use-id=contentId'), 'content_id_header': ('use-id=contentId',)}
ORDER = {'item': {'name': 'tea'}}
# By schema type: the schemas that are referred to, the schema of ORDER, and the bytes that follow the id in Confluent's framing.
FORMATS = {
    'AVRO': ({'Item': '{"type":"record","name":"Item","fields":[{"name":"name","type":"string"}]}'},
             '{"type":"record","name":"Order","fields":[{"name":"item","type":"Item"}]}', b'\x06tea'),
    'PROTOBUF': ({'item.proto': 'syntax = "proto3"; package shop; message Item { string name = 1; }'},
                 'syntax = "proto3"; package shop; import "item.proto"; message Order { Item item = 1; }', b'\0\x0a\x05\x0a\x03tea'),
    'JSON': ({}, '{"$schema":"http://json-schema.org/draft-07/schema#","type":"object"}', json.dumps(ORDER).encode()),
}


def install(folder):
    with programs.locked('maven'):
        subprocess.run(['mvn', '-q', '-B', 'dependency:copy', f'-Dartifact=io.apicurio:apicurio-registry-app:{APICURIO}:tar.gz:all',
                        f'-DoutputDirectory={folder}'], cwd=folder, check=True)
    [archive] = folder.glob('*.tar.gz')
    subprocess.run(['tar', '-C', folder, '-xf', archive], check=True)
    archive.unlink()


@pytest.fixture
def registry(lab):
    """This build keeps its schemas in memory."""
    [jar] = programs.installed('apicurio', APICURIO, install).glob('*-runner.jar')
    program = Program(lab, 'registry')
    program.command = ['java', *FRUGAL, f'-Dquarkus.http.host={program.host}', f'-Dquarkus.http.port={program.port}', '-jar', jar]
    program.spawn()
    until('the registry', lambda: program.call('GET', f'{COMPATIBLE}/subjects') == [], RECOVERY_S)
    return program


def write_framings(lab, brokers, registry):
    arguments = []
    for topic, settings in FRAMINGS.items():
        lines = [f'apicurio.registry.{line}' for line in (f'url={registry.url}{NATIVE}', 'auto-register=true', *settings)]
        arguments += [topic, '\n'.join([f'bootstrap.servers={brokers.bootstrap}', *lines])]
    lab.run([*programs.java('Send', 'ecosystem/apicurio'), *arguments])


def write_formats(brokers, registry):
    for kind, (imports, schema, payload) in FORMATS.items():
        for name, text in imports.items():
            registry.call('POST', f'{COMPATIBLE}/subjects/{name}/versions', {'schemaType': kind, 'schema': text})
        references = [{'name': name, 'subject': name, 'version': 1} for name in imports]
        registered = registry.call('POST', f'{COMPATIBLE}/subjects/{kind}-value/versions', {'schemaType': kind, 'schema': schema, 'references': references})
        with Session(brokers.bootstrap) as session:
            session.at_leader(kind, 0, lambda client: client.produce(kind, 0, b'\0' + registered['id'].to_bytes(4, 'big') + payload))


def test_each_record_gets_its_own_schema(lab, brokers, registry):
    for topic in FRAMINGS | FORMATS:
        brokers.fencepost('topic', 'create', topic).check_returncode()
    write_framings(lab, brokers, registry)
    write_formats(brokers, registry)

    def decoded(topic, address, *options):
        done = brokers.fencepost('consume', topic, '--exit', '--schema-registry', address, '-f', '%k\n%s', *options)
        assert done.returncode == 0 and not done.stderr, done
        return [json.loads(line) for line in done.stdout.splitlines() if line]

    def check(address):
        for topic in FORMATS:
            assert decoded(topic, address) == [ORDER]
        for topic in FRAMINGS:
            assert decoded(topic, address) == [{'id': 7}, {topic: 21}]

    for path in COMPATIBLE, NATIVE, '', '/':
        check(registry.url + path)
    dead = lab.proxy(registry.port)
    dead.cut()
    check(f'http://{dead.bootstrap},{registry.url}')

    # A mirrored topic still shows whose schema is meant. Under another name, both kinds of id fit.
    for copy in 'old.global_id', 'unrelated':
        shell.sh(f'"$F" topic create {copy}; "$F" consume global_id --exit -o ndjson | "$F" produce {copy} -i ndjson',
                 F=str(lab.executable), FENCEPOST_BROKERS=brokers.bootstrap)
    original = decoded('global_id', registry.url)
    assert decoded('old.global_id', registry.url) == original
    assert 'use-id' in brokers.fencepost('consume', 'unrelated', '--exit', '--schema-registry', registry.url).stderr
    assert decoded('unrelated', registry.url, '-X', 'apicurio.registry.use-id=globalId') == original

    with brokers.outage(next(iter(brokers.proxies))):
        check(registry.url)


def test_what_is_produced_with_a_schema_file_is_consumed(lab, brokers, registry):
    address = registry.url + COMPATIBLE
    for name, schema in [('a.avsc', FORMATS['AVRO'][0]['Item']), ('b.proto', FORMATS['PROTOBUF'][0]['item.proto']), ('c.json', FORMATS['JSON'][1])]:
        (lab.folder / name).write_text(schema)
        assert brokers.fencepost('topic', 'create', name).returncode == 0
        for options in ['--schema-file', str(lab.folder / name)], []:
            done = brokers.fencepost('produce', name, json.dumps(ORDER['item']), '--schema-registry', address, *options)
            assert done.returncode == 0, done
        done = brokers.fencepost('consume', name, '--exit', '--schema-registry', address)
        assert [json.loads(line) for line in done.stdout.splitlines()] == [ORDER['item']] * 2, done
