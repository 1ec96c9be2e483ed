"""Compares our messages, error codes, configuration keys and feature levels with those in Kafka's jars."""
import pytest
from fencepost_harness.schema import SCHEMA

import compare_jars
import kafka_schema

OURS = '''# The header.

request 1 PingRequest listeners=[broker] versions 0-1 flexible 0+
  name string 0+
  is_ours boolean 0+ tag:18000@0+

metadata 3 PartRecord tags-last versions 0-0 flexible 0+
  state int8 0+ tag:0@0+
  id int32 0+

control 6 VotersRecord no-codec versions 0-0 flexible 0+
  version int16 0+
'''
# The same messages, as DumpSchemas.java prints them.
KAFKAS = '''request 1 PingRequest listeners=[broker] versions 0-1 flexible 0+
  name string 0+

request 52 VoteRequest listeners=[controller] versions 0-0 flexible 0+

metadata 3 PartRecord versions 0-0 flexible 0+
  id int32 0+
  state int8 0+ tag:0@0+

embedded -1 VotersRecord versions 0-0 flexible 0+
  version int16 0+
'''


@pytest.mark.quick
def test_nothing_differs_from_the_jars(lab):
    found = compare_jars.differences(lab.release())
    assert not found, '\n'.join(found)


@pytest.mark.kafka('4.3.1')
def test_the_differences_from_an_earlier_release_are_named(lab):
    found = compare_jars.differences(lab.release())
    for known in ('TxnOffsetCommitRequest: versions 0-6 here, 0-5 in Kafka',
                  'TxnOffsetCommitRequest.topics.topic_id: only we have it, as uuid 6+',
                  'TxnOffsetCommitRequest.topics.name: string 0-5 here, string 0+ in Kafka',
                  'TxnOffsetCommitRequest.generation_id: only Kafka has it, as int32 3+ default:-1',
                  'UnregisterControllerRecord: only we have it, in versions 0-0',
                  'error 136: only we have it, as CONTROLLER_ID_NOT_REGISTERED "The given controller ID was not registered."',
                  'topic key remote.copy.lag.ms: only we have it, as long "0"',
                  'metadata.version 33: only we have it, as 4.4-IV2 with changed records',
                  'feature share.version: levels 0-2 here, levels 0-1 in Kafka'):
        assert known in found
    assert not [line for line in found if kafka_schema.OWN_TAG in line]


@pytest.mark.kafka('4.3.1')
def test_a_merge_of_the_newest_release_into_an_earlier_one_gives_our_schema(lab):
    ours = SCHEMA.read_text()
    earlier = kafka_schema.merge(ours, compare_jars.describe(lab.release(), 'DumpSchemas'))
    assert earlier != ours
    assert kafka_schema.merge(earlier, compare_jars.describe(lab.release(compare_jars.NEWEST), 'DumpSchemas')) == ours


def test_our_own_tags_and_marks_are_no_difference():
    assert list(kafka_schema.differences(OURS, KAFKAS)) == []
    assert kafka_schema.merge(OURS, KAFKAS) == OURS


def test_a_merge_takes_what_is_new_and_keeps_what_is_ours():
    def upgraded(text):
        text = text.replace('versions 0-1', 'versions 0-2').replace('  name string 0+', '  id uuid 2+\n  name string 0-1')
        return text.replace('metadata 3', 'request 2 PongRequest listeners=[broker] versions 0-0 flexible 0+\n\nmetadata 3')
    assert list(kafka_schema.differences(OURS, upgraded(KAFKAS))) == [
        'PingRequest: versions 0-1 here, 0-2 in Kafka', 'PingRequest.name: string 0+ here, string 0-1 in Kafka',
        'PingRequest.id: only Kafka has it, as uuid 2+', 'PongRequest: only Kafka has it, in versions 0-0']
    assert kafka_schema.merge(OURS, upgraded(KAFKAS)) == upgraded(OURS)


def test_a_field_that_kafka_lacks_needs_our_tag():
    assert list(kafka_schema.differences(OURS.replace('tag:18000', 'tag:5'), KAFKAS)) == ['PingRequest.is_ours: only we have it, as boolean 0+ tag:5@0+']
