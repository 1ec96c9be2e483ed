"""Where `fencepost controller` gets Java and the jars."""
import base64

import pytest
from fencepost_harness.certificates import make_certificates
from fencepost_harness.waiting import WAIT_S

from .machine import addresses
from .mirror import Mirror

pytestmark = [pytest.mark.only_ours, pytest.mark.quick]
FETCH = 'controller --fetch-only'


def cached(machine):
    return sorted(machine.home.glob('.cache/fencepost/*/*.jar'))


def test_each_jar_is_fetched_once_unless_it_is_damaged(machine):
    together = [machine.start(FETCH) for _ in range(3)]
    assert [one.child.wait(WAIT_S) for one in together] == [0, 0, 0]
    assert sorted(machine.mirror.served) == [jar.name for jar in cached(machine)]
    machine.mirror.served.clear()
    jar = cached(machine)[0]
    whole = jar.read_bytes()
    jar.write_bytes(whole[::-1])
    assert f'{jar.name} in the cache is damaged' in machine.run(FETCH).stderr
    assert (machine.mirror.served, jar.read_bytes()) == ([jar.name], whole)


def test_a_wrong_jar_is_not_kept(machine):
    for change, reason in [(lambda jar: jar[::-1], 'SHA-256'), (lambda jar: jar[:-1], 'SHA-256'), (lambda jar: jar * 2, 'longer than')]:
        machine.mirror.change = change
        assert reason in machine.run(FETCH, 1).stderr
        assert not cached(machine)


def test_a_mirror_with_tls_and_a_password_behind_a_proxy(lab, machine):
    make_certificates(machine.home, 'mirror')
    mirror, proxy = Mirror(lab, machine.home / 'mirror.pem'), machine.mirror
    fetch = f'{FETCH} --mirror {mirror.url.replace("//", "//ann:se%40cret@")}/moved/'
    refusal = machine.run(fetch, 1).stderr
    assert 'certificate' in refusal and 'cret' not in refusal
    machine.run(fetch, SSL_CERT_FILE='ca.crt', HTTPS_PROXY=proxy.url.replace('//', '//bob:word@'))
    assert [mirror.logins, proxy.logins] == [{f'Basic {base64.b64encode(login).decode()}'} for login in (b'ann:se@cret', b'bob:word')]


def test_without_a_recent_java_it_says_what_to_install(machine):
    java = machine.home / 'bin/java'
    java.parent.mkdir()
    java.write_text('#!/bin/sh\necho \'openjdk version "11.0.2"\' >&2\n')
    java.chmod(0o755)
    for command in (f'controller --listen {addresses(1)[0]}', 'dev --nodes 3 --port 0'):
        for variable, found in [('PATH', 'has none'), ('JAVA_HOME', 'has Java 11')]:
            message = machine.run(command, 1, **{variable: str(machine.home)}).stderr
            assert all(text in message for text in ('Java 17', found, 'apt install'))
    assert list(machine.home.iterdir()) == [java.parent]
