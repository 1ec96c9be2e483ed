"""Certificates for loopback, made with OpenSSL for one test."""
import pathlib
import subprocess
from collections.abc import Iterable


def openssl(folder: pathlib.Path, arguments: str, data: bytes = b'') -> bytes:
    return subprocess.run(['openssl', *arguments.split()], cwd=folder, input=data, check=True, capture_output=True).stdout


def make_certificates(folder: pathlib.Path, *names: str, addresses: Iterable[str] = ()) -> None:
    """Writes ca.crt, and the keystore NAME.pem for each name. They are valid for `addresses` too."""
    new = 'req -x509 -days 365 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes'
    openssl(folder, f'{new} -subj /CN=test-ca -addext keyUsage=keyCertSign -keyout ca.key -out ca.crt')
    more = ''.join(f',IP:{address}' for address in addresses)
    for name in names:
        openssl(folder, f'{new} -subj /CN={name} -CA ca.crt -CAkey ca.key -keyout {name}.pem -out {name}.pem '
                        '-addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:localhost,IP:127.0.0.1' + more)
