"""The settings that turn tiered storage on: in Fencepost, and in Apache Kafka with the plug-in of its own tests."""
import pathlib
import subprocess

from . import programs
from .release import NEWEST

PROMPT_RETENTION = ('log.retention.check.interval.ms=200', 'log.initial.task.delay.ms=200', 'log.segment.delete.delay.ms=100',
                    'offsets.topic.num.partitions=1', 'transaction.state.log.num.partitions=1')
TIERING = ('remote.log.storage.system.enable=true', 'remote.log.manager.task.interval.ms=200')


def settings(store: object) -> list[str]:
    return [*PROMPT_RETENTION, *TIERING, f'fencepost.remote.log.store={store}']


def kafkas_settings(store: pathlib.Path) -> list[str]:
    """Creates the store, and installs the plug-in."""
    store.mkdir(parents=True)
    metadata_topic = ('replication.factor=1', 'min.isr=1', 'num.partitions=1')
    return [*PROMPT_RETENTION, *TIERING, 'remote.log.storage.manager.class.name=org.apache.kafka.server.log.remote.storage.LocalTieredStorage',
            f'remote.log.storage.manager.class.path={programs.installed("local-tiered-storage", NEWEST, _fetch_plugin)}/*', f'rsm.config.dir={store}',
            'remote.log.metadata.manager.listener.name=PLAINTEXT', *(f'rlmm.config.remote.log.metadata.topic.{it}' for it in metadata_topic)]


def _fetch_plugin(directory: pathlib.Path) -> None:
    with programs.locked('maven'):
        for name in 'kafka-storage', 'kafka-clients':
            subprocess.run(['mvn', '-q', '-B', 'dependency:copy', f'-Dartifact=org.apache.kafka:{name}:{NEWEST}:jar:test-fixtures',
                            f'-DoutputDirectory={directory}'], check=True, cwd=directory)
