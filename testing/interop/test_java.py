"""Exactly-once pipelines with the Java client, on both group protocols."""
import pytest
from fencepost_harness import programs


@pytest.mark.check('java {protocol}')
@pytest.mark.quick
@pytest.mark.parametrize('protocol', ['classic', 'consumer'])
def test_every_record_is_copied_once(lab, protocol):
    lab.note(lab.run([*programs.java(), 'pipeline', '--bootstrap', lab.shared(lab.broker).bootstrap, '--group-protocol', protocol]))
