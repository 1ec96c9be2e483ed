"""Exactly-once pipelines with confluent-kafka and aiokafka."""
import pytest

from python import eos


@pytest.mark.check('{library}')
@pytest.mark.quick
@pytest.mark.parametrize('library', eos.CLIENTS)
def test_every_record_is_copied_once(lab, library):
    lab.note(eos.run(library, lab.shared(lab.broker).bootstrap))
