"""A raw share session (KIP-932) on one topic."""
import base64
from collections.abc import Iterable, Sequence
from typing import Any

from . import schema
from .schema import Struct
from .wire import Connection

SHARE_STATE = '__share_group_state'
SHARE = 2
GAP, ACCEPT, RELEASE, REJECT, RENEW = range(5)
BATCH_OPTIMIZED, RECORD_LIMIT = range(2)
CLOSE = -1
# For a fetch that expects records, and for one that expects none.
LONG_MS = 10_000
SHORT_MS = 30

# The first offset, the last offset, and one type for all or one for each.
Acknowledgement = Sequence[int]


def state_key(group: str, topic_id: bytes, partition: int = 0) -> str:
    """The key by which FindCoordinator finds the share coordinator."""
    return f'{group}:{base64.urlsafe_b64encode(topic_id).decode().rstrip("=")}:{partition}'


def partitions_of(response: Struct) -> list[Struct]:
    return sorted((one for topic in response['responses'] for one in topic['partitions']), key=lambda one: one['partition_index'])


class ShareSession:
    """Counts the session's epoch. Keyword arguments replace fields of the request. Acknowledgements are for the first of `partitions`."""

    def __init__(self, connection: Connection, group: str, member: str, topic_id: bytes) -> None:
        self.connection = connection
        self.group = group
        self.member = member
        self.topic_id = topic_id
        self.epoch = 0
        self.version = 2

    def fetch(self, *acknowledgements: Acknowledgement, **fields: Any) -> Struct:
        self.begin_fetch(*acknowledgements, **fields)
        return self.receive('ShareFetch')

    def begin_fetch(self, *acknowledgements: Acknowledgement, **fields: Any) -> None:
        limits: Struct = {'max_wait_ms': LONG_MS, 'min_bytes': 1, 'max_bytes': 1 << 20, 'max_records': 500, 'batch_size': 500}
        self._send('ShareFetch', acknowledgements, **(limits | fields))

    def acknowledge(self, *acknowledgements: Acknowledgement, **fields: Any) -> Struct:
        self._send('ShareAcknowledge', acknowledgements, **fields)
        return self.receive('ShareAcknowledge')

    def receive(self, api: str) -> Struct:
        response = schema.receive(self.connection, api, self.version)
        if response['error_code'] == 'NONE':
            self.epoch = self._sent_epoch + 1
        return response

    def _send(self, api: str, acknowledgements: Iterable[Acknowledgement], partitions: Sequence[int] = (0,), epoch: int | None = None, **fields: Any) -> None:
        self._sent_epoch = self.epoch if epoch is None else epoch
        batches = [{'first_offset': first, 'last_offset': last, 'acknowledge_types': types} for first, last, *types in acknowledgements]
        named = [{'partition_index': index, 'acknowledgement_batches': batches if index == partitions[0] else []} for index in partitions]
        request: Struct = {'group_id': self.group, 'member_id': self.member, 'share_session_epoch': self._sent_epoch,
                           'topics': [{'topic_id': self.topic_id, 'partitions': named}] if named else []}
        schema.send(self.connection, api, self.version, **(request | fields))
