"""A Spring Boot listener copies a topic, with one transaction for each record."""
import pytest
from fencepost_harness import programs

from .stage import Stage


@pytest.mark.check('spring')
def test_a_listener_is_exact_through_kills(lab):
    stage = Stage(lab)
    stage.start(lambda: [*programs.java('fencepost.spring.Copy', 'frameworks/spring'), '--spring.main.web-application-type=none',
                         f'--spring.kafka.bootstrap-servers={stage.bootstrap}'])
    stage.run_through_kills(stage.produce, stage.check_advice)
