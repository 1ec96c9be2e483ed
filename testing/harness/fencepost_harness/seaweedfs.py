"""SeaweedFS as a real S3 server, on loopback or a test's own network, and with static keys."""
import json
import pathlib
import urllib.request

from .process import Node, new_port
from .programs import conda
from .waiting import WAIT_S

KEY, SECRET, BUCKET = 'a-test-key', 'a-test-secret', 'backups'


def install() -> pathlib.Path:
    """Returns the executable."""
    return conda('seaweedfs', '4.18') / 'weed'


def start(server: Node, volume_mb: int = 64) -> None:
    """Gives `server` its command, starts it, and creates the bucket. It holds 32 volumes of this size. Only S3 listens on `server.host`."""
    keys = server.data / 'keys.json'
    keys.write_text(json.dumps({'identities': [{'name': 'test', 'credentials': [{'accessKey': KEY, 'secretKey': SECRET}], 'actions': ['Admin']}]}))
    ports = {f'{part}.{kind}': new_port() for part in ('master', 'volume', 'filer', 's3') for kind in ('port', 'port.grpc')} | {'s3.port': server.port}
    server.command = [install(), '-logtostderr', 'server', '-s3', '-ip=127.0.0.1', '-ip.bind=127.0.0.1', '-master.telemetry=false',
                      '-master.peers=none', f'-master.volumeSizeLimitMB={volume_mb}', '-volume.max=32', '-s3.port.iceberg=0', f'-s3.config={keys}',
                      f'-s3.ip.bind={server.host}', f'-dir={server.data}', '-filer.localSocket=filer.sock', '-s3.localSocket=s3.sock',
                      *(f'-{name}={port}' for name, port in ports.items())]
    server.spawn()
    server.wait_for_port()
    # A bucket is a folder of the filer, which asks for no signature.
    urllib.request.urlopen(urllib.request.Request(f'http://127.0.0.1:{ports["filer.port"]}/buckets/{BUCKET}/', method='POST'), timeout=WAIT_S).close()


def variables(port: int, host: str = '127.0.0.1') -> dict[str, str]:
    """What a client needs in its `environment`."""
    return {'AWS_ENDPOINT_URL': f'http://{host}:{port}', 'AWS_ACCESS_KEY_ID': KEY, 'AWS_SECRET_ACCESS_KEY': SECRET,
            'AWS_REGION': 'us-east-1', 'AWS_ALLOW_HTTP': 'true'}
