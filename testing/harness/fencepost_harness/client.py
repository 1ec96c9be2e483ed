"""A raw client on one connection. Each method sends one request and never retries. An error code raises `Refused`."""
import dataclasses
import ssl
from collections.abc import Callable, Iterable, Mapping, Sequence
from concurrent.futures import Future
from typing import Any, NamedTuple, TypeVar

from kafka import errors
from kafka.protocol import admin, consumer, metadata, producer, sasl
from kafka.record.memory_records import MemoryRecords

from . import records
from .waiting import WAIT_S, background, until
from .wire import CLIENT_ID, Connection, encode

T = TypeVar('T')

EARLIEST = -2
LATEST = -1
GROUP = 0
TRANSACTION = 1
TOPIC_RESOURCE = 2
BROKER_RESOURCE = 4
TIMEOUT_MS = 30_000
BYTES_MAX = 1 << 20
# Kafka's names of the error codes. kafka-python lacks the last ones, and has older names for the first.
ERRORS = {code: str(error.message) for code, error in errors.kafka_errors.items()} | {
    -1: 'UNKNOWN_SERVER_ERROR', 0: 'NONE', 6: 'NOT_LEADER_OR_FOLLOWER', 10: 'MESSAGE_TOO_LARGE', 17: 'INVALID_TOPIC_EXCEPTION',
    39: 'INVALID_REPLICA_ASSIGNMENT', 128: 'INVALID_REGULAR_EXPRESSION', 129: 'REBOOTSTRAP_REQUIRED', 130: 'STREAMS_INVALID_TOPOLOGY',
    131: 'STREAMS_INVALID_TOPOLOGY_EPOCH', 132: 'STREAMS_TOPOLOGY_FENCED', 133: 'SHARE_SESSION_LIMIT_REACHED', 134: 'GROUP_DELETION_FAILED',
    135: 'STREAMS_TOPOLOGY_DESCRIPTION_UPDATE_FAILED', 136: 'CONTROLLER_ID_NOT_REGISTERED'}


class Refused(AssertionError):
    """The broker responded with an error code."""

    def __init__(self, name: str) -> None:
        super().__init__(name)
        self.name = name


class Partition(NamedTuple):
    """A partition as Metadata shows it."""

    leader: int
    epoch: int
    replicas: list[int]
    isr: set[int]


@dataclasses.dataclass(frozen=True)
class Identity:
    """A transactional producer. `version` is that of the transaction protocol that it speaks, 1 or 2."""

    transactional_id: str
    producer_id: int
    epoch: int
    version: int

    def fields(self) -> dict[str, object]:
        return {'transactional_id': self.transactional_id, 'producer_id': self.producer_id, 'producer_epoch': self.epoch}


def error_name(code: int) -> str:
    return ERRORS.get(code, f'ERROR_{code}')


def check(*codes: int) -> None:
    """Raises the first error. OPERATION_NOT_ATTEMPTED only says that another entry has one."""
    names = [error_name(code) for code in codes if code]
    if names:
        raise Refused(min(names, key=lambda name: name == 'OPERATION_NOT_ATTEMPTED'))


def outcome(action: Callable[[], object]) -> str:
    """The name of the error that an action gets, or NONE."""
    try:
        action()
    except Refused as refusal:
        return refusal.name
    return 'NONE'


def coordinator_partition(key: str, partitions: int) -> int:
    """The partition of a coordinator's topic that has a group or transactional id. It follows from Java's `String.hashCode`."""
    units = key.encode('utf-16-be')
    code = 0
    for at in range(0, len(units), 2):
        code = (31 * code + int.from_bytes(units[at:at + 2], 'big')) % 2**32
    # The magnitude of the signed code. Kafka takes 0 for the lowest one, which has none.
    return min(code, 2**32 - code) % 2**31 % partitions


def request_class(api: str) -> Any:
    name = f'{api}Request'
    return next(getattr(module, name) for module in (admin, consumer, metadata, producer, sasl) if hasattr(module, name))


def api_key(api: str) -> int:
    return int(request_class(api).API_KEY)


def build(api: str, version: int, /, **fields: object) -> Any:
    """Any request that kafka-python has a schema for. Structs are given as dicts."""
    schema = request_class(api)
    return schema[version](**_structs(schema, fields))


def _structs(parent: Any, values: Mapping[str, Any]) -> dict[str, Any]:
    """Replaces the dicts among the values by the structs of the schema."""
    built = dict(values)
    for name, value in values.items():
        field = parent.fields[name]
        if value is not None and field.is_struct_array():
            built[name] = [field.data_class(**_structs(field, entry)) for entry in value]
        elif value is not None and field.is_struct():
            built[name] = field.data_class(**_structs(field, value))
    return built


class Client:
    """As a context manager it closes the connection on exit."""

    def __init__(self, port: int, timeout_s: float = WAIT_S, host: str = '127.0.0.1', tls: ssl.SSLContext | None = None) -> None:
        self.connection = Connection(host, port, timeout_s, tls=tls)
        self.socket = self.connection.socket

    def __enter__(self) -> 'Client':
        return self

    def __exit__(self, *_: object) -> None:
        self.socket.close()

    @staticmethod
    def frame(api: str, version: int, **fields: object) -> bytes:
        """The request of `call` with its size, for sending it many times."""
        return encode(build(api, version, **fields), 0, CLIENT_ID)

    def call(self, api: str, version: int, **fields: object) -> Any:
        """Sends the request of `build`. Error codes are not checked."""
        return self.connection.call(build(api, version, **fields))

    def begin(self, action: Callable[['Client'], T]) -> Future[T]:
        """Runs an action in the background, and returns as soon as its first request has been sent."""
        before = self.connection.correlation_id
        future = background(lambda: action(self))
        until('the request to be sent', lambda: self.connection.correlation_id > before or future.done())
        return future

    def metadata(self, topics: Iterable[str] | None = None, create: bool = False) -> Any:
        named = None if topics is None else [{'name': topic} for topic in topics]
        return self.call('Metadata', 8, topics=named, allow_auto_topic_creation=create)

    def partitions(self, *topics: str) -> dict[str, list[Partition]]:
        """The partitions of these topics, or of all."""
        found = {}
        for topic in self.metadata(topics or None).topics:
            check(topic.error_code)
            ordered = sorted(topic.partitions, key=lambda one: one.partition_index)
            found[topic.name] = [Partition(one.leader_id, one.leader_epoch, list(one.replica_nodes), set(one.isr_nodes)) for one in ordered]
        return found

    def create_topic(self, topic: str, assignment: Sequence[Sequence[int]], *configs: str) -> None:
        replicas = [{'partition_index': index, 'broker_ids': list(brokers)} for index, brokers in enumerate(assignment)]
        settings = [dict(zip(('name', 'value'), config.split('=', 1), strict=True)) for config in configs]
        wanted = {'name': topic, 'num_partitions': -1, 'replication_factor': -1, 'assignments': replicas, 'configs': settings}
        check(self.call('CreateTopics', 5, topics=[wanted], timeout_ms=TIMEOUT_MS).topics[0].error_code)

    def delete_topics(self, topics: Sequence[str]) -> None:
        check(*(one.error_code for one in self.call('DeleteTopics', 5, topic_names=list(topics), timeout_ms=TIMEOUT_MS).responses))

    def delete_records(self, topic: str, partition: int, before: int) -> None:
        wanted = {'name': topic, 'partitions': [{'partition_index': partition, 'offset': before}]}
        check(self.call('DeleteRecords', 2, topics=[wanted], timeout_ms=TIMEOUT_MS).topics[0].partitions[0].error_code)

    def set_topic_config(self, topic: str, key: str, value: str) -> None:
        resource = {'resource_type': TOPIC_RESOURCE, 'resource_name': topic, 'configs': [{'name': key, 'config_operation': 0, 'value': value}]}
        check(self.call('IncrementalAlterConfigs', 1, resources=[resource]).responses[0].error_code)

    def set_broker_config(self, broker: int, key: str, value: str) -> None:
        resource = {'resource_type': BROKER_RESOURCE, 'resource_name': str(broker), 'configs': [{'name': key, 'config_operation': 0, 'value': value}]}
        check(self.call('IncrementalAlterConfigs', 1, resources=[resource]).responses[0].error_code)

    def reassign(self, topic: str, partition: int, replicas: Sequence[int]) -> None:
        wanted = {'name': topic, 'partitions': [{'partition_index': partition, 'replicas': list(replicas)}]}
        response = self.call('AlterPartitionReassignments', 0, topics=[wanted], timeout_ms=TIMEOUT_MS)
        check(response.error_code, *(one.error_code for topic in response.responses for one in topic.partitions))

    def elect_preferred(self, topic: str, *partitions: int) -> None:
        response = self.call('ElectLeaders', 2, election_type=0, topic_partitions=[{'topic': topic, 'partitions': list(partitions)}])
        codes = [one.error_code for topic in response.replica_election_results for one in topic.partition_result]
        check(response.error_code, *(code for code in codes if error_name(code) != 'ELECTION_NOT_NEEDED'))

    def set_default(self, key: str, value: str | None) -> None:
        """Sets or deletes a dynamic setting of all brokers."""
        config = {'name': key, 'config_operation': int(value is None), 'value': value}
        resource = {'resource_type': BROKER_RESOURCE, 'resource_name': '', 'configs': [config]}
        check(self.call('IncrementalAlterConfigs', 1, resources=[resource]).responses[0].error_code)

    def default(self, key: str) -> str | None:
        """A dynamic setting of all brokers, as this broker knows it. Java hides the values of keys that it does not know."""
        resource = {'resource_type': BROKER_RESOURCE, 'resource_name': '', 'configuration_keys': [key]}
        result = self.call('DescribeConfigs', 4, resources=[resource]).results[0]
        check(result.error_code)
        return next((str(config.value) for config in result.configs if config.name == key), None)

    def feature(self, name: str) -> int:
        response = self.call('ApiVersions', 4, client_software_name='harness', client_software_version='1')
        return next((int(one.max_version_level) for one in response.finalized_features or [] if one.name == name), 0)

    def set_feature(self, name: str, level: int) -> None:
        update = {'feature': name, 'max_version_level': level, 'upgrade_type': 1 if level >= self.feature(name) else 2}
        check(self.call('UpdateFeatures', 2, feature_updates=[update], timeout_ms=TIMEOUT_MS).error_code)

    def find_coordinator(self, key: str, kind: int) -> int:
        response = self.call('FindCoordinator', 3, key=key, key_type=kind)
        check(response.error_code)
        return int(response.node_id)

    def produce(self, topic: str, partition: int, value: bytes, who: Identity | None = None, sequence: int = -1, timeout_ms: int = TIMEOUT_MS) -> int:
        """Writes one record with acks=all, and returns its offset."""
        batch = records.batch([value], who.producer_id if who else -1, who.epoch if who else -1, sequence, transactional=bool(who))
        data = {'name': topic, 'partition_data': [{'index': partition, 'records': batch}]}
        response = self.call('Produce', 12 if who and who.version == 2 else 9, transactional_id=who and who.transactional_id, acks=-1,
                             timeout_ms=timeout_ms, topic_data=[data])
        result = response.responses[0].partition_responses[0]
        check(result.error_code)
        return int(result.base_offset)

    def list_offset(self, topic: str, partition: int = 0, which: int = LATEST, committed: bool = False) -> int:
        wanted = {'name': topic, 'partitions': [{'partition_index': partition, 'timestamp': which}]}
        result = self.call('ListOffsets', 5, replica_id=-1, isolation_level=int(committed), topics=[wanted]).topics[0].partitions[0]
        check(result.error_code)
        return int(result.offset)

    def is_stable(self, topic: str, partition: int = 0) -> bool:
        """Whether no transaction is open in the partition."""
        return self.list_offset(topic, partition) <= self.list_offset(topic, partition, committed=True)

    def read(self, topic: str, partition: int = 0, offset: int = 0) -> list[bytes]:
        """The values that a read_committed consumer gets now. This takes as many requests as it needs."""
        values: list[bytes] = []
        while True:
            wanted = {'topic': topic, 'partitions': [{'partition': partition, 'fetch_offset': offset, 'partition_max_bytes': BYTES_MAX}]}
            response = self.call('Fetch', 11, replica_id=-1, max_bytes=BYTES_MAX, isolation_level=1, topics=[wanted])
            check(response.error_code)
            result = response.responses[0].partitions[0]
            check(result.error_code)
            aborted = [(one.producer_id, one.first_offset) for one in result.aborted_transactions or []]
            for batch in MemoryRecords(bytes(result.records or b'')):
                begun = [entry for entry in aborted if entry[0] == batch.producer_id and entry[1] <= batch.base_offset]
                if batch.is_control_batch:
                    aborted = [entry for entry in aborted if entry not in begun]
                elif not begun:
                    values += [record.value for record in batch]
                offset = batch.next_offset
            if offset >= result.last_stable_offset:
                return values

    def init_producer(self, transactional_id: str, version: int, timeout_ms: int) -> Identity:
        response = self.call('InitProducerId', 4, transactional_id=transactional_id, transaction_timeout_ms=timeout_ms)
        check(response.error_code)
        return Identity(transactional_id, response.producer_id, response.producer_epoch, version)

    def add_partition(self, who: Identity, topic: str, partition: int) -> None:
        fields = who.fields() | {'topics': [{'name': topic, 'partitions': [partition]}]}
        response = self.call('AddPartitionsToTxn', 3, **{f'v3_and_below_{name}': value for name, value in fields.items()})
        check(response.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code)

    def add_offsets(self, who: Identity, group: str) -> None:
        check(self.call('AddOffsetsToTxn', 3, group_id=group, **who.fields()).error_code)

    def end_txn(self, who: Identity, commit: bool) -> Identity:
        """Returns the identity for the next transaction."""
        response = self.call('EndTxn', 5 if who.version == 2 else 3, committed=commit, **who.fields())
        check(response.error_code)
        return dataclasses.replace(who, producer_id=response.producer_id, epoch=response.producer_epoch) if who.version == 2 else who

    def txn_state(self, transactional_id: str) -> str:
        result = self.call('DescribeTransactions', 0, transactional_ids=[transactional_id]).transaction_states[0]
        check(result.error_code)
        return str(result.transaction_state)

    def list_transactions(self) -> dict[str, str]:
        """The state of each transactional id."""
        response = self.call('ListTransactions', 0, state_filters=[], producer_id_filters=[])
        check(response.error_code)
        return {one.transactional_id: one.transaction_state for one in response.transaction_states}

    def commit_offset(self, group: str, topic: str, offset: int, partitions: Iterable[int] = (0,), who: Identity | None = None) -> None:
        """Commits the same offset for each partition, from outside the group. With `who` the commit is part of its transaction."""
        topics = [{'name': topic, 'partitions': [{'partition_index': index, 'committed_offset': offset} for index in partitions]}]
        if who:
            response = self.call('TxnOffsetCommit', 5 if who.version == 2 else 3, group_id=group, topics=topics, **who.fields())
        else:
            response = self.call('OffsetCommit', 8, group_id=group, topics=topics)
        check(*(one.error_code for one in response.topics[0].partitions))

    def fetch_offset(self, group: str, topic: str, partition: int = 0, stable: bool = False) -> int:
        response = self.call('OffsetFetch', 7, group_id=group, topics=[{'name': topic, 'partition_indexes': [partition]}], require_stable=stable)
        check(response.error_code, *(one.error_code for topic in response.topics for one in topic.partitions))
        return int(response.topics[0].partitions[0].committed_offset)

    def list_groups(self) -> dict[str, str]:
        """The type of each group."""
        response = self.call('ListGroups', 5, states_filter=[], types_filter=[])
        check(response.error_code)
        return {group.group_id: group.group_type.lower() for group in response.groups}
