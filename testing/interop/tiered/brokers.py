"""Brokers with tiered storage: Fencepost, and Apache Kafka with the plug-in of its own tests."""
import pathlib

from fencepost_harness import tiering
from fencepost_harness.lab import Lab
from fencepost_harness.process import Node, new_port


def store_of(lab: Lab) -> pathlib.Path:
    return lab.folder / 'store'


def fencepost(lab: Lab, *more: str, store: object = None, start: bool = True) -> Node:
    return lab.broker(*tiering.settings(store or store_of(lab)), f'fencepost.metrics.listener=127.0.0.1:{new_port()}', *more, start=start)


def metrics_of(node: Node) -> str:
    return next(str(word).partition('=')[2] for word in node.command if str(word).startswith('fencepost.metrics.listener='))


def kafka(lab: Lab) -> Node:
    return lab.broker(*tiering.kafkas_settings(lab.folder / 'kafka-store'), name='kafka', kafka=True)
