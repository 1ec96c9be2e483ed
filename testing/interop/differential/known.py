"""The intended differences from Apache Kafka 4.4.0 that a random sequence can encounter."""
import dataclasses
import itertools
from collections.abc import Callable

BETTER = 'testing/conformance/better/'
REFUSED_SEQUENCE, WRITTEN = 'OUT_OF_ORDER_SEQUENCE_NUMBER', 'NONE'
ABORTED_SEQUENCE = 'the sequence of an aborted batch'


@dataclasses.dataclass(frozen=True)
class Known:
    """An intended difference: where it is documented, how to recognize it, and whether the states diverge afterwards."""
    name: str
    said: str
    met: Callable
    parts: bool


@dataclasses.dataclass(frozen=True)
class Case:
    """Two error codes at the same position in the two responses."""
    step: object
    path: tuple
    kafka: str
    fencepost: str
    sequence: object

    def batch(self):
        """Returns the rejected batch if the request is a Produce."""
        return list(self.step.about.values())[self.path[3]] if self.step.api == 'Produce' else None


def late_commit(case):
    return case.step.api == 'EndTxn' and case.step.version >= 5 and case.step.fields['committed'] and \
        (case.kafka, case.fencepost) == ('INVALID_TXN_STATE', 'PRODUCER_FENCED')


def partial_commit(case):
    """Fencepost aborts in place of a commit, because Kafka too has refused a transactional batch of that producer."""
    step = case.step
    if step.api != 'EndTxn' or not step.fields['committed'] or case.kafka != 'NONE' or \
            case.fencepost not in ('TRANSACTION_ABORTABLE', 'INVALID_TXN_STATE'):
        return False
    own = (step.fields['producer_id'], step.fields['producer_epoch'])
    produces = ((earlier, kafka) for earlier, kafka, _ in case.sequence.trace
                if not isinstance(earlier, str) and earlier.api == 'Produce' and isinstance(kafka, dict))
    return any(batch.transactional and (batch.pid, batch.epoch) == own and row['error_code'] != WRITTEN
               for earlier, kafka in produces for topic in kafka['responses']
               for batch, row in zip(earlier.about.values(), topic['partition_responses'], strict=False))


def end_without_epoch(case):
    return case.step.api == 'EndTxn' and case.step.version >= 5 and case.step.fields['producer_epoch'] == -1 and \
        case.kafka in ('NONE', 'INVALID_TXN_STATE') and case.fencepost == 'PRODUCER_FENCED'


def fenced_retry(case):
    """Kafka takes the previous epoch for a retry even if an older client has ended a transaction since."""
    before = (step for step in case.sequence.past[:-1] if step.api == 'EndTxn' and step.version < 5)
    return case.step.api == 'EndTxn' and case.step.version >= 5 and case.kafka in ('NONE', 'INVALID_TXN_STATE') and \
        case.fencepost == 'PRODUCER_FENCED' and any(step.fields['producer_epoch'] in (case.step.fields['producer_epoch'] + 1, 0) for step in before)


def negative_epoch(case):
    batch = case.batch()
    return batch is not None and batch.pid != -1 and batch.epoch < 0 and case.fencepost == 'INVALID_RECORD'


def no_producer_id(case):
    batch = case.batch()
    return batch is not None and batch.pid == -1 and batch.transactional and case.fencepost == 'INVALID_RECORD'


def lowest_sequence(case):
    """Kafka blocks a valid batch because of an earlier rejected or duplicate transactional batch of any epoch."""
    batch = case.batch()
    if batch is None or (case.kafka, case.fencepost) != (REFUSED_SEQUENCE, WRITTEN):
        return False
    index = list(case.step.about)[case.path[3]]
    if not case.sequence.may_follow(batch, index):
        return False
    before = (step.about[index] for step in case.sequence.past[:-1] if step.api == 'Produce' and index in step.about)
    return any(b.transactional and b.pid == batch.pid and b.sequence < batch.sequence for b in before)


def older_duplicate(case):
    """A duplicate of a batch other than the newest, which is the only one Kafka knows after a restart."""
    batch = case.batch()
    if batch is None or not case.sequence.restarted or (case.kafka, case.fencepost) != (REFUSED_SEQUENCE, WRITTEN):
        return False
    index = list(case.step.about)[case.path[3]]
    return batch.sequence + batch.count < case.sequence.next.get((batch.pid, batch.epoch, index), 0)


def aborted_sequence(case):
    """A batch that begins within an aborted one of its epoch, as Kafka's log shows, or that leaves a gap behind such a batch."""
    batch = case.batch()
    if batch is None or not batch.transactional or case.fencepost != 'UNKNOWN_PRODUCER_ID' or case.kafka not in (REFUSED_SEQUENCE, WRITTEN):
        return False
    index = list(case.step.about)[case.path[3]]
    aborted = case.sequence.aborted_sequences(index, batch.pid, batch.epoch)
    if batch.sequence in aborted or case.kafka != REFUSED_SEQUENCE or ABORTED_SEQUENCE not in case.sequence.known:
        return batch.sequence in aborted
    # The gap counts only until the connection's next success, or a restart.
    for step, kafka, _ in itertools.takewhile(lambda row: not isinstance(row[0], str), reversed(case.sequence.trace)):
        earlier = step.about.get(index) if step.api == 'Produce' and step.connection == case.step.connection else None
        if earlier and (earlier.pid, earlier.epoch) == (batch.pid, batch.epoch) and isinstance(kafka, dict):
            if earlier.sequence in aborted:
                return earlier.sequence < batch.sequence
            if kafka['responses'][0]['partition_responses'][list(step.about).index(index)]['error_code'] == WRITTEN:
                break
    return False


def exhausted(case):
    return case.step.api == 'InitProducerId' and case.kafka == 'UNKNOWN_SERVER_ERROR' and case.sequence.exhausted and \
        case.fencepost in ('NONE', 'PRODUCER_FENCED', 'INVALID_PRODUCER_EPOCH')


def replaced(case):
    """A version 2 request with a producer id that a rotation replaced."""
    first = {'EndTxn': 5, 'Produce': 12, 'TxnOffsetCommit': 5, 'AddPartitionsToTxn': 4}
    if case.step.version < first.get(case.step.api, 100):
        return False
    # The states show a rotation also if no response has named the new id.
    described = [row for _, kafka, _ in case.sequence.trace if isinstance(kafka, dict)
                 for row in kafka.get('transaction_states', ()) if row.get('error_code') == 'NONE']
    has_rotated = any(len({row['producer_id'] for row in described if row['transactional_id'] == name}) > 1 or
                      len({pid for pid, _ in case.sequence.pairs[name]}) > 1 for name in case.sequence.names)
    return has_rotated and case.kafka == 'INVALID_PRODUCER_ID_MAPPING' and case.fencepost in ('PRODUCER_FENCED', 'INVALID_PRODUCER_EPOCH')


def last_epoch(case):
    """A retry after a restart, or a second retry of a rotation. Kafka accepts only the first."""
    step = case.step
    is_again = case.sequence.restarted or case.sequence.exhausted
    return step.api == 'InitProducerId' and is_again and case.fencepost == 'NONE' and \
        case.kafka == ('PRODUCER_FENCED' if step.version >= 4 else 'INVALID_PRODUCER_EPOCH') and \
        (step.fields['producer_id'], step.fields['producer_epoch']) in case.sequence.pairs[step.name]


def negative_marker(case):
    return case.step.api == 'WriteTxnMarkers' and case.kafka == 'UNKNOWN_SERVER_ERROR' and \
        case.fencepost in ('INVALID_REQUEST', 'UNKNOWN_TOPIC_OR_PARTITION')


KNOWN = (
    Known('a commit that comes after the abort', 'docs/design/coordinator.md, KAFKA-20785', late_commit, parts=False),
    Known('a commit after a refused batch', 'docs/design/remedies.md', partial_commit, parts=True),
    Known('an end with epoch -1 where the epoch is 0', 'coordinator trap 28', end_without_epoch, parts=False),
    Known('a retry of the end of an older successor', 'docs/design/coordinator.md', fenced_retry, parts=False),
    Known('a batch with a negative epoch', BETTER + 'idem-negative-epoch.json', negative_epoch, parts=True),
    Known('a transactional batch without a producer id', BETTER + 'idem-txn-without-producer-id.json', no_producer_id, parts=True),
    Known('the sequence that is waited for', BETTER + 'idem-txn-refused-sequence-then-right-one.json, idem-txn-late-retry-then-next.json',
          lowest_sequence, parts=True),
    Known('a batch again that was written before a restart', 'testing/conformance/scenarios/idempotence.py, idem-restart-older-duplicates',
          older_duplicate, parts=False),
    Known(ABORTED_SEQUENCE, 'docs/design/producer-state.md', aborted_sequence, parts=False),
    Known('the legal retry at the last epoch', 'coordinator trap 10', exhausted, parts=True),
    Known('the holder of a replaced producer id', 'docs/design/coordinator.md', replaced, parts=False),
    Known('the last epoch after a restart', 'coordinator trap 9', last_epoch, parts=True),
    Known('a marker with a negative producer id or epoch', BETTER + 'marker-negative-pid.json, marker-negative-epoch.json', negative_marker,
          parts=False),
)


def explained(step, sequence, found):
    """Returns (unexplained differences, known differences that explain the rest)."""
    reasons = {}
    for path, kafka, fencepost in found:
        if path and path[-1] in ('error_code', 'partition_error_code'):
            case = Case(step, path, kafka, fencepost, sequence)
            reasons |= {path[:-1]: known for known in KNOWN if known.met(case)}
    # Explaining an error code also explains the fields next to it.
    return [one for one in found if one[0][:-1] not in reasons], set(reasons.values())
